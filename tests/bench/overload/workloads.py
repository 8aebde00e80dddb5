"""The tables and requests of each workload.

Only `puts` writes a key twice. Each write of the others can be looked for.
"""

import json
import random
from collections.abc import Callable, Iterable
from typing import NamedTuple

PARTITIONS = 4
COLLECTIONS = 20
COLLECTION_ITEMS = 200
QUIET_TABLE = "quiet"
INDEXES = {"by_a": "a", "by_b": "b"}
"""The global indexes of a table that has consumers, with their partition keys."""
PUT_KEYS = 30_000
_PAD = "x" * 40
_KEY = '{"pk":{"S":"%s"},"sk":{"N":"%d"}}'
_ITEM = '{"pk":{"S":"%s"},"sk":{"N":"%d"},"a":{"S":"%s"},"b":{"S":"%s"},"filler":{"S":"%s"}}'
_LINE = '{"M":{"sku":{"S":"%s"},"count":{"N":"%d"},"tags":{"L":[{"S":"%s"},{"BOOL":true}]}}}'
_LARGE = b'{"Item":{"filler":{"S":"%b"},"sk":{"N":"0"},' % (b"x" * 300_000)
_FILTER = '"FilterExpression":"contains(filler, :f)","ExpressionAttributeValues":{":f":{"S":"y"}'


class Request(NamedTuple):
    """A request whose body is `shared` followed by `text`.

    Attributes:
        writes: The partition keys of the items that it writes.
        shared: A long beginning that many requests have in common. It is kept and hashed once.
    """

    operation: str
    table: str
    text: str
    writes: tuple[str, ...] = ()
    shared: bytes = b""


def _request(operation: str, table: str, members: str, writes: tuple[str, ...] = ()) -> Request:
    return Request(operation, table, f'{{"TableName":"{table}",{members}}}', writes)


def _item(pk: str, sk: int = 0) -> str:
    return _ITEM % (pk, sk, pk, pk, _PAD)


def batch_of(table: str, keys: list[tuple[str, int]]) -> Request:
    """Return a BatchWriteItem of small items with these keys."""
    puts = ",".join(f'{{"PutRequest":{{"Item":{_item(*key)}}}}}' for key in keys)
    text = f'{{"RequestItems":{{"{table}":[{puts}]}}}}'
    return Request("BatchWriteItem", table, text, tuple(pk for pk, _ in keys))


def unprocessed(request: Request, answer: bytes) -> Request | None:
    """Return the request for what a successful answer left undone, if it left anything."""
    if request.operation != "BatchWriteItem" or b"PutRequest" not in answer:
        return None
    puts = json.loads(answer)["UnprocessedItems"][request.table]
    items = (each["PutRequest"]["Item"] for each in puts)
    return batch_of(request.table, [(each["pk"]["S"], int(each["sk"]["N"])) for each in items])


def filling(table: str, items: int) -> Iterable[Request]:
    """Yield the batches that write the items which the reads expect."""
    for first in range(0, items, 25):
        places = (divmod(number, COLLECTION_ITEMS) for number in range(first, first + 25))
        yield batch_of(table, [(f"c{collection}", sk) for collection, sk in places])


def _get(table: str, number: int) -> Request:
    key = _KEY % (f"c{number % COLLECTIONS}", number // COLLECTIONS % COLLECTION_ITEMS)
    return _request("GetItem", table, f'"ConsistentRead":true,"Key":{key}')


def _query(table: str, number: int, more: str = "") -> Request:
    value = f'":p":{{"S":"c{number % COLLECTIONS}"}}'
    return _request("Query", table, f'{more}"KeyConditionExpression":"pk = :p",{_FILTER},{value}}}')


def _page(table: str, number: int, more: str = "") -> Request:
    segment = f'"TotalSegments":{PARTITIONS},"Segment":{number % PARTITIONS}'
    return _request("Scan", table, f"{more}{segment},{_FILTER}}}")


def _short_page(table: str, number: int) -> Request:
    # A slowed node needs about as long for a full page as a hasty client waits.
    return _page(table, number, '"Limit":1000,')


def _batch(table: str, number: int) -> Request:
    return batch_of(table, [(f"w{number}-{each}", 0) for each in range(25)])


def _put(table: str, number: int) -> Request:
    """Return a put of a nested item of 1 KB. It replaces an earlier one, and moves both of its index entries."""
    text = random.Random(number).randbytes(400).hex()
    lines = ",".join(
        _LINE % (text[n : n + 16], n, text[n + 16 : n + 80]) for n in range(0, 800, 80)
    )
    keys = _ITEM % (f"w{number % PUT_KEYS}", 0, f"a{number}", f"b{number}", _PAD)
    return _request("PutItem", table, f'"Item":{keys[:-1]},"lines":{{"L":[{lines}]}}}}')


def _large_put(table: str, number: int) -> Request:
    text = f'"pk":{{"S":"w{number}"}}}},"TableName":"{table}"}}'
    return Request("PutItem", table, text, (f"w{number}",), _LARGE)


def _transaction(table: str, number: int) -> Request:
    keys = (f"w{number}-0", f"w{number}-1")
    puts = ",".join(f'{{"Put":{{"TableName":"{table}","Item":{_item(key)}}}}}' for key in keys)
    text = f'{{"ClientRequestToken":"t{number}","TransactItems":[{puts}]}}'
    return Request("TransactWriteItems", table, text, keys)


def quiet_request(number: int) -> Request:
    """Return the quiet table's next request: a strong get, a put and a short strong Query take turns."""
    if number % 3 == 0:
        return _get(QUIET_TABLE, number)
    if number % 3 == 1:
        return _request("PutItem", QUIET_TABLE, f'"Item":{_item(f"w{number % 100}")}')
    return _query(QUIET_TABLE, number, '"ConsistentRead":true,"Limit":10,')


class Workload(NamedTuple):
    """One kind of load.

    Attributes:
        request: Makes a call's request from its table and its number.
        items: How many items a table holds at the start.
        has_consumers: Whether a table has two global indexes, a stream and point-in-time recovery.
    """

    request: Callable[[str, int], Request]
    items: int = 0
    has_consumers: bool = False


READ_ITEMS = COLLECTIONS * COLLECTION_ITEMS
WORKLOADS = {
    "gets": Workload(_get, READ_ITEMS),
    "queries": Workload(_query, READ_ITEMS),
    "scans": Workload(_short_page, 2 * READ_ITEMS),
    "puts": Workload(_put, has_consumers=True),
    "batches": Workload(_batch, has_consumers=True),
    "large": Workload(_large_put),
    "transactions": Workload(_transaction),
}
PARALLEL_SCAN = Workload(_page, 44_000)
