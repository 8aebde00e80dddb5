"""FollowStream over gRPC gives each record once, wherever a call is lost."""

from contextlib import asynccontextmanager
from functools import partial

import grpc
import pytest

from proto.dynamodb_pb2 import FollowStreamRequest
from proto.dynamodb_pb2_grpc import DynamoDBStub
from router.streams import shared_reader
from router.transports.grpc_server import serve_grpc
from tests.local.database import HERE, on_loop
from tests.local.streams.table import HOUR_S, IN_LOWER_HALF, streamed_table


class Client:
    """Keeps its positions as the manual says. An older one does not know the field `positions`."""

    def __init__(self, stub, table, is_older):
        self.keys, self.done = [], {}
        self._stub, self._table, self._is_older, self._call = stub, table, is_older, None

    def call(self, start="LATEST"):
        self.lose_call()
        request = FollowStreamRequest(stream_arn=self._table.arn, start=start, after=self.done)
        self._call = self._stub.FollowStream(request, timeout=30)

    def lose_call(self):
        if self._call is not None:
            self._call.cancel()

    async def take(self):
        """Handle one message, and return whether there was one."""
        batch = await self._call.read()
        if batch is grpc.aio.EOF:
            return False
        self.keys += [int(each.dynamodb.keys.attributes["pk"].s) for each in batch.records]
        if not self._is_older:
            self.done.update(batch.positions)
        self.done[batch.shard_id] = batch.resume_after
        return True

    async def resume_to_the_end(self):
        """End the stream, read the rest in a new call, and return all keys that have come."""
        await self._table.disable()
        self.call()
        while await self.take():
            pass
        return sorted(self.keys)


@asynccontextmanager
async def followed(partitions=1, *, is_older=False):
    async with streamed_table(partitions) as table:
        database = table.database
        server = await serve_grpc(
            "127.0.0.1:0",
            partial(database.dispatch, HERE),
            lambda: True,
            lambda: b"0" * 52,
            follow=database.router(HERE).follow_stream,
        )
        try:
            async with grpc.aio.insecure_channel(f"127.0.0.1:{server.port}") as channel:
                yield table, Client(DynamoDBStub(channel), table, is_older)
        finally:
            await server.stop()


@pytest.mark.parametrize(("is_older", "messages"), [(False, 1), (True, 4)])
@pytest.mark.parametrize("earlier", [0, 40])
@on_loop
async def test_a_call_that_is_lost_before_any_record_misses_none(earlier, is_older, messages):
    async with followed(4, is_older=is_older) as (table, client):
        await table.put(earlier)
        client.call()
        for _ in range(messages):
            await client.take()
        client.lose_call()
        later = await table.put(3)
        await table.split()
        later += await table.put(20)
        assert await client.resume_to_the_end() == later


@pytest.mark.parametrize("change", ["split", "roll_over"])
@on_loop
async def test_latest_holds_for_shards_with_a_parent_and_for_those_that_stay_quiet(change):
    async with followed(2, is_older=True) as (table, client):
        await table.put(20)
        await getattr(table, change)()
        await table.put(20)
        client.call()
        await client.take()
        later = await table.put(1)
        while not client.keys:
            await client.take()
        assert await client.resume_to_the_end() == later


@on_loop
async def test_shards_that_appear_after_the_call_are_read_whole(monkeypatch):
    """A stream that is being enabled has no shards at first."""
    async with followed(2) as (table, client):
        later = []

        async def none_yet(*_):
            monkeypatch.undo()
            later.extend(await table.put(5))
            return []

        monkeypatch.setattr(shared_reader, "shards_of", none_yet)
        client.call()
        await client.take()
        assert await client.resume_to_the_end() == later == [0, 1, 2, 3, 4]


@on_loop
async def test_a_shard_that_ended_empty_can_be_resumed():
    async with followed(4) as (table, client):
        keys = await table.put(1)
        await table.disable()
        for _ in range(2):
            client.call("TRIM_HORIZON")
            while await client.take():
                pass
            # What release 0.12.1 gave for such a shard.
            client.done[min(client.done, key=client.done.get)] = ""
        assert client.keys == keys


@pytest.mark.parametrize(
    "unread", ["nothing", "in the shard", "in its child", "in a child that is gone"]
)
@on_loop
async def test_records_that_were_trimmed_unread_end_the_call(unread):
    async with followed(is_older=True) as (table, client):
        await table.put(1)
        client.call("TRIM_HORIZON")
        await client.take()
        client.lose_call()
        await table.put(unread == "in the shard")
        await table.roll_over()
        await table.put("child" in unread)
        if "gone" in unread:
            await table.roll_over()
        await table.database.advance(25 * HOUR_S)
        await table.put(1)
        if unread == "nothing":
            assert await client.resume_to_the_end() == [0, 1]
        else:
            with pytest.raises(grpc.RpcError) as raised:
                await client.resume_to_the_end()
            assert raised.value.code() is grpc.StatusCode.OUT_OF_RANGE


@pytest.mark.parametrize("has_parent", [False, True])
@pytest.mark.parametrize("unread", ["nothing", "in the sibling", "in a sibling that is gone"])
@on_loop
async def test_a_trim_is_noticed_in_the_sibling_of_a_shard_without_records(unread, has_parent):
    async with followed() as (table, client):
        await table.put(has_parent)
        await table.roll_over()
        client.call()
        await client.take()
        client.lose_call()
        await table.split_without_filler()
        await table.put(unread != "nothing")  # the keys 0 to 2 belong to the new partition
        if "gone" in unread:
            await table.roll_over()
        await table.database.advance(25 * HOUR_S)
        kept = await table.put(1)
        client.call()
        if unread == "nothing":
            await client.take()
            assert client.keys == kept
        else:
            with pytest.raises(grpc.RpcError) as raised:
                await client.take()
            assert raised.value.code() is grpc.StatusCode.OUT_OF_RANGE


@pytest.mark.parametrize("hours", [23, 25])
@on_loop
async def test_a_position_before_a_splits_filler_lasts_as_long_as_that_is_kept(hours):
    """Afterwards nothing proves that the record was no change."""
    async with followed() as (table, client):
        client.call()
        await client.take()
        client.lose_call()
        await table.split()
        await table.database.advance(hours * HOUR_S)
        kept = await table.put(10)
        if hours < 24:
            assert await client.resume_to_the_end() == kept
        else:
            with pytest.raises(grpc.RpcError) as raised:
                await client.resume_to_the_end()
            assert raised.value.code() is grpc.StatusCode.OUT_OF_RANGE


@pytest.mark.parametrize("is_unread", [False, True])
@pytest.mark.parametrize("is_gone", [False, True])
@pytest.mark.parametrize("partition", ["quiet", "split off"])
@on_loop
async def test_a_trim_is_noticed_in_a_partition_that_has_sent_nothing(
    partition, is_gone, is_unread
):
    async with followed(2 if partition == "quiet" else 1) as (table, client):
        await table.database.put(str(IN_LOWER_HALF))
        client.call("TRIM_HORIZON")
        await client.take()
        client.lose_call()
        if partition == "split off":
            await table.split()
        await table.put(is_unread)  # the keys 0 to 2 belong to the upper half
        if is_gone:
            await table.roll_over()
        await table.database.advance(25 * HOUR_S)
        kept = await table.put(1)
        if is_unread:
            with pytest.raises(grpc.RpcError) as raised:
                await client.resume_to_the_end()
            assert raised.value.code() is grpc.StatusCode.OUT_OF_RANGE
        else:
            assert await client.resume_to_the_end() == [*kept, IN_LOWER_HALF]


@pytest.mark.parametrize("is_older", [False, True])
@on_loop
async def test_records_that_were_trimmed_before_the_first_call_are_not_owed(is_older):
    async with followed(2, is_older=is_older) as (table, client):
        await table.put(20)
        await table.roll_over()
        await table.database.advance(25 * HOUR_S)
        kept = await table.put(1)
        client.call("TRIM_HORIZON")
        await client.take()
        client.lose_call()
        kept += await table.put(20)
        assert await client.resume_to_the_end() == kept


@pytest.mark.parametrize("with_its_shard", [False, True])
@on_loop
async def test_a_record_that_is_trimmed_while_a_call_begins_is_skipped(monkeypatch, with_its_shard):
    async with followed() as (table, client):
        await table.put(3)
        if with_its_shard:
            await table.roll_over()
        kept, read = [], shared_reader.read

        async def read_late(*arguments, **named):
            monkeypatch.undo()
            await table.database.advance(25 * HOUR_S)
            kept.extend(await table.put(1))
            return await read(*arguments, **named)

        monkeypatch.setattr(shared_reader, "read", read_late)
        client.call("TRIM_HORIZON")
        await client.take()
        assert await client.resume_to_the_end() == kept == [3]


@on_loop
async def test_a_reader_that_fails_ends_the_call(monkeypatch):
    async with followed() as (table, client):
        await table.put(1)
        monkeypatch.setattr(shared_reader, "stream_record", lambda *_: 1 / 0)
        client.call("TRIM_HORIZON")
        with pytest.raises(grpc.RpcError) as raised:
            await client.take()
        assert raised.value.code() is grpc.StatusCode.INTERNAL
