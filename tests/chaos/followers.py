"""Clients beside the load, for what follows a table: items that expire, and how late indexes are."""

import http.client
import itertools
import random
import time
from collections.abc import Callable, Sequence
from typing import Any

from datamodel.items.items import Item
from tests.chaos.index_checks import Index
from tests.chaos.stream_checks import CLOCK_ERROR_S, EXPIRY
from tests.cluster.workload import Answer, Clients, WireClient

FAILURES = (Answer, OSError, http.client.HTTPException)
TIMEOUT_S = 2.0
RETRY_S = 0.01
MARKER_INTERVAL_S = 0.05
PUT_INTERVAL_S = 0.15
DAY_S = 86_400
SEEN_S = 45.0
# Once the load is over, a marker is not waited for any longer than this.
ENDING_S = 5.0


class BriefItems(Clients):
    """Puts items that expire in a second or two, and renews every third about when it is time.

    Attributes:
        renewed: The values of those that must stay, by key: their renewal was acknowledged.
        violations: Items that were gone before their time by this client's clock, in words.
    """

    def __init__(self, endpoint: Callable[[], str], table: str, prefix: str, seed: int) -> None:
        super().__init__(1)
        self.renewed: dict[str, int] = {}
        self.violations: list[str] = []
        self._endpoint = endpoint
        self._table = table
        self._prefix = prefix
        self._chance = random.Random(seed)

    def run(self, number: int) -> None:
        """One after the other."""
        client = WireClient(self._endpoint(), TIMEOUT_S)
        for count in itertools.count():
            if self.is_over.is_set():
                break
            key = {"pk": {"S": f"{self._prefix}{count}"}}
            try:
                soon = {"N": str(int(time.time()) + self._chance.choice((1, 2)))}
                item = {**key, "v": {"N": str(-count)}, EXPIRY: soon}
                client.call("PutItem", TableName=self._table, Item=item)
                if count % 3 == 0:
                    self.is_over.wait(self._chance.uniform(0.0, 2.5))
                    self._renew(client, item)
            except FAILURES:
                pass
            self.is_over.wait(PUT_INTERVAL_S)
        client.close()

    def _renew(self, client: WireClient, item: Item) -> None:
        """Give an item another day. If its time was over it may be gone, and then it comes back."""
        key, tomorrow = item["pk"]["S"], {"N": str(int(time.time()) + DAY_S)}
        answer = client.call(
            "UpdateItem", TableName=self._table, Key={"pk": item["pk"]}, ReturnValues="ALL_OLD",
            UpdateExpression="SET #e = :e, v = :v", ExpressionAttributeNames={"#e": EXPIRY},
            ExpressionAttributeValues={":e": tomorrow, ":v": item["v"]},
        )  # fmt: skip
        self.renewed[key] = int(item["v"]["N"])
        if "Attributes" not in answer and time.time() < int(item[EXPIRY]["N"]) - CLOCK_ERROR_S:
            self.violations.append(f"time to live, {key}: gone before its time")


class IndexLag(Clients):
    """Puts markers, one after the other, and looks for them in the indexes.

    Attributes:
        lags: Of each marker, when its put was acknowledged (`time.monotonic`), and how many seconds later both
            indexes showed it; `ENDING_S` and more if they did not.
    """

    def __init__(
        self,
        endpoint: Callable[[], str],
        table: str,
        indexes: Sequence[Index],
        markers: Sequence[Item],
    ) -> None:
        """Create.

        Args:
            endpoint: Of a router.
            table: Name of the table.
            indexes: Its indexes.
            markers: Items that are in all of them, one for each way between partitions of table and index.
        """
        super().__init__(1)
        self.lags: list[tuple[float, float]] = []
        self._endpoint = endpoint
        self._table = table
        self._indexes = indexes
        self._markers = markers
        self._client: WireClient | None = None

    def run(self, number: int) -> None:
        """Round and round."""
        for marker in itertools.cycle(self._markers):
            if self.is_over.is_set():
                break
            if self._call("PutItem", Item=marker) is None:
                continue
            acknowledged_at = time.monotonic()
            while not self._is_seen(marker):
                timeout_s = ENDING_S if self.is_over.is_set() else SEEN_S
                if time.monotonic() > acknowledged_at + timeout_s:
                    break
                time.sleep(RETRY_S / 4)
            self.lags.append((acknowledged_at, time.monotonic() - acknowledged_at))
            self._call("DeleteItem", Key={"pk": marker["pk"]})
            time.sleep(MARKER_INTERVAL_S)
        if self._client is not None:
            self._client.close()

    def _call(self, operation: str, **members: Any) -> dict[str, Any] | None:
        """The answer; None after a failure. The next request goes to a router that runs."""
        try:
            if self._client is None:
                self._client = WireClient(self._endpoint(), TIMEOUT_S)
            return self._client.call(operation, TableName=self._table, **members)
        except FAILURES:
            self._client = None
            time.sleep(RETRY_S)
            return None

    def _is_seen(self, marker: Item) -> bool:
        for index in self._indexes:
            name = index.keys[0][0]
            page = self._call(
                "Query", IndexName=index.name, KeyConditionExpression="#p = :p",
                ExpressionAttributeNames={"#p": name},
                ExpressionAttributeValues={":p": marker[name]},
            )  # fmt: skip
            if page is None or marker["pk"] not in [entry["pk"] for entry in page["Items"]]:
                return False
        return True

    def longest_since(self, moment: float) -> float:
        """The longest that a marker took that was seen after a moment (of `time.monotonic`)."""
        return max((lag for at, lag in self.lags if at + lag > moment), default=0.0)
