"""The rule that no zone decides alone: where the votes of a Raft group may lie. Pure.

A write is acknowledged by a majority of the voters. It is in two zones only while no zone has such a majority. The
choosers of moves keep to that by failure domains. `why_not_promote` checks it again at the one step that adds a
vote, against the members that the leader has, so it also stops a job that was planned under another rule.
"""

from collections.abc import Iterable, Mapping, Sequence

from admin.control.placing.failure_domains import voting_regions
from admin.control.placing.placement import REPLICAS
from catalog.job_kinds import REPLACE_REPLICA, Step
from catalog.rows import CATALOG_GROUP, PartitionRow, ReplicaRow
from catalog.strong_tables.regions import is_one_process
from proto.wire.places import ReplicaAddress
from runtime.cluster.catalog_view import CatalogView


def why_not_promote(voters: Mapping[int, str], old: int, zone: str) -> str:
    """Return why a replica in `zone` must not get a vote; empty if it may.

    Args:
        voters: The zones of the present voters, by replica id.
        old: The replica id of the voter that leaves afterwards; 0 if none does.
        zone: The zone of the new voter.
    """
    if any(each == zone for replica_id, each in voters.items() if replica_id != old):
        return f"{zone} would keep two votes"
    # The old and the new replica vote together for a moment. Two of four votes are no majority, but two of three
    # are. A single voter is a majority whatever is done.
    if voters.get(old) == zone and len(voters) == REPLICAS - 1:
        return f"{zone} would have two of three votes"
    return ""


def why_not_spread(
    view: CatalogView, partitions: Iterable[PartitionRow], catalog: Sequence[ReplicaAddress]
) -> str:
    """Return a sentence on a group that does not have three voters in three zones; empty if all have.

    In a stretch cluster the zones must be its regions. Whether the voters answer is not asked. The stretch cluster
    of `quorate local` always passes.

    Args:
        view: The catalog.
        partitions: The partitions to check.
        catalog: The replicas of the catalog's own group, which is checked too: `client.replicas(CATALOG_GROUP)`.
    """
    if is_one_process(view.settings):
        return ""
    zone_of = {each.node_id: each.az for each in catalog}
    zone_of |= {node_id: row.az for node_id, row in view.nodes.items()}
    regions = voting_regions(view)
    groups: dict[int, Sequence[ReplicaRow | ReplicaAddress]] = {CATALOG_GROUP: catalog}
    groups |= {partition.group: partition.replicas for partition in partitions}
    for group, replicas in groups.items():
        passing = _passing_replica(view, group)
        found = [zone_of.get(each.node_id, "") for each in replicas if each.replica_id != passing]
        zones = {zone for zone in found if zone and (not regions or zone in regions)}
        if not len(found) == len(zones) == REPLICAS:
            name = "the catalog" if group == CATALOG_GROUP else f"group {group}"
            places = ", ".join(sorted(zone or "an unknown zone" for zone in found)) or "no zone"
            wanted = ", ".join(regions) or f"{REPLICAS} zones"
            return f"{name} has its replicas in {places}, and needs one in each of {wanted}"
    return ""


def _passing_replica(view: CatalogView, group: int) -> int:
    """Return the id of the replica that a move leaves without a lasting vote: first the new one, then the old."""
    job = view.jobs.get(REPLACE_REPLICA.job_id(group))
    if job is None:
        return 0
    return int(job.args["old" if job.step in (Step.REMOVE, Step.CLOSE) else "new"])
