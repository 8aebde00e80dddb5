"""The destination of a region that is replaced while it runs gets every write that the region has acknowledged."""

import dataclasses
from itertools import count

from tests.conformance.tables import create_request
from tests.simulation.parts import Part, repeat
from tests.simulation.scenes.strong_tables.test_lost_regions import TO_D, D, replace
from tests.simulation.strong.installation import A, B, C, three_regions
from tests.simulation.triggers.consumers import Kinesis
from tests.simulation.triggers.play import OPTIONS, TABLE


def with_destination(regions):
    """Give a strong table a destination in C, start the region D, and return the destination."""
    kinesis = Kinesis(regions.world, "kinesis", is_calm=False)
    kinesis.failing = 0
    [admin] = regions.clusters[C].admins
    admin.options = dataclasses.replace(admin.options, triggers=OPTIONS)
    regions.create(
        A, create_request(TABLE, "S", Tags=[{"Key": "quorate:partitions", "Value": "1"}])
    )
    regions.make_strong(TABLE, A)
    arn = f"arn:aws:kinesis:{C}:000000000000:stream/changes"
    regions.must(C, "EnableKinesisStreamingDestination", TableName=TABLE, StreamArn=arn)

    def why_not():
        found = regions.must(C, "DescribeKinesisStreamingDestination", TableName=TABLE)
        return found["KinesisDataStreamDestinations"][0]["DestinationStatus"].replace("ACTIVE", "")

    regions.wait(why_not, "not-enabled")
    regions.add_region(D, "d.", TO_D)
    return kinesis


def put(key):
    return {"TableName": TABLE, "Item": {"pk": {"S": key}, "n": {"N": "1"}}}


def test_routers_acknowledge_no_write_after_the_recording_has_ended():
    with three_regions() as regions:
        kinesis, old = with_destination(regions), regions.clusters[C]
        statuses, keys, client = {}, map(str, count()), Part()

        def write():
            key = next(keys)
            old.routers[0].call("PutItem", put(key), lambda code, _: statuses.update({key: code}))

        repeat(regions.world, client, 5, write)
        regions.run(1.0)
        old.admins[0].end(machine=False)  # so the region's own row stays as it is
        replace(regions, C, D)
        regions.run(4.0)
        client.stop()
        old.admins[0].restart()
        regions.wait(lambda: regions.describe(TABLE, C), "not-deleted")
        assert {key for key, status in statuses.items() if status == 200} <= kinesis.last.keys()
        assert set(statuses.values()) == {200, 503}


def test_a_destination_that_is_behind_finishes_after_the_table_has_left_the_stretch_cluster():
    with three_regions() as regions:
        kinesis, admin = with_destination(regions), regions.clusters[C].admins[0]
        kinesis.failing = 1
        regions.must(C, "PutItem", **put("last"))
        replace(regions, C, D)
        regions.wait(lambda: regions.describe(TABLE, C)["TableStatus"] != "DELETING", "stays")
        regions.wait(lambda: regions.describe(TABLE, A)["TableStatus"] != "ACTIVE", "not-active")
        admin.end(machine=False)
        updates = [{"Delete": {"RegionName": each}} for each in (B, D)]
        regions.must(A, "UpdateTable", TableName=TABLE, ReplicaUpdates=updates)
        regions.wait(lambda: TABLE in regions.stretch.view.tables, "not-removed")
        assert not kinesis.last
        kinesis.failing = 0
        admin.restart()
        regions.wait(lambda: regions.describe(TABLE, C), "not-deleted", 30.0)
        assert kinesis.last == {"last": 1}
