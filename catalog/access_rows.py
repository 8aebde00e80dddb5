"""The catalog's two single rows about access: the cluster's authentication mode, and its keyring.

pk           sk         row
auth_mode    cluster    AuthModeRow
keyring      cluster    KeyringRow
"""

from base64 import b64decode, b64encode
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Final

from catalog.item_layouts import Layout, StoredItem, always, as_text, row_version, text
from catalog.row_kinds import RowKind

CLUSTER: Final = "cluster"
"""The sort key of both rows."""


class AuthMode(StrEnum):
    """The authentication mode: what happens to a request without a valid signature or without permission."""

    OPEN = "open"
    """The request is served, and nothing is checked."""
    REPORT = "report"
    """The request is served, counted and logged."""
    ENFORCE = "enforce"
    """The request is refused."""


MEANINGS: Final[dict[str, str]] = {
    AuthMode.OPEN: "anybody who reaches a port can read and change everything",
    AuthMode.REPORT: "requests that would be refused are counted, and served",
    AuthMode.ENFORCE: "every request needs a signature and a permission",
}
"""The modes in words, for logs and status."""


@dataclass(frozen=True, slots=True)
class AuthModeRow:
    """The mode of every process that was started without `--auth`."""

    mode: AuthMode
    version: int = 1


@dataclass(frozen=True, slots=True)
class KeyringRow:
    """The numbered data keys that encrypt secrets and session tokens, encrypted under the master key.

    Attributes:
        master_key_id: The fingerprint of that master key.
        wrapped: The encrypted data keys, from `oldest` to `newest`.
        oldest: The number of the oldest data key that still decrypts anything.
        active: The number of the data key that encrypts.
        newest: Above `active` while processes are given time to learn a new data key.
        activated_at_ms: When `active` last changed, in Unix time.
        ends_sessions: Whether older data keys go as soon as no row needs them, although sessions still do.
        waits_for: The last process that held the rotation up because it lacked the master key.
        version: The row's version.
    """

    master_key_id: str
    wrapped: bytes = field(repr=False)
    oldest: int = 1
    active: int = 1
    newest: int = 1
    activated_at_ms: int = 0
    ends_sessions: bool = False
    waits_for: str = ""
    version: int = 1


def _parse_mode(item: StoredItem) -> AuthModeRow:
    return AuthModeRow(AuthMode(item["mode"]["S"]), row_version(item))


_KEYRING: Final = Layout(
    KeyringRow,
    always("master_key_id wrapped oldest active newest activated_at_ms ends_sessions waits_for"),
    wrapped=as_text(lambda data: b64encode(data).decode(), b64decode),
    version=row_version,
)

AUTH_MODE_ROWS: Final = RowKind(
    "auth_mode",
    AuthModeRow,
    sort_key=lambda _: CLUSTER,
    attributes=lambda row: {"mode": text(row.mode.value)},
    parse=_parse_mode,
    stand_in=lambda _, version: AuthModeRow(AuthMode.ENFORCE, version),
)
KEYRING_ROWS: Final = RowKind(
    "keyring", KeyringRow, lambda _: CLUSTER, _KEYRING.attributes, _KEYRING.parse
)
