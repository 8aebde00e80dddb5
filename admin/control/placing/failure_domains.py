"""Failure domains: the parts of a cluster that never get two replicas of one partition. Pure.

By default these are the hosts, and zones are only a preference: while a zone is lost, its replicas are rebuilt in
the others. With `--one-replica-per-zone`, and in a stretch cluster, they are the zones. A host lies in one zone, so
that covers hosts.
"""

from enum import StrEnum

from catalog.rows import NodeRow
from catalog.strong_tables.regions import is_one_process, stretch_regions
from runtime.cluster.catalog_view import CatalogView


class FailureDomain(StrEnum):
    """The kind of a cluster's failure domains. The value is its word in messages."""

    HOST = "host"
    ZONE = "zone"

    def in_force(self, view: CatalogView) -> "FailureDomain":
        """Return the kind that binds an admin whose flags name this one. A stretch cluster's catalog overrules."""
        return FailureDomain.ZONE if voting_regions(view) else self

    def of(self, node: NodeRow) -> str:
        """Return the name of the node's failure domain."""
        return node.az if self is FailureDomain.ZONE else host_of(node)


def voting_regions(view: CatalogView) -> tuple[str, ...]:
    """Return the regions that each have one vote in every group; none unless this is a stretch cluster.

    The stretch cluster of `quorate local` has none either: its one node stands for all regions.
    """
    return () if is_one_process(view.settings) else stretch_regions(view.settings)


def host_of(node: NodeRow) -> str:
    """Return the node's host. A node that names none is on a host of its own name."""
    return node.host or node.name
