"""What must hold of the stretch cluster all along, and of all four clusters in the end."""

from collections import Counter
from collections.abc import Sequence

from catalog.rows import FIRST_USER_TABLE_ID
from catalog.tables.system_tables import TOKENS_TABLE
from tests.simulation.strong.installation import Installation, WatchedCluster

VOTES_S = 0.1
"""How often the voters are looked at. A change of voters takes a round trip between regions, and lasts longer."""


class Votes:
    """Checks that no region has a majority of a group's votes, with which it could acknowledge writes alone.

    While a replica moves within its region, that region has two of four votes.
    """

    def __init__(self, regions: Installation) -> None:
        self._world = regions.world
        self._nodes = regions.stretch.nodes
        self._regions: dict[str, str] = {}  # by node id, also of wiped disks
        self._seen: set[tuple[int, tuple[str, ...]]] = set()
        self._look()

    def _look(self) -> None:
        self._regions.update((node.node_id, node.az) for node in self._nodes)
        for node in self._nodes:
            for group, replica in node.replicas.items():
                members = replica.configuration.members
                voters = tuple(each.node_id for each in members if not each.is_learner)
                if voters and (group, voters) not in self._seen:
                    self._seen.add((group, voters))
                    self._check(group, Counter(self._regions[each] for each in voters))
        self._world.after(VOTES_S, self._look)

    def _check(self, group: int, votes: Counter[str]) -> None:
        self._world.stats["sets of voters"] += 1
        if 2 * max(votes.values()) > votes.total():
            self._world.violate("votes", (group, dict(votes)))


def why_settings_differ(regions: Installation, serving: Sequence[str], table: str) -> str:
    """Return how the regions of a table disagree on its indexes or its time to live; empty if they agree."""
    found = {}
    for region in serving:
        described = regions.must(region, "DescribeTable", TableName=table)["Table"]
        indexes = described.get("GlobalSecondaryIndexes", ())
        expiry = regions.must(region, "DescribeTimeToLive", TableName=table)
        found[region] = sorted(index["IndexName"] for index in indexes), expiry
    return "" if all(each == found[serving[0]] for each in found.values()) else str(found)


def what_is_left(cluster: WatchedCluster, tables: Sequence[str]) -> str:
    """Return what a cluster has beyond these tables and their partitions; empty if nothing."""
    view, name = cluster.view, cluster.nodes[0].name
    if view.tables.keys() - {TOKENS_TABLE} != set(tables):
        return f"the cluster of {name} has the tables {sorted(view.tables)}"
    holding = {table.table_id for table in view.tables.values() if not table.is_remote}
    for table in view.tables.values():
        if table.is_fenced or table.is_loading:
            return f"{table.name} is fenced or loading in the cluster of {name}"
    for stream in view.streams.values():
        if stream.status != "ENABLED" or stream.table_id not in view.tables_by_id:
            return f"the cluster of {name} has the stream {stream.label}, which is {stream.status}"
    for row in view.groups():
        if row.table_id >= FIRST_USER_TABLE_ID and row.table_id not in holding:
            return f"the cluster of {name} has group {row.group} of table {row.table_id}"
    for node in cluster.nodes:
        for group, replica in node.replicas.items():
            if replica.table_id >= FIRST_USER_TABLE_ID and view.group(group) is None:
                return f"{node.name} has a replica of group {group}"
            if replica.transactions:
                return f"{node.name} has transactions in group {group}"
    return cluster.difference()
