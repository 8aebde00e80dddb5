"""`quorate switch` on the command line."""

import argparse
import os
import sys
from typing import Any

from cli.base.consent import add_consent
from cli.client.flags import KEYS_EPILOG, PARALLEL_MAX, add_dry_run, add_sides
from cli.copying.settings import add_ignore_late_writes, add_leave_out, add_skip_refused
from runtime.settings.flags import seconds, seconds_or_none, selecting, typed_only, whole_number


def add_switch(commands: Any) -> None:
    """Add `quorate switch` to the subcommands."""
    parser = commands.add_parser(
        "switch",
        help="make the tables that `quorate copy --follow` fills the written ones, and follow back",
        description="Have the writers stopped, wait for their last change, compare what changed last, send the"
        " clients to the target, and follow in the other direction. Exit code 0: switched. 1: not switched."
        " 3: switched, but not finished. 4: it cannot tell. Running it again is always safe.",
        epilog=KEYS_EPILOG,
    )
    parser.set_defaults(run=lambda flags: _switch(parser, flags))
    parser.add_argument(
        "tables",
        metavar="TABLE[=NEW_NAME]",
        nargs="*",
        help="the tables, which are switched all or none (default: all of the source)",
    )
    add_sides(parser)
    stopping = parser.add_mutually_exclusive_group()
    add_consent(stopping, "--writers-stopped", "do not ask: the writers are stopped already")
    for group, flag, text in (
        (stopping, "--stop-writers", "do not ask: this shell command stops the writers"),
        (parser, "--move-clients", "the shell command that starts all clients at the target"),
        (parser, "--resume-writers", "the shell command that is run if the switch is given up"),
    ):
        selecting(group.add_argument(flag, metavar="COMMAND", default="", help=text))
    for flag, kind, default, text in (
        ("--timeout", seconds, 30, "give up when stopped writers have waited this long"),
        ("--quiet-for", seconds_or_none, 1, "how long no write may arrive before the last check"),
        ("--watch", seconds_or_none, 10, "how long the source is watched before following back"),
    ):
        parser.add_argument(
            flag, type=kind, default=default, metavar="SECONDS", help=f"{text} (default: {default})"
        )
    parser.add_argument(
        "--compare-all",
        action="store_true",
        help="compare whole tables while the writers wait, not only the keys that changed last",
    )
    typed_only(
        parser.add_argument(
            "--compare-first",
            choices=("sample", "all"),
            help="what is compared while the writers still run (default: all)",
        )
    )
    add_consent(
        parser,
        "--ignore-unanswered",
        "do not wait out the follower's writes that had no answer; one that arrives late can undo a client's write",
    )
    add_consent(
        parser,
        "--abandon-changes",
        "the source is down: go back to the target without it, and lose the writes that were not followed back",
    )
    add_ignore_late_writes(parser)
    add_skip_refused(parser)
    add_leave_out(parser)
    add_dry_run(parser, "only check both sides, and compare as --compare-first says")
    typed_only(
        parser.add_argument(
            "--json",
            action="store_true",
            help="end with JSON, for programs; the text goes to stderr",
        )
    )
    way_back = parser.add_mutually_exclusive_group()
    way_back.add_argument(
        "--no-follow",
        action="store_true",
        help="end after the switch, and leave following back to `quorate copy --follow`",
    )
    add_consent(way_back, "--one-way", "prepare no way back, and write nothing to the source")
    way_back.add_argument(
        "--metrics",
        metavar="[HOST:]PORT",
        default="",
        help="serve Prometheus metrics there while following back (default host: 127.0.0.1)",
    )
    for flag, most, default, text in (
        ("--parallel", PARALLEL_MAX, 8, "the number of requests at a time, for each table"),
        ("--empty-pages", 10_000, 20, "as for `quorate copy --follow`"),
    ):
        parser.add_argument(
            flag,
            type=whole_number(1, most),
            default=default,
            metavar="N",
            help=f"{text} (default: {default})",
        )


def _switch(parser: argparse.ArgumentParser, flags: argparse.Namespace) -> int:
    if flags.quiet_for >= flags.timeout:
        parser.error("--timeout must be longer than --quiet-for")
    if flags.abandon_changes and not flags.tables:
        parser.error("--abandon-changes needs the tables' names, since the source is not asked")
    # The other commands start faster without this import.
    from cli.copying.switching.running import run_switch

    return run_switch(flags, os.environ, sys.stdin, sys.stdout, sys.stderr)
