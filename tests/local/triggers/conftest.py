"""One server for each module, reset for each test."""

from contextlib import ExitStack, closing

import boto3
import pytest

from quorate.testing import local
from tests.support.triggers import create_table


@pytest.fixture(scope="module")
def buckets(tmp_path_factory):
    folder = tmp_path_factory.mktemp("buckets")
    (folder / "bucket").mkdir()
    return folder


@pytest.fixture(scope="module")
def flags():
    return ()


@pytest.fixture(scope="module")
def server(flags, buckets):
    with local(f"--buckets={buckets}", *flags) as database:
        yield database


@pytest.fixture
def db(server):
    yield server
    server.reset()


@pytest.fixture(scope="module")
def client_of(server):
    """Makes a client of any service, at the server or at another endpoint."""
    with ExitStack() as stack:
        session = boto3.Session()
        yield lambda name, **options: stack.enter_context(
            closing(session.client(name, **server.client_options | options))
        )


@pytest.fixture
def client(db):
    with closing(db.client(retries=0)) as made:
        yield made


@pytest.fixture
def functions(db):
    with closing(db.lambda_client(retries=0)) as made:
        yield made


@pytest.fixture
def stream(client):
    """The stream of a new table `orders`."""
    return create_table(client)
