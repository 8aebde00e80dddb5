"""Which role a certificate proves, and what each role may do inside a cluster.

A role is a DNS name among the certificate's alternative names, such as `router.quorate.internal`. Nobody resolves
that name, so a certificate stays good when its process gets another address.
"""

from collections.abc import Iterable
from pathlib import Path
from typing import Final

from runtime.process.relay import PATH as RELAY_PATH
from runtime.process.relay import TRIGGERS_PATH
from runtime.settings.setting import ADMIN, PROCESSES, ROUTER, STORAGE

OPERATOR: Final = "operator"
"""The role of the `quorate` command."""
ROLES: Final = (*PROCESSES, OPERATOR)
ROLE_DOMAIN: Final = "quorate.internal"
ENDPOINT: Final = "endpoint"
"""The folder of the certificate that routers show to clients. It proves no role."""

AUTHORITIES_FILE: Final = "ca.crt"
CERTIFICATE_FILE: Final = "tls.crt"
KEY_FILE: Final = "tls.key"
WARNING_DAYS: Final = 21
"""A process warns of a certificate that has fewer days left, and less than `WARNING_SHARE` of its lifetime."""
WARNING_SHARE: Final = 0.25
"""Tools such as cert-manager renew a certificate when a third of its lifetime is left."""

_HELLO_ROLES: Final = {STORAGE: (STORAGE, "client"), ROUTER: (ROUTER,), ADMIN: (ADMIN,)}
_CONTROL: Final = "/quorate.control.v1.StorageControl/"
_BETWEEN_STORAGE_NODES: Final = frozenset(
    _CONTROL + name for name in ("FetchSnapshot", "ReplicaDigest", "RepairReplica", "EntryDigests")
)


def role_name(role: str) -> str:
    """The DNS name that proves a role."""
    return f"{role}.{ROLE_DOMAIN}"


def roles_of(dns_names: Iterable[str]) -> frozenset[str]:
    """The roles that a certificate with these alternative names proves. Wildcards prove none."""
    names = set(dns_names)
    return frozenset(role for role in ROLES if role_name(role) in names)


def hello_roles(roles: Iterable[str]) -> frozenset[str]:
    """What the holder of these roles may call itself on a link. Only a storage node's hello admits Raft."""
    return frozenset(name for role in roles for name in _HELLO_ROLES.get(role, ()))


def allowed_callers(server: str, method: str) -> frozenset[str]:
    """The roles that may call a gRPC method, given by its full path, of a storage node or an admin."""
    if server == ADMIN:
        return frozenset((ROUTER,) if method in (RELAY_PATH, TRIGGERS_PATH) else (OPERATOR, ADMIN))
    return frozenset((STORAGE if method in _BETWEEN_STORAGE_NODES else ADMIN,))


def folder_for(given: Path, name: str) -> Path:
    """The folder `name` inside a directory of `quorate certs`, or `given` itself if it has no such folder."""
    return given / name if (given / name).is_dir() else given
