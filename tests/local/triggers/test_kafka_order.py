"""Many changes of one item share a transaction, and keep their order whatever fails."""

import asyncio
import json
import random
import threading
from collections import Counter
from contextlib import asynccontextmanager, closing
from itertools import count

import pytest

from admin.triggers.delivery import lane
from admin.triggers.targets.kafka import MESSAGE_BYTES_USUAL, TOO_LARGE
from tests.local.database import on_loop, started
from tests.local.triggers.test_kafka import broker, configure, fenced
from tests.local.triggers.test_kafka_fences import TOPIC, Cut
from tests.support.servers.kafka_broker import (
    ADD_PARTITIONS,
    END_TRANSACTION,
    INIT_PRODUCER_ID,
    PRODUCE,
    UNKNOWN,
)
from tests.support.waiting import wait_until

__all__ = ["broker", "configure"]

DELETED, TOMBSTONE = "deleted", "tombstone"


@asynccontextmanager
async def with_topic(file):
    async with started(f"--kafka-config={file}") as database:
        await database.create()
        await database.on_table("EnableKinesisStreamingDestination", StreamArn=TOPIC)
        await database.run_triggers()
        yield database


async def write_backlog(database, broker, writes):
    """Write while the broker stands still. A write is a key, a number or `DELETED`, and a length of text.

    Returns the messages that must follow, as `shown` has them.
    """
    may_go_on, usual, expected = threading.Event(), broker.on_request, []
    broker.on_request = lambda *request: may_go_on.wait(120) and usual(*request)
    for key, number, length in writes:
        expected.append((key, number))
        if number == DELETED:
            await database.on_table("DeleteItem", Key={"pk": {"S": key}})
            expected.append((key, TOMBSTONE))
        else:
            await database.put(key, n={"N": str(number)}, text={"S": "x" * length})
    may_go_on.set()
    return expected


def shown(messages):
    def number(value):
        if value is None:
            return TOMBSTONE
        after = json.loads(value)["after"]
        return DELETED if after is None else after["n"]

    return [(json.loads(key)["pk"], number(value)) for key, value in messages]


def queue_of(key, length):
    return [(key, DELETED if n % 4 == 3 else n, 0) for n in range(length)]


@on_loop
async def test_a_hot_item_needs_as_few_transactions_as_different_items(broker, configure):
    async with with_topic(configure("message.timeout.ms=120000")) as database:
        for writes in ([(str(n), n, 0) for n in range(400)], queue_of("hot", 400)):
            broker.commits, broker.committed = 0, []
            expected = await write_backlog(database, broker, writes)
            await database.run_triggers()
            assert shown(broker.committed) == expected
            # One has waited at the broker, one has the backlog, and one what was read last.
            assert broker.commits <= 3


@pytest.mark.parametrize("limited", ["topic", "client"])
@on_loop
async def test_changes_that_are_too_large_arrive_in_their_places(broker, configure, limited):
    broker.batch_bytes_max = 20_000 if limited == "topic" else 1 << 20
    file = configure("message.max.bytes=20000" if limited == "client" else "")
    writes = queue_of("hot", 40)
    writes[9], writes[14] = ("hot", 9, 15_000), ("hot", 14, 30_000)
    writes[10] = ("hot", 10, 15_000)  # only its two images together are too large
    async with with_topic(file) as database:
        expected = await write_backlog(database, broker, writes)
        await database.run_triggers()
    place = expected.index(("hot", 14))
    expected[place] = ("hot", "__debezium_unavailable_value")
    assert shown(broker.committed) == expected
    cuts = [json.loads(value or "{}").get("truncated") for _, value in broker.committed]
    assert list(filter(None, cuts)) == [["before"], ["before", "after"], ["before"]]


@on_loop
async def test_a_change_that_can_never_arrive_is_given_up_alone(broker, configure):
    broker.batch_bytes_max = 2500
    writes = [("a", 1, 0), ("k" * 2000, 2, 0), ("a", 3, 0), ("a", DELETED, 0)]
    async with with_topic(configure()) as database:
        expected = await write_backlog(database, broker, writes)
        await database.run_triggers()
    assert shown(broker.committed) == [each for each in expected if each[0] == "a"]


@pytest.mark.parametrize("seed", range(4))
@on_loop
async def test_no_fault_skips_or_reorders_a_change(broker, configure, monkeypatch, seed):
    monkeypatch.setattr(lane, "BACKOFF_S", 0.001)
    chance, numbers = random.Random(seed), count()
    writes = []
    for key in chance.choices("aaab", k=150):
        writes.append((key, next(numbers), chance.choice((0, 500))))
        writes += [(key, DELETED, 0)] * (chance.random() < 0.2)
    faults = [
        *((api, "lost") for api in (ADD_PARTITIONS, PRODUCE, END_TRANSACTION)),
        *((api, "refused") for api in (ADD_PARTITIONS, PRODUCE, END_TRANSACTION)),
        (INIT_PRODUCER_ID, "lost"),
        (END_TRANSACTION, "hidden"),
    ]
    chance.shuffle(faults)
    requests = Counter()

    def strike(api, _client):
        broker.refusals.pop(api, None)
        fault = next((each for each in faults if each[0] == api), None)
        requests[api] += 1
        if fault is None or requests[api] % 2:  # some transactions pass in between
            return False
        faults.remove(fault)
        if fault[1] == "refused":
            broker.refusals[api] = UNKNOWN
        broker.hides_next_commit |= fault[1] == "hidden"
        return fault[1] == "lost"

    broker.batch_bytes_max = 10_000  # so that a batch has many parts
    async with with_topic(configure()) as database:
        broker.on_request = strike
        expected = await write_backlog(database, broker, [*writes, ("last", 0, 0)])
        await asyncio.to_thread(
            wait_until, lambda: expected[-1] in shown(broker.committed), 90, "all changes"
        )
    assert not faults, "each has struck"
    found = shown(broker.committed)
    assert len(found) > len(expected), "the hidden commit is repeated"
    # A repeat goes back to an earlier message, and on from there without a gap.
    places = {0}
    for message in found:
        reached = max(places) + 1
        places = {n + 1 for n, each in enumerate(expected[:reached]) if each == message}
        assert places, message
    assert len(expected) in places


@pytest.mark.parametrize("api", [PRODUCE, END_TRANSACTION])
@on_loop
async def test_a_former_owners_batch_does_not_follow_its_successors(broker, configure, api):
    batch = [(b"a", b"1"), (b"a", None), (b"a", b"2")]
    with closing(fenced(configure("client.id=former"))) as former:
        cut = Cut(broker, api)
        late = asyncio.create_task(former.send("t", batch[:2]))
        assert await asyncio.to_thread(cut.has_begun.wait, 30)
        with closing(fenced(configure())) as successor:
            assert await successor.send("t", batch) == [""] * 3
        cut.heal()
        await asyncio.gather(late, return_exceptions=True)
    assert broker.fenced, "the late request has arrived"
    assert broker.committed == broker.written[-3:] == batch


@on_loop
async def test_a_deletion_is_repeated_if_only_its_tombstone_has_failed(
    broker, configure, monkeypatch
):
    monkeypatch.setattr(lane, "BACKOFF_S", 0.001)
    requests = count(1)

    def fail_third(api, _client):
        if api == PRODUCE and next(requests) == 3:
            broker.fails_next = UNKNOWN

    broker.on_request = fail_third
    # With this, each message has a transaction of its own.
    async with with_topic(configure("queue.buffering.max.messages=1")) as database:
        await write_backlog(database, broker, [("a", 1, 0), ("a", DELETED, 0), ("a", 2, 0)])
        await asyncio.to_thread(wait_until, lambda: len(broker.committed) == 5, 30, "all")
    assert [number for _, number in shown(broker.committed)] == [1, DELETED, DELETED, TOMBSTONE, 2]


@on_loop
async def test_a_message_that_is_too_large_repeats_no_others_in_the_log(broker, configure):
    small = [(b"a", b"%d" % n) for n in range(99)]
    with closing(fenced(configure())) as producer:
        errors = await producer.send("t", [*small, (b"a", bytes(2 << 20)), (b"a", b"later")])
    assert errors == [""] * 99 + [TOO_LARGE]
    assert broker.written == broker.committed == small


@pytest.mark.parametrize(
    ("size", "commits"), [(MESSAGE_BYTES_USUAL - 1, 1), (MESSAGE_BYTES_USUAL, 3)]
)
@on_loop
async def test_a_message_goes_alone_from_the_usual_limit_on(broker, configure, size, commits):
    with closing(fenced(configure())) as producer:
        messages = [(b"a", b"1"), (b"a", bytes(size - 1)), (b"a", b"2")]
        assert await producer.send("t", messages) == [""] * 3
    assert (broker.committed, broker.commits) == (messages, commits)


@on_loop
async def test_a_lower_limit_is_remembered_until_it_is_raised(broker, configure):
    broker.batch_bytes_max = 10_000
    small, large = (b"a", b"1"), (b"a", bytes(12_000))
    with closing(fenced(configure("batch.num.messages=1"))) as producer:
        assert await producer.send("t", [large]) == [TOO_LARGE]
        assert await producer.send("t", [small, large]) == ["", TOO_LARGE]
        assert broker.written == [small]
        broker.batch_bytes_max, broker.commits = 20_000, 0
        assert await producer.send("t", [large] * 5) == [""] * 5
    assert broker.commits == 2
