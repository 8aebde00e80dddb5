"""The last change of each item, in the order of keys, however many there are.

Changes come in the order of time, and are needed in the order of keys. SQLite sorts them: in memory up to
`CACHE_KIB`, beyond that in a temporary file that has no name. Calls block, and come one at a time from any thread.
The bodies in it are encrypted under a key that only the overlay has. The items' keys are not: they give the order.
"""

import secrets
import sqlite3
import weakref
from collections.abc import Iterator, Sequence
from itertools import count
from typing import Final, NamedTuple

from runtime.access.secret_cipher import KEY_SIZE
from runtime.archive.dating import Doubt
from runtime.archive.formats import Change

CACHE_KIB: Final = 16 << 10
PAGE_ROWS_MAX: Final = 5_000
PAGE_BYTES_MAX: Final = 2 << 20
HASHES_MAX: Final = 200_000
"""Maximum changed keys whose hashes are kept, in 15 MB. They spare SQLite the earlier changes of all other keys."""

_NONCE_SIZE: Final = 12


class Changed(NamedTuple):
    """What happened to an item since the base copy.

    Attributes:
        key: The item's key.
        has_old: Whether it was changed before the period too; if not, it began the period as the base copy has it.
        old: Its body at the start of the period then.
        new: Its body in the end.
        time_us: The time of its last change in the period.
        complete_us: The lowest of its doubts (`Doubt`); None if it has none.
        region: The first region that those name, or empty.
    """

    key: bytes
    has_old: bool
    old: bytes | None
    new: bytes | None
    time_us: int
    complete_us: int | None = None
    region: str = ""


class Overlay:
    """Changes over a base copy. Its memory and its file go with the object.

    Attributes:
        is_empty: Whether no item was changed in the period.
    """

    def __init__(self, since_us: int) -> None:
        """Create an overlay for a period that begins after `since_us`."""
        from cryptography.hazmat.primitives.ciphers.aead import AESGCM  # slow to import

        self._cipher, self._nonces = AESGCM(secrets.token_bytes(KEY_SIZE)), count()
        self._since_us = since_us
        self.is_empty = True
        self._hashes: set[int] = set()
        self._database = sqlite3.connect("", check_same_thread=False)
        # The reader cannot close it: when the reader is cancelled, a thread may still be in a call.
        weakref.finalize(self, self._database.close)
        self._database.executescript(
            f"PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF; PRAGMA cache_size = -{CACHE_KIB};"
            "CREATE TABLE items (key BLOB PRIMARY KEY, has_old, old, new, time_us, complete_us, region)"
            " WITHOUT ROWID"
        )

    def add(self, changes: Sequence[Change]) -> None:
        """Add those of the next changes that lie in the period. The times of one item's changes never decrease."""
        changes = [change for change in changes if change[2] > self._since_us]
        self.is_empty &= not changes
        if self._since_us and len(self._hashes) < HASHES_MAX:
            self._hashes.update(hash(change[0]) for change in changes)
        with self._database as database:
            database.executemany(
                "INSERT INTO items VALUES (?1, 0, NULL, ?2, ?3, NULL, '') "
                "ON CONFLICT (key) DO UPDATE SET new = ?2, time_us = ?3",
                self._sealed(changes),
            )

    def add_doubts(self, doubts: Sequence[Doubt]) -> None:
        """Note the doubts about changes that were added."""
        with self._database as database:
            database.executemany(
                "UPDATE items SET complete_us = min(coalesce(complete_us, ?2), ?2), "
                "region = coalesce(nullif(region, ''), ?3) WHERE key = ?1",
                doubts,
            )

    def drop_doubts(self, needed_us: int) -> None:
        """Clear the items whose doubts all have at least this `complete_us`."""
        with self._database as database:
            database.execute(
                "UPDATE items SET complete_us = NULL WHERE complete_us >= ?", (needed_us,)
            )

    def add_undone(self, changes: Sequence[Change]) -> None:
        """Add the next changes after the period, each with the body before it. An item's first one counts."""
        with self._database as database:
            database.executemany(
                "INSERT OR IGNORE INTO items VALUES (?1, 0, NULL, ?2, ?3, NULL, '')",
                self._sealed(changes),
            )

    def add_earlier(self, changes: Sequence[Change]) -> None:
        """After the period's changes, add the next ones from before it. Only those of changed items are kept."""
        hashes = self._hashes
        if len(hashes) < HASHES_MAX:
            changes = [change for change in changes if hash(change[0]) in hashes]
        with self._database as database:
            database.executemany(
                "UPDATE items SET has_old = 1, old = ? WHERE key = ?",
                [(body, key) for key, body, _ in self._sealed(changes)],
            )

    def page(self, after: bytes, upto: bytes) -> tuple[list[Changed], bytes]:
        """The first items in (after, upto] that were changed in the period, and the key up to which that is all."""
        rows: list[Changed] = []
        size = 0
        cursor = self._database.execute(
            "SELECT * FROM items WHERE key > ? AND key <= ? ORDER BY key", (after, upto)
        )
        for key, has_old, old, new, *rest in cursor:
            row = Changed(key, has_old, self._opened(key, old), self._opened(key, new), *rest)
            rows.append(row)
            size += len(row.old or b"") + len(row.new or b"")
            if len(rows) >= PAGE_ROWS_MAX or size >= PAGE_BYTES_MAX:
                upto = row.key
                break
        cursor.close()
        return rows, upto

    def _sealed(self, changes: Sequence[Change]) -> Iterator[Change]:
        for key, body, time_us in changes:
            if body is None:
                yield key, None, time_us
            else:
                nonce = next(self._nonces).to_bytes(_NONCE_SIZE, "big")
                yield key, nonce + self._cipher.encrypt(nonce, body, key), time_us

    def _opened(self, key: bytes, sealed: bytes | None) -> bytes | None:
        if sealed is None:
            return None
        return self._cipher.decrypt(sealed[:_NONCE_SIZE], sealed[_NONCE_SIZE:], key)
