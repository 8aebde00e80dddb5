"""The log that is held for an absent node follows the keys."""

from contextlib import contextmanager
from dataclasses import replace

import pytest

from catalog.kms.rows import KmsKey
from proto.admin_pb2 import ChangeEncryptionRequest
from runtime.cluster.catalog import update
from tests.simulation.clusters.copies import call, create
from tests.simulation.encryption.scenes import MARK, keyed_cluster


@contextmanager
def outage(directory, *, encrypts=True, **table):
    """A cluster in which two nodes hold writes of `MARK` for the third. Yields it and the names of their files."""
    with keyed_cluster(directory, encrypts=encrypts) as (world, cluster):
        world.run(1.0)
        create(cluster, "songs", **table)
        create(cluster, "other")  # so that the writes are in a shared group, which outlives `songs`
        world.run(world.now + 3.0)
        cluster.nodes[2].end(machine=True)
        for number in range(12):
            item = {"pk": {"S": str(number)}, "text": {"S": MARK * 100}}
            call(cluster, "PutItem", TableName="songs", Item=item)
        for node in cluster.nodes[:2]:
            run_on(node, node.product.core.checkpoints.take())
        world.run(world.now + 1.0)
        assert all(node.machine.held for node in cluster.nodes[:2])
        yield cluster, set(held(cluster))


def run_on(process, work):
    process.world.bury(process.loop.create_task(work))
    process.arm()


def held(cluster):
    files = (each for node in cluster.nodes[:2] for each in node.machine.held.items())
    return {name: data for name, data in files if name.endswith(".held")}


@pytest.mark.parametrize("encrypts", [False, True], ids=["switched on", "rotated"])
def test_a_new_node_key_rewrites_the_held_log(tmp_path, encrypts):
    with outage(tmp_path, encrypts=encrypts) as (cluster, names):
        world, admin, keys = cluster.world, cluster.admins[0], cluster.nodes[1].product.core.keys
        assert (MARK.encode() in b"".join(held(cluster).values())) != encrypts
        before = keys.file.converted
        request = ChangeEncryptionRequest(rotates=encrypts, switches_on=not encrypts)
        run_on(admin, admin.product.encryption.change(request, None))
        assert world.run(world.now + 20.0, lambda: keys.file.converted > before)
        assert names <= held(cluster).keys()
        files = cluster.nodes[1].machine.held.values()
        assert all(data.startswith(keys.cipher.node_head) for data in files)


@pytest.mark.parametrize("how", ["locked", "locked while down", "deleted", "restarted"])
def test_the_held_log_goes_with_a_table_key(tmp_path, how):
    with outage(tmp_path, SSESpecification={"Enabled": True}) as (cluster, _):
        world, admin, node = cluster.world, cluster.admins[0], cluster.nodes[1]
        names = {name for name in node.machine.held if not name.startswith("0-")}
        assert names
        if how == "deleted":
            call(cluster, "DeleteTable", TableName="songs")
        elif how != "restarted":
            catalog = admin.product.catalog
            (key,) = catalog.view.rows(KmsKey).values()
            disabled = replace(key, state="Disabled", version=key.version + 1)
            run_on(admin, catalog.write([update(disabled)]))
            assert world.run(world.now + 5.0, lambda: key not in catalog.view.rows(KmsKey).values())
        if how in ("locked while down", "restarted"):
            node.end(machine=True)
            assert names <= node.machine.held.keys()
            node.start()
        is_gone = world.run(world.now + 10.0, lambda: names.isdisjoint(node.machine.held))
        assert is_gone == (how != "restarted")
