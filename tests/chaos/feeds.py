"""What follows the chaos table (global indexes, stream, time to live), compared with it when a fault is over."""

import http.client
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from datamodel.items.items import Item
from tests.chaos.index_checks import index_differences
from tests.chaos.item_checks import changed_values
from tests.chaos.stream_checks import StreamLedger, overdue
from tests.chaos.stream_reader import ReaderThread
from tests.chaos.tables import INDEXES, ChaosTable
from tests.cluster.harness import LocalCluster, http_get
from tests.cluster.linearizability import Operation
from tests.cluster.workload import Answer, WireClient

SETTLED_S = 60.0
"""After this time without writes, what is still different is wrong."""
OVERDUE_S = 5.0
PAUSE_S = 300.0
"""By the manual, time to live deletes nothing for so long after a cold start. No longer pause is excused."""
POLL_INTERVAL_S = 0.05
SHOWN_MAX = 5


@dataclass
class Compared:
    """How much was looked at, over the run."""

    entries: int = 0


class FeedChecks:
    """A stream's reader through the whole run, and the comparisons between faults.

    Attributes:
        final_values: For each call of `settle`, its Unix time and the values that clients had left for good.
    """

    def __init__(self, cluster: LocalCluster, table: ChaosTable, seed: int) -> None:
        self.ledger = StreamLedger(time.time)
        self.final_values: list[tuple[float, Mapping[str, int | None]]] = []
        self.compared = Compared()
        self._cluster = cluster
        self._table = table
        self._reader = ReaderThread(cluster.endpoints, table.name, self.ledger, seed)

    def __enter__(self) -> "FeedChecks":
        self._reader.__enter__()
        return self

    def __exit__(self, *reason: object) -> None:
        self._reader.__exit__(*reason)

    def final_at(self, time_s: float) -> dict[str, int | None]:
        """Return the values that clients had left for good by a Unix time."""
        earlier = (values for at_s, values in self.final_values if at_s <= time_s)
        return {key: value for values in earlier for key, value in values.items()}

    def forget(self, prefix: str) -> None:
        """Expect nothing more of the items whose keys begin so: they are about to be deleted."""
        self.final_values = [
            (at_s, {key: value for key, value in values.items() if not key.startswith(prefix)})
            for at_s, values in self.final_values
        ]

    def settle(
        self,
        histories: Mapping[str, Sequence[Operation]],
        final: Mapping[str, int | None],
        overdue_s: float = OVERDUE_S,
    ) -> list[str]:
        """Wait until everything is as the table is, which nobody but time to live changes meanwhile.

        Args:
            histories: Of the items that the ledger watches.
            final: The values of items that no client will write again; None for deleted ones. They must be so now,
                and at every later call.
            overdue_s: Items that expired longer ago must be gone.

        Returns:
            What is wrong, in words: what can never be right, and what was not right within `SETTLED_S`.
        """
        self.final_values.append((time.time(), final))
        deadline = time.monotonic() + SETTLED_S
        client = WireClient(self._cluster.http)
        wrong: dict[str, list[str]] = {"": ["the table could not be read"]}
        open_checks = {"items", "stream", "expiry", *(index.name for index in INDEXES)}
        while open_checks and time.monotonic() < deadline:
            try:
                items = {item["pk"]["S"]: item for item in scan(client, self._table.name)}
                wrong = {"stream": self.ledger.differences(items) or self.ledger.untold(histories)}
                wrong["expiry"] = overdue(items, time.time() - overdue_s)
                if wrong["expiry"] and self._is_paused():
                    wrong["expiry"] = overdue(items, time.time() - overdue_s - PAUSE_S)
                wrong["items"] = changed_values(self.final_at(time.time()), items)
                for index in INDEXES:
                    if index.name in open_checks:
                        entries = scan(client, self._table.name, index.name)
                        wrong[index.name] = index_differences(index, items, entries)
                        self.compared.entries += len(entries) if not wrong[index.name] else 0
            except (Answer, OSError, http.client.HTTPException) as error:
                wrong = {name: [f"{name}: not to be read: {error}"] for name in open_checks}
            # Once is enough: an item that expires in between makes a difference that is none.
            open_checks &= {name for name, differences in wrong.items() if differences}
            time.sleep(POLL_INTERVAL_S if open_checks else 0)
        client.close()
        found, self.ledger.violations = self.ledger.violations, []
        found += self.ledger.invented(histories)
        for name in sorted(open_checks):
            found += wrong[name][:SHOWN_MAX]
            if len(wrong[name]) > SHOWN_MAX:
                found.append(f"{name}: {len(wrong[name]) - SHOWN_MAX} more")
        return found

    def _is_paused(self) -> bool:
        pages = (http_get(each["metrics"])[1] for each in self._cluster.processes("storagenode"))
        return any("\nquorate_deletions_paused 1" in page for page in pages)


def scan(client: WireClient, table: str, index: str = "") -> list[Item]:
    """All items of a table, strongly read; or all entries of one of its global indexes."""
    members: dict[str, Any] = {"TableName": table}
    members |= {"IndexName": index} if index else {"ConsistentRead": True}
    found: list[Item] = []
    while True:
        page = client.call("Scan", **members)
        found += page["Items"]
        if "LastEvaluatedKey" not in page:
            return found
        members["ExclusiveStartKey"] = page["LastEvaluatedKey"]
