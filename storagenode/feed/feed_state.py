"""What of a partition's state belongs to its change feed, and how log entries change it. Pure.

    FeedState   rules, shards, how far it is trimmed, where indexes began, how far expiry is prepared
    FeedChange  what a log entry does to that: absolute values, so that applying it again changes nothing

The leader decides with the functions here; `changed` is what every replica does.
"""

from collections.abc import Iterable, Mapping
from typing import Final

import msgspec

from proto.wire.archive_messages import Archived
from proto.wire.feed_messages import (
    BACKFILL_DONE,
    EMPTIED,
    HIDDEN,
    NO_FENCE,
    FeedBatch,
    Fence,
    StreamShard,
    TableRules,
)
from proto.wire.region_messages import COPY_DONE, RepairRule, Repairs, SentTo
from storagenode.feed.repair_state import first_repairs, under_rule

HIDDEN_RUNS_MAX: Final = 256
"""How many runs of records that streams do not show are remembered. A trigger takes older ones for changes."""
ENDS_MAX: Final = 16
"""Of how many streams without shards the final position is remembered. Triggers copy it within seconds."""


class FeedState(msgspec.Struct, array_like=True, gc=False, frozen=True):
    """The feed's part of a replica's state.

    Attributes:
        rules: The rules of the partition's table; None before any were received, and for partitions of indexes.
        trimmed: Position up to which records are gone.
        shards: The shards of all streams that can still be read, in order of creation.
        bases: (number, position) of each added index: its backfill covers the changes up to that position.
        expiry_generation: The generation of the entries that say when items expire; a new attribute begins a new
            one.
        expiry_prepared: Keyspace key up to which items have such entries; `BACKFILL_DONE` when all have.
        split_position: Position at which it took over from the feed of the partition that this one was split
            off; else 0.
        inherited: Numbers of the global indexes that the parent fed at the split; it announces this partition to
            them.
        sent: How far other regions have the changes; one for each that has a replica of the table.
        archived: How far the object store has the changes; None while the rules ask for no archive.
        forgotten_us: The time stamp of the newest deletion whose record was dropped; 0 if none was. All regions
            then had every write up to that time. None: no account was kept, so it is not known.
        recoveries: How often `quorate recover` has set this feed back, or an ancestor's before the split.
        repairs: How far the partition has what other regions have.
        holders: The streaming destinations for which records are kept (`holds`).
        expired: (position, Unix milliseconds): the records up to that position, and their shards that were closed
            by that time, are past the retention of streams, and kept only for holders.
        hidden: (first, last) of the newest runs of records that streams do not show, trimmed or not.
        ends: (label, final position) of the newest streams whose shards were all dropped, or are all the
            parent's.
    """

    rules: TableRules | None = None
    trimmed: int = 0
    shards: list[StreamShard] = []
    bases: list[tuple[int, int]] = []
    expiry_generation: int = 0
    expiry_prepared: bytes = BACKFILL_DONE
    split_position: int = 0
    inherited: list[int] = []
    sent: list[SentTo] = []
    archived: Archived | None = None
    forgotten_us: int | None = None
    recoveries: int = 0
    repairs: Repairs = Repairs()
    holders: list[str] = []
    expired: tuple[int, int] = (0, 0)
    hidden: list[tuple[int, int]] = []
    ends: list[tuple[str, int]] = []

    @property
    def repair_rule(self) -> RepairRule | None:
        """The rule for repairs from other regions; None if the partition takes part in none."""
        return None if self.rules is None else _repair_rule(self.rules)

    @property
    def is_global(self) -> bool:
        """Whether the table has a global id. Its deletions leave tombstones, with or without other replicas."""
        return self.rules is not None and self.rules.replication is not None

    @property
    def fence(self) -> Fence:
        """What the partition refuses. Other regions' writes pass the fence of one that awaits its items."""
        if self.repairs.awaits_items:
            return HIDDEN
        return NO_FENCE if self.rules is None else self.rules.fence

    @property
    def may_be_replaced(self) -> bool:
        """Whether a copy may have taken the partition's place, so that its items tell other regions nothing."""
        rules = self.rules
        if rules is None or rules.fence == NO_FENCE:
            return False
        return rules.is_copied or (rules.is_closing and rules.replication is None)

    @property
    def is_emptied(self) -> bool:
        """Whether the partition is kept only for its feed, so that its items and tokens may be gone."""
        return self.rules is not None and self.rules.fence == EMPTIED

    @property
    def needs_undo(self) -> bool:
        """Whether the archive needs whole old items in the records."""
        return self.archived is not None and self.archived.needs_undo

    def sent_to(self, region: str) -> SentTo | None:
        """How far a region has the changes; None if it has no replica."""
        return next((each for each in self.sent if each.region == region), None)

    @property
    def open_shards(self) -> list[StreamShard]:
        """The shards that take records now: one for each stream. Only a strong table has several streams."""
        return [shard for shard in self.shards if shard.last is None]

    @property
    def unexpired_shards(self) -> list[StreamShard]:
        """The shards that readers of streams are shown."""
        upto, closed_ms = self.expired
        return [
            s for s in self.shards if s.last is None or s.last > upto or s.closed_ms > closed_ms
        ]

    def shard(self, label: str, first: int) -> StreamShard | None:
        """The shard of a stream that begins at a position."""
        return next((s for s in self.shards if s.label == label and s.first == first), None)

    def base(self, number: int) -> int:
        """Position from which on an index gets changes."""
        return next((position for index, position in self.bases if index == number), 0)


class FeedChange(msgspec.Struct, array_like=True, gc=False, frozen=True):
    """What an entry does to the feed, before its writes. A field that is None changes nothing.

    Attributes:
        rules, shards, bases, trimmed, expiry_generation, expiry_prepared, sent, repairs: See `FeedState`.
        holders, expired: See `FeedState`.
        sources: What an index's partition remembers of these sources from now on.
        forgotten: Keyspace keys of items whose tombstones are no longer needed.
        archived: See `FeedState`; a value without a folder stands for no archive.
        forgotten_us: The time stamp of the newest of those deletions. 0: not known.
    """

    rules: TableRules | None = None
    shards: list[StreamShard] | None = None
    bases: list[tuple[int, int]] | None = None
    trimmed: int | None = None
    expiry_generation: int | None = None
    expiry_prepared: bytes | None = None
    sources: list[FeedBatch] = []
    sent: list[SentTo] | None = None
    forgotten: list[bytes] = []
    archived: Archived | None = None
    forgotten_us: int = 0
    repairs: Repairs | None = None
    holders: list[str] | None = None
    expired: tuple[int, int] | None = None


def changed(state: FeedState, change: FeedChange) -> FeedState:
    """Return the feed's state after an entry's change."""
    archived = state.archived if change.archived is None else change.archived
    forgotten_us = state.forgotten_us
    if change.forgotten:
        forgotten_us = max(forgotten_us or 0, change.forgotten_us) if change.forgotten_us else None
    return FeedState(
        state.rules if change.rules is None else change.rules,
        state.trimmed if change.trimmed is None else max(state.trimmed, change.trimmed),
        state.shards if change.shards is None else change.shards,
        state.bases if change.bases is None else change.bases,
        state.expiry_generation if change.expiry_generation is None else change.expiry_generation,
        state.expiry_prepared if change.expiry_prepared is None else change.expiry_prepared,
        state.split_position,
        still_inherited(state.inherited, change.rules),
        state.sent if change.sent is None else change.sent,
        archived if archived is not None and archived.folder else None,
        forgotten_us,
        state.recoveries,
        state.repairs if change.repairs is None else change.repairs,
        state.holders if change.holders is None else change.holders,
        state.expired if change.expired is None else change.expired,
        state.hidden,
        state.ends if change.shards is None else _ends_after(state, change.shards),
    )


def _ends_after(state: FeedState, shards: list[StreamShard]) -> list[tuple[str, int]]:
    """Return the final positions to remember when only these shards are left."""
    left = {shard.label for shard in shards}
    gone = {s.label: s.last for s in state.shards if s.label not in left and s.last is not None}
    return list((dict(state.ends) | gone).items())[-ENDS_MAX:]


def with_hidden(state: FeedState, first: int, last: int) -> FeedState:
    """Return the state after new records from `first` to `last` that streams do not show."""
    runs = state.hidden
    if runs and runs[-1][1] == first - 1:
        runs, first = runs[:-1], runs[-1][0]
    return msgspec.structs.replace(state, hidden=[*runs, (first, last)][-HIDDEN_RUNS_MAX:])


def still_inherited(numbers: list[int], rules: TableRules | None) -> list[int]:
    """Return those of the indexes that were fed at a split which go on under new rules.

    The partitions of a table that has become strong lose their indexes. If the table comes back to them, indexes
    with the same numbers are filled anew, and must not wait for news of splits from before.
    """
    if rules is None or rules.fence < HIDDEN:
        return numbers
    fed = {index.number for index in rules.global_indexes}
    return [number for number in numbers if number in fed]


def compared(state: FeedState) -> object:
    """Return the part of the state that a scrub compares between replicas.

    What uses no fence, no archive or no vector index encodes as in releases without them: other replicas may run
    those. For the same reason, it has no `parent_opened_ms`, `forgotten_us`, `recoveries`, beginning of an
    archive, or anything of repairs, of triggers or of the table's secret.
    """
    shards = [msgspec.structs.astuple(shard)[:-2] for shard in state.shards]
    sent = [msgspec.structs.astuple(each)[:5] for each in state.sent]
    state = msgspec.structs.replace(state, shards=shards, sent=sent)
    rules = state.rules
    if rules is not None:
        indexes = [
            msgspec.structs.astuple(each)[: 7 if each.vector else 6]
            for each in rules.global_indexes
        ]
        replication = rules.replication and msgspec.structs.astuple(rules.replication)[:3]
        rules = msgspec.structs.replace(rules, global_indexes=indexes, replication=replication)
        state = msgspec.structs.replace(state, rules=rules)
    _, *others, archived = msgspec.structs.astuple(state)[:10]
    archived = archived and msgspec.structs.astuple(archived)[:-2]
    if rules is not None and (rules.fence or rules.is_copied):
        return [msgspec.structs.astuple(rules)[:12], *others, archived]
    if rules is not None and (rules.archive or rules.is_loading):
        return [msgspec.structs.astuple(rules)[:10], *others, archived]
    return [None if rules is None else msgspec.structs.astuple(rules)[:8], *others]


def remembered(batch: FeedBatch) -> list[FeedBatch]:
    """Return the progress that an index's partition stores after a batch, for its source and that one's children.

    The page covers only the range that the source still has. For partitions split off from it, the backfill stays
    where it was before this page.
    """
    own = msgspec.structs.replace(batch, children=[], end=b"")
    return [
        own,
        *(FeedBatch(child, 0, batch.upto, b"", batch.after_key) for child in batch.children),
    ]


def take_batches(sources: dict[int, FeedBatch], batches: list[FeedBatch]) -> None:
    """Advance what an index's partition remembers of its sources, by group, past these batches."""
    for batch in batches:
        own, *children = remembered(batch)
        sources[own.source] = own
        for child in children:
            sources.setdefault(child.source, child)


def stand_of(sources: Mapping[int, FeedBatch], notes: Mapping[int, FeedBatch], source: int) -> int:
    """Return the position up to which an index's partition has the changes of a source.

    Args:
        sources: What the partition remembers of each source.
        notes: Later reports from sources that they have nothing for it.
        source: Group of the source.
    """
    batch, note = sources.get(source), notes.get(source)
    at = 0 if batch is None else batch.upto
    return note.upto if note is not None and note.after == at else at


def divided(
    state: FeedState, group: int, position: int, now_ms: int
) -> tuple[FeedState, FeedState]:
    """Return the feed states of a split partition and of its new child, from `position` on.

    The child has no records yet. Expiry entries are ordered by time, not by key, so both partitions rebuild theirs.
    A stream's open shard is closed, and each partition continues in a new shard that names it as its parent.

    Shards are named by their first position, so one without records cannot have a child in its own partition. The
    leader therefore puts a filler record before the split. Releases up to 1.0.0rc1 did not, and all replicas must
    apply their entries alike: the empty shard stays open, and the child's shard gets the same parent.
    """
    shards: list[StreamShard] = []
    kept = state.shards
    for shard in state.open_shards:
        parent = (group, shard.first, shard.opened_ms)
        if position < shard.first:
            parent = (shard.parent_group, shard.parent_first, shard.parent_opened_ms)
        else:
            kept = _closed(kept, shard.label, position, now_ms)
            kept.append(_shard(state, shard.label, position, now_ms, parent))
        shards.append(_shard(state, shard.label, position, now_ms, parent))
    indexes = [] if state.rules is None else [index.number for index in state.rules.global_indexes]
    lower = msgspec.structs.replace(state, shards=kept)
    if state.rules is not None and state.rules.expiry_attribute is not None:
        generation = state.expiry_generation + 1
        lower = msgspec.structs.replace(lower, expiry_generation=generation, expiry_prepared=b"")
    sent = [_inherited(each, position) for each in state.sent]
    archived = state.archived
    if archived is not None:
        ancestors = [*archived.ancestors, (group, position)]
        # It counts as changed: without a base copy of its own it would keep all of its parent's history for ever.
        archived = msgspec.structs.replace(
            archived,
            position=position,
            ancestors=ancestors,
            changed_bytes=max(archived.changed_bytes, 1),
        )
    upper = msgspec.structs.replace(
        lower,
        archived=archived,
        trimmed=position,
        shards=shards,
        split_position=position,
        inherited=indexes,
        hidden=[],
        ends=[(label, position) for label, _ in _ends_after(state, shards)],
        sent=sent,
    )
    return lower, upper


def _inherited(sent: SentTo, position: int) -> SentTo:
    """Return a region's replication progress for the new child of a split.

    The changes that the region lacks are sent from the parent's feed. If the parent drops them, the whole table is
    repaired.
    """
    if sent.position == position:
        return sent
    # Probe: a partition splits while another region lacks some of its changes.
    if sent.replica_id:
        return msgspec.structs.replace(sent, position=position)
    # The table is not migrated yet. Nothing reads these fields, but replicas of earlier releases set them so.
    since = sent.passed if sent.copied == COPY_DONE else sent.since
    return msgspec.structs.replace(sent, position=position, copied=b"", since=since)


def _shard(
    state: FeedState, label: str, position: int, now_ms: int, parent: tuple[int, int, int]
) -> StreamShard:
    """Return an open shard that begins after a position. `parent` has that shard's group, beginning and time."""
    return StreamShard(label, position + 1, None, now_ms, 0, *parent, state.recoveries)


def merged(first: FeedChange | None, second: FeedChange) -> FeedChange:
    """Combine two changes, of which the second was made on the state after the first."""
    if first is None:
        return second
    return FeedChange(
        first.rules if second.rules is None else second.rules,
        first.shards if second.shards is None else second.shards,
        first.bases if second.bases is None else second.bases,
        first.trimmed if second.trimmed is None else second.trimmed,
        first.expiry_generation if second.expiry_generation is None else second.expiry_generation,
        first.expiry_prepared if second.expiry_prepared is None else second.expiry_prepared,
        [*first.sources, *second.sources],
        first.sent if second.sent is None else second.sent,
        [*first.forgotten, *second.forgotten],
        first.archived if second.archived is None else second.archived,
        max(first.forgotten_us, second.forgotten_us),
        first.repairs if second.repairs is None else second.repairs,
        first.holders if second.holders is None else second.holders,
        first.expired if second.expired is None else second.expired,
    )


def first_state(rules: TableRules, opened_ms: int) -> FeedState:
    """Return the feed state of a new partition, which has no items."""
    return FeedState(
        rules,
        shards=[StreamShard(label, 1, opened_ms=opened_ms) for label in _labels(rules)],
        bases=[(index.number, 0) for index in rules.global_indexes if index.is_added],
        expiry_generation=0 if rules.expiry_attribute is None else 1,
        sent=[
            SentTo(region, 0, COPY_DONE, replica_id=_replica_id(rules, region))
            for region in peers_of(rules)
        ],
        archived=Archived(rules.archive) if rules.archive else None,
        forgotten_us=0,
        repairs=Repairs()
        if rules.replication is None
        else first_repairs(rules.replication.repair, opened_ms * 1000),
    )


def _labels(rules: TableRules) -> list[str]:
    """Return the labels of the streams that are recorded."""
    return [] if rules.stream is None else rules.stream.label.split(" ")


def peers_of(rules: TableRules) -> list[str]:
    """Names of the other regions that have a replica of the table."""
    return [] if rules.replication is None else rules.replication.peers


def _repair_rule(rules: TableRules) -> RepairRule | None:
    return None if rules.replication is None else rules.replication.repair


def _replica_id(rules: TableRules, region: str) -> int:
    """Return the id of a region's replica; 0 while the table is not migrated."""
    repair = rules.replication and rules.replication.repair
    return next((p.replica_id for p in repair.peers if p.region == region), 0) if repair else 0


def _progress(
    state: FeedState, rules: TableRules, region: str, position: int, now_ms: int
) -> SentTo:
    """Return a region's progress under new rules. A new replica gets the changes from `position` on."""
    sent, replica_id = state.sent_to(region), _replica_id(rules, region)
    old, new = state.rules and state.rules.replication, rules.replication
    if not (sent and old and new) or (replica_id and sent.replica_id not in (0, replica_id)):
        return SentTo(region, position, COPY_DONE, replica_id=replica_id)
    # A new epoch has a repair, which brings all that was skipped or never copied.
    is_same_epoch = old.repair and new.repair and old.repair.epoch == new.repair.epoch
    skipped_us = sent.skipped_us if is_same_epoch else 0
    return SentTo(region, sent.position, COPY_DONE, sent.passed, 0, replica_id, skipped_us)


def configured(
    state: FeedState,
    rules: TableRules,
    position: int,
    now_ms: int,
    newest_us: int = 0,
    group: int = 0,
) -> FeedChange | None:
    """Return the change that puts newer rules in force; None if they are not newer.

    Args:
        state: The partition's feed state.
        rules: The rules of its table.
        position: The position of the feed's newest record.
        now_ms: Unix milliseconds, for shards.
        newest_us: No change so far has a later time stamp; 0 if that is not known.
        group: The partition's group, for shards.
    """
    old = state.rules
    if old is not None and rules.version <= old.version:
        return None
    sent = [_progress(state, rules, region, position, now_ms) for region in peers_of(rules)]
    change = FeedChange(rules, bases=_bases(state, rules, position), sent=sent)
    repairs = under_rule(state.repairs, state.repair_rule, _repair_rule(rules))
    if repairs is not state.repairs:
        change = merged(change, FeedChange(repairs=repairs))
    if rules.archive != ("" if old is None else old.archive):
        archived = Archived(rules.archive, position, begun_position=position, begun_us=newest_us)
        change = merged(change, FeedChange(archived=archived))
    if (shards := _with_streams(state, _labels(rules), group, position, now_ms)) != state.shards:
        change = merged(change, FeedChange(shards=shards))
    if rules.expiry_attribute != (None if old is None else old.expiry_attribute):
        prepared = BACKFILL_DONE if rules.expiry_attribute is None else b""
        change = merged(
            change,
            FeedChange(
                expiry_generation=state.expiry_generation + 1,
                expiry_prepared=prepared,
            ),
        )
    return change


def ends_stream(state: FeedState, rules: TableRules) -> bool:
    """Return whether rules are newer, and close an open shard."""
    is_newer = state.rules is None or rules.version > state.rules.version
    return is_newer and any(shard.label not in _labels(rules) for shard in state.open_shards)


def _bases(state: FeedState, rules: TableRules, position: int) -> list[tuple[int, int]]:
    known = dict(state.bases)
    return [
        (index.number, known.get(index.number, position))
        for index in rules.global_indexes
        if index.is_added
    ]


def _with_streams(
    state: FeedState, labels: list[str], group: int, position: int, now_ms: int
) -> list[StreamShard]:
    """Return the shards with an open one for each of these streams, and for no other.

    A catalog that was set back can make an ended stream go on. It does so in a child of its last shard.
    """
    recorded = [shard.label for shard in state.open_shards]
    shards = state.shards
    for label in recorded:
        if label not in labels:
            shards = _closed(shards, label, position, now_ms)
    for label in labels:
        if label not in recorded:
            last = next((s for s in reversed(shards) if s.label == label), None)
            parent = (0, 0, 0) if last is None else (group, last.first, last.opened_ms)
            if last is not None and last.first > position:
                # A label and a first position name one shard, so the new one replaces one that has ended empty.
                parent = (last.parent_group, last.parent_first, last.parent_opened_ms)
                shards = [s for s in shards if s is not last]
            shards = [*shards, _shard(state, label, position, now_ms, parent)]
    return shards


def _closed(
    shards: Iterable[StreamShard], label: str, position: int, now_ms: int
) -> list[StreamShard]:
    """Return the shards with a stream's open one closed."""
    return [
        msgspec.structs.replace(shard, last=position, closed_ms=now_ms)
        if shard.last is None and shard.label == label
        else shard
        for shard in shards
    ]


def rolled_over(
    state: FeedState, group: int, position: int, now_ms: int, age_max_ms: int
) -> FeedChange | None:
    """Close the shards that are old and have records, and open the next ones; None if it is not time."""
    shards = state.shards
    for shard in state.open_shards:
        if now_ms - shard.opened_ms >= age_max_ms and position >= shard.first:
            shards = _closed(shards, shard.label, position, now_ms)
            shards.append(
                _shard(state, shard.label, position, now_ms, (group, shard.first, shard.opened_ms))
            )
    return None if shards is state.shards else FeedChange(shards=shards)


def trimmed_to(state: FeedState, upto: int, now_ms: int, retention_ms: int) -> FeedChange | None:
    """Return the change that trims records up to `upto`; None if there is nothing to trim.

    It also drops shards that have no records left and have been closed for longer than the retention period.
    """
    upto = max(upto, state.trimmed)
    shards = [
        shard
        for shard in state.shards
        if shard.last is None or shard.last > upto or now_ms - shard.closed_ms < retention_ms
    ]
    if upto == state.trimmed and len(shards) == len(state.shards):
        return None
    return FeedChange(
        trimmed=upto if upto > state.trimmed else None,
        shards=shards if len(shards) < len(state.shards) else None,
    )
