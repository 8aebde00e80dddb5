"""Bugs of replication that random faults must find; otherwise the simulator proves nothing.

`python -m tests.simulation raft --mutations` searches for each. `rules.py` has all rules, most with a scenario.
"""

from collections.abc import Callable
from dataclasses import replace
from typing import Any, NamedTuple

from raft import leases
from raft.elections import Elections
from raft.guard import Guard
from raft.journal import GroupJournal
from raft.leading import Leading
from raft.node_log import NodeLog
from raft.pysyncobj_group import Core
from raft.replica import Replica
from raft.voting import Voting
from raft.wire import Ack
from tests.simulation.options import Options
from tests.simulation.patching import Patch, no, nothing, yes
from tests.simulation.planted import Harm
from tests.simulation.raft import broken, workloads
from tests.simulation.raft.run import CONFIGURATIONS, IMPATIENT
from tests.simulation.raft.world import World


class Bug(NamedTuple):
    """A planted bug. The options of its harm are those of a world in which it is likely to show."""

    patches: tuple[Patch, ...]
    harm: Harm


def _in(configuration: str, **changes: Any) -> Options:
    return replace(CONFIGURATIONS[configuration], **changes)


def _world_with(change: Callable[[Options], Options]) -> Patch:
    return workloads, "World", lambda seed, options: World(seed, change(options))


def _route_everything(replica: Replica, send: Callable[..., None]) -> None:
    guard = replica.guard
    for message in (*guard.early, *guard.others):
        node = replica.routes.get(message.target)
        if node is not None:
            send(node, message)
    guard.drop_outbox()


def _bare_with_commit(original: Callable[..., None]) -> Callable[..., None]:
    def append_to(guard, target, previous, previous_term, entries, commit):
        if not previous:
            commit = guard.core.commit_index
        original(guard, target, previous, previous_term, entries, commit)

    return append_to


def _elected_alone(core: Core) -> None:
    core._guard.became_leader(core.term)
    Core.__base__._SyncObj__onBecomeLeader(core)
    core._on_elected()


def _acks_leave_early(replica: Replica, send: Callable[..., None]) -> None:
    guard = replica.guard
    kept = []
    for message in guard.others:
        if isinstance(message, Ack):
            send(replica.routes[message.target], message)
        else:
            kept.append(message)
    guard.others[:] = kept
    ROUTE(replica, send)


def trust_the_page_cache(log: NodeLog, *arguments: Any, is_last: bool) -> int | None:
    expected, tails = READ_SEGMENT(log, *arguments, is_last=is_last), arguments[-1]
    tails.update({number: (at + len(tail), b"") for number, (at, tail) in tails.items()})
    return expected


READ_SEGMENT = NodeLog._read_segment
ROUTE = Replica.route

_NO_MAJORITY = "commit-without-majority"
_STALE_LEASE = "stale-lease-read", "lease-outlives-election"
_STUCK_FOLLOWER = r"not-converged: '[A-C]', \d+, \d+"

BUGS = {
    "a lone voter that does not wait for its disk": Bug(
        ((Core, "_SyncObj__onBecomeLeader", _elected_alone),),
        Harm(_NO_MAJORITY, options=_in("single")),
    ),
    "a matching entry truncated": Bug(
        ((Guard, "without_known", lambda guard, entries, last: entries),),
        Harm("committed-entry-removed", _NO_MAJORITY, options=_in("tiny", network="unordered")),
    ),
    "commit by unverified messages": Bug(
        (
            (Guard, "commit_unverified", lambda guard, m: m.commit),
            (Leading, "append_to", _bare_with_commit(Leading.append_to)),
        ),
        Harm("commit-mismatch", options=_in("compact", isolations=0.8, proposals=30.0, reads=40.0)),
    ),
    "send before sync": Bug(
        ((Replica, "route", _route_everything),), Harm(_NO_MAJORITY, options=_in("compact"))
    ),
    "tick before sync": Bug(
        ((GroupJournal, "is_durable", property(yes)),), Harm(_NO_MAJORITY, options=_in("compact"))
    ),
    "votes counted, not voters": Bug(
        (
            (Voting, "counts_vote", yes),
            (Elections, "has_pre_votes", yes),
            (Voting, "leader_is_alive", no),
        ),
        Harm(
            "two-leaders",
            "leader-incomplete",
            options=_in("slow", network="unordered", duplicate=0.5),
        ),
    ),
    "reset again and again": Bug(
        (
            (Leading, "accepts_reset", yes),
            (Guard, "resume_at", lambda guard, previous, last: min(previous, last + 1)),
        ),
        Harm(_STUCK_FOLLOWER, options=_in("tiny", isolations=0.8, proposals=40.0)),
    ),
    "no stale-term answer": Bug(
        ((Voting, "_tell_term", nothing),),
        Harm(_STUCK_FOLLOWER, options=_in("compact", has_pre_votes=False, isolations=0.8)),
    ),
    "reads before an own entry": Bug(
        ((Leading, "is_readable", property(lambda guard: guard.core.is_leader)),),
        Harm("stale-lease-read", "stale-barrier-read", options=Options(reads=80.0, crashes=0.6)),
    ),
    "lease survives a transfer": Bug(
        ((Leading, "is_lease_off", no),),
        Harm(*_STALE_LEASE, options=Options(transfers=2.0, reads=80.0)),
    ),
    "no margin": Bug(
        (_world_with(lambda options: options.with_settings(clock_drift_margin=-1.0)),),
        Harm(*_STALE_LEASE, options=Options(drift=0.1, reads=80.0).with_settings(**IMPATIENT)),
    ),
    "a lease as long as the longest promise": Bug(
        ((leases, "follower_lease_s", lambda named_ms, settings: settings.election_min_s),),
        Harm(*_STALE_LEASE, options=Options(reads=80.0, isolations=0.8).with_settings(**IMPATIENT)),
    ),
    "a clock that stops in suspension": Bug(
        (_world_with(lambda options: replace(options, has_boot_clock=False)),),
        Harm(*_STALE_LEASE, options=_in("suspended")),
    ),
    "an ack before its fsync": Bug(
        ((Replica, "route", _acks_leave_early),), Harm(_NO_MAJORITY, options=_in("crashes"))
    ),
    "a last batch that is synced, but not written again": Bug(
        ((NodeLog, "_read_segment", trust_the_page_cache),),
        Harm("recovery", "Corruption: segment", options=_in("failed-syncs", failed_syncs=1.5)),
    ),
    "a lease that a syncing leader renews without acks": Bug(
        (broken.LEASE_BY_SENDING,), Harm(*_STALE_LEASE, options=_in("stalls"))
    ),
    "a lease that outlasts its acks during a sync": Bug(
        (broken.LEASE_WHILE_SYNCING,), Harm(*_STALE_LEASE, options=_in("stalls"))
    ),
}
MUTATIONS = {name: bug.patches for name, bug in BUGS.items()}
HARMS = {name: bug.harm for name, bug in BUGS.items()}
