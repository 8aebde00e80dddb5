"""A Kafka producer on librdkafka, whose threads do the work. It comes with the extra `quorate[kafka]`."""

import asyncio
import importlib
import logging
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final

from admin.control.triggers.context import Obstacle

log = logging.getLogger(__name__)

TOO_LARGE: Final = "MSG_SIZE_TOO_LARGE"
METADATA_S: Final = 5.0
POLL_S_MAX: Final = 0.05

_DEFAULTS: Final = {
    "client.id": "quorate",
    "partitioner": "murmur2_random",  # as Java's clients, so that topics can be joined by key
    "linger.ms": "1",
    "message.timeout.ms": "10000",
    "log_level": "2",
}


def read_properties(file: Path | None) -> dict[str, str]:
    """Read the file of `--kafka-config`. Raises `Obstacle`, whose text quotes no value."""
    if file is None:
        raise Obstacle("The cluster cannot reach Kafka: start its admins with --kafka-config FILE")
    try:
        lines = [line.strip() for line in file.read_text("utf-8-sig").splitlines()]
    except (OSError, UnicodeError) as error:
        raise Obstacle(
            f"The file of --kafka-config cannot be read as UTF-8: {type(error).__name__}"
        ) from None
    pairs = [line.partition("=") for line in lines if line and line[0] not in "#!"]
    properties = {name.strip(): value.strip() for name, _, value in pairs}
    if not all(sign for _, sign, _ in pairs) or not properties.get("bootstrap.servers"):
        raise Obstacle(
            "The file of --kafka-config needs lines of NAME=VALUE, one of them for bootstrap.servers"
        )
    return properties


class Producer:
    """One trigger's producer. It connects at its first use; every failure of that is an `Obstacle`."""

    def __init__(self, file: Path | None) -> None:
        self._file = file
        self._library: Any = None
        self._client: Any = None

    def open(self) -> Any:
        """Return librdkafka's producer."""
        if self._client is None:
            # Idempotence implies that all replicas acknowledge, and keeps the order when librdkafka retries.
            properties = _DEFAULTS | read_properties(self._file) | {"enable.idempotence": "true"}
            try:
                self._library = importlib.import_module("confluent_kafka")
            except ImportError:
                raise Obstacle(
                    "The admins need Kafka's client: pip install 'quorate[kafka]'"
                ) from None
            try:
                self._client = self._library.Producer(properties, logger=log)
            except self._library.KafkaException as error:
                raise Obstacle(f"--kafka-config: {error.args[0].str()}") from None
        return self._client

    async def check_topic(self, topic: str) -> None:
        """Raise `Obstacle` unless the topic exists, or the broker is creating it."""
        client = self.open()
        try:
            error = (
                (await asyncio.to_thread(client.list_topics, topic, METADATA_S)).topics[topic].error
            )
        except self._library.KafkaException as failure:
            error = failure.args[0]
        if error is not None and error.name() != "LEADER_NOT_AVAILABLE":
            raise Obstacle(f"Kafka topic {topic}: {error.str()}")

    async def send(self, topic: str, messages: Sequence[tuple[bytes, bytes | None]]) -> list[str]:
        """Send keys and values. Returns the name of each one's error, empty if the broker has it."""
        client = self.open()
        errors: dict[int, str] = {}

        def ended(number: int, error: Any, _message: object = None) -> None:
            errors[number] = "" if error is None else error.name()

        for number, (key, value) in enumerate(messages):
            try:
                client.produce(topic, value, key, on_delivery=partial(ended, number))
            except BufferError:
                errors[number] = "_QUEUE_FULL"
            except self._library.KafkaException as error:
                ended(number, error.args[0])
        pause_s = 0.001
        try:
            while len(errors) < len(messages):
                await asyncio.sleep(pause_s := min(1.5 * pause_s, POLL_S_MAX))
                client.poll(0)
        except self._library.KafkaException as error:
            self._client = None  # after a fatal error, only a new producer works
            raise Obstacle(f"Kafka topic {topic}: {error.args[0].str()}") from None
        if set(errors.values()) - {"", TOO_LARGE} and self._client is client:
            self._client = None  # the next one reads the file again
        return [errors[number] for number in range(len(messages))]

    def close(self) -> None:
        """Drop what is not sent yet: it must not arrive after another admin's newer changes."""
        if self._client is not None:
            self._client.purge(blocking=False)
            self._client = None
