"""An erasure's work follows the request: what the nodes read for it, and how often they rewrite their files."""

import asyncio
from collections import Counter
from contextlib import nullcontext
from itertools import count
from unittest import mock

import pytest

from admin.control.access.gate import Gate
from admin.control.erasures import disks, eraser
from admin.control.jobs import NotYet
from catalog.erasures.rows import ProgressRow
from datamodel.items import erased_keys
from datamodel.items.key_encoding import collection_start
from proto.admin_pb2 import DescribeErasuresRequest
from runtime.jobs.pacing import Pacing
from runtime.jobs.scheduler import Scheduler
from runtime.time_slice import SLICE_S
from storagenode.workers.erasures import pages
from storagenode.workers.erasures.purges import Purges
from tests.simulation.clusters.copies import call, contents, put
from tests.simulation.parts import finish
from tests.simulation.regions.restores import TABLE, play
from tests.support.erasing import erase_fields
from tests.support.plain_keys import plain_keys

HOUR_S = 3600
OTHERS = {f"other-{number}": 1 for number in range(30)}
STREAM = {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"}


@pytest.fixture(autouse=True)
def _rig(monkeypatch):
    monkeypatch.setattr(Gate, "require", lambda *_: None)  # a scene calls admins without gRPC
    monkeypatch.setattr(disks, "INTERVAL_S", 2.0)  # so that a jump of the clocks is noticed


@pytest.fixture
def opened(monkeypatch):
    """The partition keys of the items that the pages of each node's sweeps have opened."""
    keys, real = [], pages.open_item

    def open_item(body, names):
        item = real(body, names)
        keys.append(item["pk"]["S"])
        return item

    monkeypatch.setattr(pages, "open_item", open_item)
    return keys


@pytest.fixture
def purges(monkeypatch):
    """How often each node has rewritten its files."""
    done, real = Counter(), Purges._purge

    async def purge(self, table_ids):
        await real(self, table_ids)
        done[self] += 1

    monkeypatch.setattr(Purges, "_purge", purge)
    return done


def erase(scene, table, *keys, prefixes=(), **more):
    fields = erase_fields(table, keys=keys, prefixes=prefixes)
    return scene.command(scene.a, "Erase", **fields, **more).erasure_id


def view_of(scene, cluster=None):
    admin = (cluster or scene.a).admins[0]
    scene.until(lambda: admin.is_running and admin.product.catalog.is_ready, "no-admin")
    return admin.product.catalog.view


def states(scene, cluster=None):
    return {each.erasure_id: each for each in view_of(scene, cluster).rows(ProgressRow).values()}


def await_all(scene, field, cluster=None):
    def holds():
        return {getattr(each, field) for each in states(scene, cluster).values()} == {True}

    scene.until(holds, field, lambda: states(scene, cluster), every_s=0.1)


def in_one_table(script, **members):
    def with_table(scene):
        scene.create(scene.a, "own", **members)
        put(scene.a, "own", **OTHERS)
        script(scene)

    play(with_table, 0, letters="ab")


# --- deleting ---


def test_every_region_reads_only_the_items_of_a_whole_key(opened):
    def script(scene):
        scene.write(scene.a, gone=1, **OTHERS)
        scene.agree(among="ab")
        scene.network.without_items = "b"  # so it must find the item by itself
        erase(scene, TABLE, "gone")
        del scene.items["gone"]
        scene.agree(among="ab")
        scene.mend()
        await_all(scene, "is_settled")

    play(script, 0, letters="ab")
    assert set(opened) == {"gone"}


@pytest.mark.parametrize(("is_plain", "has_index"), [(False, False), (True, True)])
def test_a_whole_key_goes_from_both_sides_of_a_split_and_from_a_local_index(
    opened, is_plain, has_index
):
    def script(scene):
        names = ("pk", "sk", "by") if has_index else ("pk", "sk")
        hashed, *ranged = (
            {"AttributeName": name, "KeyType": "RANGE" if name != "pk" else "HASH"}
            for name in names
        )
        index = {"IndexName": "local", "Projection": {"ProjectionType": "ALL"}}
        local = {"LocalSecondaryIndexes": [index | {"KeySchema": [hashed, ranged[-1]]}]}
        with plain_keys() if is_plain else nullcontext():
            call(
                scene.a,
                "CreateTable",
                TableName="own",
                BillingMode="PAY_PER_REQUEST",
                KeySchema=[hashed, ranged[0]],
                AttributeDefinitions=[{"AttributeName": e, "AttributeType": "S"} for e in names],
                Tags=[{"Key": "quorate:partitions", "Value": "1"}],
                **(local if has_index else {}),
            )
            contents(scene.a, "own")
        keys = [("gone", str(number)) for number in range(40)] + [(e, "0") for e in "abcdef"]
        for key, sort in keys:
            item = {"pk": {"S": key}, "sk": {"S": sort}, "by": {"S": sort}}
            call(scene.a, "PutItem", TableName="own", Item=item)
        table = view_of(scene).tables["own"]
        assert bool(table.key_schema.secret) != is_plain
        if not has_index:  # with one, no split divides a collection
            scene.command(scene.a, "SplitPartitions", target="own")
            scene.until(lambda: len(view_of(scene).partitions(table.table_id)) == 2, "no-split")
            bound = view_of(scene).partitions(table.table_id).rows[1].start
            assert collection_start(bound) < bound, "it lies within the collection"
        erasure_id = erase(scene, "own", "gone")
        await_all(scene, "is_settled")
        assert states(scene)[erasure_id].deleted == 40
        for members in ({}, {"IndexName": "local"})[: 1 + has_index]:
            items = call(scene.a, "Scan", TableName="own", ConsistentRead=True, **members)["Items"]
            assert sorted(each["pk"]["S"] for each in items) == list("abcdef")

    play(script, 0, letters="ab")
    assert set(opened) == {"gone"}


@pytest.mark.parametrize(
    ("step_s", "slices", "longest"),
    [(0.0, 1, len(OTHERS)), (0.23 * SLICE_S, 1, 3), (0.7 * SLICE_S, 3, 3), (1.0, 3, 1)],
)
def test_a_page_ends_by_the_clock_and_still_gets_on(monkeypatch, opened, step_s, slices, longest):
    monkeypatch.setattr(
        Scheduler, "step_size", lambda _, short, full: short if slices == 1 else full
    )
    lengths, real = [], pages.ErasurePages._read

    def read(self, *arguments):
        self._now, before = count(0, step_s).__next__, len(opened)
        found = real(self, *arguments)
        lengths.append(len(opened) - before)
        return found

    def script(scene):
        erase(scene, "own", prefixes=["other-2"])
        await_all(scene, "is_settled")
        assert sorted(contents(scene.a, "own")) == sorted(e for e in OTHERS if "-2" not in e)

    monkeypatch.setattr(pages.ErasurePages, "_read", read)
    in_one_table(script)
    assert max(lengths) == longest


def test_a_sweep_of_the_table_holds_up_no_whole_key_and_is_not_restarted(monkeypatch, opened):
    real = eraser.Sweeps.page

    async def page(self, table, start, rules, *, deletes):
        if not rules[0].keys.has_places_in(table.key_schema):
            await asyncio.sleep(0.5)
        return await real(self, table, start, rules, deletes=deletes)

    def script(scene):
        first = erase(scene, "own", prefixes=["none#"])
        scene.until(lambda: len(opened) > 2, "not-begun")
        whole = erase(scene, "own", "other-0")
        scene.until(lambda: states(scene)[whole].is_settled, "not-erased")
        assert not states(scene)[first].is_swept
        for number in range(20):
            erase(scene, "own", prefixes=[f"later-{number}#"])
            scene.wait(2.0)
            if states(scene)[first].is_swept:
                break
        assert states(scene)[first].is_swept
        await_all(scene, "is_settled")

    monkeypatch.setattr(pages, "PAGE_RECORDS", 2)
    monkeypatch.setattr(eraser, "TURN_S", 0.1)
    monkeypatch.setattr(eraser.Sweeps, "page", page)
    in_one_table(script)


def test_an_update_hashes_its_key_once_under_many_open_erasures():
    def script(scene):
        with mock.patch.object(eraser.Eraser, "_delete", side_effect=NotYet("held back")):
            for number in range(20):
                erase(scene, "own", f"other-{number}")
            scene.until(lambda: len(view_of(scene).tables["own"].erasing) == 20, "no-rules")
            scene.wait(3.0)
        update = {"UpdateExpression": "ADD v :one", "ReturnValues": "ALL_NEW"}
        update |= {"TableName": "own", "ExpressionAttributeValues": {":one": {"N": "1"}}}
        with (
            mock.patch.object(eraser.Eraser, "reconcile"),
            mock.patch.object(erased_keys, "_digest", wraps=erased_keys._digest) as digest,
        ):
            found = [
                call(scene.a, "UpdateItem", Key={"pk": {"S": key}}, **update)["Attributes"]["v"]
                for key in ("other-19", "other-20")
            ]
        assert (found, digest.call_count) == ([{"N": "1"}, {"N": "2"}], 2)

    in_one_table(script)


# --- rewriting ---


def disks_in(scene, erasure_id):
    admin, request = scene.a.admins[0], DescribeErasuresRequest(table_name="own", counts=True)
    request.erasure_id = erasure_id
    (found,) = finish(admin, admin.product.api.DescribeErasures(request, None)).erasures
    return [each.last_ms for each in found.holders if each.kind == "disks"]


def pass_hours(scene, hours):
    scene.pass_time(hours * HOUR_S)
    scene.wait(10.0)


def test_a_hundred_erasures_in_an_hour_rewrite_twice_and_cost_later_runs_nothing(
    monkeypatch, purges
):
    seen, real = [], eraser.Eraser._advance

    def advance(self, view, name, rows):
        seen.append(len(rows))
        return real(self, view, name, rows)

    def script(scene):
        for number in range(100):
            last = erase(scene, "own", f"other-{number}")
            if number % 10 == 9:
                await_all(scene, "is_settled")
                scene.pass_time(HOUR_S / 10)
        assert max(seen) == 10
        assert contents(scene.a, "own") == {}
        scene.a.admins[0].end(machine=False)
        scene.a.admins[0].restart()
        pass_hours(scene, 21.9)
        (last_ms,) = disks_in(scene, last)
        hours_left = (last_ms / 1000 - scene.a.admins[0].wall_s()) / HOUR_S
        assert (not purges, 48 < hours_left < 52) == (True, True), hours_left
        pass_hours(scene, 0.2)
        await_all(scene, "is_purged")
        assert list(purges.values()) == [1] * len(scene.a.nodes)
        assert disks_in(scene, last), "the stream has records of the items"
        for _ in range(3):
            pass_hours(scene, 25)
        assert list(purges.values()) == [2] * len(scene.a.nodes)
        assert disks_in(scene, last) == []

    monkeypatch.setattr(eraser.Eraser, "_advance", advance)
    in_one_table(script, StreamSpecification=STREAM)


def test_further_erasures_neither_restart_a_rewrite_nor_count_as_served_by_it(monkeypatch, purges):
    real, begun = Purges._drop_entries, []

    async def slowly(self, table_ids):
        begun.append(self)
        await asyncio.sleep(10.0)
        await real(self, table_ids)

    def script(scene):
        first = erase(scene, "own", "other-0", rewrites_now=True)
        scene.until(lambda: begun, "not-begun")
        for number in range(1, 15):
            erase(scene, "own", f"other-{number}")
            scene.wait(1.5)
        assert [key for key, each in states(scene).items() if each.is_purged] == [first]
        assert set(purges.values()) == {1}
        erase(scene, "own", "other-0", rewrites_now=True)  # it finds nothing, and serves all
        await_all(scene, "is_settled")
        await_all(scene, "is_purged")
        assert set(purges.values()) == {2}

    monkeypatch.setattr(Purges, "_drop_entries", slowly)
    in_one_table(script)


def test_the_disks_of_every_region_are_rewritten_although_the_table_has_gone(purges):
    def script(scene):
        erase(scene, TABLE, "stays")
        for cluster in scene.clusters:
            await_all(scene, "is_settled", cluster)
        for cluster in (scene.b, scene.a):
            scene.until(
                lambda: not scene.error_of(cluster, "DeleteTable", TableName=TABLE),  # noqa: B023
                "not-deleted",
            )
            scene.until(lambda: not scene.has_table(cluster), "stays")  # noqa: B023
        assert not purges
        pass_hours(scene, 24)
        for cluster in scene.clusters:
            await_all(scene, "is_purged", cluster)
        assert len(purges) == len(scene.a.nodes) + len(scene.b.nodes)

    play(script, 0, letters="ab")


@pytest.mark.parametrize("has_clients", [False, True])
def test_pages_and_their_deletions_take_turns_only_beside_clients(monkeypatch, has_clients):
    asked, grant = set(), Scheduler._grant

    def granted(scheduler, begin):
        asked.add(begin.__qualname__.partition(".")[0])
        grant(scheduler, begin)

    def script(scene):
        monkeypatch.setattr(Pacing, "gives_way", lambda *_: has_clients)
        monkeypatch.setattr(Scheduler, "_grant", granted)
        erase(scene, "own", prefixes=["other-2"])
        await_all(scene, "is_settled")
        assert sorted(contents(scene.a, "own")) == sorted(e for e in OTHERS if "-2" not in e)

    in_one_table(script)
    assert asked == ({"Scheduler", "JobWrites"} if has_clients else set())
