"""The flags of `quorate parquet` and `quorate sql`."""

import argparse
import os
import sys
from functools import partial
from pathlib import Path
from typing import Any

from cli.backups.parser import add_time
from cli.base.consent import add_consent
from cli.connecting.flags import add_asked
from runtime.settings.flags import FlagParser


def add_parquet(commands: Any) -> None:
    """Add `quorate parquet` to the subcommands."""
    parser = commands.add_parser(
        "parquet",
        help="write a table or an export as Parquet, with plain columns",
        description="Write a table as it was at one moment into a new folder of Parquet files. The items come from"
        " the archive of point-in-time recovery, or from an export. Types come from all items, and no number is"
        " rounded. It needs the extra quorate[sql].",
    )
    parser.add_argument(
        "table", metavar="TABLE", nargs="?", help="may be left out if the exports are of one table"
    )
    parser.add_argument(
        "--out",
        type=Path,
        required=True,
        metavar="DIR",
        help="the new folder, which appears when it is complete",
    )
    parser.add_argument(
        "--split-by",
        metavar="ATTRIBUTE",
        help="write a folder with columns of its own for each value of this attribute",
    )
    add_consent(
        parser,
        "--numbers-as-text",
        "also write attributes whose numbers fit no decimal or are mixed with other types, as text or JSON;"
        " readers do not sort or compare those by value",
    )
    _add_source(parser, "parquet")


def add_sql(commands: Any) -> None:
    """Add `quorate sql` to the subcommands."""
    parser = commands.add_parser(
        "sql",
        help="run SQL on tables as they were at one moment",
        description="Run a query with DuckDB in this process. Its tables are read whole, all at one moment, from"
        " the archive of point-in-time recovery; or from exports. Storage nodes read no items. It needs the extra"
        " quorate[sql].",
    )
    parser.add_argument("query", metavar="QUERY", help="one SELECT, or - to read it from stdin")
    parser.add_argument(
        "--table",
        dest="tables",
        action="append",
        default=[],
        metavar="TABLE[=NAME]",
        help="also read this table, as NAME; needed with PIVOT and CREATE, whose tables are not found; repeatable",
    )
    formats = parser.add_mutually_exclusive_group()
    formats.add_argument("--csv", action="store_true", help="print CSV, for spreadsheets")
    formats.add_argument("--json", action="store_true", help="print JSON, for programs")
    add_consent(
        parser,
        "--spill-to",
        "put what does not fit into memory below this folder, unencrypted, until the command ends",
        type=Path,
        metavar="DIR",
    )
    _add_source(parser, "sql")


def _add_source(parser: FlagParser, action: str) -> None:
    parser.set_defaults(run=partial(_run, parser), action=action)
    add_time(parser)
    parser.add_argument(
        "--from-export",
        dest="places",
        action="append",
        default=[],
        metavar="PLACE",
        help="instead of a cluster: a folder or s3://BUCKET/PREFIX with a full export and any later incremental"
        " ones, or the folder of one; repeatable",
    )
    add_consent(
        parser,
        "--unfiltered",
        "the exports were taken without a filter or projection, which their files may not show",
    )
    parser.add_argument("--from-region", metavar="NAME", help="the region of that bucket")
    parser.add_argument(
        "--from-profile",
        metavar="NAME",
        help="the profile in ~/.aws/config or ~/.aws/credentials that signs for that bucket",
    )
    add_asked(parser)


def _run(parser: FlagParser, flags: argparse.Namespace) -> int:
    if flags.places and flags.time:
        parser.error("an export has its own time: leave out --time")
    if not flags.places and (flags.from_region or flags.from_profile or flags.unfiltered):
        parser.error("--from-region, --from-profile and --unfiltered need --from-export")
    if flags.action == "parquet" and not (flags.table or flags.places):
        parser.error("name a TABLE, or give --from-export")
    if "" in (*flags.places, getattr(flags, "split_by", None)):
        parser.error("--from-export and --split-by cannot be empty")
    from cli.analytics.running import run  # imports gRPC, which is slow

    return run(flags, os.environ, sys.stdout, sys.stderr)
