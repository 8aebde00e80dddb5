"""The signs that replicas may differ, each of which makes a region request a repair. Pure.

a restart           A restore from a copy that is younger than the last heartbeat looks like one. Every restore
                    starts the storage nodes anew, and each start raises the version of the node's row, so
                    counting starts finds it without a clock.
lost heartbeats     Another region was restored or founded anew (`watching.py`).
`quorate recover`   It has set partitions back.
skipped changes     A partition has dropped changes that it had not sent.
a silent member     Its last writes may have reached only some of the others, which forward nothing.
"""

from collections.abc import Collection, Mapping
from typing import Final

from catalog.global_tables.members import members_of
from catalog.global_tables.repairs import last_request_ms
from catalog.global_tables.watching import WATCH, Settings, Watch, state_of, states
from catalog.job_kinds import RECOVER_TABLE, Step
from catalog.regions import Replication
from catalog.rows import JobRow, NodeRow
from catalog.tables.table_descriptions import TableDescription

COMPARED: Final = "regions_compared"
"""The name of the setting that has `STARTS`."""
STARTS: Final = "starts"
"""The count of starts when repairs were last requested for a restart."""

SILENT_S: Final = 15.0
"""How long a member answers no heartbeat before the others repair one another."""
REST_MAX_S: Final = 3600.0
"""The longest time between two such repairs."""


def count_starts(nodes: Collection[NodeRow]) -> int:
    """Return a number that grows with each start of a storage node."""
    return sum(node.version for node in nodes)


def has_restarted(settings: Settings, nodes: Collection[NodeRow]) -> bool:
    """Return whether there were enough starts for half of the storage nodes since repairs were requested for any.

    A count that has fallen proves nothing, because rows were removed, so the answer is yes then too.
    """
    row = settings.get(COMPARED)
    if row is None:
        return False
    if len(row.values) > 1:
        return True  # it lists tables whose comparison has not ended
    starts = count_starts(nodes) - int(row.values[STARTS])
    return starts < 0 or 2 * starts >= max(len({node.name for node in nodes}), 1)


def due_cause(
    settings: Settings,
    nodes: Collection[NodeRow],
    jobs: Mapping[str, JobRow],
    table: TableDescription,
    skipped_us: int,
) -> str:
    """Return why this region has yet to request a repair of a table; empty if it has no reason."""
    if has_restarted(settings, nodes):
        return "storage nodes have restarted"
    job = jobs.get(RECOVER_TABLE.job_id(table.table_id))
    if job is not None and job.step not in (Step.LINK, Step.SETTLE):
        return "partitions were recovered"
    for region in table.replication.peers if table.replication else ():
        watch = state_of(settings.get(WATCH + region), Watch)
        if watch.has_lost_time and not watch.silent_ms:
            return f"{region} was restored"
    return "changes were dropped unsent" if skipped_us else ""


def silence_cause(
    settings: Settings, replication: Replication, current: Collection[str], now_ms: int
) -> str:
    """Return the cause of a repair that is due because one member is silent and another is not; else empty.

    The silent one may still reach the other, so the repair is repeated. Each rest is as long as the silence before
    it, up to `REST_MAX_S`, and lasts until the last repair has ended.

    Args:
        settings: This region's.
        replication: The table's.
        current: The regions from which this replica has pulled in the present epoch.
        now_ms: Unix milliseconds.
    """
    members = members_of(replication)
    # A region that has never answered is silent since the newest replica was created, which its id tells.
    never = Watch(silent_ms=max((each.replica_id for each in members.values()), default=0))
    watches = states(settings, Watch)
    silent_ms = {
        region: watches.get(region, never).silent_ms
        for region, member in members.items()
        if region != replication.region and member.is_source
    }
    answering = {region for region, since_ms in silent_ms.items() if not since_ms}
    if not answering.intersection(current):
        return ""
    asked_ms = last_request_ms(replication)
    for region, since_ms in silent_ms.items():
        rest_ms = min(max(asked_ms - since_ms, SILENT_S * 1000), REST_MAX_S * 1000)
        if since_ms and now_ms >= max(since_ms, asked_ms) + rest_ms:
            return f"silent:{region}:{now_ms}"
    return ""
