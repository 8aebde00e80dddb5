"""A transaction that was done is not reported as cancelled when a partition cannot look for its token."""

from unittest import mock

import pytest

from proto.wire.messages import OutcomeUnknown, Unavailable
from router.routing.joint_routes import JointRoutes
from runtime.cluster.client import ClusterClient
from storagenode.replicas.leading.feed import LeaderFeed
from tests.simulation.clusters.clients import definition, key_of
from tests.simulation.scenes.strong_tables.conversions import NEAR
from tests.simulation.strong.installation import A, Layout, three_regions
from tests.support.clients.environment import error_code

TABLES = ("first", "second", "third")
NEW_ITEM = {"Item": key_of("x"), "ConditionExpression": "attribute_not_exists(pk)"}
REQUEST = {
    "TransactItems": [{"Put": {"TableName": name, **NEW_ITEM}} for name in TABLES],
    "ClientRequestToken": "once",
}


@pytest.fixture(autouse=True)
def without_the_former_converting(monkeypatch):
    """Only the tokens that a conversion has carried are found, as when an older router did the transaction."""
    monkeypatch.setattr("router.transactions.token_lookup.BOTH_CLUSTERS_S", 0)


def _do_once(regions, *, converts):
    """Do the transaction, and return the partition that has its token. After conversions that is a participant."""
    for name in TABLES:
        regions.create(A, definition(name, 1, has_indexes=False))
    regions.must(A, "TransactWriteItems", **REQUEST)
    if converts:
        for name in reversed(TABLES):
            regions.make_strong(name, A)
    cluster = regions.stretch if converts else regions.clusters[A]
    (row,) = cluster.view.partitions(cluster.view.tables["first"].table_id)
    return cluster, row.group


@pytest.mark.parametrize("converts", [False, True], ids=["primary", "participant"])
def test_a_throttled_partition_may_have_the_token(converts):
    with three_regions(0, Layout(NEAR)) as regions:
        cluster, group = _do_once(regions, converts=converts)
        replicas = [node.replicas[group] for node in cluster.nodes if group in node.replicas]

        def is_behind(feed, _position):
            return any(each.leadership and each.leadership.feed is feed for each in replicas)

        with mock.patch.object(LeaderFeed, "is_behind", is_behind):
            _, refusal = regions.call(A, "TransactWriteItems", **REQUEST)
        assert error_code(refusal) == "ThrottlingException"
        regions.must(A, "TransactWriteItems", **REQUEST)


@pytest.mark.parametrize("failure", [Unavailable, OutcomeUnknown])
def test_a_silent_participant_may_have_the_token(failure):
    """The region is cut off for a moment, after another participant has found its item."""
    send = ClusterClient.call
    with three_regions(0, Layout(NEAR)) as regions:
        _, group = _do_once(regions, converts=True)

        def lose_steps(client, request, answered, *rest):
            if getattr(request, "step", None) is None or request.group != group:
                return send(client, request, answered, *rest)
            return answered(failure(request.id, "cut off"))

        with (
            mock.patch.object(JointRoutes, "is_worth_trying", return_value=False),
            mock.patch.object(ClusterClient, "call", lose_steps),
        ):
            _, refusal = regions.call(A, "TransactWriteItems", **REQUEST)
        assert error_code(refusal) == "ServiceUnavailable"
        regions.must(A, "TransactWriteItems", **REQUEST)
