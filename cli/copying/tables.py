"""Copies one table: definition and protections, items by a parallel scan, a comparison, and the other settings."""

from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass
from typing import Final, TextIO

from cli.base.failures import EXIT_INCOMPLETE, CommandFailed
from cli.base.messages import tell
from cli.client.definitions import Members, are_replicas, keys_of
from cli.client.endpoints import Endpoint
from cli.client.moves import confirm_write, refuse_written_side, row_if_allowed
from cli.client.pacing import Pace, provisioned_units
from cli.client.replicator_state import identity_of, is_one_table
from cli.client.scanning import Scan, segments_for
from cli.client.tables import await_table, check_same_table, describe, has_items
from cli.client.writing import Writer, batches, put_request
from cli.copying.comparing import comparison, results
from cli.copying.protections import BEFORE_FILLING, GUARDS, Gap, Protections, flags_for
from cli.copying.settings import Setting

_AFTER_ITEMS: Final = (
    Setting.RECOVERY,
    Setting.STREAM,
    Setting.POLICIES,
    Setting.TIME_TO_LIVE,
    Setting.DELETION_PROTECTION,
    Setting.INDEXES,
    Setting.REPLICAS,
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
    ) -> None:
        """Inspect both sides, and change nothing. `names` are the table's names at the source and at the target."""
        self._source, self._target, self._wishes = source, target, wishes
        self._old, self._new = names
        self.outcome: Members = {"table": self._new}
        table = describe(source, self._old)
        if table is None:
            raise CommandFailed(f"there is no table {self._old} at {source.url}")
        self._table = table
        there = describe(target, self._new)
        self._exists = there is not None
        if there is not None and not wishes.into_existing:
            raise CommandFailed(
                f"{self._new} exists at {target.url}: give --into-existing or {self._old}=NEW_NAME"
            )
        if there is not None and list(keys_of(there).items()) != list(keys_of(table).items()):
            raise CommandFailed(
                f"{self._new} at {target.url} has the keys {keys_of(there)}, not {keys_of(table)}"
            )
        if there is not None and not wishes.no_items:
            self._check_direction(there)
            confirm_write(target, there, err, is_meant=wishes.write_to_follower or wishes.dry_run)
        self._protections = Protections(
            source, target, names, wishes.leave_out, wishes.kms_key, moves_items=not wishes.no_items
        )
        self._protections.check(GUARDS if there is None else BEFORE_FILLING)

    def _check_direction(self, there: Members) -> None:
        """Refuse a target whose writes reach the source, or that is the written side of a move."""
        source, target = self._source, self._target
        if is_one_table(identity_of(source.url, self._table), identity_of(target.url, there)) or (
            source.is_aws == target.is_aws and are_replicas(self._table, there)
        ):
            raise CommandFailed(
                f"{self._new} at {target.url} is the source itself, or a replica of it: the copy would"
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

    def run(self, out: TextIO, err: TextIO) -> int:
        """Copy the table, print the result, and return the exit code."""
        if self._wishes.dry_run:
            what = (
                "the settings"
                if self._wishes.no_items
                else f"about {self._table.get('ItemCount', 0):,} items"
            )
            where = "over what is" if self._exists else "into a new table"
            print(
                f"{self._new}: would copy {what} of {self._old} {where} at {self._target.url}",
                file=out,
            )
            return 0

        def say(text: str) -> None:
            tell(err, f"{self._new}: {text}")

        self._prepare(say)
        is_whole = self._wishes.no_items or self._copy_items(out, err)
        gaps = self._carry_the_rest(say, may_have_own_items=self._exists and not is_whole)
        if self._wishes.no_items:
            print(f"{self._new}: settings copied", file=out)
        self.outcome |= {"is_whole": is_whole, "not_copied": list(map(str, gaps))}
        for gap in gaps:
            print(f"{self._new}: not copied: {gap}; {flags_for([gap])} accepts that", file=out)
        if not is_whole:
            return 1
        return EXIT_INCOMPLETE if gaps else 0

    def _prepare(self, say: Callable[[str], None]) -> None:
        """Return when the target's table is there, with all that decides who can read it."""
        if not self._exists:
            self._protections.create(self._table, is_on_demand=self._wishes.on_demand)
        await_table(self._target, self._new)
        gaps = self._protections.carry(GUARDS, say)
        if gaps and not self._exists:
            # The empty table would stand in the way of the next run.
            with suppress(CommandFailed):
                if not has_items(self._target, self._new):
                    self._target.call("DeleteTable", {"TableName": self._new})
        self._protections.refuse(gaps)

    def _carry_the_rest(self, say: Callable[[str], None], *, may_have_own_items: bool) -> list[Gap]:
        held = [Setting.TIME_TO_LIVE] if may_have_own_items else []
        gaps = self._protections.carry([each for each in _AFTER_ITEMS if each not in held], say)
        reason = "it could delete items that only the target has"
        return gaps + [each._replace(obstacle=reason) for each in self._protections.gaps(held)]

    def _copy_items(self, out: TextIO, err: TextIO) -> bool:
        wishes = self._wishes
        writer = Writer(self._target, self._new, list(keys_of(self._table)), wishes.rate, err)

        if not wishes.read_units and (units := provisioned_units(self._table, "Read")):
            print(
                f"{self._old}: the copy may take all of its {units:,} read units; --read-units sets a limit",
                file=err,
            )
        limit = wishes.read_units
        segments = segments_for(limit, wishes.parallel) if limit else wishes.parallel
        request = {"TableName": self._old, "ConsistentRead": True}
        scan = Scan(self._source, request, Pace(self._source, units=limit), segments, segments)

        def copy_segment(segment: int) -> None:
            for page in scan.pages(segment):
                for batch in batches(put_request(bytes(item)) for item in page.items):
                    writer.write(batch)

        with closing(writer):
            scan.for_each_segment(copy_segment)
        check_same_table(self._source, self._table)
        text = f"{self._new}: {writer.written} items copied"
        text += f", {writer.refused} REFUSED" if writer.refused else ""
        self.outcome |= {"written": writer.written, "refused": writer.refused}
        if wishes.no_count:
            print(text, file=out, flush=True)
            return not writer.refused
        result = self._compare()
        self.outcome["different"] = result.different
        is_equal = result.verdict is results.Verdict.EQUAL
        print(
            f"{text}; both tables have the same items" if is_equal else text, file=out, flush=True
        )
        if not is_equal:
            print(*results.lines(result), sep="\n", file=out, flush=True)
            if not writer.refused:
                tell(
                    err,
                    f"{self._new} differs from {self._old}: a table was written meanwhile, or the target has items"
                    " of its own. Stop the writers, and run `quorate compare --repair`",
                )
        return is_equal and not writer.refused

    def _compare(self) -> results.Result:
        """Compare all items. A scan is no snapshot, so only this shows that no write was missed."""
        options = comparison.Options(
            parallel=self._wishes.parallel,
            read_units=self._wishes.read_units,
            lag_s=0,
            gets_time_to_live=Setting.TIME_TO_LIVE not in self._wishes.leave_out,
        )
        names = self._old, self._new
        return comparison.Comparison(self._source, self._target, names, options).of_tables()
