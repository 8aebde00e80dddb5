"""`quorate compare` on the command line."""

import argparse
import os
import sys
from typing import Any

from cli.base.consent import add_consent, add_max_items
from cli.client.flags import KEYS_EPILOG, PARALLEL_MAX, add_dry_run, add_sides
from runtime.settings.flags import seconds_or_none, whole_number


def add_compare(commands: Any) -> None:
    """Add `quorate compare` to the subcommands."""
    parser = commands.add_parser(
        "compare",
        help="check that tables on two endpoints hold the same items, and repair the target",
        description="Compare the items of tables through DynamoDB's API, also while they are written, and name the"
        " keys that differ. Exit code 0: equal. 1: different. 3: it could not be told. 4: a sample is equal.",
        epilog=KEYS_EPILOG,
    )
    parser.set_defaults(run=_compare)
    parser.add_argument(
        "tables",
        metavar="TABLE[=OTHER]",
        nargs="*",
        help="the tables to compare, with their names at the target if those differ (default: all of the source)",
    )
    add_sides(parser)
    parser.add_argument(
        "--sample",
        type=whole_number(1, 10**9),
        metavar="ITEMS",
        help="compare only about this many items of each side, chosen at random",
    )
    add_consent(
        parser, "--repair", "write and delete items of the target that differ from the source's"
    )
    add_max_items(
        parser, "let --repair overwrite and delete if at most N items of each table differ"
    )
    add_consent(
        parser,
        "--yes",
        "let --repair delete any number of items from a table that a follower fills",
    )
    add_dry_run(parser, "only name the items that --repair would write or delete")
    parser.add_argument(
        "--lag",
        type=seconds_or_none,
        metavar="SECONDS",
        help="how long a write takes to reach the target; 0 if nobody writes (default: the follower's lag, else 5)",
    )
    parser.add_argument(
        "--parallel",
        type=whole_number(1, PARALLEL_MAX),
        default=8,
        metavar="N",
        help="the number of requests that run at a time on each side (default: 8)",
    )
    parser.add_argument(
        "--rate",
        type=whole_number(1, 10**9),
        metavar="ITEMS",
        help="the most items that are read in a second on each side (default: no limit)",
    )
    parser.add_argument(
        "--read-units",
        type=whole_number(1, 10**9),
        metavar="N",
        help="the most read units that are used in a second on each side (default: a quarter of the table's"
        " capacity, or 1500 on demand)",
    )
    parser.add_argument("--json", action="store_true", help="print JSON, for programs")


def _compare(flags: argparse.Namespace) -> int:
    # The other commands start faster without this import.
    from cli.copying.comparing.running import run_compare

    return run_compare(flags, os.environ, sys.stdout, sys.stderr)
