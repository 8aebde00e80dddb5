"""The real librdkafka against a broker that has Kafka's limits and refusals, and the file of its properties."""

import asyncio
import json
import ssl
from contextlib import closing

import pytest

from admin.triggers.context import TriggerError
from admin.triggers.targets import kafka
from admin.triggers.targets.kafka import TOO_LARGE, Fence, Producer
from quorate.testing import local
from tests.local.database import on_loop
from tests.support.servers.kafka_broker import OUT_OF_ORDER, kafka_broker
from tests.support.triggers import create_table, put
from tests.unit.runtime.objects.test_s3_services import self_signed

SASL = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=quorate\n"


@pytest.fixture
def broker():
    with kafka_broker() as server:
        yield server


@pytest.fixture
def configure(broker, tmp_path):
    """Writes the file of properties, with these lines after the broker's address."""

    def write(lines=""):
        file = tmp_path / "kafka.properties"
        file.write_text(f"bootstrap.servers={broker.address}\n{lines}")
        return file

    return write


def fenced(file, has_lease=lambda: True):
    return Producer(file, Fence("id", has_lease))


async def attempts_until(producer, said, value=b"1"):
    """Send a message until its error contains a text, or with an empty text until it arrives."""
    for attempts in range(1, 10):
        try:
            (error,) = await producer.send("t", [(b"a", value)])
        except TriggerError as raised:
            error = str(raised)
        if said in error if said else not error:
            return attempts
    raise AssertionError(error)


def test_small_changes_outlive_a_batch_that_is_too_large_for_the_topic(broker, configure):
    broker.batch_bytes_max = 20_000
    with local(f"--kafka-config={configure()}") as db:
        create_table(client := db.client(), stream=None)
        put(client, map(str, range(40)), text={"S": "x" * 2000})
        put(client, ["large"], text={"S": "x" * 30_000})
        topic = "arn:aws:kafka:us-east-1:000000000000:topic/orders?format=debezium&snapshot=true"
        client.enable_kinesis_streaming_destination(TableName="orders", StreamArn=topic)
        db.triggers.wait()
        copied = [json.loads(key)["pk"] for key, _ in broker.committed]
        assert sorted(copied) == sorted(["large", *map(str, range(40))])
        (large,) = (json.loads(value) for key, value in broker.committed if b"large" in key)
        assert large["after"] == {"pk": "large", "text": "__debezium_unavailable_value"}
        assert large["truncated"] == ["after"]
        broker.committed.clear()
        for key in ("large", "7"):
            client.delete_item(TableName="orders", Key={"pk": {"S": key}})
        db.triggers.wait()
    found = {}
    for key, value in broker.committed:
        found.setdefault(json.loads(key)["pk"], []).append(value and json.loads(value)["op"])
    assert found == {"large": ["d", None], "7": ["d", None]}


@on_loop
async def test_a_message_is_not_given_up_for_the_size_of_other_partitions_messages(
    broker, configure
):
    broker.batch_bytes_max = 10_000
    sizes = [6000, 6000, 12_000, 6000, 6000]
    with closing(fenced(configure("linger.ms=20"))) as producer:
        errors = await asyncio.gather(
            *(producer.send("t", [(b"%d" % n, bytes(size))]) for n, size in enumerate(sizes))
        )
    assert errors == [[""], [""], [TOO_LARGE], [""], [""]]
    assert sorted(key for key, _ in broker.committed) == [b"0", b"1", b"3", b"4"]


@on_loop
async def test_the_topics_own_limit_decides_what_is_too_large(broker, configure):
    broker.batch_bytes_max = 3 << 20
    with closing(fenced(configure())) as producer:
        assert await producer.send("t", [(b"a", bytes(2 << 20))]) == [""]


@on_loop
async def test_a_late_copy_is_not_written_after_a_newer_change(broker, configure):
    with closing(fenced(configure("message.timeout.ms=2000"))) as producer:
        await attempts_until(producer, "", b"0")
        broker.holds_next = True
        assert await attempts_until(producer, "", b"1") > 1
        await attempts_until(producer, "", b"2")
    broker.append(*broker.held)
    assert broker.written[-1] == (b"a", b"2")


@on_loop
async def test_a_new_producer_follows_a_fatal_error(broker, configure):
    with closing(Producer(configure())) as producer:
        assert await producer.send("t", [(b"a", b"0")]) == [""]
        broker.fails_next = OUT_OF_ORDER  # the broker has lost what it had acknowledged
        with pytest.raises(TriggerError, match="sequence"):
            await producer.send("t", [(b"a", b"1")])
        assert await producer.send("t", [(b"a", b"1")]) == [""]


@on_loop
async def test_a_topic_that_is_being_created_is_waited_for(broker, configure, monkeypatch):
    monkeypatch.setattr(kafka, "TOPIC_CHECK_PAUSE_S", 0.01, raising=False)
    with closing(fenced(configure())) as producer:
        broker.unknown_for = 3
        await producer.check_topic("new")
        broker.unknown_for = 1000
        with pytest.raises(TriggerError, match="Unknown topic"):
            await producer.check_topic("missing")


@on_loop
async def test_a_wrong_password_is_reported_and_the_corrected_file_is_read(
    broker, configure, caplog, monkeypatch
):
    monkeypatch.setattr(kafka, "COORDINATOR_S", 3.0)
    broker.password = b"right # one"
    file = configure(f"{SASL}sasl.password=wrong\nmessage.timeout.ms=2000")
    with closing(fenced(file)) as producer:
        with pytest.raises(TriggerError, match="Invalid username or password") as raised:
            await producer.check_topic("t")
        assert raised.type is TriggerError, "it is no outage"
        await attempts_until(producer, "Invalid username or password")
        configure(f'{SASL}sasl.password = "right # one"  # since May')
        await attempts_until(producer, "")
    assert "a connection to Kafka has failed" in caplog.text


@on_loop
async def test_an_untrusted_certificate_is_named_and_a_renewed_one_is_read(
    broker, configure, tmp_path, monkeypatch
):
    monkeypatch.setattr(kafka, "COORDINATOR_S", 3.0)
    broker.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    broker.tls.load_cert_chain(*self_signed(tmp_path / "broker.pem"))
    trusted, _ = self_signed(tmp_path / "trusted.pem")
    lines = f"security.protocol=SSL\nssl.ca.location={trusted}\nmessage.timeout.ms=3000"
    with closing(fenced(configure(lines))) as producer:
        await attempts_until(producer, "certificate verify failed")
        trusted.write_bytes((tmp_path / "broker.pem").read_bytes())
        await attempts_until(producer, "")


@pytest.mark.parametrize(
    ("lines", "said"),
    [
        ("security.protocol=SASL_SSL", "set sasl.mechanism .* Kerberos"),
        ("security.protocol=SASL_SSL\nsasl.mechanism=AWS_MSK_IAM", "IAM .* is not supported"),
        ("security.protocol=SASL_SSL\nsasl.mechanism=OAUTHBEARER", "sasl.oauthbearer.method=oidc"),
        ("\nsasl.password: hunter2=", "line 3: expected NAME=VALUE"),
        ('sasl.username="hunter2', "line 2: the value begins with a quote"),
        ("linger.mss=1", 'No such configuration property: "linger.mss"'),
    ],
)
def test_properties_that_cannot_work_are_refused_by_their_cause(configure, lines, said):
    with pytest.raises(TriggerError, match=said) as raised:
        asyncio.run(Producer(configure(lines)).open())
    assert "hunter2" not in str(raised.value)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16"])
@on_loop
async def test_properties_are_read_as_meant(broker, tmp_path, encoding):
    broker.password = b'"pass #word'
    lines = f"bootstrap.servers='{broker.address}'\nlinger.ms = 2 # quick\n{SASL}"
    (file := tmp_path / "kafka.properties").write_text(
        f'{lines}sasl.password="pass #word', encoding
    )
    with closing(fenced(file)) as producer:
        assert await producer.send("t", [(b"a", b"1")]) == [""]
