"""A table goes without a sweep, so its last backup has the items. The admin's clock is behind that backup."""

import pytest

from admin.control.access.gate import Gate
from admin.control.erasures.eraser import Eraser
from admin.control.jobs import NotYet
from runtime.clocks.cluster_clock import TOLERANCE_S
from tests.simulation.erasures.stage import KEYS, play
from tests.simulation.patching import mutated
from tests.simulation.regions.test_erasures import await_done
from tests.support.erasing import erase_fields

BEHIND_S = 0.9 * TOLERANCE_S
"""A process corrects no smaller difference from the cluster's time."""


async def _held(*_):
    raise NotYet("the test holds it")


@pytest.mark.parametrize("order", ["erased, then deleted", "deleted, then erased"])
def test_no_erased_item_comes_back_from_the_last_backup(monkeypatch, order):
    monkeypatch.setattr(Gate, "require", lambda *_: None)  # a scene calls admins without gRPC

    def script(stage):
        scene = stage.scene
        for key in KEYS[:3]:
            stage.put(stage.shared, "a", key)
        table = stage.copy(stage.shared, "own")
        for admin in scene.a.admins:
            admin.wall_offset_s -= BEHIND_S

        def erase():
            scene.command(scene.a, "Erase", **erase_fields("own", prefixes=["t0#"]))
            stage.history.erase(table, "a", KEYS[:2], ())

        steps = [erase, lambda: stage.drop(table)]
        with mutated([(Eraser, "_delete", _held)]):
            for step in steps if order.startswith("erased") else steps[::-1]:
                step()
        await_done(scene, scene.a, "own")
        stage.check_moment(stage.history.moments[-1])

    play(script, 0)
