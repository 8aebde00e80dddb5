"""A provisioned table is loaded on demand, and gets its capacity at the copy's end or at the switch."""

from contextlib import ExitStack, closing

import pytest

from cli.client.endpoints import Endpoint, Refused
from cli.copying.capacity import TAG
from cli.main import main
from quorate.testing import local
from tests.cluster.moving.commands import Command

ITEMS = 200


def units(read, write):
    return {"ProvisionedThroughput": {"ReadCapacityUnits": read, "WriteCapacityUnits": write}}


DEFINITION = {
    "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
    "AttributeDefinitions": [{"AttributeName": it, "AttributeType": "S"} for it in ("pk", "g")],
}
INDEX = {
    "IndexName": "by-g",
    "KeySchema": [{"AttributeName": "g", "KeyType": "HASH"}],
    "Projection": {"ProjectionType": "ALL"},
}
ON_DEMAND = DEFINITION | {"BillingMode": "PAY_PER_REQUEST", "GlobalSecondaryIndexes": [INDEX]}
PROVISIONED = [(4000, 2), (7, 3)], ["team"]
UNPROVISIONED = [(0, 0), (0, 0)], ["team"]
WAITING = [(0, 0), (0, 0)], [TAG, "team"]


class Sides:
    def __init__(self, old, new, name):
        self.old, self.new, self.name = old.client(), new.client(), name
        self.words = ["--from", old.endpoint, "--to", new.endpoint, f"orders={name}"]

    def copy(self, *words):
        return main(["copy", *words, *self.words])

    def found(self):
        """Return the units of the target and of its index, and the keys of its tags."""
        table = self.new.describe_table(TableName=self.name)["Table"]
        parts = [
            each["ProvisionedThroughput"] for each in (table, *table["GlobalSecondaryIndexes"])
        ]
        tags = self.new.list_tags_of_resource(ResourceArn=table["TableArn"])["Tags"]
        return (
            [(each["ReadCapacityUnits"], each["WriteCapacityUnits"]) for each in parts],
            sorted(each["Key"] for each in tags),
        )


@pytest.fixture(scope="module")
def servers():
    with local() as old, local("--mode-interval=86400") as new:
        old.client().create_table(
            TableName="orders",
            GlobalSecondaryIndexes=[INDEX | units(7, 3)],
            Tags=[{"Key": "team", "Value": "shop"}],
            **DEFINITION | units(4000, 2),
        )
        for number in range(ITEMS):
            old.client().put_item(TableName="orders", Item={"pk": {"S": str(number)}})
        yield old, new


@pytest.fixture
def sides(servers, request):
    return Sides(*servers, "".join(filter(str.isalnum, request.node.name)))


def before(monkeypatch, operation, action):
    """Call `action` with each request of an operation that the commands of this process send."""
    call = Endpoint.call

    def calling(endpoint, name, request, *rest, **options):
        if name == operation:
            action(request)
        return call(endpoint, name, request, *rest, **options)

    monkeypatch.setattr(Endpoint, "call", calling)


def interrupt(_request):
    raise KeyboardInterrupt


def deny(_request):
    raise Refused("the target", "that", "AccessDeniedException", "not allowed")


def test_a_copy_is_written_on_demand_and_ends_with_the_capacity(sides, monkeypatch):
    seen = []
    before(monkeypatch, "BatchWriteItem", lambda _: seen.append(sides.found()))
    assert sides.copy() == 0
    assert seen
    assert all(each == WAITING for each in seen)
    assert sides.found() == PROVISIONED


@pytest.mark.parametrize("operation", ["BatchWriteItem", "UpdateTable", "UntagResource"])
def test_the_next_run_finishes_an_interrupted_one(sides, monkeypatch, operation):
    with monkeypatch.context() as patch:
        before(patch, operation, interrupt)
        assert sides.copy() == 130
    assert TAG in sides.found()[1]
    assert sides.copy("--into-existing") == 0
    assert sides.found() == PROVISIONED


def test_a_refused_capacity_is_named_and_can_be_given_later(sides, monkeypatch, capsys):
    with monkeypatch.context() as patch:
        before(patch, "UpdateTable", deny)
        assert sides.copy() == 4
    assert "not copied: its provisioned capacity" in capsys.readouterr().out
    assert sides.copy("--into-existing", "--no-items", "--leave-out", "capacity") == 0
    assert sides.found() == WAITING
    assert sides.copy("--into-existing", "--no-items") == 0
    assert sides.found() == PROVISIONED


@pytest.mark.parametrize("words", [["--on-demand"], ["--leave-out", "capacity"], None])
def test_a_table_that_its_owner_wants_on_demand_stays_so(sides, words):
    if words is None:
        sides.new.create_table(TableName=sides.name, **ON_DEMAND)
    else:
        assert sides.copy(*words) == 0
    assert sides.copy("--into-existing") == 0
    assert sides.found() == UNPROVISIONED


@pytest.mark.parametrize("is_refused", [True, False])
def test_a_target_that_takes_no_tag_gets_the_capacity_at_once(sides, monkeypatch, is_refused):
    def without_the_tag(request):
        kept = [each for each in request["Tags"] if each["Key"] != TAG]
        if is_refused and kept != request["Tags"]:
            deny(request)
        request["Tags"] = kept

    before(monkeypatch, "CreateTable", without_the_tag)
    before(monkeypatch, "BatchWriteItem", interrupt)
    assert sides.copy() == 130
    assert sides.found() == PROVISIONED


def test_a_follower_is_on_demand_until_the_switch_also_after_a_crash(sides):
    with ExitStack() as stack:

        def start(*words):
            return stack.enter_context(closing(Command([*words, *sides.words])))

        (follower := start("copy", "--follow", "--enable-stream", "--lease=2")).await_text(
            "ready for"
        )
        follower.process.kill()
        words = "switch", "--writers-stopped", "--watch=0", "--quiet-for=0", "--ignore-unanswered"
        assert start(*words, "--dry-run").exit_code() == 0
        assert sides.found() == WAITING
        assert start(*words, "--no-follow").exit_code() == 0
    assert sides.found() == PROVISIONED
    assert sides.new.scan(TableName=sides.name, Select="COUNT")["Count"] == ITEMS
