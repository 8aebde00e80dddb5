"""Copies one table: definition and protections, items by a parallel scan, a comparison, and the other settings."""

from collections.abc import Callable, Iterable, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass
from functools import cached_property
from typing import Final, NamedTuple, TextIO

import msgspec

from cli.base.failures import EXIT_INCOMPLETE, CommandFailed
from cli.base.messages import tell
from cli.client.definitions import Members, are_replicas, index_names, keys_of
from cli.client.endpoints import Endpoint, Refused
from cli.client.moves import confirm_write, refuse_written_side, row_if_allowed
from cli.client.pacing import Pace, provisioned_units
from cli.client.replicator_state import identity_of, is_one_table
from cli.client.scanning import Page, Scan, segments_for
from cli.client.staging import (
    how_to_overwrite,
    id_of,
    is_copy_of,
    read_mark,
    refuse_masked,
    refuse_original,
    write_mark,
)
from cli.client.tables import (
    await_table,
    check_same_table,
    describe,
    described,
    described_size,
    has_items,
)
from cli.client.transforms import Transform
from cli.client.writing import Writer, batches, put_request
from cli.copying.capacity import bottleneck
from cli.copying.comparing import comparison, results
from cli.copying.comparing.reading import Table
from cli.copying.left_out import HeldIndexes, additions
from cli.copying.protections import BEFORE_FILLING, GUARDS, Gap, Protections, flags_for
from cli.copying.reshaping import Results
from cli.copying.settings import Setting
from datamodel.copy_marks import NOT_YET_MS, Mark
from datamodel.formatting import duration
from datamodel.plurals import counted

SLOW_LOAD_S: Final = 60.0
"""The user is told if the target's capacity makes the copy take this long."""
_AFTER_ITEMS: Final = (
    Setting.RECOVERY,
    Setting.STREAM,
    Setting.POLICIES,
    Setting.TIME_TO_LIVE,
    Setting.DELETION_PROTECTION,
    Setting.INDEXES,
    Setting.REPLICAS,
    Setting.CAPACITY,
)
"""The stream must not record the copied items, and time to live must not delete them before they are compared. The
policies come again for that of the stream."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Wishes:
    """The options of a copy, named after their flags."""

    parallel: int
    rate: int | None
    into_existing: bool
    on_demand: bool
    no_items: bool
    no_count: bool
    read_units: int | None
    dry_run: bool
    unfiltered: bool = False
    forget: bool = False
    write_to_follower: bool = False
    leave_out: Sequence[str] = ()
    kms_key: str = ""
    replace: bool = False
    overwrite: Sequence[str] = ()
    rebuild_indexes: bool = False
    filter_expression: str | None = None
    names: Members | None = None
    values: Members | None = None


class _Trial(NamedTuple):
    """What a copy would do: phrases for what it takes of the source, and for what the target loses."""

    taken: str
    loss: str = ""
    keeps_all: bool = (
        False  # whether the target has only items that the copy would write as they are
    )


class TableCopy:
    """The copy of one table. All methods raise `CommandFailed` or `Stopped`.

    Attributes:
        outcome: What has been done, for `--json`.
    """

    def __init__(
        self,
        source: Endpoint,
        target: Endpoint,
        names: tuple[str, str],
        wishes: Wishes,
        err: TextIO,
        transform: Transform | None = None,
    ) -> None:
        """Inspect both sides, and change nothing. `names` are the table's names at the source and at the target."""
        self._source, self._target, self._wishes = source, target, wishes
        self._old, self._new = names
        self._transform = transform
        self._is_reshaped = (
            bool(transform or wishes.replace) or wishes.filter_expression is not None
        )
        self.outcome: Members = {"table": self._new}
        table = describe(source, self._old)
        if table is None:
            raise CommandFailed(f"there is no table {self._old} at {source.url}")
        self._table = table
        there = self._there = describe(target, self._new)
        self._exists = there is not None
        if there is not None and not (wishes.into_existing or wishes.replace):
            raise CommandFailed(
                f"{self._new} exists at {target.url}: give --into-existing, --replace or {self._old}=NEW_NAME"
            )
        left_out = self._left_out = set(wishes.leave_out)
        if there is not None and list(keys_of(there).items()) != list(keys_of(table).items()):
            if transform is None:
                raise CommandFailed(
                    f"{self._new} at {target.url} has the keys {keys_of(there)}, not {keys_of(table)}"
                )
            left_out.add(Setting.INDEXES)  # a table with a new key has indexes of its own
        if wishes.on_demand:
            left_out.add(Setting.CAPACITY)
        if wishes.replace:
            left_out.add(Setting.DELETION_PROTECTION)  # it would refuse the next run
        self._is_staging = bool(transform or wishes.replace)
        self._mark: Mark | None = None
        self._is_foreign = (
            False  # whether the target has items, and is no marked copy of this source
        )
        if there is not None and not wishes.no_items:
            self._check_direction(there)
            self._check_marks(there)
            confirm_write(target, there, err, is_meant=wishes.write_to_follower or wishes.dry_run)
        if wishes.replace and (there or {}).get("DeletionProtectionEnabled"):
            raise CommandFailed(
                f"{self._new} at {target.url} has deletion protection, so its items are not replaced. Check"
                " --from and --to, or switch the protection off"
            )
        if wishes.filter_expression is not None:
            source.call(
                "Scan", self._scan().request | {"Limit": 1}
            )  # a mistake shows before any write
        self._protections = Protections(
            source, target, names, left_out, wishes.kms_key, moves_items=not wishes.no_items
        )
        self._protections.check(GUARDS if there is None else BEFORE_FILLING)

    def check_apart(self, other: "TableCopy") -> None:
        """Refuse a target that is the source of another table's copy."""
        if (
            self._there is not None
            and self._is_reshaped
            and self._reaches(self._there, other._table)
        ):
            raise CommandFailed(
                f"{self._new} at {self._target.url} is the source of {other._new}, or a replica of it"
            )

    def _reaches(self, there: Members, table: Members) -> bool:
        """Return whether writes to a described target change a described source."""
        source, target = self._source, self._target
        one, other = identity_of(source.url, table), identity_of(target.url, there)
        # An emulator without ids may be reached at two addresses. That does harm only if the items change.
        is_itself = one.is_same(other) if self._is_reshaped else is_one_table(one, other)
        return is_itself or (source.is_aws == target.is_aws and are_replicas(table, there))

    def _check_direction(self, there: Members) -> None:
        """Refuse a target whose writes reach the source, or that is the written side of a move."""
        if self._reaches(there, self._table):
            raise CommandFailed(
                f"{self._new} at {self._target.url} is the source itself, or a replica of it: the copy would"
                " overwrite newer items"
            )
        refuse_written_side(self._target, there, self._table.get("TableArn", ""))
        row = row_if_allowed(self._source, self._table)
        if row is None or not row.is_held(self._source.timing.now_s()):
            return
        if row.state.source.is_same(identity_of("", there)):
            raise CommandFailed(
                f"{self._new} at {self._target.url} is the written side, which the other table follows:"
                " the copy would overwrite newer items"
            )

    def _check_marks(self, there: Members) -> None:
        """Refuse what the marks of both tables forbid, and note whose items the target has."""
        source, target = self._source, self._target
        refuse_original(source, self._table, target, there)
        if self._transform is None:
            refuse_masked(target, there)
        elif (row := row_if_allowed(target, there)) and row.is_held(target.timing.now_s()):
            raise CommandFailed(
                f"a follower fills {self._new} at {target.url} with unmasked items: stop it first"
            )
        self._mark = read_mark(target, there)
        self._is_foreign = not (self._is_own_copy or self._is_empty())

    def _masked_ms(self) -> int:
        """Return the time from which the target has had no unmasked item, if a function fills it now."""
        mark = self._mark
        if self._transform is None or not self._exists:
            return 0
        if mark is not None and mark.is_masked and mark.masked_ms != NOT_YET_MS:
            return mark.masked_ms
        return self._now_ms() if self._is_empty() else NOT_YET_MS

    def _now_ms(self) -> int:
        return int(self._target.timing.now_s() * 1000)

    @property
    def _is_own_copy(self) -> bool:
        return is_copy_of(self._mark, self._table)

    @property
    def _needs_id(self) -> bool:
        """Whether the target is foreign, and cannot be what an earlier run of this plain copy has left.

        Such a run leaves no mark. But its table is younger than the source, and has nothing that the source lacks.
        """
        if self._there is None or not self._is_foreign:
            return False
        created = [each.get("CreationDateTime", 0) for each in (self._table, self._there)]
        if self._is_staging or self._mark is not None or created[1] < created[0]:
            return True
        return not self._trial.keeps_all

    def unconsented_loss(self, err: TextIO) -> str:
        """Count what a table would lose that is no copy of the source. Returns that unless its id was typed."""
        if self._there is None or self._wishes.dry_run:
            return ""
        is_typed = id_of(self._there) in self._wishes.overwrite
        if (is_typed and not self._is_staging) or not self._needs_id:
            return ""
        loss = f"{self._new} at {self._target.url} is not marked as a copy of {self._old} at {self._source.url}"
        if not self._wishes.no_count and self._trial.loss:
            loss += f", and the copy would {self._trial.loss}"
        if is_typed:
            tell(err, loss)
            return ""
        return how_to_overwrite(loss, self._there)

    @cached_property
    def _trial(self) -> _Trial:
        """The result of trying the copy without a write."""
        there = self._there
        with closing(Results(self._table, there or self._table, self._transform, "")) as made:
            self._read(made.of_page, lambda _: None)
            made.refuse_collisions()
            taken = f"{made.kept:,} of the {counted(made.kept + made.dropped, 'item')}"
            if there is None or (self._wishes.no_count and self._is_staging):
                return _Trial(taken)
            try:
                result, _ = made.compare(
                    Table(self._target, self._new), self._wishes.parallel, None
                )
            except Refused:
                if self._wishes.no_count:  # the caller may be allowed only to write
                    return _Trial(taken)
                raise
        equal, others = result.counts[results.Kind.EQUAL], result.counts[results.Kind.EXTRA]
        replaced = equal + result.counts[results.Kind.DIFFERS]
        loss = f"replace {replaced:,} and delete {others * self._wishes.replace:,}"
        loss += f" of its {counted(replaced + others, 'item')}"
        return _Trial(taken, loss, keeps_all=equal == replaced + others)

    def run(self, out: TextIO, err: TextIO) -> int:
        """Copy the table, print the result, and return the exit code."""
        if self._wishes.dry_run:
            self._preview(out)
            return 0

        def say(text: str) -> None:
            tell(err, f"{self._new}: {text}")

        if (
            self._there
            and self._there.get("ItemCount")
            and not (self._is_staging or self._wishes.no_items)
        ):
            say(f"has {described_size(self._there)}; those with the source's keys are overwritten")
        self._prepare(say)
        code = 0 if self._wishes.no_items else self._fill(say, out, err)
        is_whole = code != 1
        is_proven = is_whole and not (self._wishes.no_count or self._wishes.no_items)
        if is_proven and self._mark and self._mark.masked_ms == NOT_YET_MS:
            assert self._there is not None, "it had items"
            write_mark(self._target, self._there, self._mark._replace(masked_ms=self._now_ms()))
        gaps = self._carry_the_rest(say, may_have_own_items=self._exists and not is_whole)
        if self._wishes.no_items:
            print(f"{self._new}: settings copied", file=out)
        self.outcome |= {"is_whole": code == 0, "not_copied": list(map(str, gaps))}
        for gap in gaps:
            print(f"{self._new}: not copied: {gap}; {flags_for([gap])} accepts that", file=out)
        return code or (EXIT_INCOMPLETE if gaps else 0)

    def _preview(self, out: TextIO) -> None:
        what, loss = f"about {self._table.get('ItemCount', 0):,} items", ""
        if self._wishes.no_items:
            what = "the settings"
        elif self._is_reshaped or self._is_foreign:
            what, loss, _ = self._trial
        where = "into a new table"
        if self._exists:
            where = "in place of all that is" if self._wishes.replace else "over what is"
        print(
            f"{self._new}: would copy {what} of {self._old} {where} at {self._target.url}", file=out
        )
        if loss:
            print(f"{self._new}: would {loss}", file=out)
        if self._there and self._needs_id:
            flag = f"--overwrite {id_of(self._there)}"
            print(
                f"{self._new}: is not marked as a copy of {self._old}, so it needs {flag}", file=out
            )

    def _prepare(self, say: Callable[[str], None]) -> None:
        """Return when the target's table is there, with all that decides who can read it."""
        if not self._exists:
            self._protections.create(self._table, is_on_demand=self._wishes.on_demand)
        there = await_table(self._target, self._new)
        try:
            if self._is_staging:
                self._leave_mark(there, say)
            self._protections.refuse(self._protections.carry(GUARDS, say))
        except CommandFailed:
            # The empty table would stand in the way of the next run.
            with suppress(CommandFailed):
                if not (self._exists or has_items(self._target, self._new)):
                    self._target.call("DeleteTable", {"TableName": self._new})
            raise

    def _leave_mark(self, there: Members, say: Callable[[str], None]) -> None:
        """Mark the target before its first item, so that an interrupted run leaves no masked item without it."""
        # The tables before this one may have taken hours.
        is_other = self._there is not None and id_of(there) != id_of(self._there)
        was_empty = not (self._is_foreign or self._is_own_copy)
        with suppress(Refused):  # the caller may be allowed only to write
            is_other = is_other or (was_empty and has_items(self._target, self._new))
        if is_other:
            raise CommandFailed(
                f"{self._new} at {self._target.url} has been replaced or filled since it was checked"
            )
        mark = Mark(id_of(self._table), self._transform is not None, self._masked_ms())
        if mark == self._mark or (self._is_foreign and not self._wishes.replace):
            return  # a table that keeps items of its own does not become a copy
        self._mark = mark
        if not write_mark(self._target, there, mark):
            say(
                f"cannot be marked as a copy without tags, so the next run needs --overwrite {id_of(there)}"
            )

    def _carry_the_rest(self, say: Callable[[str], None], *, may_have_own_items: bool) -> list[Gap]:
        held = [Setting.TIME_TO_LIVE] if may_have_own_items else []
        gaps = self._protections.carry([each for each in _AFTER_ITEMS if each not in held], say)
        reason = "it could delete items that only the target has"
        return gaps + [each._replace(obstacle=reason) for each in self._protections.gaps(held)]

    def _fill(self, say: Callable[[str], None], out: TextIO, err: TextIO) -> int:
        """Copy the items and check them, give the target its indexes, and return the exit code."""
        wishes, target = self._wishes, self._target
        if not wishes.read_units and (units := provisioned_units(self._table, "Read")):
            print(
                f"{self._old}: the copy may take all of its {units:,} read units; --read-units sets a limit",
                file=err,
            )
        there = described(target, self._new)
        slowest = bottleneck(self._table, there, self._table.get("ItemCount", 0))
        if slowest.seconds >= SLOW_LOAD_S:
            cause = f"the {slowest.units:,} write units of {slowest.part}"
            say(f"the copy takes about {duration(slowest.seconds)} at {cause}")
        may_rebuild = wishes.replace or wishes.rebuild_indexes
        may_delete = may_rebuild or not self._exists or self._is_empty()
        lacking = self._lacking_indexes(there) if may_rebuild else {}
        indexes = HeldIndexes(self._table, target, self._new, say, lambda: may_delete, lacking)
        keys = list(keys_of(there))
        writer = Writer(target, self._new, keys, wishes.rate, err, remedy=indexes.remedy)
        try:
            code = (
                self._reshape(there, writer, out, err)
                if self._is_reshaped
                else self._copy(writer, out, err)
            )
            indexes.add_all()
        finally:
            for name in indexes.held:
                say(
                    f"may lack index {name}; another copy with --rebuild-indexes or --replace adds it"
                )
        return code

    def _is_empty(self) -> bool:
        with suppress(Refused):  # the caller may be allowed only to write
            return not has_items(self._target, self._new)
        return False

    def _lacking_indexes(self, there: Members) -> dict[str, Members]:
        if Setting.INDEXES in self._left_out:
            return {}
        wanted = additions(self._table, is_on_demand=not provisioned_units(there, "Write"))
        return {name: each for name, each in wanted.items() if name not in index_names(there)}

    def _scan(self) -> Scan:
        wishes, limit = self._wishes, self._wishes.read_units
        segments = segments_for(limit, wishes.parallel) if limit else wishes.parallel
        request: Members = {"TableName": self._old, "ConsistentRead": True}
        selection = {
            "FilterExpression": wishes.filter_expression,
            "ExpressionAttributeNames": wishes.names,
            "ExpressionAttributeValues": wishes.values,
        }
        request |= {name: value for name, value in selection.items() if value is not None}
        table_id, pace = self._table.get("TableId", ""), Pace(self._source, units=limit)
        return Scan(self._source, table_id, request, pace, segments, segments)

    def _read(
        self,
        items_of: Callable[[Page], Iterable[bytes]],
        write: Callable[[list[msgspec.Raw]], object],
    ) -> None:
        scan = self._scan()

        def copy_segment(segment: int) -> None:
            for page in scan.pages(segment):
                for batch in batches(map(put_request, items_of(page))):
                    write(batch)

        scan.for_each_segment(copy_segment)
        check_same_table(self._source, self._table)

    def _write(self, items_of: Callable[[Page], Iterable[bytes]], writer: Writer) -> str:
        """Write all items, and return the start of the line that tells the result."""
        with closing(writer):
            self._read(items_of, writer.write)
        self.outcome |= {"written": writer.written, "refused": writer.refused}
        refused = f", {writer.refused} REFUSED" if writer.refused else ""
        return f"{self._new}: {writer.written} items copied{refused}"

    def _copy(self, writer: Writer, out: TextIO, err: TextIO) -> int:
        text = self._write(lambda page: map(bytes, page.items), writer)
        if self._wishes.no_count:
            print(text, file=out, flush=True)
            return int(writer.refused > 0)
        result = self._compare(may_be_equal=not writer.refused)
        if not self._report(result, text, "both tables have the same items", out):
            if not writer.refused:
                tell(
                    err,
                    f"{self._new} differs from {self._old}: a table was written meanwhile, or the target has items"
                    " of its own. Stop the writers, and run `quorate compare --repair`",
                )
            return 1
        return int(writer.refused > 0)

    def _reshape(self, there: Members, writer: Writer, out: TextIO, err: TextIO) -> int:
        wishes, target = self._wishes, self._target
        expiry = "" if wishes.no_count else comparison.expiry_attribute_if_told(target, self._new)
        with closing(Results(self._table, there, self._transform, expiry)) as made:
            text = self._write(made.of_page, writer)
            text += f", {made.dropped} left out" if made.dropped else ""
            self.outcome["left_out"] = made.dropped
            made.refuse_collisions()
            if wishes.no_count:
                print(text, file=out, flush=True)
                return int(writer.refused > 0)
            deleter = Writer(target, self._new, list(keys_of(there)), wishes.rate, None)
            check_same_table(target, there)
            table = Table(target, self._new)
            result, deleted = made.compare(
                table, wishes.parallel, deleter if wishes.replace else None
            )
            check_same_table(target, there)
            self.outcome["deleted"] = deleted
            text += f", {deleted} others deleted" if deleted else ""
            if not self._report(result, text, "the table has exactly these", out) or writer.refused:
                return 1
            is_unchanged = made.is_source_unchanged(self._scan())
        check_same_table(self._source, self._table)
        if not is_unchanged:
            tell(
                err, f"{self._old} was written meanwhile, so {self._new} lacks some of those writes"
            )
        return 0 if is_unchanged else EXIT_INCOMPLETE

    def _report(self, result: results.Result, text: str, proof: str, out: TextIO) -> bool:
        """Print the result, and return whether nothing differs."""
        self.outcome["different"] = result.different
        is_equal = result.verdict is results.Verdict.EQUAL
        lines = [f"{text}; {proof}"] if is_equal else [text, *results.lines(result)]
        print(*lines, sep="\n", file=out, flush=True)
        return is_equal

    def _compare(self, *, may_be_equal: bool) -> results.Result:
        """Compare all items. A scan is no snapshot, so only this shows that no write was missed."""
        options = comparison.Options(
            parallel=self._wishes.parallel,
            read_units=self._wishes.read_units,
            lag_s=0,
            gets_time_to_live=Setting.TIME_TO_LIVE not in self._wishes.leave_out,
        )
        both = comparison.Comparison(self._source, self._target, (self._old, self._new), options)
        # One Quorate returns an item as another has sent it. Elsewhere the cheaper proof would only waste a scan.
        if (
            may_be_equal
            and self._source.hello()
            and self._target.hello()
            and both.are_spelled_alike()
        ):
            return both.result
        return both.of_tables()
