"""The part of the corpus that needs a stretch cluster: on `quorate local` with three regions and AWS's limits."""

import itertools
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any, Final

import pytest

from quorate.testing import Database, local
from tests.conformance.runner import Surroundings, run_case
from tests.conformance.tables import create_request, wait_for_table
from tests.conformance.test_corpus import verdict
from tests.conformance.transcripts import read_transcript
from tests.conformance.transports import GrpcTransport, HttpTransport, Transport
from tests.support.strong_tables import HERE, REGIONS_FLAG, THERE, THIRD, make_strong

FILES: Final = sorted((Path(__file__).parent / "corpus/tables/strong_tables").glob("*.txt"))
PREFIX: Final = "strong-"
LOCAL_INDEX: Final = {
    "IndexName": "byl",
    "KeySchema": [
        {"AttributeName": "pk", "KeyType": "HASH"},
        {"AttributeName": "l", "KeyType": "RANGE"},
    ],
    "Projection": {"ProjectionType": "ALL"},
}
UNITS: Final = {"ReadCapacityUnits": 5, "WriteCapacityUnits": 5}
# Short name: further members of CreateTable.
TABLES: Final[dict[str, dict[str, Any]]] = {
    "three": {},
    "witnessed": {},
    "plain": {},
    "eventual": {},
    "taken": {},
    "expiring": {},
    "keyed": {"SSESpecification": {"Enabled": True}},
    "units": {"BillingMode": "PROVISIONED", "ProvisionedThroughput": UNITS},
}


def _make_tables(db: Database) -> None:
    clients = {name: region.client() for name, region in db.regions.items()}
    for name, more in TABLES.items():
        db.create_table(**create_request(PREFIX + name, "S", **more))
    db.regions[THIRD].create_table(TableName=PREFIX + "taken")
    db.create_table(
        TableName=PREFIX + "local",
        AttributeDefinitions=[{"AttributeName": "l", "AttributeType": "S"}],
        LocalSecondaryIndexes=[LOCAL_INDEX],
    )
    expiry = {"Enabled": True, "AttributeName": "t"}
    clients[HERE].update_time_to_live(TableName=PREFIX + "expiring", TimeToLiveSpecification=expiry)
    replica = [{"Create": {"RegionName": THERE}}]
    clients[HERE].update_table(TableName=PREFIX + "eventual", ReplicaUpdates=replica)
    make_strong(clients, PREFIX + "three")
    make_strong(clients, PREFIX + "witnessed", witness=True)
    with closing(HttpTransport(db.endpoint)) as transport:
        wait_for_table(transport, PREFIX + "eventual")


@pytest.fixture(scope="module")
def ways() -> Iterator[dict[str, tuple[Transport, ...]]]:
    """Ways to the first two regions, with these tables there."""
    with local(REGIONS_FLAG, "--strong-table-limits=aws") as db:
        _make_tables(db)
        both = db, db.regions[THERE]
        found: dict[str, tuple[Transport, ...]] = {
            "http": tuple(HttpTransport(each.endpoint, region=each.region) for each in both),
            "grpc": tuple(GrpcTransport(each.grpc_endpoint) for each in both),
        }
        yield found
        for way in itertools.chain(*found.values()):
            way.close()


_keys = itertools.count()


@pytest.mark.parametrize("transport_name", ["http", "grpc"])
@pytest.mark.parametrize("path", FILES, ids=lambda path: path.stem)
def test_transcript(
    path: Path, transport_name: str, ways: dict[str, tuple[Transport, ...]]
) -> None:
    here, there = ways[transport_name]
    surroundings = Surroundings(PREFIX, there=THERE, third=THIRD)
    results = [
        run_case(case, here, surroundings, f"s{next(_keys):07}", there)
        for case in read_transcript(path).cases
    ]
    failures = [text for result in results if (text := verdict(result))]
    ran = sum(not result.skipped for result in results)
    print(f"strong_tables/{path.stem}: {ran} of {len(results)} cases over {transport_name}")
    assert ran
    assert not failures, f"{len(failures)} of {ran} cases differ\n\n" + "\n\n".join(failures)
