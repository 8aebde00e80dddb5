"""The client leaves a silent router within its timeout, although the connection lives, and does no write twice."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress

import pytest

from quorate import errors
from quorate._client import pipelines
from quorate.client import AsyncClient
from tests.local.grpc_api.both_clients import records
from tests.support.enforcing import ROOT_KEY
from tests.support.waiting import wait_until

KEY = {"pk": 1, "sk": 2}
ADD = {"Key": KEY, "UpdateExpression": "ADD n :one", "ExpressionAttributeValues": {":one": 1}}


@pytest.fixture
def either(connect, relays):
    with connect([each.address for each in relays], ROOT_KEY, timeout=5) as opened:
        yield opened


def used_first(client, relays):
    """Return the relay that has the client's requests, and then the other."""
    client.with_timeout(60).describe_limits()
    return sorted(relays, key=lambda each: "DescribeLimits" not in each.operations)


def test_a_healthy_router_is_not_left_for_a_silent_one(either, relays, table, monkeypatch):
    monkeypatch.setattr(pipelines, "RENEWAL_S", 0.2)
    healthy, silent = relays
    silent.answering.clear()
    count = 0
    while len(silent.calls) < 3 or len(healthy.peers("Pipeline")) < 3:
        either.with_timeout(2.5).update_item(TableName=table, **ADD)
        count += 1
    assert either.get_item(TableName=table, Key=KEY)["Item"]["n"] == count
    assert not silent.operations


def test_a_late_read_goes_to_the_next_router_and_a_prompt_one_does_not(either, relays, table):
    used, other = used_first(either, relays)
    either.with_timeout(60).scan(TableName=table)
    used.answering.clear()
    assert either.get_item(TableName=table, Key=KEY) == {}
    assert used.operations[-2:] == ["Scan", "GetItem"]
    assert other.operations == ["GetItem"]


def test_a_late_transaction_goes_to_both_routers_and_counts_once(either, relays, table):
    used_first(either, relays)[0].answering.clear()
    either.transact_write_items(TransactItems=[{"Update": {"TableName": table, **ADD}}])
    assert all("TransactWriteItems" in each.operations for each in relays)
    assert either.get_item(TableName=table, Key=KEY)["Item"]["n"] == 1


def test_a_late_write_is_not_sent_again_but_the_next_goes_elsewhere(either, relays, table):
    used, other = used_first(either, relays)
    used.answering.clear()
    with pytest.raises(errors.OutcomeUnknown):
        either.with_timeout(3).update_item(TableName=table, **ADD)
    assert not other.operations
    answer = either.update_item(TableName=table, **ADD, ReturnValues="ALL_NEW")
    assert answer["Attributes"]["n"] == 2


def test_a_router_that_was_left_still_gives_its_answers(either, relays, table):
    used, other = used_first(either, relays)
    used.answering.clear()
    with ThreadPoolExecutor() as threads:
        slow = either.with_timeout(60).update_item
        written = threads.submit(slow, TableName=table, **ADD, ReturnValues="ALL_NEW")
        wait_until(lambda: "UpdateItem" in used.operations, 30, "the write")
        either.list_tables()
        used.answering.set()
        assert written.result()["Attributes"]["n"] == 1
    assert other.operations == ["ListTables"]
    wait_until(lambda: not used.open_calls, 30, "the end of the first stream")


def test_callers_that_give_up_early_also_reach_the_next_router(relays):
    async def scenario():
        async with AsyncClient([each.address for each in relays], ROOT_KEY) as client:
            await client.list_tables()
            next(each for each in relays if each.operations).answering.clear()
            for _ in range(40):
                with suppress(TimeoutError):
                    return await asyncio.wait_for(client.list_tables(), 0.3)
        return {}

    assert "TableNames" in asyncio.run(scenario())
    assert all(each.operations for each in relays)


def test_an_idle_stream_ends_before_its_token(either, relays, monkeypatch):
    monkeypatch.setattr(pipelines, "RENEWAL_S", 1)
    monkeypatch.setattr("quorate._client.failover.IDLE_S", 0.1)
    either.list_tables()
    wait_until(lambda: not any(each.open_calls for each in relays), 30, "the stream's end")
    assert "TableNames" in either.list_tables()


def test_a_watch_leaves_a_silent_router(either, client, relays, table):
    with either.watch(table) as watch:
        next(each for each in relays if each.peers("Watch")).answering.clear()
        client.put_item(TableName=table, Item=KEY)
        assert records(watch, 1) == [KEY]
    assert all(each.peers("Watch") for each in relays)


def test_a_watch_goes_on_after_an_error(either, client, relays, table):
    with either.with_timeout(3).watch(table) as watch:
        for each in relays:
            each.answering.clear()
        client.put_item(TableName=table, Item=KEY)
        with pytest.raises(errors.NotExecuted):
            records(watch, 1)
        for each in relays:
            each.answering.set()
        assert records(watch, 1) == [KEY]


@pytest.mark.parametrize("knows_heartbeats", [True, False])
def test_neither_a_quiet_table_nor_a_slow_caller_moves_a_watch(
    client, relays, table, knows_heartbeats
):
    relay = relays[0]
    relay.knows_heartbeats = knows_heartbeats

    async def first_records(watch):
        return await anext(changes.records async for changes in watch if changes.records)

    async def scenario():
        async with (
            AsyncClient(relay.address, ROOT_KEY) as other,
            other.watch(table) as waiting,
            other.watch(table) as unread,
        ):
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(first_records(waiting), 4)
            client.put_item(TableName=table, Item=KEY)
            return [len(await first_records(each)) for each in (waiting, unread)]

    assert asyncio.run(scenario()) == [1, 1]
    assert len(relay.peers("Watch")) == 2


def test_watches_share_a_connection_up_to_a_limit(connect, relays, table, monkeypatch):
    monkeypatch.setattr("quorate._client.followers.WATCHES_PER_CONNECTION_MAX", 5)
    relay = relays[0]
    with connect(relay.address, ROOT_KEY) as client, ExitStack() as stack:
        watches = [stack.enter_context(client.watch(table)) for _ in range(6)]
        peers = relay.peers("Watch")
        assert (len(set(peers[:5])), len(set(peers))) == (1, 2)
        watches.pop(0).close()
        # Those that are read last must not hold up the first, however much waits for them.
        items = [{"pk": 1, "sk": n, "text": "x" * 300_000} for n in range(20)]
        for item in items:
            client.put_item(TableName=table, Item=item)
        assert all(records(each, len(items)) == items for each in watches)
