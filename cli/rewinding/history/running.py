"""Runs `quorate history`. Versions come from an admin; one is put back through the endpoint, as the user."""

import argparse
import json
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from itertools import chain, islice
from typing import Any, Final, TextIO

from cli.backups.past import Past, PastUnreadable
from cli.base.failures import CommandFailed
from cli.base.messages import report_failure, tell
from cli.base.signals import interruptible
from cli.base.times import check_zone, read_time
from cli.client import tables
from cli.client.choosing import announce_writes, open_endpoint
from cli.client.keys import parse_bare_key
from cli.client.moves import confirm_write
from cli.client.replacing import replace_item
from cli.client.staging import refuse_unmasked_past
from cli.connecting.flags import find_admin
from cli.rewinding.history.differences import differences
from cli.rewinding.history.report import audit_advice, difference_lines, version_json, version_text
from cli.rewinding.history.versions import (
    NoSuchVersion,
    check_listed,
    described,
    item_of,
    nanoseconds_of,
    time_of,
    version_at,
)
from cli.rewinding.tables import rules_of
from datamodel.items.items import Item
from proto.admin_pb2 import ItemHistory

INCOMPLETE: Final = 3
"""The exit code if the list lacks the latest writes, or the item is left alone."""


class _Usage(Exception):
    pass


def run_history(
    flags: argparse.Namespace, environment: Mapping[str, str], out: TextIO, err: TextIO, now_ms: int
) -> int:
    """Run the command, and return its exit code."""
    command = _Command(flags, environment, out, err, now_ms)
    try:
        with interruptible():
            return command.run()
    except _Usage as error:
        command.tell(str(error))
        return 2
    except (PastUnreadable, CommandFailed, NoSuchVersion, KeyboardInterrupt) as error:
        report_failure(error, flags, out, err)
    return 1


@dataclass(frozen=True, slots=True)
class _Command:
    flags: argparse.Namespace
    environment: Mapping[str, str]
    out: TextIO
    err: TextIO
    now_ms: int

    def run(self) -> int:
        flags, key = self.flags, _key(self.flags.key)
        if not flags.table.isprintable():
            raise _Usage(f"{flags.table!r} is no name of a table")
        if flags.put_back is not None and (flags.since is not None or flags.limit):
            raise _Usage("--since and --limit do not go with --put-back")
        typed = flags.since if flags.put_back is None else flags.put_back
        time_ns = 0 if typed is None else self._time_ns(typed)
        time_us = time_ns // 1000
        past = Past(find_admin(flags, self.environment)[0])
        # Times are shown rounded up, so a version that is shown at a time may be a millisecond older.
        since_us = max(0, time_us - 1000)
        pages = past.history(flags.table, key, since_us)
        if flags.put_back is not None:
            return self._put_back(key, pages, time_ns, since_us)
        return self._list(key, pages)

    def tell(self, text: str) -> None:
        tell(self.err, text)

    def _time_ns(self, typed: str) -> int:
        try:
            time = read_time(typed, self.now_ms)
        except ValueError as error:
            raise _Usage(str(error)) from None
        check_zone(typed, time, self.err)
        return nanoseconds_of(typed, time)

    def _list(self, key: Item, pages: Iterator[ItemHistory]) -> int:
        flags, out, first = self.flags, self.out, next(pages)
        if first.trouble:
            self.tell(f"writes after {time_of(first.until_us)} are not listed: {first.trouble}")
        versions = islice(described(chain([first], pages)), flags.limit)
        if flags.json:
            # A history can be larger than memory, so the document is written as it comes.
            head = {"table": flags.table, "key": key, "trouble": first.trouble}
            out.write(f'{json.dumps(head)[:-1]}, "versions": [')
            for place, version in enumerate(versions):
                out.write(f"{',' * (place > 0)}\n{json.dumps(version_json(version))}")
            out.write("\n]}\n")
        else:
            has_caller = False
            for version in versions:
                print(version_text(version, is_full=flags.full), file=out, flush=True)
                has_caller |= version.cause in ("caller", "caller_or_expiry")
            if has_caller:
                print(audit_advice(flags.table, key), file=out)
        return INCOMPLETE if first.trouble else 0

    def _put_back(self, key: Item, pages: Iterator[ItemHistory], at_ns: int, since_us: int) -> int:
        flags, first = self.flags, next(pages)
        if at_ns // 1000 > max(first.until_us, self.now_ms * 1000):
            raise NoSuchVersion(f"{flags.put_back} is in the future")
        newest, wanted = version_at(chain([first], pages), at_ns)
        if first.is_global:
            check_listed(wanted, at_ns, since_us)
        if newest.digest == wanted.digest and not first.trouble:
            self._show(["The item is already as it was then."], "unchanged")
            return 0
        found = differences(item_of(newest), item_of(wanted))
        changes, members = (
            difference_lines(found, is_full=flags.full),
            [each._asdict() for each in found],
        )
        if flags.dry_run:
            head = "Would put the item back:" if wanted.item else "Would delete the item:"
            self._show([head, *changes], "dry_run", differences=members)
            return 0
        with open_endpoint(flags, self.environment, self.err) as endpoint:
            announce_writes(endpoint, flags, self.err)
            table = tables.described(endpoint, flags.table)
            if table.get("TableId") not in (first.uuid, *first.replica_uuids):
                raise CommandFailed(
                    f"table {flags.table} at {endpoint.url} is not the one whose history the admin process has"
                )
            if rules_of(endpoint, table, self.now_ms).has_expired(item_of(wanted)):
                raise CommandFailed(
                    "that version's time to live has passed, so the item would be deleted within seconds. Write it"
                    " with a later time instead: `quorate history --json` has each version's whole item"
                )
            refuse_unmasked_past(endpoint, table, at_ns // 1_000_000)
            confirm_write(endpoint, table, self.err, is_meant=flags.write_to_follower)
            is_done = replace_item(
                endpoint, flags.table, key, newest.digest, item_of(wanted), first.rules_version
            )
        if not is_done:
            self.tell("the item was written after its history was read, and is left alone")
            if flags.json:
                self._show([], "left_alone")
            return INCOMPLETE
        undo = time_of(newest.time_us if first.is_global else first.until_us // 1000 * 1000)
        lines = [
            "Put the item back:" if wanted.item else "Deleted the item, which was absent then:",
            *changes,
            f"To undo this, run the command again with --put-back {undo}",
        ]
        self._show(lines, "put_back", undo_time=undo, differences=members)
        return 0

    def _show(self, lines: list[str], outcome: str, **more: Any) -> None:
        document = json.dumps({"outcome": outcome, **more}, indent=2)
        print(document if self.flags.json else "\n".join(lines), file=self.out)


def _key(text: str) -> Item:
    try:
        return parse_bare_key(text)
    except CommandFailed as error:
        raise _Usage(str(error)) from None
