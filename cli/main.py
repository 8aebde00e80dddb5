"""The `quorate` command: a local cluster (`up`, `down`), what operators ask of any (`status`, `scrub`, `drain`,
...), and single processes for containers.

The commands in `processes.MODULES` get everything after their name passed to their own `main`. `local` is
only listed here; `quorate/launcher.py` runs it.
"""

import argparse
import importlib
import os
import sys
from collections.abc import Callable, Sequence
from typing import TypeAlias

from cli.base.failures import CommandFailed
from cli.base.refusals import with_json_failure
from cli.connecting.admin_list import DifferentClusters
from cli.connecting.connection import NotAdmitted
from cli.operating.parser import Commands
from cli.processes import MODULES, run_process
from cli.up.cluster_file import (
    AlreadyRunning,
    CannotStart,
    ClusterFileError,
)
from cli.up.ports import PortTaken
from runtime.process.key_files import BadKey
from runtime.settings.flags import FlagParser, typed_only

PROCESSES = {
    "storagenode": "run one storage node",
    "router": "run one request router",
    "admin": "run one control plane process",
    "function-runner": "run the zip files of functions for an admin, as another user",
}

_USAGE = "quorate [-h] [--version] [--completion SHELL] COMMAND ..."
_DESCRIPTION = "Quorate: an open, self-hosted DynamoDB."
_EPILOG = "`quorate COMMAND --help` explains a command and its flags."

_Adder: TypeAlias = Callable[[Commands], object]


def _from(module: str, function: str) -> _Adder:
    """Return what adds a command with a function of this package, whose module is imported only then."""

    def add(commands: Commands) -> None:
        getattr(importlib.import_module(f"cli.{module}"), function)(commands)

    return add


def _listed(name: str, summary: str) -> _Adder:
    """Return what adds a command to the list only, because it is run before any parsing."""
    return lambda commands: commands.add_parser(name, help=summary)


_BY_TASK: dict[str, dict[str, _Adder]] = {
    "run on this machine": {
        "up": _from("launching.up", "add_up"),
        "down": _from("launching.down", "add_down"),
        "local": _listed("local", "run a DynamoDB for tests: one process, in memory"),
    },
    "create and move tables": {
        "seed": _from("seeding.parser", "add_seed"),
        "apply": _from("applying.parser", "add_apply"),
        "copy": _from("copying.parser", "add_copy"),
        "compare": _from("copying.comparing.parser", "add_compare"),
        "switch": _from("copying.switching.parser", "add_switch"),
    },
    "work on items": {
        "items": _from("items.parser", "add_items"),
        "erase": _from("erasing.parser", "add_erase"),
        "rewind": _from("rewinding.parser", "add_rewind"),
        "history": _from("rewinding.history.parser", "add_history"),
        "sql": _from("analytics.parser", "add_sql"),
        "parquet": _from("analytics.parser", "add_parquet"),
    },
    "watch and measure": {
        "status": _from("operating.parser", "add_status"),
        "doctor": _from("diagnosing.parser", "add_doctor"),
        "console": _from("launching.console", "add_console"),
        "partitions": _from("operating.parser", "add_partitions"),
        "top": _from("operating.parser", "add_partitions"),
        "jobs": _from("operating.parser", "add_partitions"),
        "triggers": _from("operating.parser", "add_triggers"),
        "slow-requests": _from("diagnosing.slow_requests_parser", "add_slow_requests"),
        "advise": _from("advice.parser", "add_advise"),
        "usage": _from("usage.parser", "add_usage"),
        "bench": _from("benchmarking.parser", "add_bench"),
    },
    "change the cluster": {
        "drain": _from("operating.parser", "add_drain"),
        "undrain": _from("operating.parser", "add_drain"),
        "decommission": _from("operating.parser", "add_drain"),
        "balancing": _from("operating.parser", "add_balancing"),
        "wait": _from("operating.parser", "add_wait"),
        "split": _from("operating.parser", "add_split"),
        "quota": _from("operating.quota_parser", "add_quota"),
        "regions": _from("regions.parser", "add_regions"),
    },
    "back up and repair": {
        "backup": _from("backups.parser", "add_backups"),
        "restore": _from("backups.parser", "add_backups"),
        "backups": _from("backups.parser", "add_backups"),
        "replace-store": _from("operating.replace_store", "add_replace_store"),
        "scrub": _from("operating.parser", "add_scrub"),
        "recover": _from("operating.parser", "add_recover"),
        "new-identity": _listed(
            "new-identity", "make a copy of data directories a cluster of its own"
        ),
    },
    "secure the cluster": {
        "auth": _from("access.auth_parser", "add_auth"),
        "encryption": _from("access.auth_parser", "add_encryption"),
        "certs": _from("access.certs", "add_certs"),
        "audit": _from("access.audit_parser", "add_audit"),
    },
    "run one process, as in a container": {
        name: _listed(name, f"{summary} (--help lists its flags)")
        for name, summary in PROCESSES.items()
    },
}
"""What adds each command, under the headings and in the order of `quorate --help`."""


def main(argv: Sequence[str] | None = None, version: str | None = None) -> int:
    """Run the command; returns its exit code (2: wrong usage, 1: it failed, with a message on stderr)."""
    arguments = list(sys.argv[1:] if argv is None else argv)
    if arguments and arguments[0] in MODULES:
        return run_process(MODULES[arguments[0]], arguments[1:])
    parser = build_parser(version, arguments[0] if arguments else "")
    flags = parser.parse_args(arguments)
    flags.arguments, flags.variables = arguments, parser.variables
    return with_json_failure(lambda: _run(flags)) if vars(flags).get("json") else _run(flags)


def _run(flags: argparse.Namespace) -> int:
    run: Callable[[argparse.Namespace], int] = flags.run
    try:
        return run(flags)
    except (
        AlreadyRunning,
        BadKey,
        CannotStart,
        ClusterFileError,
        CommandFailed,
        DifferentClusters,
        NotAdmitted,
        PermissionError,
        PortTaken,
    ) as error:
        print(f"quorate: {error}", file=sys.stderr)
        return 1
    except BrokenPipeError:
        # The reader of our output has exited (`quorate status | head`), so there is nothing to report.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return 1


class _ShowVersion(argparse.Action):
    def __call__(self, parser: argparse.ArgumentParser, *_: object) -> None:
        from importlib import metadata  # slow to import

        print(f"quorate {self.const or metadata.version('quorate')}")
        parser.exit()


class _ShowCompletion(argparse.Action):
    def __call__(
        self, parser: argparse.ArgumentParser, _: object, shell: object, *__: object
    ) -> None:
        from cli.completion import completion_script  # no command needs its library

        print(completion_script(parser, str(shell)))
        parser.exit()


def build_parser(version: str | None = None, command: str = "") -> FlagParser:
    """The parser of everything but the single processes, whose flags are their own.

    `--version` shows `version`, or else that of the installed distribution. If `command` names a command, the
    others are left out, because importing and building all parsers takes longer than most commands do.
    """
    parser = FlagParser(prog="quorate", usage=_USAGE, description=_DESCRIPTION, epilog=_EPILOG)
    parser.add_argument(
        "--version", action=_ShowVersion, nargs=0, const=version, help="show the version and exit"
    )
    completion = parser.add_argument(
        "--completion",
        action=_ShowCompletion,
        choices=("bash", "zsh"),
        metavar="SHELL",
        help="print the script that completes commands in bash or zsh, and exit",
    )
    typed_only(completion)
    commands = parser.add_subparsers(
        prog="quorate", metavar="COMMAND", required=True, help=argparse.SUPPRESS
    )
    for adders in _BY_TASK.values():
        if command in adders:
            adders[command](commands)
            return parser
    # argparse shows all subcommands as one list. So that list is hidden, and its lines are dealt out to groups.
    lines = commands._choices_actions
    for task, adders in _BY_TASK.items():
        first = len(lines)
        for name, add in adders.items():
            if name not in commands.choices:  # one function may add several commands
                add(commands)
        parser.add_argument_group(task)._group_actions += lines[first:]
    return parser
