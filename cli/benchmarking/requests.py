"""The table and the items of a run, and the calls of DynamoDB's API that make up each request. Pure.

Bodies are put together as bytes, because the generator must be cheaper than the server that it measures.
"""

import base64
import math
from collections.abc import Generator
from random import Random
from typing import Any, Final, TypeAlias

import msgspec

from cli.benchmarking.distributions import ItemChooser
from cli.benchmarking.workloads import (
    INSERT,
    READ,
    READ_MODIFY_WRITE,
    SCAN,
    SCAN_ITEMS_MAX,
    UPDATE,
    Plan,
)

FIELDS: Final = 10
"""YCSB's `fieldcount`. An update replaces one field."""
COLLECTION_ITEMS: Final = 10 * SCAN_ITEMS_MAX
"""The loaded items under one partition key, where there are ranges. DynamoDB orders only such items, so a range
ends with its collection; at this size one in twenty is cut short."""
_TEXT_BYTES: Final = 2 << 20
"""The random text from which values are cut. It is longer than the blocks that an engine compresses together."""

Calls: TypeAlias = Generator[tuple[str, bytes], bytes, None]
"""A request. It yields the action and the body of each call, and is sent the body of each successful answer."""


class WrongAnswer(Exception):
    """An answer with status 200 does not hold what was asked for."""


class _Got(msgspec.Struct, rename="pascal"):
    item: msgspec.Raw = msgspec.Raw()


class _Page(msgspec.Struct, rename="pascal"):
    count: int
    last_evaluated_key: dict[str, Any] | None = None


_decode_got: Final = msgspec.json.Decoder(_Got).decode
_decode_page: Final = msgspec.json.Decoder(_Page).decode


def key_names(plan: Plan) -> tuple[str, ...]:
    """Return the table's key attributes, which are strings. Only ranges need a sort key."""
    return ("pk", "sk") if SCAN in plan.mix else ("pk",)


class Requests:
    """Makes the items and the requests of one process."""

    def __init__(self, plan: Plan, table: str, process: int = 0) -> None:
        self._random = Random(f"{plan.seed} requests {process}")
        self._chooser = ItemChooser(plan, process, self._random)
        self._text = base64.b64encode(self._random.randbytes(_TEXT_BYTES * 3 // 4))
        self._is_strong = plan.is_strong
        self._table = b'"TableName":"%b"' % table.encode()
        self._reading = self._table + (b',"ConsistentRead":true' if plan.is_strong else b"")
        self._collections = math.ceil(plan.items / COLLECTION_ITEMS) if SCAN in plan.mix else 0
        key_bytes = sum(map(len, (*key_names(plan), *self._key_values(0))))
        each, rest = divmod(plan.item_bytes - key_bytes - FIELDS * len("field0"), FIELDS)
        self._field_bytes = [each + (field < rest) for field in range(FIELDS)]
        self._makers = {
            READ: lambda: self._read(self._chooser.existing()),
            UPDATE: lambda: self._update(self._chooser.existing()),
            INSERT: self._insert,
            SCAN: self._scan,
            READ_MODIFY_WRITE: self._read_modify_write,
        }

    def item(self, number: int) -> bytes:
        """Return an item as JSON. As DynamoDB counts, it has exactly the planned size."""
        fields = [b'"field%d":{"S":"%b"}' % (each, self._value(each)) for each in range(FIELDS)]
        return b"{%b,%b}" % (self._key(number), b",".join(fields))

    def calls(self, operation: str) -> Calls:
        """Return a new request. Close it if a call fails. It raises `WrongAnswer` or `msgspec.MsgspecError`."""
        return self._makers[operation]()

    def _read(self, number: int) -> Calls:
        answer = yield "GetItem", b'{%b,"Key":{%b}}' % (self._reading, self._key(number))
        if not _decode_got(answer).item and self._is_strong:
            raise WrongAnswer("a strong read did not find an item that was written")

    def _update(self, number: int) -> Calls:
        field = self._random.randrange(FIELDS)
        body = (
            b'{%b,"Key":{%b},"UpdateExpression":"SET field%d = :v",'
            b'"ExpressionAttributeValues":{":v":{"S":"%b"}}}'
        )
        yield "UpdateItem", body % (self._table, self._key(number), field, self._value(field))

    def _read_modify_write(self) -> Calls:
        number = self._chooser.existing()
        yield from self._read(number)
        yield from self._update(number)

    def _insert(self) -> Calls:
        number, has_succeeded = self._chooser.new(), False
        try:
            yield "PutItem", b'{%b,"Item":%b}' % (self._table, self.item(number))
            has_succeeded = True
        finally:
            self._chooser.end_insert(number, has_succeeded=has_succeeded)

    def _scan(self) -> Calls:
        query = (
            b'{%b,"KeyConditionExpression":"pk = :p AND sk >= :s",'
            b'"ExpressionAttributeValues":{":p":{"S":"%b"},":s":{"S":"%b"}}'
        ) % (self._reading, *self._key_values(self._chooser.existing()))
        left, start = self._random.randint(1, SCAN_ITEMS_MAX), b""
        while left > 0:  # a page holds 1 MB, so a range of large items takes several
            page = _decode_page((yield "Query", b'%b,"Limit":%d%b}' % (query, left, start)))
            if not (page.count or start) and self._is_strong:
                raise WrongAnswer("a strong Query did not find an item that was written")
            if not (page.count and page.last_evaluated_key):
                return
            left -= page.count
            start = b',"ExclusiveStartKey":' + msgspec.json.encode(page.last_evaluated_key)

    def _key_values(self, number: int) -> tuple[bytes, ...]:
        if not self._collections:
            return (b"user%012d" % number,)
        # Items are dealt out to the collections, so that inserts reach all of them.
        place, collection = divmod(number, self._collections)
        return b"thread%010d" % collection, b"%010d" % place

    def _key(self, number: int) -> bytes:
        shape = b'"pk":{"S":"%b"},"sk":{"S":"%b"}' if self._collections else b'"pk":{"S":"%b"}'
        return shape % self._key_values(number)

    def _value(self, field: int) -> bytes:
        size = self._field_bytes[field]
        start = int(self._random.random() * (_TEXT_BYTES - size))
        return self._text[start : start + size]
