"""The interface of an admin's features, and the components that they share.

A feature is one object with its reconcilers, job handlers and metrics. `composition.py` lists all features.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass

from admin.control.jobs import Handler
from admin.control.nodes import StorageNodes
from admin.control.peers import Peers
from admin.control.placing.failure_domains import FailureDomain
from admin.control.reconcilers import Reconciler
from catalog.job_kinds import JobKind
from runtime.cluster.catalog import CatalogClient
from runtime.cluster.client import ClusterClient
from runtime.cluster.stretch import StretchConnection
from runtime.history.history import History
from runtime.process.platform import Platform


@dataclass(frozen=True, slots=True, kw_only=True)
class AdminContext:
    """What all features of one admin share.

    Attributes:
        platform: Its clocks and networks, and the registry in which a feature registers its metrics.
        client: Its client of the partitions.
        catalog: Its copy of the catalog.
        nodes: Its calls to storage nodes.
        peers: Its calls to other regions.
        history: Metrics and other records of the past.
        name: The admin's name.
        region: The cluster's region.
        account_id: The cluster's account.
        failure_domain: What never gets two replicas of a partition.
        acts: Returns whether the admin holds the lease.
        hold_deletions: Pauses time to live and retention in the whole cluster, before older data is restored.
        may_act: Returns whether it is fit to hold a lease: its clock, master key and catalog are the cluster's.
        preferred_zone: The zone whose nodes are to lead; empty if there is none.
        stretch: Its connection to the stretch cluster; None without `--stretch-catalog`.
    """

    platform: Platform
    client: ClusterClient
    catalog: CatalogClient
    nodes: StorageNodes
    peers: Peers
    history: History
    name: str
    region: str
    account_id: str
    failure_domain: FailureDomain
    acts: Callable[[], bool]
    hold_deletions: Callable[[], None] = lambda: None
    may_act: Callable[[], bool] = lambda: True
    preferred_zone: str = ""
    stretch: StretchConnection | None = None


class Feature:
    """One feature of an admin. A subclass overrides what it has.

    Attributes:
        reconcilers: Run while the admin holds the lease.
    """

    reconcilers: Sequence[Reconciler] = ()

    def handlers(self) -> Mapping[JobKind, Handler]:
        """Return the feature's handlers, by kind of job."""
        return {}

    async def stop_acting(self) -> None:
        """End the tasks that its reconcilers began. Called before the admin releases the lease."""

    async def stop(self) -> None:
        """End everything else. Called when the admin serves no more calls, but can still reach the cluster."""
