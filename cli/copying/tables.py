"""Copies one table: definition, items by a parallel scan, a count of both sides, and the other settings."""

from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass
from typing import TextIO

from cli.base.failures import CommandFailed
from cli.client.definitions import Members, creation, keys_of, left_behind, stream_of
from cli.client.endpoints import Endpoint, Refused
from cli.client.follower_state import identity_of
from cli.client.moves import confirm_write, refuse_written_side, row_if_allowed
from cli.client.pacing import Pace, provisioned_units
from cli.client.scanning import Scan, segments_for
from cli.client.tables import (
    UNKNOWN_OPERATION,
    await_table,
    create_table,
    describe,
    tag_list,
    tags_of,
    time_to_live,
)
from cli.client.writing import Writer, batches, put_request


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
    write_to_follower: bool = False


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

    def _check_direction(self, there: Members) -> None:
        """Refuse a target that is the written side of a move, after its switch or before it."""
        refuse_written_side(self._target, there, self._table.get("TableArn", ""))
        row = row_if_allowed(self._source, self._table)
        if row is None or not row.is_held(self._source.timing.now_s()):
            return
        if row.state.source.is_same(identity_of("", there)):
            raise CommandFailed(
                f"{self._new} at {self._target.url} is the written side, which the other table follows:"
                " the copy would overwrite newer items"
            )

    def run(self, out: TextIO, err: TextIO) -> bool:
        """Copy the table and print the result. Returns whether all items arrived."""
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
            return True
        lacking: list[str] = []
        tags: dict[str, str] = {}
        self._attempt(
            "tags", lambda: tags.update(tags_of(self._source, self._table)), lacking, is_read=True
        )
        if not self._exists:
            request = creation(self._table, self._new, is_on_demand=self._wishes.on_demand)
            create_table(self._target, request, tags)
        made = await_table(self._target, self._new)
        is_whole = self._wishes.no_items or self._copy_items(out, err)
        # Time to live comes last: it would delete items before they are counted.
        self._attempt("tags", lambda: self._set_tags(made, tags), lacking)
        self._attempt(
            f"the stream of {stream_of(self._table)}", lambda: self._set_stream(made), lacking
        )
        live: Members = {}
        self._attempt(
            "time to live",
            lambda: live.update(time_to_live(self._source, self._old)),
            lacking,
            is_read=True,
        )
        self._attempt("time to live", lambda: self._set_time_to_live(live), lacking)
        behind = left_behind(self._table, await_table(self._target, self._new))
        lacking += [
            each for each in behind if not any(told.startswith(f"{each} (") for told in lacking)
        ]
        if self._wishes.no_items:
            print(f"{self._new}: settings copied", file=out)
        self.outcome |= {"is_whole": is_whole, "not_copied": lacking}
        for each in lacking:
            print(f"{self._new}: not copied: {each}", file=out)
        return is_whole

    @staticmethod
    def _attempt(
        what: str, work: Callable[[], None], lacking: list[str], *, is_read: bool = False
    ) -> None:
        """Read or apply one setting. A refusal does not end the copy; a source that cannot have it has none."""
        try:
            work()
        except Refused as refusal:
            if not (is_read and refusal.code in UNKNOWN_OPERATION):
                lacking.append(f"{what} ({refusal})")

    def _copy_items(self, out: TextIO, err: TextIO) -> bool:
        wishes = self._wishes
        writer = Writer(self._target, self._new, list(keys_of(self._table)), wishes.rate, err)

        if not wishes.read_units and (units := provisioned_units(self._table, "Read")):
            print(
                f"{self._old}: the copy may take all of its {units:,} read units; --read-units sets a limit",
                file=err,
            )
        scan = self._scan(self._source, self._old)

        def copy_segment(segment: int) -> None:
            for page in scan.pages(segment):
                for batch in batches(put_request(bytes(item)) for item in page.items):
                    writer.write(batch)

        with closing(writer):
            scan.for_each_segment(copy_segment)
        text = f"{self._new}: {writer.written} items copied"
        text += f", {writer.refused} REFUSED" if writer.refused else ""
        self.outcome |= {"written": writer.written, "refused": writer.refused}
        is_whole = not writer.refused
        if not wishes.no_count:
            counts = self._count(self._source, self._old), self._count(self._target, self._new)
            if counts == (writer.written, writer.written):
                text += "; both tables have that many"
            else:
                is_whole = False
                text += f"; COUNTS DIFFER: the source has {counts[0]} now, the target {counts[1]}"
        print(text, file=out, flush=True)
        return is_whole

    def _count(self, endpoint: Endpoint, name: str) -> int:
        scan = self._scan(endpoint, name, Select="COUNT")
        return sum(scan.for_each_segment(lambda each: sum(page.count for page in scan.pages(each))))

    def _scan(self, endpoint: Endpoint, name: str, **members: str) -> Scan:
        units = self._wishes.read_units if endpoint is self._source else None
        segments = segments_for(units, self._wishes.parallel) if units else self._wishes.parallel
        request = {"TableName": name, "ConsistentRead": True, **members}
        return Scan(endpoint, request, Pace(endpoint, units=units), segments, segments)

    def _set_tags(self, made: Members, tags: dict[str, str]) -> None:
        """Tag the new table, because some emulators ignore the tags of CreateTable."""
        if tags and not tags.items() <= tags_of(self._target, made).items():
            request = {"ResourceArn": made["TableArn"], "Tags": tag_list(tags)}
            self._target.call("TagResource", request, object)  # dynalite answers with a string

    def _set_stream(self, made: Members) -> None:
        view = stream_of(self._table)
        if view is not None and stream_of(made) is None:
            stream = {"StreamEnabled": True, "StreamViewType": view}
            self._target.call(
                "UpdateTable", {"TableName": self._new, "StreamSpecification": stream}
            )
            await_table(self._target, self._new)

    def _set_time_to_live(self, live: Members) -> None:
        if live and live != time_to_live(self._target, self._new):
            self._target.call(
                "UpdateTimeToLive", {"TableName": self._new, "TimeToLiveSpecification": live}
            )
