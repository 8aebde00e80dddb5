"""Writes to the target's table under the lease: the items of a load, and the changes of the stream."""

from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, nullcontext
from itertools import islice
from typing import Final, TypeVar

import msgspec

from cli.client.endpoints import Endpoint
from cli.client.pacing import READ_UNIT_BYTES, Pace
from cli.client.replicator_state import Key, SuspectKeys
from cli.client.writing import Remedy, Writer, batches, delete_request, key_of_request, put_request
from cli.copying.following.changes import KeyValue, Record, value_of, writes_of
from cli.copying.following.failures import ItemRefused
from cli.copying.following.lease import Lease
from cli.copying.following.options import Options
from cli.copying.following.unanswered import Unanswered
from cli.copying.following.watching import Watch

GET_KEYS_MAX: Final = 100
"""The most keys in a BatchGetItem."""
ADMITTED_MAX: Final = 4000
"""The most writes that a watch admits at once. It stores a digest of each in one item."""
_T = TypeVar("_T")


class _Unprocessed(msgspec.Struct, rename="pascal"):
    keys: list[Key] = []


class _Items(msgspec.Struct, rename="pascal"):
    responses: dict[str, list[msgspec.Raw]] = {}
    unprocessed_keys: dict[str, _Unprocessed] | None = None


class Applier:
    """Writes whole items, or deletes them. Methods return when the target has acknowledged all they were given.

    They raise `ItemRefused`, `LeaseLost`, `CommandFailed` or `Stopped`.

    Attributes:
        unanswered: The keys of attempts that may still arrive.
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
        watch: Watch | None = None,
        remedy: Callable[[msgspec.Raw], Remedy] = lambda _: Remedy.NONE,
    ) -> None:
        """Create; `names` are the table's at the source and at the target, `keys` those of its key attributes.

        A `watch` admits the writes, and guards each attempt. `remedy` is that of `Writer`.
        """
        self._watch = watch
        self._source, self._old, self._new = source, *names
        self._keys = keys
        self._lease = lease
        self.unanswered = Unanswered(keys, target.timing, suspect_keys)
        self._writer = Writer(
            target,
            self._new,
            keys,
            options.rate,
            None,
            self._refuse,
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
        """Write one batch, in the caller's thread. Only a load, which has no watch, needs no admission."""
        self._lease.guard()
        try:
            self._writer.write(batch)
            self._lease.guard()
        except BaseException:
            self._in_doubt += batch
            raise

    def write_all(self, requests: Iterable[msgspec.Raw]) -> None:
        """Write requests with distinct keys, several batches at a time."""
        left = iter(requests)
        while some := list(islice(left, ADMITTED_MAX)):
            with self._admitting(some):
                self._each(self.write, batches(some))

    def apply(self, records: list[Record]) -> None:
        """Make each item that the records name as its last record has it, or as the source has it now."""
        if self.unanswered.crashed_in:
            keys = (msgspec.json.encode(each.dynamodb.keys, order="sorted") for each in records)
            self.unanswered.add_keys(key.decode() for key in keys)
        writes = writes_of(records)
        self.write_all(writes.requests)
        self.copy_again(writes.unknown)

    def copy_again(self, keys: Sequence[Key]) -> None:
        """Make the items with these distinct keys as a strong read of the source finds them."""
        starts = range(0, len(keys), GET_KEYS_MAX)
        self._each(self._copy, (keys[at : at + GET_KEYS_MAX] for at in starts))

    def _note_doubt(self, batch: list[msgspec.Raw]) -> None:
        self.unanswered.add(batch)
        if self._watch is not None:
            self._watch.note_doubt(batch)

    def _admitting(self, requests: list[msgspec.Raw]) -> AbstractContextManager[None]:
        return self._watch.admitting(requests) if self._watch and requests else nullcontext()

    def _each(self, work: Callable[[_T], None], parts: Iterable[_T]) -> None:
        for _ in self._pool.map(work, parts):
            pass

    def _copy(self, keys: Sequence[Key]) -> None:
        pauses = self._source.pauses()
        while keys:
            self._read_pace.take(len(keys), len(keys))
            request = {"RequestItems": {self._old: {"Keys": keys, "ConsistentRead": True}}}
            answer: _Items = self._source.call("BatchGetItem", request, _Items)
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
                for batch in batches(requests):
                    self.write(batch)
            if len(left) == len(keys):
                pauses.wait(f"{self._source.url} leaves all reads of {self._old} unprocessed")
            keys = left

    def _value_of_item(self, item: msgspec.Raw) -> KeyValue:
        attributes = msgspec.json.decode(item, type=dict[str, msgspec.Raw])
        return value_of({name: msgspec.json.decode(attributes[name]) for name in self._keys})

    def _refuse(self, key: str, reason: str) -> None:
        raise ItemRefused(
            f"{self._new} refuses the item {key}: {reason}. Remove the cause at the target, then run the same"
            " command again: it resumes before that item"
        )
