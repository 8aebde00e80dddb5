"""Rules of shared groups switched off, one at a time: each must be missed within a number of seeds."""

from typing import Any

from raft.group import LogIndex, Outcome
from storagenode.groups.own_group import OwnGroup
from storagenode.groups.partition_log import PartitionLog
from storagenode.groups.retention import Retention
from storagenode.groups.shared_group import SharedGroup
from storagenode.groups.shares import Shares
from tests.simulation.planted import Harm

_ON_WRITABLE = Shares.on_writable
_TAKE = Retention.take
_TAKE_ENTRY = PartitionLog.take
_PROPOSE = Shares._propose


def _acknowledge_what_waits(self: Shares) -> None:
    """The outcome of an entry is told to the shares that were gathered behind it as well."""
    raft, propose = self._raft, self._raft.propose

    def covering(payload: bytes, settled: Any) -> bool:
        def told(outcome: Outcome, index: LogIndex) -> None:
            settled(outcome, index)
            for at, (term, later) in [*raft._pending.items()]:  # type: ignore[attr-defined]
                raft._pending[at] = term, lambda *_: None  # type: ignore[attr-defined]
                later(outcome, index)

        return propose(payload, told)

    self._raft = _With(raft, propose=covering)  # type: ignore[assignment]
    _PROPOSE(self)
    self._raft = raft


class _With:
    def __init__(self, real: Any, **instead: Any) -> None:
        self.__dict__.update(instead, _real=real)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._real, name)


def _checkpoint_of_later(self: SharedGroup, candidate: Any) -> None:
    """The group's checkpoint is of now, those of its partitions are of a moment ago."""
    later = self.capture()
    if later is not None:
        self.raft.checkpoint(later.index, later.term, later.manifest)
        self._kept = self._base = later
        self.tails.move_to((later,), {})


def _skip_what_the_engine_has(self: PartitionLog, index: Any, term: Any, payload: Any) -> bool:
    """After a crash, shares that the engine has are taken for applied, although the partition's state is older."""
    return _TAKE_ENTRY(
        self, index, term, None if index <= self.replica.engine_held.index else payload
    )


def _lowest_first(self: Shares) -> None:
    self._waiting = dict.fromkeys(sorted(self._waiting, key=lambda call: call.__self__.group_id))
    _ON_WRITABLE(self)


def _write_behind_the_closing_entry(self: OwnGroup) -> None:
    _OWN_WRITABLE(self)
    if self._is_closing_proposed:
        self.closing_slot = 0
        self.end_log = lambda slot: None  # type: ignore[method-assign]


_OWN_WRITABLE = OwnGroup.on_writable


def _depart_unnoticed(self: Shares, partition: int, *, is_closed: bool) -> None:
    self._departures.append((partition, is_closed))
    self.ask_turn()


MUTATIONS: dict[str, tuple[Any, str, Any]] = {
    "an outcome covers shares that are not on disk": (Shares, "_propose", _acknowledge_what_waits),
    "a round half applied after a crash": (PartitionLog, "take", _skip_what_the_engine_has),
    "a partition starves": (Shares, "on_writable", _lowest_first),
    "the log is cut although no majority is whole": (
        Retention,
        "take",
        lambda self, claims: _TAKE(self, [1 << 62] * 2),
    ),
    "a log on disk is given up although no majority is whole": (
        SharedGroup,
        "_awaits_majority",
        False,
    ),
    "a member that lacks partitions passes for whole": (SharedGroup, "_lacks", lambda *_: False),
    "the group's checkpoint is ahead of its partitions'": (
        SharedGroup,
        "checkpoint",
        _checkpoint_of_later,
    ),
    "a partition leads although it is behind": (
        PartitionLog,
        "is_level",
        property(lambda self: self.replica.status.is_sound),
    ),
    "writes behind a closing entry": (OwnGroup, "on_writable", _write_behind_the_closing_entry),
    "shares behind a departure": (Shares, "dismiss", _depart_unnoticed),
    "a manifest is taken without a look at it": (SharedGroup, "stand", lambda self: None),
}
_TWO_DISKS_ARE_TOO_FEW = Harm("not-served", "lost", plot="lacking")
HARMS = {
    "an outcome covers shares that are not on disk": Harm("lost", "stale-read"),
    "a round half applied after a crash": Harm("replicas-differ", "counters"),
    "a partition starves": Harm("starved", plot="flood"),
    "the log is cut although no majority is whole": _TWO_DISKS_ARE_TOO_FEW,
    "a log on disk is given up although no majority is whole": _TWO_DISKS_ARE_TOO_FEW,
    "a member that lacks partitions passes for whole": _TWO_DISKS_ARE_TOO_FEW,
    "the group's checkpoint is ahead of its partitions'": Harm(
        "not-served", "replicas-differ", "counters", "lost", plot="lacking"
    ),
    "a partition leads although it is behind": Harm("stale-read", "leases-overlap"),
    "writes behind a closing entry": Harm("lost", "stale-read", "replicas-differ"),
    "shares behind a departure": Harm("fatal: exit 70", "lost", "stale-read", "replicas-differ"),
    "a manifest is taken without a look at it": Harm(
        "not-served", "replicas-differ", "counters", "lost"
    ),
}
