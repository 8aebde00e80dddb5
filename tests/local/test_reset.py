"""`reset` leaves nothing behind, whatever is under way."""

import asyncio
import gc
import time
import weakref

import pytest

from datamodel.errors import ResourceNotFoundError
from router.context import RequestContext
from tests.local.database import HERE, INDEX, STREAM, THERE, Refused, on_loop, started


@pytest.fixture(params=["memory", "disk"])
def place(request, tmp_path):
    return f"--data-dir={tmp_path}" if request.param == "disk" else "--host=127.0.0.1"


@on_loop
async def test_tables_streams_and_the_clock_start_over(place, tmp_path, caplog):
    (tmp_path / "notes.txt").write_text("not ours")
    async with started(place, f"--regions={HERE},{THERE}") as db:
        for _ in range(2):
            await db.create(**INDEX, **STREAM, DeletionProtectionEnabled=True)
            await db.replicate()
            assert await db.keys(THERE) == await db.keys(IndexName="byg") == []
            await db.advance(3600)
            await db.put("a", g={"S": "g"})
            await db.reset()
            assert db.now() <= time.time()
            for region in (HERE, THERE):
                assert (await db.call("ListTables", region))["TableNames"] == []
                assert (await db.call("ListStreams", region))["Streams"] == []
    assert (tmp_path / "notes.txt").exists()
    assert [r.message for r in caplog.records if r.levelname not in ("INFO", "DEBUG")] == []


@on_loop
async def test_a_request_sees_the_old_state_or_the_new_one(place):
    async with started(place) as db:

        async def write(key):
            while True:
                await db.put(key, g={"S": "g"})
                await db.keys(IndexName="byg")

        for turns in range(0, 24, 4):
            await db.create(**INDEX)
            assert await db.keys() == []
            writers = asyncio.gather(*map(write, "abcd"), return_exceptions=True)
            for _ in range(turns):
                await asyncio.sleep(0)
            await asyncio.gather(db.reset(), db.advance(1), db.reset())
            for error in await writers:
                assert isinstance(error, Refused)
                assert "ResourceNotFound" in str(error)


@on_loop
async def test_a_caller_that_leaves_breaks_nothing(place):
    async with started(place) as db:
        await db.create()
        resetting = asyncio.create_task(db.reset())
        for _ in range(3):
            await asyncio.sleep(0)
        resetting.cancel()
        await db.advance(0)
        assert (await db.call("ListTables"))["TableNames"] == []


@on_loop
async def test_following_a_stream_ends():
    async with started() as db:
        arn = (await db.create(**STREAM))["LatestStreamArn"]
        await db.put("a")
        batches = db.follow_stream(HERE, arn, "TRIM_HORIZON", {}, RequestContext(b"0" * 52))
        assert len((await anext(batches)).records) == 1
        waiting = asyncio.ensure_future(anext(batches))
        await db.reset()
        with pytest.raises(ResourceNotFoundError):
            await waiting


@on_loop
async def test_no_task_or_timer_keeps_the_old_state_alive():
    async with started(f"--regions={HERE},{THERE}", "--eventual-read-lag=10") as db:
        await db.create(**INDEX, **STREAM)
        await db.replicate()
        await db.put("a", g={"S": "g"})
        await db.advance(1)
        parts = [
            weakref.ref(part)
            for region in db._instance.regions.values()
            for part in (region.storage.node, region.admin.catalog, region.router.client)
        ]
        await db.reset()
        async with asyncio.timeout(30):
            while any(part() for part in parts):
                await asyncio.sleep(0.05)
                gc.collect()
