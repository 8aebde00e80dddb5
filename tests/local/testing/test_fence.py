"""A test reaches no endpoint but its own databases. The "real" endpoint is a server on loopback."""

import re
import subprocess
import sys
import threading
from contextlib import closing, suppress
from http.server import BaseHTTPRequestHandler, HTTPServer

import boto3
import pytest
from botocore.awsrequest import AWSResponse

from quorate._fence import ForeignEndpoint
from quorate.client import Client
from quorate.testing import _aws, allow_endpoint, local
from router.services.table import SERVICES
from tests.local.testing.repeat import ROOT, run_pytest

KEYS = {"AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "b", "AWS_DEFAULT_REGION": "us-east-1"}
SUITE = """
import os, threading
from contextlib import suppress
import boto3, pytest, quorate.testing

TABLE = boto3.resource("dynamodb").Table("test")

def delete(name):
    TABLE.delete_item(Key={"pk": name})

@pytest.fixture
def before():
    delete("before")

@pytest.fixture
def after():
    yield
    delete("after")

def test_plain(quorate_db):
    delete("plain")

def test_endless_retries(quorate_db):
    while True:
        with suppress(Exception):
            return delete("retried")

def test_swallowed(quorate_db):
    with suppress(BaseException):
        delete("swallowed")

@pytest.mark.xfail
def test_expected_to_fail(quorate_db):
    delete("expected")

def test_thread(quorate_db):
    thread = threading.Thread(target=delete, args=["thread"])
    thread.start()
    thread.join()

def test_earlier_fixture(before, quorate_db):
    pass

def test_later_teardown(after, quorate_db):
    pass

def test_own_client(quorate_table):
    assert boto3.Session().client("dynamodb").list_tables()["TableNames"] == ["test"]

def test_meant(quorate_db):
    with quorate.testing.allow_endpoint(os.environ["AWS_ENDPOINT_URL"]):
        delete("meant")

def test_without_fixtures():
    delete("free")
"""
WITH_ASYNCIO = """
import asyncio, sys
from aiobotocore.session import get_session
import quorate.testing

async def main():
    async with get_session().create_client("dynamodb") as early, quorate.testing.local() as db:
        with db.environment():
            async with get_session().create_client("dynamodb") as own:
                print((await own.list_tables())["TableNames"])
            await early.list_tables()

asyncio.run(main())
"""


class _Answering(BaseHTTPRequestHandler):
    def do_POST(self):
        self.server.bodies.append(self.rfile.read(int(self.headers["content-length"])).decode())
        self.send_response(200)
        self.send_header("Content-Length", "2")
        self.end_headers()
        self.wfile.write(b"{}")

    def log_message(self, *_):
        pass


@pytest.fixture
def real(monkeypatch):
    """The endpoint of the developer's shell, which notes what it gets."""
    with HTTPServer(("127.0.0.1", 0), _Answering) as server:
        server.bodies, server.url = [], f"http://127.0.0.1:{server.server_port}"
        for name, value in (KEYS | {"AWS_ENDPOINT_URL": server.url, "no_proxy": "*"}).items():
            monkeypatch.setenv(name, value)
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield server
        server.shutdown()


def test_only_tests_that_mean_it_reach_the_shells_endpoint(real, tmp_path):
    (tmp_path / "test_it.py").write_text(SUITE)
    done = run_pytest(tmp_path, "-rfE")
    assert [re.search(r'"S": "(\w+)"', body)[1] for body in real.bodies] == ["meant", "free"]
    assert sorted(re.findall(r"^(FAILED|ERROR) test_it.py::test_(\w+)", done.stdout, re.M)) == [
        *(("ERROR", name) for name in ("earlier_fixture", "later_teardown")),
        *(("FAILED", name) for name in ("endless_retries", "expected_to_fail", "plain")),
        *(("FAILED", name) for name in ("swallowed", "thread")),
    ], done.stdout
    assert f"{real.url} is not this test's database. Its client was made before" in done.stdout


def test_a_block_fails_at_its_end_if_its_code_swallows_the_refusal(real, server):
    with closing(boto3.Session().client("dynamodb")) as early:
        with pytest.raises(ForeignEndpoint), server.environment(), suppress(BaseException):
            early.list_tables()
        assert real.bodies == []
        early.list_tables()
    assert real.bodies == ["{}"]


def test_a_service_without_a_variable_is_refused_and_others_are_not(real, server):
    with server.environment(), closing(boto3.client("sqs")) as sqs:
        sqs.list_queues()
    with (
        pytest.raises(ForeignEndpoint, match="Set AWS_ENDPOINT_URL_KMS to"),
        server.environment(),
    ):
        boto3.client("kms").schedule_key_deletion(KeyId="a")
    assert real.bodies == ["{}"]


def test_every_service_of_a_router_is_fenced():
    assert _aws.SERVICES.keys() == {each.signing_name for each in SERVICES} | {"streams.dynamodb"}


def test_a_double_inside_the_process_answers(real, server):
    class Body:
        def stream(self):
            yield b'{"TableNames": ["double"]}'

    with closing(boto3.Session().client("dynamodb")) as early, server.environment():
        early.meta.events.register("before-send", lambda **_: AWSResponse("", 200, {}, Body()))
        assert early.list_tables()["TableNames"] == ["double"]


def test_several_databases_are_reached_by_any_name_of_loopback(db):
    with db.environment(), local() as other:
        assert other.client().list_tables()["TableNames"] == []
        url = db.endpoint.replace("127.0.0.1", "localhost")
        with closing(boto3.client("dynamodb", endpoint_url=url)) as client:
            assert client.list_tables()["TableNames"] == ["things"]
        with Client(other.grpc_endpoint) as client:
            assert client.list_tables()["TableNames"] == []


def test_quorates_own_client_is_fenced(db, monkeypatch):
    monkeypatch.setattr("quorate._fence._own", set())  # so the server stands for a real cluster
    with Client(db.grpc_endpoint) as early:
        with pytest.raises(ForeignEndpoint, match="grpc_endpoint"), db.environment():
            early.delete_table(TableName="things")
        with db.environment(), allow_endpoint(db.grpc_endpoint):
            assert early.list_tables()["TableNames"] == ["things"]


@pytest.mark.needs("python-with-aiobotocore")
def test_aiobotocore_is_fenced(real):
    where = "import sysconfig; print(sysconfig.get_path('purelib'), end='')"
    packages = subprocess.check_output(["python-with-aiobotocore", "-c", where], text=True)
    code = f"import sys; sys.path.insert(0, {packages!r})\n{WITH_ASYNCIO}"
    done = subprocess.run([sys.executable, "-c", code], cwd=ROOT, capture_output=True, text=True)
    assert (done.returncode, done.stdout, real.bodies) == (1, "[]\n", []), done.stderr
    assert "is not this test's database" in done.stderr
