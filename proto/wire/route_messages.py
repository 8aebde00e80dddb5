"""Messages with which a client finds its way to a leader.

`messages.Forward` and `messages.Forwarded` carry the forwarded requests and their answers.
"""

from typing import Annotated, Final

import msgspec

ASKED_GROUPS_MAX: Final = 256
"""Maximum groups in one `AskLeaders`. A client that needs more asks for them in turns."""


class AskLeaders(msgspec.Struct, array_like=True, tag=60, gc=False, frozen=True):
    """Ask a storage node who leads these groups. It answers at once, from memory."""

    id: int
    groups: Annotated[list[int], msgspec.Meta(max_length=ASKED_GROUPS_MAX)]


class Leaders(msgspec.Struct, array_like=True, tag=61, gc=False, frozen=True):
    """Answer to `AskLeaders`: (group, node id, term) of each leader that the node knows. It names itself only where
    it is ready to serve.
    """

    id: int
    leaders: list[tuple[int, str, int]]


class OpenForwarding(msgspec.Struct, array_like=True, tag=62, gc=False, frozen=True):
    """Ask a storage node to forward requests to another one. The client never reuses the number `forwarding`."""

    forwarding: int
    node_id: str


class ForwardingOpen(msgspec.Struct, array_like=True, tag=63, gc=False, frozen=True):
    """Answer to `OpenForwarding`: the other node has just said hello."""

    forwarding: int


class EndForwarding(msgspec.Struct, array_like=True, tag=64, gc=False, frozen=True):
    """Sent by either side when a forwarding is refused or over.

    As with a link that goes down, requests without an answer may have been executed.
    """

    forwarding: int
