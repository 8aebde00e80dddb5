"""A token names one request while its tables move between a region's cluster and the stretch cluster."""

from unittest import mock

from router.routing.joint_routes import JointRoutes
from router.transactions import token_lookup
from tests.simulation.clusters.clients import definition, key_of
from tests.simulation.scenes.strong_tables.conversions import NEAR
from tests.simulation.strong.installation import A, B, Layout, three_regions
from tests.support.clients.environment import error_code

TABLES = ("first", "second")


def _add(amount, item="x", token="once"):
    update = {
        "Key": key_of(item),
        "UpdateExpression": "ADD v :v",
        "ExpressionAttributeValues": {":v": {"N": str(amount)}},
    }
    actions = [{"Update": {"TableName": name, **update}} for name in TABLES]
    return {"TransactItems": actions, "ClientRequestToken": token}


def test_a_token_holds_during_and_after_conversions_in_both_directions():
    def code(**request):
        status, body = regions.call(A, "TransactWriteItems", **_add(1, **request))
        return "" if status == 200 else error_code(body)

    with three_regions(0, Layout(NEAR)) as regions:
        for name in TABLES:
            regions.create(A, definition(name, 1, has_indexes=False))
        for token, convert in (("in", regions.make_strong), ("out", regions.make_regional)):
            assert code(token=token) == ""
            convert("first", A)
            assert (code(token=token), code(token="new")) == ("", "ValidationException")
            convert("second", A)
            assert code(token=token) == ""
            assert code(token=token, item="y") == "IdempotentParameterMismatchException"
        for name in TABLES:
            items = regions.must(A, "Scan", TableName=name, ConsistentRead=True)["Items"]
            assert items == [key_of("x") | {"v": {"N": "2"}}]
        for node in regions.stretch.nodes:
            node.end(machine=False)
        assert code(token="alone") == "ServiceUnavailable"
        with mock.patch.object(token_lookup, "BOTH_CLUSTERS_S", 0.5):
            assert code(token="alone") == ""


def test_a_token_is_found_where_the_primary_was():
    """The clusters number the tables in another order, and another region cannot ask the token's partition."""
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
