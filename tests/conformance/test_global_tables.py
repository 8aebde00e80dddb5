"""The part of the corpus that needs another region: on two clusters that know each other."""

import itertools
import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import pytest

from tests.cluster.regions import THERE, Region
from tests.conformance.runner import Surroundings, run_case
from tests.conformance.tables import create_request, wait_for_table
from tests.conformance.test_corpus import verdict
from tests.conformance.transcripts import read_transcript
from tests.conformance.transports import GrpcTransport, HttpTransport, Transport
from tests.support.waiting import wait_until

FILES: Final = sorted((Path(__file__).parent / "corpus/tables/global_tables").glob("*.txt"))
PREFIX: Final = "global-"
UNITS: Final = {"ReadCapacityUnits": 5, "WriteCapacityUnits": 5}
PROVISIONED: Final = {"BillingMode": "PROVISIONED", "ProvisionedThroughput": UNITS}
STREAM: Final = {"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"}


def _indexed(**throughput: Any) -> dict[str, Any]:
    index = {
        "IndexName": "byg",
        "KeySchema": [{"AttributeName": "g", "KeyType": "HASH"}],
        "Projection": {"ProjectionType": "KEYS_ONLY"},
        **throughput,
    }
    definitions = [{"AttributeName": name, "AttributeType": "S"} for name in ("pk", "g")]
    return {"AttributeDefinitions": definitions, "GlobalSecondaryIndexes": [index]}


# Short name: (where it is, types of its keys, more members of CreateTable).
TABLES: Final[dict[str, tuple[str, str, dict[str, Any]]]] = {
    # With a replica in the other region, on demand and provisioned.
    "demand": ("here", "S", _indexed()),
    "units": ("here", "S", PROVISIONED | _indexed(ProvisionedThroughput=UNITS)),
    # Without one.
    "plain": ("here", "S", {}),
    "plainunits": ("here", "S", PROVISIONED),
    "alone": ("here", "S", {"StreamSpecification": STREAM}),
    "elsewhere": ("there", "S", {}),
    # In both regions: such as can be tied together (`tied` is), and such as cannot.
    "tied": ("both", "S", PROVISIONED | {"StreamSpecification": STREAM}),
    "keys": ("both", "S", {"StreamSpecification": STREAM}),
    "nostream": ("both", "S", {}),
    "full": ("both", "S", {"StreamSpecification": STREAM}),
}
REPLICATED: Final = ("demand", "units")


def _send(transport: Transport, operation: str, **members: Any) -> dict[str, Any]:
    answer = transport.send(operation, json.dumps(members))
    assert not answer.code, (operation, members, answer)
    return answer.members


def _scale_writes(transport: Transport, name: str) -> None:
    for resource, kind in ((f"table/{name}", "table"), (f"table/{name}/index/byg", "index")):
        target = {
            "ServiceNamespace": "dynamodb",
            "ResourceId": resource,
            "ScalableDimension": f"dynamodb:{kind}:WriteCapacityUnits",
        }
        _send(
            transport, "AutoScaling.RegisterScalableTarget", **target, MinCapacity=5, MaxCapacity=9
        )
        metric = {"PredefinedMetricType": "DynamoDBWriteCapacityUtilization"}
        tracking = {"TargetValue": 55.0, "PredefinedMetricSpecification": metric}
        _send(
            transport,
            "AutoScaling.PutScalingPolicy",
            **target,
            PolicyName="mine",
            PolicyType="TargetTrackingScaling",
            TargetTrackingScalingPolicyConfiguration=tracking,
        )


def _make_tables(here: Transport, there: Transport) -> None:
    ways = {"here": (here,), "there": (there,), "both": (here, there)}
    for name, (where, keys, more) in TABLES.items():
        for way in ways[where]:
            kinds = "SS" if name == "keys" and way is there else keys
            _send(way, "CreateTable", **create_request(PREFIX + name, kinds, **more))
    for name, (where, *_) in TABLES.items():
        for way in ways[where]:
            wait_for_table(way, PREFIX + name)
    _send(there, "PutItem", TableName=PREFIX + "full", Item={"pk": {"S": "x"}})
    _scale_writes(here, PREFIX + "units")
    group = [{"RegionName": "us-east-1"}, {"RegionName": THERE}]

    def is_known() -> bool:  # the catalog has the regions a moment after the start
        update = {
            "TableName": PREFIX + "plain",
            "ReplicaUpdates": [{"Create": {"RegionName": "x"}}],
        }
        return THERE in here.send("UpdateTable", json.dumps(update)).message

    wait_until(is_known, 10, "the regions know each other")
    _send(here, "CreateGlobalTable", GlobalTableName=PREFIX + "tied", ReplicationGroup=group)
    for name in REPLICATED:
        create = [{"Create": {"RegionName": THERE}}]
        _send(here, "UpdateTable", TableName=PREFIX + name, ReplicaUpdates=create)
    for name in REPLICATED:
        wait_for_table(here, PREFIX + name)


@pytest.fixture(scope="module")
def ways(region_pair: list[Region]) -> Iterator[dict[str, tuple[Transport, Transport]]]:
    """Ways to both regions, with these tables there."""
    found: dict[str, tuple[Transport, Transport]] = {
        "http": (HttpTransport(region_pair[0].http), HttpTransport(region_pair[1].http)),
        "grpc": (GrpcTransport(region_pair[0].grpc), GrpcTransport(region_pair[1].grpc)),
    }
    _make_tables(*found["http"])
    yield found
    for here, there in found.values():
        here.close()
        there.close()


_keys = itertools.count()


@pytest.mark.parametrize("transport_name", ["http", "grpc"])
@pytest.mark.parametrize("path", FILES, ids=lambda path: path.stem)
def test_transcript(
    path: Path, transport_name: str, ways: dict[str, tuple[Transport, Transport]]
) -> None:
    here, there = ways[transport_name]
    results = [
        run_case(case, here, Surroundings(PREFIX), f"g{next(_keys):07}", there)
        for case in read_transcript(path).cases
    ]
    failures = [text for result in results if (text := verdict(result))]
    ran = sum(not result.skipped for result in results)
    print(f"global_tables/{path.stem}: {ran} of {len(results)} cases over {transport_name}")
    assert ran
    assert not failures, f"{len(failures)} of {ran} cases differ\n\n" + "\n\n".join(failures)
