"""The fixed cost of a backup: each of its rounds is a log entry of every partition."""

import asyncio
from collections.abc import Iterator
from unittest import mock

import pytest

from admin.control.backups.reconciler import ArchiveReconciler
from admin.control.cluster_backups.access_copy import AccessCopier
from catalog.backups.rows import BackupRow
from storagenode.workers.archive.archiver import COPY_WAIT_S
from storagenode.workers.archive.base_copies import BaseCopies
from tests.simulation.archives.store import SimStore
from tests.simulation.scenes.calm import calm_cluster
from tests.simulation.scenes.counters import CREATE, Counters


@pytest.fixture
def counters(tmp_path) -> Iterator[Counters]:
    with calm_cluster(tmp_path, 0.0) as (world, cluster):
        world.archive_store = SimStore(world)
        yield Counters(world, cluster)


def spy(owner, name):
    return mock.patch.object(owner, name, autospec=True, side_effect=getattr(owner, name))


def back_up(counters: Counters) -> BackupRow:
    view = counters.router.product.catalog.view
    status, reply = counters.call("CreateBackup", {"TableName": "counters", "BackupName": "one"})
    assert status == 200, reply
    counters.wait(lambda: not view.jobs and not view.tables["counters"].archive)
    row = view.rows(BackupRow)[reply["BackupDetails"]["BackupArn"].rpartition("/")[2]]
    assert row.status == "AVAILABLE"
    return row


@pytest.mark.parametrize(("copy_s", "is_awaited"), [(COPY_WAIT_S / 2, True), (2, False)])
def test_a_round_waits_for_a_short_base_copy_and_not_for_a_long_one(counters, copy_s, is_awaited):
    copy = BaseCopies._copy_pieces

    async def slow_copy(*arguments):
        await asyncio.sleep(copy_s)
        return await copy(*arguments)

    with (
        mock.patch.object(BaseCopies, "_copy_pieces", slow_copy),
        spy(ArchiveReconciler, "_round") as rounds,
    ):
        row = back_up(counters)
    # A short copy takes two to four, by when the call falls between the timers. A long one is polled.
    assert rounds.call_count <= 4 if is_awaited else rounds.call_count > 5
    assert row.at_us / 1e6 - row.created_ms / 1e3 < 1, "the moment waits for no long copy"


def test_a_backup_does_not_have_users_and_policies_copied_again(counters):
    back_up(counters)
    counters.world.run(counters.world.now + 1, lambda: False)
    with spy(AccessCopier, "reconcile") as copies:
        back_up(counters)
        counters.world.run(counters.world.now + 1, lambda: False)
    copies.assert_not_called()


def test_a_new_table_has_them_copied_once_and_its_deletion_again(counters):
    back_up(counters)
    counters.world.run(counters.world.now + 1, lambda: False)
    with spy(AccessCopier, "reconcile") as copies:
        assert counters.call("CreateTable", CREATE | {"TableName": "other"})[0] == 200
        counters.world.run(counters.world.now + 2, lambda: False)
        assert copies.call_count == 1
        assert counters.call("DeleteTable", {"TableName": "other"})[0] == 200
        counters.wait(lambda: copies.call_count > 1)


def test_switching_recovery_has_them_copied_at_once_since_the_copy_has_the_period(counters):
    back_up(counters)
    for is_on in (True, False):
        counters.world.run(counters.world.now + 1, lambda: False)
        switch = {"PointInTimeRecoverySpecification": {"PointInTimeRecoveryEnabled": is_on}}
        with spy(AccessCopier, "reconcile") as copies:
            assert (
                counters.call("UpdateContinuousBackups", {"TableName": "counters", **switch})[0]
                == 200
            )
            counters.world.run(counters.world.now + 2, lambda: False)
        assert copies.call_count == 1
