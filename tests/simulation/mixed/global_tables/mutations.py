"""The safety rules of members, repairs and deletions, each switched off by a planted bug."""

from admin.control.regions import horizon, verdicts
from admin.control.tables import region_jobs
from catalog.global_tables import next_steps
from catalog.global_tables.members import Event
from catalog.global_tables.next_steps import Action
from proto.wire.region_messages import Repairs, Sending
from router.regions import exchanges
from runtime.archive.dating import Dating
from runtime.cluster import table_rules
from storagenode.feed import feed_state
from storagenode.replicas.leading import versions
from storagenode.workers.regions import source
from tests.simulation.mixed.global_tables import events, installation
from tests.simulation.patching import yes
from tests.simulation.planted import Harm

_newer, _dropped, _without_replica = source._newer, next_steps._dropped, exchanges.without_replica
_replication_rule, _suspect_upto_us = table_rules._replication_rule, versions.suspect_upto_us


def _open_at_once(table, order, reports):
    return Event.FILLED if table.awaits_copy else next_steps.next_step(table, order, reports)


def _delete_unconfirmed(table, *rest):
    return _dropped(table, *rest) if table.deletion_protection else Action.DELETE_TABLE


def _complete_now(_replication, proofs):
    return min((each.now_us for each in proofs.values()), default=0)


def _only_items(*arguments):
    return (each for each in _newer(*arguments) if not each.is_deleted)


async def _create_for_anyone(namesake, theirs, call):
    if namesake is None:
        return await exchanges._create(theirs, call)
    return await _without_replica(namesake, theirs, call)


def _rule_only_with_peers(table):
    return _replication_rule(table) if table.replication and table.replication.peers else None


def _suspect_only_pushes(*arguments, is_pulled):
    return 0 if is_pulled else _suspect_upto_us(*arguments, is_pulled=False)


def _by_arrival(dating, changes):
    since_us, until_us = dating._since_us, dating._until_us
    return [each[:3] for each in changes if since_us < each.time_us <= until_us], []


MUTATIONS = {
    "a replica opens before it is filled": (region_jobs, "next_step", _open_at_once),
    "a replica goes without a proof": (next_steps, "_has", yes),
    "a dropped replica asks for no heir": (next_steps, "_dropped", _delete_unconfirmed),
    "a drop ignores deletion protection": (next_steps, "_dropped", lambda *_: Action.DELETE_TABLE),
    "an ended replica leaves no record": (exchanges, "without_replica", _create_for_anyone),
    "a repair brings no deletions": (source, "_newer", _only_items),
    "no copy is too old": (Repairs, "fresh_us", lambda *_: 1 << 62),
    "the horizon waits for no repair": (horizon, "complete_everywhere_us", _complete_now),
    "up to date is said without a proof": (
        verdicts._Evidence,
        "by_proof",
        lambda *_: (verdicts.UP_TO_DATE, ""),
    ),
    "a table without peers keeps no deletions": (
        table_rules,
        "_replication_rule",
        _rule_only_with_peers,
    ),
    "a repair brings items of any age": (versions, "suspect_upto_us", _suspect_only_pushes),
    "a range that begins empty serves at once": (
        feed_state,
        "first_repairs",
        lambda _, now_us: Repairs(floor_us=now_us),
    ),
    "a rewind dates writes by their arrival": (Dating, "in_period", _by_arrival),
    "a backlog is as old as its stamps": (
        Sending,
        "since_us",
        lambda _, oldest_us, now_us: min(oldest_us, now_us),
    ),
}


def _always(drawn):
    """Return the aim with which every seed draws something that an event needs."""
    return installation, "SHARES", installation.SHARES | {drawn: 1.0}


def _course(*, leavers, they_fail=False, forgets=False, restores=3, apart_s=6.0):
    """Return the aim with which every seed takes this course between a copy and its restore."""
    return (
        events,
        "draw_course",
        lambda _: events.Course(leavers, they_fail, forgets, restores, apart_s),
    )


HARMS = {
    "a replica opens before it is filled": Harm("opened-unfilled", event="create"),
    "a replica goes without a proof": Harm("not-handed-over", event="delete_table"),
    "a dropped replica asks for no heir": Harm("last-replica-dropped", event="drop_each_other"),
    "a drop ignores deletion protection": Harm("vanished-unasked", event="drop_protected"),
    "an ended replica leaves no record": Harm("appeared-unasked", event="abandon_changes"),
    "a repair brings no deletions": Harm(
        "false-proof",
        "deletion-undone",
        event="restore_after_changes",
        aim=_course(leavers=0, restores=1, apart_s=0.0),
    ),
    "no copy is too old": Harm("deleted-item-returned", "false-proof", event="restore_too_old"),
    "the horizon waits for no repair": Harm("stale-without-cause", event="pass_time"),
    "up to date is said without a proof": Harm(
        "not-up-to-date", "deletion-undone", event="pass_time"
    ),
    "a table without peers keeps no deletions": Harm(
        "deletion-undone",
        event="restore_after_changes",
        aim=_course(leavers=2, they_fail=True),
    ),
    "a repair brings items of any age": Harm(
        "deletion-undone",
        event="restore_after_changes",
        aim=_course(leavers=1, forgets=True),
    ),
    "a range that begins empty serves at once": Harm(
        "false-absence", event="recover", aim=_always("recoveries")
    ),
    "a rewind dates writes by their arrival": Harm(
        "rewound-too-far", event="rewind_late_arrivals", aim=_always("rewinds")
    ),
    "a backlog is as old as its stamps": Harm(
        "not-up-to-date", event="set_clocks_ahead", aim=_always("wrong clocks")
    ),
}
