"""`quorate copy --from-export` without `--follow`: applies incremental exports to one table."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from itertools import islice
from typing import Final, TextIO

import msgspec

from cli.base.failures import CommandFailed
from cli.base.messages import confirm, tell
from cli.client import exports
from cli.client.definitions import Members, keys_of
from cli.client.endpoints import Endpoint, Refused
from cli.client.moves import confirm_write, refuse_written_side
from cli.client.tables import describe
from cli.client.writing import Writer
from cli.copying.comparing.reading import BATCH_KEYS, Table
from cli.copying.tables import Wishes
from datamodel.expressions import parse_projection

PROBED_CHANGES: Final = 100
"""How many changes of an export are held against the table, if nobody tells whether it has a projection."""


class Increments:
    """Applies incremental exports, one after the other. Within one, no key comes twice.

    Attributes:
        outcome: What has been done, for `--json`.
    """

    def __init__(self, store: exports.ExportStore, target: Endpoint, wishes: Wishes) -> None:
        self.outcome: Members = {}
        self._store = store
        self._target = target
        self._wishes = wishes

    def run(self, names: tuple[str, str] | None, out: TextIO, err: TextIO) -> bool:
        """Apply the exports at the place. Returns whether the target took every change."""
        store = self._store
        found = store.read(partial(exports.read_summaries, store.objects, store.only))
        for name in (name for name, summary in found.items() if summary is None):
            print(
                f"export {name} has no {exports.SUMMARY}, so it is not finished: left out", file=err
            )
        finished = {name: summary for name, summary in found.items() if summary is not None}
        chain = exports.chain_of(finished, names[0] if names else "")
        name = names[1] if names else chain[0].summary.table_name
        table = describe(self._target, name)
        if table is None:
            raise CommandFailed(
                f"there is no table {name} at {self._target.url}: import the full export first"
            )
        keys = keys_of(table)
        files = [
            store.read(partial(exports.data_files, store.objects, each.export_id, each.summary))
            for each in chain
        ]
        refuse_written_side(self._target, table, chain[0].summary.table_arn)
        confirm_write(self._target, table, err)
        for export, its_files in zip(chain, files, strict=True):
            self._check_whole_items(export, self._requests(export, its_files, keys), name, err)
        self.outcome |= {"table": name, "as_of": chain[-1].until.isoformat()}
        if self._wishes.dry_run:
            count = sum(each.summary.item_count for each in chain)
            print(f"{name}: would apply {count} changes, up to {chain[-1].until}", file=out)
            return True
        writer = Writer(self._target, name, list(keys), self._wishes.rate, err)
        for export, its_files in zip(chain, files, strict=True):
            writer.write_all(self._requests(export, its_files, keys), self._wishes.parallel)
        refused = f", {writer.refused} REFUSED" if writer.refused else ""
        print(
            f"{name}: {writer.written} changes applied{refused}; it is as of {chain[-1].until}",
            file=out,
        )
        self.outcome |= {
            "written": writer.written,
            "refused": writer.refused,
            "is_whole": not writer.refused,
        }
        return not writer.refused

    def _check_whole_items(
        self, export: exports.Increment, requests: Iterator[msgspec.Raw], name: str, err: TextIO
    ) -> None:
        """Refuse an export whose projection would strip attributes from the table's items.

        A table that was imported with the same projection loses nothing, so its items decide. Only the service that
        has made an export knows its filter. If that is not the target, the first changes give a hint.
        """
        summary, about = export.summary, f"the export {export.export_id}"
        try:
            spec = exports.filter_of(
                self._target, summary.export_arn or f"{summary.table_arn}/export/{export.export_id}"
            )
        except Refused:
            tell(err, f"cannot tell whether {about} has a filter: make sure that it has none")
            puts = list(islice(_items_of(requests), PROBED_CHANGES))
            lost: set[str] = set()
            with suppress(Refused):  # the user may be allowed only to write
                lost.update(*self._current(name, iter(puts)))
            if lost := lost.difference(*puts):
                confirm(
                    f"{about} removes {', '.join(sorted(lost))} from items of {name}, as a projection would",
                    err,
                )
            return
        if text := spec.get("ProjectionExpression"):
            projection = parse_projection(text, spec.get("ExpressionAttributeNames"))
            for item in self._current(name, _items_of(requests)):
                if projection.apply(item) != item:
                    raise CommandFailed(
                        f"{about} has the projection {text!r}, so items of {name} would lose their other"
                        " attributes. Nothing was written: take an export without one"
                    )
        if spec:
            tell(err, f"warning: {about} has a filter, so it may lack changes")

    def _current(self, name: str, items: Iterator[Members]) -> Iterator[Members]:
        """Yield what the table now has under the keys of these items."""
        table = Table(self._target, name, self._wishes.rate)
        while keys := [table.key_of(each) for each in islice(items, BATCH_KEYS)]:
            yield from (item for _, item, _ in table.get(keys))

    def _requests(
        self, export: exports.Increment, files: Sequence[exports.DataFile], keys: Mapping[str, str]
    ) -> Iterator[msgspec.Raw]:
        for file in files:
            with self._store.read(partial(exports.fetch, self._store.objects, file)) as data:
                for change in exports.changes(data, file, export.summary.output_format):
                    found = {name: "".join(value) for name, value in change.keys.items()}
                    if found != keys:
                        raise CommandFailed(
                            f"the export has the keys {found}, and the table {dict(keys)}"
                        )
                    yield exports.request_of(change)


def _items_of(requests: Iterator[msgspec.Raw]) -> Iterator[Members]:
    """Yield the items that the members of a batch put."""
    for request in map(msgspec.json.decode, requests):
        if "PutRequest" in request:
            yield request["PutRequest"]["Item"]
