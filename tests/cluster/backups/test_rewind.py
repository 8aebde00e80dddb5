"""`quorate rewind` on real clusters: against a model, under faults, and across regions."""

import random
from collections import defaultdict

import pytest

from tests.cluster.backups.mistakes import (
    GLOBAL,
    LOCAL,
    TIMEOUT_S,
    Model,
    bad_writes,
    call,
    definition,
    first_item,
    now,
    number_of,
    rewind,
    spoil_and_rewind,
)
from tests.cluster.harness import running_cluster
from tests.cluster.regions import ONE_NODE, THERE, running_regions
from tests.cluster.workload import WireClient
from tests.support.keyed_tables import STREAM, keep_history, settled
from tests.support.waiting import wait_until

SOON = ("--archive-interval", "0.2")


def loaded(cluster, name, size):
    """Return the model of a new table with indexes, a stream, and an archive that has its items."""
    client, model = cluster.client(), Model(cluster, name, size)
    client.create_table(**definition(name), **STREAM)
    settled(client, name)
    model.write({number: first_item(number) for number in range(size)})
    keep_history(client, name)
    model.wait_for_archive()
    return model


def images_in_stream(model):
    """Return the versions of each item, in the stream's order. Each record must begin where the last one ended."""
    client, versions = model.client(), defaultdict(lambda: [None])
    arn = call(client, "DescribeTable", TableName=model.table)["Table"]["LatestStreamArn"]
    shards = call(client, "DescribeStream", StreamArn=arn)["StreamDescription"]["Shards"]
    for shard in sorted(shards, key=lambda each: "ParentShardId" in each):
        iterator = call(
            client,
            "GetShardIterator",
            StreamArn=arn,
            ShardId=shard["ShardId"],
            ShardIteratorType="TRIM_HORIZON",
        )["ShardIterator"]
        while iterator:
            page = call(client, "GetRecords", ShardIterator=iterator)
            for record in (each["dynamodb"] for each in page["Records"]):
                of_item = versions[number_of(record["Keys"])]
                assert record.get("OldImage") == of_item[-1]
                of_item.append(record.get("NewImage"))
            is_closed = "EndingSequenceNumber" in shard["SequenceNumberRange"]
            iterator = (page["Records"] or is_closed) and page.get("NextShardIterator")
    return versions


@pytest.fixture(scope="module")
def three_nodes(tmp_path_factory):
    with running_cluster(
        tmp_path_factory.mktemp("rewind") / "data", "--no-restart", *SOON
    ) as cluster:
        yield cluster


@pytest.mark.parametrize("rate_under_faults", [0, 3], ids=["calm", "faults"])
def test_a_bad_writers_work_is_undone_while_good_writers_go_on(
    three_nodes, name, rate_under_faults
):
    model = loaded(three_nodes, name, 1200)
    undone = spoil_and_rewind(model, 400, 1, good_rate=100, rate_under_faults=rate_under_faults)
    model.check(GLOBAL, LOCAL)
    assert min(undone.report["counts"][each] for each in ("changed", "brought_back", "deleted")) > 0

    def is_in_stream():
        versions = images_in_stream(model)
        return all(each[-1] == model.item(number) for number, each in versions.items()) and versions

    versions = wait_until(is_in_stream, TIMEOUT_S, "the stream has every write", 0.2)
    for number in undone.spoiled.keys() - model.written.keys():
        assert versions[number][-3:] == [
            model.item(number),
            undone.spoiled[number],
            model.item(number),
        ]
        assert len(versions[number]) == (4 if number > 0 else 3), "the rewind has written it once"

    # The time that the first run has named gives the spoiled items back.
    rewind(model, *undone.arguments, "--to", undone.report["undo_to"], "--yes")
    model.written |= undone.spoiled
    model.check(GLOBAL, LOCAL)


def test_another_region_follows(tmp_path):
    with running_regions(tmp_path, flags=(*ONE_NODE, *SOON)) as (here, there):
        model = loaded(here, "orders", 100)
        client, other = here.client(), WireClient(there.http, region=THERE)
        client.update_table(TableName="orders", ReplicaUpdates=[{"Create": {"RegionName": THERE}}])
        wait_until(
            lambda: "orders" in there.client().list_tables()["TableNames"], TIMEOUT_S, "a replica"
        )
        settled(there.client(), "orders")

        def are_right():
            return not model.wrong_items() and not model.wrong_items(client=other)

        wait_until(are_right, TIMEOUT_S, "both regions have the items", 0.2)
        before, model.written = now(), bad_writes(model, 40, random.Random(1))
        # Another region's writes just after the time would be unproven, so the manual asks for this distance.
        wait_until(lambda: float(now()) > float(before) + 10, TIMEOUT_S, "ten seconds", 0.5)
        Model(there, "orders", 100).write(model.written)
        wait_until(are_right, TIMEOUT_S, "both regions are spoiled", 0.2)
        assert sum(rewind(model, "--to", before, "--yes")["counts"].values()) == 40
        model.written = {}
        wait_until(are_right, TIMEOUT_S, "both regions are rewound", 0.2)
