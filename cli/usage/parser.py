"""The flags of `quorate usage`."""

import argparse
from typing import Any

from cli.connecting.flags import add_asked
from runtime.settings.flags import typed_only
from services.usage.months import KEPT_MONTHS, parse_month


def add_usage(commands: Any) -> None:
    """Add `quorate usage` to the subcommands."""
    usage = commands.add_parser(
        "usage",
        help="sum a month's units and bytes by table or by tag",
        description="Sum the consumed units, provisioned units and bytes of a month, deleted tables included."
        f" Months are in UTC, and are kept for {KEPT_MONTHS} months. Exits with 4 if some time has no data.",
    )
    usage.set_defaults(run=_usage)
    add_asked(usage)
    month = usage.add_argument(
        "--month",
        type=_month,
        nargs="?",
        metavar="YYYY-MM",
        help="the month to sum (default: the present one)",
    )
    by_tag = usage.add_argument(
        "--by-tag", type=_tag_key, metavar="KEY", help="sum by the values of this tag, not by table"
    )
    as_json = usage.add_argument("--json", action="store_true", help="print JSON, for programs")
    for flag in (month, by_tag, as_json):
        typed_only(flag)


def _month(text: str) -> str:
    try:
        return str(parse_month(text))
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None


def _tag_key(text: str) -> str:
    from catalog.tables.tags import check_tag_key  # slow to import
    from datamodel.errors import ValidationError

    try:
        return check_tag_key(text)
    except ValidationError:
        raise argparse.ArgumentTypeError("no tag can have this key") from None


def _usage(flags: argparse.Namespace) -> int:
    from cli.usage.running import usage  # imports gRPC, which is slow

    return usage(flags)
