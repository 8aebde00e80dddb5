"""What storage nodes tell each other in order to notice a disk that went back in time (`joining.rollbacks`).

Parts of `proto.wire.messages`, whose rules hold here.
`Watermark` and `LogHistory` are also stored, in `watermarks.json`.
"""

import msgspec


class Watermark(msgspec.Struct, array_like=True, gc=False, frozen=True):
    """The latest durable state of a node's log that a peer has heard of.

    Attributes:
        epoch: The node's `LogHistory.epoch` at that time.
        run: The random id of the node's process.
        batch: The number of the log's last durable batch.
    """

    epoch: int
    run: str
    batch: int


class LogHistory(msgspec.Struct, array_like=True, gc=False, frozen=True):
    """Which processes have written a node's log.

    Attributes:
        epoch: Rises when a disk that went back is used nevertheless. Watermarks of lower epochs no longer count.
        runs: The latest processes, oldest first: the id of each, and the last durable batch that it found.
    """

    epoch: int
    runs: tuple[tuple[str, int], ...]


class HeldReplica(msgspec.Struct, array_like=True, gc=False, frozen=True):
    """A replica on the sender's disk.

    Attributes:
        group: The partition's number.
        applied: The last entry that the replica has applied.
        voters: The node ids of the partition's voters at that entry.
        leader: The node id of its leader; empty unless the replica serves and knows one.
    """

    group: int
    applied: int
    voters: tuple[str, ...]
    leader: str


class DiskReport(msgspec.Struct, array_like=True, tag=115, gc=False, frozen=True):
    """The first message on a link that one storage node has dialled to another. It is repeated every second.

    Attributes:
        cluster_id: The sender's cluster; empty while it knows none.
        history: The history of the sender's log.
        batch: The last durable batch of that log.
        yours: The sender's watermark of the receiver's log, if it has one.
        is_first_hand: Whether the sender has run without a break since it heard `yours`.
        is_suspended: Whether the sender knows that its own disk went back.
        accusers: How many of the peers that the sender reaches have seen a later state of its disk.
        replicas: The sender's replicas if the receiver's disk went back, and otherwise None.
    """

    cluster_id: str
    history: LogHistory
    batch: int
    yours: Watermark | None = None
    is_first_hand: bool = False
    is_suspended: bool = False
    accusers: int = 0
    replicas: list[HeldReplica] | None = None
