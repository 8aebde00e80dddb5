"""The flags of `quorate quota`."""

import argparse
import sys
from collections.abc import Callable
from functools import partial
from typing import Final

from catalog.quotas.rows import BYTES, HIGHEST
from cli.connecting.flags import add_asked, changes_cluster
from cli.operating.parser import Commands, run_at_admin
from runtime.settings.flags import FlagParser, typed_only, whole_number, with_units

_FLAGS: Final = {
    "tables": "the number of tables",
    "read_units": "the read units of all tables and global indexes together",
    "write_units": "the write units of all tables and global indexes together",
    "table_read_units": "the read units of each table and each global index",
    "table_write_units": "the write units of each table and each global index",
    BYTES: "the size of all items and index entries, such as 500GiB; at it, only reads and deletions are served",
}


def add_quota(commands: Commands) -> None:
    """Add `quorate quota` to the subcommands."""
    quota = commands.add_parser(
        "quota",
        help="set, list or remove quotas of tables, units and bytes",
        description="Set, list or remove the quotas of the cluster, or of the tables whose names have a prefix.",
    )
    orders = quota.add_subparsers(required=True, metavar="ORDER")

    def add(name: str, summary: str, text: str) -> FlagParser:
        parser: FlagParser = orders.add_parser(name, help=summary, description=text)
        parser.set_defaults(run=partial(_run, parser, name))
        without = "all are listed" if name == "list" else "the whole cluster"
        parser.add_argument(
            "prefix",
            metavar="PREFIX",
            nargs="?",
            type=_prefix,
            help=f"the beginning of table names; without it, {without}",
        )
        add_asked(parser)
        parser.add_argument("--json", action="store_true", help="print JSON, for programs")
        return parser

    setting = add(
        "set",
        "set quotas",
        "Set the quotas that are given, and keep the others. The value `none` removes one."
        " What is above a lowered quota stays, and can only shrink.",
    )
    for name, text in _FLAGS.items():
        flag = setting.add_argument(
            "--" + name.replace("_", "-"),
            type=_value(name),
            metavar="BYTES" if name == BYTES else "N",
            help=text,
        )
        typed_only(flag)
    add("list", "show quotas and their use", "Show quotas, and how much of each is used.")
    removing = add(
        "remove",
        "remove all quotas of a prefix",
        "Remove all quotas of a prefix. The cluster's go back to their defaults.",
    )
    changes_cluster(setting)
    changes_cluster(removing)


def _prefix(text: str) -> str:
    if not text:  # as from a variable that is not set
        raise argparse.ArgumentTypeError("it is empty; leave it out to mean the whole cluster")
    return text


def _value(name: str) -> Callable[[str], int]:
    number = whole_number(1, HIGHEST[name])
    parse = with_units("BYTES", number) if name == BYTES else number

    def value(text: str) -> int:
        return 0 if text == "none" else parse(text)

    return value


def _run(parser: FlagParser, order: str, flags: argparse.Namespace) -> int:
    from cli.operating.quotas import run_quota  # imports gRPC, which is slow

    given = {name: value for name in _FLAGS if (value := getattr(flags, name, None)) is not None}
    if order == "set" and not given:
        parser.error("give at least one quota, such as --tables")
    return run_at_admin(
        flags,
        lambda admin: run_quota(
            admin, order, flags.prefix or "", given, as_json=flags.json, out=sys.stdout
        ),
    )
