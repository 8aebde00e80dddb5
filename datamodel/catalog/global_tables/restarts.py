"""Which tables a region must compare with their replicas because it has restarted. Pure.

A restore from a copy that is younger than the last heartbeat loses no heartbeat, so it looks like a restart
(`watching.py`). It may have lost writes all the same. Every restore starts the storage nodes anew, and each start
raises the version of the node's row, so counting starts finds it without a clock (decision 0075).
"""

from collections.abc import Collection, Mapping
from dataclasses import replace
from typing import Final

from datamodel.catalog.global_tables.shared_settings import of_region, with_settings
from datamodel.catalog.global_tables.watching import Settings
from datamodel.catalog.regions import Replication
from datamodel.catalog.rows import NodeRow
from datamodel.catalog.tables.table_descriptions import TableDescription

COMPARED: Final = "regions_compared"
"""The name of a setting. It has `STARTS`, and under the id of each table that is still to be compared, the key at
which that goes on, in hexadecimal."""
STARTS: Final = "starts"
"""The count of starts at the beginning of the latest comparison."""


def count_starts(nodes: Collection[NodeRow]) -> int:
    """Return a number that grows with each start of a storage node."""
    return sum(node.version for node in nodes)


def has_restarted(settings: Settings, nodes: Collection[NodeRow]) -> bool:
    """Return whether there were enough starts for half of the storage nodes since the latest comparison began.

    A count that has fallen proves nothing, because rows were removed, so the answer is yes then too.
    """
    row = settings.get(COMPARED)
    if row is None:
        return False
    starts = count_starts(nodes) - int(row.values[STARTS])
    return starts < 0 or 2 * starts >= max(len({node.name for node in nodes}), 1)


def present_regions(ours: Replication, theirs: Mapping[str, Replication | None]) -> tuple[str, ...]:
    """Return the regions that have a table, by name, given what its other regions say (None: it has no replica).

    A region is left out only if it has no replica and no other names it, because a table can also be missing where
    it is yet to be made, or was lost. If no replica names this region, there is no witness and nothing changes.
    """
    witnesses = [each for each in theirs.values() if each and ours.region in each.regions]
    if not witnesses:
        return ours.regions
    named = [replica for each in witnesses for replica in each.replicas]
    gone = {region for region, each in theirs.items() if not each} - {each.region for each in named}
    added = {
        each.region for each in named if each.status == "ACTIVE" and not ours.replica(each.region)
    }
    return tuple(sorted({*ours.regions, *added} - gone))


def asking_for_settings(table: TableDescription, now_ms: int) -> TableDescription:
    """Return the next version of a table, with a note that makes the other regions send their shared settings.

    Nobody reads the note. A region that receives any new setting sends all that it has to all others.
    """
    if table.replication is None:
        return table
    note = {of_region("restarted", table.replication.region): "true"}
    return replace(with_settings(table, note, now_ms), version=table.version + 1)


def awaits_comparison(settings: Settings, nodes: Collection[NodeRow], table_id: int) -> bool:
    """Return whether a table may lack changes that it has acknowledged. No region may forget its deletions then."""
    row = settings.get(COMPARED)
    return row is not None and (str(table_id) in row.values or has_restarted(settings, nodes))
