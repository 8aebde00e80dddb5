"""A table comes back to the keys of its closed partitions, whose deletion a crash of the machine partly undoes."""

from unittest import mock

import pytest

from admin.control.strong_tables.conversion import retiring
from datamodel.items.key_encoding import table_range
from storagenode.engines.engine import DATA, REMOVING, data_range
from storagenode.replicas.checkpoints import Checkpoints
from tests.simulation.scenes.strong_tables.conversions import TABLE, converting, key_of
from tests.simulation.strong.installation import A


def crash(node, lost: bytes) -> None:
    """Let a node's machine lose the batches that are not durable and delete keys of one kind, and no others."""
    store = node.machine.store
    store.batches[:] = [
        (batch, sync)
        for batch, sync in store.batches
        if sync or not any(key.startswith(lost) and value is None for key, value in batch)
    ]
    store.settle(store.written)
    node.end(machine=False)
    node.restart()


def items_of(node, table_id: int) -> dict[bytes, bytes]:
    return dict(node.machine.engine.raw(*data_range(*table_range(table_id))))


def retire(work) -> None:
    """Make the table strong, and wait until the nodes have just deleted the partitions that it has left."""
    regions, cluster = work.regions, work.regions.clusters[A]
    work.table_id = table_id = cluster.view.tables[TABLE].table_id
    work.old_items = items_of(cluster.nodes[0], table_id)
    assert any(b"item0" in key for key in work.old_items)
    regions.make_strong(TABLE, A)
    regions.must(A, "DeleteItem", TableName=TABLE, Key=key_of("item0"))
    del work.items["item0"]
    regions.until(lambda: not cluster.view.table_groups(table_id), 60.0)
    regions.until(lambda: not any(node.product.node.deleting for node in cluster.nodes))


@pytest.fixture
def work():
    with (
        mock.patch.object(retiring, "GRACE_S", 1.0),
        converting() as work,
        # A checkpoint would make the deletions durable before the crash.
        mock.patch.object(Checkpoints, "is_due", return_value=False),
    ):
        retire(work)
        yield work


def test_a_crash_brings_no_deleted_item_back(work):
    nodes = work.regions.clusters[A].nodes
    for node in nodes:
        crash(node, DATA)
    work.regions.until(lambda: all(node.machine.engine for node in nodes))
    work.regions.until(lambda: not any(items_of(node, work.table_id) for node in nodes))


def test_old_items_do_not_reappear_in_the_new_partitions(work):
    """Under an earlier release, a crash could leave such items with no note of their deletion."""
    for node in work.regions.clusters[A].nodes:
        node.machine.engine.write(work.old_items.items())
    work.regions.make_regional(TABLE, A)
    work.check()


def test_the_deletion_of_old_items_is_not_repeated_on_the_new_partitions(work):
    regions, nodes = work.regions, work.regions.clusters[A].nodes
    regions.make_regional(TABLE, A, wait=False)
    regions.until(lambda: any(r.item_count for g, r in nodes[0].replicas.items() if g))
    for node in nodes:
        crash(node, REMOVING)
    regions.wait(lambda: regions.why_not_regional(TABLE, A), "not-regional", 200)
    work.check()
