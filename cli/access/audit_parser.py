"""The flags of `quorate audit`."""

import argparse

from cli.base.times import search_time_flag
from cli.connecting.flags import add_asked
from runtime.settings.flags import FlagParser, whole_number


def add_audit(commands: "argparse._SubParsersAction[FlagParser]") -> None:
    """Add `quorate audit` to the subcommands."""
    parser = commands.add_parser(
        "audit",
        help="search the audit trail",
        description="Show the events that match all given filters, the oldest first. Without FILE, search the "
        "trail of the cluster on --data-dir, or the table that the admin writes to.",
    )
    parser.set_defaults(run=_run)
    parser.add_argument(
        "files",
        nargs="*",
        metavar="FILE",
        help="a trail, with its rotated files; - for standard input",
    )
    add_asked(parser)
    parser.add_argument(
        "--since",
        type=search_time_flag,
        metavar="TIME",
        help="only events from this time on, such as 15m, 2h, 7d or 2026-12-24T18:00 (UTC)",
    )
    parser.add_argument(
        "--until", type=search_time_flag, metavar="TIME", help="only events before this time"
    )
    parser.add_argument(
        "--user", metavar="WHO", help="a user, role, session, source identity, ARN or access key id"
    )
    parser.add_argument(
        "--event", metavar="NAME", help="an operation, such as DeleteTable or Delete* (in quotes)"
    )
    parser.add_argument("--table", metavar="NAME", help="calls that name this table")
    parser.add_argument(
        "--contains", metavar="TEXT", help="anywhere in the event: a key, an address, a request id"
    )
    parser.add_argument(
        "--refused", action="store_true", help="calls that were refused, or would have been"
    )
    parser.add_argument("--changes", action="store_true", help="leave out reads")
    parser.add_argument(
        "--last", type=whole_number(1, 100_000), metavar="N", help="only the newest N matches"
    )
    parser.add_argument("--json", action="store_true", help="whole events, one a line")


def _run(flags: argparse.Namespace) -> int:
    from cli.access.audit import search  # imports gRPC, which is slow

    return search(flags)
