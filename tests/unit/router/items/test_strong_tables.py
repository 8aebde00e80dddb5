"""Requests on tables of two clusters whose table ids and groups are the same, and on a table that is converted."""

from dataclasses import replace

import pytest

from catalog.stretch import Member, StrongTable
from datamodel.errors import AccessDeniedError
from proto.wire.messages import Write, WrongPartition
from router.routing import partition_map
from router.routing.clusters import Cluster
from router.transactions.write_coordinator import ATTEMPTS_MAX
from runtime.cluster.catalog import CatalogUnavailable
from runtime.cluster.pending_request import WrongPartitionInDoubt
from tests.support.partition import Partitions
from tests.unit.router.harness import VALIDATION, FakeCatalog, Harness, partitions, table, thing

HERE, THERE = "us-east-1", "us-east-2"
STRONG = StrongTable("id", (Member(HERE, "ACTIVE"), Member(THERE, "ACTIVE")), "STRONG")
REPLICA = replace(table(table_id=310), strong=replace(STRONG, region=HERE))
KEYS = [thing(name) for name in "abcdef"]
ADD = {"UpdateExpression": "ADD n :one", "ExpressionAttributeValues": {":one": {"N": "1"}}}
UNAVAILABLE = (503, "ServiceUnavailable")


@pytest.fixture(autouse=True)
def no_pauses(monkeypatch):
    monkeypatch.setattr(partition_map, "RETRY_INTERVAL_S", 0.0)


class Stretched(Harness):
    """A router with a stretch cluster, in which `Things` has the id 300."""

    def __init__(self):
        self.far, self.far_catalog = Partitions(), FakeCatalog()
        super().__init__(stretch=Cluster(self.far, self.far_catalog))
        self.stored = replace(table(), strong=STRONG)
        self.far.serve(rows := partitions(300, 2))
        self.far_catalog.change([self.stored, *rows])

    def set_stretch_row(self, **strong):
        changed = replace(self.stored.strong, **strong)
        self.stored = replace(self.stored, strong=changed, version=self.stored.version + 1)
        self.far_catalog.change([self.stored])


@pytest.fixture
def both():
    """The strong table `Things`, and the regional table `Others` with the same id and groups."""
    router = Stretched()
    router.catalog.change([REPLICA])
    return router.add_table(table("Others"), 2)


def entering(source_id=310):
    """Return a router whose table is copied already. It learns of the commit point when it asks."""
    router = Stretched()
    strong = replace(STRONG, region=HERE, home=HERE, phase="ENTERING")
    router.add_table(replace(table(table_id=source_id), strong=strong), 2)
    router.put(*KEYS)  # in the stretch cluster
    router.set_stretch_row(phase="ENTERING")
    router.put(*KEYS)
    router.far_catalog.hidden = [replace(router.stored, strong=STRONG, version=9)]
    return router


def fence(storage, after=0, kind=WrongPartition):
    """Refuse all requests behind the next so many, but for the steps that end transactions."""
    first = len(storage.requests) + after

    def refuse(request):
        is_ending = isinstance(request, Write) and not request.actions
        if len(storage.requests) > first and not is_ending:
            return kind(request.id, request.group)
        return None

    storage.intercept = refuse


def updates(*keys, name="Things"):
    return [{"Update": {"TableName": name, "Key": key, **ADD}} for key in keys]


def gets(*keys, name="Things"):
    return [{"Get": {"TableName": name, "Key": key}} for key in keys]


def puts(*items):
    return [{"PutRequest": {"Item": item}} for item in items]


def counts(router):
    items = router.ok("Scan", ConsistentRead=True)["Items"]
    return sorted(int(item["n"]["N"]) for item in items if "n" in item)


def test_batches_keep_the_same_key_of_two_clusters_apart(both):
    items = {name: thing("a", of={"S": name}) for name in ("Things", "Others")}
    both.ok("BatchWriteItem", RequestItems={name: puts(item) for name, item in items.items()})
    assert len(both.far.requests) == len(both.storage.requests) == 1
    found = both.ok("BatchGetItem", RequestItems={name: {"Keys": [thing("a")]} for name in items})
    assert found["Responses"] == {name: [item] for name, item in items.items()}
    statements = [{"Statement": f"SELECT * FROM {name} WHERE pk = 'a'"} for name in items]
    found = both.ok("BatchExecuteStatement", Statements=statements)
    assert [each["Item"] for each in found["Responses"]] == list(items.values())


def test_a_strong_table_is_metered_as_this_regions_table(both):
    both.put(thing("a"))
    mine, other = (both.tables.get(name).usage.writes for name in ("Things", "Others"))
    assert (mine.table_id, mine.used, other.table_id, other.used) == (310, 1, 300, 0)


def transactions(other):
    selects = [f"SELECT * FROM {name} WHERE pk = '{name}'" for name in ("Things", other)]
    inserts = [f"INSERT INTO {name} VALUE {{'pk': '{name}'}}" for name in ("Things", other)]
    return [
        ("TransactWriteItems", {"TransactItems": updates(KEYS[0]) + updates(KEYS[0], name=other)}),
        ("TransactGetItems", {"TransactItems": gets(KEYS[0]) + gets(KEYS[0], name=other)}),
        *(
            ("ExecuteTransaction", {"TransactStatements": [{"Statement": it} for it in each]})
            for each in (selects, inserts)
        ),
    ]


@pytest.mark.parametrize(("operation", "members"), transactions("Others"))
def test_a_transaction_over_both_kinds_is_refused(both, operation, members):
    *code, message = both.error(operation, **members)
    assert (tuple(code), both.far.requests, both.storage.requests) == (VALIDATION, [], [])
    assert message.endswith("STRONG and other tables: Things is one, and Others is not")


@pytest.mark.parametrize("look_ups_max", [0, 2])
def test_a_mix_is_not_called_invalid_if_its_look_ups_fail(both, monkeypatch, look_ups_max):
    monkeypatch.setattr(partition_map, "LOOK_UPS_MAX", look_ups_max)
    both.catalog.failure = CatalogUnavailable("away")
    for operation, members in transactions("Others"):
        assert both.error(operation, **members)[:2] == UNAVAILABLE


def test_the_limits_of_aws_refuse_transactions_on_strong_tables_only(both):
    both.ok("TransactWriteItems", TransactItems=updates(*KEYS))
    both.services.has_aws_strong_limits = True
    for operation, actions in (("TransactWriteItems", updates), ("TransactGetItems", gets)):
        refusal = both.error(operation, TransactItems=actions(*KEYS))
        assert refusal[2].startswith("Transactions are not supported")
        both.ok(operation, TransactItems=actions(*KEYS, name="Others"))
    assert counts(both) == [1] * len(KEYS)


def test_a_router_without_the_flag_serves_nothing_from_the_partitions_left_behind():
    router = Harness().add_table(REPLICA)
    *code, message = router.error("GetItem", Key=KEYS[0])
    assert (tuple(code), router.storage.requests) == (UNAVAILABLE, [])
    assert "without --stretch-catalog" in message


@pytest.mark.parametrize(("operation", "members"), [("Scan", {}), transactions("Things")[-1]])
def test_only_those_who_may_use_a_table_learn_why_it_is_unavailable(operation, members):
    def deny(*_):
        raise AccessDeniedError("denied")

    router = Harness().add_table(REPLICA)
    router.services.authorise = deny
    assert router.error(operation, **members)[1] == "AccessDeniedException"


def test_a_stretch_cluster_that_lacks_the_table_or_is_silent_is_named(both):
    both.set_stretch_row(global_id="of a namesake")
    assert both.error("Scan")[:2] == UNAVAILABLE
    assert "does not have it" in both.error("Scan")[2]
    both.far_catalog.failure, both.far_catalog.is_current = CatalogUnavailable("away"), False
    assert "does not answer" in both.error("Scan")[2]
    assert both.far.requests == []


def test_an_ended_table_is_gone_in_all_regions_but_its_target(both):
    both.set_stretch_row(phase="ENDED", home=HERE)
    assert both.error("Scan")[:2] == UNAVAILABLE
    both.set_stretch_row(home=THERE)
    assert both.error("Scan")[1] == "ResourceNotFoundException"


def test_a_strong_table_follows_a_split_while_the_regions_catalog_is_away(both):
    both.catalog.failure = CatalogUnavailable("away")
    both.far_catalog.gone, both.far_catalog.hidden = partitions(300, 2), partitions(300, 1, 7)
    both.far.replicas.clear()
    both.far.serve(both.far_catalog.hidden)
    both.put(KEYS[0])


WRITES = [
    ("UpdateItem", {"Key": KEYS[0], **ADD}, [1]),
    ("ExecuteStatement", {"Statement": "INSERT INTO Things VALUE {'pk': 'z', 'n': 1}"}, [1]),
    ("BatchWriteItem", {"RequestItems": {"Things": puts(thing("a", n={"N": "1"}))}}, [1]),
    ("TransactWriteItems", {"TransactItems": updates(KEYS[0])}, [1]),
]


@pytest.mark.parametrize(
    ("operation", "members", "expected"),
    [*WRITES, ("TransactWriteItems", {"TransactItems": updates(*KEYS)}, [1] * len(KEYS))],
)
def test_a_write_that_was_refused_goes_on_in_the_other_cluster(operation, members, expected):
    router = entering()
    fence(router.storage)
    router.ok(operation, **members)
    assert router.tables.get("Things").cluster is router.services.stretch
    assert counts(router) == expected


@pytest.mark.parametrize("source_id", [300, 310])
@pytest.mark.parametrize(("operation", "members"), [each[:2] for each in WRITES])
def test_a_write_in_doubt_is_not_sent_to_the_other_cluster(operation, members, source_id):
    """The doubt outlasts a later refusal that is plain."""
    router = entering(source_id)
    committed, router.far_catalog.hidden = router.far_catalog.hidden, []

    def refuse_again(number):
        router.far_catalog.hidden = committed
        return WrongPartition(number, 1)

    router.storage.weather = [lambda number: WrongPartitionInDoubt(number, 1), refuse_again]
    router.far.requests.clear()
    assert router.error(operation, **members)[0] == 500
    assert router.far.requests == []


def test_a_write_in_doubt_is_not_repeated_after_a_way_there_and_back():
    router = Harness().add_table()
    router.catalog.hidden = [replace(table(version=9), former_global_ids=("id",))]
    router.storage.weather = [lambda number: WrongPartitionInDoubt(number, 1)]
    assert router.error("UpdateItem", Key=KEYS[0], **ADD)[0] == 500
    assert len(router.storage.requests) == 1


def test_a_transaction_waits_at_a_fence_for_more_than_its_usual_attempts():
    router = entering()
    router.far_catalog.hidden = []
    router.storage.weather = [lambda number: WrongPartition(number, 1)] * 2 * ATTEMPTS_MAX
    router.ok("TransactWriteItems", TransactItems=updates(KEYS[0]))
    assert counts(router) == [1]


@pytest.mark.parametrize("source_id", [300, 310])
def test_reads_that_are_half_done_at_the_fence_return_each_item_once(source_id):
    reads = {
        "Scan": ({}, lambda found: found["Items"]),
        "BatchGetItem": (
            {"RequestItems": {"Things": {"Keys": KEYS}}},
            lambda found: found["Responses"]["Things"],
        ),
        "TransactGetItems": (
            {"TransactItems": gets(*KEYS)},
            lambda found: [each["Item"] for each in found["Responses"]],
        ),
    }
    for operation, (members, items_of) in reads.items():
        router = entering(source_id)
        fence(router.storage, after=1)
        items = items_of(router.ok(operation, **members))
        assert sorted(items, key=str) == KEYS
        assert router.tables.get("Things").cluster is router.services.stretch


def test_keys_and_tokens_of_pages_outlast_a_conversion():
    router = entering()
    select = {"Statement": "SELECT * FROM Things"}
    scanned = router.ok("Scan", Limit=2)
    selected = router.ok("ExecuteStatement", **select, Limit=2)
    fence(router.storage)
    rest = router.ok("Scan", ExclusiveStartKey=scanned["LastEvaluatedKey"])
    assert sorted(scanned["Items"] + rest["Items"], key=str) == KEYS
    rest = router.ok("ExecuteStatement", **select, NextToken=selected["NextToken"])
    assert sorted(selected["Items"] + rest["Items"], key=str) == KEYS


def test_a_batch_gets_new_ids_in_the_other_cluster(monkeypatch):
    """After a split its parts share an id, and the other cluster may have them in one partition."""
    router = entering()
    fence(router.storage)
    ids = (b"far-%012d" % number for number in range(100))
    monkeypatch.setattr(router.far, "next_request_id", lambda: next(ids))
    router.far.requests.clear()
    assert router.ok("BatchWriteItem", RequestItems={"Things": puts(*KEYS)}) == {
        "UnprocessedItems": {}
    }
    sent = [each.request_id for each in router.far.requests if isinstance(each, Write)]
    assert sent
    assert all(each.startswith(b"far-") for each in sent)
