"""A storage node that runs and answers, but hangs or is slow, in a whole cluster with the product's own limits."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from math import inf
from statistics import median

import pytest

from catalog.rows import CATALOG_GROUP
from cli.operating.status import render_status
from cli.operating.wholeness import lacking
from storagenode.health import judgement
from tests.simulation.clusters.processes import StorageProcess
from tests.simulation.scenes.sites import UNEQUAL
from tests.simulation.scenes.test_sites import TABLE, Sites, sites

HANDED_OVER_S = 15.0


@contextmanager
def one_site(directory, **options) -> Iterator[Sites]:
    with sites(directory, {}, 0, **options) as here:
        for node in here.cluster.nodes:
            del node.disk_delay  # the simulator's own, which has the faults
        yield here


def leader(here: Sites) -> StorageProcess:
    """Return the node that leads the table."""
    nodes = here.cluster.nodes
    (found,) = (n for n in nodes if any(g and r.status.is_leading for g, r in n.replicas.items()))
    return found


def leads(node: StorageProcess) -> bool:
    return any(replica.status.is_leading for replica in node.replicas.values())


def write_s(here: Sites) -> float:
    """Write an item, and return how long that took."""
    began = here.world.now
    item = {"pk": {"S": "a"}, "sk": {"S": "a"}, "at": {"S": str(began)}}
    status, answer = here.call(0, "PutItem", {"TableName": TABLE, "Item": item})
    assert status == 200, answer
    return here.world.now - began


def write_until(here: Sites, seconds: float, is_done: Callable[[], object] = bool) -> bool:
    """Write now and then. Return whether `is_done` became true in time."""
    end = here.world.now + seconds
    while here.world.now < end:
        if is_done():
            return True
        write_s(here)
        here.run(0.3)
    return False


def metric(node: StorageProcess, name: str) -> float:
    return node.product.core.platform.registry.get_sample_value(f"quorate_storagenode_{name}")


def passed_over(here: Sites) -> dict[str, str]:
    return {node.name: node.passed_over for node in here.status().nodes if node.passed_over}


def test_a_node_whose_disk_hangs_counts_as_down_until_the_disk_is_back(tmp_path):
    with one_site(tmp_path) as here:
        sick = leader(here)
        sick.hung_until = here.world.now + 18.0
        assert write_until(here, 15.0, lambda: not sick.product._is_ready())
        here.run(2.0)
        status = here.status()
        assert not status.is_healthy
        assert lacking(status) == f"{sick.name} does not answer"
        assert "its disk hangs" in render_status(status)
        assert sum(node.leaders for node in status.nodes) == len(status.partitions)
        assert [node for node in here.cluster.nodes if metric(node, "stalled")] == [sick]
        assert [node for node in here.cluster.nodes if not node.product._is_ready()] == [sick]
        here.world.run(sick.hung_until + 5.0)
        assert lacking(here.status()) == ""
        assert sick.product._is_ready()


def test_a_leader_that_waits_for_its_own_sync_is_replaced_by_an_election(tmp_path):
    with one_site(tmp_path) as here:
        sick = leader(here)
        sick.hung_until = inf
        assert write_s(here) < 2.0
        assert sick.product.health.transfers == 0


def test_a_leader_behind_a_sync_that_hangs_hands_over_and_does_no_write_that_it_throttled(tmp_path):
    """A group without a record in the hanging batch goes on with its heartbeats, so no follower stands."""
    with one_site(tmp_path) as here:
        sick = leader(here)
        here.run(15.0)  # until the table's group writes nothing more, so that another's sync hangs
        sick.hung_until = inf
        assert here.world.run(here.world.now + 10.0, lambda: sick.product.core.host.is_writing)
        outcomes = {}

        def put(key: str) -> None:
            request = {"TableName": TABLE, "Item": {"pk": {"S": "a"}, "sk": {"S": key}}}

            def note(status: int, answer: dict) -> None:
                outcomes[key] = answer["__type"].split("#")[1] if status != 200 else "done"

            here.cluster.routers[0].call("PutItem", request, note)

        puts = round(20 * HANDED_OVER_S)
        for number in range(puts):
            here.world.after(number / 20, put, f"put {number}")
        here.run(4.0)
        assert leader(here) is sick
        assert "done" not in outcomes.values()
        here.run(HANDED_OVER_S - 4.0)
        assert leader(here) is not sick
        assert sick.product.health.transfers > 0
        assert here.world.run(here.world.now + 30.0, lambda: len(outcomes) == puts)
        assert outcomes[f"put {puts - 1}"] == "done"

        _, found = here.call(0, "Scan", {"TableName": TABLE, "ConsistentRead": True})
        stored = {item["sk"]["S"] for item in found["Items"]}
        throttled = {key for key, outcome in outcomes.items() if outcome == "ThrottlingException"}
        assert throttled
        assert not throttled & stored
        assert {key for key, outcome in outcomes.items() if outcome == "done"} <= stored


def test_replicas_on_a_disk_that_hangs_are_replaced(tmp_path):
    with one_site(tmp_path, nodes=6, replace_after_s=2.0) as here:
        sick = leader(here)
        sick.hung_until = inf

        def is_replaced() -> bool:
            here.run(1.0)
            return all(sick.node_id not in homes for g, homes in here.cluster.homes().items() if g)

        assert any(is_replaced() for _ in range(45))
        assert write_s(here) < 2.0


def test_a_disk_that_hangs_is_noticed_although_nothing_is_written_to_it(tmp_path):
    with one_site(tmp_path) as here:
        here.cluster.admins[0].end(machine=False)
        spare = here.cluster.add_node("s3", "az0")
        here.run(2.0)
        spare.hung_until = inf
        assert here.world.run(here.world.now + 16.0, lambda: spare.product.health.is_stalled)
        assert not spare.replicas


def test_a_follower_that_takes_no_entries_is_not_in_step_however_few_it_lacks(tmp_path):
    with one_site(tmp_path) as here:
        sick = next(node for node in here.cluster.nodes if not leads(node))
        sick.set_free_space(0)
        write_s(here)
        here.run(8.0)
        assert here.status().is_healthy
        here.run(10.0)
        assert not here.status().is_healthy
        assert lacking(here.status()) == f"{sick.name} has stopped following a leader"
        assert not sick.product._is_ready()
        assert metric(leader(here), "stuck_followers") == 1
        sick.set_free_space(sick.machine.SIZE_BYTES)
        here.run(3.0)
        assert lacking(here.status()) == ""
        assert sick.product._is_ready()


def slow_down(here: Sites, node: StorageProcess, part: str) -> None:
    def starve() -> None:
        node.pause(0.2)
        here.world.after(0.21, starve)

    if part == "disk":
        node.added_sync_s = 0.5
    elif part == "network":
        here.cluster.network.distance = lambda *ends: 0.07 if node in ends else 0.0
    else:
        starve()


@pytest.mark.parametrize("part", ["disk", "network", "process"])
def test_a_slow_leader_hands_over_without_an_admin(tmp_path, part):
    with one_site(tmp_path) as here:
        sick = leader(here)
        here.cluster.admins[0].end(machine=False)
        slow_down(here, sick, part)
        assert median(write_s(here) for _ in range(3)) > 0.15
        assert write_until(here, HANDED_OVER_S - 3.0, lambda: not leads(sick))
        assert median(write_s(here) for _ in range(7)) < 0.05
        assert sick.product.health.why_passed_over() == f"its {part} is slow"
        assert metric(sick, "leaderships_given_up_total") > 0
        assert sick.product._is_ready()


def test_the_members_of_a_replica_that_closed_slowly_are_neighbours_no_more(tmp_path):
    """Former neighbours that are gone would count as slow, and keep a slow leader from handing over."""
    with one_site(tmp_path) as here:
        node = next(node for node in here.cluster.nodes if not leads(node))
        counted_groups = node.product.health._members._members.keys()
        here.run(2.0)
        assert counted_groups > {CATALOG_GROUP}
        node.hung_until = here.world.now + 4.0  # so the monitor polls while the replicas close
        assert here.call(0, "DeleteTable", {"TableName": TABLE})[0] == 200
        assert here.world.run(here.world.now + 20.0, lambda: len(node.replicas) == 1)
        here.run(2.0)
        assert counted_groups == {CATALOG_GROUP}


def test_a_node_that_was_slow_is_passed_over_for_a_while_even_in_the_preferred_zone(
    tmp_path, monkeypatch
):
    monkeypatch.setattr("admin.control.moves.balance.INTERVAL_S", 1.0)
    monkeypatch.setattr("admin.control.moves.balance.RETURN_PAUSE_S", 1.0)
    monkeypatch.setattr("admin.control.quiet.SKIP_S_MAX", 1.0)
    monkeypatch.setattr(judgement, "PASSED_OVER_S", 8.0)
    with one_site(tmp_path, preferred_zone="az2") as here:
        assert write_until(here, 10.0, lambda: here.leader_zones() == {"az2"})
        sick = leader(here)
        sick.added_sync_s = 0.5
        assert here.world.run(here.world.now + HANDED_OVER_S, lambda: not leads(sick))
        sick.added_sync_s = 0.0
        # The next probe finds the disk well. The evidence then takes as long to go as it took to gather.
        well_s = judgement.SETTLED_S + judgement.SLOW_AFTER_S
        assert not here.world.run(here.world.now + well_s, lambda: leads(sick))
        assert passed_over(here) == {sick.name: "its disk was slow"}
        assert lacking(here.status()) == ""
        # A transfer that names nobody, as in a planned stop, avoids it too.
        giver = leader(here)
        for replica in giver.replicas.values():
            giver.post(replica.status.group.transfer_leadership)
        assert not here.world.run(here.world.now + 1.0, lambda: leads(sick))
        assert leader(here) is not giver
        assert write_until(here, 12.0, lambda: here.leader_zones() == {"az2"})


def test_a_slow_leader_hands_over_although_both_followers_were_slow_before(tmp_path):
    with one_site(tmp_path) as here:
        for earlier in range(3):
            write_until(here, 9.0)
            assert len(passed_over(here)) == earlier
            sick = leader(here)
            sick.added_sync_s = 0.5
            assert here.world.run(here.world.now + HANDED_OVER_S, lambda sick=sick: not leads(sick))
            sick.added_sync_s = 0.0


def test_slowness_that_comes_with_leading_visits_each_node_once(tmp_path):
    with one_site(tmp_path) as here:
        visited = []
        for _ in range(200):
            for node in here.cluster.nodes:
                is_leading = any(g and r.status.is_leading for g, r in node.replicas.items())
                node.added_sync_s = 0.3 if is_leading else 0.0
                if is_leading and visited[-1:] != [node.name]:
                    visited.append(node.name)
            here.run(0.25)
        assert sorted(visited) == sorted(node.name for node in here.cluster.nodes)


def test_a_further_reason_makes_a_node_hand_over_at_once(tmp_path):
    with one_site(tmp_path) as here:
        sick = leader(here)
        sick.product.health._reasons += (lambda: "it is unwell",)
        assert write_until(here, 2.5, lambda: not leads(sick))
        assert passed_over(here) == {sick.name: "it is unwell"}


def assert_nothing_moves(here: Sites) -> None:
    first = leader(here)
    assert not write_until(here, HANDED_OVER_S, lambda: not leads(first))
    assert not passed_over(here)
    assert here.status().is_healthy


def test_nothing_moves_when_all_disks_are_slow(tmp_path):
    with one_site(tmp_path) as here:
        for node in here.cluster.nodes:
            node.added_sync_s = 0.5 if node is leader(here) else 0.2
        assert_nothing_moves(here)


def test_no_node_hands_over_when_all_disks_hang_together(tmp_path):
    with one_site(tmp_path) as here:
        for number, node in enumerate(here.cluster.nodes):
            node.hung_until = here.world.now + 17.0 + 0.2 * number
        here.run(16.5)
        assert all(metric(node, "stalled") for node in here.cluster.nodes)
        here.run(6.0)
        assert not any(node.product.health.transfers for node in here.cluster.nodes)
        assert not passed_over(here)


@pytest.mark.parametrize("setting_ms", [0, 150])
def test_a_distant_site_is_not_slow(tmp_path, setting_ms):
    round_trips = dict.fromkeys(UNEQUAL, 0.12) | {("az0", "az1"): 0.0}
    with sites(tmp_path, round_trips, setting_ms) as here:
        assert_nothing_moves(here)
