"""Keys that are used again while a region is away, and regions that go back to before an erasure."""

import pytest

from admin.control.access.gate import Gate
from admin.control.erasures.eraser import Eraser
from admin.control.jobs import NotYet
from tests.simulation.clusters.copies import images_of
from tests.simulation.erasures.mutations import MUTATIONS
from tests.simulation.erasures.stage import play
from tests.simulation.options import Violation
from tests.simulation.patching import mutated, nothing
from tests.simulation.regions.restores import TABLE
from tests.simulation.regions.test_erasures import await_done
from tests.support.erasing import erase_fields

ADA, UNSENT, OTHER = "t0#0", "t0#1", "t1#0"


def away(stage):
    table = stage.shared
    for key in (ADA, OTHER):
        stage.put(table, "b", key)
    before = stage.back_up(table, "a")
    stage.part()
    stage.put(table, "b", UNSENT)
    assert stage.erase(table, "a", "t0#") == 4
    stage.put(table, "a", ADA)
    later = stage.back_up(table, "a"), stage.point(table, "a")
    stage.update(table, "b", ADA)  # the newest version, and built on the erased item
    unaware = stage.back_up(table, "b")
    stage.meet()
    assert [sorted(each.items) for each in (before, *later, unaware)] == [
        [OTHER],
        [ADA, OTHER],
        [ADA, OTHER],
        [OTHER],
    ]
    assert table.items["b"][ADA] == later[0].items[ADA]
    for moment in list(stage.history.moments):
        stage.check_moment(moment)


def test_a_key_that_is_used_again_while_a_region_is_away_stays_in_tables_and_backups():
    play(away, 0)


def set_back(writer, *, restarts=False):
    def script(stage):
        table = stage.shared
        for key in (ADA, OTHER):
            stage.put(table, "a", key)

        def erase():
            assert stage.erase(table, "a", ADA) == 0
            stage.put(table, writer, ADA)

        stage.set_back(erase, ADA, restarts=restarts)
        stage.scene.until(lambda: stage.is_called_free("a"), "not-erased")
        stage.update(table, "b", ADA)
        assert len(table.items["a"][ADA]) == 2
        for moment in list(stage.history.moments):
            stage.check_moment(moment)

    return script


@pytest.mark.parametrize(("writer", "has_store"), [("a", True), ("b", False)])
def test_an_update_in_a_restored_region_brings_nothing_back_and_takes_no_later_write(
    writer, has_store
):
    play(set_back(writer, restarts=not has_store), 0, has_store=has_store)


@pytest.mark.parametrize(
    ("bug", "script", "kind"),
    [
        ("the time is raised at the end", away, "item-missing"),
        ("an erased version that arrives is stored", away, "erased-item-back"),
        ("an erased version is deleted, not retracted", away, "item-missing"),
        ("a restored region makes no further cut", set_back("a"), "erased-item-back"),
        ("a restored region withholds nothing", set_back("a"), "erased-item-back"),
    ],
    ids=lambda each: each if isinstance(each, str) else "",
)
def test_the_check_finds(bug, script, kind):
    with mutated(MUTATIONS[bug]), pytest.raises(Violation, match=kind):
        play(script, 0, has_store=script is away)


async def held(*_):
    raise NotYet("the test holds it")


def restored_with_update(stage):
    """Region b has an update of an erased item, and is cut off."""
    scene, table = stage.scene, stage.shared
    stage.put(table, "a", ADA)
    images = images_of(scene.b)
    stage.erase(table, "a", ADA)
    scene.cut("a", "b")
    scene.bring_back(images)
    assert len(stage.blind_update(table, "b", ADA)) == 2


def test_no_report_calls_the_table_free_before_the_restored_region_has_swept():
    def script(stage):
        scene, table = stage.scene, stage.shared
        restored_with_update(stage)
        scene.until(lambda: not stage.is_called_free("a"), "called-free")
        with mutated([(Eraser, "_advance", held)]):
            scene.mend()
            for _ in range(20):
                scene.wait(0.3)
                assert not stage.is_called_free("a")
                assert not stage.is_called_free("b")
            assert ADA in stage.scan("b", TABLE)
            for region in "ab":
                stage.blind_update(table, region, f"{OTHER}{region}")
            scene.until(lambda: len(stage.scan("a", TABLE)) == 2, "other-writes-held-up")
            assert ADA not in stage.scan("a", TABLE)
        scene.until(lambda: stage.is_called_free("a"), "not-erased")
        assert ADA not in stage.scan("a", TABLE) | stage.scan("b", TABLE)

    play(script, 0, has_store=False)


def test_an_erasure_and_the_filling_of_a_replica_do_not_wait_for_each_other():
    def script(stage):
        scene = stage.scene
        table = stage.copy(stage.shared, "second")
        stage.put(table, "a", ADA)
        scene.network.lost_calls.add(("b", "Pull"))
        scene.order(scene.a, "Create", "b", table.name)
        scene.wait(4.0)
        stage.put(table, "a", OTHER)  # this one is sent, so the replica lists it in its pulls
        scene.wait(1.0)
        assert scene.replicas(scene.a, table.name) == {"b": "CREATING"}
        scene.command(scene.a, "Erase", **erase_fields(table.name, keys=[ADA]))
        scene.wait(2.0)
        scene.mend()
        scene.until(lambda: scene.is_settled(scene.a, table.name), "not-filled")
        await_done(scene, scene.a, table.name)
        assert list(stage.scan("b", table.name)) == [OTHER]

    with mutated([(Gate, "require", nothing)]):  # a scene calls admins without gRPC
        play(script, 0, has_store=False)
