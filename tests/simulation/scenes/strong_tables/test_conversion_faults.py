"""A table becomes strong and regional again while clients write, and its admin dies or is deposed on the way."""

import asyncio
from contextlib import suppress
from dataclasses import replace
from unittest import mock

import pytest

from admin.control import lease
from admin.control.conversions import handover
from admin.control.conversions.sides import Side
from catalog.global_tables.waiting import waiting_reason
from catalog.job_kinds import Step
from catalog.strong_tables.replacing import with_region_replaced
from proto.wire.messages import Refused, Write
from runtime.cluster.catalog import WriteConflict, WriteOutcomeUnknown, update
from tests.simulation.scenes.strong_tables.conversions import (
    TABLE,
    catalog_writes_of_conversions,
    converting,
    functions,
    key_of,
)
from tests.simulation.strong.installation import A, B, C, regional_request


@pytest.fixture
def fences_at_once():
    """Scenes that spoil one fence after another need not wait between them."""
    with mock.patch.object(handover, "FENCE_AGAIN_S", (0.0,)):
        yield


@pytest.mark.usefixtures("fences_at_once")
def test_nothing_is_lost_if_the_admin_dies_after_each_write_to_a_catalog():
    with converting() as work:
        regions, places = work.regions, set()

        async def die_after(place, write):
            await write()
            if place not in places:
                places.add(place)
                admin = regions.world.process
                regions.world.after(0, lambda: admin.end(machine=False))
                regions.world.after(0.05, admin.restart)
                await asyncio.Event().wait()

        with catalog_writes_of_conversions(die_after):
            work.begin()
            regions.make_strong(TABLE, A, wait=False)
            regions.wait(lambda: regions.why_not_strong(TABLE), "not-strong", 200)
            regions.make_regional(TABLE, A, wait=False)
            regions.wait(lambda: regions.why_not_regional(TABLE, A), "not-regional", 200)
        work.end()
    assert functions(places) >= {
        *("_make_stretch_row", "_take_over", "_catch_up", "_fence_and_drain", "_commit", "_follow"),
        *("_begin", "_open", "make_regional", "_end_stretch_row"),
    }


@pytest.mark.usefixtures("fences_at_once")
def test_late_writes_of_a_deposed_admin_do_no_harm():
    """The first write from each place in the code is held back, and so is a copy of every round's writes.

    All of them arrive before each later fence ends, and again when the table is strong, and regional.
    """
    with converting() as work:
        regions, held, rounds, refusals = work.regions, {}, [], set()
        ask_all, compare_counts = Side._ask_all, handover.Handover._compare_counts

        async def hold_back(place, write):
            if place in held:
                return await write()
            held[place] = write
            raise WriteOutcomeUnknown("it is under way")

        async def keeping_copies(side, requests, at_once):
            requests = list(requests)
            if requests and isinstance(requests[0], Write) and requests[0].actions:
                rounds.append((side, requests))
            return await ask_all(side, requests, at_once)

        async def arrive():
            async def write_late(write):
                with suppress(WriteConflict):
                    await write()

            await asyncio.gather(*map(write_late, held.values()))
            for answers in await asyncio.gather(*(ask_all(*each, 100) for each in rounds[:12])):
                refusals.update(each.message for each in answers if isinstance(each, Refused))

        async def after_late_writes(self, copier):
            await compare_counts(self, copier)
            await arrive()

        with (
            catalog_writes_of_conversions(hold_back),
            mock.patch.object(Side, "_ask_all", keeping_copies),
            mock.patch.object(handover.Handover, "_compare_counts", after_late_writes),
        ):
            work.begin()
            for convert in (regions.make_strong, regions.make_regional):
                rounds.clear()
                convert(TABLE, A)
                regions.in_admin(regions.clusters[A].admins[0], arrive())
                work.end()
                work.begin()
        work.end()
    assert refusals == {
        "The table has taken a later round of its copy",
        "The table is not being filled",
    }


def test_a_fence_is_lifted_if_the_stretch_cluster_stops_answering_before_the_decision():
    with converting() as work:
        regions = work.regions
        work.begin()
        regions.make_strong(TABLE, A, wait=False)
        regions.until(lambda: regions.clusters[A].view.tables[TABLE].is_fenced)
        regions.network.cut_off(A)
        regions.until(lambda: not regions.clusters[A].view.tables[TABLE].is_fenced, 6.0)
        regions.until(lambda: "stays regional meanwhile" in waiting_reason(work.job()))
        work.end()
        assert work.longest_wait_s < 7.0
        # The client gives up, which needs no other region either.
        regions.must(A, "UpdateTable", **regional_request(TABLE, A))
        regions.until(lambda: regions.clusters[A].view.tables[TABLE].strong is None, 10.0)
        regions.network.mend()
        regions.wait(lambda: regions.why_not_regional(TABLE, A), "not-undone")
        work.check()


def test_the_fence_stays_and_the_job_says_why_while_the_commit_is_undecided():
    with converting() as work:
        regions = work.regions
        regions.make_strong(TABLE, A, wait=False)
        regions.until(lambda: work.step() == Step.COMMIT)
        regions.network.cut_off(A)
        regions.run(handover.FENCE_MAX_S[0] + 1)
        assert waiting_reason(work.job()) == (
            "the stretch cluster does not answer; "
            "the table takes no writes until it says whether the table has become strong"
        )
        status, _ = regions.call(A, "UpdateTable", **regional_request(TABLE, A))
        assert (
            status == 503
        )  # it is too late to give up, unless the stretch cluster has lost the table
        status, _ = regions.call(A, "PutItem", TableName=TABLE, Item=key_of("late"))
        assert status in (500, 503)
        assert work.scan() == work.items
        regions.network.mend()
        regions.wait(lambda: regions.why_not_strong(TABLE), "not-strong")
        work.region = C
        work.check()


def test_a_conversion_is_undone_if_another_region_takes_the_name_first():
    with converting() as work:
        regions = work.regions
        admin = regions.clusters[B].admins[0]
        admin.pause(lease.LEASE_S / 2)
        regions.make_strong(TABLE, A, wait=False)
        other = {
            "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
            "BillingMode": "PAY_PER_REQUEST",
        }
        attributes = [{"AttributeName": "id", "AttributeType": "S"}]
        regions.must(B, "CreateTable", TableName=TABLE, AttributeDefinitions=attributes, **other)
        work.begin()
        regions.until(lambda: regions.clusters[A].view.tables[TABLE].strong is None)
        regions.until(lambda: TABLE not in regions.stretch.view.tables)
        work.end()
        assert work.longest_wait_s < 0.5
        assert regions.describe(TABLE, A)["TableStatus"] == "ACTIVE"
        assert regions.describe(TABLE, B)["KeySchema"] == other["KeySchema"]
        assert regions.describe(TABLE, C) is None


def test_a_fence_counts_only_once_the_partitions_have_it():
    with converting(4) as work:
        regions, stretch = work.regions, work.regions.stretch
        regions.make_strong(TABLE, A)
        work.begin()
        regions.make_regional(TABLE, A, wait=False)
        regions.until(lambda: work.step() == Step.FENCE)
        work.longest_wait_s = 0.0  # the first token has waited for the creation of its table
        for admin in stretch.admins:
            admin.pause(2.0)
        regions.run(1.8)
        assert work.step() == Step.FENCE
        assert 0.0 < work.longest_wait_s < 1.0
        regions.until(lambda: work.step() == Step.CLOSE)
        # The converting region is given up for lost just now, and its successor needs the strong table.
        regions.clusters[A].admins[0].pause(1.5)
        admin = next(each for each in stretch.admins if each.product.lease.is_held)
        row = stretch.view.tables[TABLE]
        kept = replace(
            row.with_status(row.status), strong=with_region_replaced(row.strong, A, "new")
        )
        regions.in_admin(admin, admin.product.catalog.write([update(kept)]))
        regions.until(lambda: work.job() is None)
        work.end()
        assert stretch.view.tables[TABLE].strong.phase == "LEAVING"
