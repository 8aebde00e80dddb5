"""`quorate copy --from-export` without `--follow`: applies incremental exports to one table."""

import json
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from itertools import islice
from typing import TextIO, TypeAlias

from cli.base.failures import EXIT_INCOMPLETE, CommandFailed
from cli.base.messages import tell
from cli.client import exports
from cli.client.definitions import Members, keys_of
from cli.client.endpoints import Endpoint, Refused
from cli.client.moves import confirm_write, refuse_written_side
from cli.client.staging import refuse_masked
from cli.client.tables import describe
from cli.client.writing import Writer
from cli.copying.applied import FORGET, Applied, AppliedExports
from cli.copying.comparing.reading import BATCH_KEYS, Table
from cli.copying.left_out import HeldIndexes
from cli.copying.projections import Shown, Suspects
from cli.copying.tables import Wishes
from datamodel.expressions import parse_projection
from datamodel.files.export_layout import SUMMARY
from datamodel.plurals import counted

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
        self._reasons: list[str] = []  # why the table may lack changes

    def run(self, names: tuple[str, str] | None, out: TextIO, err: TextIO) -> int:
        """Apply the exports at the place that the table has not got yet, and return the exit code."""
        store = self._store
        found = store.read(partial(exports.read_summaries, store.objects, store.only))
        for name in (name for name, summary in found.items() if summary is None):
            self._reasons.append(
                f"the export {name} has no {SUMMARY}, so it is not finished, and is left out"
            )
        finished = {name: summary for name, summary in found.items() if summary is not None}
        chain = exports.chain_of(finished, names[0] if names else "")
        name = names[1] if names else chain[0].summary.table_name
        table = describe(self._target, name)
        if table is None:
            raise CommandFailed(
                f"there is no table {name} at {self._target.url}: import the full export first"
            )
        if chain[0].summary.table_id == table.get("TableId", ""):
            raise CommandFailed(
                f"{name} at {self._target.url} is the exported table itself, whose later writes the exports would"
                " undo: give the copy's endpoint as --to"
            )
        self.outcome["table"] = name
        note = AppliedExports(self._target, table, chain[0].summary)
        if self._wishes.forget:
            note.forget()
            print(f"{name}: it is forgotten which exports it has got; its items stay", file=out)
            return 0
        applied = note.read()
        pending = applied.pending(chain)
        if skipped := len(chain) - len(pending):
            print(f"{name}: skips {counted(skipped, 'export')} that it has got before", file=out)
        if applied.refused:
            self._reasons.append(
                f"it has refused {counted(applied.refused, 'change')} before. {FORGET}"
            )
        changes = self._checked(pending, table, err) if pending else {}
        until = pending[-1].until if pending else applied.until
        assert until is not None, "the chain has an export, which is new or noted"
        self.outcome |= {"as_of": until.isoformat(), "skipped": skipped, "doubts": self._reasons}
        if self._wishes.dry_run:
            count = sum(each.summary.item_count for each in pending)
            print(f"{name}: would apply {count} changes, up to {until}", file=out)
        elif not self._apply(changes, table, note, applied, err):
            print(
                f"{name}: {self.outcome['written']} changes applied, {self.outcome['refused']} REFUSED",
                file=out,
            )
            return 1
        else:
            print(
                f"{name}: {self.outcome['written']} changes applied; it is as of {until}", file=out
            )
        for reason in self._reasons:
            tell(err, f"{name} may lack changes: {reason}")
        return EXIT_INCOMPLETE if self._reasons else 0

    def _checked(
        self, pending: Sequence[exports.Increment], table: Members, err: TextIO
    ) -> dict[exports.Increment, _Changes]:
        """Return the changes of the exports, unless the table must not get them."""
        store, name, changes = self._store, table["TableName"], dict[exports.Increment, _Changes]()
        for each in pending:
            files = store.read(
                partial(exports.data_files, store.objects, each.export_id, each.summary)
            )
            changes[each] = partial(self._changes, each, files, keys_of(table))
        refuse_masked(self._target, table)
        refuse_written_side(self._target, table, pending[0].summary.table_arn)
        if not self._wishes.dry_run:
            confirm_write(self._target, table, err, is_meant=self._wishes.write_to_follower)
        untold = [each for each in pending if not self._check_filter(each, changes[each], name)]
        if self._wishes.unfiltered:
            untold = [each for each in untold if each.summary.has_filter]
        if untold:
            self._check_images(untold, changes, name)
        if untold := [each for each in untold if not each.summary.has_filter]:
            self._reasons.append(
                f"the target cannot tell whether {counted(len(untold), 'export')} had a filter. If none has,"
                " give --unfiltered"
            )
        return changes

    def _apply(
        self,
        changes: Mapping[exports.Increment, _Changes],
        table: Members,
        note: AppliedExports,
        applied: Applied,
        err: TextIO,
    ) -> bool:
        """Write the changes, and note each export at its end. Returns whether the table has taken all."""
        name, keys = table["TableName"], list(keys_of(table))

        def say(text: str) -> None:
            tell(err, f"{name}: {text}")

        # An export does not show the source's indexes, so the flag stands for them.
        source = table if self._wishes.rebuild_indexes else {"AttributeDefinitions": []}
        indexes = HeldIndexes(source, self._target, name, say, lambda: True, {})
        writer = Writer(self._target, name, keys, self._wishes.rate, err, remedy=indexes.remedy)
        if changes:
            note.write(applied)  # a missing permission shows before any item is written
        try:
            for export, read in changes.items():
                refused = writer.refused
                writer.write_all(map(exports.request_of, read()), self._wishes.parallel)
                note.write(applied := applied.after(export, writer.refused - refused))
            indexes.add_all()
        finally:
            for index, request in indexes.held.items():
                say(f"may lack index {index}, which UpdateTable adds with {json.dumps(request)}")
        self.outcome |= {
            "written": writer.written,
            "refused": writer.refused,
            "is_whole": not (writer.refused or self._reasons),
        }
        return not writer.refused

    def _check_filter(self, export: exports.Increment, changes: _Changes, name: str) -> bool:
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
            if summary.has_filter:
                self._reasons.append(f"{about} has a filter")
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
            self._reasons.append(f"{about} has a filter")
        return True

    def _check_images(
        self,
        untold: Sequence[exports.Increment],
        changes: Mapping[exports.Increment, _Changes],
        name: str,
    ) -> None:
        """Refuse exports with an unknown filter, unless the table shows that none of its items is stripped."""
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
