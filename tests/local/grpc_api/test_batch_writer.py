"""The batch writer stores the values that it was given, and loses no write in silence."""

import asyncio
from enum import Enum, IntEnum

import pytest

from quorate import errors
from quorate.client import AsyncClient
from tests.conformance.tables import create_request
from tests.local.grpc_api.both_clients import records
from tests.support.enforcing import ROOT_KEY

Status = Enum("Status", {"OPEN": "open"}, type=str)
Rank = IntEnum("Rank", {"HIGH": 7})
ITEMS = [{"pk": 1, "sk": n} for n in range(50)]


@pytest.fixture
def either(connect, enforcing):
    with connect(enforcing.grpc, ROOT_KEY) as opened:
        yield opened


def stored(client, table):
    return list(client.scan_items(TableName=table, ConsistentRead=True))


def puts(items):
    return [{"PutRequest": {"Item": each}} for each in items]


def test_an_enum_is_its_value_in_puts_deletes_and_watches(either, enforcing, table):
    name, stream = f"{table}-text", {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"}
    either.create_table(**create_request(name, "S"), StreamSpecification=stream)
    either.wait_until_active(name)
    with either.watch(name, [Status.OPEN]) as watch, either.batch_writer(name) as batch:
        batch.put({"pk": "open", "replaced": True})
        batch.put({"pk": Status.OPEN, Status.OPEN: [Status.OPEN, {Status.OPEN}, Rank.HIGH]})
        batch.flush()
        assert enforcing.client("dynamodb").scan(TableName=name)["Items"] == [
            {"pk": {"S": "open"}, "open": {"L": [{"S": "open"}, {"SS": ["open"]}, {"N": "7"}]}}
        ]
        assert records(watch, 1) == [{"pk": "open", "open": ["open", {"open"}, 7]}]
        batch.delete({"pk": Status.OPEN})
    assert stored(either, name) == []
    either.delete_table(TableName=name)


def test_all_is_stored_when_the_caller_raises(either, table):
    def load():
        with either.batch_writer(table) as batch:
            for item in ITEMS[:40]:
                batch.put(item)
            raise LookupError

    with pytest.raises(LookupError):
        load()
    assert stored(either, table) == ITEMS[:40]


def test_nothing_is_held_where_nothing_would_send_it(either, table):
    batch = either.batch_writer(table)
    batch.put(ITEMS[0])
    assert stored(either, table) == ITEMS[:1]
    with batch:
        batch.put(ITEMS[1])
        assert stored(either, table) == ITEMS[:1]
    batch.put(ITEMS[2])
    assert stored(either, table) == ITEMS[:3]


def test_no_item_is_lost_if_the_names_of_the_key_lack_the_sort_key(either, table):
    with either.batch_writer(table, ["pk"]) as batch:
        for item in ITEMS[:4]:
            batch.put(item)
        batch.delete(ITEMS[3])
    assert stored(either, table) == ITEMS[:3]


def test_refused_items_are_handed_back_and_all_others_stored(either, table):
    large, mistyped = {"pk": 2, "sk": 0, "text": "x" * 410_000}, {"pk": True, "sk": 3}
    handed_back = []
    with either.batch_writer(table) as batch:
        for item in [*ITEMS[:5], large, *ITEMS[5:20], mistyped, *ITEMS[20:]]:
            try:
                batch.put(item)
            except errors.ValidationException as error:
                handed_back.append(error)
        with pytest.raises(UnicodeEncodeError):
            batch.put({"pk": 3, "sk": 0, "text": "\ud800"})
    assert stored(either, table) == ITEMS
    assert [each.unconfirmed for each in handed_back] == [puts([large, mistyped])]


def test_a_batch_without_an_answer_is_handed_back_and_not_sent_again(connect, relays, table):
    relay = relays[0]
    with connect(relay.address, ROOT_KEY) as client:
        client.list_tables()
        with client.with_timeout(2).batch_writer(table, ("pk", "sk")) as batch:
            batch.put(ITEMS[0])
            batch.delete(ITEMS[1])
            relay.answering.clear()
            with pytest.raises(errors.OutcomeUnknown) as failed:
                batch.flush()
            relay.answering.set()
    assert failed.value.unconfirmed == [*puts(ITEMS[:1]), {"DeleteRequest": {"Key": ITEMS[1]}}]
    assert relay.operations.count("BatchWriteItem") == 1


def test_a_write_to_a_missing_table_is_handed_back(either):
    with pytest.raises(errors.ResourceNotFoundException) as failed:
        either.batch_writer("missing").put(ITEMS[0])
    assert failed.value.unconfirmed == puts(ITEMS[:1])


def test_a_cancelled_batch_is_still_held(client, relays, table):
    relay = relays[0]

    async def scenario():
        async with (
            AsyncClient(relay.address, ROOT_KEY) as other,
            other.batch_writer(table, ("pk", "sk")) as batch,
        ):
            relay.answering.clear()
            for item in ITEMS[:24]:
                await batch.put(item)
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(batch.put(ITEMS[24]), 0.1)
            assert not relay.operations
            relay.answering.set()
            await batch.put(ITEMS[25])

    asyncio.run(scenario())
    assert stored(client, table) == ITEMS[:26]
