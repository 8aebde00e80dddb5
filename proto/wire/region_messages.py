"""The messages inside a region about replication to other regions: partitions' rules, progress and versions.

Parts of `proto.wire.messages`, whose rules hold here. Messages between regions are in `replication.proto`.
"""

from typing import Final, TypeAlias

import msgspec

Version: TypeAlias = tuple[int, int]
"""The version of an item or its deletion: the write's time stamp (microseconds of the hybrid logical clock), and
the number of the region where it was made (`catalog.regions`). The higher one wins.
"""

NO_VERSION: Final[Version] = (0, 0)
"""A version that is older than every write."""

Entry: TypeAlias = tuple[bytes, Version, bytes | None]
"""An item's keyspace key, its version, and its body. A deletion has no body."""

COPY_DONE: Final = b"\xff"
"""The value of `SentTo.copied` once its table is migrated. Earlier releases store it, and replicas must agree."""

BEHIND_MS: Final = 1000
"""The age of the oldest unsent change from which a replica is behind. Some changes are always under way."""
TOO_OLD: Final = "TooOld"
"""The code with which a partition refuses another region's item, because it may have forgotten its deletion."""
OLD_ITEMS: Final = "it has items that may have been deleted and forgotten here"
NOT_WHOLE: Final = "the source is not whole"
"""The two reasons in `RepairReport.waits_for` on which verdicts depend."""


class PeerRule(msgspec.Struct, array_like=True, gc=False, frozen=True):
    """Another region's replica with which a partition exchanges repairs.

    Attributes:
        region: Name of its region.
        replica_id: See `Member` in `catalog.global_tables.members`.
        is_source: Whether the partition pulls from it.
    """

    region: str
    replica_id: int
    is_source: bool


class RepairRule(msgspec.Struct, array_like=True, gc=False, frozen=True):
    """What a partition must know to take part in repairs (`catalog.global_tables.repairs`).

    Attributes:
        replica_id: The id of this region's replica.
        peers: The other members.
        epoch: The digest of the members and the requests for repairs.
        horizon_us: Deletions that were stored up to then may be forgotten.
        created_us: When this region's table was created.
        has_other_writers: Whether clients may write to a member that is no source, because it was being filled when
            this region last heard of it.
        admitted: The regions whose items are taken at any age, in this epoch's first pass. An operator has said so.
        loss_accepted_ms: When an operator last let this region's unfilled partitions serve. Only a change counts.
        inherited: The state with which a partition goes on that a key conversion has filled.
    """

    replica_id: int
    peers: list[PeerRule]
    epoch: bytes
    horizon_us: int = 0
    created_us: int = 0
    has_other_writers: bool = False
    admitted: list[str] = []
    loss_accepted_ms: int = 0
    inherited: "Repairs | None" = None

    @property
    def sources(self) -> list[PeerRule]:
        """The peers from which the partition pulls."""
        return [each for each in self.peers if each.is_source]

    @property
    def has_others_with_items(self) -> bool:
        """Whether another member may serve items. One that seems to be filling may be filled by now."""
        return self.has_other_writers or bool(self.sources)


class Pass(msgspec.Struct, array_like=True, gc=False, frozen=True):
    """One repair of all keys of a partition from one source.

    Attributes:
        began_us: When it began, by the earlier of the two regions' clocks.
        epoch: The epoch in which both sides were throughout; empty if there is none.
    """

    began_us: int = 0
    epoch: bytes = b""


class Pulled(msgspec.Struct, array_like=True, gc=False, frozen=True):
    """What a partition has pulled from another region's replica.

    Attributes:
        region, replica_id: See `PeerRule`.
        last: The last pass that has ended.
        ended_us: When that ended, by this region's clock; 0: none has.
        running: The pass that is under way.
        cursor: The first keyspace key that it has not repaired. After a split, that can lie outside the partition.
    """

    region: str
    replica_id: int
    last: Pass = Pass()
    ended_us: int = 0
    running: Pass | None = None
    cursor: bytes = b""


class Repairs(msgspec.Struct, array_like=True, gc=False, frozen=True):
    """How far a partition is complete. It is stored with the items, so a restore takes it back too.

    Attributes:
        pulled: The progress from each source.
        complete_us: It has all that any member had at that time; 0: that was never shown.
        floor_us: Stands in for `complete_us` while that is 0. It is the time at which the partition began empty, or
            the lowest `fresh_us` of its sources. 0: the table's creation.
        is_filled: Whether any pass has ended.
        awaits_items: Whether it began empty beside other members, and no pass has ended since. It serves nobody.
    """

    pulled: list[Pulled] = []
    complete_us: int = 0
    floor_us: int = 0
    is_filled: bool = False
    awaits_items: bool = False

    @property
    def is_whole(self) -> bool:
        """Whether it has had every item from before the horizon, so that it lacks one only after its deletion."""
        return self.is_filled or bool(self.complete_us)

    def pulled_from(self, peer: PeerRule) -> Pulled:
        """Return the progress from a replica. That from an earlier one in its region does not count."""
        name = peer.region, peer.replica_id
        return next((e for e in self.pulled if (e.region, e.replica_id) == name), Pulled(*name))

    def fresh_us(self, rule: RepairRule) -> int:
        """Return a time such that the partition has no item that any member had deleted by then."""
        return self.complete_us or self.floor_us or rule.created_us

    def is_stale(self, rule: RepairRule) -> bool:
        """Whether the partition may hold items whose deletion is forgotten."""
        return self.fresh_us(rule) < rule.horizon_us


class RepairReport(msgspec.Struct, array_like=True, gc=False, frozen=True):
    """A partition's part of its replica's proof (`runtime.cluster.proofs`).

    Attributes:
        start, end: The range of keyspace keys for which it speaks.
        epoch: The epoch of its present rules; empty if they have none.
        repairs: What it has stored.
        waits_for: Why its leader cannot go on with a pass, by the source's region.
        written_us: No write that this region made in it is later; None if that is not known.
    """

    start: bytes
    end: bytes
    epoch: bytes
    repairs: Repairs
    waits_for: dict[str, str] = {}
    written_us: int | None = None


class RegionRule(msgspec.Struct, array_like=True, gc=False, frozen=True):
    """What a table's partition must know of the table's replicas.

    Attributes:
        region: Number of this region.
        peers: Names of the regions that have the other replicas. There may be none.
        let_go: Unused; it keeps its place in stored rules.
        repair: None until the table is migrated (`catalog.migrations`).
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
        copied: `COPY_DONE`, unless the table is not migrated yet.
        passed: Time stamp, microseconds: every version up to there was sent, and none comes any more.
        since: Unused; it keeps its place in stored states.
        replica_id: The id of the region's replica. It is 0 until the table is migrated, and nothing is sent.
        skipped_us: About when changes were last dropped unsent in this epoch; 0 if none were. The next epoch's
            repair brings them.
    """

    region: str
    position: int
    copied: bytes = b""
    passed: int = 0
    since: int = 0
    replica_id: int = 0
    skipped_us: int = 0


class Sending(msgspec.Struct, array_like=True, gc=False, frozen=True):
    """How far another region is with a partition, as the leader knows it now.

    Attributes:
        pending: Changes that it does not have yet.
        latency_us: How long changes took lately until it had them; 0: there were none.
        copied: Unused; it keeps `waited_us` in the place where 1.0.0rc3 reads it.
        waited_us: How long the oldest pending change has waited, by the leader's monotonic clock.
    """

    pending: int
    latency_us: int
    copied: float = 1.0
    waited_us: int = 0

    def since_us(self, stamp_us: int, now_us: int) -> int:
        """Return since when the oldest pending change waits, given its time stamp; 0 if that is 0."""
        return min(stamp_us, now_us - self.waited_us)


class AskRepair(msgspec.Struct, array_like=True, tag=25, gc=False, frozen=True):
    """Ask a leader for one page of the answer to an encoded `PullRequest`, whose first key is in its partition.

    Every range has its start.
    """

    id: int
    group: int
    pull: bytes


class RepairPage(msgspec.Struct, array_like=True, tag=56, gc=False, frozen=True):
    """Answer to `AskRepair`: an encoded `PullResponse`."""

    id: int
    response: bytes


class DeletionStats(msgspec.Struct, array_like=True, gc=False, frozen=True):
    """A partition's tombstones, as its leader has counted them.

    Attributes:
        count: How many there are. It can be about an eighth too high, and is too low just after a start.
        size_bytes: What they take on one disk.
        oldest_us: None of them was stored before this time.
        fullness: How much of its bound the table's tombstones take on the leader's node. 1 is all of it.
        forgotten_us: See `FeedState`.
    """

    count: int
    size_bytes: int
    oldest_us: int
    fullness: float
    forgotten_us: int | None


class AskVersions(msgspec.Struct, array_like=True, tag=22, gc=False, frozen=True):
    """Ask the leader of a table's partition which versions its items have, to compare them with another region's.

    Attributes:
        start: Keyspace key to begin with.
        end: First keyspace key after the requested range; the partition may end before.
        items_max: Maximum number of items.
        is_listed: Report each item, not only the digest of all.
        keys: Report these keys instead, whether there is an item or not.
        is_for_copy: Answer with `Versions.entries`, also behind a fence.
    """

    id: int
    group: int
    start: bytes
    end: bytes
    items_max: int
    is_listed: bool = False
    keys: list[bytes] = []
    timeout_ms: int = 0
    is_for_copy: bool = False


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
        entries: For a copy: the items and tombstones in the range, or under the first `count` of the keys.
    """

    id: int
    upto: bytes
    count: int
    digest: bytes
    listed: list[ItemState] = []
    entries: list[Entry] = []
