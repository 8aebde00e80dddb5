"""`quorate rewind` on the command line."""

import argparse
import os
import sys
from pathlib import Path
from typing import Any, Final

from cli.base.consent import add_consent
from cli.client.flags import add_dry_run, add_endpoint, add_pace, add_write_to_follower
from cli.connecting.flags import add_asked
from runtime.settings.flags import selecting, typed_only

PARALLEL: Final = 32
"""Each request writes one item. This many reach the default pace even if a write takes 30 ms."""


def add_rewind(commands: Any) -> None:
    """Add `quorate rewind` to the subcommands."""
    parser = commands.add_parser(
        "rewind",
        help="put a live table, some of its items or one attribute back as it was at a time",
        description="Undo all writes since a time, by ordinary conditional writes. The table needs point-in-time"
        " recovery. Without --yes, only show what would be done. An item that is written after the start is left"
        " alone, also when the same command is run again to go on.",
        epilog="Exit code 0: all items are as they were, or would be. 1: it failed; run it again to go on. 3: some"
        " items are not put back, and the report names them.",
    )
    parser.set_defaults(run=_rewind)
    parser.add_argument("table", metavar="TABLE", help="the table's name")
    parser.add_argument(
        "--to",
        "--time",
        required=True,
        metavar="TIME",
        help="the time to go back to: 2026-12-24T18:00:00Z, Unix seconds, or an age such as '10m ago'",
    )
    parser.add_argument(
        "--until",
        metavar="TIME",
        help="leave items alone that were written after this time (default: the start of the rewind)",
    )
    selecting(
        parser.add_argument(
            "--partition-key",
            dest="partition_keys",
            action="append",
            default=[],
            metavar="VALUE",
            help="rewind only the items with this partition key; may be repeated. Binary keys are base64",
        )
    )
    selecting(
        parser.add_argument(
            "--partition-keys-from",
            type=Path,
            metavar="FILE",
            help="rewind only the items with the partition keys in this file, one on each line, or as"
            " `quorate sql --json` prints them",
        )
    )
    selecting(
        typed_only(
            parser.add_argument(
                "--keys-from",
                type=Path,
                metavar="FILE",
                help="rewind only the items with the keys in this file: CSV with a header, or `quorate sql --json`",
            )
        )
    )
    selecting(
        typed_only(
            parser.add_argument(
                "--attribute",
                metavar="NAME",
                help="put back only this top-level attribute, and neither create nor delete items",
            )
        )
    )
    add_consent(
        parser,
        "--undo",
        "if the attribute has changed several times up to --until, undo the last change or all (default: none)",
        choices=("last", "all"),
    )
    add_consent(parser, "--yes", "write; without it, nothing is changed")
    add_write_to_follower(parser)
    add_dry_run(parser, "only show what would be done, also with --yes")
    add_consent(
        parser,
        "--restart",
        "start anew instead of going on, and so also undo what was written since the first start",
    )
    parser.add_argument("--json", action="store_true", help="print JSON, for programs")
    add_pace(parser, PARALLEL)
    add_endpoint(parser)
    add_asked(parser)


def _rewind(flags: argparse.Namespace) -> int:
    # The other commands start faster without this import.
    from cli.rewinding.running import run_rewind

    return run_rewind(flags, os.environ, sys.stdout, sys.stderr)
