"""The flags of the commands for a running cluster's nodes and partitions, and the start of each."""

import argparse
import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import TypeAlias

from cli.base.consent import add_consent
from cli.base.signals import EXIT_INTERRUPTED
from cli.connecting.connection import AdminTarget
from cli.connecting.flags import (
    add_asked,
    add_data_dir,
    announce_as_admin,
    changes_cluster,
    find_admin,
    is_deployed,
)
from cli.up.cluster_file import ClusterFileError, read_cluster_file, running_supervisor
from runtime.settings.flags import FlagParser, seconds, selecting, typed_only, whole_number

Commands: TypeAlias = "argparse._SubParsersAction[FlagParser]"


def add_triggers(commands: Commands) -> None:
    """Add `quorate triggers` to the subcommands."""
    triggers = commands.add_parser(
        "triggers",
        help="show the lag and the failures of functions on streams, Kinesis and Kafka",
        description="Show event source mappings and streaming destinations. Exit code 1 if one is held up.",
    )
    triggers.set_defaults(run=_ask_triggers)
    triggers.add_argument(
        "id",
        nargs="?",
        default="",
        help="show only the trigger with this id, with the records that it gave up on",
    )
    add_asked(triggers)
    triggers.add_argument("--json", action="store_true", help="print JSON, for programs")


def _ask_triggers(flags: argparse.Namespace) -> int:
    from cli.operating.triggers import run_triggers  # imports gRPC, which is slow

    return run_triggers(flags)


def add_status(commands: Commands) -> None:
    """Add `quorate status` to the subcommands."""
    status = commands.add_parser(
        "status",
        help="show health, processes and tables",
        description="Say whether reads, writes and triggers are served, and if not, why."
        " Exit code 0: healthy. 3: not healthy. 1: no admin answers.",
    )
    status.set_defaults(run=_status)
    add_asked(status)
    status.add_argument("--json", action="store_true", help="print JSON, for programs")


def _status(flags: argparse.Namespace) -> int:
    from cli.operating.status import show_status  # imports gRPC, which is slow

    admin, cluster = find_admin(flags)
    return show_status(admin, cluster, as_json=flags.json, out=sys.stdout, err=sys.stderr)


def add_scrub(commands: Commands) -> None:
    """Add `quorate scrub` to the subcommands."""
    scrub = commands.add_parser(
        "scrub",
        help="compare the replicas of every partition now, and repair what differs",
        description="Compare the replicas of every partition now. One that is damaged, or differs from"
        " the majority, is repaired. Exit code 0: all are the same. With --indexes, compare every global index"
        " with its table instead, and put right entries that differ. Exit code 0: none did."
        " 4: one was not compared.",
    )
    scrub.set_defaults(run=partial(_scrub, scrub))
    scrub.add_argument(
        "named", metavar="TABLE", nargs="?", help="compare only this table's partitions"
    )
    add_asked(scrub)
    selecting(scrub.add_argument("--table", default="", metavar="NAME", help="the same as TABLE"))
    scrub.add_argument(
        "--indexes", action="store_true", help="compare global indexes with their tables"
    )


def _scrub(parser: FlagParser, flags: argparse.Namespace) -> int:
    from cli.operating.scrub import (  # imports gRPC, which is slow
        show_index_scrub,
        show_scrub,
    )

    table = flags.named or flags.table
    if flags.table not in ("", table) and "QUORATE_TABLE" not in flags.variables:
        parser.error("give only one of TABLE and --table")
    admin, _ = find_admin(flags)
    show = show_index_scrub if flags.indexes else show_scrub
    return show(admin, table, sys.stdout, sys.stderr)


def add_drain(commands: Commands) -> None:
    """Add `quorate drain`, `undrain` and `decommission` to the subcommands."""
    for name, summary, text in (
        (
            "drain",
            "move all data off a storage node",
            "Move all data of a storage node to others; it gets none until `undrain`. A restart needs no drain.",
        ),
        (
            "undrain",
            "let a storage node hold replicas again",
            "Let a drained storage node take its share of replicas and leaderships again.",
        ),
        (
            "decommission",
            "empty a storage node and remove it from the cluster",
            "As `drain`, and then forget the node: its disk never gets anything again. Stop its process then.",
        ),
    ):
        parser = commands.add_parser(name, help=summary, description=text)
        parser.set_defaults(run=_order, order=name, wait=False)
        changes_cluster(parser)
        parser.add_argument(
            "node", metavar="NODE", help="the storage node's name, as `quorate status` shows it"
        )
        add_asked(parser)
        if name != "undrain":
            parser.add_argument(
                "--wait",
                action="store_true",
                help="wait until the node is empty, and show progress",
            )


def _order(flags: argparse.Namespace) -> int:
    from cli.operating.drain import order_node  # imports gRPC, which is slow

    admin, _ = find_admin(flags)
    return order_node(
        admin, flags.order, flags.node, waits=flags.wait, out=sys.stdout, err=sys.stderr
    )


def add_balancing(commands: Commands) -> None:
    """Add `quorate balancing` to the subcommands."""
    balancing = commands.add_parser(
        "balancing",
        help="pause or resume the moves that even out storage nodes",
        description="Pause or resume the moves of replicas onto copysets and towards emptier storage nodes."
        " Repairs, drains, moves off full disks and changes of leaders go on.",
    )
    balancing.set_defaults(run=_balancing)
    changes_cluster(balancing)
    balancing.add_argument(
        "order", metavar="ORDER", choices=("pause", "resume"), help="`pause` or `resume`"
    )
    add_asked(balancing)


def _balancing(flags: argparse.Namespace) -> int:
    from cli.operating.balancing import order_balancing  # imports gRPC, which is slow

    is_paused = flags.order == "pause"
    return run_at_admin(flags, partial(order_balancing, is_paused=is_paused, out=sys.stdout))


def add_recover(commands: Commands) -> None:
    """Add `quorate recover` to the subcommands."""
    recover = commands.add_parser(
        "recover",
        help="resume from the surviving copies, after a majority of a partition's disks is lost for good",
        description="Make the copies that are left the truth, and give up the disks that do not answer."
        " Acknowledged writes can be lost. Without --yes, only show what would be done, with exit code 3."
        " Run it where an admin"
        " runs, or on the --data-dir of a local cluster, stopped or running.",
    )
    recover.set_defaults(run=_recover)
    add_data_dir(recover)
    add_consent(recover, "--yes", "carry out the recovery, instead of showing the plan")
    add_consent(
        recover,
        "--lost",
        "this node's disk is lost for good; --yes needs it for each disk that it gives up",
        action="append",
        default=[],
        metavar="NODE",
    )
    add_consent(
        recover,
        "--discard-damaged",
        "delete a partition's only copy if it is damaged, so that its keys begin again empty. Restore its"
        " table first",
    )
    add_consent(
        recover,
        "--discard-unknown",
        "delete the partitions of tables that the surviving catalog does not know, which may be their last copy",
    )
    add_consent(
        recover,
        "--without-region",
        "let tables in quarantine serve without waiting for this region, which can lose writes; naming two"
        " lets the third acknowledge writes alone. In a region, name `stretch`",
        action="append",
        default=[],
        metavar="REGION",
    )
    recover.add_argument(
        "--master-key-file",
        type=Path,
        metavar="FILE",
        help="the master key file of a stopped local cluster, if `quorate up` is given one",
    )
    recover.add_argument(
        "admin_flags",
        metavar="-- FLAG",
        nargs="*",
        help="the flags of the admin process, unless they are set as variables",
    )


def _recover(flags: argparse.Namespace) -> int:
    from cli.recovery.main import recover  # imports gRPC, which is slow
    from cli.up.copied import is_copy_of_another
    from cli.up.stopped_nodes import storage_nodes_of
    from cli.up.stretch import has_cluster_beside

    if flags.yes:
        announce_as_admin(flags)
    run = partial(
        recover,
        names=flags.lost,
        is_confirmed=flags.yes,
        without_regions=flags.without_region,
        discards_damaged=flags.discard_damaged,
        discards_unknown=flags.discard_unknown,
    )
    if flags.admin_flags or is_deployed(flags):
        return run(flags.admin_flags)
    if running_supervisor(flags.data_dir) is None:
        with storage_nodes_of(flags.data_dir, flags.master_key_file, may_change=flags.yes) as nodes:
            # The addresses that the nodes of a copy know are those of its original.
            finds_others = not is_copy_of_another(flags.data_dir)
            return run(
                nodes,
                finds_others=finds_others,
                has_stretch=has_cluster_beside(flags.data_dir),
            )
    admin = read_cluster_file(flags.data_dir).first("admin")
    if admin is None:
        raise ClusterFileError("the cluster has no admin process")
    return run(admin.flags())


def _add_with_json(
    commands: Commands, name: str, summary: str, text: str, run: Callable[[argparse.Namespace], int]
) -> FlagParser:
    parser = commands.add_parser(name, help=summary, description=text)
    parser.set_defaults(run=run)
    add_asked(parser)
    parser.add_argument("--json", action="store_true", help="print JSON, for programs")
    return parser


def add_partitions(commands: Commands) -> None:
    """Add `quorate partitions`, `top` and `jobs` to the subcommands."""
    add = partial(_add_with_json, commands)
    partitions = add(
        "partitions",
        "show partitions: keys, size, load, nodes",
        "Show the partitions of a table with its global indexes, or all.",
        _partitions,
    )
    top = add(
        "top",
        "show the busiest partitions and their hottest keys, live",
        "Show the partitions that have most to do, and their hottest keys, until Ctrl-C.",
        _top,
    )
    for parser in (partitions, top):
        parser.add_argument(
            "table",
            metavar="TABLE",
            nargs="?",
            default="",
            help="show only this table's partitions",
        )
    typed_only(
        partitions.add_argument(
            "--replicas", action="store_true", help="show each replica's node, role, term and lag"
        )
    )
    top.add_argument("--once", action="store_true", help="show the list once, and exit")
    top.add_argument(
        "--interval",
        type=seconds,
        default=2.0,
        metavar="SECONDS",
        help="the time between updates (default: 2)",
    )
    top.add_argument(
        "--partitions",
        type=whole_number(1, 1_000),
        default=10,
        metavar="N",
        help="the number of partitions to show (default: 10)",
    )
    top.add_argument(
        "--keys",
        type=whole_number(0, 100),
        default=3,
        metavar="N",
        help="the number of keys to show for each partition (default: 3)",
    )
    add("jobs", "show long operations", "Show the long operations that are under way.", _jobs)


def add_split(commands: Commands) -> None:
    """Add `quorate split` to the subcommands."""
    split = _add_with_json(
        commands,
        "split",
        "split partitions in two",
        "Split each partition of a table, or one: either part gets half of the bytes. Clients notice nothing.",
        _split,
    )
    changes_cluster(split)
    split.add_argument("target", metavar="TABLE|GROUP", help="a table, or a partition's group")
    split.add_argument(
        "--at-load",
        action="store_true",
        help="split so that each part gets half of the recent load, instead of half of the bytes",
    )
    split.add_argument("--wait", action="store_true", help="wait until the splits are done")


def add_wait(commands: Commands) -> None:
    """Add `quorate wait` to the subcommands."""
    wait = _add_with_json(
        commands,
        "wait",
        "return when every partition has all its replicas, in step",
        "Return when every partition has all its replicas, in step: then the next storage node may be stopped.",
        _wait,
    )
    wait.add_argument(
        "--timeout",
        type=seconds,
        metavar="SECONDS",
        help="give up after this long, with exit code 1 (default: once no copy has made progress for 600 s)",
    )


def run_at_admin(flags: argparse.Namespace, command: Callable[[AdminTarget], int | None]) -> int:
    """Run a command against the selected admin process, and print any failure that it reports."""
    from cli.operating.partitions import Failed  # imports gRPC, which is slow

    admin, _ = find_admin(flags)
    try:
        return command(admin) or 0
    except Failed as error:
        print(f"quorate: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        print("quorate: interrupted", file=sys.stderr)
        return EXIT_INTERRUPTED


def _partitions(flags: argparse.Namespace) -> int:
    from cli.operating.partitions import show_partitions

    return run_at_admin(
        flags,
        lambda admin: show_partitions(
            admin, flags.table, as_json=flags.json, out=sys.stdout, by_replica=flags.replicas
        ),
    )


def _jobs(flags: argparse.Namespace) -> int:
    from cli.operating.partitions import show_jobs

    return run_at_admin(flags, lambda admin: show_jobs(admin, as_json=flags.json, out=sys.stdout))


def _wait(flags: argparse.Namespace) -> int:
    from cli.operating.wholeness import wait_until_whole

    return run_at_admin(
        flags,
        lambda admin: wait_until_whole(admin, flags.timeout, as_json=flags.json, out=sys.stdout),
    )


def _top(flags: argparse.Namespace) -> int:
    from cli.operating.partitions import show_top

    return run_at_admin(
        flags,
        lambda admin: show_top(
            admin,
            flags.table,
            partitions=flags.partitions,
            keys=flags.keys,
            every_s=None if flags.once else flags.interval,
            as_json=flags.json,
            out=sys.stdout,
        ),
    )


def _split(flags: argparse.Namespace) -> int:
    from cli.operating.partitions import split_partitions

    return run_at_admin(
        flags,
        lambda admin: split_partitions(
            admin,
            flags.target,
            by_load=flags.at_load,
            waits=flags.wait,
            as_json=flags.json,
            out=sys.stdout,
        ),
    )
