"""A Kafka destination's transactions: the broker refuses a former owner, and what it takes to be allowed any."""

import asyncio
import json
import threading
from contextlib import closing

import boto3
import pytest

from admin.triggers.context import TriggerError
from admin.triggers.targets import kafka
from quorate.testing import local
from tests.local.database import on_loop
from tests.local.triggers.test_kafka import attempts_until, broker, configure, fenced
from tests.support.servers.kafka_broker import (
    ADD_PARTITIONS,
    END_TRANSACTION,
    ID_FORBIDDEN,
    INIT_PRODUCER_ID,
    NO_COORDINATOR,
    PRODUCE,
)
from tests.support.triggers import create_table, put
from tests.support.waiting import wait_until

__all__ = ["broker", "configure"]

TOPIC = "arn:aws:kafka:us-east-1:000000000000:topic/changes?format=debezium"


class Cut:
    """Drops or delays the requests of the client `former`, from its next one of some kind until `heal`."""

    def __init__(self, broker, api, *, drops=False):
        self.has_begun, self._is_healed = threading.Event(), threading.Event()
        self.heal, self._api, self._drops = self._is_healed.set, api, drops
        broker.on_request = self._is_lost

    def _is_lost(self, api, client):
        if client != "former" or not (api == self._api or self.has_begun.is_set()):
            return False
        self.has_begun.set()
        return not self._is_healed.wait(0 if self._drops else 120)


@pytest.mark.parametrize("drops", [True, False], ids=["dropped", "delayed"])
@pytest.mark.parametrize("api", [ADD_PARTITIONS, PRODUCE, END_TRANSACTION])
@on_loop
async def test_a_former_owners_change_does_not_follow_its_successors(broker, configure, api, drops):
    with closing(fenced(configure("client.id=former"))) as former:
        await attempts_until(former, "", b"97")
        cut = Cut(broker, api, drops=drops)
        late = asyncio.create_task(former.send("t", [(b"a", b"98")]))
        assert await asyncio.to_thread(cut.has_begun.wait, 30)
        with closing(fenced(configure())) as successor:
            for value in (b"98", b"99"):
                assert await successor.send("t", [(b"a", value)]) == [""]
        cut.heal()
        (result,) = await asyncio.gather(late, return_exceptions=True)
    assert [value for _, value in broker.committed] == [b"97", b"98", b"99"]
    assert broker.written[-1] == (b"a", b"99"), "for consumers of uncommitted messages"
    assert broker.fenced, "the late request has arrived"
    assert result != [""]


@on_loop
async def test_a_former_owner_that_initialises_late_sends_nothing(broker, configure):
    cut = Cut(broker, INIT_PRODUCER_ID)
    with closing(
        fenced(configure("client.id=former"), lambda: not cut.has_begun.is_set())
    ) as former:
        late = asyncio.create_task(former.send("t", [(b"a", b"98")]))
        assert await asyncio.to_thread(cut.has_begun.wait, 30)
        with closing(fenced(configure())) as successor:
            assert await successor.send("t", [(b"a", b"99")]) == [""]
            cut.heal()
            with pytest.raises(TriggerError, match="lease"):
                await late
            assert await attempts_until(successor, "", b"100") == 2, "it was fenced once"
            epoch = broker.transactions["id"].epoch
            with pytest.raises(TriggerError, match="lease"):
                await former.send("t", [(b"a", b"98")])
            assert broker.transactions["id"].epoch == epoch, "it does not initialise again"
    assert broker.written == broker.committed == [(b"a", b"99"), (b"a", b"100")]


@on_loop
async def test_partitions_share_a_transaction_and_outlive_the_one_that_began_it(broker, configure):
    with closing(fenced(configure("client.id=former"))) as producer:
        cut = Cut(broker, PRODUCE)
        first, *others = (
            asyncio.create_task(producer.send("t", [(b"%d" % n, b"")])) for n in range(20)
        )
        assert await asyncio.to_thread(cut.has_begun.wait, 30)
        requests = []
        broker.on_request = lambda api, _: requests.append(api)
        first.cancel()
        assert await asyncio.gather(*others) == [[""]] * 19
        cut.heal()
    assert [int(key) for key, _ in broker.committed] == list(range(1, 20))
    assert requests.count(END_TRANSACTION) == 1


@pytest.mark.parametrize(
    ("line", "timeout_ms"),
    [
        ("", 40_000),
        ("message.timeout.ms=300000", 330_000),
        ("delivery.timeout.ms=300000", 330_000),
        ("transaction.timeout.ms=15000", 15_000),
    ],
)
@on_loop
async def test_a_transaction_may_last_longer_than_its_messages(broker, configure, line, timeout_ms):
    with closing(fenced(configure(line))) as producer:
        assert await producer.send("t", [(b"a", b"1")]) == [""]
    assert broker.transactions["id"].timeout_ms == timeout_ms


@on_loop
async def test_a_broker_without_transactions_is_named(broker, configure, monkeypatch):
    monkeypatch.setattr(kafka, "COORDINATOR_S", 2.0)
    with closing(fenced(configure())) as producer:
        broker.coordinator_error = NO_COORDINATOR
        with pytest.raises(TriggerError, match=r"transaction\.state\.log\.replication\.factor"):
            await producer.check_topic("t")
        broker.coordinator_error = 0
        del broker.versions[INIT_PRODUCER_ID]
        with pytest.raises(TriggerError, match="not supported"):
            await producer.send("t", [(b"a", b"1")])
    assert not broker.written


def test_a_missing_permission_is_shown_and_loses_nothing(broker, configure):
    destination = {"TableName": "orders", "StreamArn": TOPIC}
    with local(f"--kafka-config={configure()}") as db:

        def described():
            answer = client.describe_kinesis_streaming_destination(TableName="orders")
            return answer["KinesisDataStreamDestinations"][0]

        create_table(client := db.client(), stream=None)
        broker.coordinator_error = ID_FORBIDDEN
        client.enable_kinesis_streaming_destination(**destination)
        wait_until(lambda: described()["DestinationStatus"] == "ENABLE_FAILED", 30, "refused")
        assert "needs the permission" in described()["DestinationStatusDescription"]

        broker.coordinator_error = 0
        client.enable_kinesis_streaming_destination(**destination)
        db.triggers.wait()
        broker.coordinator_error, broker.fails_next = ID_FORBIDDEN, ID_FORBIDDEN
        put(client, "abc")
        wait_until(
            lambda: "needs the permission" in described().get("DestinationStatusDescription", ""),
            30,
            "shown",
        )
        assert described()["DestinationStatus"] == "ACTIVE"
        broker.coordinator_error = 0
        wait_until(lambda: len(broker.committed) == 3, 30, "delivered")
    assert sorted(json.loads(key)["pk"] for key, _ in broker.committed) == list("abc")
    assert len(broker.transactions) == 1, "a destination that is enabled again keeps its id"


def test_each_cluster_region_and_table_has_its_own_id(broker, configure):
    flag, regions = f"--kafka-config={configure()}", ("us-east-1", "eu-west-1")
    for _ in range(2):
        with local(flag, f"--regions={','.join(regions)}") as db:
            for region in regions:
                for table in ("orders", "others"):
                    client = boto3.client("dynamodb", **db.client_options | {"region_name": region})
                    create_table(client, table, stream=None)
                    client.enable_kinesis_streaming_destination(TableName=table, StreamArn=TOPIC)
            db.triggers.wait()
    assert len(broker.transactions) == 8
    assert all(each.startswith("quorate:") for each in broker.transactions)
