"""Writes to one table in batches, until each is done or refused. Threads share one `Writer`."""

import threading
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing
from enum import Enum, auto
from functools import partial
from typing import Any, Final, TextIO

import msgspec

from cli.base.progress import ProgressLine
from cli.client.endpoints import Endpoint, Refused
from cli.client.pacing import Pace
from datamodel.items.numbers import with_exponent

BATCH_ITEMS: Final = 25
BATCH_BYTES: Final = 4 << 20
"""Size at which a batch is closed, after the item that exceeds it. A request may have 16 MB."""
REFUSALS_SHOWN_MAX: Final = 100
REMEDIES_MAX: Final = 6
"""How often a request is sent again after a remedy, which may take a moment to reach every server."""
_OF_AN_ITEM: Final = frozenset(
    ("ValidationException", "SerializationException", "ItemCollectionSizeLimitExceededException")
)


class Remedy(Enum):
    """What has been done about a refused request."""

    NONE = auto()
    AGAIN = auto()  # the cause is removed
    IS_THERE = auto()  # the table has that very item


class _Answer(msgspec.Struct, rename="pascal"):
    unprocessed_items: dict[str, list[msgspec.Raw]] | None = None
    quorate_outcome_unknown: bool = False


def is_of_an_item(refusal: Refused) -> bool:
    """Whether a request was refused for what its item or key holds, so that others may still be taken."""
    # A table whose key cannot be used refuses with ValidationException too, but no item is to blame.
    return refusal.code in _OF_AN_ITEM and not refusal.reason.startswith("KMS ")


def put_request(item: bytes) -> msgspec.Raw:
    """The member of a batch that writes an item, given as JSON."""
    if len(item) > BATCH_BYTES:
        # Answers and exports have all digits of a number such as 1E-130. An item of those would not fit a request.
        item = msgspec.json.encode(_with_exponents(msgspec.json.decode(item)))
    return msgspec.Raw(b'{"PutRequest":{"Item":%b}}' % item)


def _with_exponents(value: Any, name: str = "") -> Any:
    """Return decoded JSON with exponents for the zeros of its numbers. `name` is the member that holds it."""
    if type(value) is dict:
        return {name: _with_exponents(member, name) for name, member in value.items()}
    if type(value) is list:
        return [_with_exponents(member, name) for member in value]
    return with_exponent(value) if name in ("N", "NS") and type(value) is str else value


def delete_request(key: bytes) -> msgspec.Raw:
    """The member of a batch that deletes the item with a key, given as JSON."""
    return msgspec.Raw(b'{"DeleteRequest":{"Key":%b}}' % key)


def batches(requests: Iterable[msgspec.Raw]) -> Iterator[list[msgspec.Raw]]:
    """The requests, as many at a time as BatchWriteItem takes."""
    batch, size = [], 0
    for request in requests:
        batch.append(request)
        size += len(request)
        if len(batch) == BATCH_ITEMS or size > BATCH_BYTES:
            yield batch
            batch, size = [], 0
    if batch:
        yield batch


def key_of_request(request: msgspec.Raw, keys: Sequence[str]) -> str:
    """Return the key, as JSON, of a member of a batch; `keys` are the names of the key attributes."""
    members: Any = msgspec.json.decode(request)
    item = (
        members["PutRequest"]["Item"]
        if "PutRequest" in members
        else members["DeleteRequest"]["Key"]
    )
    return msgspec.json.encode({name: item.get(name) for name in keys}).decode()


class Writer:
    """Writes to one table.

    Attributes:
        written: Requests that are done.
        refused: Requests that the target has refused. The first `REFUSALS_SHOWN_MAX` are printed with their keys.
    """

    def __init__(
        self,
        target: Endpoint,
        table: str,
        keys: Sequence[str],
        rate: int | None,
        err: TextIO | None,
        on_refusal: Callable[[str, str], None] | None = None,
        guard: Callable[[], None] | None = None,
        on_doubt: Callable[[list[msgspec.Raw]], None] = lambda _: None,
        remedy: Callable[[msgspec.Raw], Remedy] = lambda _: Remedy.NONE,
    ) -> None:
        """Create; `keys` are the names of the key attributes, `rate` is in items a second.

        Without `err` nothing is printed. `on_refusal` gets the key and the reason of a refused item, and may raise.
        `guard` is called before each attempt, and `on_doubt` gets each batch that may still arrive later, as in
        `Endpoint.call`. `remedy` gets a refused request first, and may raise.
        """
        self._remedy = remedy
        self._on_refusal = on_refusal
        self._guard = guard
        self._on_doubt = on_doubt
        self.written = self.refused = 0
        self._target = target
        self._table = table
        self._keys = keys
        self._pace = Pace(target, rate)
        self._progress = None if err is None else ProgressLine(err, target.timing.monotonic_s)
        self._lock = threading.Lock()

    def close(self) -> None:
        """Erase the progress from a terminal."""
        if self._progress is not None:
            self._progress.clear()

    def write(self, batch: list[msgspec.Raw]) -> dict[str, str]:
        """Write until each request is done or refused, and return the reasons by the refused keys, as JSON.

        Raises `CommandFailed` or `Stopped`.
        """
        self._pace.take(len(batch))
        return self._write(batch)

    def write_all(self, requests: Iterable[msgspec.Raw], parallel: int) -> None:
        """Write requests with distinct keys, `parallel` batches at a time. Raises as `write` does."""
        under_way: deque[Future[dict[str, str]]] = deque()
        with closing(self), ThreadPoolExecutor(parallel) as pool:
            try:
                for batch in batches(requests):
                    under_way.append(pool.submit(self.write, batch))
                    if len(under_way) > 2 * parallel:
                        under_way.popleft().result()
                for each in under_way:
                    each.result()
            except BaseException:
                self._target.stop.set()
                raise

    def _write(self, batch: list[msgspec.Raw]) -> dict[str, str]:
        pauses, remedies = self._target.pauses(), 0
        while batch:
            try:
                answer = self._target.call(
                    "BatchWriteItem",
                    {"RequestItems": {self._table: batch}},
                    _Answer,
                    self._guard,
                    on_doubt=partial(self._on_doubt, batch),
                )
            except Refused as refusal:
                if not is_of_an_item(refusal):
                    raise
                if len(batch) > 1:
                    refused: dict[str, str] = {}
                    for request in batch:  # the error does not say which
                        refused |= self._write([request])
                    return refused
                remedy = self._remedy(batch[0]) if remedies < REMEDIES_MAX else Remedy.NONE
                if remedy is Remedy.AGAIN:
                    remedies += 1
                    pauses.wait(str(refusal))
                    continue
                if remedy is Remedy.IS_THERE:
                    self._note_written(1)
                    return {}
                key = key_of_request(batch[0], self._keys)
                self._note_refusal(key, refusal.reason)
                return {key: refusal.reason}
            left = [each for part in (answer.unprocessed_items or {}).values() for each in part]
            if answer.quorate_outcome_unknown:
                self._on_doubt(left)
            self._note_written(len(batch) - len(left))
            if len(left) < len(batch):
                pauses = self._target.pauses()
            if left:
                pauses.wait(f"{self._target.url} leaves all writes to {self._table} unprocessed")
            batch = left
        return {}

    def _note_written(self, items: int) -> None:
        with self._lock:
            self.written += items
            if self._progress is not None:
                self._progress.show(f"{self._table}: {self.written} items so far")

    def _note_refusal(self, key: str, reason: str) -> None:
        if self._on_refusal is not None:
            self._on_refusal(key, reason)
        with self._lock:
            self.refused += 1
            if self._progress is not None and self.refused <= REFUSALS_SHOWN_MAX:
                self._progress.say(f"{self._table}: {key} is refused: {reason}")
