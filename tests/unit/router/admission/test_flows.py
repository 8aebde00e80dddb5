"""Admission behind the real dispatcher, with handlers that answer only when the test says so."""

import json
from collections import Counter
from math import inf

import pytest

from datamodel.api.shapes import decode_request
from datamodel.items.key_encoding import encode_key
from router.admission import flows, queues
from router.admission.answer_budget import ByteBudget
from router.admission.flows import INITIAL_WINDOWS, TICK_S, Admission
from router.admission.targets import partition_of, table_references
from router.context import RequestContext
from router.dispatch import Dispatcher
from runtime.cluster.timeline import Cause, Wait
from runtime.time_bounds import DEADLINE_S, REQUEST_TIMEOUT_S
from tests.unit.router.harness import Harness, table, thing

SCANS = INITIAL_WINDOWS["Scan"]
THROTTLED = "ThrottlingException"


class Client(RequestContext):
    outcome = "waits"
    is_gone = False
    has_body = True

    def release_body(self):
        self.has_body = False

    def has_left(self):
        return self.is_gone

    def reply(self, status, body):
        self.outcome = "ok" if status == 200 else json.loads(body)["__type"].rpartition("#")[2]


class Router(Harness):
    late_s = 0.0

    def __init__(self):
        super().__init__()
        self.add_table(count=2).add_table(table("Quiet", table_id=301), first_group=5)
        self.timers, self.running = [], []
        services = self.services
        self.admission = Admission(
            services.now, self._call_later, self.tables, services.answers, self.metrics, 1 << 20
        )
        handlers = dict.fromkeys((*INITIAL_WINDOWS, "DescribeTable"), self._hold)
        self.dispatcher = Dispatcher(services, handlers, admission=self.admission)

    def _call_later(self, delay_s, run):
        self.timers.append((self.time + delay_s + self.late_s, run))

    def _hold(self, _request, call):
        call.context.outcome = "begun"
        self.running.append(call)

    def send(self, count=1, operation="Scan", remaining_s=None, **members):
        body = json.dumps({"TableName": "Things", **members}).encode()
        clients = [Client(b"R" * 52) for _ in range(count)]
        for client in clients:
            client.time_remaining_s = remaining_s
            self.dispatcher.dispatch(operation, body, client, client.reply)
        return clients

    def pass_time(self, seconds):
        until = self.time + seconds
        while self.timers and (timer := min(self.timers, key=lambda each: each[0]))[0] <= until:
            self.timers.remove(timer)
            self.time = timer[0]
            timer[1]()
        self.time = until

    def answer(self, place=0):
        self.running.pop(place).succeed(b"{}")
        self.pass_time(0)


@pytest.fixture
def router():
    """A router whose window for Scans of one table is full."""
    router = Router()
    assert outcomes(router.send(SCANS)) == {"begun": SCANS}
    return router


def outcomes(clients):
    return Counter(client.outcome for client in clients)


def test_workers_wait_in_order_and_then_get_a_whole_timeout(router):
    first, *others = router.send(256)
    router.pass_time(queues.WAIT_S_MAX - 2 * TICK_S)
    router.answer()
    assert (first.outcome, outcomes(others)) == ("begun", {"waits": 255})
    assert router.running[-1].deadline == router.time + REQUEST_TIMEOUT_S
    router.pass_time(5 * TICK_S)
    assert outcomes(others) == {THROTTLED: 255}
    assert len(router.running) == SCANS, "no handler has seen a refused request"
    assert not router.timers


def test_a_stopping_router_refuses_all_that_waits_at_once(router, monkeypatch):
    monkeypatch.setattr(flows, "REQUESTS_MAX", 300)
    held, queued, memory = router.send(500), router.send(300), []
    router.services.writes = ByteBudget(router.services.now, router._call_later, 1)
    router.services.writes.wait(1, inf, memory.append)
    router.services.writes.wait(1, inf, memory.append)
    assert (outcomes(held)["waits"] > 400, outcomes(queued), memory) == (
        True,
        {"waits": 300},
        [True],
    )

    router.dispatcher.refuse_waiting()
    router.services.writes.wait(1, inf, memory.append)
    assert outcomes(held + queued + router.send(200)) == {THROTTLED: 1000}
    assert memory == [True, False, False]
    assert len(router.running) == SCANS, "no handler has seen a refused request"


def test_a_request_that_arrives_during_a_stop_ends_with_those_in_flight(router):
    router.dispatcher.refuse_waiting()
    router.pass_time(3)
    router.answer()
    assert outcomes(router.send()) == {"begun": 1}
    assert router.running[-1].deadline == router.running[0].deadline


def test_a_window_that_empties_at_once_is_filled_in_several_turns(router):
    waiting = router.send(2 * SCANS)
    for call in router.running[:]:
        call.succeed(b"{}")
    begun = []
    while turn := [timer for timer in router.timers if timer[0] <= router.time]:
        for timer in turn:
            router.timers.remove(timer)
            timer[1]()
        begun.append(outcomes(waiting)["begun"])
    assert begun == [1, 2, 3, 4]


def test_no_wait_moves_the_deadline_past_that_of_the_arrival(router):
    call = router.running[0]
    router.pass_time(DEADLINE_S - 1)
    call.resume()
    assert call.deadline == call.started + DEADLINE_S


def test_a_request_waits_for_half_of_a_short_deadline(router):
    first, second = router.send(2, remaining_s=1.0)
    router.pass_time(0.45)
    router.answer()
    assert router.running[-1].deadline == router.running[-1].started + 1.0
    router.pass_time(0.15)
    assert (first.outcome, second.outcome) == ("begun", THROTTLED)


def test_other_tables_other_operations_and_the_catalog_do_not_wait(router):
    router.send(500)
    others = router.send(TableName="Quiet") + router.send(1, "GetItem", Key=thing("a"))
    assert outcomes(others + router.send(200, "DescribeTable")) == {"begun": 202}


def test_a_table_has_one_window_under_its_name_and_its_arn(router):
    arn = "arn:aws:dynamodb:us-east-1:000000000000:table/Things"
    assert outcomes(router.send(TableName=arn)) == {"waits": 1}


def test_work_for_a_client_that_has_left_is_not_begun(router):
    gone, staying = router.send(2)
    gone.is_gone = True
    router.answer()
    assert (gone.outcome, staying.outcome) == (THROTTLED, "begun")
    assert router.metrics.abandoned_requests == 1


def is_shedding(router):
    (probe,) = router.send()
    router.pass_time(queues.SHEDDING_WAIT_S - TICK_S)
    assert probe.outcome == "waits"
    router.pass_time(3 * TICK_S)
    return probe.outcome == THROTTLED


def leave(router, count):
    for client in router.send(count):
        client.is_gone = True
    router.pass_time(2 * TICK_S)


@pytest.mark.parametrize("excess", [0, 1])
def test_a_queue_sheds_when_several_clients_leave_it(router, excess):
    leave(router, queues.DEPARTURES_MAX - 1 + excess)
    assert is_shedding(router) == excess


@pytest.mark.parametrize("excess", [0, 1])
def test_a_queue_sheds_when_several_clients_leave_soon_after_their_wait(router, excess):
    clients = router.send(SCANS)
    for _ in clients:
        router.answer()
    assert outcomes(clients) == {"begun": SCANS}
    for client in clients[: queues.DEPARTURES_MAX - 1 + excess]:
        client.is_gone = True
    assert is_shedding(router) == excess


@pytest.mark.parametrize("excess", [0, 1])
def test_a_long_queue_sheds_once_it_stands(router, excess):
    clients = router.send(queues.LONG + excess)
    router.pass_time(queues.STANDING_S - TICK_S)
    assert set(outcomes(clients)) == {"waits"}
    router.pass_time(1)
    assert set(outcomes(clients)) == {THROTTLED if excess else "waits"}


@pytest.mark.parametrize("excess", [0, 1])
def test_a_growing_queue_sheds_when_it_is_more_than_some_workers(router, excess):
    clients = []
    for _ in range(queues.WORKERS + excess):
        clients += router.send()
        router.pass_time(0.1)
    assert (THROTTLED in outcomes(clients)) == excess


@pytest.mark.parametrize(("growth", "sheds"), [(12, False), (13, True)])
def test_growth_that_chance_explains_is_no_flood(growth, sheds):
    """In three seconds 81 requests begin, so chance explains 36 more."""
    queue, refused = queues.Queue(), []
    for second in range(queues.GROWING_S + 1):
        for _ in range(27 + growth if second else 150):
            queue.add(queues.Waiting("request", None, second), is_retry=False)
        for _ in range(27 if second else 0):
            queue.take(second)
        refused += queue.take_refused(second, lambda _: False)
    assert bool(refused) == sheds


def test_a_shedding_queue_serves_the_newest_request(router):
    leave(router, queues.DEPARTURES_MAX)
    older, newer = router.send(2)
    router.answer()
    assert (older.outcome, newer.outcome) == ("waits", "begun")


@pytest.mark.parametrize("sheds", [False, True])
def test_retries_go_last_only_while_a_queue_sheds(router, monkeypatch, sheds):
    leave(router, queues.DEPARTURES_MAX * sheds)
    marks = iter((True, False, True))
    monkeypatch.setattr(Client, "is_retry", lambda _: next(marks))
    clients = router.send(3)
    for _ in clients:
        router.answer()
    order = [clients.index(call.context) for call in router.running[-3:]]
    assert order == ([1, 2, 0] if sheds else [0, 1, 2])


@pytest.mark.parametrize(("calm_s", "sheds"), [(queues.CALM_S - 1, True), (queues.CALM_S, False)])
def test_shedding_ends_with_the_refusals(router, calm_s, sheds):
    leave(router, queues.DEPARTURES_MAX)
    router.pass_time(calm_s)
    assert is_shedding(router) == sheds


def test_retries_do_not_keep_a_queue_shedding(router):
    began = router.time
    leave(router, queues.DEPARTURES_MAX)
    while is_shedding(router):
        assert router.time - began < queues.SHEDDING_S_MAX + 1
    assert router.time - began > queues.SHEDDING_S_MAX


@pytest.mark.parametrize(("cause", "outcome"), [(Cause.BACKOFF, "begun"), (Cause.NODE, "waits")])
def test_a_request_that_waits_for_a_leader_gives_up_its_place(router, cause, outcome):
    router.running[0].context.timeline.append([1, Wait(cause, router.time)])
    first, second = router.send(2)
    router.pass_time(2 * TICK_S)
    assert (first.outcome, second.outcome) == (outcome, "waits")


@pytest.mark.parametrize("limit", ["requests", "bytes"])
def test_the_largest_queue_makes_room(router, monkeypatch, limit):
    if limit == "requests":
        monkeypatch.setattr(flows, "REQUESTS_MAX", 10)
    else:
        router.admission._bytes_max = 10 * len('{"TableName": "Things"}') * flows.DECODED_FACTOR
    router.send(SCANS, TableName="Quiet")
    heavy = router.send(10)
    assert outcomes(heavy) == {"waits": 10}
    assert outcomes(router.send(TableName="Quiet")) == {"waits": 1}
    assert outcomes(heavy) == {"waits": 9, THROTTLED: 1}


def test_only_idle_flows_are_forgotten(monkeypatch):
    monkeypatch.setattr(flows, "FLOWS_KEPT", 2)
    router = Router()
    router.send(SCANS)
    router.send(TableName="Quiet")
    router.answer(-1)
    for number in range(10):
        router.send(TableName=f"Unknown{number}")
    assert [flow.names for flow in router.admission._flows.values()] == [("Things",), ()]
    assert outcomes(router.send()) == {"waits": 1}


def keys_by_partition(router):
    entry = router.tables.get("Things")
    keys = map(thing, "abcdefgh")
    return {entry.group_of(encode_key(entry.table_id, entry.schema, key)): key for key in keys}


def test_a_hot_partition_does_not_delay_the_others():
    router = Router()
    hot, cold = keys_by_partition(router).values()
    router.send(500, "GetItem", Key=hot)
    router.answer()
    others = router.send(20, "GetItem", Key=cold)
    router.answer()
    for _ in others:
        router.answer(-1)
    assert outcomes(others) == {"ok": 20}


@pytest.mark.parametrize(("count", "outcome"), [(5, "waits"), (6, THROTTLED)])
def test_shedding_spares_a_cold_partition_that_has_had_no_turn(count, outcome):
    router = Router()
    hot, cold = keys_by_partition(router).values()
    for client in router.send(INITIAL_WINDOWS["GetItem"] + 10, "GetItem", Key=hot):
        client.is_gone = True
    others = router.send(count, "GetItem", Key=cold)
    for _ in range(20):
        router.send(20 + count - router.admission._queued, "GetItem", Key=hot)
        router.pass_time(TICK_S)
    assert outcomes(others) == {outcome: count}


def test_a_saturated_router_holds_refusals_back_but_not_for_ever(router):
    leave(router, queues.DEPARTURES_MAX)
    router.late_s = 0.05
    clients = router.send(500)
    router.pass_time(queues.WAIT_S_MAX - 1)
    assert outcomes(clients)["waits"] > 400
    router.pass_time(1.2)
    assert outcomes(clients) == {THROTTLED: 500}


@pytest.mark.parametrize(("is_audited", "size"), [(True, 10_000), (True, 1500), (False, 1500)])
def test_held_refusals_keep_their_requests_within_the_bound_of_the_queues(router, is_audited, size):
    router.services.access.observed = {"Scan"} if is_audited else ()
    cost = size * flows.DECODED_FACTOR
    for _ in range(2):  # the memory is given back
        clients = router.send(300, FilterExpression="x" * size)
        waiting = [each for each in clients if each.outcome == "waits"]
        kept = sum(each.has_body for each in waiting)
        assert router.admission._queued < kept <= (1 << 20) / cost
        assert all(each.has_body for each in clients) == is_audited
        router.pass_time(queues.WAIT_S_MAX + 5)
        assert outcomes(clients) == {THROTTLED: 300}


def requests_for(key):
    named, value = {"TableName": "Things"}, key.get("pk")
    for operation in ("GetItem", "UpdateItem", "DeleteItem"):
        yield operation, {**named, "Key": key}
    yield "PutItem", {**named, "Item": key}
    yield "BatchGetItem", {"RequestItems": {"Things": {"Keys": [key]}}}
    yield "BatchWriteItem", {"RequestItems": {"Things": [{"PutRequest": {"Item": key}}]}}
    yield "TransactGetItems", {"TransactItems": [{"Get": {**named, "Key": key}}]}
    yield "TransactWriteItems", {"TransactItems": [{"Delete": {**named, "Key": key}}]}
    if value is not None:
        values = {"ExpressionAttributeValues": {":v": value}}
        yield "Query", {**named, "KeyConditionExpression": "pk = :v", **values}
        equal = {"ComparisonOperator": "EQ", "AttributeValueList": [value]}
        yield "Query", {**named, "KeyConditions": {"pk": equal}}


def test_each_operation_is_found_its_table_and_partition(router):
    wrong = [{"other": {"S": "a"}}, {"pk": {}}, {"pk": {"N": "x"}}, {"pk": {"BOOL": True}}]
    for group, key in [*keys_by_partition(router).items(), *((None, each) for each in wrong)]:
        for operation, members in requests_for(key):
            request = decode_request(operation, json.dumps(members).encode())
            assert list(table_references(operation, request)) == ["Things"]
            assert partition_of(operation, request, router.tables.get("Things")) == group, operation


@pytest.mark.parametrize(
    "text", ['SELECT * FROM "Things"."by"', "insert into Things value {}", 'UPDATE"Things" SET a=1']
)
def test_a_statement_is_found_its_table(text):
    one = {"Statement": text}
    for operation, members in (
        ("ExecuteStatement", one),
        ("BatchExecuteStatement", {"Statements": [one]}),
        ("ExecuteTransaction", {"TransactStatements": [one]}),
    ):
        request = decode_request(operation, json.dumps(members).encode())
        assert list(table_references(operation, request)) == ["Things"]
