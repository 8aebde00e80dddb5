"""A key conversion loses nothing, and does nothing twice, whatever happens to its admin, partitions and routers."""

import asyncio
import traceback
from contextlib import suppress
from unittest import mock

import pytest

from admin.control.conversions.copier import Copier
from admin.control.conversions.handover import Handover
from catalog.job_kinds import Step
from proto.wire.messages import Write
from router.routing.partition_map import TableEntry
from runtime.cluster.catalog import WriteConflict, WriteOutcomeUnknown
from runtime.cluster.pending_request import WrongPartitionInDoubt
from storagenode.replicas.leading.evaluating import Evaluator
from storagenode.workers.conversions import reports
from tests.simulation.options import Violation
from tests.simulation.patching import mutated, no, rewritten, yes
from tests.simulation.planted import Harm, find
from tests.simulation.scenes.key_conversion.stage import with_plain_keys
from tests.simulation.scenes.strong_tables.conversions import (
    TABLE,
    catalog_writes_of_conversions,
    functions,
    key_of,
)
from tests.simulation.strong.installation import A


def convert_under_kills_and_splits(seed: int) -> set[str]:
    """Return the functions after whose writes to the catalog the admin has died."""
    with with_plain_keys(30, seed=seed) as work:
        regions, places = work.regions, set()
        work.THINK_S = 0.1
        work.enable_stream()

        async def die_after(place, write):
            await write()
            if place not in places:
                places.add(place)
                admin = regions.world.process
                regions.world.after(0, lambda: admin.end(machine=False))
                regions.world.after(0.05, admin.restart)
                await asyncio.Event().wait()

        work.begin()
        with catalog_writes_of_conversions(die_after):
            with work.before_the_fence():
                admin = work.cluster.admins[0]
                regions.until(lambda: "_catch_up" in functions(places))
                regions.run(0.1)
                regions.until(lambda: admin.is_running and admin.product.lease.is_held)
                work.split(work.cluster)
                work.split(work.cluster, work.copy_name)
                regions.run(1.0)
            work.await_end(200)
        regions.run(1.0)
        work.end()
        assert work.table.converted_from == work.old_id
    return functions(places)


@pytest.mark.parametrize("seed", range(3))
def test_nothing_is_lost_if_both_sides_split_and_the_admin_dies_after_each_write(seed):
    expected = {"_take_over", "_catch_up", "_pause", "_fence_and_drain", "_hand_over", "_close"}
    assert convert_under_kills_and_splits(seed) >= expected


async def _at_once(*_):
    pass


_NO_COUNTS = (Handover, "_compare_counts", _at_once)
PLANTED = {
    "a fence lets writes pass": [(Evaluator, "_passes_fence", yes), _NO_COUNTS],
    "deletions are not copied": [
        rewritten(Copier, "_take_changes", "taken.delete(key, record.old)", "pass"),
        _NO_COUNTS,
    ],
}


def convert_before_clients(seed: int) -> None:
    try:
        convert_under_kills_and_splits(seed)
    except AssertionError as error:
        if traceback.extract_tb(error.__traceback__)[-1].name != "check":
            raise
        raise Violation("clients-see-it", error) from error


@pytest.mark.parametrize("bug", PLANTED)
def test_a_planted_bug_is_found(bug):
    find(convert_before_clients, PLANTED[bug], Harm("clients-see-it"))


def test_late_writes_of_a_deposed_admin_do_no_harm():
    with with_plain_keys() as work:
        held = {}

        async def hold_back(place, write):
            if place in held:
                return await write()
            held[place] = write
            raise WriteOutcomeUnknown("it is under way")

        async def arrive():
            for write in held.values():
                with suppress(WriteConflict):
                    await write()

        work.begin()
        with catalog_writes_of_conversions(hold_back):
            work.convert()
            work.await_end()
        table = work.table
        work.regions.in_admin(work.cluster.admins[0], arrive())
        assert work.table == table
        work.end()


def test_a_copy_that_has_lost_track_of_changes_is_emptied_and_made_anew():
    with with_plain_keys(30) as work, mock.patch.object(reports, "BACKLOG_MAX", 1):
        regions, emptied = work.regions, []
        empty_target = Copier._empty_target

        async def counted(copier, *rest):
            emptied.append(copier)
            await empty_target(copier, *rest)

        with mutated([(Copier, "_empty_target", counted), _NO_COUNTS]):
            with work.before_the_fence():
                regions.until(lambda: work.job().args["scan_from"] == "done")
                work.cluster.admins[0].pause(8.0)
                for name in list(work.items)[:20]:
                    del work.items[name]
                    regions.must(A, "DeleteItem", TableName=TABLE, Key=key_of(name))
                regions.until(lambda: emptied)
            work.await_end()
        work.check()


def test_a_router_that_misses_the_conversion_finds_the_new_partitions():
    with with_plain_keys() as work:
        stale = work.cluster.routers[-1].product.catalog
        work.regions.run(0.5)
        with mock.patch.object(stale, "_apply_record", return_value=None):
            work.convert()
            work.await_end()
            assert stale.view.tables[TABLE].table_id == work.old_id
            work.begin()
            work.regions.run(2.0)
        work.end()
        assert min(work.done.values()) > 0
        assert not any(work.doubtful.values())


@pytest.mark.parametrize("is_planted", [False, True])
def test_a_write_whose_answer_is_lost_before_the_fence_is_not_done_again(is_planted):
    with with_plain_keys() as work:
        regions, router = work.regions, work.cluster.routers[-1]
        client, held, answers = router.product.client, [], []
        send = client.call

        def losing_the_answer(request, then, *rest):
            if isinstance(request, Write) and not held:
                return send(request, lambda answer: held.append((answer, then)), *rest)
            return send(request, then, *rest)

        update = {
            "UpdateExpression": "ADD n :one",
            "ExpressionAttributeValues": {":one": {"N": "1"}},
        }
        members = {"TableName": TABLE, "Key": key_of("single"), **update}
        with work.before_the_fence(), mock.patch.object(client, "call", losing_the_answer):
            regions.until(lambda: work.job().args["scan_from"] == "done")
            router.call("UpdateItem", members, lambda status, _: answers.append(status))
            regions.until(lambda: held)
        regions.until(lambda: router.product.catalog.view.tables[TABLE].converted_from)
        # The client's repetition has found the old partition closed.
        answer, then = held[0]
        with mutated([(TableEntry, "is_same_table", no)] if is_planted else []):
            router.post(lambda: then(WrongPartitionInDoubt(answer.id, 0)))
            regions.until(lambda: answers)
        assert (answers, work.count(TABLE, "single")) == (([200], 2) if is_planted else ([500], 1))


def test_a_conversion_can_be_given_up_behind_its_fence_and_begun_again():
    with with_plain_keys() as work:
        work.begin()
        with mutated([(Handover, "_compare_counts", lambda *_: asyncio.Event().wait())]):
            work.convert()
            work.regions.until(lambda: work.step() == Step.FENCE and work.table.is_fenced)
            work.regions.run(0.5)
            work.cancel()
            work.await_undone()
        work.end()
        assert work.longest_wait_s < 2.0
        assert (work.table.table_id, work.table.converts_to) == (work.old_id, 0)
        work.begin()
        work.convert()
        work.await_end()
        work.end()
