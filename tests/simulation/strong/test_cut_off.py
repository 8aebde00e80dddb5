"""What clients of a region get while it is cut off, and while another region is."""

from unittest import mock

import pytest

from admin.control.splits.split_jobs import leave_split
from datamodel.items.key_encoding import encode_key
from storagenode.node import Node
from tests.simulation.clusters.clients import definition, key_of
from tests.simulation.clusters.walks import TABLE
from tests.simulation.scenes.strong_tables.conversions import TABLE as CONVERTED
from tests.simulation.scenes.strong_tables.conversions import converting
from tests.simulation.strong.installation import REGIONS, A, three_regions
from tests.support import vectors

REFUSED_S = 2.0
NAME = {"TableName": TABLE}
GET = {**NAME, "Key": key_of("a")}
BY_TAG = {
    **NAME,
    "IndexName": "by_tag",
    "KeyConditionExpression": "tag = :tag",
    "ExpressionAttributeValues": {":tag": {"S": "t"}},
}
NEAR = vectors.search([0, 0], TableName=TABLE)


def item(number):
    return {
        **key_of("a"),
        "n": {"N": str(number)},
        "tag": {"S": "t"},
        "v": {"L": vectors.numbers([1, 1])},
    }


NEED_A_MAJORITY = [
    ("GetItem", {**GET, "ConsistentRead": True}),
    ("Scan", {**NAME, "ConsistentRead": True}),
    ("PutItem", {**NAME, "Item": key_of("b")}),
    ("BatchWriteItem", {"RequestItems": {TABLE: [{"PutRequest": {"Item": key_of("c")}}]}}),
    (
        "TransactGetItems",
        {"TransactItems": [{"Get": {**NAME, "Key": key_of(k)}} for k in "uvwxyz"]},
    ),
    (
        "TransactWriteItems",
        {"TransactItems": [{"Put": {**NAME, "Item": key_of(k)}} for k in "uvwxyz"]},
    ),
]


def with_table(regions):
    """Make a strong table with a global index, a vector index and one item."""
    members = definition(TABLE, 2, has_indexes=False)
    members["AttributeDefinitions"].append({"AttributeName": "tag", "AttributeType": "S"})
    members["GlobalSecondaryIndexes"] = [
        {
            "IndexName": "by_tag",
            "KeySchema": [{"AttributeName": "tag", "KeyType": "HASH"}],
            "Projection": {"ProjectionType": "ALL"},
        }
    ]
    regions.create(A, members | {"VectorIndexes": [vectors.index()]})
    regions.make_strong(TABLE, A)
    regions.network.has_hiccups = False
    regions.must(A, "PutItem", **NAME, Item=item(1))
    regions.run(3.0)


def leading_region(regions):
    """Return the region of the item's leader."""
    router = regions.clusters[A].routers[0].product
    entry = router.services.tables.get(TABLE)
    regions.must(A, "GetItem", **GET, ConsistentRead=True)
    route = entry.cluster.client.route(
        entry.group_of(encode_key(entry.table_id, entry.schema, key_of("a")))
    )
    return route.addresses[route.nodes.index(route.leader)].az


def timed(regions, region, operation, members):
    began = regions.world.now
    status, body = regions.call(region, operation, **members)
    return status, body, regions.world.now - began


def check_refusals(regions, region, pause_s):
    for operation, members in NEED_A_MAJORITY:
        status, _, seconds = timed(regions, region, operation, members)
        assert status in (500, 503), operation
        assert seconds < REFUSED_S, operation
        regions.run(pause_s)


def check_eventual_reads(regions, region, pause_s):
    for operation, members in (("GetItem", GET), ("Query", BY_TAG), ("SearchVectors", NEAR)):
        status, body, seconds = timed(regions, region, operation, members)
        assert (status, "'pk'" in str(body)) == (200, True), (operation, body)
        assert seconds < REFUSED_S, operation
        regions.run(pause_s)


@pytest.mark.parametrize("leads", [True, False])
def test_a_region_that_is_cut_off_refuses_soon_and_serves_eventual_reads(leads):
    with three_regions() as regions:
        with_table(regions)
        leader = leading_region(regions)
        alone = leader if leads else next(each for each in REGIONS if each != leader)
        other = next(each for each in REGIONS if each != alone)
        # The region's own replica has not heard that this write is committed, unless it leads.
        regions.must(alone, "PutItem", **NAME, Item=item(2))
        regions.network.cut_off(alone)
        check_eventual_reads(regions, alone, 0.0)
        regions.must(other, "PutItem", **NAME, Item=item(3))
        for pause_s in (0.0, 3.0):  # after a pause, the router has to notice the cut anew
            check_refusals(regions, alone, pause_s)
            check_eventual_reads(regions, alone, pause_s)

        router = regions.clusters[alone].routers[0]
        router.end(machine=False)
        router.restart()
        regions.until(lambda: router.is_running and router.product.catalog.is_ready)
        check_eventual_reads(regions, alone, 0.0)
        check_refusals(regions, alone, 0.0)

        regions.network.mend()
        assert regions.must(alone, "GetItem", **GET, ConsistentRead=True)["Item"] == item(3)
        regions.must(alone, "PutItem", **NAME, Item=item(4))
        assert regions.must(alone, "Query", **BY_TAG)["Items"] == [item(4)]


def test_a_write_waits_for_the_election_when_the_leaders_region_is_cut_off():
    with three_regions() as regions:
        with_table(regions)
        leader = leading_region(regions)
        other = next(each for each in REGIONS if each != leader)
        regions.must(other, "GetItem", **GET, ConsistentRead=True)
        regions.network.cut_off(leader)
        assert regions.call(other, "PutItem", **NAME, Item=item(2))[0] == 200


def test_a_partition_that_was_split_just_before_the_cut_serves_eventual_reads():
    with converting() as work:
        regions, stretch = work.regions, work.regions.stretch
        regions.make_strong(CONVERTED, A)
        regions.must(A, "Scan", TableName=CONVERTED)
        open_replica = Node.open_replica

        def open_and_cut(node, *args, **named):
            open_replica(node, *args, **named)
            if regions.world.process is stretch.nodes[0]:
                regions.network.cut_off(A)

        with mock.patch.object(Node, "open_replica", open_and_cut):
            count = len(stretch.nodes[0].replicas)
            row = stretch.view.partitions(stretch.view.tables[CONVERTED].table_id).rows[0]
            admin = next(each for each in stretch.admins if each.product.lease.is_held)
            assert regions.in_admin(
                admin, leave_split(admin.product.catalog, row, 0, reason="a scene")
            )
            regions.until(lambda: len(stretch.nodes[0].replicas) > count)
        status, body = regions.call(A, "Scan", TableName=CONVERTED)
        assert (status, body.get("Count")) == (200, len(work.items))
