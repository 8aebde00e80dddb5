"""Reads several items of a partition at one moment, with versions that show whether they change later.

An item's version is the time stamp of the log entry that wrote it, which is unique even across splits. An absent
item's version is the time stamp of the newest entry that deleted a key in the same hash bucket. So an item that was
created and deleted between two reads is noticed.
"""

from collections.abc import Callable, Sequence
from typing import Protocol

from zlib_ng.zlib_ng import crc32

from datamodel.items.stored_items import record_size, record_timestamp, record_to_wire
from proto.wire.transaction_messages import CHANGING, GetTogether, Together
from storagenode.engines.engine import DATA
from storagenode.replicas.status import ReplicaStatus
from storagenode.transactions.transaction_state import Transactions

DELETIONS = 256
"""The number of hash buckets in which deletions are tracked separately."""


def deletion_part(key: bytes) -> int:
    """Return the key's bucket in `Applied.deletions`, which is the same in every process."""
    return crc32(key) % DELETIONS


class AcknowledgedIntents(Protocol):
    """What a leader knows of the intents in its partition."""

    def has_acknowledged(self, transactions: Sequence[bytes]) -> bool:
        """Whether a client may know that one of these is committed."""

    def hurry(self) -> None:
        """Request an entry at once, because a read waits for a step that was held back."""


class Applied(Protocol):
    """The applied replica state that a transactional read uses.

    Attributes:
        status: Has the position up to which the log is applied.
        deletions: When a key was last deleted, for each of 256 buckets of keys.
        transactions: The intents.
        deciding: Is notified of reads that wait for intents to go.
    """

    status: ReplicaStatus
    deletions: list[int]
    transactions: Transactions

    @property
    def deciding(self) -> AcknowledgedIntents:
        """The leader's view of the intents; available only while the replica leads."""


def read_together(
    request: GetTogether, get: Callable[[bytes], bytes | None], applied: Applied
) -> Together:
    """The answer to a request whose keys are all here.

    Args:
        request: The request.
        get: Reads the engine, which holds just what is applied.
        applied: The applied state.

    Raises:
        EngineFailure, Corruption: It cannot be read.
        WouldBlock: `get` raised it.
    """
    records: list[bytes | None] = []
    versions = []
    size = 0
    for key in request.keys:
        record = get(DATA + key)
        if record is None:
            item, version = None, applied.deletions[deletion_part(key)]
        else:
            item, version = record_to_wire(record), record_timestamp(record)
            size += record_size(record)
        versions.append(CHANGING if key in applied.transactions.changing else version)
        if not request.only_versions:
            if size > request.size_max > 0:
                break
            records.append(item)
    # Charge half of what the service does, because the router reads every item twice.
    applied.status.load.add(reads=2 * len(versions))
    if CHANGING in versions and applied.status.is_leading:
        applied.deciding.hurry()
    return Together(request.id, records, versions, applied.status.position)
