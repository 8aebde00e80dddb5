"""`quorate items` on the command line."""

import argparse
import os
import re
import sys
from functools import partial
from typing import Any, Final

from cli.base.consent import add_consent, add_max_items
from cli.client.flags import (
    add_dry_run,
    add_endpoint,
    add_pace,
    add_parallel,
    add_placeholders,
    add_transform,
    add_write_to_follower,
)
from runtime.settings.flags import selecting, whole_number

_EXIT_CODES: Final = (
    " Without --yes it only shows what it would do. If it is stopped or killed, the same command resumes."
    " Exit code 0: done. 1: it stopped early. 3: items match, and --yes was not given. 4: done, but some items"
    " were refused."
)


def add_items(commands: Any) -> None:
    """Add `quorate items` to the subcommands."""
    parser = commands.add_parser(
        "items",
        help="count, delete or update the items that match an expression",
        description="Count, delete or update many items of a table on any DynamoDB endpoint, at a set pace.",
    )
    actions = parser.add_subparsers(dest="action", metavar="ACTION", required=True)

    def add(name: str, summary: str, more: str = "") -> Any:
        action = actions.add_parser(
            name, help=summary, description=f"{summary.capitalize()}.{more}"
        )
        action.set_defaults(run=partial(_run, action))
        action.add_argument("table", metavar="TABLE", help="the table's name")
        return action

    count = add("count", "count the items that match", " Exit code 0: all were read.")
    _add_selection(count, has_index=True)
    _add_job(count, "store the progress under this name, so that the same command can resume")
    add_parallel(count)

    delete = add("delete", "delete the items that match", _EXIT_CODES)
    _add_selection(delete, has_index=True)
    _add_writing(delete)

    update = add("update", "update the items that match", _EXIT_CODES)
    selecting(
        update.add_argument("--update-expression", metavar="TEXT", help="the change to each item")
    )
    add_transform(update, "to leave it as it is")
    _add_selection(update, has_index=False)
    _add_writing(update)

    jobs = add("jobs", "list the stored jobs of a table")
    forget = add("forget", "remove what is stored of a job", " If the job is running, it stops.")
    forget.add_argument("job", metavar="JOB", type=_job_name, help="the job's name")
    add_consent(forget, "--yes", "remove it, although it could then be applied again")
    for action in (count, delete, update, jobs, forget):
        add_endpoint(action, alone=True)
    for action in (count, delete, update, jobs):
        action.add_argument("--json", action="store_true", help="print JSON, for programs")


def _add_selection(parser: argparse.ArgumentParser, *, has_index: bool) -> None:
    selecting(
        parser.add_argument("--filter-expression", metavar="TEXT", help="what an item must match")
    )
    selecting(
        parser.add_argument(
            "--key-condition-expression",
            metavar="TEXT",
            help="read by a Query with this condition, instead of a Scan",
        )
    )
    if has_index:
        selecting(
            parser.add_argument("--index-name", metavar="NAME", help="read this index of the table")
        )
    add_placeholders(parser)
    parser.add_argument(
        "--read-units",
        type=whole_number(1, 10**9),
        metavar="N",
        help="the most read units that are used in a second (default: a quarter of the table's capacity, or 1500"
        " on demand)",
    )


def _add_writing(parser: argparse.ArgumentParser) -> None:
    add_consent(
        parser, "--all-items", "take every item; needed if there is no filter and no key condition"
    )
    add_consent(parser, "--yes", "write, instead of the dry run")
    add_max_items(
        parser,
        "count first, and write only if at most N items match; a filter or key condition needs it if the table"
        " has no point-in-time recovery",
    )
    add_write_to_follower(parser)
    add_dry_run(parser, "do the dry run, also with --yes")
    _add_job(
        parser, "the name under which the progress is stored (default: made from the arguments)"
    )
    parser.add_argument(
        "--max-refused",
        type=whole_number(0, 10**6),
        default=100,
        metavar="ITEMS",
        help="stop when the table has refused more items than this in one run (default: 100)",
    )
    add_pace(parser)


def _add_job(parser: argparse.ArgumentParser, summary: str) -> None:
    parser.add_argument("--job", type=_job_name, metavar="NAME", help=summary)


def _job_name(text: str) -> str:
    if not re.fullmatch(r"\w[\w.:-]{0,99}", text, re.ASCII):
        raise argparse.ArgumentTypeError("expected 1 to 100 letters, digits and _ . : -")
    return text


def _run(parser: argparse.ArgumentParser, flags: argparse.Namespace) -> int:
    if flags.action == "update" and (flags.update_expression is None) == (flags.transform is None):
        parser.error("give either --update-expression or --transform")
    if "all_items" in flags:
        selects = (flags.filter_expression, flags.key_condition_expression) != (None, None)
        if selects and flags.all_items:
            parser.error("--all-items contradicts a filter or a key condition")
        if not (selects or flags.all_items):
            parser.error(
                f"say which items to {flags.action}: --filter-expression, --key-condition-expression, or"
                " --all-items"
            )
    from cli.items.running import run_items  # the other commands start faster without

    return run_items(flags, os.environ, sys.stdout, sys.stderr)
