"""`quorate local` as its users start and stop it."""

import json
import socket
import subprocess
from contextlib import closing

import pytest

from cli.up.local_regions import last_uses
from quorate._local.flags import flags_of, parse_flags
from runtime.process.all_settings import SETTINGS
from runtime.settings.setting import ADMIN, ROUTER, Setting
from tests.cluster.harness import ROOT
from tests.conformance.tables import create_request
from tests.conformance.transports import GrpcTransport, HttpTransport
from tests.local.process import COMMAND, running_local

KEY = {"pk": {"S": "a"}}


def send(transport, operation, **members):
    return transport.send(operation, json.dumps({"TableName": "items", **members}))


def refusal(*flags):
    command = last_uses([*COMMAND, *flags])
    done = subprocess.run(
        command, cwd=ROOT, capture_output=True, text=True, timeout=120, check=False
    )
    assert (done.returncode, done.stdout) == (1, "")
    (line,) = done.stderr.splitlines()
    return line


def test_it_serves_without_files_and_ends_with_the_process_it_watches(tmp_path):
    with (
        subprocess.Popen(["cat"], stdin=subprocess.PIPE) as watched,
        running_local(f"--parent-pid={watched.pid}", cwd=tmp_path) as local,
        closing(HttpTransport(local.http)) as http,
        closing(GrpcTransport(local.grpc)) as grpc,
    ):
        # The first look of a waiter succeeds, so it never sleeps.
        send(http, "CreateTable", **create_request("items", "S"))
        assert send(grpc, "DescribeTable").members["Table"]["TableStatus"] == "ACTIVE"
        send(grpc, "DeleteTable")
        assert send(http, "DescribeTable").code == "ResourceNotFoundException"
        assert not list(tmp_path.iterdir())
        watched.communicate()
        assert local.process.wait(60) == 0


def test_a_data_directory_survives_a_kill_and_has_one_user(tmp_path):
    flag = f"--data-dir={tmp_path}"
    with running_local(flag) as local, closing(HttpTransport(local.http)) as http:
        assert "in use" in refusal(flag)
        send(http, "CreateTable", **create_request("items", "S"))
        send(http, "PutItem", Item=KEY)
        local.process.kill()
        local.process.wait()
    assert "--regions us-east-1" in refusal(flag, "--region=eu-west-1")
    with running_local(flag) as local, closing(HttpTransport(local.http)) as http:
        assert send(http, "GetItem", Key=KEY).members == {"Item": KEY}


def test_a_port_in_use_is_not_shared():
    with socket.create_server(("127.0.0.1", 0), reuse_port=True) as taken:
        assert "--http-port" in refusal(f"--http-port={taken.getsockname()[1]}")


def test_it_listens_beyond_loopback_only_when_told_to():
    assert "--insecure" in refusal("--host=0.0.0.0")


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        ("--http-port=65535 --regions=us-east-1,eu-west-1", "ports end at 65535"),
        ("--http-port=9000 --grpc-port=9001 --regions=us-east-1,eu-west-1", "overlap"),
        ("--data-dir=", "nothing would be kept"),
        ("--region=a/b --data-dir=data", "no name of a region"),
    ],
)
def test_wrong_usage(flags, message, capsys):
    with pytest.raises(SystemExit, match="2"):
        parse_flags(flags.split())
    assert message in capsys.readouterr().err


def test_a_new_setting_is_a_flag_without_further_work(monkeypatch):
    new = Setting(flag="--novelty", of=(ROUTER,), kind=int, default=3, help="")
    monkeypatch.setattr("quorate._local.flags.SETTINGS", (*SETTINGS, new))
    for given, expected in (([], 3), (["--novelty=0"], 0)):
        assert flags_of(ROUTER, "us-east-1", parse_flags(given)).novelty == expected


@pytest.mark.parametrize(
    ("given", "units"), [([], 0), (["--throughput=enforce"], 1000), (["--split-write-units=5"], 5)]
)
def test_load_splits_partitions_only_on_request(given, units):
    assert flags_of(ADMIN, "us-east-1", parse_flags(given)).split_write_units == units
