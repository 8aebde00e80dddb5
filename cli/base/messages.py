"""What commands tell their user beside their result: where they write, and why they fail."""

import argparse
import json
from collections.abc import Iterable
from contextlib import suppress
from typing import TextIO

from cli.base.escaping import printable
from cli.base.signals import EXIT_INTERRUPTED


def tell(err: TextIO, text: str) -> None:
    """Write one line. A terminal that has gone must not keep a command from ending in good order."""
    with suppress(OSError):
        print(printable(f"quorate: {text}"), file=err, flush=True)


def announce(
    flags: argparse.Namespace, place: str, signer: str, variables: Iterable[str], err: TextIO
) -> None:
    """Say where a command writes, as whom, and which variables count: these, and those that stand for flags."""
    names = sorted({*variables, *vars(flags).get("variables", ())})
    decided = f"; variables: {', '.join(names)}" if names else ""
    tell(err, f"writing to {place} as {signer}{decided}")


def report_failure(
    error: BaseException, flags: argparse.Namespace, out: TextIO, err: TextIO
) -> int:
    """Say why a command has ended without a result, also for `--json`, and return the usual exit code."""
    is_interrupted = isinstance(error, KeyboardInterrupt)
    tell(err, reason := "interrupted" if is_interrupted else str(error))
    if vars(flags).get("json"):
        print(json.dumps({"failure": reason}), file=out)
    return EXIT_INTERRUPTED if is_interrupted else 1
