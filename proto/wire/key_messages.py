"""What the acting admin tells a storage node about encryption, and the node's answer.

They are the msgpack bodies of `StorageKeys.SetKeys` (`proto/control.proto`). A new field needs a default.
"""

from dataclasses import dataclass, field

from catalog.kms.encryption_rows import DiskState, TableKey


@dataclass(frozen=True, slots=True)
class TableOrder:
    """The keys of one table, the newest last. While it `is_locked`, the node forgets their secrets."""

    uuid: str
    keys: tuple[TableKey, ...]
    is_locked: bool = False


@dataclass(frozen=True, slots=True)
class KeyOrder:
    """The keys that every node shall use.

    Attributes:
        generation: A node with an older node key makes a new one; 0: the cluster's encryption is off.
        master_key_id: The master key for node keys and backups.
        tables: By table id.
        secrets: By public key. A node keeps a secret that is absent here, as when the key service is away.
        hiding_zone: The zone whose nodes have the turn to hide their old keys.
    """

    generation: int = 0
    master_key_id: str = ""
    tables: dict[int, TableOrder] = field(default_factory=dict)
    secrets: dict[bytes, bytes] = field(default_factory=dict, repr=False)
    hiding_zone: str = ""


@dataclass(frozen=True, slots=True)
class KeyReport:
    """How far a node has carried out its last order.

    Attributes:
        converting: The ids of the tables that it has not yet brought under their newest keys.
        has_old_uploads: Whether it is still writing objects to the backup store with the keys from before.
        unknown_keys: By table id, keys that it has and the order lacks: `quorate recover` has undone them.
        secrets: The secrets that it has and the order lacks. A new admin passes them on to nodes that restart.
        master_key_ids: The ids of the master keys that it is given now.
        wants_turn: Whether it has old keys to hide, and the room to do so.
    """

    disk: DiskState
    converting: tuple[int, ...] = ()
    has_old_uploads: bool = False
    unknown_keys: dict[int, tuple[TableKey, ...]] = field(default_factory=dict)
    secrets: dict[bytes, bytes] = field(default_factory=dict, repr=False)
    master_key_ids: tuple[str, ...] = ()
    wants_turn: bool = False
