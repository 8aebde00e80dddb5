"""The database of `quorate local` behind a `Transport`, and `quorate items` as its client, without ports."""

import asyncio
import io
import json
import threading
from collections.abc import Callable, Iterator
from contextlib import AsyncExitStack, contextmanager, suppress
from functools import cache
from itertools import count
from typing import NamedTuple

import uvloop

from cli.base.failures import CommandFailed
from cli.client.endpoints import Endpoint
from cli.items.parser import add_items
from cli.items.running import run_at
from datamodel.api.table_names import TABLE_ID_HEADER
from datamodel.expressions.digests import DIGEST_HEADER
from router.request_context import RequestContext
from runtime.process.key_files import KeyPair
from runtime.settings.flags import FlagParser
from tests.conformance.tables import create_request
from tests.local.database import HERE, Refused, started
from tests.support.awkward_source import Clock

Post = Callable[[str, dict], tuple[int, bytes]]
"""Takes an operation and its request, and returns the status and the body of the answer.

The request has the header with an item's digest as a member.
"""


class Ended(NamedTuple):
    code: int
    out: str
    err: str

    @property
    def report(self) -> dict:
        return json.loads(self.out)


class _Context(RequestContext):
    def __init__(self, digest: str, table_uuid: str):
        super().__init__(b"0" * 52)
        self._digest, self._table_uuid = digest, table_uuid

    def table_uuid(self) -> str:
        return self._table_uuid

    def item_digest(self) -> str:
        return self._digest


class _Transport:
    def __init__(self, post: Post):
        self._post = post

    def post(self, headers, body):
        passed = {k: v for k, v in headers.items() if k in (DIGEST_HEADER, TABLE_ID_HEADER)}
        request = json.loads(body) | passed
        return self._post(headers["x-amz-target"].partition(".")[2], request)

    def pipeline(self, requests):
        return [self._answer(*each) for each in requests]

    def _answer(self, headers, body):
        with suppress(OSError):
            return self.post(headers, body)
        return None

    def close(self):
        pass


@cache
def parser() -> FlagParser:
    parser = FlagParser(environment={})
    add_items(parser.add_subparsers())
    return parser


class Served:
    """The clock is that of the commands. It stands still, and their waits move it on."""

    def __init__(self, database, wait):
        self.clock = Clock(speed=0)
        self._database = database
        self._wait = wait
        self._numbers = count()

    def call(self, operation: str, **members) -> dict:
        context = _Context(members.pop(DIGEST_HEADER, ""), members.pop(TABLE_ID_HEADER, ""))
        return self._wait(self._database.call(operation, context=context, **members))

    def post(self, operation: str, request: dict) -> tuple[int, bytes]:
        try:
            return 200, json.dumps(self.call(operation, **request)).encode()
        except Refused as refusal:
            return 400, str(refusal).encode()

    def table(self, items: list[dict], types: str = "S", **members) -> str:
        """Create a table with the keys `pk` and perhaps `sk`, fill it, and return its name."""
        name = f"table{next(self._numbers)}"
        self.call("CreateTable", **create_request(name, types, **members))
        self.put(name, items)
        return name

    def put(self, table: str, items: list[dict]) -> None:
        for first in range(0, len(items), 25):
            puts = [{"PutRequest": {"Item": each}} for each in items[first : first + 25]]
            assert not self.call("BatchWriteItem", RequestItems={table: puts})["UnprocessedItems"]

    def scan(self, table: str) -> list[dict]:
        items, start = [], {}
        while True:
            page = self.call("Scan", TableName=table, ConsistentRead=True, **start)
            items += page["Items"]
            if "LastEvaluatedKey" not in page:
                return items
            start = {"ExclusiveStartKey": page["LastEvaluatedKey"]}

    def endpoint(self, post: Post | None = None) -> Endpoint:
        return Endpoint(
            "http://localhost",
            HERE,
            KeyPair("test", "test"),
            threading.Event(),
            timing=self.clock.timing(),
            transport=_Transport(post or self.post),
        )

    def items(
        self,
        *words: str,
        post: Post | None = None,
        out: io.StringIO | None = None,
        has_recovery: bool = True,
    ) -> Ended:
        """Run `quorate items`. Its requests go to `post`, if that is given.

        With `has_recovery`, it is told that the table has point-in-time recovery, so a job begins without a count.
        """

        def answer(operation: str, request: dict) -> tuple[int, bytes]:
            if has_recovery and operation == "DescribeContinuousBackups":
                status = {
                    "PointInTimeRecoveryDescription": {"PointInTimeRecoveryStatus": "ENABLED"}
                }
                return 200, json.dumps({"ContinuousBackupsDescription": status}).encode()
            return (post or self.post)(operation, request)

        endpoint = self.endpoint(answer)
        endpoint.hello = lambda: {"region": HERE}  # so that writes are pipelined
        out, err = out or io.StringIO(), io.StringIO()
        try:
            code = run_at(endpoint, parser().parse_args(["items", *words]), out, err)
        except CommandFailed as error:
            return Ended(1, "", str(error))
        return Ended(code, out.getvalue(), err.getvalue())


@contextmanager
def served() -> Iterator[Served]:
    loop, stack = uvloop.new_event_loop(), AsyncExitStack()
    thread = threading.Thread(target=loop.run_forever)
    thread.start()

    def wait(work):
        return asyncio.run_coroutine_threadsafe(work, loop).result(timeout=120)

    try:
        yield Served(wait(stack.enter_async_context(started())), wait)
    finally:
        wait(stack.aclose())
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.close()


def error(code: str, message: str = "planted", status: int = 400, **members) -> tuple[int, bytes]:
    """Return an answer with an error."""
    return status, json.dumps(
        {"__type": f"dynamodb#{code}", "message": message, **members}
    ).encode()


def cancelled(codes: list[str]) -> tuple[int, bytes]:
    """Return the answer to a transaction that was cancelled for these reasons."""
    reasons = [{"Code": code} for code in codes]
    return error("TransactionCanceledException", CancellationReasons=reasons)


def values(**given) -> tuple[str, str]:
    """Return the flag for values. Strings and integers get their types, and others are taken as they are."""
    typed = {f":{name}": typed_value(value) for name, value in given.items()}
    return "--expression-attribute-values", json.dumps(typed)


def item(**given) -> dict:
    return {name: typed_value(value) for name, value in given.items()}


def typed_value(value) -> dict:
    if isinstance(value, dict):
        return value
    return {"S": value} if isinstance(value, str) else {"N": str(value)}
