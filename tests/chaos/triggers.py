"""A function on the stream of a table of counters: it must get every change, in order for each item."""

import random
import threading
from collections import Counter
from contextlib import ExitStack, closing, contextmanager, suppress

import boto3
from botocore.exceptions import BotoCoreError, ClientError

from tests.chaos.item_checks import Additions
from tests.cluster.harness import CREDENTIALS
from tests.support.triggers import connect, create_table, http_function, url_function
from tests.support.waiting import wait_until

DELIVERED_S = 120


class CheckedFunction:
    """What a function has got."""

    def __init__(self):
        self.newest, self.last, self.gaps, self.repeats = Counter(), {}, [], 0
        self._lock = threading.Lock()

    def __call__(self, event):
        with self._lock:
            for item in (each["dynamodb"]["NewImage"] for each in event["Records"]):
                key, number = item["pk"]["S"], int(item["n"]["N"])
                if number > self.newest[key] + 1:
                    self.gaps.append(
                        f"a function got change {number} of {key} after {self.newest[key]}"
                    )
                self.repeats += number <= self.newest[key]
                self.newest[key], self.last[key] = max(self.newest[key], number), number


class Counters:
    """Raises counters until `violations` is called."""

    def __init__(self, client, table, functions):
        self.functions = functions
        self._additions = Additions()
        self._client, self._table, self._is_over = client, table, threading.Event()
        self._writer = threading.Thread(target=self._write)
        self._writer.start()

    def _write(self):
        while not self._is_over.wait(0.02):
            with suppress(BotoCoreError, ClientError):
                key = str(random.randrange(20))
                self._additions.sent[key] += 1
                self._client.update_item(
                    TableName=self._table,
                    Key={"pk": {"S": key}},
                    AttributeUpdates={"n": {"Action": "ADD", "Value": {"N": "1"}}},
                )
                self._additions.acknowledged[key] += 1

    def close(self):
        self._is_over.set()
        self._writer.join()

    def _items(self):
        items = self._client.scan(TableName=self._table, ConsistentRead=True)["Items"]
        return {item["pk"]["S"]: item for item in items}

    def violations(self):
        self.close()

        def has_arrived():
            counters = {key: int(item["n"]["N"]) for key, item in self._items().items()}
            return all(each.last == counters for each in self.functions)

        with suppress(AssertionError, TimeoutError):
            wait_until(has_arrived, DELIVERED_S, "delivered", 0.2)
        missing = [] if has_arrived() else ["a function lacks the last changes"]
        missing += self._additions.violations(self._items())
        return missing + [gap for each in self.functions for gap in each.gaps]

    def __str__(self):
        changes, repeats = (
            sum(f.newest.total() for f in self.functions),
            sum(f.repeats for f in self.functions),
        )
        return f"triggers: {changes} changes have reached {len(self.functions)} functions, with {repeats} repeats"


@contextmanager
def counters_with_functions(cluster, table, count=2):
    """Gives `Counters` on a new table. The cluster must be on this machine."""
    with ExitStack() as stack:
        client = stack.enter_context(
            closing(cluster.client(retries={"total_max_attempts": 1}, read_timeout=10))
        )
        api = stack.enter_context(
            closing(boto3.client("lambda", endpoint_url=cluster.http, **CREDENTIALS))
        )
        stream, functions = create_table(client, table), [CheckedFunction() for _ in range(count)]
        for number, function in enumerate(functions):
            # With a path, the URL is not taken for Lambda's emulator, and gets parallel calls.
            url = stack.enter_context(http_function(function)) + "/"
            url_function(api, url, f"{table}-{number}", Timeout=30)
            connect(api, stream, f"{table}-{number}", ParallelizationFactor=1 + number % 2 * 3)
        yield stack.enter_context(closing(Counters(client, table, functions)))
