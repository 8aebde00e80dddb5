"""The items of a table at one moment, from a full export and the incremental ones after it."""

import hashlib
import secrets
import sqlite3
from collections.abc import Callable, Generator, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing
from functools import partial
from typing import IO

import msgspec

from cli.analytics.failures import AnalysisFailed
from cli.analytics.sources import Snapshot
from cli.base.failures import CommandFailed
from cli.client import exports
from cli.client.replicator_state import Identity
from cli.copying.following.export_loading import choose
from datamodel.errors import DynamoDBError
from datamodel.files.export_layout import ROOT, SUMMARY
from datamodel.items.items import Item, encode_item, normalise_item
from runtime.objects.store import NoSuchObject

_Summaries = dict[str, exports.Summary]


class Exports:
    """The finished exports in some folders and buckets.

    Its methods, and the items of its snapshots, raise `AnalysisFailed`, `CommandFailed` or `OSError`.
    """

    def __init__(
        self,
        places: Sequence[str],
        environment: Mapping[str, str],
        stack: ExitStack,
        say: Callable[[str], None],
        demand_consent: Callable[[str], None],
    ) -> None:
        """Read the summaries. `stack` closes the stores. `demand_consent` hears of exports that may lack data."""
        self._demand_consent = demand_consent
        self._found: dict[str, list[tuple[exports.ExportStore, _Summaries]]] = {}
        for place in dict.fromkeys(places):
            store = stack.enter_context(closing(exports.ExportStore(place, environment)))
            summaries = store.read(partial(exports.read_summaries, store.objects, store.only))
            tables: dict[str, _Summaries] = {}
            for name, summary in summaries.items():
                if summary is None:
                    say(f"export {name} has no {SUMMARY}, so it is not finished: left out")
                else:
                    tables.setdefault(summary.table_name, {})[name] = summary
            if not tables:
                raise AnalysisFailed(f"{place} has no finished export")
            for table, ours in tables.items():
                self._found.setdefault(table, []).append((store, ours))

    @property
    def tables(self) -> list[str]:
        """The names of the exported tables."""
        return sorted(self._found)

    def snapshot(self, table: str) -> Snapshot:
        """Return a table from its latest full export and the incremental ones after that."""
        if table not in self._found:
            raise AnalysisFailed(f"there is no export of {table}, but of {', '.join(self.tables)}")
        (store, ours), *elsewhere = self._found[table]
        tables = {(each.table_arn, each.table_id or "") for each in ours.values()}
        if elsewhere or len(tables) > 1:
            raise AnalysisFailed(
                f"the exports of {table} are in several places, or of several tables with that name:"
                " name the folder of one"
            )
        if all(each.export_to_time for each in ours.values()):
            raise AnalysisFailed(
                f"{store.place} has only incremental exports of {table}, which hold changes and not the table:"
                " name a folder or prefix that also has the full export before them"
            )
        # A copy can use no filtered export, but a query may mean one.
        whole = {name: msgspec.structs.replace(it, has_filter=False) for name, it in ours.items()}
        chosen = choose(whole, Identity(store.place, table, *tables.pop(), 0))
        full, *later = chosen.export_ids
        if not store.only and (filtered := [it for it in chosen.export_ids if ours[it].has_filter]):
            raise AnalysisFailed(
                f"the export {filtered[0]} has a filter or projection, so it is not all of {table}:"
                " name the folder of the one export to read"
            )
        if not ours[full].has_filter:
            self._demand_consent(
                f"the files of an export may not show a filter or projection, so a part of {table} could be"
                " taken for all of it"
            )
        origin = f"export {full}" + (f" and {len(later)} incremental" if later else "")
        items = partial(_items, store, {name: ours[name] for name in chosen.export_ids})
        return Snapshot(table, round(chosen.moment * 1000), origin, {}, items)


class _Changed:
    """The keys that incremental exports have changed. A temporary file has keyed digests of them."""

    def __init__(self) -> None:
        self._names: list[str] = []
        self._secret = secrets.token_bytes(32)
        self._database = sqlite3.connect("")
        self._database.execute("CREATE TABLE changed (digest BLOB PRIMARY KEY) WITHOUT ROWID")

    def close(self) -> None:
        self._database.close()

    def add(self, key: Item) -> bool:
        """Return whether the key is new."""
        self._names = self._names or sorted(key)
        adding = "INSERT OR IGNORE INTO changed VALUES (?)"
        return self._database.execute(adding, [self._digest(key)]).rowcount == 1

    def has(self, item: Item) -> bool:
        if not self._names:
            return False
        finding = "SELECT 1 FROM changed WHERE digest = ?"
        return self._database.execute(finding, [self._digest(item)]).fetchone() is not None

    def _digest(self, item: Item) -> bytes:
        if missing := [name for name in self._names if name not in item]:
            raise AnalysisFailed(
                f"an exported item lacks the key {missing[0]}, so changes cannot be applied to it"
            )
        key = msgspec.json.encode([item[name] for name in self._names])
        return hashlib.blake2s(key, key=self._secret).digest()


def _items(store: exports.ExportStore, chain: _Summaries) -> Generator[bytes, None, None]:
    """Yield the items after a full export and its incremental ones. The latest is read first, and wins."""
    try:
        with closing(_Changed()) as changed:
            for name, summary in reversed(chain.items()):
                for data, file in _files(store, name, summary):
                    yield from map(encode_item, _items_of_file(data, file, summary, changed))
    except sqlite3.Error as error:
        raise AnalysisFailed(f"cannot keep the changed keys in a temporary file: {error}") from None


def _items_of_file(
    data: IO[bytes], file: exports.DataFile, summary: exports.Summary, changed: _Changed
) -> Iterator[Item]:
    try:
        if summary.export_to_time is None:
            for line in exports.items(data, file, summary.output_format):
                item = normalise_item(msgspec.json.decode(line))[0]
                if not changed.has(item):
                    yield item
            return
        for change in exports.changes(data, file, summary.output_format):
            key = normalise_item(change.keys)[0]
            if changed.add(key) and change.new_image is not None:
                yield normalise_item(change.new_image)[0] | key
    except (DynamoDBError, msgspec.MsgspecError, UnicodeError, RecursionError) as error:
        raise AnalysisFailed(f"{file.key} has an item that DynamoDB refuses: {error}") from None


def _files(
    store: exports.ExportStore, name: str, summary: exports.Summary
) -> Iterator[tuple[IO[bytes], exports.DataFile]]:
    for file in store.read(partial(exports.data_files, store.objects, name, summary)):
        if summary.export_to_time is None:
            # The folder may have got another name when it was copied.
            key = f"{ROOT}/{name}/data/{file.key.rpartition('/')[2]}"
            file = msgspec.structs.replace(file, key=key)
        with store.read(partial(_fetch, store, file)) as data:
            yield data, file


async def _fetch(store: exports.ExportStore, file: exports.DataFile) -> IO[bytes]:
    try:
        return await exports.fetch(store.objects, file)
    except NoSuchObject as error:
        raise CommandFailed(f"{store.place}: the export lacks its file {error}") from None
