"""Messages with which an admin asks any process about itself (`runtime.inspection`).

They go only to a peer with `features.INSPECTIONS`. Routers and admins accept no links, so a storage node relays
questions for them over the links that they have dialled.
"""

from typing import Final

import msgspec

CLOCK: Final = "clock"
"""The topic whose answer is the process's wall clock: Unix seconds as JSON. Its delay is a round trip."""
CONTACTS: Final = "contacts"
"""The topic whose answer is a storage node's list of `Contact`, as JSON."""
HEARTBEAT_S: Final = 2.0
"""The time between two of a process's `ProcessHeartbeat`."""


class Inspect(msgspec.Struct, array_like=True, tag=90, gc=False, frozen=True):
    """A question about a topic, for the receiver or, if `process` has a `Hello.node_id`, for that router or admin.

    `asker` names who wants to know, for the log.
    """

    id: int
    topic: str
    question: bytes
    timeout_ms: int
    process: str = ""
    asker: str = ""


class Inspected(msgspec.Struct, array_like=True, tag=91, gc=False, frozen=True):
    """The answer to an `Inspect`, or the reason why there is none."""

    id: int
    answer: bytes = b""
    error: str = ""


class ProcessHeartbeat(msgspec.Struct, array_like=True, tag=92, gc=False, frozen=True):
    """A router's or an admin's sign of life, for a storage node. It gets no answer.

    `busy` is as in a node's status. `is_leaving`: the process has been told to stop.
    """

    busy: float
    is_ready: bool
    is_leaving: bool


class Contact(msgspec.Struct, frozen=True):
    """A process that a storage node knows: another node, or a router or an admin that has a link to it.

    Only nodes have an `address`, and only the others have `features`.
    """

    role: str
    node_id: str
    name: str
    az: str
    address: str = ""
    features: int = 0
