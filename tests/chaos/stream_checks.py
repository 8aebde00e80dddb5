"""Was a stream's reader told exactly what was committed? Pure.

A record has the item before and after. So the changes of an item are a chain: what one leaves is what the next one
finds, and what the last one left is what the table has. That shows lost, repeated, misplaced and invented records
without any knowledge of what became of writes that were not answered. Two neighbours that cancel out (an item that
came and went) could be lost unseen: what clients were told was done must be among the records, too.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any

from datamodel.items.items import Item
from tests.cluster.linearizability import Operation

EXPIRY = "expires"
"""The attribute with the time of expiry. Nobody but the service deletes items that have it."""
CLOCK_ERROR_S = 0.1
"""How far the cluster's time, which nodes estimate from messages, may be ahead of a client on the same machine."""
SERVICE = {"Type": "Service", "PrincipalId": "dynamodb.amazonaws.com"}
NAMES = {(False, True): "INSERT", (True, True): "MODIFY", (True, False): "REMOVE"}


class StreamLedger:
    """Judges records as they are read.

    Attributes:
        violations: What can never be right, in words.
        records: How many were read.
        expired: How many of them are deletions of expired items.
    """

    def __init__(self, now_s: Callable[[], float]) -> None:
        """Create a ledger with the reader's clock, since a record's own time is only the cluster's word."""
        self._now_s = now_s
        self.violations: list[str] = []
        self.records = 0
        self.expired = 0
        self._numbers: dict[str, int] = {}
        self._items: dict[str, tuple[int, Item | None]] = {}
        self._watched: dict[str, set[int]] = {}

    def watch(self, keys: Iterable[str]) -> None:
        """From now on, remember which values these items had, for `untold`."""
        self._watched = {key: set() for key in keys}

    def take(self, shard: str, record: Mapping[str, Any]) -> None:
        """The next record of a shard, as GetRecords has it."""
        self.records += 1
        change = record["dynamodb"]
        key, number = change["Keys"]["pk"]["S"], int(change["SequenceNumber"])
        old, new = change.get("OldImage"), change.get("NewImage")
        where = f"stream, {key}, record {number}"
        in_shard = self._numbers.get(shard, -1)
        if number <= in_shard:
            what = "comes twice" if number == in_shard else f"comes after {in_shard}"
            self.violations.append(f"{where} {what} in {shard}")
            return
        self._numbers[shard] = number
        last, left = self._items.get(key, (-1, None))
        self._items[key] = number, new
        if number <= last:
            self.violations.append(f"{where} comes after {last} of a shard before")
        if old != left:
            self.violations.append(f"{where} found {old}; the one before, {last}, left {left}")
        if record["eventName"] != NAMES.get((old is not None, new is not None)) or old == new:
            self.violations.append(f"{where}: {record['eventName']} of {old} to {new}")
        if key in self._watched and new is not None:
            self._watched[key].add(int(new["v"]["N"]))
        self._judge_deletion(where, record)

    def _judge_deletion(self, where: str, record: Mapping[str, Any]) -> None:
        """What time to live deletes had expired, and says who deleted it."""
        change = record["dynamodb"]
        old = change.get("OldImage") or {}
        identity = record.get("userIdentity")
        is_removal = record["eventName"] == "REMOVE"
        if identity != (SERVICE if is_removal and EXPIRY in old else None):
            self.violations.append(f"{where}: {record['eventName']} of {old} by {identity}")
        elif identity is not None:
            self.expired += 1
            expiry = int(old[EXPIRY]["N"])
            at = int(min(change["ApproximateCreationDateTime"], self._now_s() + CLOCK_ERROR_S))
            if at < expiry:
                self.violations.append(f"{where} deleted {old} {expiry - at} s before its expiry")

    def differences(self, items: Mapping[str, Item]) -> list[str]:
        """Where the last records do not say what the table has. Those may come yet, if the reader is behind."""
        return [
            f"stream, {key}: the last record, {number}, left {left}; the item is {items.get(key)}"
            for key in sorted({*items, *self._items})
            for number, left in [self._items.get(key, (-1, None))]
            if left != items.get(key)
        ]

    def untold(self, histories: Mapping[str, Sequence[Operation]]) -> list[str]:
        """Acknowledged writes to watched items that no record tells of."""
        return [
            f"stream, {key}: no record of {value}, which was acknowledged"
            for key, history in histories.items()
            for value in sorted(acknowledged_values(history) - self._watched.get(key, set()))
        ]

    def invented(self, histories: Mapping[str, Sequence[Operation]]) -> list[str]:
        """Values of watched items that a record tells of, although no request can have made them."""
        return [
            f"stream, {key}: a record of {value}, which no client wrote"
            for key, history in histories.items()
            for value in sorted(self._watched.get(key, set()) - possible_values(history))
        ]


def possible_values(history: Sequence[Operation]) -> set[int]:
    """Values that an item may have had. It is either written, or a counter to which clients add 1."""
    written = {
        each.argument
        for each in history
        if each.kind == "write" or (each.kind == "create" and each.result is not False)
    }
    return written | set(range(1, 1 + sum(each.kind == "add" for each in history)))


def acknowledged_values(history: Iterable[Operation]) -> set[int]:
    """Values that an item certainly had at some time."""
    values = set()
    for operation in history:
        if operation.is_unknown:
            continue
        if operation.kind == "write" or (operation.kind == "create" and operation.result):
            values.add(operation.argument)
        elif operation.kind == "add":
            values.add(operation.result)
    return values


def overdue(items: Mapping[str, Item], now_s: float) -> list[str]:
    """Items that expired before `now_s` (Unix time) and are still there."""
    return [
        f"time to live, {key}: still there, {now_s - int(item[EXPIRY]['N']):.0f} s after its time"
        for key, item in items.items()
        if EXPIRY in item and int(item[EXPIRY]["N"]) < now_s
    ]
