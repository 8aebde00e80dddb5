"""The flags of `quorate audit`."""

import argparse
from functools import partial

from cli.base.failures import CommandFailed
from cli.base.times import search_time_flag
from cli.connecting.flags import add_asked
from runtime.settings.flags import FlagParser, typed_only, whole_number


def add_audit(commands: "argparse._SubParsersAction[FlagParser]") -> None:
    """Add `quorate audit` to the subcommands."""
    parser = commands.add_parser(
        "audit",
        help="search the audit trail",
        description="Show the events that match all given filters, the oldest first. Without FILE, search all "
        "routers and admins, or a stopped cluster's --data-dir.",
    )
    parser.set_defaults(run=partial(_run, parser))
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
        "--event",
        metavar="NAME",
        help="an operation, such as Delete* (in quotes)",
    )
    parser.add_argument("--table", metavar="NAME", help="calls that name this table")
    typed_only(parser.add_argument("--key", metavar="KEY", help="an item of --table, as JSON"))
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


def _run(parser: FlagParser, flags: argparse.Namespace) -> int:
    from cli.access.audit import search  # imports gRPC, which is slow
    from cli.client.keys import parse_bare_key

    if flags.key is not None and not flags.table:
        parser.error("--key needs --table")
    try:
        key = {} if flags.key is None else parse_bare_key(flags.key)
    except CommandFailed as error:
        parser.error(str(error))
    return search(flags, {name: str(*value.values()) for name, value in key.items()})
