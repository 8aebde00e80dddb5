"""Finds KMS keys by id, ARN or alias, and checks their states."""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from catalog.kms.rows import KmsAlias, KmsGrant, KmsKey
from services.kms.errors import Disabled, InvalidArn, InvalidState, NotFound

ALIAS_PREFIX: Final = "alias/"

_ARN: Final = re.compile(r"arn:aws:kms:([^:]*):([^:]*):(?:key/(?!alias/)|(?=alias/))(.+)")
_KEY_ID: Final = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")


@dataclass(frozen=True, slots=True)
class KeyDirectory:
    """The keys, aliases and grants of a cluster at one moment, each by the sort key of its row."""

    region: str
    account_id: str
    now_ms: int
    keys: Mapping[str, KmsKey]
    aliases: Mapping[str, KmsAlias]
    grants: Mapping[str, KmsGrant]

    def arn(self, name: str) -> str:
        """Return the ARN for a key's id or an alias's name."""
        resource = name if name.startswith(ALIAS_PREFIX) else f"key/{name}"
        return f"arn:aws:kms:{self.region}:{self.account_id}:{resource}"

    def name_in(self, reference: str) -> str:
        """Return the key id or alias name in a request's `KeyId`. Raises for the ARN of another cluster."""
        if not reference.startswith("arn:"):
            return reference
        arn = _ARN.fullmatch(reference)
        if arn is None:
            raise InvalidArn(f"Invalid arn {reference}")
        if arn[1] != self.region:
            raise NotFound(f"Invalid arn {arn[1]}")
        if arn[2] != self.account_id:
            raise NotFound(f"Key '{reference}' does not exist")
        return arn[3]

    def has_key(self, key_id: str) -> bool:
        """Whether clients see a key."""
        return key_id in self.keys and not self.keys[key_id].is_deleted(self.now_ms)

    def key(self, reference: str, *, allows_alias: bool = False) -> KmsKey:
        """Return the key that a request's `KeyId` names. Raises `NotFound` or `InvalidArn`."""
        name = self.name_in(reference)
        if name.startswith(ALIAS_PREFIX):
            if not allows_alias:
                raise InvalidArn("Key Aliases are not supported for this operation.")
            name = self.alias(name).key_id
        if not _KEY_ID.fullmatch(name):
            raise NotFound(f"Invalid keyId '{name}'")
        if not self.has_key(name):
            raise NotFound(f"Key '{self.arn(name)}' does not exist")
        return self.keys[name]

    def alias(self, name: str) -> KmsAlias:
        """Return an alias. Raises `NotFound`."""
        if name not in self.aliases:
            raise NotFound(f"Alias {self.arn(name)} is not found.")
        return self.aliases[name]

    def aliases_of(self, key: KmsKey) -> list[KmsAlias]:
        """Return the aliases that point to a key."""
        return [each for each in self.aliases.values() if each.key_id == key.key_id]

    def grants_of(self, key: KmsKey) -> list[KmsGrant]:
        """Return the grants on a key."""
        return [each for each in self.grants.values() if each.key_id == key.key_id]

    def changeable(self, key: KmsKey) -> KmsKey:
        """Return a key unless it is pending deletion. Raises `InvalidState`."""
        if key.state == "PendingDeletion":
            raise InvalidState(f"{self.arn(key.key_id)} is pending deletion.")
        return key

    def enabled(self, key: KmsKey) -> KmsKey:
        """Return a key if it is enabled. Raises `Disabled` or `InvalidState`."""
        if key.state == "Disabled":
            raise Disabled(f"{self.arn(key.key_id)} is disabled.")
        return self.changeable(key)
