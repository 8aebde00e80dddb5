"""The command line: usage, dispatch to processes, down and status without a cluster."""

import json
import os
import re
import socket
import sys
from types import SimpleNamespace

import pytest

from cli import main as cli
from cli.launching import down
from cli.up.cluster_file import AlreadyRunning
from cli.up.ports import PortTaken


def _usage_error(capsys, *argv: str) -> str:
    with pytest.raises(SystemExit) as ending:
        cli.main(argv)
    assert ending.value.code == 2
    return capsys.readouterr().err


@pytest.mark.parametrize("name", ["storagenode", "router", "admin"])
def test_processes_get_everything_after_their_name(monkeypatch, name):
    seen = []

    def run(arguments: list[str]) -> int:
        seen.append(arguments)
        return 7

    monkeypatch.setitem(sys.modules, cli.MODULES[name], SimpleNamespace(main=run))
    assert cli.main([name, "--name", "x", "--help"]) == 7
    assert seen == [["--name", "x", "--help"]]


def test_help_names_every_command(capsys):
    with pytest.raises(SystemExit) as ending:
        cli.main(["--help"])
    assert ending.value.code == 0
    text = capsys.readouterr().out
    for command in (
        *("up", "status", "scrub", "drain", "undrain", "decommission", "balancing", "down"),
        *("storagenode", "router", "admin"),
    ):
        assert f"\n  {command} " in text


def test_up_help_names_every_option(capsys):
    with pytest.raises(SystemExit):
        cli.main(["up", "--help"])
    text = capsys.readouterr().out
    for option in (
        *("--data-dir", "--http-port", "--grpc-port", "--host", "--storage-nodes", "--routers"),
        *("--region", "--account-id", "--no-restart", "--no-fsync", "--insecure", "--log-format"),
        "QUORATE_SOME_FLAG",
    ):
        assert option in text


def test_version(capsys):
    with pytest.raises(SystemExit) as ending:
        cli.main(["--version"])
    assert ending.value.code == 0
    assert capsys.readouterr().out.startswith("quorate ")
    with pytest.raises(SystemExit):
        cli.main(["--version"], "1.2.3")
    assert capsys.readouterr().out == "quorate 1.2.3\n"


@pytest.mark.parametrize(
    ("argv", "message"),
    [
        ([], "required: COMMAND"),
        (["fly"], "invalid choice: 'fly'"),
        (["up", "--http-port", "65536"], "expected 0 to 65535, not 65536"),
        (["up", "--http-port", "many"], "invalid number value: 'many'"),
        (["up", "--storage-nodes", "0"], "expected 1 to"),
        (["up", "--routers", "0"], "expected 1 to"),
        (["up", "--account-id", "12"], "twelve digits"),
        (["up", "--log-format", "xml"], "invalid choice: 'xml'"),
    ],
)
def test_wrong_usage(capsys, argv, message):
    assert message in _usage_error(capsys, *argv)


@pytest.fixture
def ran(monkeypatch):
    """Options that `up` was run with, without running it."""
    seen = []

    def run_cluster(options):
        seen.append(options)
        return 0

    monkeypatch.setattr("cli.up.supervisor.run_cluster", run_cluster)
    monkeypatch.setattr("cli.launching.up.configure_logging", lambda *_: None)
    return seen


def test_up_flags_and_variables_become_options(ran, monkeypatch, tmp_path, capsys):
    monkeypatch.setenv("QUORATE_REGION", "eu-west-1")
    monkeypatch.chdir(tmp_path)
    argv = "up --http-port 0 --storage-nodes 5 --routers 2 --no-restart --no-fsync --account-id 123456789012"
    assert cli.main(argv.split()) == 0
    (options,) = ran
    assert options.data_dir == tmp_path / ".quorate"
    assert (options.http_port, options.grpc_port) == (0, 50051)
    assert (options.storage_nodes, options.routers) == (5, 2)
    assert (options.restart, options.fsync, options.insecure) == (False, False, False)
    assert (options.region, options.account_id) == ("eu-west-1", "123456789012")
    assert "WILL be lost" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("flags", "counts"),
    [("", (0, 1)), ("--nodes-per-host 6", (6, 6)), ("--nodes-per-host 6 --routers 2", (6, 2))],
)
def test_one_flag_sets_the_numbers_of_storage_nodes_and_routers(ran, flags, counts):
    assert cli.main(["up", *flags.split()]) == 0
    assert (ran[0].storage_nodes, ran[0].routers) == counts


def test_up_refuses_to_be_open_beyond_loopback(ran):
    with pytest.raises(SystemExit, match=r"refusing to listen on 0\.0\.0\.0:8000.*--insecure"):
        cli.main(["up", "--host", "0.0.0.0", "--auth", "report"])
    assert not ran
    with pytest.raises(SystemExit, match=r"0\.0\.0\.0:8000 without TLS.*--tls certs.*--tls-proxy"):
        cli.main(["up", "--host", "0.0.0.0"])
    for protection in ("--tls=certs", "--tls-proxy"):
        assert cli.main(["up", "--host", "0.0.0.0", protection]) == 0
        assert ran.pop().passed_on["--auth"] == "enforce"
    assert cli.main(["up", "--host", "0.0.0.0", "--insecure"]) == 0
    assert cli.main(["up", "--host", "[::1]"]) == 0
    assert [options.host for options in ran] == ["0.0.0.0", "::1"]


@pytest.mark.parametrize(
    ("error", "message"),
    [
        (AlreadyRunning("/data", 7), "a cluster already runs on /data (supervisor pid 7)"),
        (PortTaken("cannot listen on 127.0.0.1:8000"), "cannot listen on 127.0.0.1:8000"),
        (PermissionError(13, "Permission denied"), "Permission denied"),
    ],
)
def test_up_explains_why_it_cannot(ran, monkeypatch, capsys, error, message):
    def fail(options):
        raise error

    monkeypatch.setattr("cli.up.supervisor.run_cluster", fail)
    assert cli.main(["up"]) == 1
    assert message in capsys.readouterr().err


def test_down_without_a_cluster(tmp_path, capsys):
    assert cli.main(["down", "--data-dir", str(tmp_path)]) == 0
    assert "no cluster runs" in capsys.readouterr().out
    assert cli.main(["down", "--data-dir", str(tmp_path / "missing")]) == 1


def test_down_gives_up_in_the_end(tmp_path, monkeypatch, capsys):
    monkeypatch.setattr(down, "running_supervisor", lambda _: os.getpid())
    monkeypatch.setattr(down.os, "kill", lambda *_: None)
    monkeypatch.setattr(down, "DOWN_TIMEOUT_S", 0.1)
    assert cli.main(["down", "--data-dir", str(tmp_path)]) == 1
    assert "has not stopped" in capsys.readouterr().err


def test_status_without_a_cluster(tmp_path, capsys):
    assert cli.main(["status", "--data-dir", str(tmp_path)]) == 1
    assert "start one with `quorate up`" in capsys.readouterr().err


def _asked(monkeypatch, *argv: str) -> tuple[str, bool]:
    """Which address `quorate status` asks, and whether it knows the local cluster."""
    seen = []

    def show_status(admin, cluster, **_):
        seen.append((admin.address, cluster is not None))
        return 0

    monkeypatch.setattr("cli.operating.status.show_status", show_status)
    assert cli.main(["status", *argv]) == 0
    return seen[0]


def test_commands_find_the_admin_by_flags_then_by_the_variable(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    process = {"name": "admin-0", "role": "admin", "az": "az1", "pid": 1, "address": "a:1"}
    process |= {"grpc": "local:1", "metrics": "", "argv": [], "env": {}, "cwd": ""}
    content = {"http": "", "grpc": "", "supervisor": 1, "processes": [process]}
    (tmp_path / ".quorate").mkdir()
    (tmp_path / ".quorate" / "cluster.json").write_text(json.dumps(content))
    assert _asked(monkeypatch) == ("local:1", True)
    assert _asked(monkeypatch, "--admin", "there:2") == ("there:2", False)
    monkeypatch.setenv("QUORATE_ADMIN", "pod:3")
    assert _asked(monkeypatch) == ("pod:3", False)
    assert _asked(monkeypatch, "--admin", "there:2") == ("there:2", False)
    assert _asked(monkeypatch, "--data-dir", ".quorate") == ("local:1", True)
    assert _asked(monkeypatch, "--data-dir", "x", "--admin", "there:2") == ("there:2", False)
    monkeypatch.setenv("QUORATE_DATA_DIR", "/data")
    assert _asked(monkeypatch) == ("pod:3", False)


@pytest.mark.parametrize(
    "command",
    [
        *(["status"], ["scrub"], ["scrub", "--indexes"], ["drain", "n"], ["undrain", "n"]),
        ["balancing", "pause"],
        *(["decommission", "n"], ["partitions"], ["top", "--once"], ["split", "t"], ["jobs"]),
        *(["regions"], ["regions", "list"], ["regions", "remove", "x"]),
    ],
    ids=" ".join,
)
def test_every_command_takes_the_admin_from_the_variable(tmp_path, monkeypatch, capsys, command):
    monkeypatch.chdir(tmp_path)
    with socket.socket() as nobody:  # bound, and nobody listens
        nobody.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{nobody.getsockname()[1]}"
        monkeypatch.setenv("QUORATE_ADMIN", address)
        assert cli.main(command) == 1
    said = capsys.readouterr().err
    assert "onnect" in said, "it was asked"
    assert "quorate up" not in said


def test_a_flag_before_a_subcommand_counts_more_than_the_variable(monkeypatch):
    monkeypatch.setenv("QUORATE_ADMIN", "pod:3")
    flags = cli.build_parser().parse_args(["regions", "--admin", "there:2", "list"])
    assert flags.admin == "there:2"


def test_nobody_in_a_container_is_told_to_run_up(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_LINK_LISTEN", "0.0.0.0:7000")
    assert cli.main(["status"]) == 1
    said = capsys.readouterr().err
    assert "QUORATE_ADMIN" in said
    assert "quorate up" not in said


def test_status_of_a_cluster_without_admin(tmp_path, capsys):
    content = {"http": "", "grpc": "", "supervisor": 1, "processes": []}
    (tmp_path / "cluster.json").write_text(json.dumps(content))
    assert cli.main(["status", "--data-dir", str(tmp_path)]) == 1
    assert "no admin process" in capsys.readouterr().err


def test_the_help_lists_each_command_once_under_a_task():
    parser = cli.build_parser()
    commands = next(
        action.choices for action in parser._actions if isinstance(action.choices, dict)
    )
    _, _, tasks = parser.format_help().partition("\nrun on this machine:\n")
    assert sorted(re.findall(r"^  ([a-z-]+)", tasks, re.MULTILINE)) == sorted(commands)
    assert re.search(r"^watch and measure:\n  status ", tasks, re.MULTILINE)
