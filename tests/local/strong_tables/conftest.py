"""One server with three regions for these tests, emptied before each. `in_process.py` has one without ports."""

import pytest

from quorate.testing import local
from tests.support.strong_tables import HERE, REGIONS_FLAG, make_strong


@pytest.fixture(scope="package")
def server():
    with local(REGIONS_FLAG) as running:
        yield running


@pytest.fixture(scope="package")
def kept_clients(server):
    return {name: region.client(retries=0) for name, region in server.regions.items()}


@pytest.fixture
def db(server):
    """The first region's `Database`; `db.regions` has all three."""
    server.reset()
    return server


@pytest.fixture
def clients(db, kept_clients):
    """A boto3 client for each region, by its name. They never retry."""
    return kept_clients


@pytest.fixture
def strong(db, clients):
    """Makes a strong table from a name and the arguments of `Database.create_table`; the keys are `pk` and `sk`."""

    def make(name="things", *, witness=False, source=HERE, **definition):
        db.regions[source].create_table(TableName=name, **definition)
        make_strong(clients, name, witness=witness, source=source)
        return name

    return make
