"""The account of keys in a cluster of three nodes, of which some are down, behind, or lost."""

from contextlib import contextmanager
from dataclasses import replace

from catalog.rows import CATALOG_GROUP
from cli.access import auth
from cli.access.key_account import describe_keys
from proto.admin_pb2 import DescribeEncryptionRequest
from runtime.access.secret_cipher import MasterKey
from tests.simulation.clusters.copies import contents, create, put
from tests.simulation.encryption.scenes import MASTER, keyed_cluster
from tests.simulation.groups.recovery.operator import lose_and_recover

SECOND, THIRD = MasterKey.from_text("second"), MasterKey.from_text("third")


class Keys:
    """The file of master keys that all processes read, and the commands of its operator."""

    def __init__(self, cluster):
        self.file, self._cluster = [MASTER], cluster
        for node in cluster.nodes:
            node.master_keys = self.file.copy
        for each in (*cluster.routers, *cluster.admins):
            access = replace(each.options.access, master_keys=self.file.copy)
            each.options = replace(each.options, access=access)

    def _at_admin(self, call):
        world, admin, answers = self._cluster.world, self._cluster.admins[0], []

        async def run():
            answers.append(await call(admin.product))

        admin.post(lambda: world.bury(admin.loop.create_task(run())))
        assert world.run(world.now + 60.0, answers.__len__)
        return answers[0]

    def begin_rotation(self, master):
        self.file.append(master)
        assert self._at_admin(lambda admin: admin.access.rotation.begin(ends_sessions=False))

    def state(self):
        return self._cluster.admins[0].product.access.state()

    def await_end(self):
        world = self._cluster.world
        assert world.run(world.now + 120.0, lambda: not self.state().is_rotating)

    def account(self):
        request = DescribeEncryptionRequest(lists_keys=True)
        state = self._at_admin(lambda admin: admin.encryption.describe(request))
        return {each.id: each for each in state.keys}

    def released(self):
        """Return the lines of `quorate auth` and `quorate encryption` that let a key go."""
        lines = [*auth._lines(self.state()), *describe_keys(self.account().values())]
        return [line for line in lines if "can be removed" in line]


@contextmanager
def rotated_once(directory):
    with keyed_cluster(directory) as (world, cluster):
        keys = Keys(cluster)
        world.run(1.0)
        create(cluster, "songs")
        put(cluster, "songs", one=1)
        keys.begin_rotation(SECOND)
        keys.await_end()
        assert keys.released() == [f"master key {MASTER.key_id} can be removed"]
        yield world, cluster, keys


def test_no_key_in_use_is_called_removable_after_quorate_recover_undoes_a_rotation(tmp_path):
    with rotated_once(tmp_path) as (world, cluster, keys):
        keys.file.remove(MASTER)
        survivor, *victims = cluster.nodes
        survivor.end(machine=False)
        world.run(world.now + 10.0)
        keys.begin_rotation(THIRD)
        world.run(world.now + 30.0)
        assert keys.account()[SECOND.key_id].needs[0].names == [survivor.name]

        lose_and_recover(cluster, victims)
        for each in (*cluster.routers, *cluster.admins):
            each.restart()
        assert contents(cluster, "songs") == {"one": 1}
        world.run(world.now + 60.0)
        assert (keys.state().master_key_id, keys.state().is_rotating) == (SECOND.key_id, False)
        assert keys.released() == []
        assert {each.kind for each in keys.account()[SECOND.key_id].needs} == {"keyring", "disk"}


def test_no_key_is_called_removable_while_a_node_is_down(tmp_path):
    with rotated_once(tmp_path) as (world, cluster, keys):
        node = cluster.nodes[0]
        node.end(machine=False)
        world.run(world.now + 10.0)
        reasons = keys.account()[MASTER.key_id].doubts
        assert reasons == [f"the storage node {node.name} does not answer"]
        node.start()
        world.run(world.now + 10.0)
        assert keys.released()


def test_a_disk_whose_catalog_still_has_the_old_keyring_keeps_the_old_key(tmp_path):
    """The node takes the admin's orders, but its peers do not reach it. A recovery could go on from its disk."""
    with rotated_once(tmp_path) as (world, cluster, keys):
        keys.file.remove(MASTER)
        node = next(
            each for each in cluster.nodes if not each.replicas[CATALOG_GROUP].status.is_leading
        )
        for other in cluster.nodes:
            if other is not node:
                cluster.network.block(other, node, 1000.0)
                cluster.network.block(node, other, 1000.0)
        keys.begin_rotation(THIRD)
        keys.await_end()
        reasons = keys.account()[SECOND.key_id].doubts
        assert reasons == [f"the storage node {node.name} has an older state of the catalog"]
        cluster.network.heal()
        world.run(world.now + 30.0)
        assert keys.released() == [f"master key {SECOND.key_id} can be removed"]
