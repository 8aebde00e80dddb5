"""The flags of `quorate erase`. `running.py` runs it."""

import argparse
import sys
from typing import Final

from cli.base.consent import add_consent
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
        description="Delete all items with some partition keys, in every region, and keep them out of whatever "
        "reads the past. Then list each place that still holds them. Exit code 0: the table is proven free of them "
        "everywhere, and this region's disks are rewritten. 4: it is free here, and the rest goes on.",
    )
    parser.add_argument("table", metavar="TABLE", help="the table's name")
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
        parser.add_argument("--json", action="store_true", help="print JSON, for programs"),
    )
    for flag in flags:
        typed_only(flag)
    add_consent(parser, "--yes", "erase the items, which no restore or rewind brings back")
    add_asked(parser)
    changes_cluster(parser, lambda given: given.report is None)
    parser.set_defaults(run=_run)


def _run(flags: argparse.Namespace) -> int:
    from cli.erasing.running import erase  # imports gRPC, which is slow

    if (flags.report is None) != bool(flags.partition_key or flags.partition_key_prefix):
        raise CommandFailed("give --partition-key or --partition-key-prefix, or else --report")
    return run_at_admin(flags, lambda admin: erase(admin, flags, sys.stdout, sys.stderr))
