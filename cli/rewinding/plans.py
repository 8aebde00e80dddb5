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
from cli.rewinding.choices import Choice
from cli.rewinding.deciding import WRITES, AttributePast, Outcome, Rules
from cli.rewinding.report import Report
from cli.rewinding.starts import Start
from datamodel.items.items import Item, decode_item, item_size
from proto.admin_pb2 import AttributeChanges

CACHE_KIB: Final = 64 << 10


class Write(NamedTuple):
    """One write of a rewind.

    Attributes:
        outcome: One of `WRITES`.
        key: The item's key attributes.
        expected: The digest that the item must still have. In the rewind of an attribute, the item that it must
            still be, without its other attributes.
        wanted: The item as it was, likewise; None if it did not exist.
        size: The larger of the item's sizes before and after, which is what the write costs.
    """

    outcome: Outcome
    key: Item
    expected: str | Item
    wanted: Item | None
    size: int


class Plan:
    """The writes that are still to be sent. Calls raise `sqlite3.Error` if the temporary file cannot be written."""

    def __init__(
        self, key_names: Iterable[str], rules: Rules, report: Report, choice: Choice
    ) -> None:
        """Create an empty plan. What needs no write goes straight into the report, and in a dry run all does."""
        self._key_names = list(key_names)
        self._rules = rules
        self._report = report
        self._choice = choice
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
            (self._row(change.key, *self._end_of(change)) for change in changes_up_to_now),
        )

    def _end_of(self, change: Change) -> tuple[str | Item | None, int]:
        if change.attribute is not None:
            return self._narrowed(_item(change.new)), change.attribute.count
        return digest_or_absent(_item(change.new)), change.time_us

    def add(self, change: Change) -> None:
        """Decide about one item that was written in the period that is undone."""
        if change.unproven_key:
            key, reason = (
                decode_item(change.unproven_key),
                change.region and f"written in {change.region}",
            )
            if len(key) < len(self._key_names):
                reason = f"deleted in {change.region or 'another region'}, which alone has its key"
            elif not self._choice.has(key):
                return
            self._report.note_difference(key)
            self._report.note(Outcome.UNPROVEN, key, reason)
            return
        old, new = _item(change.old), _item(change.new)
        key = {name: (old or new or {})[name] for name in self._key_names}
        if not self._choice.has(key):
            return
        found: str | Item
        if change.attribute is not None:
            past = self._attribute_past(change.key, old, new, change.attribute)
            outcome, wanted = self._rules.attribute_outcome(past, self._choice.undo)
            spoiled, found = past.last, past.last or {}
        elif (expected := digest_or_absent(new)) != digest_or_absent(old):
            wanted, spoiled = old, new
            found, is_written_since = self._latest(change.key, spoiled, expected)
            outcome = self._rules.outcome(wanted, found, is_written_since=is_written_since)
        else:
            return
        if outcome is None:
            return
        report = self._report
        report.note_difference(key)
        if outcome not in WRITES:
            report.note(outcome, key, "changed in another region" * (outcome is Outcome.UNPROVEN))
        elif report.is_dry_run:
            if reason := self._rules.refusal(wanted or {}):
                report.note(Outcome.REFUSED, key, reason)
            else:
                report.note(outcome, key, is_expiring=self._rules.has_expired(wanted))
                report.note_example(outcome, key, spoiled, wanted)
        else:
            report.remaining += 1
            size = max(item_size(old or {}), item_size(new or {}))
            self._database.execute(
                "INSERT INTO writes VALUES (?, ?)",
                self._row(change.key, outcome.value, key, found, wanted, size),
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
        return Write(Outcome(outcome), key, expected, wanted, size)

    def _place(self, key: bytes) -> bytes:
        """Hash a key. In the order of the keys themselves, all writes of a moment would go to one partition."""
        return hmac.digest(self._hash_key, key, "sha256")

    def _row(self, key: bytes, *values: object) -> tuple[bytes, bytes]:
        return self._place(key), self._key.encrypt(msgspec.msgpack.encode(values))

    def _unsealed(self, sealed: bytes) -> Any:
        return msgspec.msgpack.decode(self._key.decrypt(sealed))

    def _stored_end(self, key: bytes) -> Any:
        """Return an item's `_end_of` now; None if it came and went again, which the archive leaves out."""
        query = "SELECT sealed FROM latest WHERE place = ?"
        row = self._database.execute(query, (self._place(key),)).fetchone()
        return None if row is None else self._unsealed(row[0])

    def _narrowed(self, item: Item | None) -> Item | None:
        name = self._choice.attribute
        return None if item is None else {name: item[name]} if name in item else {}

    def _attribute_past(
        self, key: bytes, old: Item | None, new: Item | None, changes: AttributeChanges
    ) -> AttributePast:
        now = last = self._narrowed(new)
        count = changes.count
        if self._start is not None:
            now, count = self._stored_end(key) or (None, 0)
        return AttributePast(
            first=self._narrowed(old),
            replaced=_item(changes.replaced or None),
            last=last,
            changes=changes.count,
            is_foreign=changes.is_foreign,
            now=now,
            is_changed_since=count != changes.count,
        )

    def _latest(self, key: bytes, spoiled: Item | None, expected: str) -> tuple[str, bool]:
        """Return an item's digest now, and whether it was written after the period that is undone."""
        if (start := self._start) is None:
            return expected, False
        if (end := self._stored_end(key)) is None:
            return ABSENT, True
        digest, time_us = end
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
