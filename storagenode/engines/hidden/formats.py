"""What LevelDB holds of hidden keys. These bytes are stored: docs/understand/hidden-keys.md explains them.

    B f generation · chunk u16                      a part of the filter of heads that have a directory
    B m kind · keyspace                             the size of that keyspace's heads, u8
    B p generation · head · page number u32         a page of a directory, sealed; the root is number 0
    B r generation · head · label · encrypted tail  a record, with its value as it is
    B r generation · head · label [· END]           a fence
    B s                                             the layout

A *head* is the first bytes of a key, which stay readable, and the *tail* is the rest. The records that share a head
and a label are a *bucket*. They lie in no order, but the buckets do. A *generation* (u16) is the number of the node
key from which the cipher's keys are derived.

A *fence* stops a cursor at an edge of a bucket beyond which many dead records may lie. The cursor then asks the
directory where to go on. The fence before `FIRST` exists exactly while its head has a directory, so that a lost
root is not taken for a small collection.
"""

from typing import Final

from storagenode.engines.engine import HIDDEN

FILTER: Final = HIDDEN + b"f"
HEAD_SIZES: Final = HIDDEN + b"m"
PAGES: Final = HIDDEN + b"p"
RECORDS: Final = HIDDEN + b"r"
LAYOUT: Final = HIDDEN + b"s"

LABEL_BYTES: Final = 12
FIRST: Final = b"\x00"
"""The label of a small collection's only bucket. All others have `LABEL_BYTES`, of which the first is not 0."""
ROOT: Final = bytes(4)
END: Final = b"\xff" * 17
"""Follows a bucket in a key that is above all of its records."""
HEAD_END: Final = b"\xff" * (LABEL_BYTES + len(END) + 1)
"""Follows a head in a key that is above all of its buckets and pages."""
FENCE_VALUE: Final = b"\xc1edge"
"""No other record has it (see `stop_keys.STOP_VALUE`)."""
