"""When a partition refuses writes for lack of disk space, and the words of that refusal."""

from collections.abc import Callable, Sequence
from typing import Final

from proto.wire.messages import Message, Unavailable

DISKS_FULL: Final = "the disks are full"
"""The reason of an `Unavailable` that every replica would give. Other releases compare the text."""
CLIENT_MESSAGE: Final = (
    "The disks of the storage nodes are full. Delete tables or items, or enlarge the disks."
)


def takes_data(
    voters: Sequence[str], is_full: Callable[[str], bool], is_reachable: Callable[[str], bool]
) -> bool:
    """Whether no voter of a group is full, or a majority has space and can be reached. Voters are node ids."""
    roomy = [each for each in voters if not is_full(each)]
    return len(roomy) == len(voters) or 2 * sum(map(is_reachable, roomy)) > len(voters)


def is_for_full_disks(answer: Message | None) -> bool:
    """Whether an answer says that its write was not executed because the partition's disks are full."""
    return type(answer) is Unavailable and answer.reason == DISKS_FULL
