"""What storage nodes that share a group ask each other about their health (`storagenode.health`).

Parts of `proto.wire.messages`, whose rules hold here.
"""

import msgspec


class AskHealth(msgspec.Struct, array_like=True, tag=105, gc=False, frozen=True):
    """A request for `Health`. `asked_at` is a time of the sender's monotonic clock."""

    asked_at: float


class Health(msgspec.Struct, array_like=True, tag=106, gc=False, frozen=True):
    """The answer to `AskHealth`. It is sent at once, on the link that the answering node has dialled.

    Attributes:
        asked_at: The time in the request, which gives the asker the round trip.
        delay_s: The longest of the sender's delays: that of its disk, its event loop or its network.
        can_lead: The sender has no reason now to give leaderships away.
        is_passed_over: The sender should get no leadership that another node can take.
        is_asker_stuck: The asker has stopped taking the entries of a group that the sender leads.
    """

    asked_at: float
    delay_s: float
    can_lead: bool
    is_passed_over: bool
    is_asker_stuck: bool
