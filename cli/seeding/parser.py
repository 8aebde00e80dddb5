"""`quorate seed` on the command line."""

import argparse
import os
import sys
from pathlib import Path
from typing import Any, Final

from cli.base.consent import add_consent
from cli.client.flags import add_endpoint, add_write_to_follower

KINDS: Final = (
    "files or folders with CloudFormation or SAM templates, cdk.out, serverless.yml, NoSQL Workbench models,"
    " exports, dumps, lists of items, or the AWS CLI's JSON"
)
PROTECTIONS: Final = (
    "encryption",
    "deletion-protection",
    "recovery",
    "policies",
    "replicas",
    "tags",
)
KEY_EPILOG: Final = (
    "The key is that of --to-profile, or QUORATE_TO_ACCESS_KEY_ID with _SECRET_ACCESS_KEY, or AWS's"
    " usual variables or default profile. AWS_CA_BUNDLE names the authority of a private certificate."
)


def add_parameter_flag(parser: argparse.ArgumentParser, flag: str) -> None:
    """Add the flag for the parameters of templates. Its value is a list of pairs."""
    parser.add_argument(
        flag,
        type=_parameter,
        action="extend",
        default=[],
        metavar="NAME=VALUE",
        help="a parameter of a template, or an option of serverless.yml such as stage; can be repeated",
    )


def _parameter(text: str) -> list[tuple[str, str]]:
    name, equals, value = text.partition("=")
    if text and not (name and equals):
        raise argparse.ArgumentTypeError(f"expected NAME=VALUE, not {text!r}")
    return [(name, value)] if text else []


def add_seed(commands: Any) -> None:
    """Add `quorate seed` to the subcommands."""
    parser = commands.add_parser(
        "seed",
        help="create tables and write items from templates, models, exports and dumps",
        description="Load the files that `quorate local --seed` takes into a running cluster."
        " Exit code 0: everything arrived; 4: all but what it names.",
        epilog=KEY_EPILOG,
    )
    parser.set_defaults(run=_seed)
    parser.add_argument("paths", metavar="PATH", type=Path, nargs="+", help=KINDS)
    add_endpoint(parser, alone=True, has_to=True)
    add_parameter_flag(parser, "--parameter")
    add_consent(
        parser,
        "--if-exists",
        "if the cluster has a table that the files define, or another item under one of their keys: change"
        " nothing at all (fail, the default), leave that out (skip), or overwrite and delete the items (write)",
        choices=("fail", "skip", "write"),
        default="fail",
    )
    add_consent(
        parser,
        "--leave-out",
        f"go on without this protection of the files' tables: {', '.join(PROTECTIONS)}; can be repeated",
        action="append",
        default=[],
        choices=PROTECTIONS,
        metavar="SETTING",
    )
    add_consent(
        parser,
        "--masked",
        "the files' items for this masked copy are made up, or masked already; can be repeated",
        action="append",
        default=[],
        metavar="TABLE",
    )
    add_consent(
        parser,
        "--accept-loss",
        "switch on time to live in this table, although that may delete items which it has; can be repeated",
        action="append",
        default=[],
        metavar="TABLE",
    )
    add_write_to_follower(parser)
    parser.add_argument(
        "--dry-run",
        action="store_true",
        help="print the requests, one on each line, and connect to nothing",
    )


def _seed(flags: argparse.Namespace) -> int:
    from cli.seeding.running import run_seed  # the other commands start faster without

    return run_seed(flags, os.environ, sys.stdout, sys.stderr)
