"""What the cluster client repeats, and what it does not, when nodes are slow or busy."""

import pytest

from proto.wire import overload
from proto.wire.full_disks import DISKS_FULL
from proto.wire.messages import Get, NotLeader, OutcomeUnknown, Query, Unavailable, Value, Write
from proto.wire.transaction_messages import CANCEL, COMMIT, DECIDE, PREPARE, TransactionStep
from runtime.cluster import client as cluster_client
from runtime.cluster.routing import retries
from tests.unit.cluster_client_harness import GROUP, World, asked, node_id_of, nodes, started_client

REQUESTS = {
    "get": lambda n: Get(n, GROUP, b"k", True, 5000),
    "page": lambda n: Query(n, GROUP, b"a", b"z", True),
    "put": lambda n: Write(n, GROUP, b"id", []),
    "redirected put": lambda n: Write(n, GROUP, b"id", [], is_repeated=True),
    "prepare": lambda n: Write(n, GROUP, b"", [], step=TransactionStep(PREPARE)),
    "decision": lambda n: Write(
        n, GROUP, b"id", [], step=TransactionStep(DECIDE, participants=[None])
    ),
    "commit": lambda n: Write(n, GROUP, b"", [], step=TransactionStep(COMMIT)),
    "cancel": lambda n: Write(n, GROUP, b"", [], step=TransactionStep(CANCEL)),
    "catalog": lambda n: Get(n, 0, b"k", True),
}


class Rig:
    """A client that knows its group's leader, `node`."""

    def __init__(self):
        self.world, self.answers = World(), []
        self.client = started_client(self.world)
        self.send("get")
        self.node, request = asked(self.world)
        self.node.say(Value(request.id, None))
        self.answers.clear()

    def send(self, kind, count=1, leader=True, is_of_client=True):
        for _ in range(count):
            request, timeline = REQUESTS[kind](self.client.next_id()), [] if is_of_client else None
            self.client.call(request, self.answers.append, self.client.now() + 5, leader, timeline)

    def sent(self):
        return [(node, each) for node in nodes(self.world) if node.link for each in node.take()]

    def talk(self, seconds):
        """Let time pass in which the leader shows that it is alive."""
        for _ in range(round(seconds / 0.1)):
            self.world.run(0.1)
            self.node.say(Value(0, None))


@pytest.fixture
def rig():
    return Rig()


@pytest.mark.parametrize(("kind", "leader"), [("page", True), ("page", False), ("put", True)])
def test_nothing_is_repeated_while_a_node_works_through_its_queue(rig, kind, leader):
    for other in set(nodes(rig.world)) - {rig.node}:
        other.down()  # eventual reads would be spread over them
    rig.send(kind, 7, leader)
    for node, request in rig.sent():
        rig.world.run(0.6)
        node.say(Value(request.id, None))
    assert (rig.sent(), [type(each) for each in rig.answers]) == ([], [Value] * 7)


def test_requests_leave_a_queue_whose_node_falls_silent(rig):
    rig.send("page", 50)
    node, request = rig.sent()[0]
    rig.world.run(0.6)
    node.say(Value(request.id, None))
    rig.world.run(0.9)
    assert not rig.sent()
    rig.world.run(0.3)
    assert len(rig.sent()) == 49


@pytest.mark.parametrize(("kind", "price"), [("get", 1), ("page", retries.PAGE_TOKENS)])
def test_lost_requests_are_repeated_within_a_budget_that_prompt_answers_refill(rig, kind, price):
    burst = int(retries.TOKENS_MAX / price)
    rig.send(kind, 4 * burst)
    rig.sent()
    rig.talk(0.9)
    while not (repeats := rig.sent()):
        rig.world.run(0.02)
    assert burst <= len(repeats) < 1.2 * burst
    assert not rig.answers
    for _ in range(25):
        for node, request in repeats:
            node.say(Value(request.id, None))
        rig.world.run(0.02)
        repeats = rig.sent()
    assert [type(each) for each in rig.answers] == [Value] * 4 * burst


@pytest.mark.parametrize("fault", ["crash", "hang", "hand-over"])
def test_a_failover_needs_no_budget(rig, fault):
    rig.send("page", 500)
    first = rig.sent()
    if fault == "crash":
        rig.node.down()
    elif fault == "hang":
        rig.world.run(1.1)
    else:
        successor = next(each for each in nodes(rig.world) if each is not rig.node)
        for _, request in first:
            rig.node.say(NotLeader(request.id, node_id_of(successor)))
    assert (len(rig.sent()), rig.answers) == (500, [])


@pytest.mark.parametrize(
    ("kind", "is_of_client", "is_final"),
    [
        ("page", True, True),
        ("put", True, True),
        ("prepare", True, True),
        ("put", False, False),
        ("commit", True, False),
        ("redirected put", True, False),
    ],
)
def test_busy_is_final_only_for_new_work_of_clients(rig, kind, is_of_client, is_final):
    rig.send(kind, is_of_client=is_of_client)
    busy = Unavailable(asked(rig.world)[1].id, overload.QUEUE_OLD)
    rig.node.say(busy)
    rig.world.run(0.1)
    assert (rig.answers, len(rig.sent())) == (([busy], 0) if is_final else ([], 1))


@pytest.mark.parametrize(
    ("kind", "is_of_client", "is_final"),
    [
        ("prepare", True, True),
        ("decision", True, True),
        ("put", False, False),
        ("redirected put", True, False),
    ],
)
def test_full_disks_end_a_clients_write_at_once(rig, kind, is_of_client, is_final):
    rig.send(kind, is_of_client=is_of_client)
    full = Unavailable(asked(rig.world)[1].id, DISKS_FULL)
    rig.node.say(full)
    rig.world.run(0.1)
    assert (rig.answers, len(rig.sent())) == (([full], 0) if is_final else ([], 1))


@pytest.mark.parametrize("reason", [overload.QUEUE_FULL, DISKS_FULL])
def test_a_write_is_never_reported_refused_after_an_uncertain_attempt(rig, reason):
    rig.send("put")
    asked(rig.world)[0].down()
    while not rig.answers:
        for node, request in rig.sent():
            assert request.timeout_ms > 0
            node.say(Unavailable(request.id, reason))
        rig.world.run(0.02)
    assert [type(each) for each in rig.answers] == [OutcomeUnknown]


def test_an_eventual_read_leaves_a_busy_disk_without_budget(rig, monkeypatch):
    monkeypatch.setattr(retries, "TOKENS_MAX", 0)
    rig.send("get", leader=False)
    for _ in range(3):
        node, request = asked(rig.world)
        node.say(Unavailable(request.id, overload.DISK_BUSY))
    assert rig.answers == [Unavailable(request.id, overload.DISK_BUSY)]


def test_the_limit_counts_requests_and_spares_the_catalog_and_ends_of_transactions(
    rig, monkeypatch
):
    monkeypatch.setattr(cluster_client, "IN_FLIGHT_MAX", 3)
    rig.send("get", 2)
    rig.node.down()
    for kind in ("get", "commit", "cancel", "catalog"):
        rig.send(kind)
    assert not rig.answers
    rig.send("prepare")
    assert overload.is_busy(rig.answers.pop())
    rig.world.run(6)
    rig.answers.clear()
    rig.send("get", 4)
    assert len(rig.answers) == 1


def test_a_first_attempt_that_has_waited_for_a_link_carries_the_time_that_is_left(rig):
    for node in nodes(rig.world):
        node.down()
    rig.send("get")
    rig.world.run(2)
    rig.node.up()
    rig.world.run(0.2)
    (request,) = (each for _, each in rig.sent() if isinstance(each, Get))
    assert 2800 <= request.timeout_ms <= 3000
