"""The byte budget for large answers: which requests wait, which proceed, and what clients get meanwhile."""

import pytest

from datamodel.items.local_indexes import LocalIndex
from proto.wire.answer_sizes import SMALL_ANSWER_BYTES
from proto.wire.messages import GetEach, Query, Write
from router.admission.answer_budget import ASKED_BYTES_MAX, SHARED_BYTES, AnswerBudget, ByteBudget
from router.context import RequestContext
from runtime.time_bounds import WAIT_S_MAX
from tests.unit.router.harness import Harness, table, thing

MB = 1 << 20


class World:
    """A clock, and what is to be called later."""

    def __init__(self):
        self.time = 0.0
        self.later = []

    def now(self):
        return self.time

    def call_later(self, delay_s, function):
        self.later.append((self.time + delay_s, function))

    def pass_by(self, seconds):
        self.time += seconds
        due = [function for at, function in self.later if at <= self.time]
        self.later = [each for each in self.later if each[0] > self.time]
        for function in due:
            function()


class Taker(RequestContext):
    """A client that takes its replies when the test says so."""

    untaken = 0

    def untaken_bytes(self):
        return self.untaken


def test_smaller_requests_go_first_and_the_budget_is_never_exceeded():
    world, gone = World(), []
    budget = ByteBudget(world.now, world.call_later, 10)

    def wait(name, size):
        budget.wait(size, 100.0, lambda has_room: gone.append((name, has_room)))

    for name, size in (("a", 8), ("large", 9), ("b", 3), ("c", 3), ("d", 3), ("e", 3)):
        wait(name, size)
    assert gone == [("a", True)]
    budget.leave(8)
    world.pass_by(1)
    assert gone[1:] == [("b", True), ("c", True), ("d", True)]
    assert (budget.free, budget.waiting) == (1, 2)
    budget.leave(9)
    world.pass_by(1)
    assert gone[4:] == [("e", True)]
    budget.leave(3)
    world.pass_by(1)
    assert gone[5:] == [("large", True)]
    budget.leave(9)
    world.pass_by(1)
    assert not world.later, "nobody looks when nobody waits"


def test_more_than_there_is_goes_alone_and_nobody_waits_for_ever():
    world, gone = World(), []
    budget = ByteBudget(world.now, world.call_later, 10)
    budget.wait(50, 1.0, gone.append)
    budget.wait(1, 1.0, gone.append)
    assert (gone, budget.take(1, 5)) == ([True], 0)
    world.pass_by(1.1)
    assert gone == [True, False]
    budget.leave(50)
    assert (budget.take(1, 50), budget.take(3, 3), budget.take(6, 6)) == (2, 3, 0)


def test_a_client_that_does_not_read_has_its_share_of_the_budget():
    world, gone, taker = World(), [], Taker(b"")
    budget = AnswerBudget(world.now, world.call_later, 20 * MB)
    assert budget.free == ASKED_BYTES_MAX
    assert [budget.share(n) for n in (0, 15, 10_000)] == [SHARED_BYTES, MB, SMALL_ANSWER_BYTES]
    taker.untaken = 19 * MB
    budget.replied(taker)
    assert (budget.free, budget.share(0)) == (MB, SMALL_ANSWER_BYTES)
    budget.wait(2 * MB, 100.0, gone.append)
    world.pass_by(1)
    assert not gone
    taker.untaken = 18 * MB
    world.pass_by(1)
    assert gone == [True]
    taker.untaken = 0
    budget.leave(2 * MB)
    world.pass_by(1)
    assert (budget.free, budget.share(0), world.later) == (ASKED_BYTES_MAX, SHARED_BYTES, [])


# --- what clients get ---


PAD = {"S": "x" * 30_000}


@pytest.fixture
def busy():
    """A router with so much to do that an answer may only be small; its table has 12 items of 30 KB."""
    harness = Harness().add_table(table(sort="N"))
    for number in range(12):
        request = {"TableName": "Things", "Item": thing("a", number, pad=PAD)}
        assert harness.request("PutItem", request)[0] == 200
    harness.storage.in_flight = 10_000
    harness.storage.requests.clear()
    harness.replies.clear()
    return harness


def large(harness):
    item = thing("big", 1, pad={"S": "y" * 100_000})
    assert harness.request("PutItem", {"TableName": "Things", "Item": item})[0] == 200
    harness.storage.requests.clear()
    harness.replies.clear()
    return item


def test_a_large_item_is_requested_again_when_the_budget_allows(busy):
    item = large(busy)
    request = {"TableName": "Things", "Key": thing("big", 1)}
    assert busy.request("GetItem", request) == (200, {"Item": item})
    assert [r.answer_max for r in busy.storage.requests] == [SMALL_ANSWER_BYTES, 0]
    assert busy.services.answers.free == ASKED_BYTES_MAX


@pytest.mark.parametrize("forward", [True, False])
@pytest.mark.parametrize("limit", [None, 7])
def test_a_page_that_was_cut_short_is_read_again_at_one_moment(busy, forward, limit):
    request = {
        "TableName": "Things",
        "KeyConditionExpression": "pk = :a",
        "ExpressionAttributeValues": {":a": {"S": "a"}},
        "ScanIndexForward": forward,
        "ReturnConsumedCapacity": "TOTAL",
        **({"Limit": limit} if limit else {}),
    }
    status, answer = busy.request_on_loop("Query", request)
    asked = [r for r in busy.storage.requests if isinstance(r, Query)]
    assert (status, [r.answer_max for r in asked]) == (200, [SMALL_ANSWER_BYTES, 0])
    assert len({(r.start, r.end, r.limit) for r in asked}) == 1
    busy.storage.in_flight = 0
    assert busy.request_on_loop("Query", request) == (200, answer)
    assert len(busy.storage.requests) == 3
    assert answer["Count"] == answer["ScannedCount"] == (limit or 12)


@pytest.mark.parametrize(
    ("operation", "members", "pieces"),
    [
        ("Scan", {}, 2),
        ("Scan", {"Select": "COUNT"}, 1),
        ("Scan", {"IndexName": "keys"}, 1),
        ("Scan", {"FilterExpression": "size(w) > :n"}, 2),
        ("Scan", {"ProjectionExpression": "w"}, 2),
        ("Query", {"IndexName": "keys", "Select": "ALL_ATTRIBUTES"}, 2),
    ],
)
def test_pages_of_a_table_with_a_local_index_are_read_again_too(operation, members, pieces):
    harness = Harness()
    harness.add_table(table(sort="N", local_indexes=(LocalIndex("keys", "n", "N", "KEYS_ONLY"),)))
    for number in range(8):
        item = thing("a", number, n={"N": str(-number)}, w=PAD)
        assert harness.request("PutItem", {"TableName": "Things", "Item": item})[0] == 200
    request = {"TableName": "Things", "ReturnConsumedCapacity": "INDEXES", **members}
    if operation == "Query":
        request["KeyConditionExpression"] = "pk = :a"
        request["ExpressionAttributeValues"] = {":a": {"S": "a"}}
    elif "FilterExpression" in members:
        request["ExpressionAttributeValues"] = {":n": {"N": "5"}}
    whole = harness.request(operation, request)
    assert (whole[0], whole[1]["ScannedCount"]) == (200, 8)
    harness.storage.requests.clear()
    harness.storage.in_flight = 10_000
    assert harness.request(operation, request) == whole
    assert len(harness.storage.requests) == pieces


def test_a_batch_gets_what_fits_the_budget(busy):
    keys = [thing("a", number) for number in range(12)]
    request = {"RequestItems": {"Things": {"Keys": keys}}}
    status, answer = busy.request("BatchGetItem", request)
    assert (status, len(answer["Responses"]["Things"]), answer["UnprocessedKeys"]) == (200, 12, {})
    asked = [r for r in busy.storage.requests if isinstance(r, GetEach)]
    assert [(len(r.keys), r.answer_max) for r in asked] == [(12, SMALL_ANSWER_BYTES), (11, 0)]
    # Others have it all: what was found is told, the rest is the client's to ask for.
    taken = busy.services.answers
    taken.wait(ASKED_BYTES_MAX, 1e9, lambda _: None)
    status, answer = busy.request("BatchGetItem", request)
    assert (status, answer["Responses"]["Things"]) == (200, [thing("a", 0, pad=PAD)])
    assert answer["UnprocessedKeys"]["Things"]["Keys"] == keys[1:]


def test_a_batch_with_nothing_to_show_waits(busy):
    item = large(busy)
    world, answers = World(), busy.services.answers
    answers._call_later = world.call_later
    answers.wait(ASKED_BYTES_MAX, 1e9, lambda _: None)
    keys = [thing("big", 1), thing("a", 1)]
    busy.start("BatchGetItem", {"RequestItems": {"Things": {"Keys": keys}}})
    assert not busy.replies
    answers.leave(ASKED_BYTES_MAX)
    world.pass_by(1)
    ((status, answer),) = busy.replies
    assert (status, answer["Responses"]["Things"][0]) == (200, item)


def test_waiting_has_an_end(busy):
    large(busy)
    world, answers = World(), busy.services.answers
    answers._call_later = world.call_later
    answers.wait(ASKED_BYTES_MAX, 1e9, lambda _: None)
    busy.start("GetItem", {"TableName": "Things", "Key": thing("big", 1)})
    busy.time += WAIT_S_MAX - 0.1
    world.pass_by(1)
    assert not busy.replies
    busy.time += 0.2
    world.pass_by(1)
    ((status, answer),) = busy.replies
    assert (status, answer["__type"].rpartition("#")[2]) == (400, "ThrottlingException")


def test_a_transaction_of_large_items_reads_them_within_the_budget(busy):
    gets = [{"Get": {"TableName": "Things", "Key": thing("a", n)}} for n in range(3)]
    status, answer = busy.request("TransactGetItems", {"TransactItems": gets})
    assert status == 200
    assert [r["Item"]["sk"]["N"] for r in answer["Responses"]] == ["0", "1", "2"]
    assert [r.size_max for r in busy.storage.requests] == [SMALL_ANSWER_BYTES, 4 * MB]


def test_large_writes_are_sent_a_few_at_a_time(busy):
    world, writes = World(), busy.services.writes
    writes._call_later = world.call_later
    writes.wait(writes.free, 1e9, lambda _: None)
    large_item = thing("b", 1, pad={"S": "z" * 50_000})
    busy.start("PutItem", {"TableName": "Things", "Item": large_item})
    puts = [{"PutRequest": {"Item": thing("c", n, pad=PAD)}} for n in range(2)]
    busy.start("BatchWriteItem", {"RequestItems": {"Things": puts}})
    assert not busy.replies
    assert busy.request("PutItem", {"TableName": "Things", "Item": thing("small", 1)})[0] == 200
    assert sum(isinstance(r, Write) for r in busy.storage.requests) == 1
    busy.replies.clear()
    writes.leave(4 * MB)
    world.pass_by(1)
    assert [status for status, _ in busy.replies] == [200, 200]
    assert not writes.waiting
