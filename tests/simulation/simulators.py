"""The one list of simulators. A test holds the table in docs/testing/simulation.md to it."""

from pkgutil import resolve_name
from typing import Any, NamedTuple


class Simulator(NamedTuple):
    """One simulator. Its code is imported when it is first used.

    Attributes:
        summary: One line for the command's list and for the docs.
        function: What runs one seed, as `module:name` below this package.
        bugs: Its planted bugs, likewise. Each is a `Patch` or a list of them.
        is_on_blobs: Whether its clusters keep nearly every value in blob files.
    """

    summary: str
    function: str
    bugs: str = ""
    is_on_blobs: bool = False

    def load(self) -> None:
        """Import its code now."""
        _named(self.function)

    def simulate(self, seed: int, **options: Any) -> Any:
        """Run one seed in this process, and return its world, which has `stats`. A violation raises."""
        if self.is_on_blobs:
            with _named("blobs.runs:on_blob_files")():
                return _named(self.function)(seed, **options)
        return _named(self.function)(seed, **options)

    @property
    def mutations(self) -> dict[str, Any]:
        """The patches of each planted bug, by the bug's name."""
        return _named(self.bugs) if self.bugs else {}

    @property
    def harms(self) -> dict[str, Any]:
        """The `Harm` of each planted bug. The table is named like that of the patches, with `HARMS`."""
        return _named(self.bugs.replace("MUTATIONS", "HARMS")) if self.bugs else {}


def _named(name: str) -> Any:
    return resolve_name(f"{__package__}.{name}")


def _in(folder: str, summary: str) -> Simulator:
    return Simulator(summary, f"{folder}.play:simulate", f"{folder}.mutations:MUTATIONS")


def _on_blobs(simulator: Simulator, summary: str) -> Simulator:
    return simulator._replace(summary=summary, is_on_blobs=True)


_CLUSTERS = Simulator(
    "whole clusters with their clients",
    "clusters.workload:simulate",
    "clusters.mutations.all_rules:MUTATIONS",
)
_ARCHIVES = _in("archives", "archives, backups and restores")
_RECOVERIES = _in("groups.recovery", "`quorate recover` after the loss of a majority")
SIMULATORS = {
    "raft": Simulator(
        "the replication layer alone", "raft.run:simulate_spread", "raft.mutations:MUTATIONS"
    ),
    "groups": _in("groups", "three storage nodes and their shared Raft groups"),
    "clusters": _CLUSTERS,
    "passing-errors": Simulator(
        "whole clusters whose disks all fail once, and go on",
        "clusters.passing_errors:simulate",
        "clusters.passing_errors:MUTATIONS",
    ),
    "sites": Simulator("one cluster over three distant sites", "scenes.sites:simulate"),
    "scaling": _in("scaling", "twelve storage nodes, of which some join and leave"),
    "engine": _in("engine", "one engine on LevelDB and real files, whose process is killed"),
    "blobs": Simulator("one engine with blob files", "blobs.runs:simulate", "blobs.runs:MUTATIONS"),
    "clusters-on-blobs": _on_blobs(_CLUSTERS, "whole clusters on blob files"),
    "archives-on-blobs": _on_blobs(_ARCHIVES, "archives and restores on blob files"),
    "recoveries-on-blobs": _on_blobs(_RECOVERIES, "recoveries on blob files"),
    "encryption": _in("encryption", "clusters whose keys change"),
    "triggers": _in("triggers", "functions and Kinesis streams that must get every change"),
    "shards": _in("shards", "readers of a stream that find shards by their lineage"),
    "endings": Simulator(
        "triggers that fall behind the retention, and whose streams end",
        "triggers.endings:simulate",
        "triggers.mutations:ENDING_MUTATIONS",
    ),
    "vectors": _in("vectors", "vector indexes under splits and moves"),
    "overload": _in("overload", "more requests than a cluster can serve, where work takes time"),
    "healing": _in("healing", "copies, backups, backfills and scrubs that outlast several faults"),
    "regions": _in("regions", "three regions of a global table"),
    "renewals": Simulator(
        "items that are renewed while a region is stopped, cut off or restored",
        "regions.renewals:simulate",
        "regions.mutations:EXPIRY_MUTATIONS",
    ),
    "erasures": _in("erasures", "erasures among restores, copies and regions that are away"),
    "strong": _in("strong", "strong tables in three regions, and their conversions"),
    "archives": _ARCHIVES,
    "moments": Simulator(
        "backups, restores and exports that outlast splits, leaders and admins",
        "archives.moments:simulate",
        "archives.moments:MUTATIONS",
    ),
    "past": Simulator(
        "reads of a table's past, as commands make them",
        "archives.past:simulate",
        "archives.past:MUTATIONS",
    ),
    "transactions": Simulator(
        "transactions in one log entry",
        "groups.transactions:simulate",
        "clusters.mutations.joint:JOINT_MUTATIONS",
    ),
    "recoveries": _RECOVERIES,
    "strong-recoveries": Simulator(
        "`quorate recover` in a cluster with a strong table",
        "operator.strong.play:simulate_recovery",
    ),
    "strong-set-backs": _in("strong.set_backs", "a strong table whose catalogs go back in time"),
    "stamps": Simulator("restores of a table with future stamps", "scenes.clocks.stamps:simulate"),
    "dates": Simulator(
        "a table's past after runs with a wrong date",
        "scenes.clocks.dates:simulate",
    ),
    "operator": _in("operator", "all features at once, under an operator"),
    "mixed": _in("mixed", "transactions and global tables under events that the seed draws"),
}
