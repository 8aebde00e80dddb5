"""Declares, for all that a storage node stores, whether it is encrypted.

Each kind of engine key and each entry of a data directory has a line here, and a test fails for one that has none.
Whatever can hold an item's attributes, or confirm a guess of one, must be encrypted. The cipher and the conversion
follow `KEY_KINDS`.

The engine hides those of its keys that quote an item's (`engines.hidden`), which `Stored.quotes_key` declares.
LevelDB's `LOG` and manifest repeat only hidden keys, and the indexes of blob files are encrypted.
"""

from enum import Enum
from typing import Final, NamedTuple

from storagenode.engines import engine


class Protection(Enum):
    """How something is stored on a disk that encrypts."""

    RECORD = "under its table's key, or else the node key; a plain one is damage once the disk is converted"
    NODE_KEY = "under the node key"
    MASTER_KEY = "its secrets are under the master key, or under a KMS key"
    BY_ENGINE = "under the node key, by the engine itself"
    BY_KIND = "each key and value is as `KEY_KINDS` says"
    PLAIN = "plain, because it shows nothing of an item or its key"


class Stored(NamedTuple):
    """One kind of stored data: how it is protected, what it holds, and whether its engine key quotes an item's."""

    protection: Protection
    holds: str
    quotes_key: bool = False


KEY_KINDS: Final = {
    engine.HIDDEN: Stored(
        Protection.BY_ENGINE, "hidden keys with their values, and the directories that order them"
    ),
    engine.DATA: Stored(
        Protection.RECORD, "an item, an index entry or a row of the catalog", quotes_key=True
    ),
    engine.EXPIRY: Stored(Protection.PLAIN, "no value", quotes_key=True),
    engine.FEED: Stored(Protection.RECORD, "the images of a changed item"),
    engine.APPLIED: Stored(Protection.PLAIN, "an index and a term of a log"),
    engine.TOMBSTONES: Stored(Protection.PLAIN, "the time of a deletion", quotes_key=True),
    engine.INSTALLING: Stored(Protection.PLAIN, "the guard of a copy's note"),
    engine.COPYING: Stored(Protection.NODE_KEY, "a copy's position, and at its end a checkpoint"),
    # The digest has no secret, so it would confirm a guess of the request, and of the keys in it.
    engine.TOKENS: Stored(
        Protection.NODE_KEY, "the digest of a transaction's request", quotes_key=True
    ),
    engine.BLOB_FILES: Stored(Protection.BY_ENGINE, "a blob file's size and range of keys"),
    # The partitions of a converted table's old stream have plain keys as bounds, also after their erasure.
    engine.REMOVING: Stored(Protection.NODE_KEY, "a range of keys"),
    engine.SPARE: Stored(Protection.NODE_KEY, "a range of keys"),
    engine.CLOSED: Stored(Protection.PLAIN, "a replica's id"),
    engine.GIVEN_UP: Stored(Protection.PLAIN, "node ids"),
    # A starting node reads this before it has any table's secret.
    engine.RESTARTING: Stored(
        Protection.NODE_KEY, "a checkpoint, with remembered answers and prepared transactions"
    ),
}
"""The values of the engine, by the first byte of their keys."""

FILES: Final = {
    "engine": Stored(Protection.BY_KIND, "LevelDB's files, and blob files with its large values"),
    "log": Stored(Protection.NODE_KEY, "log entries and checkpoints"),
    "snapshots": Stored(Protection.NODE_KEY, "staging files, until a migration has read them"),
    "keys": Stored(Protection.MASTER_KEY, "the node keys, and the keys of tables"),
    "node.json": Stored(Protection.PLAIN, "the disk's identity"),
    "peers.json": Stored(Protection.PLAIN, "the names and addresses of other nodes"),
    "start.json": Stored(Protection.PLAIN, "addresses, and a count of starts"),
    "watermarks.json": Stored(Protection.PLAIN, "node ids, and numbers of log batches"),
    "time.json": Stored(Protection.PLAIN, "two times"),
    "damaged": Stored(Protection.PLAIN, "why the disk is to be set aside"),
    "reason": Stored(Protection.PLAIN, "why the disk was set aside"),
    "failed": Stored(Protection.PLAIN, "an error of the disk"),
    "crash": Stored(Protection.PLAIN, "the names of functions, without their arguments"),
    "lock": Stored(Protection.PLAIN, "nothing"),
    ".gitignore": Stored(Protection.PLAIN, "the names that git leaves out"),
}
"""The entries of a data directory. A file is written as `NAME.new` first. `damaged-N` has the same entries."""
ENTRIES: Final = (*FILES, *(f"{name}.new" for name in FILES), "damaged-*")
"""Patterns for the names of all that a node keeps in its directory."""


def kinds_with(*protections: Protection) -> bytes:
    """Return the first bytes of the engine keys whose values have one of these protections."""
    return b"".join(kind for kind, stored in KEY_KINDS.items() if stored.protection in protections)
