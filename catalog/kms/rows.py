"""The catalog's rows of KMS keys, aliases and grants. The names of their fields are stored.

pk           sk                 row
kms_key      KEY_ID             KmsKey
kms_alias    alias/NAME         KmsAlias
kms_grant    KEY_ID/GRANT_ID    KmsGrant
"""

from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from typing import Final, Literal, TypeAlias

from catalog.json_rows import json_row_kind

DAY_MS: Final = 86_400_000
KEYS_MAX: Final = 2500
"""Maximum keys in the cluster. It is far below AWS's quota, because every router and admin holds all in memory."""
ALIASES_MAX: Final = 10_000
"""Maximum aliases in the cluster. Every router and admin holds all of them in memory."""
GRANTS_MAX: Final = 10_000
"""Maximum grants in the cluster. A request that its key's policy does not allow looks at all of them."""

KeyState: TypeAlias = Literal["Enabled", "Disabled", "PendingDeletion"]
RotationType: TypeAlias = Literal["AUTOMATIC", "ON_DEMAND"]
Constraints: TypeAlias = dict[str, dict[str, str]]
"""`GrantConstraints` of the API: pairs under `EncryptionContextEquals` or `EncryptionContextSubset`."""


@dataclass(frozen=True, slots=True)
class KeyMaterial:
    """One AES key of a KMS key.

    Attributes:
        material_id: 64 random hexadecimal digits.
        master_key_id: The fingerprint of the master key that has encrypted `wrapped`.
        wrapped: The encrypted AES key (`runtime.access.kms_cipher`).
        rotation: How it came about; None for a key's first material.
        awaits_copy: Whether no admin has put it into a backup store yet. A router with a store does not encrypt
            with it until then.
    """

    material_id: str
    master_key_id: str
    wrapped: bytes = field(repr=False)
    created_ms: int
    rotation: RotationType | None = None
    awaits_copy: bool = False


@dataclass(frozen=True, slots=True)
class KmsKey:
    """A symmetric KMS key.

    Its states are AWS's:

        Enabled           encrypts and decrypts; DisableKey leads to Disabled
        Disabled          refuses both, which locks its tables; EnableKey leads back
        PendingDeletion   refuses both; ScheduleKeyDeletion leads here from either state, and
                          CancelKeyDeletion to Disabled. At `deletion_ms` the key is gone

    While the key exists it loses no material, because clients keep ciphertexts of any age.

    Attributes:
        key_id: A UUID.
        materials: The last one encrypts, and all decrypt.
        policy_ids: The unique ids of the policy's users and roles, by ARN (`datamodel.policies.bindings`).
        deletion_ms: When a key that is pending deletion ceases to exist.
        rotation_days: The period of automatic rotation; 0 if that is off.
        rotation_from_ms: When the present period began.
        is_managed: Whether it is the AWS managed key of DynamoDB, which clients can only look at.
    """

    key_id: str
    created_ms: int
    materials: tuple[KeyMaterial, ...]
    policy: str
    policy_ids: dict[str, str] = field(default_factory=dict)
    description: str = ""
    tags: dict[str, str] = field(default_factory=dict)
    state: KeyState = "Enabled"
    deletion_ms: int = 0
    rotation_days: int = 0
    rotation_from_ms: int = 0
    version: int = 1
    is_managed: bool = False

    @property
    def next_rotation_ms(self) -> int:
        """When the present period of automatic rotation ends."""
        return self.rotation_from_ms + self.rotation_days * DAY_MS

    @property
    def awaits_copy(self) -> bool:
        """Whether some of its material is not in the backup store yet."""
        return any(each.awaits_copy for each in self.materials)

    def is_rotation_due(self, now_ms: int) -> bool:
        """Whether it is to be rotated automatically. A disabled key waits until it is enabled.

        A period that begins over a day from now was stamped by a wrong clock. The key's age is then unknown.
        """
        is_within = self.rotation_from_ms - DAY_MS <= now_ms < self.next_rotation_ms
        return self.state == "Enabled" and self.rotation_days > 0 and not is_within

    def is_deleted(self, now_ms: int) -> bool:
        """Whether its waiting period is over. Clients no longer see it, and an admin removes its rows."""
        return self.state == "PendingDeletion" and self.deletion_ms <= now_ms


@dataclass(frozen=True, slots=True)
class KmsAlias:
    """A name of a KMS key, with its prefix `alias/`."""

    name: str
    key_id: str
    created_ms: int
    updated_ms: int
    version: int = 1


@dataclass(frozen=True, slots=True)
class KmsGrant:
    """A permission for one principal on one KMS key.

    Attributes:
        grantee: The principal as the request named it; likewise `retiring`, which may be empty.
        grantee_id: Its account id or unique id, so that a later namesake inherits nothing; likewise `retiring_id`.
    """

    key_id: str
    grant_id: str
    created_ms: int
    grantee: str
    grantee_id: str
    operations: tuple[str, ...]
    constraints: Constraints = field(default_factory=dict)
    name: str = ""
    retiring: str = ""
    retiring_id: str = ""
    version: int = 1

    @property
    def row_name(self) -> str:
        """The sort key of its row."""
        return f"{self.key_id}/{self.grant_id}"


def master_key_ids(keys: Iterable[KmsKey]) -> set[str]:
    """Return the fingerprints of the master keys that these keys need."""
    return {each.master_key_id for key in keys for each in key.materials}


KmsRow: TypeAlias = KmsKey | KmsAlias | KmsGrant

KMS_ROWS: Final = (
    replace(json_row_kind("kms_key", KmsKey, lambda row: row.key_id), grants_access=True),
    replace(json_row_kind("kms_alias", KmsAlias, lambda row: row.name), grants_access=True),
    replace(json_row_kind("kms_grant", KmsGrant, lambda row: row.row_name), grants_access=True),
)
