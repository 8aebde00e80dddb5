"""Where a table's items come from: the TableIds that it has had before, and the tables that it was restored from.

A table's identity is its TableId, and never its name. A table that is filled through the API has no ancestors.
These values are stored as JSON in the table's row, and so in its backups. The names of their fields never change.
"""

from dataclasses import dataclass, field
from hashlib import blake2b
from typing import Final

ANCESTORS_MAX: Final = 100
"""Maximum ancestors in a table's row. A further restore forgets the most distant one."""


@dataclass(frozen=True, slots=True)
class Past:
    """The states of the table with one TableId, up to a time.

    Attributes:
        uuid: The TableId.
        record_key: Encrypts what other clusters record about these states. See `past_of`.
        until_us: The last of those times.
        is_ancestor: Whether that table may have lived on after then, apart from the one that has this value.
        cluster: If the table was ever strong, the region that can read these states, or `stretch`.
    """

    uuid: str
    record_key: bytes = field(repr=False)
    until_us: int = 0
    is_ancestor: bool = False
    cluster: str = ""


@dataclass(frozen=True, slots=True)
class Ancestor:
    """A table from which another was restored, directly or not.

    Attributes:
        name: Its name.
        store_prefix: The folder of its cluster in the backup store.
        pasts: Its states up to the fork, under each TableId that it has had. The first has the one of that time.
        restored_us: The restore has obeyed all erasures that were asked for before this time.
    """

    name: str
    store_prefix: str
    pasts: tuple[Past, ...]
    restored_us: int

    @property
    def uuid(self) -> str:
        """Its TableId."""
        return self.pasts[0].uuid

    @property
    def uuids(self) -> set[str]:
        """All TableIds that it has had."""
        return {each.uuid for each in self.pasts}

    @property
    def forked_us(self) -> int:
        """The moment of it that was restored."""
        return self.pasts[0].until_us


@dataclass(frozen=True, slots=True)
class Lineage:
    """What a table's row knows of the origin of its items.

    Attributes:
        former: Its own earlier TableIds. One that a key conversion has replaced has no `until_us`, since this
            cluster has its states. With a time, another cluster has them, and gets a copy of each erasure's record.
        ancestors: The nearest first.
        inherited: For a replica of a table that had been strong, that table's states of those times. Erasures
            cover them. They are not `former`, since the two may part, and are different tables from then on.
        inherited_ids: The global ids of such times that 1.0.0rc2 has not noted, each with the time of their end.
    """

    former: tuple[Past, ...] = ()
    ancestors: tuple[Ancestor, ...] = ()
    inherited: tuple[Past, ...] = ()
    inherited_ids: tuple[tuple[str, int], ...] = ()


NO_LINEAGE: Final = Lineage()


def past_of(uuid: str, secret: bytes, until_us: int = 0) -> Past:
    """Return the past of a table with this TableId, and this secret in its key schema.

    Whoever can read one of its backups has both, and so has the `record_key`.
    """
    key = blake2b(uuid.encode(), key=secret, digest_size=32, person=b"erasure records").digest()
    return Past(uuid, key, until_us)
