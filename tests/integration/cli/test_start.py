"""What commands load when they start. Imports are most of the time that a short command takes."""

import subprocess
import sys

import pytest

from cli import main as cli
from tests.cluster.harness import ROOT

CATALOG = "catalog.stored_rows"
SETTINGS = "runtime.process.all_settings"
SERVING = {CATALOG, "prometheus_client", "router", "storagenode", "admin.composition"}
CLIENT = {*SERVING, "grpc", "asyncio", "catalog.tables.table_descriptions", "cli.client.exports"}
OTHER_PARSER = "cli.benchmarking.parser"
FEATURES = {"boto3", "botocore", "httpcore", "numpy", "pyarrow", "yaml"}

# Exit handlers run in reverse order, so this one sees what the command's own have done.
PROGRAM = """
import atexit, gc, importlib, sys
from quorate.launcher import main

frozen = gc.get_freeze_count()
atexit.register(lambda: print(gc.get_freeze_count() - frozen, *sys.modules))
importlib.import_module(sys.argv.pop())
main()
"""


@pytest.mark.parametrize(
    ("command", "module", "unwanted"),
    [
        ("down", "cli.launching.down", {*SERVING, SETTINGS, "grpc", "asyncio"}),
        ("status", "cli.operating.status", {*SERVING, SETTINGS}),
        ("up", "cli.up.supervisor", {*SERVING, "grpc"}),
        ("seed", "cli.seeding.running", CLIENT),
        (
            "copy",
            "cli.copying.running",
            {*CLIENT, "cli.copying.following.replicator", "cryptography"},
        ),
        ("compare", "cli.copying.comparing.running", CLIENT),
        ("items", "cli.items.running", {*SERVING, "grpc"}),
        ("local", "quorate._local.main", {"cli.main", "services.advice.costs"}),
    ],
)
def test_a_command_loads_only_what_it_needs(command, module, unwanted):
    arguments = [sys.executable, "-c", PROGRAM, command, "--help", module]
    output = subprocess.check_output(arguments, cwd=ROOT, text=True)
    frozen, *loaded = output.splitlines()[-1].split()
    assert module in loaded
    assert not {*unwanted, *FEATURES, OTHER_PARSER} & {*loaded}
    assert int(frozen) > 0


def commands_of(parser):
    return parser._subparsers._group_actions[0].choices


def test_each_command_has_the_same_flags_alone_as_among_all():
    everything = commands_of(cli.build_parser())
    assert [*everything] == [name for adders in cli._BY_TASK.values() for name in adders]
    for name, parser in everything.items():
        alone = commands_of(cli.build_parser(command=name))
        assert len(alone) < len(everything)
        assert alone[name].format_help() == parser.format_help()
