"""Makes items of the target what they are at the source, beside a running replicator. The source is only read.

Reading the source and then writing the target is not safe. In between, the item may be deleted at the source, and
the replicator may pass that on. The write would then bring the item back for good. No condition on the target's
item prevents it: an item that was missing looks the same after the replicator has deleted it.

So a repair has three steps:

1. It marks the target's item with a random token, in the attribute `MARK`. A missing item is created for that, with
   only its key and the mark.
2. It reads the source's item.
3. It puts that item, or deletes the target's, on the condition that the token is still there.

A replicator writes and deletes whole items, so each of its writes removes the mark. One that comes after step 1
makes step 3 fail, and stays. One that came before step 1 passed on a change that the source had before step 2, so
step 3 writes nothing older. The condition also makes a repeated or delayed step 3 harmless.

The application's own updates would keep the mark. So a guard ends the repair when a switch begins.

A repair that fails takes its mark off. One that is killed leaves it, and the next comparison finds a difference
there.
"""

import secrets
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Final

import msgspec

from cli.base.failures import CommandFailed
from cli.client.definitions import Members
from cli.client.endpoints import Refused
from cli.client.writing import is_of_an_item
from cli.copying.comparing.reading import Table
from cli.copying.comparing.results import Kind

MARK: Final = "quorate:repair"
UNMARK_S: Final = 10.0
"""How long a failed repair tries to take its mark off. It outlasts an election, and adds little to the failure."""


def repair(
    source: Table,
    target: Table,
    kinds: Mapping[bytes, Kind],
    parallel: int,
    guard: Callable[[], None],
) -> dict[bytes, str]:
    """Try to repair the keys, and return the target's reason for each item that it refuses.

    `guard` is called before each attempt of steps 1 and 3, and raises `CommandFailed` to end the repair. Only
    another comparison tells which keys are equal afterwards. Raises `CommandFailed` or `Stopped`.
    """
    keys = list(kinds)
    refusals: dict[bytes, str] = {}

    def work() -> None:
        while True:
            try:
                key = keys.pop()
            except IndexError:
                return
            try:
                _Repair(source, target, key, guard).run(is_missing=kinds[key] is Kind.MISSING)
            except BaseException as error:
                if not (isinstance(error, Refused) and is_of_an_item(error)):
                    keys.clear()
                    raise
                refusals[key] = error.reason

    with ThreadPoolExecutor(parallel) as pool:
        try:
            for each in [pool.submit(work) for _ in range(parallel)]:
                each.result()
        finally:
            # After a failure or Ctrl-C the repairs that have begun are finished, so that no mark stays.
            keys.clear()
    return refusals


class _Repair:
    """The repair of one key."""

    def __init__(self, source: Table, target: Table, key: bytes, guard: Callable[[], None]) -> None:
        self._guard = guard
        self._source = source
        self._target = target
        self._key = key
        self._keyed: Members = {"Key": msgspec.Raw(key)}
        self._token = {"S": secrets.token_hex(8)}
        self._marked: Members = {
            "ExpressionAttributeNames": {"#mark": MARK},
            "ExpressionAttributeValues": {":token": self._token},
        }
        self._if_marked = self._marked | {"ConditionExpression": "#mark = :token"}

    def run(self, *, is_missing: bool) -> None:
        self._target.pace.pay(1, 0)
        try:
            if not self._mark(is_missing=is_missing):
                return
            item = self._source.get_one(self._key)
            if item is None:
                self._write("DeleteItem", self._keyed | self._if_marked)
            else:
                self._write("PutItem", {"Item": item} | self._if_marked)
        except CommandFailed:
            # Also if step 1 has failed: an attempt whose answer was lost may have left the mark.
            with suppress(CommandFailed):
                self._unmark(is_missing=is_missing)
            raise

    def _mark(self, *, is_missing: bool) -> bool:
        """Mark the item, unless it has come or gone since it was compared. Return whether it is marked."""
        key: Members = msgspec.json.decode(self._key)
        test = "attribute_not_exists" if is_missing else "attribute_exists"
        # The token is there already if the answer to an earlier attempt was lost.
        request = self._marked | {
            "ConditionExpression": f"{test}(#key) OR #mark = :token",
            "ExpressionAttributeNames": {"#mark": MARK, "#key": next(iter(key))},
        }
        try:
            update = {"UpdateExpression": "SET #mark = :token"}
            return self._write("UpdateItem", self._keyed | update | request)
        except Refused as refusal:
            if refusal.code != "ValidationException" or "size" not in refusal.reason.lower():
                raise
        # The item is too near to 400 KB to take the mark, so the mark takes its place.
        return self._write("PutItem", {"Item": key | {MARK: self._token}} | request)

    def _unmark(self, *, is_missing: bool) -> None:
        request = {"TableName": self._target.name} | self._keyed | self._if_marked
        # Not guarded: the mark must go also when the guard has ended the repair.
        endpoint = self._target.endpoint.with_retries(UNMARK_S)
        if is_missing:
            endpoint.call("DeleteItem", request)
        else:
            endpoint.call("UpdateItem", request | {"UpdateExpression": "REMOVE #mark"})

    def _write(self, operation: str, request: Members) -> bool:
        """Return whether the write's condition held."""
        try:
            request = {"TableName": self._target.name} | request
            self._target.endpoint.call(operation, request, guard=self._guard)
        except Refused as refusal:
            if refusal.code == "ConditionalCheckFailedException":
                return False
            raise
        return True
