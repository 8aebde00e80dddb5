"""The messages inside a region about replication to other regions: partitions' rules, progress and versions.

Parts of `proto.wire.messages`, whose rules hold here. Messages between regions are in `replication.proto`.
"""

from collections.abc import Collection, Sequence
from typing import Final, TypeAlias

import msgspec

Version: TypeAlias = tuple[int, int]
"""The version of an item or its deletion: the write's time stamp (microseconds of the hybrid logical clock), and
the number of the region where it was made (`datamodel.catalog.regions`). The higher one wins.
"""

COPY_DONE: Final = b"\xff"
"""`SentTo.copied` once everything was sent that was there before."""


class PeerRule(msgspec.Struct, array_like=True, gc=False, frozen=True):
    """Another region's replica with which a partition exchanges repairs.

    Attributes:
        region: Name of its region.
        replica_id: See `Member` in `datamodel.catalog.global_tables.members`.
        is_source: Whether the partition pulls from it.
    """

    region: str
    replica_id: int
    is_source: bool


class RepairRule(msgspec.Struct, array_like=True, gc=False, frozen=True):
    """What a partition must know to take part in repairs (`datamodel.catalog.global_tables.repairs`).

    Attributes:
        replica_id: The id of this region's replica.
        peers: The other members, except those of older releases.
        epoch: The digest of the members and the requests for repairs.
        horizon_us: Deletions that were stored up to then may be forgotten.
    """

    replica_id: int
    peers: list[PeerRule]
    epoch: bytes
    horizon_us: int = 0


class RegionRule(msgspec.Struct, array_like=True, gc=False, frozen=True):
    """What a table's partition must know of the table's replicas.

    Attributes:
        region: Number of this region.
        peers: Names of the regions that have the other replicas.
        let_go: When a region was let go last that may have written what some of the others lack, Unix milliseconds:
            since then these need a copy of everything.
        repair: None while a storage node or the admin of this region is too old for repairs.
    """

    region: int
    peers: list[str]
    let_go: int = 0
    repair: RepairRule | None = None


class SentTo(msgspec.Struct, array_like=True, gc=False, frozen=True):
    """What a partition remembers of what it has sent to a region. It may have sent more.

    Attributes:
        region: Name of the region.
        position: In the feed: the region has all changes up to there.
        copied: Key in the engine up to which it has what was there before; `COPY_DONE`: all of it.
        passed: Time stamp, microseconds: every version up to there was sent, and none comes any more.
        since: Time stamp: only what was written here after it is to be copied; 0: everything.
    """

    region: str
    position: int
    copied: bytes = b""
    passed: int = 0
    since: int = 0


class Sending(msgspec.Struct, array_like=True, gc=False, frozen=True):
    """How far another region is with a partition, as the leader knows it now.

    Attributes:
        pending: Changes that it does not have yet.
        latency_us: How long changes took lately until it had them; 0: there were none.
        copied: How much of what there was before it has, from 0 to 1.
    """

    pending: int
    latency_us: int
    copied: float


class AskVersions(msgspec.Struct, array_like=True, tag=22, gc=False, frozen=True):
    """Ask the leader of a table's partition which versions its items have, to compare them with another region's.

    Attributes:
        start: Keyspace key to begin with.
        end: First keyspace key after the requested range; the partition may end before.
        items_max: Maximum number of items.
        is_listed: Report each item, not only the digest of all.
        keys: Report these keys instead, whether there is an item or not.
    """

    id: int
    group: int
    start: bytes
    end: bytes
    items_max: int
    is_listed: bool = False
    keys: list[bytes] = []
    timeout_ms: int = 0


class ItemState(msgspec.Struct, array_like=True, gc=False, frozen=True):
    """The version and digest of one item.

    Attributes:
        key: The item's keyspace key.
        version: The version of the item, or of its deletion; (0, 0): nothing is known of it.
        digest: The digest of its attributes, equal for items that DynamoDB treats as equal. Empty: there is no
            item.
        forgotten_us: `FeedState.forgotten_us` of its partition, if the key was asked for by itself.
    """

    key: bytes
    version: Version
    digest: bytes
    forgotten_us: int | None = None


class Versions(msgspec.Struct, array_like=True, tag=52, gc=False, frozen=True):
    """Answer to `AskVersions`.

    Attributes:
        upto: First key that was not looked at.
        count: Items from the start up to there.
        digest: The exclusive or of each item's digest of key (without the table's number), version and body.
        listed: The items counted, or the keys that were asked for.
    """

    id: int
    upto: bytes
    count: int
    digest: bytes
    listed: list[ItemState] = []


MARGIN_US: Final = 600_000_000
"""Maximum age of what a partition that has sent everything may still send: clocks of nodes differ, and requests
take their time.
"""


def passed_by(sent: SentTo, feed_position: int, now_us: int) -> int:
    """Time stamp up to which a region has everything of a partition: nothing as old as that is sent any more.

    Args:
        sent: What the partition remembers of the region.
        feed_position: Where its feed ends.
        now_us: Unix microseconds.
    """
    if sent.copied != COPY_DONE:
        return 0
    at_rest = now_us - MARGIN_US
    return at_rest if sent.position == feed_position else min(sent.passed, at_rest)


def passed_to_all(
    sent: Sequence[SentTo],
    feed_position: int,
    now_us: int,
    *,
    own: str,
    asking: str,
    sends_to: Collection[str],
) -> int:
    """Return the time stamp up to which every region has what a partition has written, for a region that asks.

    The result is 0 if either side does not know of a replica yet: what it forgets could be what that replica lacks.

    Args:
        sent: What the partition remembers of each region.
        feed_position: Where its feed ends.
        now_us: Unix microseconds.
        own: The name of its region.
        asking: The name of the region that asks.
        sends_to: The regions that the asking one sends to; empty if it does not say.
    """
    known = {each.region for each in sent}
    if asking not in known or (sends_to and {own, *known} != {asking, *sends_to}):
        return 0
    return max(0, min(passed_by(each, feed_position, now_us) for each in sent))
