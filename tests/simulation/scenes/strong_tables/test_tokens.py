"""A transaction over two tables is done once per token, though the clusters number the tables in another order."""

from unittest import mock

from router.routing.joint_routes import JointRoutes
from tests.simulation.clusters.clients import definition, key_of
from tests.simulation.scenes.strong_tables.conversions import NEAR
from tests.simulation.strong.installation import A, B, Layout, three_regions
from tests.support.clients.environment import error_code

TABLES = ("first", "second")


def _add(amount):
    update = {
        "Key": key_of("x"),
        "UpdateExpression": "ADD v :v",
        "ExpressionAttributeValues": {":v": {"N": str(amount)}},
    }
    actions = [{"Update": {"TableName": name, **update}} for name in TABLES]
    return {"TransactItems": actions, "ClientRequestToken": "once"}


def test_a_token_is_found_where_the_anchor_was():
    with three_regions(0, Layout(NEAR)) as regions:
        for name in TABLES:
            regions.create(A, definition(name, 1, has_indexes=False))
        regions.must(A, "TransactWriteItems", **_add(1))
        for name in reversed(TABLES):
            regions.make_strong(name, A)
        tables = regions.stretch.view.tables
        assert tables["second"].table_id < tables["first"].table_id
        for is_joint in (True, False):
            with mock.patch.object(JointRoutes, "is_worth_trying", return_value=is_joint):
                regions.must(B, "TransactWriteItems", **_add(1))
                _, refusal = regions.call(B, "TransactWriteItems", **_add(2))
            assert error_code(refusal) == "IdempotentParameterMismatchException"
        for name in TABLES:
            got = regions.must(B, "GetItem", TableName=name, Key=key_of("x"), ConsistentRead=True)
            assert got["Item"]["v"] == {"N": "1"}
