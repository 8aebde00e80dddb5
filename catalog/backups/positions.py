"""How far a job has read the objects of a prefix. Rows keep it, so the names of its fields never change."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Position:
    """A place in the objects of a prefix, which are read in the order of their keys. The default is before all.

    Attributes:
        key: The key of the object that is being read, or was read last.
        etag: Its ETag when it was listed.
        size_bytes: Its size then.
        item_index: The index of its next record; None when it has no more.
        stored_bytes: The stored size of the objects that are finished.
        plain_bytes: What was read of those, after decompression.
    """

    key: str = ""
    etag: str = ""
    size_bytes: int = 0
    item_index: int | None = None
    stored_bytes: int = 0
    plain_bytes: int = 0
