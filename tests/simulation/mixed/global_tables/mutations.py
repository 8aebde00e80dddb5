"""The safety rules of members, repairs and deletions, each switched off by a planted bug."""

from typing import NamedTuple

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
from tests.simulation.clusters.mutations.all_rules import MUTATIONS as OF_CLUSTERS
from tests.simulation.patching import Patch, yes

_newer, _dropped, _without_replica = source._newer, next_steps._dropped, exchanges.without_replica
_replication_rule, _suspect_upto_us = table_rules._replication_rule, versions.suspect_upto_us


class Bug(NamedTuple):
    """A planted bug, the event that shows it, and a pattern for the violation that it causes."""

    event: str
    violation: str
    patch: Patch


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


BUGS = {
    "a replica opens before it is filled": Bug(
        "create", "opened-unfilled", (region_jobs, "next_step", _open_at_once)
    ),
    "a replica goes without a proof": Bug(
        "delete_table", "not-handed-over", (next_steps, "_has", yes)
    ),
    "a dropped replica asks for no heir": Bug(
        "drop_each_other", "last-replica-dropped", (next_steps, "_dropped", _delete_unconfirmed)
    ),
    "a drop ignores deletion protection": Bug(
        "drop_protected",
        "vanished-unasked",
        (next_steps, "_dropped", lambda *_: Action.DELETE_TABLE),
    ),
    "an ended replica leaves no record": Bug(
        "abandon_changes", "appeared-unasked", (exchanges, "without_replica", _create_for_anyone)
    ),
    "a repair brings no deletions": Bug("restore", "false-proof", (source, "_newer", _only_items)),
    "no copy is too old": Bug(
        "restore_too_old",
        "deleted-item-returned|false-proof",
        (Repairs, "fresh_us", lambda *_: 1 << 62),
    ),
    "the horizon waits for no repair": Bug(
        "pass_time",
        "stale-without-cause",
        (horizon, "complete_everywhere_us", _complete_now),
    ),
    "up to date is said without a proof": Bug(
        "pass_time",
        "not-up-to-date",
        (verdicts._Evidence, "by_proof", lambda *_: (verdicts.UP_TO_DATE, "")),
    ),
    "a table without peers keeps no deletions": Bug(
        "restore_after_changes",
        "deletion-undone",
        (table_rules, "_replication_rule", _rule_only_with_peers),
    ),
    "a repair brings items of any age": Bug(
        "restore_after_changes",
        "deletion-undone",
        (versions, "suspect_upto_us", _suspect_only_pushes),
    ),
    "a range that begins empty serves at once": Bug(
        "recover",
        "false-absence",
        (feed_state, "first_repairs", lambda _, now_us: Repairs(floor_us=now_us)),
    ),
    "a rewind dates writes by their arrival": Bug(
        "rewind", "rewound-too-far", (Dating, "in_period", _by_arrival)
    ),
    "a backlog is as old as its stamps": Bug(
        "set_clocks",
        "not-up-to-date",
        (Sending, "since_us", lambda _, oldest_us, now_us: min(oldest_us, now_us)),
    ),
}
MUTATIONS = OF_CLUSTERS | {name: bug.patch for name, bug in BUGS.items()}
"""All planted bugs of the simulator `mixed`."""
