"""Moves partitions that are led here into shared groups and out of them. `slots` decides by load.

Only a partition's leader acts, by an entry of the partition's log. The state here is only intent: a leader that
forgets it, or never knew it, moves the partition to the first slot after `REST_S`.
"""

from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from itertools import islice
from typing import Final

from catalog.rows import CATALOG_GROUP
from raft.group import GroupId
from storagenode.groups import slots
from storagenode.groups.generations import ALONE, FIRST_SLOT, SLOTS, nodes_of, shared_group_id
from storagenode.groups.partition_log import PartitionLog
from storagenode.groups.shared_group import SharedGroup

REST_S: Final = 10.0
"""How long a partition that has left a shared group stays alone after the last change of its members or leader."""
EAGER_S: Final = 0.2
"""How long a new partition is polled frequently: it should be in its shared group before its table is used."""
AGAIN_S: Final = 0.01
LEVEL_ENTRIES: Final = 64
"""Maximum lag of a follower, in entries, at which it still gets the closing entry before the group ends."""
MEASURE_S: Final = 2.0
FULL_S: Final = 6.0
"""How long a node must be fully loaded before it divides a group."""
CALM_S: Final = 60.0
"""How long their nodes must be calm before the slots are merged again."""

Nodes = tuple[str, ...]


@dataclass(slots=True)
class _Wish:
    """When a partition's own group last changed, and the slot that the partition is bound for."""

    changed_at: float
    slot: int | None = None


class Grouping:
    """Decides which group each partition that is led on this node belongs in.

    Attributes:
        cpu_seconds: For how long the node has been busy (`BusyTime`).
        busy: Share of its CPU that it has used lately, in twentieths.
    """

    def __init__(
        self,
        now: Callable[[], float],
        shared: Mapping[GroupId, SharedGroup],
        want: Callable[[Nodes, int], SharedGroup],
        can_share: Callable[[Nodes], bool],
        cpu_seconds: Callable[[], float],
    ) -> None:
        """Create the grouping of one node.

        Args:
            now: Monotonic clock.
            shared: The node's shared groups that are awake.
            want: Finds, wakes or creates the shared group of these nodes in a slot.
            can_share: Whether the others of these nodes can be reached.
            cpu_seconds: Returns for how long the node has been busy.
        """
        self.cpu_seconds = cpu_seconds
        self.busy = 0.0
        self._now = now
        self._shared = shared
        self._want = want
        self._can_share = can_share
        self._wishes: dict[PartitionLog, _Wish] = {}
        self._measured: tuple[float, float] | None = None
        self._spare_at = now()
        self._restless_at: dict[GroupId, float] = {}

    @property
    def has_wishes(self) -> bool:
        """Whether any partition may be about to move into a shared group."""
        return bool(self._wishes)

    def note(self, log: PartitionLog) -> None:
        """Record that a partition's own group has changed."""
        if log.group_id != CATALOG_GROUP:
            self._wishes.setdefault(log, _Wish(0.0)).changed_at = self._now()

    def forget(self, log: PartitionLog) -> None:
        """Forget a closed partition."""
        self._wishes.pop(log, None)

    def move(self, log: PartitionLog, slot: int) -> bool:
        """Move a partition out of its shared group, to that slot or `ALONE`. False unless led here in one."""
        if not log.depart():
            return False
        self._wishes[log] = _Wish(self._now(), slot or None)
        return True

    def look(self) -> float | None:
        """Make the moves that are due; return the seconds until the next poll, if that is soon."""
        now = self._now()
        if self._measure(now):
            self._follow_load(now)
        return self._end_some_logs(now) if self._wishes else None

    # --- coming together ---

    def _end_some_logs(self, now: float) -> float | None:
        for log in [log for log in self._wishes if log.own is None]:
            if log.home is not None and now - self._wishes[log].changed_at > EAGER_S:
                del self._wishes[log]
        alone = {log: nodes_of(log.replica.configuration) for log in self._wishes if log.is_alone}
        peers = Counter(alone.values())
        ended, is_eager = 0, False
        for log, nodes in alone.items():
            own, wish = log.own, self._wishes[log]
            if not nodes or own is None or not own.is_ready or own.closing_slot:
                continue
            # One partition alone gains nothing by a shared group.
            has_company = peers[nodes] > 1 or shared_group_id(nodes, FIRST_SLOT) in self._shared
            if not has_company or not self._is_rested(log, wish, now) or not self._can_share(nodes):
                continue
            slot = wish.slot or FIRST_SLOT
            if self._want(nodes, slot).is_open and _is_level(log):
                own.end_log(slot)
                wish.slot = None
                ended += 1
                if ended == slots.MOVES_MAX:
                    return AGAIN_S
            else:
                is_eager = is_eager or now - wish.changed_at < EAGER_S
        return AGAIN_S if is_eager else None

    def _is_rested(self, log: PartitionLog, wish: _Wish, now: float) -> bool:
        if log.generation == 0 or wish.slot is not None:
            return True
        if now - wish.changed_at < REST_S:
            return False
        first = self._shared.get(shared_group_id(nodes_of(log.replica.configuration), FIRST_SLOT))
        busy = [self.busy, *([] if first is None else _busy_of_others(first))]
        return not slots.stays_alone(self.units_of(log), busy)

    # --- following load ---

    def units_of(self, log: PartitionLog) -> float:
        """The load of a partition here, as `slots` weighs it."""
        return slots.units_of(*log.replica.status.load.rates(self._now()))

    def _measure(self, now: float) -> bool:
        if self._measured is not None and now - self._measured[0] < MEASURE_S:
            return False
        used = self.cpu_seconds()
        if self._measured is not None:
            at, before = self._measured
            self.busy = round(20 * (used - before) / (now - at)) / 20
        self._measured = now, used
        return True

    def _follow_load(self, now: float) -> None:
        led = [shared for shared in self._shared.values() if shared.shares is not None]
        if self._restless_at.keys() - {shared.group_id for shared in led}:
            self._spare_at = now  # `busy` was measured with a leadership that has gone since
        self._restless_at = {s.group_id: self._restless_at.get(s.group_id, now) for s in led}
        for shared in led:
            if not slots.is_calm([self.busy, *_busy_of_others(shared)]):
                self._restless_at[shared.group_id] = now
            elif shared.slot != FIRST_SLOT and now - self._restless_at[shared.group_id] >= CALM_S:
                for log in list(islice(shared.partitions.values(), slots.MOVES_MAX)):
                    self.move(log, FIRST_SLOT)
        if self.busy < slots.BUSY:
            self._spare_at = now
        elif now - self._spare_at >= FULL_S and led:
            self._spare_at = now
            self._divide(led)

    def _divide(self, led: list[SharedGroup]) -> None:
        loads = {s: {p: self.units_of(log) for p, log in s.partitions.items()} for s in led}
        totals = {shared: sum(units.values()) for shared, units in loads.items()}
        heaviest = max(led, key=totals.__getitem__)
        others = sum(totals.values()) - totals[heaviest]
        others += sum(self.units_of(log) for log in self._wishes if log.is_alone and log.is_leader)
        siblings = {slot: self._shared.get(shared_group_id(heaviest.nodes, slot)) for slot in SLOTS}
        free = [slot for slot, shared in siblings.items() if shared is None or not shared.is_used]
        busy = _busy_of_others(heaviest)
        moves = slots.divide(loads[heaviest], others, busy, free[0] if free else None)
        for partition, slot in moves.items():
            if slot != ALONE:
                self._want(heaviest.nodes, slot)
            self.move(heaviest.partitions[partition], slot)


def _busy_of_others(shared: SharedGroup) -> list[float]:
    return [said.busy for said in shared.standings.values()]


def _is_level(log: PartitionLog) -> bool:
    """Whether all members have the partition. A shared group assumes that one without a replica has closed it."""
    if not (log.replica.status.serves and log.may_change_configuration()):
        return False
    status = log.status()
    floor = max(status.first_index, status.commit_index - LEVEL_ENTRIES)
    return all(match >= floor for match in status.match_index.values())
