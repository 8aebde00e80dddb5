"""A client sends a token again: it names one request, whatever its items are and whatever becomes of its tables."""

from unittest import mock

import pytest

from admin.control.splits.split_jobs import leave_split
from catalog.rows import CATALOG_GROUP
from catalog.tables.system_tables import TOKENS_TABLE
from proto.wire.messages import Unavailable
from proto.wire.transaction_messages import COMMIT
from router.routing.joint_routes import JointRoutes
from router.transactions.token_lookup import TokenLookup
from storagenode.engines.engine import TOKENS
from storagenode.replicas.load import SAMPLES_MIN
from storagenode.workers.abandoned_transactions.resolver import TransactionResolver
from tests.simulation.clusters import processes
from tests.simulation.clusters.mutations.transactions import TRANSACTION_MUTATIONS
from tests.simulation.patching import mutated, no, nothing
from tests.simulation.scenes.calm import calm_cluster
from tests.simulation.scenes.counters import CREATE, Counters, Json, addition, place
from tests.support.clients.environment import error_code

MISMATCH = "IdempotentParameterMismatchException"
INDEX = {
    "IndexName": "by_note",
    "KeySchema": [{"AttributeName": "note", "KeyType": "HASH"}],
    "Projection": {"ProjectionType": "ALL"},
}


class Shop:
    """Transactions that put an entry into the table `counters`, and charge an account in a younger table."""

    def __init__(self, counters: Counters, operation: str = "TransactWriteItems") -> None:
        self.counters, self.operation = counters, operation
        self.view = counters.router.product.catalog.view
        self.create("accounts")
        self._account = {"TableName": "accounts", "Key": {"pk": {"S": "a"}}}
        counters.call(
            "PutItem", {"TableName": "accounts", "Item": {"pk": {"S": "a"}, "n": {"N": "0"}}}
        )
        counters.bring_tokens_together()

    def create(self, name: str) -> None:
        self.counters.call("CreateTable", CREATE | {"TableName": name})
        self.counters.wait(lambda: self.view.tables[name].status == "ACTIVE")
        self.counters.world.run(self.counters.world.now + 1.0)
        self.counters.call("Scan", {"TableName": name, "ConsistentRead": True})  # finds the leaders

    def delete(self, name: str) -> None:
        self.counters.call("DeleteTable", {"TableName": name})
        self.counters.wait(lambda: name not in self.view.tables)

    def add_index(self) -> None:
        """Add an index that no entry fits."""
        change = {
            "TableName": "counters",
            "AttributeDefinitions": [{"AttributeName": "note", "AttributeType": "N"}],
            "GlobalSecondaryIndexUpdates": [{"Create": INDEX}],
        }
        assert self.counters.call("UpdateTable", change)[0] == 200

    def begin(self, token: str, entry: str) -> list[tuple[int, Json]]:
        members: Json = {"ClientRequestToken": token, "ReturnConsumedCapacity": "TOTAL"}
        if self.operation == "ExecuteTransaction":
            members["TransactStatements"] = [
                {"Statement": f"INSERT INTO counters VALUE {{'pk': '{entry}', 'note': 'text'}}"},
                {"Statement": "UPDATE accounts SET n = n + 1 WHERE pk = 'a'"},
            ]
        else:
            put = {"TableName": "counters", "Item": {"pk": {"S": entry}, "note": {"S": "text"}}}
            members["TransactItems"] = [{"Put": put}, {"Update": addition("a") | self._account}]
        return self.counters.begin(self.operation, members)

    def code(self, replies: list[tuple[int, Json]]) -> str:
        self.counters.wait(lambda: replies)
        return "" if replies[0][0] == 200 else error_code(replies[0][1])

    def buy(self, token: str, entry: str = "entry") -> str:
        """Return the error's code; nothing for a success."""
        return self.code(self.begin(token, entry))

    def charged(self) -> int:
        _, got = self.counters.call("GetItem", self._account | {"ConsistentRead": True})
        return int(got["Item"]["n"]["N"])

    def token_partitions(self) -> list:
        return self.view.partitions(self.view.tables[TOKENS_TABLE].table_id).rows


def another_entry(shop: Shop) -> None:
    assert shop.buy("first", "one") == ""
    assert shop.buy("first", "two") == MISMATCH, "harm"


def other_entries_at_once(shop: Shop) -> None:
    begun = [shop.begin("at once", f"entry {number}") for number in range(6)]
    codes = [shop.code(replies) for replies in begun]
    assert codes.count("") <= 1, "harm"
    assert set(codes) <= {"", MISMATCH, "TransactionInProgressException"}
    if "" not in codes:  # they have stopped each other
        assert shop.buy("at once") == ""


def table_made_anew(shop: Shop) -> None:
    assert shop.buy("anew", "three") == ""
    charged = shop.charged()
    shop.delete("counters")
    without_table = shop.buy("anew", "three"), shop.buy("unused")
    shop.create("counters")
    assert (shop.buy("anew", "three"), shop.charged()) == ("", charged), "harm"
    is_statement = shop.operation == "ExecuteTransaction"
    assert without_table == (
        "",
        "TransactionCanceledException" if is_statement else "ResourceNotFoundException",
    )


def new_index(shop: Shop) -> None:
    assert shop.buy("index", "four") == ""
    shop.add_index()
    assert shop.buy("index", "four") == "", "harm"
    assert (shop.buy("index"), shop.buy("unused")) == (MISMATCH, "TransactionCanceledException")


SCENARIOS = (another_entry, other_entries_at_once, table_made_anew, new_index)


@pytest.mark.parametrize("operation", ["TransactWriteItems", "ExecuteTransaction"])
@pytest.mark.parametrize("has_intents", [False, True])
def test_a_token_names_one_request(counters, monkeypatch, operation, has_intents):
    shop = Shop(counters, operation)
    if has_intents:
        monkeypatch.setattr(JointRoutes, "is_worth_trying", no)
    for count, scenario in enumerate(SCENARIOS, 1):
        scenario(shop)
        assert shop.charged() == count


def test_each_scenario_notices_that_nobody_asks_the_token_partition(counters):
    shop = Shop(counters)
    unasked = TokenLookup, "start", lambda self, *_: self._then(None)
    with mutated((TRANSACTION_MUTATIONS["tokens have no partition"], unasked)):
        for scenario in SCENARIOS:
            with pytest.raises(AssertionError, match="harm"):
                scenario(shop)


def test_the_token_of_an_older_router_is_found_and_its_success_waits_for_all_parts(counters):
    shop = Shop(counters)
    with mutated(((JointRoutes, "is_worth_trying", no), (TransactionResolver, "look", nothing))):
        counters.takers[COMMIT] = nothing
        with mutated((TRANSACTION_MUTATIONS["tokens have no partition"],)):
            shop.begin("old", "entry")
            counters.wait(lambda: not counters.takers)
        shop.add_index()
        assert (shop.buy("old"), shop.charged()) == ("TransactionInProgressException", 0)
    counters.world.run(counters.world.now + 2.0)
    assert (shop.buy("old"), shop.charged()) == ("", 1)


def test_only_the_first_transaction_with_a_token_needs_the_catalog(counters):
    def without_catalog(request, answered, *rest):
        if request.group == CATALOG_GROUP:
            counters.client.call_later(0.5, lambda: answered(Unavailable(request.id, "silent")))
        else:
            send(request, answered, *rest)

    send = counters.client.call
    for token, status in (("first", 503), ("second", 200)):
        with mock.patch.object(counters.client, "call", without_catalog):
            assert counters.transact(ClientRequestToken=token)[0] == status
        assert counters.transact(ClientRequestToken=token)[0] == 200
    assert counters.values() == (3, 3)


def test_a_busy_token_partition_is_not_throttled_but_split_and_forgets_in_the_end(counters):
    def stored() -> list[int]:
        return [len(list(node.machine.engine.iterate(TOKENS, TOKENS + b"\xff"))) for node in nodes]

    shop, nodes, admin, tasks = (
        Shop(counters),
        counters.cluster.nodes,
        counters.cluster.admins[0],
        [],
    )
    (token_partition,) = shop.token_partitions()
    for node in nodes:
        load = node.replicas[token_partition.group].status.load
        load.write_mark.rate = load.write_mark.depth = 1
        load.write_mark.stop = load.writes + 1
    tokens = [str(number) for number in range(2 * SAMPLES_MIN)]
    assert {shop.buy(token) for token in tokens} == {""}
    job = leave_split(admin.product.catalog, token_partition, 0, reason="writes", by_load=True)
    admin.post(lambda: tasks.append(admin.loop.create_task(job)))
    while len(shop.token_partitions()) == 1:
        assert shop.buy(tokens.pop(), "other") == MISMATCH
        counters.world.run(counters.world.now + 0.05)
    assert {shop.buy(token, "other") for token in tokens[:20]} == {MISMATCH}
    for node in nodes:
        node.product.time_travel.resolver._generation_s = 1.0
        for group in node.replicas:
            node.product.time_travel.resolver._tokens.again(group)
    assert all(stored())
    counters.world.run(counters.world.now + 40.0)
    assert stored() == [0, 0, 0]
    assert shop.buy(tokens[0], "other") == ""


def test_tokens_spread_over_new_copysets_and_are_remembered(tmp_path, monkeypatch):
    def places(rows) -> set[frozenset[str]]:
        return {frozenset(each.node_id for each in row.replicas) for row in rows}

    def is_spread() -> bool:
        token_partitions = places(shop.token_partitions())
        return (
            len(token_partitions) == 2
            and len(frozenset().union(*token_partitions)) == 6
            and not shop.view.jobs
        )

    monkeypatch.setattr(processes, "TOKENS_KEPT_S", 600.0)
    with calm_cluster(tmp_path, 0.0005) as (world, cluster):
        shop = Shop(counters := Counters(world, cluster))
        tokens = [f"before {number}" for number in range(12)]
        assert {shop.buy(token) for token in tokens} == {""}
        for number in range(3):
            cluster.add_node(f"new{number}", f"az{number}")
        assert world.run(world.now + 120.0, is_spread)
        assert {shop.buy(token, "other") for token in tokens} == {MISMATCH}
        assert ({shop.buy(token) for token in tokens}, shop.charged()) == ({""}, len(tokens))

        (healthy,) = places([shop.view.group(counters.group(counters.low))])
        for node in [each for each in cluster.nodes if each.node_id not in healthy][:2]:
            node.end(machine=True)
        check = {
            "ConditionCheck": place(counters.low) | {"ConditionExpression": "attribute_exists(n)"}
        }
        statuses = {
            counters.call(
                "TransactWriteItems", {"TransactItems": [check], "ClientRequestToken": str(number)}
            )[0]
            for number in range(6)
        }
        assert statuses == {200, 503}
