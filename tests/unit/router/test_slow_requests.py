"""The log of slow requests, with the real cluster client, scripted nodes and a clock that the test moves."""

import logging
from types import SimpleNamespace

import pytest
from msgspec.structs import astuple

from admin.control.diagnosis.slow_requests import merged
from proto.wire.full_disks import DISKS_FULL
from proto.wire.messages import Get, NotLeader, Refused, Unavailable, Value, Write
from router.metrics import RouterMetrics
from router.request_context import RequestContext
from router.routing.stretch_client import StretchClient
from router.slow_requests.entries import spent_on
from router.slow_requests.log import BURST, DROPPED_TOLD_S, KEPT_MAX, SlowLog
from runtime.cluster.catalog_view import CatalogView
from runtime.cluster.pending_request import TIMED_ATTEMPTS_MAX
from runtime.cluster.timeline import Cause, Wait
from runtime.inspection.asking import NoAnswer
from runtime.inspection.slow_requests import Question
from tests.unit.cluster_client_harness import GROUP, World, asked, node_id_of, nodes, started_client
from tests.unit.router.harness import FakeCatalog, partitions, table


class Scene:
    """A router's log, and one request at a time."""

    def __init__(self):
        self.world = world = World()
        self.services = SimpleNamespace(
            stretch=None,
            client=started_client(world),
            catalog=SimpleNamespace(view=CatalogView()),
            metrics=RouterMetrics(),
            now=world.now,
            wall_clock=world.now,
        )
        self.log = SlowLog(self.services, 250)

    def caller(self, operation="GetItem"):
        context = RequestContext(b"%f" % self.world.time)
        return SimpleNamespace(
            services=self.services, context=context, operation=operation, request=None
        )

    def get(self, *, strong=True):
        """Send a read that is noted when it ends, however long it took. Returns its timeline."""
        caller, client, started = self.caller(), self.services.client, self.world.time
        request, timeline = Get(client.next_id(), GROUP, b"k", strong), caller.context.timeline
        client.call(
            request,
            lambda _: self.log.note(caller, started, "", None),
            started + 5,
            strong,
            timeline,
        )
        return timeline

    def note(self, count=1, duration_s=1.0, operation="GetItem"):
        for _ in range(count):
            self.log.note(self.caller(operation), self.world.time - duration_s, "", None)

    def report(self, **question):
        return self.log.report(Question(**question))

    @property
    def entry(self):
        return self.report().requests[0]


@pytest.fixture
def scene():
    return Scene()


def spent(entry):
    assert sum(part.ms for part in entry.spent) == entry.duration_ms
    return dict(map(astuple, entry.spent))


def test_an_attempt_that_is_answered_at_once_leaves_only_its_partition(scene):
    timeline = scene.get(strong=False)
    node, request = asked(scene.world)
    scene.world.run(0.03)
    node.say(Value(request.id, None))
    assert timeline == [GROUP]
    assert spent(scene.entry) == {"other": 30}
    assert [astuple(each) for each in scene.entry.partitions] == [(GROUP, "", "", 1)]


def test_partitions_of_the_stretch_cluster_are_not_taken_for_the_regions(scene):
    services, caller = scene.services, scene.caller()
    services.stretch = SimpleNamespace(catalog=FakeCatalog())
    services.catalog = FakeCatalog()
    for cluster, name in ((services, "Regional"), (services.stretch, "Strong")):
        cluster.catalog.change([table(name), *partitions(300, 1, GROUP)])
    for client in (services.client, *[StretchClient(services.client)] * 2):
        request = Get(client.next_id(), GROUP, b"k", strong=False)
        client.call(request, lambda _: None, scene.world.time + 5, False, caller.context.timeline)
    scene.log.note(caller, scene.world.time - 1, "", None)
    asked_of = [(each.table, each.attempts) for each in scene.entry.partitions]
    assert asked_of == [("Regional", 1), ("Strong", 2)]


def test_a_silent_node_is_named_with_the_time_that_it_took(scene):
    scene.get(strong=False)
    silent, _ = asked(scene.world)
    scene.world.run(1.05)
    other, request = asked(scene.world)
    other.say(Value(request.id, None))
    first, second = scene.entry.waits
    assert (first.node, first.outcome, first.at_ms) == (silent.address, "no answer", 0)
    assert 980 <= first.ms <= 1020
    assert (second.node, second.outcome, second.at_ms) == (other.address, "answered", first.ms)
    assert spent(scene.entry) == {"node": 1050}
    assert scene.entry.attempts == 2


def test_redirects_refusals_back_offs_and_lost_links_are_told_apart(scene):
    scene.get()
    node, request = asked(scene.world)
    leader = next(each for each in nodes(scene.world) if each is not node)
    node.say(NotLeader(request.id, node_id_of(leader)))
    leader.say(Unavailable(asked(scene.world)[1].id, "shutting down"))
    scene.world.run(0.07)
    asked(scene.world)[0].down()
    node, request = asked(scene.world)
    node.say(Refused(request.id, "ValidationException", "MARKED"))
    assert [(wait.cause, wait.outcome) for wait in scene.entry.waits] == [
        ("node", "NotLeader"),
        ("node", "Unavailable: shutting down"),
        ("backoff", ""),
        ("node", "link lost"),
        ("node", "answered"),
    ]
    assert scene.entry.attempts == 4
    assert spent(scene.entry)["backoff"] >= 20


def test_the_waits_of_a_request_that_retries_until_its_deadline_are_bounded(scene):
    timeline = scene.get()
    sent = 0
    while not scene.report().requests:
        for node in nodes(scene.world):
            for request in node.take():
                sent += 1
                node.say(NotLeader(request.id, None))
        scene.world.run(0.01)
    assert scene.entry.attempts == sent > 30
    assert sum(isinstance(each, Wait) for each in timeline) <= 2 * TIMED_ATTEMPTS_MAX
    assert spent(scene.entry)["backoff"] > 4900


def test_a_write_that_waits_for_disk_space_does_not_seem_to_wait_for_a_leader(scene):
    caller, client, started = scene.caller("PutItem"), scene.services.client, scene.world.time
    request = Write(client.next_id(), GROUP, b"id", [], is_repeated=True)
    timeline = caller.context.timeline
    client.call(
        request, lambda _: scene.log.note(caller, started, "", None), started + 5, True, timeline
    )
    while not scene.report().requests:
        for node in nodes(scene.world):
            for each in node.take():
                node.say(Unavailable(each.id, DISKS_FULL))
        scene.world.run(0.01)
    assert spent(scene.entry)["full-disks"] > 4900
    assert "backoff" not in spent(scene.entry)


@pytest.mark.parametrize("has_turned", [False, True])
def test_a_router_that_stood_still_does_not_blame_the_node(scene, has_turned):
    scene.get(strong=False)
    node, request = asked(scene.world)
    scene.world.time += 2
    if has_turned:
        scene.world.run(0)
    node.say(Value(request.id, None))
    assert spent(scene.entry)["router"] == 1980


def test_waits_that_overlap_count_once():
    waits = [
        Wait(Cause.NODE, 0.1, 0.5),
        Wait(Cause.NODE, 0.2, 0.3),
        Wait(Cause.BACKOFF, 0.4, 0.8),
        Wait(Cause.CATALOG, 0.45, 0.5),
    ]
    parts = [("node", 350), ("backoff", 300), ("other", 300), ("catalog", 50)]
    assert list(map(astuple, spent_on(waits, 0.0, 1.0))) == parts


def test_the_rate_is_bounded_and_what_is_dropped_is_counted_and_said(scene, caplog):
    caplog.set_level(logging.INFO, "router.slow_requests")
    for _ in range(25):
        scene.note(200)
        scene.world.run(1)
    scene.note(2, duration_s=3)
    scene.log.stop()
    logged = [each for each in caplog.records if each.message == "slow request"]
    told = [each for each in caplog.records if each.message == "slow requests were dropped"]
    assert len(logged) == len(scene.report().requests) == BURST + 25
    assert len(told) == 25 // DROPPED_TOLD_S + 1
    dropped = 5002 - len(logged)
    assert sum(each.count for each in told) == scene.report().dropped == dropped
    assert [each.longest_ms for each in told] == [1000, 1000, 3000]
    assert scene.services.metrics.slow_requests == {"logged": len(logged), "dropped": dropped}
    assert scene.report(since_s=scene.world.time + 1).dropped == 0


def test_the_oldest_entries_are_forgotten_and_the_report_says_since_when_it_knows(scene):
    started = scene.world.time
    assert scene.report().kept_since_s == started
    for _ in range(KEPT_MAX + 3):
        scene.note()
        scene.world.time += 1
    assert scene.report().kept_since_s == started + 3
    assert [each.time_s for each in scene.report(until_s=started + 4).requests] == [started + 3]


@pytest.mark.parametrize("operation", ["CreateTable", "Lambda.Invoke", "Console.Advise", "Unknown"])
def test_only_operations_on_items_and_streams_are_logged(scene, operation):
    scene.note(operation=operation)
    assert not scene.report().requests


def test_a_fault_in_making_an_entry_does_not_reach_the_request(scene, caplog):
    scene.services.catalog = None
    scene.note()
    assert caplog.messages == ["a slow request could not be logged"]


def test_pages_over_several_routers_have_each_entry_once():
    routers = {"a": Scene(), "b": Scene()}
    for step in range(20):
        scene = routers["a" if step % 3 else "b"]
        scene.world.time = 200.0 + step
        scene.note(duration_s=step)
    seen, until_s = [], None
    while until_s != 0:
        question = {"limit": 3, "until_s": until_s or 0, "min_duration_ms": 2000}
        reports = [(name, scene.report(**question)) for name, scene in routers.items()]
        page = merged([*reports, ("c", NoAnswer("it is down"))], 3, bool, shows_callers=True)
        seen += [(each.router, each.time_s) for each in page.requests]
        until_s = page.next_until_s
    assert seen == [("a" if step % 3 else "b", 200.0 + step) for step in range(19, 1, -1)]
    assert [each.problem for each in page.routers] == ["", "", "it is down"]


@pytest.mark.parametrize("limit", [1, 2, 3, 4])
def test_pages_lose_no_entry_where_clocks_stand_still_or_go_back(limit):
    routers = {"a": Scene(), "b": Scene()}
    for step, time_s in enumerate([200, 200, 200, 200, 200, 203, 202, 201, 201]):
        scene = routers["ab"[step % 2]]
        scene.services.wall_clock = lambda time_s=time_s: float(time_s)
        scene.note(duration_s=step)
    seen, until_s = [], None
    while until_s != 0:
        question = {"limit": limit, "until_s": until_s or 0}
        reports = [(name, scene.report(**question)) for name, scene in routers.items()]
        page = merged(reports, limit, bool, shows_callers=True)
        seen += [each.duration_ms // 1000 for each in page.requests]
        until_s = page.next_until_s
    assert sorted(seen) == list(range(9))
