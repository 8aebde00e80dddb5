"""Assembles the parts of an admin that move and repair replicas."""

from admin.control.features import AdminContext, Feature
from admin.control.jobs import Handler
from admin.control.moves.balance import Balance
from admin.control.moves.mover import Moves
from admin.control.moves.repair import Repair
from admin.control.moves.replica_jobs import ReplicaJobs
from catalog.job_kinds import JobKind


class MovesFeature(Feature):
    """Replaces lost replicas, balances leaders, and moves replicas between nodes.

    Attributes:
        silent_for: Returns the seconds for which the node with an id has not answered.
    """

    def __init__(self, context: AdminContext, replace_after_s: float) -> None:
        catalog, nodes = context.catalog, context.nodes
        now, registry = context.platform.now, context.platform.registry
        domain = context.failure_domain
        repair = Repair(
            catalog, nodes, registry, replace_after_s=replace_after_s, domain=domain, now=now
        )
        self.silent_for = repair.silent_for
        self.reconcilers = (
            repair,
            Balance(catalog, nodes, registry, preferred_zone=context.preferred_zone, now=now),
            Moves(catalog, nodes, repair.silent_for, now, registry, domain, repair.is_given_up),
        )
        self._jobs = ReplicaJobs(catalog, nodes, repair.is_given_up)

    def handlers(self) -> dict[JobKind, Handler]:
        """Return the handlers of the jobs on replicas."""
        return self._jobs.handlers()
