"""Up to when an erasure reaches if it is asked for again, repeated after a recovery, or loses its table."""

import pytest

from admin.control.access.gate import Gate
from admin.control.erasures.eraser import Eraser
from admin.control.jobs import NotYet
from admin.control.recovery.jobs import recovery_job
from catalog.erasures.rows import ErasureRow
from proto.admin_pb2 import DescribeErasuresRequest
from runtime.cluster.catalog import insert
from tests.simulation.clusters.copies import call
from tests.simulation.parts import finish
from tests.simulation.patching import mutated
from tests.simulation.regions.restores import play
from tests.simulation.regions.test_erasures import (
    GONE,
    NEIGHBOURS,
    await_done,
    erase,
    fill,
    items_in,
    write_new,
)


@pytest.fixture(autouse=True)
def _no_gate(monkeypatch):
    monkeypatch.setattr(Gate, "require", lambda *_: None)  # a scene calls admins without gRPC


async def _held(*_):
    raise NotYet("the test holds it")


def catalog_of(scene):
    return scene.a.admins[0].product.catalog


def records(scene):
    return list(catalog_of(scene).view.rows(ErasureRow).values())


def test_a_second_request_takes_what_was_written_after_the_cut_of_the_first():
    def is_done(scene):
        admin, request = scene.a.admins[0], DescribeErasuresRequest(table_name="own")
        found = finish(admin, admin.product.api.DescribeErasures(request, None)).erasures
        return all(each.is_settled for each in found)

    def script(scene):
        scene.create(scene.a, "own")
        fill(scene, "own", [scene.a])
        with mutated([(Eraser, "_sweep", _held)]):
            with mutated([(Eraser, "_cut", _held)]):
                assert erase(scene, scene.a, "own") == erase(scene, scene.a, "own")
            scene.until(lambda: records(scene)[0].cuts, "no-cut")
            scene.wait(2.0)
            write_new(scene.a, GONE[1], "own")
            erase(scene, scene.a, "own")
        scene.until(lambda: is_done(scene), "not-erased")
        assert sorted(items_in(scene.a, "own")) == sorted(NEIGHBOURS)

    play(script, 0, letters="ab")


def test_the_recovery_of_a_namesake_leaves_the_past_of_the_erased_table_alone():
    def script(scene):
        scene.create(scene.a, "own")
        fill(scene, "own", [scene.a])
        erase(scene, scene.a, "own")
        await_done(scene, scene.a, "own")
        before, catalog = records(scene), catalog_of(scene)
        scene.wait(5.0)
        call(scene.a, "DeleteTable", TableName="own")
        scene.until(lambda: "own" not in catalog.view.tables, "not-deleted")
        scene.create(scene.a, "own")
        job = recovery_job(catalog.view.tables["own"], None, 0, 0, has_lost_items=True)
        finish(scene.a.admins[0], catalog.write([insert(job)]))
        scene.wait(5.0)
        scene.until(lambda: job.job_id not in catalog.view.jobs, "not-recovered")
        assert records(scene) == before

    play(script, 0, letters="ab")


def test_a_table_that_goes_before_the_first_step_is_erased_up_to_its_end():
    def script(scene):
        scene.create(scene.a, "own")
        fill(scene, "own", [scene.a])
        with mutated([(Eraser, "_advance", _held)]):
            erase(scene, scene.a, "own")
            scene.wait(5.0)
            assert set(GONE) < items_in(scene.a, "own").keys()
            before_us = min(admin.wall_s() for admin in scene.a.admins) * 1e6
            call(scene.a, "DeleteTable", TableName="own")
            scene.until(lambda: "own" not in catalog_of(scene).view.tables, "not-deleted")
        await_done(scene, scene.a, "own")
        (row,) = records(scene)
        assert row.at_us >= before_us > row.asked_us + 4_000_000, (
            "its last backup would give the items back"
        )

    play(script, 0, letters="ab")
