"""Writes to the target's table under the lease: the items of a load, and the changes of the stream.

A write that the target refuses may be out of date, so its item is copied as the source has it now. That is ahead of
the positions, and the records in between end with the same item. Only a second refusal counts.
"""

from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, nullcontext
from itertools import islice
from typing import Final, NamedTuple

import msgspec

from cli.client.endpoints import Endpoint, Refused
from cli.client.pacing import READ_UNIT_BYTES, Pace
from cli.client.replicator_state import Key, SuspectKeys
from cli.client.writing import (
    Remedy,
    Writer,
    batches,
    delete_request,
    is_of_an_item,
    key_of_request,
    put_request,
)
from cli.copying.following.changes import KeyValue, Record, value_of, writes_of
from cli.copying.following.lease import Lease
from cli.copying.following.options import Options
from cli.copying.following.skipped import Skipped
from cli.copying.following.unanswered import Unanswered
from cli.copying.following.watching import Watch

GET_KEYS_MAX: Final = 100
"""The most keys in a BatchGetItem."""
ADMITTED_MAX: Final = 4000
"""The most writes that a watch admits at once. It stores a digest of each in one item."""


class _Unprocessed(msgspec.Struct, rename="pascal"):
    keys: list[Key] = []


class _Items(msgspec.Struct, rename="pascal"):
    responses: dict[str, list[msgspec.Raw]] = {}
    unprocessed_keys: dict[str, _Unprocessed] | None = None


class _Refusal(NamedTuple):
    key: Key
    url: str
    reason: str


class Applier:
    """Writes whole items, or deletes them. Methods return when the target has acknowledged all they were given,
    except what is in `skipped`.

    They raise `ItemRefused`, `LeaseLost`, `CommandFailed` or `Stopped`.

    Attributes:
        unanswered: The keys of attempts that may still arrive.
        skipped: The keys of refused items.
    """

    def __init__(
        self,
        source: Endpoint,
        target: Endpoint,
        names: tuple[str, str],
        keys: Sequence[str],
        lease: Lease,
        options: Options,
        suspect_keys: SuspectKeys,
        skipped: Skipped,
        watch: Watch | None = None,
        remedy: Callable[[msgspec.Raw], Remedy] = lambda _: Remedy.NONE,
    ) -> None:
        """Create; `names` are the table's at the source and at the target, `keys` those of its key attributes.

        A `watch` admits the writes, and guards each attempt. `remedy` is that of `Writer`.
        """
        self._watch = watch
        self._source, self._old, self._new = source, *names
        self._target = target
        self.skipped = skipped
        self._keys = keys
        self._lease = lease
        self.unanswered = Unanswered(keys, target.timing, suspect_keys)
        self._writer = Writer(
            target,
            self._new,
            keys,
            options.rate,
            None,
            None,
            (watch or lease).guard,
            self._note_doubt,
            remedy,
        )
        self._read_pace = Pace(source, units=options.read_units)
        self._pool = ThreadPoolExecutor(options.parallel)
        self._in_doubt: list[msgspec.Raw] = []

    def close(self) -> None:
        """Wait for the writes that are under way."""
        self._pool.shutdown(cancel_futures=True)

    def keys_in_doubt(self) -> set[str]:
        """Return the keys, as JSON, of writes that were not known to be done while the lease was held."""
        return {key_of_request(each, self._keys) for each in self._in_doubt}

    def write(self, batch: list[msgspec.Raw]) -> None:
        """Write one batch of a load, in the caller's thread. A load has no watch, and so needs no admission."""
        self._skip(self._copy([_decoded(key) for key in self._send(batch)]))

    def write_all(self, requests: Iterable[msgspec.Raw]) -> None:
        """Write requests with distinct keys, several batches at a time."""
        self.copy_again(self._send_all(requests))

    def apply(self, records: list[Record]) -> None:
        """Make each item that the records name as its last record has it, or as the source has it now."""
        if self.unanswered.crashed_in:
            keys = (msgspec.json.encode(each.dynamodb.keys, order="sorted") for each in records)
            self.unanswered.add_keys(key.decode() for key in keys)
        writes = writes_of(records)
        self.copy_again([*self._send_all(writes.requests), *writes.unknown])

    def copy_again(self, keys: Sequence[Key]) -> None:
        """Make the items with these distinct keys as a strong read of the source finds them."""
        starts = range(0, len(keys), GET_KEYS_MAX)
        parts = self._pool.map(self._copy, (keys[at : at + GET_KEYS_MAX] for at in starts))
        self._skip([each for part in parts for each in part])  # only when the others have arrived

    def _send_all(self, requests: Iterable[msgspec.Raw]) -> list[Key]:
        """Write requests, several batches at a time, and return the refused keys."""
        left, refused = iter(requests), list[Key]()
        while some := list(islice(left, ADMITTED_MAX)):
            with self._admitting(some):
                for reasons in self._pool.map(self._send, batches(some)):
                    refused += map(_decoded, reasons)
        return refused

    def _send(self, batch: list[msgspec.Raw]) -> dict[str, str]:
        """Write one batch, and return the reasons by the refused keys, as JSON."""
        self._lease.guard()
        try:
            refused = self._writer.write(batch)
            self._lease.guard()
        except BaseException:
            self._in_doubt += batch
            raise
        if self.skipped:
            for key in {key_of_request(each, self._keys) for each in batch} - refused.keys():
                self.skipped.discard(_decoded(key))
        return refused

    def _note_doubt(self, batch: list[msgspec.Raw]) -> None:
        self.unanswered.add(batch)
        if self._watch is not None:
            self._watch.note_doubt(batch)

    def _admitting(self, requests: list[msgspec.Raw]) -> AbstractContextManager[None]:
        return self._watch.admitting(requests) if self._watch and requests else nullcontext()

    def _skip(self, refusals: list[_Refusal]) -> None:
        for each in refusals:
            self.skipped.add(*each)

    def _copy(self, keys: Sequence[Key]) -> list[_Refusal]:
        """Make the items as the source has them now, and return the refusals that leave the sides apart."""
        pauses, refusals = self._source.pauses(), list[_Refusal]()
        while keys:
            self._read_pace.take(len(keys), len(keys))
            request = {"RequestItems": {self._old: {"Keys": keys, "ConsistentRead": True}}}
            try:
                answer: _Items = self._source.call("BatchGetItem", request, _Items)
            except Refused as refusal:
                if not is_of_an_item(refusal):
                    raise
                if len(keys) == 1:
                    return [*refusals, _Refusal(keys[0], self._source.url, refusal.reason)]
                return refusals + [each for key in keys for each in self._copy([key])]
            items = [item for part in answer.responses.values() for item in part]
            left = [key for part in (answer.unprocessed_keys or {}).values() for key in part.keys]
            self._read_pace.correct(sum(len(item) // READ_UNIT_BYTES for item in items))
            # A key without an item is deleted, unless the source has not looked for it.
            seen = {*map(self._value_of_item, items), *map(value_of, left)}
            requests = [put_request(bytes(item)) for item in items]
            requests += [
                delete_request(msgspec.json.encode(key))
                for key in keys
                if value_of(key) not in seen
            ]
            with self._admitting(requests):
                refused = [
                    each for batch in batches(requests) for each in self._send(batch).items()
                ]
            for text, reason in refused:
                key = _decoded(text)
                if value_of(key) in seen or self._is_at_target(key):
                    refusals.append(_Refusal(key, self._target.url, reason))
                else:
                    self.skipped.discard(key)
            if len(left) == len(keys):
                pauses.wait(f"{self._source.url} leaves all reads of {self._old} unprocessed")
            keys = left
        return refusals

    def _is_at_target(self, key: Key) -> bool:
        """Return whether the target has an item whose deletion it has refused."""
        request = {"TableName": self._new, "Key": key, "ConsistentRead": True}
        try:
            return bool(self._target.call("GetItem", request).get("Item"))
        except Refused as refusal:
            if is_of_an_item(refusal):
                return False  # it takes that for no key at all
            raise

    def _value_of_item(self, item: msgspec.Raw) -> KeyValue:
        attributes = msgspec.json.decode(item, type=dict[str, msgspec.Raw])
        return value_of({name: msgspec.json.decode(attributes[name]) for name in self._keys})


def _decoded(key: str) -> Key:
    return msgspec.json.decode(key, type=Key)
