"""Starting and stopping the server, and what it does to the process of the tests."""

import asyncio
import os
import socket
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import boto3
import pytest

from quorate.testing import Database, ServerError, local
from tests.support.waiting import wait_until

WITHOUT_BOTO3 = """
import gc, subprocess, sys
sys.modules["boto3"] = sys.modules["botocore"] = None
import quorate.testing

with quorate.testing.local() as db, db.environment():
    db.create_table(TableName="things")
    assert not {"datamodel", "proto", "runtime", "router", "grpc", "msgspec", "pytest"} & set(sys.modules)
    (started,) = (each for each in gc.get_objects() if type(each) is subprocess.Popen)
    try:
        db.client()
    except ImportError as error:
        print(error, started.pid, sep=chr(10), flush=True)
        input()
"""


def test_without_boto3_and_when_the_parent_is_killed(tmp_path):
    (tmp_path / "msgspec.py").write_text("raise SystemExit('a module of the project')")
    with subprocess.Popen(
        [sys.executable, "-c", WITHOUT_BOTO3],
        cwd=tmp_path,
        env={**os.environ, "QUORATE_DATA_DIR": str(tmp_path / "data")},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    ) as parent:
        assert "pip install boto3" in parent.stdout.readline()
        child = parent.stdout.readline().strip()
        assert "local" in _argv(child)
        parent.kill()
    wait_until(lambda: not _argv(child))
    assert not (tmp_path / "data").exists()


def _argv(pid):
    try:
        return Path("/proc", pid, "cmdline").read_text(errors="replace").split("\0")[:-1]
    except OSError:
        return []


def test_a_wrong_flag_is_explained():
    with pytest.raises(ServerError, match="argument --throughput"), local("--throughput=much"):
        pass


def test_a_reset_deletes_stored_data_only_if_the_tests_made_it_or_a_flag_allows_it(tmp_path):
    stored = f"--data-dir={tmp_path}"
    with local(stored) as db:
        db.reset()
        db.create_table(TableName="kept")
    with local(stored) as db:
        with pytest.raises(ValueError, match="--allow-reset"):
            db.reset()
        assert db.client().list_tables()["TableNames"] == ["kept"]
    with local(stored, "--allow-reset") as db:
        db.reset()
        assert db.client().list_tables()["TableNames"] == []


def test_two_regions_from_asyncio():
    async def work():
        async with local("--regions", "eu-west-1,us-west-2") as db:
            other = db.regions["us-west-2"]
            db.faults.error(operation="CreateTable")
            other.create_table(TableName="things")
            assert (db.region, db.requests()) == ("eu-west-1", [])
            db.reset()
            assert other.requests() == []
        return db

    with pytest.raises(ServerError, match="no answer"):
        asyncio.run(work()).reset()


def test_the_developers_own_settings_are_ignored_and_restored(db, monkeypatch):
    with socket.socket() as refusing:
        refusing.bind(("127.0.0.1", 0))
        nowhere = f"http://127.0.0.1:{refusing.getsockname()[1]}"
        for name in ("http_proxy", "HTTP_PROXY", "AWS_ENDPOINT_URL"):
            monkeypatch.setenv(name, nowhere)
        for name in ("no_proxy", "NO_PROXY"):
            monkeypatch.delenv(name, raising=False)
        monkeypatch.setenv("AWS_PROFILE", "missing")
        before = dict(os.environ), boto3.DEFAULT_SESSION
        with closing(Database(db.endpoint)) as fresh:
            assert fresh.client(retries=0).list_tables()["TableNames"] == ["things"]
            with fresh.environment(), closing(boto3.client("dynamodb")) as plain:
                assert plain.meta.endpoint_url == db.endpoint
                assert plain.list_tables()["TableNames"] == ["things"]
        is_restored = (
            dict(os.environ),
            boto3.DEFAULT_SESSION,
        ) == before  # a diff could show secrets
        assert is_restored
