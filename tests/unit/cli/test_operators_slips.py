"""What the commands for clusters say and ask before they act, against an admin that only notes its calls."""

import io
import json
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import grpc
import pytest

from catalog.cluster_backups.rows import UNREADABLE
from cli.backups.listing import describe_verified
from cli.main import build_parser, main
from cli.up.local_regions import Regions, region_arguments
from proto import admin_pb2, admin_pb2_grpc


class Admin(admin_pb2_grpc.AdminServiceServicer):
    def __init__(self):
        self.requests = []

    def _refuse(self, request, context):
        self.requests.append(request)
        context.abort(grpc.StatusCode.FAILED_PRECONDITION, "noted")

    BackUpCluster = RestoreTable = _refuse

    def Scrub(self, request, context):  # noqa: N802  # named by the schema
        self.requests.append(request)
        yield admin_pb2.PartitionScrub()


@pytest.fixture
def admin(monkeypatch):
    server, service = grpc.server(ThreadPoolExecutor(1)), Admin()
    admin_pb2_grpc.add_AdminServiceServicer_to_server(service, server)
    service.address = f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
    monkeypatch.setenv("QUORATE_ADMIN", service.address)
    server.start()
    yield service
    server.stop(None).wait()


class Terminal(io.StringIO):
    def isatty(self):
        return True


def test_a_change_says_first_where_as_whom_and_by_which_variables(
    admin, monkeypatch, capsys, tmp_path
):
    (file := tmp_path / "keys").write_text(
        "[ops]\naws_access_key_id=AKIA1234\naws_secret_access_key=s"
    )
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", str(file))
    monkeypatch.setenv("AWS_DEFAULT_PROFILE", "ops")
    monkeypatch.setenv("QUORATE_DATA_DIR", str(tmp_path))
    line = (
        f"quorate: writing to the admin at {admin.address} as ...1234 (the profile ops); "
        "variables: AWS_DEFAULT_PROFILE, AWS_SHARED_CREDENTIALS_FILE, QUORATE_ADMIN\n"
    )
    for command in (
        "restore a",
        "backups --delete a",
        "encryption on",
        "auth mode open",
        "split a",
        "regions take-over",
    ):
        main(command.split())
        assert capsys.readouterr().err.startswith(line), command
    for command in ("restore a --dry-run", "backups", "encryption", "auth", "regions"):
        main(command.split())
        assert "writing to" not in capsys.readouterr().err, command


def test_a_recovery_says_where_it_writes(admin, monkeypatch, capsys):
    monkeypatch.setattr("cli.recovery.main.recover", lambda *_, **__: 0)
    monkeypatch.setenv("QUORATE_CATALOG", admin.address)
    assert (main(["recover"]), capsys.readouterr().err) == (0, "")
    main(["recover", "--yes"])
    assert capsys.readouterr().err == (
        f"quorate: writing to the storage nodes at {admin.address} as an admin process; "
        "variables: QUORATE_CATALOG\n"
    )


@pytest.mark.parametrize("stream", [Terminal, io.StringIO])
@pytest.mark.parametrize(
    ("command", "step"),
    [
        ("backup list", "Did you mean `quorate backups`?"),
        ("restore --table a --time 2026-12-24T18:00", "Add Z for UTC"),
    ],
)
def test_a_slip_in_the_input_is_refused_with_its_correction(
    admin, monkeypatch, command, step, stream
):
    east = time.struct_time((2026, 12, 24, 19, 0, 0, 3, 358, 0, "CET", 3600))
    monkeypatch.setattr(time, "localtime", lambda *_: east)
    monkeypatch.setattr(sys, "stdin", stream("y\n"))
    monkeypatch.setattr(sys, "stderr", err := stream())
    assert main(command.split()) == 1
    assert (step in err.getvalue(), admin.requests) == (True, [])


def test_a_search_needs_the_zone_too(monkeypatch, capsys):
    east = time.struct_time((2026, 12, 24, 19, 0, 0, 3, 358, 0, "CET", 3600))
    monkeypatch.setattr(time, "localtime", lambda *_: east)
    with pytest.raises(SystemExit, match="2"):
        main(["audit", "--since", "2026-12-24T18:00"])
    assert "Add Z for UTC, or +0100" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("oldest", "since", "code"),
    [("trail.9", "17:59", 4), ("trail.9", "18:00", 0), ("trail.8", "17:59", 0)],
)
def test_audit_says_when_rotation_has_taken_a_part_of_the_time(tmp_path, oldest, since, code):
    event = {"eventVersion": "1.08", "eventTime": "2026-12-24T18:00:00Z", "eventName": "Scan"}
    (tmp_path / oldest).write_text(json.dumps(event))
    assert main(["audit", str(tmp_path / "trail"), f"--since=2026-12-24T{since}Z"]) == code


def test_scrub_takes_its_table_as_partitions_does(admin, monkeypatch, capsys):
    monkeypatch.setenv("QUORATE_TABLE", "c")
    for command in ("scrub a", "scrub --table b", "scrub"):
        main(command.split())
    assert [each.table_name for each in admin.requests] == ["a", "b", "c"]
    assert "\n1 partition compared" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("command", "reason"),
    [
        ("scrub a --table b", "only one of"),
        ("backups --delete a --delete b", "given twice"),
        ("restore --table a --table b", "given twice"),
        ("wait --timeout 1M", "not one of the units"),
        ("wait --timeout 5GiB", "not one of the units"),
        ("advise --days 36h", "no whole number of days"),
        ("advise --days 6w", "expected 1 to 35, not 42"),
        ("audit --since yesterday", "one meaning"),
    ],
)
def test_wrong_usage(admin, capsys, command, reason):
    with pytest.raises(SystemExit, match="2"):
        main(command.split())
    assert reason in capsys.readouterr().err


@pytest.mark.parametrize("command", ["audit", "slow-requests"])
def test_searches_take_the_times_of_all_commands_and_days(monkeypatch, command):
    now_s, parser = 1_798_135_200, build_parser(command=command)  # 2026-12-24T18:00:00Z
    monkeypatch.setattr(time, "time", lambda: now_s)
    for text, age_s in {
        "10m ago": 600, "1h30m": 5400, "1798135199": 1, "2026-12-24": 64_800, "20261224": 64_800,
        "2026-12-24T17": 3600, "2026-12-24T18:00+01:00": 3600, "1970-01-01": now_s, "99999d": 99_999 * 86_400,
    }.items():  # fmt: skip
        assert parser.parse_args([command, "--since", text]).since == now_s - age_s, text


def test_certs_parses_without_the_variables_of_processes(monkeypatch):
    monkeypatch.setenv("QUORATE_REGION", "eu-west-1")
    flags = build_parser(command="certs").parse_args(["certs", "create", "dir", "--days", "2w"])
    assert (flags.region, flags.days) == (None, 14)


def test_a_lock_does_not_hide_damage():
    found = admin_pb2.Verified(
        table_name="a", problems=[f"{UNREADABLE}: disabled", "a part is missing"]
    )
    assert describe_verified(found).startswith("a: DAMAGED")


def test_up_repeats_no_flag_for_its_regions(tmp_path, capsys):
    typed = [
        "up",
        "--regions",
        "eu-west-1,us-east-1",
        "--verbose",
        "--http-port",
        "0",
        "--routers=2",
    ]
    argv = region_arguments(typed, tmp_path, "127.0.0.1", {"eu-west-1": (1, 2)})
    with mock.patch("subprocess.Popen") as start, mock.patch("signal.signal"):
        Regions(list(argv), tmp_path, io.StringIO(), io.StringIO()).start(argv, {})
    (words,) = start.call_args.args
    flags = build_parser(command="up").parse_args(words[words.index("up") :])
    assert (bool(flags.regions), flags.verbose, flags.http_port, flags.routers) == (
        False,
        True,
        1,
        2,
    )
    assert capsys.readouterr().err == ""


@pytest.mark.parametrize(
    ("form", "encoding"), [({"indent": 2}, "utf-8"), ({"sort_keys": True}, "utf-8"), ({}, "utf-16")]
)
def test_audit_names_events_that_another_tool_has_rewritten(tmp_path, capsys, form, encoding):
    event = {
        "eventVersion": "1.08",
        "eventTime": "2026-12-24T18:00:00Z",
        "eventName": "DeleteTable",
    }
    (file := tmp_path / "trail").write_text(json.dumps(event, **form), encoding)
    assert main(["audit", str(file)]) == 4
    assert "reformatted, or UTF-16: 1" in capsys.readouterr().err
