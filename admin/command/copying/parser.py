"""`quorate copy` on the command line."""

import argparse
import os
import sys
import time
from typing import Any

from admin.command.copying.sides import KEYS_EPILOG, add_sides
from runtime.settings.flags import whole_number

PARALLEL_MAX = 64


def add_copy(commands: Any) -> None:
    """Add `quorate copy` to the subcommands."""
    parser = commands.add_parser(
        "copy",
        help="copy tables between Quorate, AWS, DynamoDB Local and LocalStack",
        description="Copy tables with indexes, time to live, stream setting, tags and items through DynamoDB's API,"
        " or apply incremental exports to a table. Exit code 0: everything arrived.",
        epilog=KEYS_EPILOG,
    )
    parser.set_defaults(run=lambda flags: _copy(parser, flags), now=time.monotonic)  # noqa: TID251 - the root of this command
    parser.add_argument(
        "tables",
        metavar="TABLE[=NEW_NAME]",
        nargs="*",
        help="the tables to copy (default: all of the source)",
    )
    add_sides(parser, needs_source=False)
    parser.add_argument(
        "--from-export",
        metavar="PLACE",
        help="instead: a folder or s3://BUCKET/PREFIX with incremental exports, or the folder of one",
    )
    parser.add_argument(
        "--parallel",
        type=whole_number(1, PARALLEL_MAX),
        default=8,
        metavar="N",
        help="the number of scans, and of writes, that run at a time (default: 8)",
    )
    parser.add_argument(
        "--rate",
        type=whole_number(1, 10**9),
        metavar="ITEMS",
        help="the most items that are written in a second (default: no limit)",
    )
    for flag, text in (
        ("--into-existing", "write into a table that is there, over items with the same keys"),
        ("--on-demand", "create tables without provisioned throughput, whatever the source has"),
        ("--no-items", "copy only definitions and settings"),
        ("--no-count", "do not count both tables at the end, which reads them once more"),
    ):
        parser.add_argument(flag, action="store_true", help=text)


def _copy(parser: argparse.ArgumentParser, flags: argparse.Namespace) -> int:
    if bool(flags.source) == bool(flags.from_export):
        parser.error("give either --from or --from-export")
    if flags.from_export and len(flags.tables) > 1:
        parser.error("--from-export fills one table")
    if flags.from_export and (flags.no_items or flags.on_demand):
        parser.error("--from-export only writes items, into a table that is there")
    from admin.command.copying.running import run_copy  # the other commands start faster without

    return run_copy(flags, os.environ, sys.stdout, sys.stderr)
