"""What routers and storage nodes share about transactions that are too large for one log entry.

Items are stored as JSON, where a number such as 1E-130 has all its digits. So 3 bytes of an item can take 141, an
item 19.4 MB, and a transaction 200 MB. Such a transaction travels compressed, waits compressed in an intent, and is
committed in several entries. Only processes of the cluster version `RC3` read a compressed action.
"""

from typing import Final

from msgspec.structs import replace

from datamodel.compression import zstd
from proto.wire.messages import Action

STEP_BYTES: Final = 8 << 20
"""The JSON of several actions that a leader evaluates at once, and logs in one entry. One action may have more."""

NEEDS_INTENT: Final = "The outcome of the transaction is too large for one log entry"
"""The message with which a primary partition refuses to do its actions in the entry of the decision. The router
begins anew, and has it prepare all but the first of them, as a participant does."""

_MAGIC: Final = b"\x28\xb5\x2f\xfd"
"""The start of a zstd frame. JSON begins with a brace."""


def json_bytes(action: Action) -> int:
    """Return the bytes of an action's item and values, as it carries them."""
    return len(action.body) + len(action.values or b"")


def compress(json: bytes) -> bytes:
    """Return an item or values in the form that `decompressed` undoes."""
    return zstd.compress(json, 1)


def compressed(action: Action) -> Action:
    """Return an action with its item and values compressed."""
    values = action.values and compress(action.values)
    return replace(action, body=compress(action.body), values=values)


def is_compressed(action: Action) -> bool:
    """Return whether an action must be `decompressed` before it is evaluated."""
    return action.body.startswith(_MAGIC)


def decompressed(action: Action) -> Action:
    """Return an action with plain JSON."""
    if not is_compressed(action):
        return action
    values = action.values and zstd.decompress(action.values)
    return replace(action, body=zstd.decompress(action.body), values=values)
