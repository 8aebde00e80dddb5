"""`quorate apply`, run in the test's process against a `quorate local` for each module."""

import json
import os
import threading
from contextlib import closing
from typing import NamedTuple

import boto3
import pytest

from cli.client import endpoints
from cli.main import main
from quorate.testing import local

READS = ("Describe", "List", "Get", "Scan")


class Result(NamedTuple):
    """A run: its exit code, what it printed, and the operations of the changes that it sent."""

    code: int
    out: str
    err: str
    sent: list[str]


@pytest.fixture(scope="module")
def flags():
    return ()


@pytest.fixture(scope="module")
def server(flags):
    with local("--account-id=123456789012", *flags) as database:
        yield database


@pytest.fixture
def db(server):
    server.reset()
    yield server
    server.close()


@pytest.fixture
def client(db):
    return db.client()


@pytest.fixture
def scaler(db):
    with closing(boto3.client("application-autoscaling", **db.client_options)) as client:
        yield client


@pytest.fixture
def environment(monkeypatch, tmp_path):
    for name in [name for name in os.environ if name.startswith(("AWS_", "QUORATE_"))]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    monkeypatch.setattr(endpoints, "FIRST_PAUSE_S", 0.005)


@pytest.fixture
def apply(db, environment, monkeypatch, tmp_path, capsys):
    """Runs the command on a template, or on the text of one in YAML.

    `around(operation, send)` takes the place of sending each change.
    """
    call = endpoints.Endpoint.call

    def run(template, *arguments, around=lambda _, send: send(), to=db, path=None):
        sent = []

        def noted(endpoint, operation, *more, **named):
            if (
                operation.startswith(READS)
                or threading.current_thread() is not threading.main_thread()
            ):
                return call(endpoint, operation, *more, **named)
            sent.append(operation)
            return around(operation, lambda: call(endpoint, operation, *more, **named))

        is_yaml = isinstance(template, str)
        file = tmp_path / (path or ("template.yaml" if is_yaml else "template.json"))
        file.parent.mkdir(exist_ok=True)
        file.write_text(template if is_yaml else json.dumps(template))
        with monkeypatch.context() as patch:
            patch.setattr(endpoints.Endpoint, "call", noted)
            code = main(["apply", str(file), "--to", to.endpoint, *arguments])
        return Result(code, *capsys.readouterr(), sent)

    return run


@pytest.fixture
def converge(apply):
    """Applies a template, and checks that a second run finds nothing to do. Returns the first run."""

    def run(template, *arguments, **more):
        first = apply(template, "--yes", *arguments, **more)
        assert first.code == 0, first
        more.pop("around", None)
        second = apply(template, "--yes", *arguments, **more)
        assert (second.code, second.sent) == (0, []), second
        assert second.out.endswith("Nothing to do.\n")
        return first

    return run
