"""`quorate copy --from-export` without `--follow`: applies incremental exports to one table."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from itertools import islice
from typing import TextIO, TypeAlias

from cli.base.failures import CommandFailed
from cli.base.messages import tell
from cli.client import exports
from cli.client.definitions import Members, keys_of
from cli.client.endpoints import Endpoint, Refused
from cli.client.moves import confirm_write, refuse_written_side
from cli.client.tables import describe
from cli.client.writing import Writer
from cli.copying.comparing.reading import BATCH_KEYS, Table
from cli.copying.projections import Shown, Suspects
from cli.copying.tables import Wishes
from datamodel.expressions import parse_projection

_Changes: TypeAlias = Callable[[], Iterator[exports.Change]]
"""Reads the changes of one export, anew with each call."""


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
        if not self._wishes.dry_run:
            confirm_write(self._target, table, err, is_meant=self._wishes.write_to_follower)
        changes = {
            export: partial(self._changes, export, its_files, keys)
            for export, its_files in zip(chain, files, strict=True)
        }
        untold = [each for each in chain if not self._check_filter(each, changes[each], name, err)]
        if untold and not self._wishes.unfiltered:
            self._check_images(untold, changes, name, err)
        self.outcome |= {"table": name, "as_of": chain[-1].until.isoformat()}
        if self._wishes.dry_run:
            count = sum(each.summary.item_count for each in chain)
            print(f"{name}: would apply {count} changes, up to {chain[-1].until}", file=out)
            return True
        writer = Writer(self._target, name, list(keys), self._wishes.rate, err)
        for read in changes.values():
            writer.write_all(map(exports.request_of, read()), self._wishes.parallel)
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

    def _check_filter(
        self, export: exports.Increment, changes: _Changes, name: str, err: TextIO
    ) -> bool:
        """Refuse an export whose projection would strip attributes from the table's items.

        A table that was imported with the same projection loses nothing, so its items decide. Only the service that
        has made an export knows its filter. Returns whether the target has told it.
        """
        summary, about = export.summary, f"the export {export.export_id}"
        try:
            spec = exports.filter_of(
                self._target, summary.export_arn or f"{summary.table_arn}/export/{export.export_id}"
            )
        except Refused:
            return False
        if text := spec.get("ProjectionExpression"):
            projection = parse_projection(text, spec.get("ExpressionAttributeNames"))
            for _, item in _overwritten(Table(self._target, name, self._wishes.rate), changes):
                if projection.apply(item) != item:
                    raise CommandFailed(
                        f"{about} has the projection {text!r}, so items of {name} would lose their other"
                        " attributes. Nothing was written: take an export without one"
                    )
        if spec:
            tell(err, f"warning: {about} has a filter, so it may lack changes")
        return True

    def _check_images(
        self,
        untold: Sequence[exports.Increment],
        changes: Mapping[exports.Increment, _Changes],
        name: str,
        err: TextIO,
    ) -> None:
        """Refuse exports with an unknown filter, unless the table shows that none of its items is stripped."""
        for export in untold:
            about = f"the export {export.export_id}"
            tell(err, f"cannot tell whether {about} has a filter: make sure that it has none")
        advice = "Nothing was written: if no export has a filter or projection, give --unfiltered"
        try:
            lost = self._lost_attributes(untold, changes, name)
        except Refused as refusal:  # the user may be allowed only to write
            raise CommandFailed(
                f"cannot check that the items of {name} keep their attributes: {refusal}. {advice}"
            ) from None
        if lost:
            raise CommandFailed(
                f"an export removes {', '.join(lost)} from items of {name}, as a projection would. {advice}"
            )

    def _lost_attributes(
        self,
        untold: Sequence[exports.Increment],
        changes: Mapping[exports.Increment, _Changes],
        name: str,
    ) -> list[str]:
        """Return attributes that an item would lose although no image shows their removal. Raises `Refused`."""
        table, suspects = Table(self._target, name, self._wishes.rate), Suspects()
        shown = {export: Shown(read()) for export, read in changes.items()}
        for export in untold:
            for key, item in _overwritten(table, changes[export]):
                suspects.note_replaced(key, item, shown[export])
                if suspects.is_full:
                    return suspects.lost_attributes()
        if suspects.lost_attributes():
            for export, read in changes.items():
                for change in read():
                    suspects.follow(table.key_of(change.keys), change, shown[export])
        return suspects.lost_attributes()

    def _changes(
        self, export: exports.Increment, files: Sequence[exports.DataFile], keys: Mapping[str, str]
    ) -> Iterator[exports.Change]:
        for file in files:
            with self._store.read(partial(exports.fetch, self._store.objects, file)) as data:
                for change in exports.changes(data, file, export.summary.output_format):
                    found = {name: "".join(value) for name, value in change.keys.items()}
                    if found != keys:
                        raise CommandFailed(
                            f"the export has the keys {found}, and the table {dict(keys)}"
                        )
                    yield change


def _overwritten(table: Table, changes: _Changes) -> Iterator[tuple[bytes, Members]]:
    """Yield the keys and the present items over which changes put new ones."""
    keys = (table.key_of(each.keys) for each in changes() if each.new_image is not None)
    while batch := set(islice(keys, BATCH_KEYS)):
        yield from ((key, item) for key, item, _ in table.get(list(batch)))
