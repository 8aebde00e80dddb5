"""Registration of a storage node in the catalog."""

import asyncio
from dataclasses import replace

import pytest

from catalog.kms.encryption_rows import DiskState, EncryptionRow
from catalog.rows import NodeRow, node_key
from catalog.stored_rows import row_key
from runtime.cluster.catalog_view import CatalogView
from runtime.encryption.forgeries import ForgeryCheck
from storagenode.joining.registration import register
from tests.unit.catalog_fakes import FakeCluster


def current(cluster, *rows):
    view = CatalogView()
    for row in rows:
        view.apply(node_key(row.node_id), cluster.row(node_key(row.node_id)))
    return [row.node_id for row in view.current_nodes()]


def test_a_node_is_written_over_its_older_row():
    first = NodeRow("a.1", "a", "az1", "h:1", "h:2", "", 1000)
    cluster = FakeCluster()
    asyncio.run(register(cluster, first))
    assert cluster.row(node_key("a.1")) == first
    moved = NodeRow("a.1", "a", "az1", "h:9", "h:2", "", 2000)
    asyncio.run(register(cluster, moved))
    found = cluster.row(node_key("a.1"))
    assert (found.address, found.version) == ("h:9", first.version + 1)


def test_the_disk_that_registered_last_is_the_newest_whatever_its_clock_says():
    old = NodeRow("a.1", "a", "az1", "h:1", "h:2", "", 5_000_000)
    new = NodeRow("a.2", "a", "az1", "h:1", "h:2", "", 1000)
    other = NodeRow("b.1", "b", "az1", "h:1", "h:2", "", 9_000_000)
    cluster = FakeCluster([old, other])
    asyncio.run(register(cluster, new))
    assert cluster.row(node_key("a.2")).started_ms == old.started_ms + 1
    assert current(cluster, old, new, other) == ["a.2", "b.1"]


@pytest.mark.parametrize("has_signed", [True, False])
def test_unsigned_objects_are_believed_again_only_after_a_process_that_did_not_sign(has_signed):
    row = NodeRow("a.1", "a", "az1", "h:1", encrypts=True, keeps_deletions=True)
    disks = {"a.1": DiskState("key", 1, signs=True)}
    state = EncryptionRow(True, disks=disks, version=1, refuses_plain=True, refuses_unsigned=True)
    cluster = FakeCluster([replace(row, keeps_deletions=has_signed), state])

    def believes(*, is_plain):
        view = CatalogView()
        for key in (row_key(row), row_key(state)):
            view.apply(key, cluster.row(key))
        check = ForgeryCheck(view, lambda: "id", lambda: 0.0, "")
        return asyncio.run(check._is_believed(None, "us-east-1/id", is_plain=is_plain))

    assert believes(is_plain=False) is not has_signed
    asyncio.run(register(cluster, row))
    assert believes(is_plain=False) is not has_signed
    assert not believes(is_plain=True)
