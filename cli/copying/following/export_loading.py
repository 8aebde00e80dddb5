"""Loads a table from its latest full export and the incremental exports after that, in a folder or a bucket."""

from collections.abc import Iterator, Mapping
from contextlib import closing
from functools import partial
from typing import IO, Any, Final, NamedTuple

import msgspec

from cli.base.failures import CommandFailed
from cli.client import exports
from cli.client.endpoints import Endpoint
from cli.client.replicator_state import ExportPosition, Identity, State
from cli.client.writing import put_request
from cli.copying.following.applying import Applier

CHUNK_ITEMS: Final = 2000
CHUNK_BYTES: Final = 16 << 20
"""Lines are written in chunks of this many items or bytes. The position moves by chunks, and one is in memory."""


class Chosen(NamedTuple):
    """The exports to load, in order; the time as of which they have the table; and the number of their lines."""

    export_ids: list[str]
    arns: list[str]
    moment: float
    lines: int


def choose(summaries: Mapping[str, exports.Summary], source: Identity) -> Chosen:
    """Return the table's latest full export, and the incremental ones after it. Pure. Raises `CommandFailed`."""
    ours = {
        name: each
        for name, each in summaries.items()
        if each.table_arn == source.arn
        and each.table_id in (None, source.table_id or each.table_id)
    }
    fulls = [
        (each.export_time, name)
        for name, each in ours.items()
        if each.export_time and not each.export_to_time
    ]
    if not fulls:
        raise CommandFailed(
            f"there is no finished full export of {source.arn} there;"
            " one of an earlier table with that name does not count"
        )
    moment, full = max(fulls)
    names = [full]
    later = {k: each for k, each in ours.items() if (each.export_to_time or moment) > moment}
    if later:
        chain = exports.chain_of({full: ours[full]} | later, source.name)
        names += [each.export_id for each in chain]
        moment = chain[-1].until
    if filtered := [name for name in names if ours[name].has_filter]:
        raise CommandFailed(
            f"the export {filtered[0]} has a filter, so it lacks items or attributes: take one without"
        )
    arns = [ours[name].export_arn or f"{source.arn}/export/{name}" for name in names]
    return Chosen(names, arns, moment.timestamp(), sum(ours[name].item_count for name in names))


def find_exports(
    place: str, environment: Mapping[str, str], source: Identity, client: Endpoint
) -> Chosen:
    """Return the exports of a table that are to be loaded from a place. Raises `CommandFailed`."""
    with closing(exports.ExportStore(place, environment, client)) as store:
        found = store.read(partial(exports.read_summaries, store.objects, store.only))
    return choose({name: each for name, each in found.items() if each is not None}, source)


class ExportLoad:
    """A load from a stored position. No key comes twice in one export, and each is finished before the next."""

    def __init__(
        self,
        place: str,
        environment: Mapping[str, str],
        state: State,
        client: Endpoint,
        applier: Applier,
    ) -> None:
        """Create; the store is waited for as long as `client` waits for its own endpoint."""
        assert state.exports is not None, "the state is of a load from exports"
        self._open = partial(exports.ExportStore, place, environment, client)
        self._applier = applier
        self._at = state.exports, state.progress.loaded

    def position(self) -> tuple[dict[str, Any], int]:
        """Return the fields of `State` that say how far the load is, and the number of lines written."""
        position, loaded = self._at
        return {"exports": position}, loaded

    def run(self) -> None:
        """Return when all exports are written. Raises as `Applier` does."""
        with closing(self._open()) as store:
            while remaining := self._at[0].export_ids:
                self._load(store, remaining)
                self._at = ExportPosition(remaining[1:]), self._at[1]

    def _load(self, store: exports.ExportStore, remaining: list[str]) -> None:
        name = remaining[0]
        summary = store.read(partial(exports.read_summaries, store.objects, name))[name]
        if summary is None:
            raise CommandFailed(
                f"the export {name}, which is being loaded, is not at {store.place}"
            )
        files = store.read(partial(exports.data_files, store.objects, name, summary))
        for number in range(self._at[0].files, len(files)):
            written, lines, chunk, size = self._at[0].lines, 0, [], 0
            with store.read(partial(exports.fetch, store.objects, files[number])) as data:
                for request in _requests(data, files[number], summary):
                    lines += 1
                    if lines <= written:
                        continue
                    if summary.export_to_time and self._applier.unanswered.crashed_in:
                        self._applier.unanswered.add([request])
                    chunk.append(request)
                    size += len(request)
                    if len(chunk) == CHUNK_ITEMS or size > CHUNK_BYTES:
                        self._write(chunk, ExportPosition(remaining, number, lines))
                        chunk, size = [], 0
            self._write(chunk, ExportPosition(remaining, number + 1))

    def _write(self, chunk: list[msgspec.Raw], then: ExportPosition) -> None:
        self._applier.write_all(chunk)
        self._at = then, self._at[1] + len(chunk)


def _requests(
    data: IO[bytes], file: exports.DataFile, summary: exports.Summary
) -> Iterator[msgspec.Raw]:
    if summary.export_to_time is None:
        yield from map(put_request, exports.items(data, file, summary.output_format))
        return
    for change in exports.changes(data, file, summary.output_format):
        yield exports.request_of(change)
