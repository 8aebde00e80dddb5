"""Clients that write to partitions directly, and what they were told."""

import json
from typing import Any

from datamodel.items.key_encoding import KeySchema, encode_key
from datamodel.items.stored_items import open_record
from proto.wire.messages import PUT, Action, Hello, Write, Written
from storagenode.engines.engine import DATA
from tests.simulation.clusters.processes import StorageProcess
from tests.simulation.clusters.world import World

FIRST_TABLE_ID = 1_000
SCHEMA = KeySchema("pk", "S")
TIMEOUT_S = 0.5


def table_of(partition: int) -> int:
    return FIRST_TABLE_ID + partition


class _Link:
    """Takes the answer to one request."""

    is_up = False  # so that no leader waits for more from it
    is_congested = False
    peer = Hello(1, "", "router", "writer", "writer", "")

    def __init__(self, then: Any) -> None:
        self.send = then

    def flush(self) -> None:
        """Do nothing: no answer waits."""


class Writers:
    """Each writes new items to one partition, one after the other.

    Attributes:
        acknowledged: The body of each key, by partition.
        positions: Highest index that an answer spoke of, by partition.
        answered_at: When a partition last acknowledged a write.
    """

    def __init__(self, world: World, nodes: list[StorageProcess], partitions: list[int]) -> None:
        self.acknowledged: dict[int, dict[bytes, bytes]] = {p: {} for p in partitions}
        self.positions = dict.fromkeys(partitions, 0)
        self.answered_at = dict.fromkeys(partitions, 0.0)
        self._world = world
        self._nodes = nodes
        self._count = 0
        self._shift = 0

    def begin(self, partition: int, pause_s: float, size: int) -> None:
        """One more writer, until `end`."""
        self._write(self._shift, partition, pause_s, size)

    def end(self) -> None:
        self._shift += 1

    def _write(self, shift: int, partition: int, pause_s: float, size: int) -> None:
        world = self._world
        if shift != self._shift:
            return
        went_on: list[bool] = []

        def go_on(delay_s: float) -> None:
            if not went_on:
                went_on.append(True)
                world.after(delay_s, self._write, shift, partition, pause_s, size)

        leading = [n for n in self._nodes if _leads(n, partition)]
        if not leading:
            go_on(0.05)
            return
        self._count += 1
        item = {"pk": {"S": str(self._count)}, "v": {"S": "x" * size}}
        key = encode_key(table_of(partition), SCHEMA, item)
        body = json.dumps(item, separators=(",", ":")).encode()
        action = Action(PUT, key, body, 3 + len(str(self._count)) + size)
        request = Write(self._count, partition, self._count.to_bytes(16, "big"), [action])

        def answered(answer: Any) -> None:
            if isinstance(answer, Written):
                world.stats["acknowledged"] += 1
                self.acknowledged[partition][key] = body
                self.positions[partition] = max(self.positions[partition], answer.position)
                self.answered_at[partition] = world.now
            go_on(2 * pause_s * world.rng.random())

        node = world.rng.choice(leading)
        node.post(lambda: node.replicas[partition].on_write(_Link(answered), request))
        world.after(TIMEOUT_S, go_on, 0.0)

    def missing(self, node: StorageProcess, partition: int) -> list[bytes]:
        """Acknowledged items that the node's engine lacks, or has with another body."""
        engine = node.machine.engine
        assert engine is not None
        return [
            key
            for key, body in self.acknowledged[partition].items()
            if (record := engine.get(DATA + key)) is None or open_record(record) != body
        ]


def _leads(node: StorageProcess, partition: int) -> bool:
    replica = node.replicas.get(partition)
    return replica is not None and replica.status.is_leading
