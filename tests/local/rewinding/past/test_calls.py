"""What the calls answer, what they read for it, and how they refuse. The simulation of archives has the model."""

import asyncio

import pytest

from admin.control.backups.past import service
from catalog.backups.rows import ArchiveRow, row_name
from cli.backups.past import PastUnreadable
from runtime.archive import overlay, versions
from runtime.objects.store import StoreUnavailable
from runtime.process import waiting
from storagenode.workers.archive import base_copies
from tests.local.backups.bucket_jobs import put_all, recoverable, settle
from tests.local.database import on_loop
from tests.local.encryption.locked_tables.keyed import encrypted, new_key, switch
from tests.local.rewinding.past.reading import reading

ON = {"PointInTimeRecoverySpecification": {"PointInTimeRecoveryEnabled": True}}
OFF = {"PointInTimeRecoverySpecification": {"PointInTimeRecoveryEnabled": False}}


def numbered(count, value):
    return [{"pk": {"S": f"k{n}"}, "v": {"S": value}} for n in range(count)]


async def filled_first(database):
    await database.create(Tags=[{"Key": "quorate:partitions", "Value": "4"}])
    await settle(database)
    await put_all(database, numbered(200, "base"))
    await database.on_table("UpdateContinuousBackups", **ON)


def watch_gets(it):
    """Return a list of the keys that are read from the store from now on."""
    store, keys = it.database.archive_store, []
    get = store.get

    async def watched(key):
        keys.append(key)
        return await get(key)

    store.get = watched
    return keys


@on_loop
async def test_the_past_has_every_acknowledged_write_and_no_later_one():
    async with reading() as it:
        await it.now()
        await it.put(kept="1", changed="1", deleted="1", same="1")
        since = await it.now()
        await it.put(changed="2", deleted=None, added="2", same="2", passing="2")
        await it.put(changed="3", same="1", passing=None)
        until = await it.now()
        await it.put(changed="late", kept="late")
        assert await it.items(since) == dict.fromkeys(("kept", "changed", "deleted", "same"), "1")
        assert await it.items(until) == {"kept": "1", "changed": "3", "added": "2", "same": "1"}
        assert await it.changes(since, until) == {
            "changed": ("1", "3"),
            "deleted": ("1", None),
            "added": (None, "2"),
            "same": ("1", "1"),
        }
        assert await it.changes(since, until, "deleted", "kept") == {"deleted": ("1", None)}
        assert await it.changes(until, until) == {}
        assert await it.history("changed") == ["late", "3", "2", "1", None]
        assert await it.history("passing") == [None, "2", None]
        assert await it.history("never") == [None]


@pytest.mark.parametrize("hashes_max", [1, 1000])
@on_loop
async def test_changes_cost_only_their_partitions_and_parts(monkeypatch, hashes_max):
    monkeypatch.setattr(base_copies, "PART_BYTES", 200)
    monkeypatch.setattr(base_copies, "SLICE_RECORDS", 2)
    monkeypatch.setattr(overlay, "HASHES_MAX", hashes_max)
    async with reading(create=filled_first) as it:
        await it.now()
        await put_all(it.database, numbered(100, "earlier"))
        since = await it.now()
        await it.put(k150="new", k1="new")
        until = await it.now()
        stored, gets = list(it.database.archive_store.content), watch_gets(it)
        assert await it.changes(since, until) == {"k150": ("base", "new"), "k1": ("earlier", "new")}

        def groups(keys):
            return {key.split("/")[-2] for key in keys if "/changes/" in key}

        assert len(groups(stored)) == 4
        assert len(groups(gets)) <= 2
        assert sum("/parts/" in key for key in stored) > 30
        assert sum("/parts/" in key for key in gets) == 1  # k1's image is in a segment


@on_loop
async def test_a_history_comes_in_pages_that_neither_repeat_nor_skip(monkeypatch):
    monkeypatch.setattr(versions, "PAGE_VERSIONS", 3)
    async with reading() as it:
        for n in range(12):
            if n % 2 == 0:
                await it.now()  # ends a segment
            await it.put(a=str(n), other=str(n))
        assert len(await it.pages("a")) >= 3
        assert await it.history("a") == [*map(str, reversed(range(12))), None]


@on_loop
async def test_a_stream_goes_on_where_it_broke_off(monkeypatch):
    monkeypatch.setattr(service, "PAGE_BYTES", 300)
    async with reading(create=filled_first) as it:
        since = await it.now()
        await put_all(it.database, numbered(200, "new"))
        until = await it.now()
        store = it.database.archive_store
        get, parts = store.get, []

        async def failing(key):
            if "/parts/" in key:
                parts.append(key)
                if len(parts) % 3 == 0:
                    raise StoreUnavailable("away")
            return await get(key)

        store.get = failing
        assert await it.changes(since, until) == {f"k{n}": ("base", "new") for n in range(200)}
        pauses = len(it.pauses)
        assert await it.items(until) == {f"k{n}": "new" for n in range(200)}
        assert 0 < pauses < len(it.pauses)


@on_loop
async def test_streams_are_limited_and_a_reader_that_leaves_frees_its_place(monkeypatch):
    monkeypatch.setattr(service, "STREAMS_MAX", 1)
    async with reading(create=filled_first) as it:
        at_ms = await it.now()
        store, places = it.database.archive_store, it.admin.api.past._streams
        get, parts = store.get, []

        async def hanging(key):
            if "/parts/" in key:
                parts.append(key)
                if len(parts) == 2:
                    await asyncio.Event().wait()
            return await get(key)

        store.get = hanging
        first = it.past.items(it.table, at_ms)
        await asyncio.to_thread(next, first)
        await waiting.until(lambda: len(parts) == 2)
        with pytest.raises(PastUnreadable, match="busy with other reads"):
            await it.items(at_ms)
        assert await it.history("k1") == ["base"]
        await asyncio.to_thread(first.close)
        await waiting.until(lambda: places.free == 1)
        assert len(await it.items(at_ms)) == 200


@pytest.mark.parametrize("kind", ["changes", "parts", "bases"])
@pytest.mark.parametrize("is_missing", [False, True])
@on_loop
async def test_a_damaged_or_swept_object_fails_every_read(kind, is_missing):
    async def create(database):
        await database.create()
        await settle(database)
        await database.put("a", v={"S": "1"})
        await database.on_table("UpdateContinuousBackups", **ON)

    async with reading(create=create) as it:
        since = await it.now()
        await it.put(a="2")
        until = await it.now()
        content = it.database.archive_store.content
        for key in [key for key in content if f"/{kind}/" in key]:
            if is_missing:
                del content[key]
            else:
                content[key] = content[key][:-1] + bytes([content[key][-1] ^ 1])
        for read in (
            lambda: it.items(until),
            lambda: it.changes(since, until),
            lambda: it.history("a"),
        ):
            with pytest.raises(PastUnreadable, match="The archive has lost"):
                await read()


@on_loop
async def test_times_that_are_not_offered_are_refused_with_those_that_are():
    async with reading() as it:
        first = await it.now()
        await it.put(a="1")
        before_gap = await it.now()
        await it.database.advance(10)
        await it.admin.backups.reconciler.prompt(it.table.table_id)
        last = await it.now()
        await it.admin.backups.reconciler.begin_anew(it.table.table_id, "a test")
        await it.put(a="2")
        after_gap = await it.now()
        await it.put(a="3")
        refusals = {
            first - 60_000: "before point-in-time recovery was switched on",
            first - 36 * 86_400_000: "before its recovery period",
            last + 3_600_000: r"in the future\. It can be read from \S+Z to \S+Z, and from",
            -1: "not a time",
            1 << 62: "not a time",
        }
        for at_ms, reason in refusals.items():
            with pytest.raises(PastUnreadable, match=reason):
                await it.items(at_ms)
        with pytest.raises(PastUnreadable, match="has a gap between"):
            await it.changes(before_gap, after_gap)
        with pytest.raises(PastUnreadable, match="is later than the end"):
            await it.changes(before_gap, first)
        assert await it.items(before_gap) == {"a": "1"}
        found = [each for page in await it.pages("a") for each in page.versions]
        assert sum(each.begins_window for each in found) == 2
        # A history since a time in the gap must not end with a version from before the gap.
        gap_us = (
            it.admin.catalog.view.rows(ArchiveRow)[row_name(it.table.table_id)].windows[0].latest_us
            + 1
        )
        pages = await asyncio.to_thread(list, it.past.history("items", {"pk": {"S": "a"}}, gap_us))
        assert all(each.time_us >= gap_us for page in pages for each in page.versions)
        assert (await it.history("a"))[:2] == ["3", "2"]
        assert (await it.history("a"))[-2:] == ["1", None]


@on_loop
async def test_the_present_is_chosen_again_if_it_falls_into_a_gap():
    async with reading() as it:
        await it.now()
        moments, reach = it.admin.backups.moments, it.admin.backups.moments._reach

        async def after_a_gap(*arguments):
            moments._reach = reach
            await it.put(b="1")  # the next window begins after this
            await it.admin.backups.reconciler.begin_anew(it.table.table_id, "a test")
            await reach(*arguments)

        await it.put(a="1")
        moments._reach = after_a_gap
        assert await it.items(await it.now()) == {"a": "1", "b": "1"}


@on_loop
async def test_a_table_without_recovery_or_of_another_life_is_refused():
    async with reading() as it:
        at_ms = await it.now()
        for key, reason in (({"pk": {"N": "1"}}, "consists of pk of type S"), ({"pk": 1}, "")):
            with pytest.raises(PastUnreadable, match=reason or None):
                await asyncio.to_thread(list, it.past.history("items", key))
        with pytest.raises(PastUnreadable, match="pk has the type S"):
            await asyncio.to_thread(it.past.moment, ["items"], 0, [{"N": "1"}])
        for name in ("", "\0" * 5000):
            with pytest.raises(PastUnreadable, match="there is no table"):
                await asyncio.to_thread(it.past.moment, [name])
        await it.database.on_table("UpdateContinuousBackups", **OFF)
        for read in (it.now, lambda: it.items(at_ms), lambda: it.history("a")):
            with pytest.raises(PastUnreadable, match="recovery is off for table items"):
                await read()
        await it.database.on_table("DeleteTable")
        await settle(it.database)
        with pytest.raises(PastUnreadable, match="there is no table items"):
            await it.items(at_ms)
        await recoverable(it.database)
        with pytest.raises(PastUnreadable, match="another one has its name"):
            await it.changes(at_ms, at_ms)


@on_loop
async def test_an_archive_that_is_behind_is_named_and_still_shows_older_versions(monkeypatch):
    monkeypatch.setattr(service, "HISTORY_WAIT_S", 0)
    async with reading() as it:
        await it.now()
        await it.put(a="1")
        await it.now()

        async def refusing(*_):
            raise StoreUnavailable("the disk is full")

        it.database.archive_store.put = refusing
        await it.put(a="2")
        assert "lacks the latest writes" in (await it.pages("a"))[0].trouble
        assert await it.history("a") == ["1", None]


@on_loop
async def test_a_locked_table_has_no_past_until_its_key_is_back():
    keys = []

    async def create(database):
        keys.append(await new_key(database))
        await recoverable(database, **encrypted(keys[0]))

    async with reading(create=create) as it:
        since = await it.now()
        await it.put(a="1")
        until = await it.now()
        await switch(it.database, keys[0], is_on=False)
        reads = (
            it.now,
            lambda: it.items(until),
            lambda: it.changes(since, until),
            lambda: it.history("a"),
        )
        for read in reads:
            with pytest.raises(PastUnreadable, match=f"table items is locked: .*{keys[0]}"):
                await read()
        await switch(it.database, keys[0], is_on=True)
        assert await it.changes(since, until) == {"a": (None, "1")}
