"""Searches on a calm cluster through splits, changes of leader, and a lack of memory.

Loading a large range takes longer than a search may wait. Here a scene stalls all loading to the same effect. No
search is repeated.
"""

import asyncio

import pytest

from admin.control.splits import splitter
from admin.control.splits.split_jobs import leave_split
from datamodel.items.key_encoding import index_of_key
from datamodel.items.stored_items import LockedRecord
from router.admission import answer_budget
from router.operations import search_vectors
from router.routing.index_freshness import IndexFreshness
from storagenode.replicas.reads import reading
from storagenode.replicas.reads.vectors import searches
from storagenode.replicas.reads.vectors.ranges import VectorRange
from tests.simulation.one_table import TableWorkload
from tests.simulation.scenes.calm import calm_cluster
from tests.support.vectors import index, item, keys, search, table

COUNT = 48
DIMENSIONS = 64


class Scene(TableWorkload):
    """An index in which the vector of key `n` is the nth nearest to the origin, and has been searched once."""

    table = "items"

    def __init__(self, world, cluster):
        super().__init__(cluster)
        self.is_stalled, self.count = False, 0
        self._call("CreateTable", **table(index(dimensions=DIMENSIONS)))
        self.put(COUNT)
        # A new index may lag behind the first puts for longer than a search waits.
        self.until(
            lambda: any(
                each.item_count == COUNT for node in cluster.nodes for each in self.led_by(node)
            )
        )

    def put(self, count):
        for number in range(self.count, self.count + count):
            self._call("PutItem", Item=item(f"{number:02}", [number] * DIMENSIONS))
        self.count += count

    def until(self, condition):
        assert self.world.run(self.world.now + 30, condition)

    def search(self):
        answers = []
        request = search([0] * DIMENSIONS, ReturnConsumedCapacity="TOTAL")
        self._send("SearchVectors", lambda *answer: answers.extend(answer), **request)
        self.until(answers.__len__)
        return answers

    def check_search(self):
        status, answer = self.search()
        assert status == 200, answer
        assert keys(answer) == [f"{number:02}" for number in range(self.count)]
        return answer

    def warm_up(self):
        answer = self.check_search()
        self.until(
            lambda: all(self.warm(node) == len(self.partitions()) for node in self.cluster.nodes)
        )
        self.world.run(self.world.now + 1.1)  # for the reports of that
        return answer

    def warm(self, node):
        return sum(each.is_warm for each in node.product.node.vectors.searches.memory)

    def partitions(self):
        view = self.cluster.admins[0].product.catalog.view
        return view.partitions(view.tables[self.table].table_id, 1).rows

    def split_all(self):
        rows = self.partitions()
        for row in rows:
            self._at_admin(lambda catalog, row=row: leave_split(catalog, row, 0, reason="test"))
        view = self.cluster.admins[0].product.catalog.view
        while len(self.partitions()) < 2 * len(rows) or view.jobs:
            assert self.world.now < 60
            self.check_search()
            self.world.run(self.world.now + 0.03)

    def led_by(self, node):
        return [
            each
            for each in node.replicas.values()
            if each.table_id and index_of_key(each.start) and each.status.is_leading
        ]

    def leader(self):
        self.until(lambda: any(map(self.led_by, self.cluster.nodes)))
        return next(filter(self.led_by, self.cluster.nodes))

    def hand_over(self, to):
        if (leader := self.leader()) is not to:
            (replica,) = self.led_by(leader)
            successor = to.replicas[replica.group_id].replica_id
            leader.post(lambda: replica.status.group.transfer_leadership(successor))
            self.until(lambda: self.led_by(to))

    def limit_memory(self, bytes_max):
        for node in self.cluster.nodes:
            node.product.node.vectors.searches.memory.bytes_max = bytes_max


@pytest.fixture
def scene(tmp_path, monkeypatch):
    load, step = VectorRange.load, searches.VectorSearches._step

    async def slow_step(self, cached, work):
        if one.is_stalled and not cached.is_warm:
            await asyncio.sleep(0.05)
        return await step(self, cached, work)

    monkeypatch.setattr(VectorRange, "load", lambda *given: one.is_stalled or load(*given))
    monkeypatch.setattr(searches.VectorSearches, "_step", slow_step)
    monkeypatch.setattr(searches, "RANGE_OVERHEAD_BYTES", 0)
    # One simulated sync in a hundred takes up to 0.3 s. A search that gave up before would lack the last put.
    monkeypatch.setattr(IndexFreshness, "wait_ms", property(lambda _: 700, lambda *_: None))
    with calm_cluster(tmp_path, 0.0005) as stage:
        one = Scene(*stage)
        yield one


def test_splits_load_nothing_and_their_parts_are_searched_at_once(scene, monkeypatch):
    whole = scene.warm_up()
    scene.is_stalled = True
    scene.split_all()
    scene.split_all()
    in_flight, ask = [], search_vectors._Search._ask

    def counted(self, *where):
        ask(self, *where)
        in_flight.append(self._in_flight)

    monkeypatch.setattr(search_vectors._Search, "_ask", counted)
    monkeypatch.setattr(search_vectors, "IN_FLIGHT_MAX", 3)
    assert scene.check_search() == whole
    assert in_flight == [1, 2, 3, 3]

    # Answers that need the router's budget come one at a time, once the first three have proved too large.
    monkeypatch.setattr(reading, "SMALL_ANSWER_BYTES", 40)
    monkeypatch.setattr(answer_budget.AnswerBudget, "share", lambda *_: 40)
    in_flight.clear()
    assert scene.check_search() == whole
    assert in_flight == [1, 2, 3, 1, 1, 1, 1]


@pytest.mark.parametrize("end", ["hand-over", "stop", "crash"])
def test_the_next_leader_has_the_vectors(scene, end):
    scene.warm_up()
    scene.is_stalled = True
    leader = scene.leader()
    if end == "hand-over":
        scene.hand_over(next(node for node in scene.cluster.nodes if node is not leader))
    elif end == "stop":
        leader.stop_planned(lambda: None)
        while leader.is_running:
            scene.check_search()
    else:
        leader.end(machine=True)
    scene.check_search()


def test_a_restarted_node_is_not_ready_without_its_vectors_and_followers_search_for_it(scene):
    scene.warm_up()
    scene.is_stalled = True
    node = scene.leader()
    node.stop_planned(node.restart)
    scene.world.run(scene.world.now + 3)
    assert node.product._awaits_vectors()
    assert not node.product._is_ready()
    scene.hand_over(node)
    for _ in range(5):
        scene.put(1)
        scene.check_search()
    assert node.product.node.vectors.relayed >= 5

    # A follower that hangs is passed over.
    hanging = min(
        (each for each in scene.cluster.nodes if each is not node), key=lambda each: each.node_id
    )
    scene.cluster.network.block(hanging, node, 10)
    scene.check_search()
    scene.is_stalled = False
    scene.until(lambda: not node.product._awaits_vectors())
    assert node.product._is_ready()
    assert scene.warm(node)


def test_a_restarted_node_waits_for_the_key_of_its_vectors(scene, monkeypatch):
    def locked(*_):
        raise LockedRecord

    scene.warm_up()
    node = scene.leader()
    with monkeypatch.context() as patch:
        patch.setattr(VectorRange, "load", locked)
        node.stop_planned(node.restart)
        scene.world.run(scene.world.now + 5)
        assert not node.product._is_ready()
    scene.until(node.product._is_ready)
    assert scene.warm(node)


def test_an_index_splits_for_memory_uses_that_of_all_nodes_and_is_refused_beyond(
    scene, monkeypatch
):
    monkeypatch.setattr(splitter, "VECTORS_MIN", 10)
    scene.limit_memory(20_000)
    scene.until(lambda: len(scene.partitions()) == 4)
    monkeypatch.setattr(splitter, "VECTORS_MIN", 1000)
    scene.until(lambda: any(len(scene.led_by(node)) == 4 for node in scene.cluster.nodes))

    scene.limit_memory(7_500)  # for two of the four partitions
    for _ in range(3):
        scene.check_search()
        scene.world.run(scene.world.now + 1)
    vectors = scene.leader().product.node.vectors
    assert scene.warm(scene.leader()) == 2
    assert not vectors.is_refusing

    scene.put(COUNT)
    scene.limit_memory(2_000)
    for _ in scene.cluster.nodes:  # each node counts its ranges anew when it has searched them
        scene.search()
    status, answer = scene.search()
    assert status == 400
    assert "Raise --vector-memory-mb" in answer["message"]
    assert vectors.is_refusing
