"""`quorate copy` on the command line."""

import argparse
import os
import sys
from typing import Any

from cli.base.consent import add_consent
from cli.base.times import time_flag
from cli.client.flags import (
    KEYS_EPILOG,
    PARALLEL_MAX,
    add_dry_run,
    add_placeholders,
    add_sides,
    add_transform,
    add_write_to_follower,
)
from cli.copying.settings import add_ignore_late_writes, add_leave_out, add_skip_refused
from runtime.settings.flags import selecting, typed_only, whole_number, whole_seconds

_NUMBERS = (
    (
        "--read-units",
        "N",
        1,
        10**9,
        "the most read units taken from the source in a second (default: no limit; for the scan of --follow, a"
        " quarter of its capacity, or 1500 on demand)",
    ),
    ("--overlap", "SECONDS", 0, 43_200, "replay from this long before the load (default: 300)"),
    (
        "--empty-pages",
        "N",
        1,
        10_000,
        "how many empty pages in a row show that a shard is read to its end (default: 20)",
    ),
    (
        "--lease",
        "SECONDS",
        1,
        3600,
        "how long a follower may be silent before another takes its place (default: 20)",
    ),
    (
        "--stream-retention",
        "SECONDS",
        600,
        10**8,
        "how long the source's stream keeps records (default: 86400, as on AWS)",
    ),
)
"""The flags of `--follow` that take a number: name, placeholder, bounds and help."""


def add_copy(commands: Any) -> None:
    """Add `quorate copy` to the subcommands."""
    parser = commands.add_parser(
        "copy",
        help="copy tables between Quorate, AWS, DynamoDB Local and LocalStack",
        description="Copy tables with their items, indexes, settings and protections through DynamoDB's API,"
        " or apply incremental exports to a table. Exit code 0: everything arrived. 4: all but what it names. With"
        " --follow, the copy is kept current from the source's stream until `quorate switch` ends it.",
        epilog=KEYS_EPILOG,
    )
    parser.set_defaults(run=lambda flags: _copy(parser, flags))
    parser.add_argument(
        "tables",
        metavar="TABLE[=NEW_NAME]",
        nargs="*",
        help="the tables to copy (default: all of the source)",
    )
    add_sides(parser, needs_source=False)
    selecting(
        parser.add_argument(
            "--from-export",
            metavar="PLACE",
            help="instead: a folder or s3://BUCKET/PREFIX with incremental exports, or the folder of one;"
            " with --follow: a full export and any later ones, to load instead of a scan",
        )
    )
    add_consent(
        parser,
        "--unfiltered",
        "the exports were taken without a filter or projection; it counts where no service tells",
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
    add_consent(
        parser, "--into-existing", "write into a table that is there, over items with the same keys"
    )
    add_consent(
        parser,
        "--rebuild-indexes",
        "let a table that may be in use do without an index for a while, if that leaves out old items",
    )
    add_write_to_follower(parser)
    for flag, text in (
        ("--on-demand", "create tables without provisioned throughput, whatever the source has"),
        ("--no-items", "copy only definitions and settings"),
    ):
        parser.add_argument(flag, action="store_true", help=text)
    add_consent(
        parser, "--no-count", "do not compare both tables at the end, which reads them once more"
    )
    add_leave_out(parser)
    typed_only(
        parser.add_argument(
            "--kms-key",
            default="",
            metavar="KEY",
            help="the id, ARN or alias of a KMS key at the target, for tables that have none there yet",
        )
    )
    add_dry_run(parser, "only check both sides, and say what would be written")
    typed_only(
        parser.add_argument(
            "--json",
            action="store_true",
            help="end with JSON, for programs; the text goes to stderr",
        )
    )
    _add_reshaping(parser)
    _add_following(parser)


def _add_reshaping(parser: argparse.ArgumentParser) -> None:
    group = parser.add_argument_group("filtering and transforming")
    add_transform(group, "to leave it out")
    selecting(
        group.add_argument(
            "--filter-expression", metavar="TEXT", help="copy only the items that match"
        )
    )
    add_placeholders(group)
    for flag in group._group_actions:  # their variables belong to `quorate items`
        typed_only(flag)
    add_consent(
        group,
        "--replace",
        "refresh an empty table or an earlier copy of this source, and delete all its other items; its indexes may"
        " be built again",
    )
    add_consent(
        group,
        "--overwrite",
        "write into the table with this TableId, although it has items and is not a copy of this source; can be"
        " repeated",
        action="append",
        default=[],
        metavar="TABLE_ID",
    )


def _check_reshaping(parser: argparse.ArgumentParser, flags: argparse.Namespace) -> None:
    if flags.filter_expression is None and (flags.names or flags.values):
        parser.error("the names and values of an expression need --filter-expression")
    if flags.overwrite and not (flags.replace or flags.transform or flags.into_existing):
        parser.error("--overwrite needs --into-existing, --replace or --transform")
    if flags.replace and flags.no_count:
        parser.error("--replace finds the other items by the comparison: leave out --no-count")
    for flag in ("--transform", "--filter-expression", "--replace"):
        if getattr(flags, flag[2:].replace("-", "_")) not in (None, False):
            for other in ("--follow", "--from-export", "--no-items"):
                if getattr(flags, other[2:].replace("-", "_")):
                    parser.error(f"{flag} does not work with {other}")


def _add_following(parser: argparse.ArgumentParser) -> None:
    group = parser.add_argument_group("following")
    for flag, text in (
        ("--follow", "load, then apply the source's stream; the same command resumes after a stop"),
        ("--enable-stream", "switch on the source's stream if it has none"),
        ("--plan", "only check both sides, and say what the run would read and cost"),
    ):
        group.add_argument(flag, action="store_true", help=text)
    add_consent(
        group,
        "--forget",
        "only remove the stored positions, or with --from-export alone the note of applied exports, so that the"
        " next run starts over",
    )
    group.add_argument(
        "--since",
        type=time_flag,
        metavar="TIME",
        help="load nothing: both tables were equal at this time, such as 2026-12-24T18:00:00Z or '10m ago'",
    )
    add_consent(
        group,
        "--without-older-items",
        "let --since follow into an empty table, which then lacks all older items",
    )
    add_ignore_late_writes(group)
    add_skip_refused(group)
    group.add_argument(
        "--metrics",
        metavar="[HOST:]PORT",
        help="serve Prometheus metrics there (default host: 127.0.0.1)",
    )
    for flag, metavar, low, high, text in _NUMBERS:
        kind = whole_seconds if metavar == "SECONDS" else whole_number
        group.add_argument(flag, type=kind(low, high), metavar=metavar, help=text)


def _check_following(parser: argparse.ArgumentParser, flags: argparse.Namespace) -> None:
    if not flags.source:
        parser.error("--follow needs --from, whose stream it reads")
    if flags.no_items:
        parser.error("--follow copies items: leave out --no-items")
    if flags.from_export and flags.since is not None:
        parser.error("--since loads nothing: leave out --from-export")


def _check_once(parser: argparse.ArgumentParser, flags: argparse.Namespace) -> None:
    if bool(flags.source) == bool(flags.from_export):
        parser.error("give either --from or --from-export")
    if flags.from_export and len(flags.tables) > 1:
        parser.error("--from-export fills one table")
    if flags.from_export and (flags.no_items or flags.on_demand or flags.kms_key):
        parser.error("--from-export only writes items, into a table that is there")
    numbers = (flag for flag, *_ in _NUMBERS if flag != "--read-units" or flags.from_export)
    for flag in (
        "--enable-stream",
        "--plan",
        "--since",
        "--ignore-late-writes",
        "--skip-refused",
        "--metrics",
        *numbers,
    ):
        value = getattr(flags, flag[2:].replace("-", "_"))
        if value is not None and value is not False:
            parser.error(f"{flag} needs --follow")


def _copy(parser: argparse.ArgumentParser, flags: argparse.Namespace) -> int:
    if flags.unfiltered and not flags.from_export:
        parser.error("--unfiltered needs --from-export")
    if flags.kms_key and "encryption" in flags.leave_out:
        parser.error("give either --kms-key or --leave-out encryption")
    if (flags.plan or flags.dry_run) and flags.forget:
        parser.error("give either --plan or --forget")
    if flags.forget and not (flags.follow or flags.from_export):
        parser.error("--forget needs --follow or --from-export")
    _check_reshaping(parser, flags)
    if flags.follow:
        _check_following(parser, flags)
    else:
        _check_once(parser, flags)
    from cli.copying.running import run_copy  # the other commands start faster without

    return run_copy(flags, os.environ, sys.stdout, sys.stderr)
