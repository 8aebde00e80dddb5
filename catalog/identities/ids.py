"""Unique ids, access key ids and secrets in AWS's formats."""

from base64 import b32encode, b64encode
from collections.abc import Callable
from typing import Final, TypeAlias

from catalog.identities.rows import Entity, Group, ManagedPolicy, OidcProvider, Role, User

RandomBytes: TypeAlias = Callable[[int], bytes]

SESSION_KEY_PREFIX: Final = "ASIA"
ID_PREFIXES: Final[dict[type[Entity], str]] = {
    User: "AIDA",
    Group: "AGPA",
    Role: "AROA",
    ManagedPolicy: "ANPA",
    OidcProvider: "OIDC",  # AWS shows no id of a provider, and neither does Quorate
}


def new_entity_id(kind: type[Entity], random_bytes: RandomBytes) -> str:
    """Return a unique id of 21 characters."""
    return ID_PREFIXES[kind] + b32encode(random_bytes(11)).decode()[:17]


def new_key_id(random_bytes: RandomBytes, prefix: str = "AKIA") -> str:
    """Return an access key id of 20 characters. Temporary keys have the prefix `ASIA`."""
    return prefix + b32encode(random_bytes(10)).decode()


def new_secret(random_bytes: RandomBytes) -> str:
    """Return a secret access key of 40 characters."""
    return b64encode(random_bytes(30)).decode()
