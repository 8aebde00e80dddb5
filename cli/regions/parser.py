"""The subcommands and flags of `quorate regions`. `running.py` runs them."""

import argparse
import sys
from collections.abc import Callable

from cli.base.consent import add_consent
from cli.connecting.flags import add_asked, changes_cluster, inherit_flags
from cli.operating.parser import Commands, run_at_admin
from runtime.settings.flags import FlagParser, seconds, typed_only


def add_regions(commands: Commands) -> None:
    """Add `quorate regions` to the subcommands."""
    regions = commands.add_parser(
        "regions",
        help="show and repair the replicas of global tables; add and remove regions",
        description="Show the regions that tables can have replicas in, and each replica's state and last proof.",
    )
    add_asked(regions)
    regions.add_argument("--json", action="store_true", help="print JSON, for programs")
    regions.set_defaults(run=_list)
    actions = regions.add_subparsers(title="commands", metavar="COMMAND")

    def add(name: str, summary: str, text: str, run: Callable[..., int]) -> FlagParser:
        parser: FlagParser = actions.add_parser(name, help=summary, description=text)
        add_asked(parser)
        parser.add_argument("--json", action="store_true", help="print JSON, for programs")
        inherit_flags(parser)
        parser.set_defaults(run=run)
        if run not in (_list, _compare):
            changes_cluster(parser)
        return parser

    add(
        "list",
        "show the regions, as `quorate regions` does",
        "Show the regions, and the state and last proof of each replica.",
        _list,
    )
    added = add(
        "add",
        "add another region, or change its address",
        "Tell this cluster where another region is, or that it has moved. It stays known when processes start anew."
        " Tell the other region of this one in the same way.",
        _add,
    )
    added.add_argument("name", metavar="NAME", help="the region's name")
    added.add_argument(
        "endpoint", metavar="HOST:PORT", help="the gRPC address of the region's routers"
    )
    add_consent(
        added,
        "--unchecked",
        "do not check that the address leads to that region",
    )
    removed = add(
        "remove",
        "forget a region",
        "Forget a region, in which no table has a replica any more.",
        _remove,
    )
    removed.add_argument("name", metavar="NAME", help="the region's name")
    add_consent(
        removed,
        "--force",
        "the region is gone for good: drop all replicas there without contacting it, and lose unsent "
        "changes",
    )
    replaced = add(
        "replace",
        "give a region's place in the stretch cluster to another region",
        "Send this to the stretch cluster, once a storage node of it runs in the new region. The new region gets"
        " the old one's replicas and witnesses of all strong tables, and the old one's nodes are decommissioned.",
        _replace,
    )
    replaced.add_argument("old", metavar="OLD", help="the region that is lost, or is given up")
    replaced.add_argument("new", metavar="NEW", help="the region that takes its place")
    abandoned = add(
        "abandon-changes",
        "let a replica be deleted with writes that no other region has",
        "A replica is deleted only when the other regions have its writes. This ends the waiting for one table."
        " Acknowledged writes that the replica has not sent are lost.",
        _abandon_changes,
    )
    abandoned.add_argument("table", metavar="TABLE", help="the table's name")
    repaired = add(
        "repair",
        "have a table's replicas repair one another, and wait for the proof",
        "Each replica compares itself with the others, and pulls the newer items and deletions. Clients are served"
        " meanwhile. Exit code 0: every replica has proved that it has all that any had when the command began.",
        _repair,
    )
    repaired.add_argument("table", metavar="TABLE", help="the table's name")
    repaired.add_argument(
        "--timeout",
        type=seconds,
        metavar="SECONDS",
        help="stop waiting after this long, with exit code 1; the repair goes on (default: no limit)",
    )
    add_consent(
        repaired,
        "--admit-old-items",
        "let the other regions take this one's items that they refuse for their age; any that were deleted return",
    )
    accepted = add(
        "accept-loss",
        "let a stranded or stale replica in this region serve what it has",
        "A replica that cannot prove that it is whole serves nothing. After this it does. A stranded one may lack"
        " items. A stale one becomes a regional table, and may hold items that were deleted.",
        _accept_loss,
    )
    accepted.add_argument("table", metavar="TABLE", help="the table's name")
    for action in (*repaired._actions, *accepted._actions):
        typed_only(action)  # the variables of `quorate regions` itself still count
    add(
        "take-over",
        "let this copy of a cluster take its original's place",
        "A copy of a cluster leaves the other regions alone. After this it is the region: the others bring it up to"
        " date, and refuse the original's writes, once their address for the region leads here.",
        _take_over,
    )
    compared = add(
        "compare",
        "compare a table with its replicas in other regions",
        "Compare the items of a table with those of its replicas in other regions. Writes may go on: what differs"
        " is looked at again until it is settled, or shown to be real. Exit code 0: all have the same items.",
        _compare,
    )
    compared.add_argument("table", metavar="TABLE", help="the table's name")
    compared.add_argument(
        "regions", metavar="NAME", nargs="*", help="compare only with the replicas in these regions"
    )


def _list(flags: argparse.Namespace) -> int:
    from cli.regions.running import show_regions  # imports gRPC, which is slow

    return run_at_admin(
        flags, lambda admin: show_regions(admin, as_json=flags.json, out=sys.stdout)
    )


def _add(flags: argparse.Namespace) -> int:
    from cli.regions.running import add_region

    return run_at_admin(
        flags,
        lambda admin: add_region(
            admin,
            flags.name,
            flags.endpoint,
            is_unchecked=flags.unchecked,
            as_json=flags.json,
            out=sys.stdout,
        ),
    )


def _remove(flags: argparse.Namespace) -> int:
    from cli.regions.running import remove_region

    return run_at_admin(
        flags,
        lambda admin: remove_region(
            admin, flags.name, is_gone=flags.force, as_json=flags.json, out=sys.stdout
        ),
    )


def _replace(flags: argparse.Namespace) -> int:
    from cli.regions.running import replace_region

    return run_at_admin(
        flags,
        lambda admin: replace_region(
            admin, flags.old, flags.new, as_json=flags.json, out=sys.stdout
        ),
    )


def _abandon_changes(flags: argparse.Namespace) -> int:
    from cli.regions.running import abandon_changes

    return run_at_admin(
        flags,
        lambda admin: abandon_changes(
            admin, flags.table, as_json=flags.json, out=sys.stdout, err=sys.stderr
        ),
    )


def _repair(flags: argparse.Namespace) -> int:
    from cli.regions.running import repair_table

    return run_at_admin(
        flags,
        lambda admin: repair_table(
            admin,
            flags.table,
            flags.timeout,
            admits_old_items=flags.admit_old_items,
            as_json=flags.json,
            out=sys.stdout,
            progress=sys.stderr,
        ),
    )


def _accept_loss(flags: argparse.Namespace) -> int:
    from cli.regions.running import accept_loss

    return run_at_admin(
        flags, lambda admin: accept_loss(admin, flags.table, as_json=flags.json, out=sys.stdout)
    )


def _take_over(flags: argparse.Namespace) -> int:
    from cli.regions.running import take_over

    return run_at_admin(flags, lambda admin: take_over(admin, as_json=flags.json, out=sys.stdout))


def _compare(flags: argparse.Namespace) -> int:
    from cli.regions.running import compare_table

    return run_at_admin(
        flags,
        lambda admin: compare_table(
            admin,
            flags.table,
            flags.regions,
            as_json=flags.json,
            out=sys.stdout,
            progress=sys.stderr,
        ),
    )
