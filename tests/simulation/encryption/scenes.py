"""The stage of directed scenes with encryption, and a recovery and a locked table on it."""

from contextlib import contextmanager
from dataclasses import replace

from catalog.kms.rows import KmsKey
from runtime.access.secret_cipher import MasterKey
from runtime.cluster.catalog import update
from storagenode.encryption.inventory import KEY_KINDS
from tests.simulation.clusters.copies import call, contents, create, put
from tests.simulation.clusters.disk import SimEngine
from tests.simulation.clusters.processes import SCRUB_INTERVAL_S
from tests.simulation.clusters.world import ErrorLog
from tests.simulation.groups.recovery.operator import lose_and_recover
from tests.simulation.patching import mutated
from tests.simulation.scenes.calm import calm_cluster

MASTER = MasterKey.from_text("the cluster's")
MARK = "MARKED-VALUE"


@contextmanager
def keyed_cluster(directory, *, encrypts=True):
    """A calm cluster, not started yet, of which every process is given `MASTER`."""
    with calm_cluster(directory, 0.001) as (world, cluster):
        for node in cluster.nodes:
            node.encrypts, node.master_keys = encrypts, [MASTER].copy
        for each in (*cluster.routers, *cluster.admins):
            access = replace(each.options.access, master_keys=[MASTER].copy)
            each.options = replace(each.options, access=access)
        yield world, cluster


def leave_an_item_in_the_request_memory(cluster):
    """Create the table `songs`, whose partition remembers `MARK` in its answer to a deletion."""
    create(cluster, "songs")
    key = {"pk": {"S": "one"}}
    call(cluster, "PutItem", TableName="songs", Item=key | {"text": {"S": MARK}})
    call(cluster, "DeleteItem", TableName="songs", Key=key, ReturnValues="ALL_OLD")
    cluster.world.run(cluster.world.now + 0.5)


def recovery_of_an_encrypted_cluster(directory):
    """Recover from one disk. All that is ever written to an engine or a log is searched for plain text."""
    written, write = [], SimEngine.write

    def watched(engine, mutations, *, sync=False):
        mutations = list(mutations)
        written.extend(mutations)
        write(engine, mutations, sync=sync)

    with mutated(((SimEngine, "write", watched),)), keyed_cluster(directory) as (world, cluster):
        world.run(1.0)
        leave_an_item_in_the_request_memory(cluster)
        keeper, *victims = cluster.nodes
        lose_and_recover(cluster, victims)
        assert contents(cluster, "songs") == {}
        for key, value in written:
            if key[:1] not in KEY_KINDS:
                world.violate("undeclared-key", key)
            if MARK.encode() in (value or b""):
                world.violate("plain-text", key)
        if any(MARK.encode() in file.data for file in keeper.machine.log.values()):
            world.violate("plain-text", "log")


def scrubs_of_a_locked_table(directory):
    """Disable a table's key for longer than the interval of scrubs. No process may log an error."""
    with keyed_cluster(directory) as (world, cluster), ErrorLog(world) as errors:
        world.run(1.0)
        create(cluster, "songs")
        call(cluster, "UpdateTable", TableName="songs", SSESpecification={"Enabled": True})
        put(cluster, "songs", one=1)
        world.run(world.now + 3.0)
        admin = cluster.admins[0]
        catalog = admin.product.catalog
        for state in ("Disabled", "Enabled"):
            (key,) = catalog.view.rows(KmsKey).values()
            change = update(replace(key, state=state, version=key.version + 1))
            world.bury(admin.loop.create_task(catalog.write([change])))
            admin.arm()
            if world.run(world.now + 2 * SCRUB_INTERVAL_S, lambda: bool(errors.found)):
                world.violate(*errors.found[0])
        assert contents(cluster, "songs") == {"one": 1}
