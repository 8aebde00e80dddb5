"""Directed scenes: recoveries of encrypted clusters, and storage nodes that lack the master key."""

import msgspec
import pytest

from admin.control.encryption import composition
from catalog.kms.encryption_rows import FIRST_GENERATION
from datamodel.items.key_encoding import table_range
from proto.admin_pb2 import ChangeEncryptionRequest
from runtime.access.secret_cipher import MasterKey
from storagenode.assembly.supervisor import EXIT_CONFIGURATION
from storagenode.encryption.cipher import DiskCipher
from storagenode.encryption.key_file import decode_key_file
from storagenode.engines.engine import REMOVING, RESTARTING, group_key
from tests.simulation.clusters.copies import contents, create, put
from tests.simulation.clusters.disk import SimEngine
from tests.simulation.clusters.processes import StorageProcess
from tests.simulation.clusters.world import Exited
from tests.simulation.encryption.scenes import (
    MARK,
    MASTER,
    keyed_cluster,
    leave_an_item_in_the_request_memory,
    recovery_of_an_encrypted_cluster,
)
from tests.simulation.groups.recovery.operator import Operator
from tests.simulation.options import Violation
from tests.simulation.parts import finish
from tests.simulation.patching import mutated, rewritten

OTHER = MasterKey.from_text("another")
PLAIN_NOTES = rewritten(DiskCipher, "encrypt_all", ", ENCRYPTED_KINDS", ', b"df"')
"""Writes the notes of restarts as release 0.8.0 does."""


def test_quorate_recover_writes_no_item_in_plain_text(tmp_path):
    recovery_of_an_encrypted_cluster(tmp_path)


def test_an_unencrypted_restart_record_is_noticed(tmp_path):
    with mutated((PLAIN_NOTES,)), pytest.raises(Violation, match="plain-text"):
        recovery_of_an_encrypted_cluster(tmp_path)


@pytest.mark.parametrize("is_plain", [False, True])
def test_a_restart_record_left_by_a_crash_is_applied_and_deleted(tmp_path, is_plain):
    with keyed_cluster(tmp_path) as (world, cluster):
        world.run(1.0)
        leave_an_item_in_the_request_memory(cluster)
        keeper, *victims = cluster.nodes
        operator = Operator(cluster)
        operator.lost = {node.node_id for node in victims}
        for node in victims:
            node.end(machine=True)
        # The command refuses while a survivor still has a link to a lost node.
        assert world.run(world.now + 10.0, lambda: not keeper.product.core.peers.up())

        def notes():
            # The first is the catalog's.
            return dict(keeper.machine.engine.raw(RESTARTING + bytes(7) + b"\1", b"x"))

        with mutated((PLAIN_NOTES,) * is_plain):
            operator.start()
            assert world.run(world.now + 30.0, notes)
        assert (MARK.encode() in b"".join(notes().values())) == is_plain
        groups = [int.from_bytes(key[1:]) for key in notes()]
        for process in (operator, keeper):
            process.end(machine=False)
        keeper.start()
        world.run(world.now + 3.0)
        assert all(keeper.replicas[group].status.is_leading for group in groups)
        assert not notes()


def test_a_replica_that_is_closed_before_its_snapshot_leaves_no_bound_in_plain_text(tmp_path):
    """As when a partition of a converted table's old stream is moved. Its bounds are plain keys."""
    start, end = (table_range(1 << 30)[0] + each + MARK.encode() for each in (b"a", b"b"))
    with keyed_cluster(tmp_path) as (world, cluster):
        world.run(1.0)
        create(cluster, "songs")
        process, written, write = cluster.nodes[0], [], SimEngine.write

        def watched(engine, mutations, *, sync=False):
            written.extend(mutations := list(mutations))
            write(engine, mutations, sync=sync)

        async def join_and_close():
            node = process.product.node
            state = node.replicas[max(node.replicas)].capture().state
            node.join_replica(999, 7, msgspec.structs.replace(state, start=start, end=end))
            await node.close_replica(999)

        with mutated(((SimEngine, "write", watched),)):
            finish(process, join_and_close(), 5.0)
            assert world.run(world.now + 5.0, lambda: (group_key(REMOVING, 999), None) in written)
        assert not [key for key, value in written if MARK.encode() in key + (value or b"")]


@pytest.fixture
def exits(monkeypatch):
    """The names of the storage nodes that have ended for their configuration."""
    names = []

    def end(node, status):
        assert status == EXIT_CONFIGURATION
        names.append(node.name)
        raise Exited(status)

    monkeypatch.setattr(StorageProcess, "_exit", end)
    return names


@pytest.fixture
def said(monkeypatch):
    """What the storage nodes have given as their reasons."""
    lines = []
    monkeypatch.setattr(
        "storagenode.assembly.encryption.log.critical",
        lambda text, *more: lines.append(text % more),
    )
    return lines


def switch_on(cluster):
    """Run `quorate encryption on`; return why it was refused, if it was."""
    world, admin, ends = cluster.world, cluster.admins[0], []

    class Call:
        async def abort(self, _code, reason):
            ends.append(reason)

    async def run():
        await admin.product.encryption.change(ChangeEncryptionRequest(switches_on=True), Call())
        ends.append("")

    admin.post(lambda: world.bury(admin.loop.create_task(run())))
    assert world.run(world.now + 20.0, ends.__len__)
    return ends[0]


def starts_with_the_key(cluster, node):
    node.master_keys = [MASTER].copy
    node.restart()

    def is_encrypted():
        keys = node.machine.keys and decode_key_file(node.machine.keys)
        return keys and (keys.master_key_id, keys.converted) == (MASTER.key_id, FIRST_GENERATION)

    return cluster.world.run(cluster.world.now + 60.0, lambda: node.replicas and is_encrypted())


@pytest.mark.parametrize(
    ("given", "reason"),
    [
        ([], f"under the master key {MASTER.key_id}, and this node has none. Give it"),
        ([OTHER], f"{MASTER.key_id}, and this node has {OTHER.key_id}. Give it"),
    ],
)
def test_a_new_disk_that_would_not_be_under_the_master_key_does_not_join(
    tmp_path, exits, said, given, reason
):
    with keyed_cluster(tmp_path) as (world, cluster):
        world.run(1.0)
        create(cluster, "songs")
        put(cluster, "songs", one=1)
        node = cluster.nodes[2]
        node.end(machine=True)
        node.machine.wipe()
        node.master_keys = given.copy
        node.restart()
        assert not world.run(world.now + 10.0, lambda: node.replicas)
        assert set(exits) == {node.name}
        assert reason in said[0]
        assert node.node_id not in cluster.admins[0].product.catalog.view.nodes
        assert starts_with_the_key(cluster, node)


@pytest.mark.parametrize("given", [[], [OTHER]])
def test_a_founder_without_the_key_of_the_others_does_not_start(tmp_path, exits, given):
    with keyed_cluster(tmp_path) as (world, cluster):
        node = cluster.nodes[0]
        node.master_keys = given.copy
        assert not world.run(5.0, lambda: node.replicas)
        assert set(exits) == {node.name}
        assert starts_with_the_key(cluster, node)


def test_encryption_is_not_switched_on_while_a_running_node_lacks_the_key(tmp_path):
    with keyed_cluster(tmp_path, encrypts=False) as (world, cluster):
        cluster.nodes[1].master_keys = [OTHER].copy
        world.run(2.0)
        assert f"{MASTER.key_id} is missing on s1. Start each" in switch_on(cluster)
        assert not cluster.admins[0].product.encryption.state().is_on


def test_a_plain_disk_that_has_missed_the_switch_does_not_start_without_the_key(tmp_path, exits):
    with keyed_cluster(tmp_path, encrypts=False) as (world, cluster):
        node = cluster.nodes[1]
        node.master_keys = tuple
        world.run(1.0)
        create(cluster, "songs")
        node.end(machine=False)
        world.run(world.now + 3.0)
        assert switch_on(cluster) == ""
        node.restart()
        assert world.run(world.now + 5.0, exits.__len__)
        assert starts_with_the_key(cluster, node)


def test_a_node_that_runs_on_without_the_key_serves_but_takes_no_replica(tmp_path, monkeypatch):
    async def as_in_an_older_release(*_):
        return ""

    monkeypatch.setattr(composition, "why_key_is_lacking", as_in_an_older_release)
    with keyed_cluster(tmp_path, encrypts=False) as (world, cluster):
        node = cluster.nodes[1]
        node.master_keys = tuple
        world.run(1.0)
        create(cluster, "before")
        held = set(node.replicas)
        assert switch_on(cluster) == ""
        world.run(world.now + 2.0)
        create(cluster, "after")
        for table in ("before", "after"):
            put(cluster, table, one=1)
            assert contents(cluster, table) == {"one": 1}
        world.run(world.now + 10.0)
        assert set(node.replicas) == held
        node.master_keys = [MASTER].copy
        node.end(machine=False)
        assert starts_with_the_key(cluster, node)
        assert world.run(world.now + 60.0, lambda: set(node.replicas) > held)
