"""The calls of etcd's KV service that do the work of load.lua's requests, on the same keys."""

import itertools
import random
from collections.abc import Iterable, Iterator
from typing import NamedTuple

DRAWN = 20_000
"""How many keys a load draws before it repeats them."""
_TRANSACTED_ITEMS = {
    "transact_2": 2,
    "transact_2_spread": 2,
    "transact_10": 10,
    "transact_get_2": 2,
    "transact_get_10": 10,
}


class Call(NamedTuple):
    """A method of `etcdserverpb.KV`, and its request as a protocol buffer."""

    method: str
    message: bytes


def _varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + _varint(number >> 7)


def _field(number: int, value: int | bytes) -> bytes:
    if isinstance(value, int):
        return _varint(number << 3) + _varint(value)
    return _varint(number << 3 | 2) + _varint(len(value)) + value


def put(key: str, value: str) -> Call:
    """Write one key."""
    return Call("Put", _field(1, key.encode()) + _field(2, value.encode()))


def get(key: str, *, strong: bool = True) -> Call:
    """Read one key: linearisable, or else serialisable."""
    return Call("Range", _field(1, key.encode()) + (b"" if strong else _field(7, 1)))


def get_range(start: str, end: str, limit: int) -> Call:
    """Read the first keys of a range."""
    return Call("Range", _field(1, start.encode()) + _field(2, end.encode()) + _field(3, limit))


def transaction(calls: Iterable[Call]) -> Call:
    """Run gets or puts together, without a condition."""
    operations = (_field({"Range": 1, "Put": 2}[method], message) for method, message in calls)
    return Call("Txn", b"".join(_field(2, each) for each in operations))


def _call(operation: str, number: int, keys: int, value: str) -> Call:
    match operation:
        case "put":
            return put(f"k{number:06}", value)
        case "get_strong" | "get_eventual":
            return get(f"k{number:06}", strong=operation == "get_strong")
        case "query":
            return get_range(f"q{number % 100:04}/", f"q{number % 100:04}0", 20)
        case "batch_write":  # etcd has no batches but transactions
            return transaction(put(f"k{(number + i * 199) % keys:06}", value) for i in range(25))
    names = [f"k{i}-{number:06}" for i in range(_TRANSACTED_ITEMS[operation])]
    return transaction(get(name) if "get" in operation else put(name, value) for name in names)


def load(operation: str, keys: int, value: str) -> Iterator[Call]:
    """Return the endless calls of one of load.lua's operations. All are built before the first is taken."""
    if operation == "ycsb_a":
        ranks = range(1, keys + 1)
        drawn = random.choices(ranks, [rank**-0.99 for rank in ranks], k=DRAWN)
        pairs = zip(itertools.cycle(["get_strong", "put"]), drawn)
        calls = [_call(kind, rank * 7919 % keys, keys, value) for kind, rank in pairs]
    elif operation in _TRANSACTED_ITEMS:
        calls = [_call(operation, number, keys, value) for number in range(min(keys, 1000))]
    else:
        calls = [_call(operation, number, keys, value) for number in range(keys)]
        calls = calls[:4] + random.choices(calls, k=DRAWN)  # the first keys are read back
    return itertools.cycle(calls)
