"""A region loses its replica while one of its routers has a write or a transaction under way."""

from unittest import mock

import pytest

from proto.wire.messages import Write, WrongPartition
from proto.wire.transaction_messages import COMMIT
from router.routing.joint_routes import JointRoutes
from runtime.cluster.client import ClusterClient
from runtime.cluster.pending_request import WrongPartitionInDoubt
from storagenode.workers.abandoned_transactions.resolver import TransactionResolver
from tests.simulation.clusters.clients import definition
from tests.simulation.scenes.strong_tables.conversions import NEAR, TABLE, key_of
from tests.simulation.strong.installation import A, B, Layout, three_regions

NAMES = [f"item{number}" for number in range(8)]
"""Enough for both partitions."""


@pytest.mark.parametrize("has_namesake", [False, True], ids=["no table", "a new table of its name"])
def test_a_decided_transaction_is_done_whole_though_its_table_has_left_the_region(has_namesake):
    """A node that has lost its disk redirects the COMMIT. The router then finds that its region lacks the table."""
    held, answers, send = [], [], ClusterClient.call

    def hold_commits(client, request, answered, *rest):
        step = getattr(request, "step", None)
        if step is None or step.kind != COMMIT:
            return send(client, request, answered, *rest)
        held.append(lambda: answered(WrongPartition(request.id, request.group)))
        return None

    with three_regions(0, Layout(NEAR)) as regions:
        regions.create(A, definition(TABLE, 2, has_indexes=False))
        regions.make_strong(TABLE, A)
        router = regions.clusters[B].routers[0]
        puts = [{"Put": {"TableName": TABLE, "Item": key_of(name)}} for name in NAMES]
        with (
            mock.patch.object(JointRoutes, "is_worth_trying", return_value=False),
            mock.patch.object(ClusterClient, "call", hold_commits),
            mock.patch.object(TransactionResolver, "look"),
        ):
            router.call("TransactWriteItems", {"TransactItems": puts}, lambda *a: answers.append(a))
            regions.until(lambda: held)
            regions.make_regional(TABLE, A, wait=False)
            regions.until(lambda: TABLE not in router.product.catalog.view.tables)
            if has_namesake:
                regions.create(B, definition(TABLE, 1, has_indexes=False))
            router.post(held.pop())
            regions.until(lambda: answers)
            regions.run(0.5)
            for node in regions.stretch.nodes:  # a decision is forgotten with the next log entry
                for replica in node.replicas.values():
                    if replica.status.is_leading:
                        node.post(replica.deciding.ask_entry)
            regions.run(0.5)
        regions.wait(lambda: regions.why_not_alone(TABLE, A), "not-regional")
        items = regions.must(A, "Scan", TableName=TABLE, ConsistentRead=True)["Items"]
        assert sorted(item["pk"]["S"] for item in items) == NAMES
        assert [status for status, _ in answers] == [500]


def test_a_write_in_doubt_is_not_repeated_on_a_new_table_of_its_name():
    """The write is executed, but the router hears only a redirect, when the name is another table's."""
    held, answers, send = [], [], ClusterClient.call

    def lose_answer(client, request, answered, *rest):
        if not isinstance(request, Write) or b"doubted" not in request.actions[0].key:
            return send(client, request, answered, *rest)
        redirect = WrongPartitionInDoubt(request.id, request.group)
        return send(client, request, lambda _: held.append(lambda: answered(redirect)), *rest)

    with three_regions(0, Layout(NEAR)) as regions:
        regions.create(A, definition(TABLE, 1, has_indexes=False))
        regions.make_strong(TABLE, A)
        router, item = regions.clusters[B].routers[0], key_of("doubted")
        with mock.patch.object(ClusterClient, "call", lose_answer):
            router.call("PutItem", {"TableName": TABLE, "Item": item}, lambda *a: answers.append(a))
            regions.until(lambda: held)
        regions.make_regional(TABLE, A, wait=False)
        regions.until(lambda: TABLE not in router.product.catalog.view.tables)
        regions.create(B, definition(TABLE, 1, has_indexes=False))
        assert not answers, "the write's deadline has not passed"
        router.post(held.pop())
        regions.until(lambda: answers)
        assert [status for status, _ in answers] == [500]
        for region, items in ((A, [item]), (B, [])):
            found = regions.must(region, "Scan", TableName=TABLE, ConsistentRead=True)
            assert found["Items"] == items
