"""A rewind of a global table writes only what its region can prove the table held, and names the other items."""

from contextlib import contextmanager
from unittest import mock

import pytest

from admin.control.regions.requests import request_repair
from runtime.archive.overlay import Overlay
from storagenode.feed.feed_state import FeedState
from storagenode.replicas.leading import unchanged, versions
from storagenode.workers.archive import archiver
from tests.simulation.archives.store import SimStore
from tests.simulation.clusters.copies import call, images_of
from tests.simulation.operator.terminal import Terminal
from tests.simulation.parts import finish
from tests.simulation.regions import restores, rewinds
from tests.simulation.regions.play import REGIONS
from tests.simulation.regions.restores import TABLE

ROUNDS_S = 4.0
"""A watermark's margin, and some rounds of the archive."""


class Scene(restores.Scene):
    """Two regions that both keep the table's past."""

    def __init__(self, world, *arguments):
        world.archive_store = SimStore(world)
        super().__init__(world, *arguments)
        self.terminals = {each: Terminal(each) for each in self.clusters}
        recovery = {"PointInTimeRecoverySpecification": {"PointInTimeRecoveryEnabled": True}}
        for each in self.clusters:
            call(each, "UpdateContinuousBackups", TableName=TABLE, **recovery)
        self.settle()

    def settle(self):
        self.mend()
        self.agree()
        for each in self.clusters:
            self.await_verdict(each, "ab")
        self.wait(ROUNDS_S)

    def moment(self):
        """Return a time between the writes so far and the next ones, by every clock."""
        self.wait(0.5)
        at_ms = rewinds.now_ms(self.a)
        self.wait(0.5)
        return at_ms

    def rewind(self, cluster, to_ms, *flags, code, unproven=(), is_dry_run=False, **counts):
        terminal = self.terminals[cluster]
        result = rewinds.rewind(
            cluster, terminal, to_ms, *flags, table=TABLE, is_dry_run=is_dry_run
        )
        assert result.code == code, result
        found = {name: count for name, count in result.shown["counts"].items() if count}
        assert found == counts | ({"unproven": len(unproven)} if unproven else {}), result
        named = {each["key"].get("pk", {}).get("S") for each in result.shown["unproven"]}
        assert named == set(unproven)
        return result


def play(script):
    with mock.patch.object(restores, "Scene", Scene):
        restores.play(script, 0, letters="ab")


def away_at_the_time(scene):
    scene.cut("a", "b")
    scene.write(scene.b, good=1, spoiled_later=1, changed=2, stays=2, made_and_deleted=1)
    scene.delete(scene.b, "forgotten")
    then, to_ms = dict(scene.items), scene.moment()
    scene.write(scene.b, changed=3, stays=1)  # `stays` is again as a has it
    scene.delete(scene.b, "made_and_deleted")
    # A repair comes before the pushes, and brings only each item's newest version.
    scene.mend()
    scene.network.lost_calls.add(("b", "Apply"))
    admin = scene.a.admins[0]
    finish(admin, request_repair(admin.product.catalog, TABLE, "test", to_ms))
    scene.agree()
    scene.settle()
    scene.write(scene.b, spoiled_later=2, forgotten=2)
    scene.settle()

    # Of `made_and_deleted`, region a has only the digest. It can be named if the operator names it.
    chosen = "--partition-key", "made_and_deleted"
    scene.rewind(scene.a, to_ms, *chosen, code=3, unproven=chosen[1:], is_dry_run=True)
    hidden = ("changed", "stays", None)
    for is_dry_run in (True, False):
        result = scene.rewind(
            scene.a, to_ms, code=3, unproven=hidden, is_dry_run=is_dry_run, changed=1, deleted=1
        )
        assert {e["reason"] for e in result.shown["unproven"]} == {
            f"written in {REGIONS['b']}",
            f"deleted in {REGIONS['b']}, which alone has its key",
        }
    scene.items["spoiled_later"] = 1
    del scene.items["forgotten"]
    scene.agree()
    # Region a wrote nothing while it was away, so b has missed nothing.
    scene.rewind(scene.b, to_ms, code=0, changed=2, brought_back=1)
    scene.agree(items=then)


def test_a_region_that_was_away_keeps_late_writes_and_names_what_it_cannot_know():
    play(away_at_the_time)


@contextmanager
def without(part):
    patch = {
        "stamps": (archiver, "origin_of", lambda *_: None),
        "suspects": (Overlay, "add_suspects", lambda *_: None),
        "equal versions": (
            versions,
            "record_unchanged",
            lambda of, _: unchanged.record_unchanged(of, FeedState()),
        ),
    }[part]
    with mock.patch.object(*patch):
        yield


@pytest.mark.parametrize("part", ["stamps", "suspects", "equal versions"])
def test_that_needs(part):
    with without(part), pytest.raises(AssertionError, match=r"^Result"):
        play(away_at_the_time)


def test_a_write_that_lost_here_is_not_undone_and_a_region_that_is_cut_off_refuses():
    def script(scene):
        scene.cut("a", "b")
        scene.write(scene.b, changed=2)
        to_ms = scene.moment()
        scene.write(scene.a, changed=3)
        refused = scene.rewind(scene.a, to_ms, code=1)
        assert f"{REGIONS['b']} does not answer" in refused.errors
        scene.settle()
        scene.rewind(scene.a, to_ms, code=3, unproven=["changed"])
        scene.agree()

    play(script)


def test_regions_in_step_rewind_all_writes_go_on_and_undo_that():
    def script(scene):
        then, to_ms = dict(scene.items), scene.moment()
        scene.write(scene.a, stays=2)  # at once: only the writes of other regions need a watermark
        scene.wait(ROUNDS_S)
        scene.write(scene.b, changed=2, added=1)
        scene.delete(scene.a, "remembered")
        done = scene.rewind(scene.a, to_ms, code=0, changed=2, deleted=1, brought_back=1)
        scene.agree(items=then)
        scene.rewind(scene.a, to_ms, "--until", done.shown["until"], code=0, back_already=4)
        undo = "--to", done.shown["undo_to"]
        scene.rewind(scene.a, 0, *undo, code=0, changed=2, deleted=1, brought_back=1)
        scene.agree()

    play(script)


def test_until_counts_when_an_item_was_written_and_not_when_it_came():
    def script(scene):
        to_ms = scene.moment()
        scene.wait(ROUNDS_S)
        scene.cut("a", "b")
        scene.write(scene.b, changed=2)
        until = "--until", f"{scene.moment() / 1000:.3f}"
        scene.write(scene.b, stays=2)
        scene.settle()
        scene.rewind(scene.a, to_ms, *until, code=0, changed=1)
        scene.agree(items=scene.items | {"changed": 1})

    play(script)


def test_an_attribute_goes_back_only_in_the_region_that_has_seen_all_its_changes():
    def script(scene):
        to_ms = scene.moment()
        scene.wait(ROUNDS_S)
        scene.write(scene.a, stays=2)
        scene.cut("a", "b")
        scene.write(scene.b, changed=2)  # a good write, which region a never gets
        scene.write(scene.b, changed=3)
        scene.settle()
        flags = "--attribute", "v", "--until", f"{scene.moment() / 1000:.3f}", "--undo", "last"
        scene.rewind(scene.a, to_ms, *flags, code=3, unproven=["changed"], changed=1)
        scene.agree(items=scene.items | {"stays": 1})
        scene.rewind(scene.b, to_ms, *flags, code=0, changed=1, back_already=1)
        scene.agree(items=scene.items | {"stays": 1, "changed": 2})
        listed = scene.terminals[scene.a].quorate("history", TABLE, '{"pk": "stays"}', "--limit=2")
        assert [each["cause"] for each in listed.shown["versions"]] == ["caller"] * 2
        listed = scene.terminals[scene.b].quorate("history", TABLE, '{"pk": "stays"}', "--limit=2")
        assert [each["cause"] for each in listed.shown["versions"]] == ["replication"] * 2

    play(script)


def test_a_restored_region_keeps_what_its_repair_brought():
    def script(scene):
        images = images_of(scene.b)
        scene.write(scene.a, theirs=1)
        scene.write(scene.b, own=1)
        scene.delete(scene.a, "forgotten")
        scene.agree()
        scene.wait(ROUNDS_S)
        scene.cut("a", "b")
        scene.bring_back(images)
        scene.wait(restores.LONG_S)  # its archive begins anew
        to_ms = scene.moment()
        scene.settle()
        scene.write(scene.b, own=2)
        scene.rewind(scene.b, to_ms, code=0, changed=1)
        scene.agree(items=scene.items | {"own": 1})

    play(script)
