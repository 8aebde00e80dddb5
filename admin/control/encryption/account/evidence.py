"""What an admin has found out for one account of keys, beside what the catalog says."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from runtime.encryption.needs import Need


@dataclass(frozen=True, slots=True)
class StoreContents:
    """The outcome of one whole pass over the backup store.

    A place is the unit in which objects are counted: the folder of a window or of a cluster backup, a backup's
    manifest, the copy of a KMS key, or one of the other folders of a store prefix.

    Attributes:
        store_prefixes: The folders of all clusters that have objects there.
        outer: By place, the keys that encrypt or sign its objects (`EncryptedStore.needed_keys`).
        inner: By place, the master keys of the secrets inside its objects.
        first_keys: As `Lookout.first_keys`.
    """

    store_prefixes: Sequence[str] = ()
    outer: Mapping[str, set[str]] = field(default_factory=dict)
    inner: Mapping[str, set[str]] = field(default_factory=dict)
    first_keys: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Evidence:
    """All that an account is made from, except the catalog.

    Attributes:
        region, account_id, store_prefix: Those of the cluster.
        given: The ids of the master keys that the admin has.
        needs: The keys that disks and other regions say they need.
        reasons: Messages that say who has not answered, or not in full.
        store: None if it could not be read, which `reasons` then says. An admin without a store finds it empty.
        trusted_prefixes: The value of `--trust-plain-backups`.
    """

    region: str
    account_id: str
    store_prefix: str
    given: Sequence[str]
    needs: Sequence[Need] = ()
    reasons: Sequence[str] = ()
    store: StoreContents | None = None
    trusted_prefixes: str = ""
