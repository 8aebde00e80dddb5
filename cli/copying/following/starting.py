"""Opens the sides of a replicator that starts while one of them is down.

The state is at the target. While that is silent, nothing tells a first start from a resumption, or a wrong address
from an outage. A silent side is therefore named within seconds, and then waited for. What an answer shows to be
wrong, such as a key or a certificate, ends the command at once.
"""

import math
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, suppress
from typing import Final, TypeAlias

from cli.base.progress import wait_reporter
from cli.client.endpoints import FIRST_RETRY_TIMEOUT_S, Endpoint, Pauses, Refused, RetryTimeout
from cli.client.tables import STATE_TABLE, describe

Sides: TypeAlias = tuple[Endpoint, Endpoint]
_WRONG_REGION: Final = "InvalidSignatureException"


@contextmanager
def answering_sides(
    open_sides: Callable[[], AbstractContextManager[Sides]],
    tables: Sequence[str],
    say: Callable[[str], None],
    is_awaited: Callable[[Sides], bool] = lambda _: True,
) -> Iterator[Sides]:
    """Yield the source and the target once both answer. Raises `CommandFailed` or `Stopped`.

    Args:
        open_sides: Opens them. That asks a side for its region, so it is done again after an outage.
        tables: The command's arguments `TABLE[=NEW_NAME]`.
        say: Gets a sentence for the user.
        is_awaited: If it returns False for the sides, they are yielded as they are.
    """
    old, _, new = tables[0].partition("=") if tables else (STATE_TABLE, "", "")
    names, is_first = (old, new or old), True
    while True:
        with open_sides() as sides:
            try:
                silent = _silent(sides, names) if is_awaited(sides) else []
            except Refused as refusal:
                # A side may have come back just after it was asked for its region.
                if not (is_first and refusal.code == _WRONG_REGION):
                    raise
                is_first = False
                continue
            if not silent:
                yield sides
                return
            for reason in silent:
                say(f"{reason}. Check that address. If it is right, this command waits for it")
            _await(sides, names, say)


def _silent(sides: Sides, names: tuple[str, str]) -> list[str]:
    """Return a reason for each side that does not answer. Raises if one that does refuses the caller's key."""
    silent = []
    for side, name in zip(sides, names, strict=True):
        try:
            describe(side.with_retries(FIRST_RETRY_TIMEOUT_S), name)
        except RetryTimeout as timeout:
            silent.append(str(timeout))
        except Refused as refusal:
            # The checks that follow say more about a permission or a name.
            if refusal.code not in ("AccessDeniedException", "ValidationException"):
                raise
    return silent


def _await(sides: Sides, names: tuple[str, str], say: Callable[[str], None]) -> None:
    """Return when both sides have answered, or one has refused, which may be for the guess at its region."""
    timing = sides[0].timing
    pauses = Pauses(sides[0].stop, math.inf, timing, wait_reporter(timing.monotonic_s, say))
    with suppress(Refused):
        while silent := _silent(sides, names):
            pauses.wait("; ".join(silent))
