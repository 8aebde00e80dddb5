"""A node is not ready while it lacks copies, and the status says how far they are."""

from operator import attrgetter

import pytest

from proto import admin_pb2
from storagenode.snapshots import snapshot_sending
from tests.simulation.clusters import processes
from tests.simulation.clusters.processes import StorageProcess
from tests.simulation.scenes.disks.test_sick_nodes import leads, one_site, write_s, write_until
from tests.simulation.scenes.test_sites import TABLE, Sites, definition


@pytest.fixture(autouse=True)
def quicker_copies(monkeypatch):
    monkeypatch.setattr(processes, "SNAPSHOT_RATE", 64 << 10)


def is_ready(node: StorageProcess) -> bool:
    """Whether `/readyz` would answer 200."""
    return node.is_running and node.product._is_ready() and node.product.copies.are_whole()


def follower(here: Sites) -> StorageProcess:
    assert all(map(is_ready, here.cluster.nodes))
    return next(node for node in here.cluster.nodes if not leads(node))


def gets_ready(here: Sites, node: StorageProcess, seconds: float) -> bool:
    end = here.world.now + seconds
    while here.world.now < end and not is_ready(node):
        here.run(0.05)
    return is_ready(node)


def fill(here: Sites, items: int = 12) -> None:
    """Write as much as the simulator copies in a few seconds."""
    for number in range(items):
        item = {"pk": {"S": str(number)}, "sk": {"S": "a"}, "text": {"S": "x" * 10_000}}
        assert here.call(0, "PutItem", {"TableName": TABLE, "Item": item})[0] == 200


def test_an_empty_node_is_not_ready_until_it_votes_with_all_copies(tmp_path, monkeypatch):
    monkeypatch.setattr(snapshot_sending, "CHUNK_BYTES", 10_000)
    with one_site(tmp_path) as here:
        fill(here, 40)
        node, admin = follower(here), here.cluster.admins[0]
        others = [each for each in here.cluster.nodes if each is not node]
        admin.end(machine=False)
        node.end(machine=True)
        node.machine.wipe()
        node.restart()
        assert not gets_ready(here, node, 4.0)
        assert node.product._is_ready()
        assert not node.replicas
        admin.restart()
        shown = []
        while not gets_ready(here, node, 1.0):
            assert here.world.now < 60
            assert all(map(is_ready, others))
            shown += [work for work in here.status().work if work.kind == "rebuild"]
        assert {g: r.item_count for g, r in node.replicas.items() if g} == {
            g: r.item_count for g, r in others[0].replicas.items() if g
        }
        assert {work.node_name for work in shown} == {node.name}
        assert any(
            0.2 < work.done / work.total < 0.9 and 0 < work.seconds_left < 9 for work in shown
        )
        # Simulated nodes scrub every few seconds, whatever else happens.
        assert {work.kind for work in here.status().work} <= {"scrub"}
        others[0].end(machine=False)
        write_s(here)


def test_a_node_is_not_ready_without_the_partitions_that_were_made_while_it_was_away(tmp_path):
    with one_site(tmp_path) as here:
        node, admin = follower(here), here.cluster.admins[0]
        node.end(machine=False)
        here.create(definition("new", 1, has_indexes=False))
        admin.end(machine=False)
        node.restart()
        assert not gets_ready(here, node, 4.0)
        assert node.product._is_ready()
        admin.restart()
        assert gets_ready(here, node, 30.0)
        assert len({len(each.replicas) for each in here.cluster.nodes}) == 1


def test_a_node_that_returns_is_not_ready_until_it_has_what_it_missed(tmp_path, monkeypatch):
    with one_site(tmp_path) as here:
        node = follower(here)
        node.end(machine=False)
        fill(here)
        with monkeypatch.context() as patch:
            for other in (each for each in here.cluster.nodes if each is not node):
                for raft in filter(attrgetter("group"), other.product.core.host.groups()):
                    patch.setattr(raft.guard, "is_bulk_blocked", lambda *_: True)
            node.restart()
            assert not gets_ready(here, node, 4.0)
            assert node.product._is_ready()
        assert write_until(here, 8.0, lambda: is_ready(node))


def test_a_node_is_not_ready_while_a_damaged_replica_is_repaired(tmp_path):
    with one_site(tmp_path) as here:
        fill(here)
        node = follower(here)
        replica = max(
            node.replicas.values(), key=lambda each: each.item_count * bool(each.group_id)
        )
        node.machine.was_damaged = True
        node.post(lambda: replica.fail("it differs"))
        assert here.world.run(here.world.now + 1.0, lambda: not replica.status.is_sound)
        assert not is_ready(node)
        assert gets_ready(here, node, 30.0)
        assert replica.status.is_sound


def test_all_nodes_stay_ready_while_replicas_move_to_a_new_one(tmp_path):
    with one_site(tmp_path) as here:
        fill(here)
        old = follower(here)
        new = here.cluster.add_node("s3", old.az)
        assert gets_ready(here, new, 3.0)
        api = here.cluster.admins[0].product.api
        here.in_admin(api.DrainNode(admin_pb2.DrainNodeRequest(node_name=old.name), None))
        shown = set()
        while old.replicas:
            assert here.world.now < 60
            for _ in range(10):
                here.run(0.1)
                assert all(map(is_ready, here.cluster.nodes))
            shown |= {(w.kind, w.table_name, w.node_name) for w in here.status().work}
        assert ("move", TABLE, "s3") in shown
