"""Whole regions get back items of which no sender knows that they are missing."""

from datamodel.items.key_encoding import table_range
from runtime.clocks.cluster_clock import POLL_S
from storagenode.engines.engine import data_range
from tests.simulation.clusters.copies import contents
from tests.simulation.groups.recovery.operator import Operator
from tests.simulation.parts import finish
from tests.simulation.regions.restores import HOURS_S, TABLE, play


def replica_on(cluster, node):
    table = cluster.routers[0].product.catalog.view.tables[TABLE]
    (replica,) = (each for each in node.replicas.values() if each.table_id == table.table_id)
    return replica


def test_an_item_that_is_taken_off_the_disks_comes_back_unasked_as_the_only_change():
    def script(scene):
        scene.await_verdict(scene.a, "ab")
        replicas = [replica_on(each, each.nodes[0]) for each in scene.clusters]
        of_a, of_b = (each.feed_position for each in replicas)
        for engine in (node.machine.engine for node in scene.b.nodes):
            (key, _), *_ = engine.raw(*data_range(*table_range(replicas[1].table_id)))
            engine.write([(key, None)])
        assert len(contents(scene.b, TABLE)) == len(scene.items) - 1
        scene.pass_time(HOURS_S)
        scene.agree()
        scene.wait(1.0)
        # Streams and triggers read the feed.
        assert [each.feed_position for each in replicas] == [of_a, of_b + 1]

    play(script, 0, letters="ab")


def test_a_partition_that_a_recovery_begins_empty_is_filled_although_deletions_are_forgotten():
    def script(scene):
        scene.delete(scene.a, "forgotten")
        scene.forget_deletions()
        # A node that is left alone before it has followed the clocks' jump keeps the old time, and no admin acts.
        scene.world.run(scene.world.now + 2 * POLL_S)
        scene.world.after_turn = lambda _: None  # its checks assume that no disk is lost for good
        command, (keeper, *lost) = Operator(scene.b), scene.b.nodes
        command.lost = {node.node_id for node in lost}
        for node in lost:
            node.is_removed = True
            node.end(machine=True)
            node.machine.wipe()
        finish(keeper, keeper.product.node.close_replica(replica_on(scene.b, keeper).group_id))
        command.recover()
        assert any(plan.holes for plan in command.shown)
        scene.agree()
        scene.await_verdict(scene.a, "ab")

    play(script, 0, letters="ab")
