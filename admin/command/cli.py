"""The `quorate` command: a local cluster (`up`, `down`), what operators ask of any (`status`, `scrub`, `drain`,
...), and single processes for containers.

The commands in `processes.MODULES` get everything after their name passed to their own `main`. `local` is
only listed here; `quorate/launcher.py` runs it.
"""

import argparse
import os
import signal
import sys
import time
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

from admin.command.access.audit_parser import add_audit
from admin.command.access.auth_parser import add_auth, add_encryption
from admin.command.access.certs import add_certs
from admin.command.advise_parser import add_advise
from admin.command.applying.parser import add_apply
from admin.command.asked import add_asked, add_data_dir, find_admin, is_deployed
from admin.command.backups.parser import add_backups
from admin.command.connection import AdminTarget, NotAdmitted
from admin.command.console import add_console
from admin.command.copying.comparing.parser import add_compare
from admin.command.copying.parser import add_copy
from admin.command.copying.switching.parser import add_switch
from admin.command.processes import MODULES, run_process
from admin.command.regions_parser import add_regions_command
from admin.command.seeding.parser import add_seed
from admin.command.up import add_up
from admin.local.cluster_file import (
    AlreadyRunning,
    ClusterFileError,
    read_cluster_file,
    running_supervisor,
)
from admin.local.ports import PortTaken
from admin.local.preflight import CannotStart
from runtime.process.key_files import BadKey
from runtime.settings.flags import (
    FlagParser,
    seconds,
    whole_number,
)

DOWN_TIMEOUT_S = 60.0
DOWN_POLL_S = 0.05

PROCESSES = {
    "storagenode": "run one storage node",
    "router": "run one request router",
    "admin": "run one control plane process",
    "function-runner": "run the zip files of functions for an admin, as another user",
}

_DESCRIPTION = "Quorate: an open, self-hosted DynamoDB."


def main(argv: Sequence[str] | None = None, version: str | None = None) -> int:
    """Run the command; returns its exit code (2: wrong usage, 1: it failed, with a message on stderr)."""
    arguments = list(sys.argv[1:] if argv is None else argv)
    if arguments and arguments[0] in MODULES:
        return run_process(MODULES[arguments[0]], arguments[1:])
    flags = build_parser(version).parse_args(arguments)
    flags.arguments = arguments
    run: Callable[[argparse.Namespace], int] = flags.run
    try:
        return run(flags)
    except (AlreadyRunning, BadKey, CannotStart, ClusterFileError, NotAdmitted, PortTaken) as error:
        return _fail(str(error))
    except BrokenPipeError:
        # The reader of our output has exited (`quorate status | head`), so there is nothing to report.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return 1


def _fail(message: str) -> int:
    print(f"quorate: {message}", file=sys.stderr)
    return 1


class _ShowVersion(argparse.Action):
    def __call__(self, parser: argparse.ArgumentParser, *_: object) -> None:
        from importlib import metadata  # slow to import

        print(f"quorate {self.const or metadata.version('quorate')}")
        parser.exit()


def build_parser(version: str | None = None) -> FlagParser:
    """The parser of everything but the single processes, whose flags are their own.

    `--version` shows `version`, or else that of the installed distribution.
    """
    parser = FlagParser(prog="quorate", description=_DESCRIPTION)
    parser.add_argument(
        "--version", action=_ShowVersion, nargs=0, const=version, help="show the version and exit"
    )
    commands = parser.add_subparsers(title="commands", metavar="COMMAND", required=True)
    add_up(commands)
    commands.add_parser("local", help="run a DynamoDB for tests: one process, in memory")
    add_console(commands)
    _add_status(commands)
    _add_scrub(commands)
    _add_drain(commands)
    _add_recover(commands)
    _add_partitions(commands)
    add_advise(commands)
    _add_triggers(commands)
    add_regions_command(commands, add_asked, _ask_admin)
    add_backups(commands)
    add_copy(commands)
    add_compare(commands)
    add_switch(commands)
    add_seed(commands)
    add_apply(commands)
    add_auth(commands)
    add_encryption(commands)
    add_audit(commands)
    add_certs(commands)
    commands.add_parser("new-identity", help="make a copy of data directories a cluster of its own")
    _add_down(commands)
    for name, summary in PROCESSES.items():
        # For the list of commands only: main() passes these on before parsing.
        commands.add_parser(name, help=f"{summary} (for containers; --help lists its flags)")
    return parser


def _add_triggers(commands: "argparse._SubParsersAction[FlagParser]") -> None:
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
    from admin.command.triggers import run_triggers  # imports gRPC, which is slow

    return run_triggers(flags)


def _add_status(commands: "argparse._SubParsersAction[FlagParser]") -> None:
    status = commands.add_parser(
        "status",
        help="show nodes, tables, partitions and replicas",
        description="Show nodes, tables, partitions and each replica's zone, role, term and lag.",
    )
    status.set_defaults(run=_status)
    add_asked(status)
    status.add_argument("--json", action="store_true", help="print JSON, for programs")


def _status(flags: argparse.Namespace) -> int:
    from admin.command.status import show_status  # imports gRPC, which is slow

    admin, cluster = find_admin(flags)
    return show_status(admin, cluster, as_json=flags.json, out=sys.stdout, err=sys.stderr)


def _add_scrub(commands: "argparse._SubParsersAction[FlagParser]") -> None:
    scrub = commands.add_parser(
        "scrub",
        help="compare the replicas of every partition now, and repair what differs",
        description="Compare the replicas of every partition now. One that is damaged, or differs from"
        " the majority, is repaired. Exit code 0: all are the same. With --indexes, compare every global index"
        " with its table instead, and put right entries that differ. Exit code 0: none did.",
    )
    scrub.set_defaults(run=_scrub)
    add_asked(scrub)
    scrub.add_argument(
        "--table", default="", metavar="NAME", help="compare only this table's partitions"
    )
    scrub.add_argument(
        "--indexes", action="store_true", help="compare global indexes with their tables"
    )


def _scrub(flags: argparse.Namespace) -> int:
    from admin.command.scrub import show_index_scrub, show_scrub  # imports gRPC, which is slow

    admin, _ = find_admin(flags)
    show = show_index_scrub if flags.indexes else show_scrub
    return show(admin, flags.table, sys.stdout, sys.stderr)


def _add_drain(commands: "argparse._SubParsersAction[FlagParser]") -> None:
    for name, summary, text in (
        (
            "drain",
            "empty a storage node",
            "Move all replicas and leaderships of a storage node to others; it gets no new ones until `undrain`.",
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
    from admin.command.drain import order_node  # imports gRPC, which is slow

    admin, _ = find_admin(flags)
    return order_node(
        admin, flags.order, flags.node, waits=flags.wait, out=sys.stdout, err=sys.stderr
    )


def _add_recover(commands: "argparse._SubParsersAction[FlagParser]") -> None:
    recover = commands.add_parser(
        "recover",
        help="resume from the surviving copies, after a majority of a partition's disks is lost for good",
        description="Make the copies that are left the truth, and give up the disks that do not answer."
        " Acknowledged writes can be lost. Without --yes, only show what would be done. Run it where an admin"
        " runs, or on the --data-dir of a local cluster, stopped or running.",
    )
    recover.set_defaults(run=_recover)
    add_data_dir(recover)
    recover.add_argument(
        "--yes", action="store_true", help="carry out the recovery, instead of showing the plan"
    )
    recover.add_argument(
        "--lost",
        action="append",
        default=[],
        metavar="NODE",
        help="refuse if a disk of any node but these would be given up; may be repeated",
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
    from admin.local.copied import is_copy_of_another
    from admin.local.stopped_nodes import storage_nodes_of
    from admin.recovery.main import recover  # imports gRPC, which is slow

    run = partial(recover, names=flags.lost, is_confirmed=flags.yes)
    if flags.admin_flags or is_deployed(flags):
        return run(flags.admin_flags)
    if running_supervisor(flags.data_dir) is None:
        with storage_nodes_of(flags.data_dir, flags.master_key_file, may_change=flags.yes) as nodes:
            # The addresses that the nodes of a copy know are those of its original.
            finds_others = not is_copy_of_another(flags.data_dir)
            return run(["--catalog", ",".join(nodes)], finds_others=finds_others)
    admin = read_cluster_file(flags.data_dir).first("admin")
    if admin is None:
        raise ClusterFileError("the cluster has no admin process")
    return run(admin.argv[admin.argv.index("--name") :])


def _add_partitions(commands: "argparse._SubParsersAction[FlagParser]") -> None:
    def add(
        name: str, summary: str, text: str, run: Callable[[argparse.Namespace], int]
    ) -> FlagParser:
        parser = commands.add_parser(name, help=summary, description=text)
        parser.set_defaults(run=run)
        add_asked(parser)
        parser.add_argument("--json", action="store_true", help="print JSON, for programs")
        return parser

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
    split = add(
        "split",
        "split partitions in two",
        "Split each partition of a table, or one: either part gets half of the bytes. Clients notice nothing.",
        _split,
    )
    split.add_argument("target", metavar="TABLE|GROUP", help="a table, or a partition's group")
    split.add_argument(
        "--at-load",
        action="store_true",
        help="split so that each part gets half of the recent load, instead of half of the bytes",
    )
    split.add_argument("--wait", action="store_true", help="wait until the splits are done")
    add("jobs", "show long operations", "Show the long operations that are under way.", _jobs)
    wait = add(
        "wait",
        "return when every partition has all its replicas, in step",
        "Return when every partition has all its replicas, in step: then the next storage node may be stopped.",
        _wait,
    )
    wait.add_argument(
        "--timeout",
        type=seconds,
        default=600.0,
        metavar="SECONDS",
        help="give up after this long, with exit code 1 (default: 600)",
    )


def _ask_admin(flags: argparse.Namespace, command: Callable[[AdminTarget], int | None]) -> int:
    """Run a command against the selected admin process, and print any failure that it reports."""
    from admin.command.partitions import Failed  # imports gRPC, which is slow

    admin, _ = find_admin(flags)
    try:
        return command(admin) or 0
    except Failed as error:
        return _fail(str(error))
    except KeyboardInterrupt:
        return 0


def _partitions(flags: argparse.Namespace) -> int:
    from admin.command.partitions import show_partitions

    return _ask_admin(
        flags,
        lambda admin: show_partitions(admin, flags.table, as_json=flags.json, out=sys.stdout),
    )


def _jobs(flags: argparse.Namespace) -> int:
    from admin.command.partitions import show_jobs

    return _ask_admin(flags, lambda admin: show_jobs(admin, as_json=flags.json, out=sys.stdout))


def _wait(flags: argparse.Namespace) -> int:
    from admin.command.wholeness import wait_until_whole

    return _ask_admin(
        flags,
        lambda admin: wait_until_whole(admin, flags.timeout, as_json=flags.json, out=sys.stdout),
    )


def _top(flags: argparse.Namespace) -> int:
    from admin.command.partitions import show_top

    return _ask_admin(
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
    from admin.command.partitions import split_partitions

    return _ask_admin(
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


def _add_down(commands: "argparse._SubParsersAction[FlagParser]") -> None:
    down = commands.add_parser(
        "down",
        help="stop the local cluster",
        description="Stop the cluster that `quorate up` runs on --data-dir and wait until it is gone.",
    )
    down.set_defaults(run=_down)
    add_data_dir(down)


def _down(flags: argparse.Namespace) -> int:
    if not flags.data_dir.is_dir():
        return _fail(f"{flags.data_dir} does not exist")
    pid = running_supervisor(flags.data_dir)
    if pid is None:
        print(f"quorate: no cluster runs on {flags.data_dir}")
        return 0
    try:
        os.kill(pid, signal.SIGTERM)
    except ProcessLookupError:
        pass  # it ended by itself in this moment
    except PermissionError:
        return _fail(f"the supervisor (pid {pid}) belongs to another user")
    for _ in range(round(DOWN_TIMEOUT_S / DOWN_POLL_S)):
        if running_supervisor(flags.data_dir) != pid:
            print("quorate: stopped")
            return 0
        time.sleep(DOWN_POLL_S)
    return _fail(f"the supervisor (pid {pid}) has not stopped after {DOWN_TIMEOUT_S:.0f} s")
