"""The `quorate recover` command as a process of a simulated cluster."""

from collections.abc import Callable, Sequence

from cli.recovery.plan import Plan, plan_recovery
from cli.recovery.procedure import carry_out
from cli.recovery.quarantine import OtherClusters, with_evidence
from cli.recovery.survey import CannotRecover, Disks
from cli.recovery.wording import describe, describe_quarantines, why_refused
from tests.simulation.clusters.cluster import Cluster
from tests.simulation.clusters.processes import StorageProcess, platform
from tests.simulation.clusters.world import Process


class Operator(Process):
    """Each start is one run of `quorate recover --yes --lost ...`.

    Attributes:
        lost: The node ids that it may give up.
        has_stretch: Whether it gets `--stretch-catalog`.
        without_regions: The values of `--without-region`.
        discards_damaged: Whether it gets `--discard-damaged`.
        discards_unknown: Whether it gets `--discard-unknown`.
        shown: The plan of each run that got so far.
        lines: What those runs have printed.
        on_plan: Gets each of these before it is carried out.
        outcome: Of the latest run: None while it lasts, else why it failed; empty if it did not.
    """

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster.world, cluster.network, f"{cluster.admins[0].name}.operator")
        self.wall_offset_s = cluster.admins[0].wall_offset_s
        self.lost: set[str] = set()
        self.shown: list[Plan] = []
        self.lines: list[str] = []
        self.on_plan: Callable[[Plan], None] = lambda _: None
        self.outcome: str | None = None
        self.without_regions: Sequence[str] = ()
        self.discards_damaged = False
        self.discards_unknown = True
        self.has_stretch = bool(cluster.admins[0].options.stretch.catalog)
        self._seeds = cluster.admins[0].options.catalog

    def build(self) -> None:
        self.outcome = None

    async def begin(self) -> None:
        own = platform(self)
        disks = Disks(own, self._seeds)
        try:
            survey = await disks.survey()
            plan = plan_recovery(
                survey, may_discard=survey.replicas if self.discards_damaged else ()
            )
            others = with_evidence(survey, OtherClusters(self.has_stretch, self.without_regions))
            for line in (
                *describe(survey, plan),
                *describe_quarantines(survey.catalog, plan, others),
            ):
                self.world.log("RECOVER", line)
                self.lines.append(line)
            if not plan.given_up <= self.lost:
                raise CannotRecover("a disk that is not lost does not answer")
            if not self.discards_unknown and (refusal := why_refused(survey, plan)):
                raise CannotRecover(refusal)
            self.shown.append(plan)
            self.on_plan(plan)
            await carry_out(own, disks, survey, plan, others)
            self.outcome = ""
        except CannotRecover as error:
            self.world.log("NOT RECOVERED", error)
            self.outcome = str(error)

    def recover(self, attempts: int = 8) -> None:
        """Run the command until it succeeds."""
        for _ in range(attempts):
            self.start()
            self.world.run(self.world.now + 90.0, lambda: self.outcome is not None)
            self.end(machine=False)
            if self.outcome == "":
                return
            self.world.run(self.world.now + 1.0)
        self.world.violate("not-recovered", self.outcome)


def lose_and_recover(cluster: Cluster, victims: Sequence[StorageProcess]) -> Plan:
    """Destroy the disks of some nodes, start all nodes, and run the command; return the plan that it showed."""
    operator = Operator(cluster)
    operator.lost = {node.node_id for node in victims}
    for node in victims:
        node.end(machine=True)
        node.machine.wipe()
    for node in cluster.nodes:
        node.restart()
    operator.recover()
    return operator.shown[0]
