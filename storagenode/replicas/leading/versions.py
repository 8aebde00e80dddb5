"""The newest versions of items after the leader's proposals, which it needs to apply other regions' writes.

A version from elsewhere is applied if it is newer than the item's. The result does not depend on when it comes, or
how often. An expiry is applied in the same way, with the version just above the one that expired.

An item from before the horizon, under a key that has none here, may be one whose deletion is forgotten. It is
refused, whoever sends it (`repair_state.suspect_upto_us`). Only erased versions are dropped in silence.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Final, NamedTuple, Protocol, TypeAlias

from datamodel.items.erased_keys import ErasureRule
from proto.wire.feed_messages import CAUSE_ERASURE, CAUSE_EXPIRY
from proto.wire.link import Link
from proto.wire.messages import DELETE, Reason, Refused, Write
from proto.wire.region_messages import TOO_OLD, Version
from storagenode.engines.engine import TOMBSTONES, View
from storagenode.feed.feed_state import FeedChange, FeedState, merged
from storagenode.feed.recording import Recorder
from storagenode.feed.repair_state import suspect_upto_us
from storagenode.replicas.evaluation import CONFLICT, NO_FAILURE, Effect, Refusal, evaluate
from storagenode.replicas.indexing import Indexing, Reader, Stored
from storagenode.replicas.leading.draft import Draft, EntryPart, Proposal
from storagenode.replicas.leading.erased_versions import ErasedVersions, must_wait
from storagenode.replicas.leading.unchanged import record_unchanged
from storagenode.replicas.log_entries import TIMED_VERSION
from storagenode.replicas.versions import Tombstone, stored_version, tombstone_version

AHEAD_MAX_US: Final = 60_000_000
"""How far a version's time stamp may be ahead of this node's clock.

Later ones are refused for now: one region with a wrong clock would drag the clocks of all others along.
"""
FORGOTTEN_MAX: Final = 1_000
"""Maximum tombstones that one log entry forgets."""

NO_REPLICAS: Final = Refusal(
    "ResourceNotFoundException", "The table has no replicas in other regions", []
)
WRONG_CLOCK: Final = (
    "The time of a write is far ahead of ours: one of the two regions' clocks is wrong"
)
CLOCK_AHEAD: Final = "ClockAheadException"
"""The error for a version beyond `AHEAD_MAX_US`; no client ever sees it."""
_TOO_OLD: Final = Reason(TOO_OLD)

Overlay: TypeAlias = dict[bytes, tuple[Stored | None, int]]
"""Items as the proposals in flight leave them, each with the number of the last proposal that changed it."""


class PulledWrite(Write, frozen=True):
    """Versions that the leader's own repair has pulled. No link carries this.

    Attributes:
        is_admitted: Whether an operator has said that its items are wanted, however old they are.
    """

    is_admitted: bool = False


class Owner(Protocol):
    """The applied replica state that versions are compared with."""

    feed: FeedState


class Proposed(NamedTuple):
    """A leader's proposals that are not applied yet.

    Attributes:
        overlay: Items as the proposals in flight leave them, with the proposals' numbers.
        proposals: The proposals in flight, by number.
        timestamp: The time of the entry being built, whose number no proposal has yet.
    """

    overlay: Mapping[bytes, tuple[Stored | None, int]]
    proposals: Mapping[int, Proposal]
    timestamp: int


class LeaderVersions(EntryPart):
    """The leader's view of items' versions, after all proposals.

    Attributes:
        newest: Highest time stamp of any version that came: later writes have higher ones.
        pending: Newest version from elsewhere of each item that proposals in flight take, and that proposal's
            number; unless a write of ours came after it.
    """

    def __init__(self, owner: Owner, view: View, overlay: Overlay, ask: Callable[[], None]) -> None:
        """Create; `ask` requests a log entry soon."""
        self._owner = owner
        self.newest = 0
        self._view = view
        self._overlay = overlay
        self._ask = ask
        self.pending: dict[bytes, tuple[Version, int]] = {}
        self._to_forget: Sequence[Tombstone] = ()
        self._erased = ErasedVersions()

    # --- versions from elsewhere ---

    def refuses(self, link: Link, request: Write, now_us: int) -> bool:
        """Refuse a write whose time stamp is too far ahead; otherwise advance the partition's clock past it."""
        newest = max(version[0] for version in request.versions or ())
        # An expiry or an erasure has the time stamp of an item that is here already.
        if newest > now_us + AHEAD_MAX_US and request.cause not in (CAUSE_EXPIRY, CAUSE_ERASURE):
            # Probe: a version from a clock that is far ahead must wait.
            link.send(Refused(request.id, CLOCK_AHEAD, WRONG_CLOCK))
            return True
        self.newest = max(self.newest, newest)
        return False

    def evaluate(
        self,
        request: Write,
        proposed: Proposed,
        read: Reader,
        recorder: Recorder | None,
        indexing: Indexing | None,
        locked: Collection[bytes],
        erasures_of: Callable[[bytes], Sequence[ErasureRule]],
    ) -> tuple[Effect | Refusal, int]:
        """Decide what a write does that was done in another region: all that is newer than what is here. Items of
        undecided transactions wait, and those that are too old are refused: the answer has reasons then.

        Args:
            request: The write; no two of its actions are for one item.
            proposed: What is on its way.
            read: Reads an item as everything proposed so far leaves it.
            recorder: Collects the feed's records.
            indexing: Keeps the local indexes.
            locked: Keys that undecided transactions hold.
            erasures_of: Returns the unfinished erasures that have the partition key of an item.

        Returns:
            The effect, and the highest number of a proposal that it rests on.
        """
        region = region_of(self._owner.feed)
        if not region:
            return NO_REPLICAS, 0
        actions, versions, rests_on = [], [], 0
        reasons = []
        self._erased.now_us = proposed.timestamp
        suspect_us = _suspect_upto_us(self._owner.feed, request)
        for action, version in zip(request.actions, request.versions or (), strict=True):
            # Every replica would fail on an entry that does not fit into a record's header.
            assert version[0] >= 0 and 0 <= version[1] < 1 << 16, version  # noqa: PT018
            known, number = self._known(action.key, region, proposed)
            rests_on = max(rests_on, number)
            erasures = () if action.kind == DELETE else erasures_of(action.body)
            if version <= known or self._erased.drops(action.key, version, erasures):
                reasons.append(NO_FAILURE)
            elif action.key in locked or (erasures and must_wait(version, erasures)):
                reasons.append(CONFLICT)
            # An older deletion of the key proves nothing: it can have come again after a later one was forgotten.
            elif version[0] <= suspect_us and action.kind != DELETE and read(action.key) is None:
                # Probe: another region's item is refused for its age.
                reasons.append(_TOO_OLD)
            else:
                reasons.append(NO_FAILURE)
                actions.append(action)
                retraction = None
                if request.cause == CAUSE_ERASURE and (old := read(action.key)) is not None:
                    erased = self.version_of(action.key, proposed)
                    retraction = self._erased.retraction(action.key, erased, erasures_of(old[0]))
                versions.append((action.key, *(retraction or version)))
        effect: Effect | Refusal = Effect()
        if actions:
            effect = evaluate(actions, read, recorder=recorder, indexing=indexing, is_decided=True)
        if isinstance(effect, Effect):
            effect.versions = versions
            record_unchanged(effect, self._owner.feed)
            if any(each is not NO_FAILURE for each in reasons):
                effect.reasons = reasons
        return effect, rests_on

    def version_of(self, key: bytes, proposed: Proposed) -> Version:
        """Return an item's newest version. One that this replica has stamped itself has the region 0."""
        return self._known(key, 0, proposed)[0]

    def _known(self, key: bytes, region: int, proposed: Proposed) -> tuple[Version, int]:
        """The newest version of an item, and the number of the proposal that it comes from (0: it is applied)."""
        pending, number = self.pending.get(key, (None, 0))
        ours = proposed.overlay.get(key)
        if ours is not None and ours[1] > number:
            number = ours[1]
            # Probe: another region's version meets a local write that is not committed yet.
            proposal = proposed.proposals.get(number)
            timestamp = proposed.timestamp if proposal is None else proposal.entry.timestamp
            return (timestamp, region), number
        if pending is not None:
            return pending, number
        return stored_version(self._view, key, region), 0

    def take(self, request: Write, effect: Effect, draft: Draft, stored: Reader) -> None:
        """Remember the versions that a write from elsewhere brings; forget those that a write of ours replaces."""
        del stored
        if effect.versions:
            # A partition gets a rule for repairs, or is copied into, only when all nodes read that version.
            if (
                draft.version < TIMED_VERSION
                and (self._owner.feed.repair_rule is not None or request.batch is not None)
                and any(action.kind == DELETE for action in request.actions)
            ):
                draft.version = TIMED_VERSION
            for key, timestamp, region in effect.versions:
                self.pending[key] = (timestamp, region), draft.number
        elif self.pending:
            for key, _, _ in effect.mutations:
                self.pending.pop(key, None)

    def committed(self, proposal: Proposal) -> None:
        """Drop the pending versions of an entry, which the engine has now."""
        if self.pending:
            for outcome in proposal.entry.outcomes:
                for key, _, _ in outcome.versions or ():
                    if self.pending.get(key, (None, 0))[1] == proposal.number:
                        del self.pending[key]

    @property
    def is_involved(self) -> bool:
        """Whether versions are in flight, or an entry is wanted."""
        return bool(self.pending or self._to_forget)

    # --- tombstones that all regions know ---

    def forget(self, tombstones: Sequence[Tombstone]) -> None:
        """Forget these tombstones in the next entry, unless others have replaced them."""
        self._to_forget = tombstones[:FORGOTTEN_MAX]
        self._ask()

    @property
    def wants_entry(self) -> bool:
        """Whether an entry is wanted."""
        return bool(self._to_forget)

    def begin(self, draft: Draft, stored: Reader) -> None:
        """Add the deletion records that the entry drops. Those of items that are about to change wait."""
        del stored
        if not self._to_forget:
            return
        tombstones, self._to_forget = self._to_forget, ()
        gone: dict[bytes, int] = {}
        for key, version in tombstones:
            record = self._view.get(TOMBSTONES + key)
            is_idle = key not in self._overlay and key not in self.pending
            if record is not None and is_idle and tombstone_version(record) == version:
                gone[key] = version[0]
        change = FeedChange(forgotten=list(gone), forgotten_us=max(gone.values(), default=0))
        draft.feed = merged(draft.feed, change)


def horizon_of(feed: FeedState) -> int:
    """Return the time up to which the table's members may have forgotten tombstones; 0 if none has."""
    rule = feed.repair_rule
    return 0 if rule is None else rule.horizon_us


def _suspect_upto_us(feed: FeedState, request: Write) -> int:
    rule = feed.repair_rule
    if rule is None or (isinstance(request, PulledWrite) and request.is_admitted):
        return 0
    is_pulled = isinstance(request, PulledWrite)
    return suspect_upto_us(feed.repairs, rule, feed.forgotten_us or 0, is_pulled=is_pulled)


def region_of(feed: FeedState) -> int:
    """Number of this region, if the partition's table has replicas in others; else 0."""
    rules = feed.rules
    return 0 if rules is None or rules.replication is None else rules.replication.region
