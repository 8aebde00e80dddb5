"""The table of a run, which the run creates under a new name, loads and deletes. No other table is ever named."""

import threading
import time
from contextlib import closing, suppress
from typing import Final, TextIO

import msgspec

from cli.base.failures import CommandFailed
from cli.benchmarking.requests import Requests, WrongAnswer, key_names
from cli.benchmarking.workloads import Plan
from cli.client.endpoints import Endpoint, Refused
from cli.client.tables import await_table, describe
from cli.client.writing import Writer, put_request

PREFIX: Final = "quorate-bench-"
"""The beginning of every such table's name, to which a policy can be limited."""
RETRY_TIMEOUT_S: Final = 60.0
"""How long a step outside the measurement is retried. It outlasts an election, and the creation of a table."""
_REHEARSALS: Final = 5
"""The requests of each operation before the load. The first ones find cold caches."""
_PARALLEL: Final = 8
"""The batches that are loaded at a time, as by `quorate copy`."""


class BenchTable:
    """The table of one run. Its methods raise `CommandFailed`, or `Stopped` after an interruption.

    Attributes:
        name: The table's name.
        may_exist: Whether this run may have created it, and has not deleted it.
    """

    def __init__(self, endpoint: Endpoint, plan: Plan, name: str) -> None:
        self.name = name
        self.may_exist = False
        self._endpoint = endpoint.with_retries(RETRY_TIMEOUT_S)
        self._plan = plan

    def create(self) -> None:
        """Create the table, on demand, and wait until it is active."""
        endpoint, keys, attempts = self._endpoint, key_names(self._plan), 0
        if describe(endpoint, self.name) is not None:
            raise CommandFailed(f"{endpoint.url} already has a table {self.name}")
        self._send_deletion(endpoint)  # a caller who may not delete the table must not create it

        def count_attempt() -> None:
            nonlocal attempts
            attempts += 1
            self.may_exist = True

        request = {
            "TableName": self.name,
            "BillingMode": "PAY_PER_REQUEST",
            "AttributeDefinitions": [
                {"AttributeName": each, "AttributeType": "S"} for each in keys
            ],
            "KeySchema": [
                {"AttributeName": name, "KeyType": kind}
                for name, kind in zip(keys, ("HASH", "RANGE"), strict=False)
            ],
        }
        try:
            endpoint.call("CreateTable", request, guard=count_attempt)
        except Refused as refusal:
            # After several attempts, one whose answer was lost may have created the table.
            self.may_exist = attempts > 1
            if not (self.may_exist and refusal.code == "ResourceInUseException"):
                raise
        await_table(endpoint, self.name)

    def rehearse(self) -> float:
        """Make a few requests of each operation, so that a missing permission shows before a long load.

        Returns:
            The seconds of the fastest. They are sent one by one, so it is a time without any queue.
        """
        requests = Requests(self._plan._replace(items=1), self.name)
        self._write(requests, 1, None)
        return min(self._time(requests, each) for each in [*self._plan.mix] * _REHEARSALS)

    def load(self, err: TextIO) -> None:
        """Write the items that the run begins with, and tell the progress of a long load."""
        self._write(Requests(self._plan, self.name), self._plan.items, err)

    def delete(self) -> None:
        """Delete the table if this run may have created it, also after an interruption."""
        if self.may_exist:
            self._send_deletion(
                self._endpoint.with_retries(RETRY_TIMEOUT_S, stop=threading.Event())
            )
            self.may_exist = False

    def _time(self, requests: Requests, operation: str) -> float:
        began_s = time.perf_counter()
        try:
            with closing(requests.calls(operation)) as calls, suppress(StopIteration):
                action, body = next(calls)
                while True:
                    answer = self._endpoint.call(action, msgspec.json.decode(body))
                    action, body = calls.send(msgspec.json.encode(answer))
        except (WrongAnswer, msgspec.MsgspecError) as error:
            raise CommandFailed(f"{self._endpoint.url} gives a wrong answer: {error}") from None
        return time.perf_counter() - began_s

    def _send_deletion(self, endpoint: Endpoint) -> None:
        try:
            # It may still be being created.
            endpoint.call("DeleteTable", {"TableName": self.name}, awaits_table=True)
        except Refused as refusal:
            if refusal.code != "ResourceNotFoundException":
                raise

    def _write(self, requests: Requests, count: int, err: TextIO | None) -> None:
        def refuse(_key: str, reason: str) -> None:
            raise CommandFailed(f"{self._endpoint.url} refuses the items: {reason}")

        writer = Writer(self._endpoint, self.name, key_names(self._plan), None, err, refuse)
        writer.write_all((put_request(requests.item(each)) for each in range(count)), _PARALLEL)
