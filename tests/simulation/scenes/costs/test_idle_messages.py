"""What idle processes say to each other does not grow with the square of their number."""

from collections import Counter, defaultdict
from unittest import mock

from proto.wire.disk_messages import DiskReport
from proto.wire.link import TcpLink
from proto.wire.messages import Discover
from raft.replica import Replica
from storagenode.joining import catalog_watch
from tests.simulation.clusters import processes
from tests.simulation.clusters.cluster import Cluster, Site
from tests.simulation.clusters.workload import staged
from tests.simulation.scenes.calm import calm_cluster

NODES = 9
WATCHED_S = 10


def test_a_node_asks_and_tells_few_strangers_at_a_time_and_each_in_turn():
    def play(world, directory, error_log):
        cluster = Cluster(world, directory, Site(processes.REGION, "", {}, NODES, 1))
        world.run(15.0)
        peers = next(node for node in cluster.nodes if not node.replicas).product.core.peers
        peers.learn(cluster.nodes[0].product.core.peers.known())  # as after many moves
        world.run(world.now + 1.0)
        assert len(peers.up()) == NODES - 1
        sent, send = defaultdict(Counter), TcpLink.send

        def counted(link, message):
            if link in peers._links.values():
                sent[type(message)][link.peer.node_id] += 1
            send(link, message)

        with mock.patch.object(TcpLink, "send", counted):
            world.run(world.now + WATCHED_S)
            assert len(sent[DiskReport]) == NODES - 1
            assert sent[DiskReport].total() <= WATCHED_S + 1
            assert 0 < sent[Discover].total() <= 4 * (WATCHED_S / catalog_watch.INTERVAL_S + 1)
            sent.clear()
            peers.is_suspended = True
            world.run(world.now + 1.2)
            assert len(sent[DiskReport]) == NODES - 1, "a verdict needs a report of each peer"

    staged(1, play)


def test_heartbeats_and_their_acks_take_no_turn(tmp_path):
    with calm_cluster(tmp_path, 0.0) as (world, _):
        world.run(10.0)
        with (
            mock.patch.object(
                Replica, "advance", autospec=True, side_effect=Replica.advance
            ) as turns,
            mock.patch.object(
                Replica, "receive", autospec=True, side_effect=Replica.receive
            ) as taken,
        ):
            world.run(world.now + 2.0)
    # One turn of the leader causes two heartbeats and two acks. The lease of the admin adds some writes.
    assert taken.call_count >= 2 * turns.call_count > 0
