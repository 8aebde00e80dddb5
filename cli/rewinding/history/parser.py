"""`quorate history` on the command line."""

import argparse
import os
import sys
import time
from typing import Any

from cli.base.consent import add_consent
from cli.client.flags import add_dry_run, add_endpoint, add_write_to_follower
from cli.connecting.flags import add_asked
from runtime.settings.flags import whole_number


def add_history(commands: Any) -> None:
    """Add `quorate history` to the subcommands."""
    parser = commands.add_parser(
        "history",
        help="list the versions of an item, or put one of them back",
        description="List every version of an item in the table's recovery period, the newest first, with what"
        " differs from the one before. The table needs point-in-time recovery.",
        epilog="A TIME is written 2026-12-24T18:00:00Z, as Unix seconds, or as an age such as '10m ago'."
        " Exit code 0: done. 1: it failed. 3: the list lacks the latest writes, or the item was written meanwhile"
        " and is left alone.",
    )
    parser.set_defaults(run=_history)
    parser.add_argument("table", metavar="TABLE", help="the table's name")
    parser.add_argument(
        "key",
        metavar="KEY",
        help='the item\'s key as JSON: {"pk": "a", "sk": 1}, or with types as in the AWS CLI',
    )
    parser.add_argument(
        "--since", metavar="TIME", help="end the list with the item as it was at this time"
    )
    parser.add_argument(
        "--limit", type=whole_number(1, 10**9), metavar="N", help="list at most this many versions"
    )
    parser.add_argument("--full", action="store_true", help="do not cut long values short")
    add_consent(
        parser,
        "--put-back",
        "instead of the list: make the item as it was at this time, or delete it if it was absent",
        metavar="TIME",
    )
    add_write_to_follower(parser)
    parser.add_argument("--json", action="store_true", help="print JSON, for programs")
    add_dry_run(parser, "only show what --put-back would change")
    add_endpoint(parser)
    add_asked(parser)


def _history(flags: argparse.Namespace) -> int:
    # The other commands start faster without this import.
    from cli.rewinding.history.running import run_history

    now_ms = int(time.time() * 1000)  # noqa: TID251 - the root of this command
    return run_history(flags, os.environ, sys.stdout, sys.stderr, now_ms)
