"""What the three storage nodes of a shared group say to each other beside Raft (`storagenode.groups`).

Parts of `proto.wire.messages`, whose rules hold here.
"""

import msgspec


class Arrival(msgspec.Struct, array_like=True, gc=False, frozen=True):
    """A partition that has ended its own log with a closing entry, and continues in a shared group.

    Attributes:
        partition: The partition's number.
        index: The index of the closing entry in the partition's log.
        term: The generation that the closing entry begins, with the low half of the term in which it was proposed.
        replica_ids: The partition's replicas, in the order of the group's nodes.
    """

    partition: int
    index: int
    term: int
    replica_ids: tuple[int, ...]


class Standing(msgspec.Struct, array_like=True, tag=70, gc=False, frozen=True):
    """A member's status in a shared group. A node that receives it and lacks the group creates the group.

    Attributes:
        nodes: Node ids of the members, ascending.
        slot: Which of their shared groups this is.
        applied: Last entry of the group's log that the sender has applied.
        whole: Up to this entry the sender can rebuild all partitions from its own disk.
        is_whole: The sender lacks no partition now.
        is_used: It has partitions in the group, or some that are about to come.
        busy: Share of its CPU that its node has used lately.
        wants_manifest: The leader's log no longer reaches back to it.
        arrivals: Some of the partitions that wait to be admitted.
    """

    nodes: tuple[str, ...]
    slot: int
    applied: int
    whole: int
    is_whole: bool
    is_used: bool
    busy: float
    wants_manifest: bool
    arrivals: list[Arrival]


class ManifestAt(msgspec.Struct, array_like=True, tag=71, gc=False, frozen=True):
    """The answer to `Standing.wants_manifest`: the sender's checkpoint of the group. `manifest` is opaque."""

    nodes: tuple[str, ...]
    slot: int
    index: int
    term: int
    manifest: bytes


class DiskFull(msgspec.Struct, array_like=True, tag=75, gc=False, frozen=True):
    """The sender's disk is down to its reserve. All nodes are told so, again and again."""
