"""The rule of consent: what destroys, overwrites or unprotects needs a proof, or a flag that names the loss.

Such a flag is typed, and has no variable. A person at a terminal is asked instead. No terminal means no.
Where the right step is to correct the input, a command has no flag and raises `CommandFailed` with that step.
"""

import argparse
import sys
from typing import Any, TextIO

from cli.base.failures import CommandFailed
from cli.base.messages import tell
from runtime.settings.flags import consenting, whole_number


def add_consent(
    parser: argparse._ActionsContainer, flag: str, text: str, **options: Any
) -> argparse.Action:
    """Add a flag that names a loss, with `text` as its help. Without `add_argument`'s `options` it is a switch."""
    return consenting(parser.add_argument(flag, help=text, **(options or {"action": "store_true"})))


def add_max_items(parser: argparse._ActionsContainer, text: str) -> argparse.Action:
    """Add `--max-items`, the consent that names how many items may be lost."""
    return add_consent(parser, "--max-items", text, type=whole_number(0, 1 << 62), metavar="N")


def demand_consent(loss: str, flag: str, err: TextIO, *, is_given: bool) -> None:
    """Return if the flag is given or a person agrees, and else raise `CommandFailed`. Call it before any write.

    Args:
        loss: A sentence that says what would be lost, without a full stop.
        flag: What to type, with its value if it has one.
        err: Where the question goes.
        is_given: Whether the user has typed that.
    """
    if is_given:
        return
    if not (err.isatty() and sys.stdin is not None and sys.stdin.isatty()):
        raise CommandFailed(f"{loss}. If that is what you mean, give {flag}")
    tell(err, loss)
    print("Go on? [y/N] ", end="", file=err, flush=True)
    if sys.stdin.readline().strip().lower() not in ("y", "yes"):
        raise CommandFailed("not confirmed")
