"""`quorate apply` on the command line."""

import argparse
import math
import os
import sys
from pathlib import Path
from typing import Any

from cli.applying.settings import CAN_BE_LEFT_OUT
from cli.base.consent import add_consent
from cli.client.flags import add_dry_run, add_endpoint
from cli.seeding.parser import KEY_EPILOG, add_parameter_flag
from runtime.settings.flags import seconds, selecting


def add_apply(commands: Any) -> None:
    """Add `quorate apply` to the subcommands."""
    parser = commands.add_parser(
        "apply",
        help="make tables match CloudFormation, SAM, CDK or Serverless templates",
        description="Compare the tables of templates with a running cluster, and show the steps that make them"
        " match. With --yes, take these steps. Exit code 0: they match; 3: they differ, and nothing was changed;"
        " 4: they match, except for what it names; 1: it failed.",
        epilog=KEY_EPILOG,
    )
    parser.set_defaults(run=_apply)
    parser.add_argument(
        "paths",
        metavar="PATH",
        type=Path,
        nargs="+",
        help="files or folders with CloudFormation or SAM templates, cdk.out, or serverless.yml",
    )
    add_consent(parser, "--yes", "carry out the plan, after showing it")
    add_dry_run(parser, "only show the plan, even with --yes")
    add_endpoint(parser, alone=True, has_to=True)
    add_parameter_flag(parser, "--parameter")
    parser.add_argument(
        "--stack",
        metavar="NAME",
        help="the stack's name, which tells its tables from others (default: that of the CDK or Serverless)",
    )
    only = parser.add_argument(
        "--only",
        action="append",
        default=[],
        metavar="TABLE",
        help="leave out all other tables of the templates; can be repeated",
    )
    selecting(only)
    add_consent(
        parser,
        "--leave-out",
        f"neither compare nor change this: {', '.join(CAN_BE_LEFT_OUT)}; can be repeated",
        action="append",
        default=[],
        choices=CAN_BE_LEFT_OUT,
        metavar="SETTING",
    )
    add_consent(
        parser, "--prune", "also remove the indexes and settings that no template has ever set"
    )
    for flag, metavar, text in (
        (
            "--delete",
            "TABLE[@REGION]",
            "delete this table or replica, which the templates no longer have",
        ),
        (
            "--replace",
            "TABLE",
            "delete this table and create it empty, if its keys or local indexes differ",
        ),
        ("--adopt", "TABLE", "take this table over from another stack or resource"),
        (
            "--accept-loss",
            "TABLE",
            "what the plan takes from this table is meant: items, their past, a protection or a stream",
        ),
    ):
        add_consent(
            parser, flag, f"{text}; can be repeated", action="append", default=[], metavar=metavar
        )
    parser.add_argument(
        "--outside-keys",
        action="store_true",
        help="take a KMS key that the cluster does not have for one of its outside key service",
    )
    parser.add_argument(
        "--timeout",
        type=seconds,
        default=math.inf,
        metavar="SECONDS",
        help="give up if one change, such as a new index, takes longer (default: wait)",
    )
    parser.add_argument("--json", action="store_true", help="print JSON, for programs")


def _apply(flags: argparse.Namespace) -> int:
    from cli.applying.running import run_apply  # the other commands start faster without

    return run_apply(flags, os.environ, sys.stdout, sys.stderr)
