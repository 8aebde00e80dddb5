"""Keys that are used again while a region is away, and regions that go back to before an erasure."""

import pytest

from admin.control.access.gate import Gate
from admin.control.erasures.eraser import Eraser
from admin.control.jobs import NotYet
from tests.simulation.clusters.copies import images_of
from tests.simulation.erasures.scenes import ADA, OTHER, away, set_back
from tests.simulation.erasures.stage import play
from tests.simulation.patching import mutated, nothing
from tests.simulation.regions.restores import TABLE
from tests.simulation.regions.test_erasures import await_done
from tests.support.erasing import erase_fields


def test_a_key_that_is_used_again_while_a_region_is_away_stays_in_tables_and_backups():
    play(away, 0)


@pytest.mark.parametrize(("writer", "has_store"), [("a", True), ("b", False)])
def test_an_update_in_a_restored_region_brings_nothing_back_and_takes_no_later_write(
    writer, has_store
):
    play(set_back(writer, restarts=not has_store), 0, has_store=has_store)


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
