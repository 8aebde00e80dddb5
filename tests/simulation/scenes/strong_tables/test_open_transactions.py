"""A transaction over two tables is decided, and one of them is converted before the participant has heard of it."""

from contextlib import contextmanager
from unittest import mock

import pytest

from admin.control import status_timeouts
from admin.control.conversions import handover
from admin.control.strong_tables.conversion import retiring
from admin.control.tables.partitions import PartitionLifecycle
from router.routing.joint_routes import JointRoutes
from router.transactions.telling import Telling
from storagenode.workers.abandoned_transactions.resolver import TransactionResolver
from tests.simulation.clusters.clients import definition, key_of
from tests.simulation.scenes.strong_tables.conversions import NEAR
from tests.simulation.strong.installation import A, Layout, three_regions

PRIMARY, PARTICIPANT = TABLES = ("first", "second")
APART_S = 15.0
"""Long enough for a conversion that waits for nothing, and for the closing of the partitions that it leaves."""


@contextmanager
def participants_cut_off():
    """Let no participant hear of a decision, nor ask for it. Yield the mock that swallows the COMMITs."""
    with (
        mock.patch.object(JointRoutes, "is_worth_trying", return_value=False),
        mock.patch.object(Telling, "send") as lost,
        mock.patch.object(TransactionResolver, "look"),
    ):
        yield lost


def leaders_stall_before_closing(regions, cluster):
    """Let the leaders of partitions miss the last question about their transactions."""
    close, stalled = PartitionLifecycle.close, set()

    async def stalling(lifecycle, rows):
        if regions.world.process in cluster.admins and not stalled.issuperset(rows):
            stalled.update(rows)
            for node in cluster.nodes:
                replicas = (node.replicas.get(row.group) for row in rows)
                if any(each is not None and each.status.is_leading for each in replicas):
                    regions.world.after(0, node.pause, status_timeouts.STATUS_TIMEOUT_S_MIN + 0.1)
        await close(lifecycle, rows)

    return mock.patch.object(PartitionLifecycle, "close", stalling)


@pytest.mark.parametrize("converted", TABLES, ids=["primary", "participant"])
@pytest.mark.parametrize("is_strong", [False, True], ids=["to strong", "to regional"])
def test_a_decided_transaction_is_done_in_both_tables(is_strong, converted):
    with (
        mock.patch.object(retiring, "GRACE_S", 1.0),
        mock.patch.object(retiring, "INTERVAL_S", 0.5),
        mock.patch.object(handover, "FENCE_AGAIN_S", (0.0,)),
        three_regions(0, Layout(NEAR)) as regions,
    ):
        for name in TABLES:
            regions.create(A, definition(name, 1, has_indexes=False))
            if is_strong:
                regions.make_strong(name, A)
        source = regions.stretch if is_strong else regions.clusters[A]
        convert = regions.make_regional if is_strong else regions.make_strong
        table_id = source.view.tables[converted].table_id
        router = regions.clusters[A].routers[0]
        puts = [{"Put": {"TableName": name, "Item": key_of("x")}} for name in TABLES]
        with participants_cut_off() as lost, leaders_stall_before_closing(regions, source):
            router.call("TransactWriteItems", {"TransactItems": puts}, lambda *_: None)
            regions.until(lambda: lost.called)
            convert(converted, A, wait=False)
            regions.run(APART_S)
        regions.until(lambda: not source.view.table_groups(table_id))
        for name in TABLES:
            got = regions.must(A, "GetItem", TableName=name, Key=key_of("x"), ConsistentRead=True)
            assert got.get("Item") == key_of("x"), name
