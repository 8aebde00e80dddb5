"""Directed scenes for the planted bugs of vectors that are kept in memory."""

from unittest import mock

from tests.simulation.clusters.copies import call
from tests.simulation.clusters.scenes.stage import Scene
from tests.support.vectors import index, is_exact, item, keys, scores, search, table

FUNCTION = "EUCLIDEAN"
QUERY = [2, -1]
KEYS = [f"k{number}" for number in range(24)]


class Index:
    """A vector index of one partition, which has been searched, and what it must hold."""

    def __init__(self, scene: Scene) -> None:
        self._scene = scene
        self._vectors: dict[str, list[int]] = {}
        scene.must("CreateTable", **table(index("whole", FUNCTION)))
        self.put(*KEYS)
        self.check()
        (self.row,) = scene.view.partitions(scene.view.tables["items"].table_id, 1).rows

    def put(self, *names: str) -> None:
        rng = self._scene.world.rng
        for name in names:
            self._vectors[name] = vector = [rng.randint(1, 99), rng.randint(-99, 99)]
            call(self._scene.cluster, "PutItem", TableName="items", Item=item(name, vector))

    def request(self) -> dict:
        return {"TableName": "items", **search(QUERY, TopK=100, IndexName="whole")}

    def split(self) -> None:
        self._scene.await_child(self._scene.ask_split(self.row))

    def check(self) -> None:
        self._scene.settle()
        answer = call(self._scene.cluster, "SearchVectors", **self.request())
        is_whole = sorted(keys(answer)) == sorted(self._vectors)
        if not (is_whole and is_exact(scores(answer), FUNCTION, QUERY, self._vectors, 100)):
            self._scene.world.violate("not-exact", answer)


def follower_gets_a_snapshot(scene: Scene) -> None:
    vectors = Index(scene)
    *_, node = scene.roles(scene.low)
    group = vectors.row.group
    scene.wait(lambda: any(each.is_warm for each in node.product.node.vectors.searches.memory))
    scene.cut_off(node)
    vectors.put("new")
    scene.cut_logs()
    for connection in list(scene.network.connections):
        if node in connection.ends:  # what the network has held back is lost
            connection.lose(0)
            connection.lose(1)
    scene.network.heal()
    scene.await_copy(node, group)
    scene.settle()
    scene.hand_over(group, node)
    vectors.check()


def writes_follow_a_split(scene: Scene) -> None:
    vectors = Index(scene)
    vectors.split()
    vectors.check()
    vectors.put(*KEYS)
    vectors.check()


def split_follows_a_write(scene: Scene) -> None:
    vectors = Index(scene)
    scene.run(0.5)  # the lists are sorted, so no step of upkeep takes the write along
    vectors.put("new")
    scene.settle()
    vectors.split()
    vectors.check()


def write_comes_during_a_step(scene: Scene) -> None:
    vectors = Index(scene)
    scene.run(0.5)
    node = scene.roles(scene.low)[0]
    scene.hand_over(vectors.row.group, node)
    with mock.patch.object(node, "offload") as held:
        scene.begin("SearchVectors", vectors.request())
        scene.run(0.05)
        vectors.put("new")
        scene.run(0.1)
    for each in held.call_args_list:
        node.offload(*each.args)
    vectors.check()


def all_vectors_change(scene: Scene) -> None:
    vectors = Index(scene)
    for name in KEYS * 4:
        vectors.put(name)
        scene.call("SearchVectors", vectors.request())
    vectors.check()
