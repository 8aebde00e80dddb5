"""Streams that a router has not heard of: it is new itself, or they are."""

from dataclasses import replace

import pytest

from catalog.rows import stream_key
from catalog.stored_rows import row_key
from datamodel.errors import ResourceNotFoundError, ServiceUnavailableError
from router.context import RequestContext
from router.streams.stream_access import find_shard, find_stream, stream_of
from router.tables.lookup import Visit
from runtime.streams.stream_ids import ShardName
from tests.unit.router.table_operations_harness import ARN, CREATE, Router, run

STREAM = {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"}
TIMEOUT_S = 0.2


async def made(router):
    """ARN and label of a table's stream."""
    created = await router.ok(
        "CreateTable", TableName="orders", **CREATE, StreamSpecification=STREAM
    )
    description = created["TableDescription"]
    return description["LatestStreamArn"], description["LatestStreamLabel"]


def caller(router):
    return Visit(router.services, "DescribeStream", None, RequestContext(b""))


def soon(router):
    return router.services.now() + TIMEOUT_S


def test_a_router_that_has_just_started_knows_streams():
    async def scenario(router):
        arn, label = await made(router)
        for look in (
            lambda new: find_stream(arn, caller(new), soon(new)),
            lambda new: stream_of(256, label, caller(new), soon(new)),
        ):
            new = Router(router.cluster)
            assert not new.catalog.is_ready
            assert (await look(new)).label == label
            await new.catalog.stop()
        new = Router(router.cluster)
        listed = await new.ok("ListStreams")
        assert [stream["StreamArn"] for stream in listed["Streams"]] == [arn]
        await new.catalog.stop()

    run(scenario)


def test_a_stream_and_a_shard_that_are_newer_than_the_copy():
    async def scenario(router):
        arn, label = await made(router)
        stream = await find_stream(arn, caller(router), soon(router))
        router.catalog.view.apply(stream_key(256, label), None)
        assert await stream_of(256, label, caller(router), soon(router)) == stream
        router.catalog.view.apply(stream_key(256, label), None)
        assert await find_stream(arn, caller(router), soon(router)) == stream
        (partition,) = router.catalog.view.partitions(256)
        router.catalog.view.apply(row_key(partition), None)
        with pytest.raises(ServiceUnavailableError):  # it is asked for, and there is no node here
            await find_shard(stream, ShardName(partition.group, 1), router.services, soon(router))

    run(scenario)


@pytest.mark.parametrize(("before", "after"), [("ENABLING", "ENABLED"), ("DISABLING", "DISABLED")])
def test_a_stream_that_has_settled_is_not_shown_as_changing(before, after):
    async def scenario(router):
        arn, label = await made(router)
        await router.catalog.stop()  # its copy lags from here on
        row = router.cluster.row(stream_key(256, label))
        router.catalog.view.apply(
            row_key(row), replace(row, status=before, version=row.version + 1)
        )
        router.cluster.put(replace(row, status=after, version=row.version + 2))
        for is_away, shown in ((True, before), (False, after)):
            router.cluster.is_away = is_away
            assert (await find_stream(arn, caller(router), soon(router))).status == shown

    run(scenario)


def test_only_the_catalog_says_that_there_is_no_stream():
    async def scenario(router):
        _, label = await made(router)
        for arn in (f"{ARN}orders/stream/2020-01-01T00:00:00.000", f"{ARN}none/stream/{label}"):
            with pytest.raises(ResourceNotFoundError):
                await find_stream(arn, caller(router), soon(router))
            router.cluster.is_away = True
            with pytest.raises(ServiceUnavailableError):
                await find_stream(arn, caller(router), soon(router))
            with pytest.raises(ServiceUnavailableError):
                await stream_of(999, label, caller(router), soon(router))
            router.cluster.is_away = False
        with pytest.raises(ResourceNotFoundError):
            await stream_of(999, label, caller(router), soon(router))

    run(scenario)
