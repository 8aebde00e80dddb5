"""`quorate local`, the pytest fixtures and the gRPC client with only the names that Python has on Windows."""

import json
import os
import signal
import subprocess
import sys

from tests.cluster.harness import ROOT
from tests.local import process
from tests.support.other_systems import environment_of

WINDOWS = environment_of("windows")
COMMAND = ("env", *(f"{name}={value}" for name, value in WINDOWS.items()), *process.COMMAND)

USERS_TESTS = """
import grpc
from quorate import dynamodb_pb2, dynamodb_pb2_grpc
from quorate.client import CHANNEL_OPTIONS

def test_it_is_windows():
    import pytest
    with pytest.raises(ImportError):
        import fcntl

def test_both_protocols(quorate_db, quorate_table):
    quorate_table.put_item(Item={"pk": "é", "sk": "😀"})
    quorate_db.clock.advance(3600)
    with grpc.insecure_channel(quorate_db.grpc_endpoint, options=CHANNEL_OPTIONS) as channel:
        request = dynamodb_pb2.ScanRequest(table_name="test", consistent_read=True)
        (item,) = dynamodb_pb2_grpc.DynamoDBStub(channel).Scan(request, timeout=30).items
    assert item.attributes["sk"].s == "😀"

def test_the_next_one_begins_empty(quorate_client):
    assert quorate_client.list_tables()["TableNames"] == []
"""

WITH_FOLDERS = """
import sys, time
from pathlib import Path
from quorate.testing import ServerError, local

folder = Path(sys.argv[1])
(folder / "buckets" / "bucket").mkdir(parents=True)
places = f"--backup-store={folder}/backups", f"--buckets={folder}/buckets", f"--audit=file:{folder}/audit"
with local(*places) as db:
    client = db.client()
    db.create_table(TableName="things")
    client.put_item(TableName="things", Item={"pk": {"S": "é"}, "sk": {"S": "b"}})
    arn = client.create_backup(TableName="things", BackupName="one")["BackupDetails"]["BackupArn"]
    while client.describe_backup(BackupArn=arn)["BackupDescription"]["BackupDetails"]["BackupStatus"] == "CREATING":
        time.sleep(0.02)
    client.restore_table_from_backup(TargetTableName="again", BackupArn=arn)
    client.get_waiter("table_exists").wait(TableName="again", WaiterConfig={"Delay": 0.1, "MaxAttempts": 300})
    assert client.scan(TableName="again", ConsistentRead=True)["Count"] == 1
try:
    local(f"--data-dir={folder}/data").__enter__()
except ServerError as error:
    print(error)
"""


def python_on_windows(*arguments, cwd):
    done = subprocess.run(
        [sys.executable, *arguments],
        cwd=cwd, env={**os.environ, **WINDOWS}, capture_output=True, encoding="cp1252", check=False,
    )  # fmt: skip
    assert done.returncode == 0, done.stdout + done.stderr
    assert "Traceback" not in done.stdout + done.stderr, done.stdout + done.stderr
    return done.stdout


def test_the_fixtures_and_the_grpc_client(tmp_path):
    (tmp_path / "test_mine.py").write_text(USERS_TESTS, encoding="utf-8")
    assert "3 passed" in python_on_windows("-m", "pytest", "-qs", cwd=tmp_path)


def test_folders_for_backups_and_audit_work_and_a_data_directory_is_refused(tmp_path):
    assert "quorate local" in python_on_windows("-c", WITH_FOLDERS, tmp_path, cwd=tmp_path)
    events = [json.loads(line) for line in (tmp_path / "audit").read_bytes().splitlines()]
    assert "CreateTable" in {event["eventName"] for event in events}


def test_ctrl_c_stops_the_server_in_order(monkeypatch):
    monkeypatch.setattr(process, "COMMAND", COMMAND)
    with process.running_local() as server:
        server.process.send_signal(signal.SIGINT)
        assert server.process.wait(60) == 0


def test_the_server_ends_with_the_process_that_it_watches(monkeypatch):
    monkeypatch.setattr(process, "COMMAND", COMMAND)
    with (
        subprocess.Popen(["cat"], stdin=subprocess.PIPE) as watched,
        process.running_local("--parent-pid", str(watched.pid)) as server,
    ):
        assert server.process.poll() is None
        watched.kill()
        assert server.process.wait(60) == 0


def test_the_corpus_where_it_needs_sockets_clocks_and_files(tmp_path):
    parts = "protocol or auto_scaling or backups or exports or imports or time_to_live or scan"
    chosen = f"({parts}) and not client"  # it needs nothing more of the system
    arguments = ["-q", "--local", "tests/conformance/test_corpus.py", "-k", chosen]
    arguments.append(f"--basetemp={tmp_path / 'temp'}")
    program = (
        "import sys, pytest, tests.local.process\n"
        f"tests.local.process.COMMAND = {COMMAND!r}\n"
        f"sys.exit(pytest.main({arguments!r}))"
    )
    done = subprocess.run(
        [sys.executable, "-c", program], cwd=ROOT, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stdout[-5000:] + done.stderr
