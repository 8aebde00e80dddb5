"""The flags of `quorate advise`."""

import argparse
from pathlib import Path
from typing import Any

from cli.connecting.flags import add_asked
from runtime.settings.flags import whole_number, with_units


def add_advise(commands: Any) -> None:
    """Add `quorate advise` to the subcommands."""
    advise = commands.add_parser(
        "advise",
        help="show what tables would cost on AWS, and what needs attention here",
        description="Price the traffic of the last days as AWS would, under each plan. Show the headroom of nodes,"
        " unused tables and indexes, large items and throttles, each with a command. It changes nothing.",
    )
    advise.set_defaults(run=_advise)
    advise.add_argument(
        "table", metavar="TABLE", nargs="?", default="", help="advise only on this table"
    )
    add_asked(advise)
    advise.add_argument(
        "--days",
        type=with_units("days", whole_number(1, 35)),
        default=7,
        metavar="N",
        help="the number of past days to consider (default: 7)",
    )
    advise.add_argument(
        "--prices", type=Path, metavar="FILE", help="a price list instead of the one that ships"
    )
    advise.add_argument(
        "--show-prices", action="store_true", help="print the list that ships, to make your own"
    )
    advise.add_argument(
        "--endpoint-url",
        default="",
        metavar="URL",
        help="where clients connect, for the advised commands (default: that of --data-dir)",
    )
    advise.add_argument(
        "--after", default="", metavar="PLACE", help="go on where an earlier run has stopped"
    )
    advise.add_argument(
        "--all", action="store_true", help="never stop early, however long it takes"
    )
    advise.add_argument("--json", action="store_true", help="print JSON, for programs")


def _advise(flags: argparse.Namespace) -> int:
    from cli.advice.running import advise  # imports gRPC, which is slow

    return advise(flags)
