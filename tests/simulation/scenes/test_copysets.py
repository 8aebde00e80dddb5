"""A whole simulated cluster grows, loses a node and gets another: each node ends in one shared group."""

from collections import Counter

import pytest

from admin.control.moves import repair
from tests.simulation.clusters.processes import StorageProcess
from tests.simulation.scenes.calm import calm_cluster
from tests.simulation.scenes.test_leaders_follow_load import CREATE, PARTITIONS


def test_a_grown_cluster_that_lost_a_node_ends_in_disjoint_shared_groups(tmp_path, monkeypatch):
    monkeypatch.setattr(repair, "INTERVAL_S", 2.0)
    with calm_cluster(tmp_path, 0.0005) as (world, cluster):
        nodes, (router,), (admin,) = list(cluster.nodes), cluster.routers, cluster.admins

        def join(name, az):
            node = StorageProcess(world, cluster.network, name, az, tmp_path)
            node.initial = nodes[0].initial
            nodes.append(node)
            node.restart()

        def homes():
            rows = admin.product.catalog.view.groups()
            return Counter(frozenset(replica.node_id for replica in row.replicas) for row in rows)

        def wait_until(condition):
            for _ in range(200):
                world.run(world.now + 1.0)
                if condition() and not admin.product.catalog.view.jobs:
                    return
            pytest.fail(f"partitions stay on {homes()}")

        def is_everywhere():
            return frozenset().union(*homes()) == {node.node_id for node in nodes}

        def is_disjoint():
            return is_everywhere() and list(homes().values()) == [PARTITIONS // 3] * 3

        world.run(4.0)
        router.call("CreateTable", CREATE, lambda *_: None)
        wait_until(homes)
        for number in range(3, 9):
            join(f"s{number}", f"az{number % 3}")
        wait_until(is_disjoint)

        lost = nodes.pop(4)
        untouched = {members for members in homes() if lost.node_id not in members}
        lost.end(machine=True)
        wait_until(is_everywhere)
        assert untouched < homes().keys()
        join("s9", lost.az)
        wait_until(is_disjoint)
        assert untouched < homes().keys()

        def leading_zones():
            """The zone of each node that leads all its partitions."""
            return sorted(
                node.az
                for node in nodes
                if all(r.status.is_leading for group, r in node.replicas.items() if group)
            )

        wait_until(lambda: leading_zones() == ["az0", "az1", "az2"])
