"""Decides what a failure says about a node's disk, and whether a damaged disk may be given up. Pure.

Only wrong bytes, a missing file, or a read that fails again after a restart are damage. A failed write, or a lack
of space, descriptors or memory, says nothing about what is stored. Such errors also meet all nodes at once where
they share a machine or a storage array.
"""

import enum
import errno
from collections.abc import Collection, Iterator, Mapping
from typing import Final

from raft.node_log import Corruption as LogCorruption
from storagenode.data_directory import DamagedDirectory
from storagenode.engines.engine import EngineDamage, EngineFailure
from storagenode.snapshots.snapshots import BadSnapshot


def _numbers(*names: str) -> frozenset[int]:
    return frozenset(number for number, name in errno.errorcode.items() if name in names)


# ext4 and XFS report their own damaged structures as EUCLEAN and EBADMSG.
_UNREADABLE: Final = _numbers("EIO", "EUCLEAN", "EBADMSG")
_PASSING: Final = _UNREADABLE | _numbers(
    "ENOSPC", "EDQUOT", "EMFILE", "ENFILE", "ENOMEM", "ENOBUFS", "ESTALE"
)
_WRONG_OR_MISSING: Final = (EngineDamage, LogCorruption, DamagedDirectory, BadSnapshot)


class Cause(enum.Enum):
    """Why a node cannot go on."""

    DAMAGE = "the disk no longer has what was written"
    PASSING = "an error of the system, which a restart may not meet"
    OTHER = "nothing that concerns the disk's content or the machine's resources"


def judge(error: BaseException, *, is_reread: bool = False) -> Cause:
    """Return the cause of a failure. If a call of the system has failed under it, that counts, whatever wraps it.

    Args:
        error: What has ended a start, or a running node's work.
        is_reread: Whether a start has met it in reading the files again that the last process has failed on.
    """
    for each in _chain(error):
        number = each.errno if isinstance(each, OSError) else None
        if is_reread and number in _UNREADABLE:
            return Cause.DAMAGE
        if number in _PASSING or isinstance(each, MemoryError):
            return Cause.PASSING
    if isinstance(error, _WRONG_OR_MISSING):
        return Cause.DAMAGE
    return Cause.PASSING if isinstance(error, EngineFailure) else Cause.OTHER


def _chain(error: BaseException | None) -> Iterator[BaseException]:
    while error is not None:
        yield error
        error = error.__cause__ or error.__context__


def is_served_without(name: str, voters: Collection[str], leaders: Mapping[str, str]) -> bool:
    """Whether a majority of a partition's voters follows one of them, and none of these is a disk of this node.

    Args:
        name: The node's name. Its disk's id may be among what is damaged.
        voters: The node ids of the partition's voters.
        leaders: The leader that each node names. A node names itself only while it serves.
    """
    named = {voter: leaders.get(voter) for voter in voters if not is_disk_of(name, voter)}
    # A disk that replaces an earlier one of this node takes over its vote, and adds none (`raft.membership`).
    votes = min(len(voters), len(named) + 1)
    return any(
        2 * sum(each == leader for each in named.values()) > votes
        for voter, leader in named.items()
        if voter == leader
    )


def is_disk_of(name: str, node_id: str) -> bool:
    """Whether a node id is that of a disk, present or former, of the node with this name."""
    return node_id.rpartition(".")[0] == name
