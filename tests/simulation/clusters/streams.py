"""The shared `StreamReader` in a simulated cluster, with any router for each request.

What it was told must in the end be the committed changes since each stream was enabled: each once, those of an item
in order.
"""

from collections import defaultdict
from typing import Any

from tests.simulation.clusters.cluster import Cluster
from tests.simulation.clusters.walks import TABLE
from tests.support.clients.environment import NO_ANSWER, Json, OnAnswer, error_code
from tests.support.clients.streams import Shard, StreamReader

TIMEOUT_S = 8.0
EXPIRING_JUMPS_S = 400.0
"""An iterator lives for 900 s. The median of the clocks moves so far only if two have each moved half as far."""


class RecordingReader(StreamReader):
    """Reads all streams of the table and keeps the records."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._records: dict[Shard, list[Json]] = defaultdict(list)
        super().__init__(
            cluster.world,
            self._ask_any_router,
            TABLE,
            lambda shard, record: self._records[shard].append(record),
            limits=(1, 2, 7, 1000),
            tolerated=("ResourceNotFoundException",),
        )

    def _ask_any_router(self, operation: str, members: Json, then: OnAnswer, *_: object) -> None:
        done = []

        def once(status: int, body: Json) -> None:
            if not done and self.is_on:
                done.append(True)
                then(status, body)

        router = self._env.rng.choice(self._cluster.routers)
        router.call(operation, members, once)
        self._env.after(TIMEOUT_S, once, NO_ANSWER, {})

    def _judge_refusal(self, operation: str, status: int, body: Json) -> None:
        """Also accept an expired iterator, if the faults may have moved the cluster's time past its life."""
        moved = sum(each.wall_jumps_s >= EXPIRING_JUMPS_S for each in self._cluster.nodes)
        if error_code(body) != "ExpiredIteratorException" or moved < 2:
            super()._judge_refusal(operation, status, body)

    def by_stream(self) -> dict[str, dict[str, list[Any]]]:
        """What was read of each stream (by its label), by item, in the order of sequence numbers."""
        found: dict[str, dict[str, list[Any]]] = defaultdict(lambda: defaultdict(list))
        for shard in self.shards.values():
            label = shard.stream.rpartition("/")[2]
            numbers = [int(r["dynamodb"]["SequenceNumber"]) for r in self._records[shard]]
            if numbers != sorted(set(numbers)):
                self._env.violate("stream-read", (shard.name, "numbers", numbers))
            for record in self._records[shard]:
                change = record["dynamodb"]
                name = change["Keys"]["sk"]["S"]
                found[label][name].append(
                    (
                        int(change["SequenceNumber"]),
                        record["eventName"],
                        change.get("OldImage"),
                        change.get("NewImage"),
                        "userIdentity" in record,
                    )
                )
        for items in found.values():
            for changes in items.values():
                changes.sort(key=lambda change: change[0])
        return found
