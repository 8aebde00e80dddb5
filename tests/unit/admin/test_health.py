"""The verdict on health, and the rows of routers and admins that it rests on."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from admin.control.status.health import DEAD_AWAITED_S
from admin.control.status.processes import SILENT_S, STARTING_S, STOPPED_SHOWN_S
from catalog.cluster_version import NEWEST, OLDEST, SETTING
from catalog.strong_tables.troubles import UNREACHABLE
from cli.operating.wholeness import lacking
from proto import admin_pb2
from proto.wire.inspection_messages import ProcessHeartbeat
from proto.wire.messages import Hello
from proto.wire.releases import PREVIOUS_RELEASE, RELEASE
from storagenode.serving import roster
from tests.unit.admin.fakes import NODES
from tests.unit.admin.test_cluster_status import REPORTS, ROWS, status


class Scene:
    """Three nodes with rosters, and a router that keeps serving."""

    def __init__(self):
        self.now = 0.0
        self.rosters = [roster.Roster(lambda: self.now) for _ in NODES]
        self.reports = [
            type(each).FromString(each.SerializeToString()) for each in REPORTS.values()
        ]
        self.beating = []
        self.steady = self.start("steady")
        self.wait(60)

    def start(self, name, role="router", *, is_old=False, is_ready=True):
        release, newest = (PREVIOUS_RELEASE, OLDEST) if is_old else (RELEASE, NEWEST)
        hello = Hello(
            1, "c", role, f"{name}.{self.now}", name, "az1", release=release, newest=newest
        )
        link = SimpleNamespace(peer=hello, beat=ProcessHeartbeat(0.25, is_ready, False))
        for each in self.rosters:
            each.accept(link)
        self.beating.append(link)
        self.wait(0)
        return link

    def wait(self, seconds):
        self.now += seconds
        for each in self.rosters:
            for link in self.beating:
                each.hear(link, link.beat)

    def end(self, link, *, in_order=False):
        self.beating = [each for each in self.beating if each is not link]
        for each in self.rosters[:1] if in_order else ():  # the others miss its last word
            each.hear(link, ProcessHeartbeat(0, False, True))
        for each in self.rosters:
            each.forget(link)

    def status(self, *, down=(), **changes):
        for report, each in zip(self.reports, self.rosters, strict=True):
            report.roster.CopyFrom(each.report())
            report.release = RELEASE
        reports = {each.node_id: each for each in self.reports}
        return status(reports | {NODES[n].node_id: "down" for n in down}, **changes)

    def seen(self):
        """Whether the cluster is healthy, and the states of the processes that come and go."""
        found = self.status()
        others = (
            p for p in found.health.processes if p.role != "storagenode" and p.name != "steady"
        )
        return found.is_healthy, [f"{each.name} {each.state}" for each in others]

    def free(self, *free_bytes):
        for report, each in zip(self.reports, free_bytes, strict=True):
            report.free_bytes, report.reserve_bytes = each, 1000


@pytest.fixture
def scene():
    return Scene()


def test_a_healthy_cluster_shows_every_process(scene):
    scene.free(5000, 5000, 5000)
    health = scene.status().health
    assert (health.summary, list(health.problems)) == ("reads, writes and triggers are served", [])
    rows = [(p.name, p.release, p.state, p.busy, p.free_bytes) for p in health.processes]
    assert rows[2:] == [("n3", RELEASE, "up", 0, 5000), ("steady", RELEASE, "up", 0.25, 0)]


@pytest.mark.parametrize(
    ("free", "down", "serves"),
    [
        ((1000, 1000, 1000), (), True),
        ((999, 1000, 1000), (), True),
        ((999, 999, 1000), (), False),
        ((999, 1000, 1000), (2,), False),
    ],
)
def test_writes_are_served_while_a_majority_has_space(scene, free, down, serves):
    scene.free(*free)
    found = scene.status(down=down)
    assert (found.is_healthy, found.health.serves_writes) == (serves, serves)
    assert found.health.serves_reads
    if not serves:
        assert "full" in found.health.problems[0].cause
        assert found.health.problems[0].tables == ["orders"]


def test_a_disk_is_full_for_as_long_as_its_node_says_so(scene):
    scene.free(1010, 1010, 1010)
    scene.reports[0].is_full = scene.reports[1].is_full = True
    assert scene.status().health.problems[0].cause == "the disks of n1, n2 are full"


def test_a_lost_majority_names_the_nodes_to_start(scene):
    health = scene.status(down=(1, 2)).health
    assert health.summary == "reads and writes are failing; triggers are served"
    assert health.problems[0].next_step.startswith("Start n2, n3.")
    assert not health.is_whole


def test_a_held_up_trigger_is_a_fault_that_stops_no_rollout(scene):
    trigger = admin_pb2.Trigger(table_name="orders", target="function f")
    assert scene.status(triggers=[trigger]).is_healthy
    trigger.problem = "Cannot access stream"
    found = scene.status(triggers=[trigger])
    assert (found.is_healthy, found.health.serves_triggers, lacking(found)) == (False, False, "")
    assert found.health.problems[0].detail == "orders to function f: Cannot access stream"


def test_locked_tables_and_those_of_a_silent_stretch_cluster_are_not_served(scene):
    locked = replace(ROWS[0], encryption=SimpleNamespace(refusal="disabled"))
    stretch = admin_pb2.StretchState(
        tables=[{"name": "orders", "is_remote": True}], troubles=[{"text": UNREACHABLE.text}]
    )
    for found in (scene.status(rows=[locked, *ROWS[1:]]), scene.status(stretch=stretch)):
        assert (found.is_healthy, found.health.serves_reads) == (False, False)
        assert found.health.problems[0].tables == ["orders"]


def test_a_dead_process_is_a_fault_for_an_hour_and_shown_for_a_day(scene):
    scene.end(scene.start("a", "admin"))
    scene.wait(DEAD_AWAITED_S - 1)
    assert scene.seen() == (False, ["a dead"])
    scene.wait(1)
    assert scene.seen() == (True, ["a dead"])
    scene.wait(roster.REMEMBERED_S - DEAD_AWAITED_S - 1)
    assert scene.seen() == (True, ["a dead"])
    scene.wait(1)
    assert scene.seen() == (True, [])


def test_a_silent_process_is_dead_although_its_links_are_up(scene):
    scene.beating.remove(scene.start("r"))
    scene.wait(SILENT_S - 0.5)
    assert scene.seen() == (True, ["r up"])
    scene.wait(0.5)
    assert scene.seen() == (False, ["r dead"])


def test_a_process_that_has_stopped_in_order_is_no_fault(scene):
    link = scene.start("r")
    scene.wait(100)
    assert scene.seen() == (True, ["r up"])
    scene.end(link, in_order=True)
    scene.wait(STOPPED_SHOWN_S - 1)
    assert scene.seen() == (True, ["r stopped"])
    scene.wait(1)
    assert scene.seen() == (True, [])


@pytest.mark.parametrize(
    ("name", "role", "seen"),
    [
        ("r", "router", (True, ["r up"])),
        ("new", "router", (True, ["new up"])),
        ("new", "admin", (False, ["r dead", "new up"])),
        ("other", "router", (False, ["other up", "r dead"])),
    ],
)
def test_only_an_additional_process_of_its_role_replaces_a_dead_one(scene, name, role, seen):
    dying = scene.start("r")
    others = [scene.start("other")] if name == "other" else []
    scene.wait(60)
    scene.end(dying)
    scene.wait(20)
    for each in others:
        scene.end(each, in_order=True)
    scene.wait(1)
    scene.start(name, role)
    assert scene.seen() == seen


def test_a_namesake_that_ran_beside_a_dead_router_does_not_hide_it(scene):
    dying = scene.start("r")
    scene.wait(1)
    scene.start("r")
    scene.wait(60)
    scene.end(dying)
    assert scene.seen() == (False, ["r dead", "r up"])


def test_a_router_that_stays_unready_is_a_fault(scene):
    scene.start("r", is_ready=False)
    scene.wait(STARTING_S - 1)
    assert scene.seen() == (True, ["r starting"])
    scene.wait(1)
    assert scene.seen() == (False, ["r not ready"])


def test_nothing_is_served_without_a_router_unless_the_regions_have_them(scene):
    scene.end(scene.steady, in_order=True)
    assert scene.status().health.problems[0].cause == "no router serves"
    assert scene.status(stretch=admin_pb2.StretchState(is_this_cluster=True)).is_healthy


def test_a_roster_is_bounded_and_forgets_the_dead_last(scene, monkeypatch):
    monkeypatch.setattr(roster, "ENDED_MAX", 2)
    links = [scene.start(name) for name in "abc"]
    for link in links:
        scene.wait(1)
        scene.end(link, in_order=link is not links[0])
    assert [each.name for each in scene.rosters[0].report().entries] == ["steady", "a", "c"]


def test_a_half_done_upgrade_is_named_and_is_no_fault(scene):
    scene.start("old", is_old=True)
    for each in scene.reports:
        each.versions.newest = NEWEST
        each.versions.older.add(role="router", name="old", release=PREVIOUS_RELEASE)
    found = scene.status(rows=[row for row in ROWS if getattr(row, "name", "") != SETTING])
    (problem,) = found.health.problems
    assert (found.is_healthy, problem.cause) == (True, "an upgrade is half done")
    assert f"router old runs {PREVIOUS_RELEASE}" in problem.detail
