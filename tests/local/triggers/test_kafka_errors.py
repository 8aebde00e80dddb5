"""Whatever a broker answers to the four requests of a transaction, the error names it, and nothing is lost."""

import asyncio
import re
from contextlib import closing

import pytest
from confluent_kafka import KafkaError

from admin.triggers.context import TriggerError
from admin.triggers.targets import kafka
from quorate.testing import local
from tests.local.database import on_loop
from tests.local.triggers.test_kafka import attempts_until, broker, configure, fenced
from tests.local.triggers.test_kafka_fences import TOPIC
from tests.support.servers.kafka_broker import (
    ADD_PARTITIONS,
    END_TRANSACTION,
    INIT_PRODUCER_ID,
    PRODUCE,
    kafka_broker,
)
from tests.support.triggers import create_table, put
from tests.support.waiting import wait_until

__all__ = ["broker", "configure"]

REQUESTS = {
    "InitProducerId": INIT_PRODUCER_ID,
    "AddPartitionsToTxn": ADD_PARTITIONS,
    "Produce": PRODUCE,
    "EndTxn": END_TRANSACTION,
}
ADVICE = {
    "TOPIC_AUTHORIZATION_FAILED": "Write and Describe on the topic",
    "TRANSACTIONAL_ID_AUTHORIZATION_FAILED": "Write and Describe on the transactional ids",
    "INVALID_PRODUCER_EPOCH": "another producer has taken",
    "PRODUCER_FENCED": "another producer has taken",
}
CODES = (
    *ADVICE,
    "CLUSTER_AUTHORIZATION_FAILED",
    "CONCURRENT_TRANSACTIONS",
    "COORDINATOR_LOAD_IN_PROGRESS",
    "COORDINATOR_NOT_AVAILABLE",
    "INVALID_MSG",
    "INVALID_PRODUCER_ID_MAPPING",
    "INVALID_RECORD",
    "INVALID_TIMESTAMP",
    "INVALID_TRANSACTION_TIMEOUT",
    "INVALID_TXN_STATE",
    "KAFKA_STORAGE_ERROR",
    "NOT_COORDINATOR",
    "NOT_ENOUGH_REPLICAS",
    "NOT_ENOUGH_REPLICAS_AFTER_APPEND",
    "NOT_LEADER_FOR_PARTITION",
    "OUT_OF_ORDER_SEQUENCE_NUMBER",
    "REQUEST_TIMED_OUT",
    "UNKNOWN",
    "UNKNOWN_PRODUCER_ID",
    "UNKNOWN_TOPIC_OR_PART",
)
MESSAGES = [(b"a", b"1"), (b"a", b"2"), (b"a", None)]


async def error_of(producer):
    try:
        return (await producer.send("t", MESSAGES))[-1]
    except TriggerError as error:
        return str(error)


async def check_refusal(api, name, file):
    code = getattr(KafkaError, name)
    words = re.escape(KafkaError(code).str().removeprefix("Broker: "))
    said = ADVICE.get(name, rf"\b{name}\b|{words}")
    with kafka_broker() as server, closing(fenced(file)) as producer:
        file.write_text(f"bootstrap.servers={server.address}\nmessage.timeout.ms=3000")
        server.refusals[api] = code
        # An error that librdkafka retries is named from the second attempt on.
        errors = []
        while not (errors and re.search(said, errors[-1])):
            assert len(errors) < 4, (name, errors)
            errors.append(await error_of(producer))
        assert all(errors), name
        assert not server.committed, name
        server.refusals.clear()
        file.write_text(f"bootstrap.servers={server.address}")
        await attempts_until(producer, "", b"0")
        assert await error_of(producer) == "", name
        assert server.committed[-4:] == [(b"a", b"0"), *MESSAGES], name


@pytest.mark.parametrize("api", REQUESTS.values(), ids=REQUESTS)
@on_loop
async def test_each_error_is_named_and_passes(api, tmp_path, monkeypatch):
    monkeypatch.setattr(kafka, "COORDINATOR_S", 3.0)
    # They run side by side, because many wait for a timeout.
    results = await asyncio.gather(
        *(check_refusal(api, name, tmp_path / name) for name in CODES), return_exceptions=True
    )
    assert [each for each in results if each] == []


@on_loop
async def test_a_deleted_topic_is_named_and_the_debug_log_ends_with_the_fault(
    broker, configure, caplog
):
    caplog.set_level("DEBUG", kafka.log.name)
    with closing(fenced(configure("message.timeout.ms=2000"))) as producer:
        broker.unknown_for = 1_000_000
        await attempts_until(producer, "Unknown topic")
        assert (await producer.open()).is_traced
        broker.unknown_for = 0
        await attempts_until(producer, "")
        assert not (await producer.open()).is_traced
    assert not [each for each in caplog.records if each.name == kafka.log.name]


@on_loop
async def test_the_operators_own_debug_log_is_kept(configure, caplog):
    caplog.set_level("DEBUG", kafka.log.name)
    with closing(fenced(configure("debug=eos\nlog_level=7"))) as producer:
        assert await error_of(producer) == ""
    assert "TXNSTATE" in caplog.text


def test_the_description_names_a_missing_permission_on_the_topic(broker, configure):
    with local(f"--kafka-config={configure()}") as db:

        def description():
            answer = client.describe_kinesis_streaming_destination(TableName="orders")
            (destination,) = answer["KinesisDataStreamDestinations"]
            return destination.get("DestinationStatusDescription")

        create_table(client := db.client(), stream=None)
        broker.refusals[ADD_PARTITIONS] = KafkaError.TOPIC_AUTHORIZATION_FAILED
        client.enable_kinesis_streaming_destination(TableName="orders", StreamArn=TOPIC)
        db.triggers.wait()
        put(client, "abc")
        wait_until(description, 30, "shown")
        assert description().endswith("needs the permissions Write and Describe on the topic")
        broker.refusals.clear()
        wait_until(lambda: len(broker.committed) == 3, 30, "delivered")
