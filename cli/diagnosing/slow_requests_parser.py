"""The flags of `quorate slow-requests`."""

import argparse
from typing import Any

from cli.base.times import search_time_flag
from cli.connecting.flags import add_asked
from runtime.inspection.slow_requests import LIMIT_MAX
from runtime.settings.flags import whole_number, with_units


def add_slow_requests(commands: Any) -> None:
    """Add `quorate slow-requests` to the subcommands."""
    parser = commands.add_parser(
        "slow-requests",
        help="show the requests that took long, and where their time went",
        description="Show the newest slow requests of all routers, the oldest of them first. A request is slow "
        "if it took a router's --slow-request-ms or more. The exit code is 1 if a router could not be asked.",
    )
    parser.set_defaults(run=_run)
    parser.add_argument(
        "table", metavar="TABLE", nargs="?", default="", help="only requests that name this table"
    )
    add_asked(parser)
    parser.add_argument(
        "--since",
        type=search_time_flag,
        metavar="TIME",
        help="only requests answered from this time on, such as 15m, 2h or 2026-12-24T18:00 (UTC)",
    )
    parser.add_argument(
        "--until",
        type=search_time_flag,
        metavar="TIME",
        help="only requests answered before this time",
    )
    parser.add_argument(
        "--min-ms",
        type=with_units("ms", whole_number(0, 3_600_000)),
        metavar="MS",
        help="only requests that took this long or longer",
    )
    parser.add_argument(
        "--request-id",
        default="",
        metavar="ID",
        help="only the request with this id, and its waits",
    )
    parser.add_argument(
        "--last",
        type=whole_number(1, LIMIT_MAX),
        default=20,
        metavar="N",
        help=f"the number of requests to show, at most {LIMIT_MAX} (default: 20)",
    )
    parser.add_argument(
        "--waits", action="store_true", help="show the attempts and other waits of each request"
    )
    parser.add_argument("--json", action="store_true", help="print JSON, for programs")


def _run(flags: argparse.Namespace) -> int:
    from cli.diagnosing.slow_requests import show  # imports gRPC, which is slow

    return show(flags)
