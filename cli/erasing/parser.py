"""The flags of `quorate erase`. `running.py` runs it."""

import argparse
import sys
from typing import Final

from cli.base.consent import add_consent, add_max_items
from cli.base.failures import CommandFailed
from cli.connecting.flags import add_asked, changes_cluster
from cli.operating.parser import Commands, run_at_admin
from runtime.settings.flags import seconds, typed_only

TIMEOUT_S: Final = 3600.0


def add_erase(commands: Commands) -> None:
    """Add `quorate erase` to the subcommands."""
    parser = commands.add_parser(
        "erase",
        help="delete a customer's items for good, also from restores and rewinds",
        description="Count the items with some partition keys. Then delete them in every region, and keep them "
        "out of whatever reads the past. List each place that still holds them. Exit code 0: the table is proven "
        "free of them everywhere, and no related table can bring them back. 4: it is free here, and the report "
        "names the rest.",
    )
    parser.add_argument(
        "table", metavar="TABLE", help="the name or TableId of a table, or of a deleted one"
    )
    flags = (
        parser.add_argument(
            "--partition-key",
            action="append",
            default=[],
            metavar="KEY",
            help="erase the items with this partition key, in base64 if it is binary; may be repeated",
        ),
        parser.add_argument(
            "--partition-key-prefix",
            action="append",
            default=[],
            metavar="PREFIX",
            help="erase the items whose partition key begins with this; may be repeated",
        ),
        parser.add_argument(
            "--report",
            nargs="?",
            const="",
            metavar="ID",
            help="erase nothing: count and report on this erasure, or on all of the table's",
        ),
        parser.add_argument(
            "--timeout",
            type=seconds,
            default=TIMEOUT_S,
            metavar="SECONDS",
            help="report after this long at the latest; the erasure goes on (default: 3600)",
        ),
        parser.add_argument(
            "--dry-run",
            action="store_true",
            help="only count; exit code 3 if there is something to erase",
        ),
        parser.add_argument(
            "--rewrite-now",
            action="store_true",
            help="have this region's disks rewrite the table's files at once, not within a day, and wait for that",
        ),
        parser.add_argument("--json", action="store_true", help="print JSON, for programs"),
    )
    for flag in flags:
        typed_only(flag)
    add_max_items(parser, "erase the items if at most N match; no restore brings them back")
    add_consent(parser, "--yes", "the same as --max-items 0, unless that flag is given")
    add_consent(
        parser,
        "--allow-broad-prefix",
        "accept a prefix that may end inside a word or number of a key, or matches the whole table",
    )
    add_consent(
        parser,
        "--allow-no-match",
        "accept a key or prefix without items here, to erase it from backups and other regions",
    )
    add_consent(
        parser,
        "--ancestor",
        "also erase from the backups of a table that this one was restored from, up to the restored moment; may be"
        " repeated",
        action="append",
        default=[],
        metavar="TABLE_ID",
    )
    add_asked(parser)
    changes_cluster(parser, lambda given: given.report is None and not given.dry_run)
    parser.set_defaults(run=_run)


def _run(flags: argparse.Namespace) -> int:
    from cli.erasing.running import erase  # imports gRPC, which is slow

    if (flags.report is None) != bool(flags.partition_key or flags.partition_key_prefix):
        raise CommandFailed("give --partition-key or --partition-key-prefix, or else --report")
    if flags.report is not None and (flags.dry_run or flags.rewrite_now):
        raise CommandFailed("--report changes nothing, so it takes no --dry-run or --rewrite-now")
    if flags.report is not None and flags.ancestor:
        raise CommandFailed(
            "--ancestor needs a new erasure: give the keys again, instead of --report"
        )
    return run_at_admin(flags, lambda admin: erase(admin, flags, sys.stdout, sys.stderr))
