"""Directed scenes for moments that the runs of `play.py` seldom hit. They judge what clients were told."""

from collections.abc import Callable, Iterator
from pathlib import Path
from unittest import mock

from admin.control.conversions import handover
from catalog.job_kinds import Step
from router.routing.joint_routes import JointRoutes
from tests.simulation.clusters.clients import definition, item_of, key_of
from tests.simulation.clusters.processes import REPLACE_AFTER_S, RouterProcess
from tests.simulation.clusters.walks import TABLE
from tests.simulation.clusters.world import ErrorLog, Process, World
from tests.simulation.parts import Preset, attempt
from tests.simulation.patching import Patch, no
from tests.simulation.strong import checks, lost_regions
from tests.simulation.strong.faults import Staleness, conversion_steps
from tests.simulation.strong.installation import (
    PATIENCE_S,
    REGIONS,
    RELAXED,
    A,
    B,
    C,
    Installation,
    Layout,
)
from tests.support.clients.environment import Json

ROUND_TRIPS = {(A, B): 0.02, (B, C): 0.04, (A, C): 0.05}
KEY = "x"
GET = {"TableName": TABLE, "Key": key_of(KEY), "ConsistentRead": True}
ADD = {
    "TableName": TABLE,
    "Key": key_of(KEY),
    "UpdateExpression": "ADD v :one",
    "ExpressionAttributeValues": {":one": {"N": "1"}},
}


class Scene(Preset):
    """A regional table in A with one counter, which is 0. The stretch cluster has a spare node in A.

    Attributes:
        second: The second router of A. It gets only the requests that a script aims at it.
    """

    bounds = RELAXED

    @classmethod
    def draws_limits(cls, seed: int) -> bool:
        return False

    def __init__(self, world: World, directory: Path, error_log: ErrorLog) -> None:
        layout = Layout(ROUND_TRIPS, routers={A: 2}, stretch_nodes=4)
        self.world, self.regions = world, Installation(world, directory, error_log, layout)
        self.regions.network.has_hiccups = False
        self.second = self.regions.clusters[A].routers[1]
        self.staleness = Staleness(world)
        self.parts = [self.regions, self.staleness]
        self._sent = self._acknowledged = 0

    def patches(self) -> Iterator[Patch]:
        """Transactions take their steps one by one, although A has a single node."""
        yield from super().patches()
        yield JointRoutes, "is_worth_trying", no

    def play(self, script: Callable[["Scene"], None]) -> None:
        """Play a script, and check the counter."""
        self.regions.create(A, definition(TABLE, 1, has_indexes=False))
        self.regions.must(A, "PutItem", TableName=TABLE, Item=item_of(KEY, 0))
        script(self)
        self._check(self.regions.must(A, "GetItem", **GET), self._acknowledged, "lost")

    def _check(self, body: Json, owed: int, kind: str) -> None:
        found = int(body["Item"]["v"]["N"])
        if found < owed:
            self.world.violate(kind, f"{found} of {owed} acknowledged additions")
        if found > self._sent:
            self.world.violate("done-twice", f"{found} for {self._sent} additions")

    def router_of(self, region: str) -> RouterProcess:
        return self.regions.clusters[region].routers[0]

    def send_addition(self, router: RouterProcess, token: str = "") -> list[int]:
        """Add one, in a transaction if there is a token. Return a list that gets the answer's status."""
        statuses: list[int] = []

        def answered(status: int, _: Json) -> None:
            statuses.append(status)
            self._acknowledged += status == 200

        self._sent += 1
        request = ("TransactWriteItems", _transaction(token)) if token else ("UpdateItem", ADD)
        router.call(*request, answered)
        return statuses

    def add(self, router: RouterProcess, token: str = "") -> None:
        """Send additions until one is acknowledged."""
        deadline = self.world.now + PATIENCE_S
        while self.world.now < deadline:
            statuses = self.send_addition(router, token)
            self.regions.until(statuses.__len__)
            if statuses == [200]:
                return
        self.world.violate("not-served", router.name)

    def read(self, router: RouterProcess) -> None:
        """Read strongly. The router may refuse, but must show no old value."""
        owed = self._acknowledged
        status, body = attempt(router, "GetItem", **GET)
        if status == 200:
            self._check(body, owed, "old-read")

    def convert_unheard(self) -> None:
        """Make the table strong, while the second router takes it for regional."""
        self.read(self.second)
        self.staleness.hold(self.second, PATIENCE_S)
        self.regions.make_strong(TABLE, A)

    def leader(self) -> Process:
        """Return the node of the stretch cluster that leads the strong table."""
        stretch = self.regions.stretch
        (row,) = stretch.view.table_groups(stretch.view.tables[TABLE].table_id)
        holders = (node for node in stretch.nodes if row.group in node.replicas)
        return next(node for node in holders if node.replicas[row.group].status.is_leading)


def _transaction(token: str) -> Json:
    return {"TransactItems": [{"Update": ADD}], "ClientRequestToken": token}


def write_at_a_stale_router(scene: Scene) -> None:
    scene.convert_unheard()
    scene.add(scene.second)


def read_at_a_stale_router(scene: Scene) -> None:
    scene.convert_unheard()
    scene.add(scene.router_of(B))
    scene.read(scene.second)


def transaction_at_a_stale_router(scene: Scene) -> None:
    scene.add(scene.second, "first")  # which creates the table of tokens
    scene.convert_unheard()
    scene.add(scene.second, "second")


def there_and_back(scene: Scene) -> None:
    """An item is deleted while the table is strong. On the way back, writes go on, and the fence comes late."""
    regions, gone = scene.regions, {"TableName": TABLE, "Key": key_of("gone")}
    regions.must(A, "PutItem", TableName=TABLE, Item=key_of("gone"))
    regions.make_strong(TABLE, A)
    regions.must(B, "DeleteItem", **gone)
    regions.make_regional(TABLE, A, wait=False)
    regions.until(lambda: Step.FENCE in conversion_steps(regions.clusters[A].view))
    for admin in regions.stretch.admins:
        admin.pause(2.0)
    answers = []
    for _ in range(30):
        answers.append(scene.send_addition(scene.router_of(A)))
        regions.run(0.05)
    regions.wait(lambda: regions.why_not_regional(TABLE, A), "not-regional")
    regions.until(lambda: all(answers))
    if "Item" in regions.must(A, "GetItem", **gone, ConsistentRead=True):
        scene.world.violate("deleted-item-back", gone)


def token_repeated_after_the_conversion(scene: Scene) -> None:
    scene.add(scene.router_of(A), "once")
    scene.regions.make_strong(TABLE, A)
    scene.regions.must(B, "TransactWriteItems", **_transaction("once"))


def answer_lost_before_the_fence(scene: Scene) -> None:
    """A write is done and copied. Its router hears nothing until the table is strong, and then asks again."""
    regions = scene.regions
    scene.read(scene.second)
    with mock.patch.object(handover, "why_fence_must_wait", return_value="the scene") as asked:
        regions.make_strong(TABLE, A, wait=False)
        regions.until(lambda: asked.called)
        regions.network.lose(regions.clusters[A].nodes[0], scene.second, 2.0)
        statuses = scene.send_addition(scene.second)
        regions.run(0.1)
    regions.wait(lambda: regions.why_not_strong(TABLE), "not-strong")
    regions.until(statuses.__len__)


def _part(scene: Scene, node: Process) -> str:
    """Let a node of the stretch cluster reach only its own region's router. Return another region."""
    network = scene.regions.network
    for other in network.processes.values():
        if other not in (node, scene.router_of(node.az)):
            network.block(node, other, PATIENCE_S)
            network.block(other, node, PATIENCE_S)
    return next(region for region in REGIONS if region != node.az)


def read_beside_a_lagging_follower(scene: Scene) -> None:
    scene.regions.make_strong(TABLE, A)
    follower = next(each for each in scene.regions.stretch.nodes[1:3] if each is not scene.leader())
    scene.read(scene.router_of(follower.az))
    scene.add(scene.router_of(_part(scene, follower)))
    scene.read(scene.router_of(follower.az))
    scene.regions.network.heal()


def read_at_a_deposed_leader(scene: Scene) -> None:
    """Another leader takes a write before the old one has noticed that it is alone."""
    scene.regions.make_strong(TABLE, A)
    leader = scene.leader()
    scene.read(scene.router_of(leader.az))
    other = _part(scene, leader)
    scene.add(scene.router_of(other))
    scene.read(scene.router_of(leader.az))
    scene.regions.network.heal()


def region_cut_off(scene: Scene) -> None:
    scene.regions.make_strong(TABLE, A)
    lost_regions.cut_off_a_region(scene.regions, list(REGIONS))


def region_killed_beside_a_spare_node(scene: Scene) -> None:
    """Repair finds no node for the lost replicas, except in A, which has a vote already."""
    regions = scene.regions
    regions.make_strong(TABLE, A)
    checks.Votes(regions)
    _, admin_in_b, _ = regions.stretch.admins
    regions.kill(C if admin_in_b.product.lease.is_held else B)  # so that repair waits for no lease
    regions.run(4 * REPLACE_AFTER_S)
