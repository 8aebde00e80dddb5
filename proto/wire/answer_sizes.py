"""Size limits on answers, and the reply when an answer exceeds the requester's budget.

This is a part of `proto.wire.messages`, whose rules hold here. `Get`, `GetEach` and `Query` may limit the bytes of
items in their answer (`answer_max`; 0: no limit).
"""

from typing import Final

import msgspec

SMALL_ANSWER_BYTES: Final = 32 << 10
"""Answers up to this size are sent whatever `answer_max` says, and before larger ones that wait."""


class TooLarge(msgspec.Struct, array_like=True, tag=53, gc=False, frozen=True):
    """Answer to a `Get` whose item, of `size` bytes, exceeds its `answer_max`."""

    id: int
    size: int
