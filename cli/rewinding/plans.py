"""The writes of a rewind, read from the archive before the first of them is sent.

So a damaged archive stops a rewind before it has changed anything, and slow writes keep no admin busy. SQLite holds
them: in memory up to `CACHE_KIB`, beyond that in a temporary file that has no name. Keys and items are
hashed or encrypted there, under secrets that only this process has.
"""

import hmac
import secrets
import sqlite3
import threading
from collections.abc import Iterable
from typing import Any, Final, NamedTuple

import msgspec

from cli.backups.past import Change
from cli.client.replacing import ABSENT, digest_or_absent
from cli.client.spool import TemporaryKey
from cli.rewinding.deciding import WRITES, Outcome, Rules
from cli.rewinding.report import Report
from cli.rewinding.starts import Start
from datamodel.items.items import Item, decode_item, encode_item, item_size

CACHE_KIB: Final = 64 << 10


class Write(NamedTuple):
    """One write of a rewind.

    Attributes:
        outcome: One of `WRITES`.
        key: The item's key attributes.
        expected: The digest that the item must still have.
        wanted: The item as it was; None if it did not exist.
        size: The larger of the item's sizes before and after, which is what the write costs.
    """

    outcome: Outcome
    key: Item
    expected: str
    wanted: Item | None
    size: int


class Plan:
    """The writes that are still to be sent. Calls raise `sqlite3.Error` if the temporary file cannot be written."""

    def __init__(self, key_names: Iterable[str], rules: Rules, report: Report) -> None:
        """Create an empty plan. What needs no write goes straight into the report, and in a dry run all does."""
        self._key_names = list(key_names)
        self._rules = rules
        self._report = report
        self._start: Start | None = None
        self._lock = threading.Lock()
        self._rows: sqlite3.Cursor | None = None
        self._hash_key = secrets.token_bytes(32)
        self._key = TemporaryKey()
        self._database = sqlite3.connect("", check_same_thread=False)
        self._database.executescript(
            f"PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF; PRAGMA cache_size = -{CACHE_KIB};"
            "CREATE TABLE latest (place BLOB PRIMARY KEY, sealed) WITHOUT ROWID;"
            "CREATE TABLE writes (place BLOB PRIMARY KEY, sealed)"
        )

    def close(self) -> None:
        """Free the memory and the file."""
        self._database.close()

    def leave_alone_after(self, start: Start, changes_up_to_now: Iterable[Change]) -> None:
        """Learn which items were written after `start.until_ms`. Call it before `add`, with the same first time.

        A write's condition alone would miss an item that was put back by an earlier run, and that somebody has
        since written to be what the rewind expects, such as by deleting it again.
        """
        self._start = start
        self._database.executemany(
            "INSERT INTO latest VALUES (?, ?)",
            (
                self._row(change.key, digest_or_absent(_item(change.new)), change.time_us)
                for change in changes_up_to_now
            ),
        )

    def add(self, change: Change) -> None:
        """Decide about one item that was written in the period that is undone."""
        if change.unproven_key:
            key, reason = (
                decode_item(change.unproven_key),
                change.region and f"written in {change.region}",
            )
            if len(key) < len(self._key_names):
                reason = f"deleted in {change.region or 'another region'}, which alone has its key"
            self._report.note_difference(key)
            self._report.note(Outcome.UNPROVEN, key, reason)
            return
        wanted, spoiled = _item(change.old), _item(change.new)
        expected = digest_or_absent(spoiled)
        if expected == digest_or_absent(wanted):
            return
        found, is_written_since = self._latest(change.key, spoiled, expected)
        outcome = self._rules.outcome(wanted, found, is_written_since=is_written_since)
        either = wanted or spoiled or {}
        key = {name: either[name] for name in self._key_names}
        report = self._report
        report.note_difference(key)
        if outcome not in WRITES:
            report.note(outcome, key)
        elif report.is_dry_run:
            if reason := self._rules.refusal(wanted or {}):
                report.note(Outcome.REFUSED, key, reason)
            else:
                report.note(outcome, key, is_expiring=self._rules.has_expired(wanted))
                report.note_example(outcome, key, spoiled, wanted)
        else:
            report.remaining += 1
            size = max(item_size(wanted or {}), item_size(spoiled or {}))
            self._database.execute(
                "INSERT INTO writes VALUES (?, ?)",
                self._row(change.key, outcome.value, encode_item(key), found, change.old, size),
            )

    def take(self) -> Write | None:
        """Return the next write, or None at the end. Threads may share the plan once it is complete."""
        with self._lock:
            if self._rows is None:
                self._rows = self._database.execute("SELECT sealed FROM writes ORDER BY place")
            row = self._rows.fetchone()
        if row is None:
            return None
        outcome, key, expected, wanted, size = self._unsealed(row[0])
        return Write(Outcome(outcome), decode_item(key), expected, _item(wanted), size)

    def _place(self, key: bytes) -> bytes:
        """Hash a key. In the order of the keys themselves, all writes of a moment would go to one partition."""
        return hmac.digest(self._hash_key, key, "sha256")

    def _row(self, key: bytes, *values: object) -> tuple[bytes, bytes]:
        return self._place(key), self._key.encrypt(msgspec.msgpack.encode(values))

    def _unsealed(self, sealed: bytes) -> Any:
        return msgspec.msgpack.decode(self._key.decrypt(sealed))

    def _latest(self, key: bytes, spoiled: Item | None, expected: str) -> tuple[str, bool]:
        """Return an item's digest now, and whether it was written after the period that is undone."""
        if (start := self._start) is None:
            return expected, False
        query = "SELECT sealed FROM latest WHERE place = ?"
        row = self._database.execute(query, (self._place(key),)).fetchone()
        if row is None:
            return ABSENT, True  # the archive leaves out items that came and went again
        digest, time_us = self._unsealed(row[0])
        # A deletion after the expiry that the mistake has set is a part of the mistake. Once the rewind has
        # started, it may instead be a client's deletion of an item that an earlier run has put back.
        is_expiry = (
            digest == ABSENT
            and time_us <= start.started_ms * 1000
            and self._rules.has_expired(spoiled, time_us // 1_000_000)
        )
        return digest, time_us > start.until_ms * 1000 and not is_expiry


def _item(body: bytes | None) -> Item | None:
    return None if body is None else decode_item(body)
