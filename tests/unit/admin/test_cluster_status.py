"""The status answer, and the service that gives it over gRPC."""

import asyncio
from dataclasses import replace
from types import SimpleNamespace

import grpc
from grpc_health.v1 import health_pb2, health_pb2_grpc

from admin.admin_api import AdminApi, AdminServer
from admin.control.status.cluster_status import cluster_status
from admin.control.tables.backfills import Backfill, fetch_backfills, is_filled
from catalog.cluster_version import raised
from catalog.rows import (
    ADMIN_LEASE,
    DRAINED_NODES,
    JobRow,
    PartitionRow,
    ReplicaRow,
    SettingRow,
    StreamRow,
)
from catalog.tables.table_descriptions import TableDescription
from datamodel.items.global_indexes import GlobalIndex
from datamodel.items.key_encoding import KeySchema, partition_bounds, table_range
from proto import admin_pb2, admin_pb2_grpc, control_pb2
from proto.wire.feed_messages import BACKFILL_DONE, FeedBatch
from proto.wire.messages import StatsReply
from runtime.cluster.catalog import CatalogClient
from tests.support.catalog_views import view_with
from tests.unit.admin.fakes import NODES, FakeNodes, catalog_replicas
from tests.unit.catalog_fakes import FakeCluster

TABLE = TableDescription(
    name="orders",
    table_id=256,
    uuid="u",
    status="ACTIVE",
    key_schema=KeySchema("pk", "S"),
    attribute_definitions=(("pk", "S"),),
    billing_mode="PAY_PER_REQUEST",
    created_ms=1,
)
BOUNDS = partition_bounds(256, 2)
PARTITIONS = [
    PartitionRow(
        group,
        256,
        BOUNDS[group - 1],
        BOUNDS[group],
        1,
        tuple(ReplicaRow(i, node.node_id) for i, node in enumerate(NODES, 1)),
    )
    for group in (1, 2)
]
ROWS = [
    TABLE,
    *PARTITIONS,
    *NODES,
    JobRow("j", "create_table", "place", "more", 257, 5),
    SettingRow(ADMIN_LEASE, {"holder": "admin-0"}),
    raised(None),
]


def report(node, leads=(), groups=(0, 1, 2)):
    return control_pb2.NodeStatusResponse(
        node_id=node.node_id,
        replicas=[
            control_pb2.ReplicaStatus(
                partition=control_pb2.Partition(group=group),
                replica_id=1,
                role="leader" if group in leads else "follower",
                term=3,
                commit_index=20 if group in leads else 19,
                applied_index=20 if group in leads else 17,
                item_count=5 if group in leads else 4,
                size_bytes=50,
            )
            for group in groups
        ],
    )


REPORTS = {
    NODES[0].node_id: report(NODES[0], leads=(0, 1)),
    NODES[1].node_id: report(NODES[1], leads=(2,)),
    NODES[2].node_id: report(NODES[2]),
}


def status(reports, rows=ROWS, **changes):
    view = view_with(rows)
    arguments = {
        "cluster_id": "c",
        "region": "us-east-1",
        "account_id": "000000000000",
        "is_catalog_current": True,
        "now_ms": 1_000,
    }
    return cluster_status(view, reports, catalog_replicas(), **(arguments | changes))


def test_everything_is_shown():
    shown = status(REPORTS)
    assert shown.is_healthy
    assert shown.acting_admin == "admin-0"
    assert [job.job_id for job in shown.jobs] == ["j"]
    assert [(node.name, node.replicas, node.leaders) for node in shown.nodes] == [
        ("n1", 3, 2),
        ("n2", 3, 1),
        ("n3", 3, 0),
    ]
    (table,) = shown.tables
    assert (table.partitions, table.partitions_with_leader) == (2, 2)
    assert (table.item_count, table.size_bytes) == (10, 100)
    assert table.arn == "arn:aws:dynamodb:us-east-1:000000000000:table/orders"
    assert [(p.group, p.table_name, p.leader_node_name) for p in shown.partitions] == [
        (0, "", "n1"),
        (1, "orders", "n1"),
        (2, "orders", "n2"),
    ]
    replica = shown.partitions[1].replicas[2]
    assert (replica.node_name, replica.az, replica.role) == ("n3", "az3", "follower")
    assert (replica.term, replica.applied_index, replica.lag_entries) == (3, 17, 3)
    assert shown.partitions[1].replicas[0].lag_entries == 0


def index(number, **changes):
    return GlobalIndex(f"by-{number}", number, (("a", "S"),), **changes)


def index_partition(group, number):
    return replace(
        PARTITIONS[0],
        group=group,
        start=table_range(256, number)[0],
        end=table_range(256, number)[1],
    )


INDEXED = replace(
    TABLE,
    global_indexes=(
        index(1, status="ACTIVE"),
        index(2, is_added=True, is_backfilling=True),
        index(3, status="DELETING"),
    ),
)
STREAM = StreamRow(256, "L1", "orders", "NEW_IMAGE", TABLE.key_schema, "ENABLED", 5)
INDEX_JOBS = [
    JobRow("create-index-256-2", "create_index", "fill", "orders", 256, 6, {"number": 2}),
    JobRow("create-table-257", "create_table", "place", "m", 257, 7, {"counts": "", "placed": 90}),
]


def test_indexes_are_shown_apart_from_their_table():
    rows = [
        *PARTITIONS,
        *NODES,
        INDEXED,
        index_partition(3, 1),
        index_partition(4, 2),
        index_partition(5, 3),
        *INDEX_JOBS,
    ]
    reports = {node.node_id: report(node) for node in NODES}
    reports[NODES[0].node_id] = report(NODES[0], leads=(0, 1, 2, 3), groups=(0, 1, 2, 3, 4))
    for node in NODES[1:]:
        reports[node.node_id] = report(node, leads=(4,), groups=(0, 1, 2, 3, 4))
    shown = status(reports, rows, backfills={(256, 2): Backfill(7, 2)})
    (table,) = shown.tables
    assert (table.partitions, table.item_count, table.size_bytes) == (2, 10, 100)
    found = [
        (each.name, each.status, each.partitions, each.partitions_with_leader, each.item_count)
        for each in table.global_indexes
    ]
    assert found == [
        ("by-1", "ACTIVE", 1, 1, 5),
        ("by-2", "CREATING", 1, 1, 5),
        ("by-3", "DELETING", 1, 0, 0),
    ]
    filled = table.global_indexes[1]
    assert filled.is_backfilling
    assert (filled.backfill_scanned, filled.backfill_items, filled.backfill_skipped) == (7, 10, 2)
    assert [(p.group, p.index_number, p.index_name) for p in shown.partitions if p.group > 2] == [
        (3, 1, "by-1"),
        (4, 2, "by-2"),
        (5, 3, "by-3"),
    ]
    assert [job.progress for job in shown.jobs] == [
        "7 of 10 items scanned, 2 skipped",
        "90 partitions placed",
    ]
    assert shown.is_healthy, "an index that is going is let be"
    reports[NODES[2].node_id] = report(NODES[2], groups=(0, 1, 2, 4))
    assert not status(reports, rows).is_healthy, "an index lacks a replica"


def test_streams_and_what_stays_for_them_of_tables_that_are_gone():
    shown = status(REPORTS, [*ROWS, STREAM])
    (stream,) = shown.streams
    assert stream.arn == "arn:aws:dynamodb:us-east-1:000000000000:table/orders/stream/L1"
    assert (stream.view_type, stream.status, stream.disabled_ms) == ("NEW_IMAGE", "ENABLED", 0)
    assert not stream.is_table_gone
    assert not status(REPORTS, [*ROWS, STREAM], table_name="more").streams
    disabled = replace(STREAM, status="DISABLED", disabled_ms=9)
    left = [disabled, *PARTITIONS, *NODES]
    shown = status(REPORTS, left)
    assert shown.streams[0].is_table_gone
    assert shown.streams[0].disabled_ms == 9
    assert {p.table_name for p in shown.partitions if p.group} == {"orders"}
    assert shown.is_healthy
    empty = control_pb2.NodeStatusResponse(node_id=NODES[2].node_id)
    assert not status(REPORTS | {NODES[2].node_id: empty}, left).is_healthy


def test_progress_is_asked_of_the_partitions_of_indexes_that_are_filled():
    async def scenario():
        cluster = FakeCluster()
        start, end = table_range(256, 2)
        half = start + b"\x80"
        view = view_with(
            [
                INDEXED,
                *PARTITIONS,
                replace(index_partition(4, 2), end=half),
                replace(index_partition(6, 2), start=half, end=end),
            ]
        )
        first = [
            FeedBatch(1, 0, 0, b"", BACKFILL_DONE, 50, 3),
            FeedBatch(2, 0, 0, b"", b"k", 20, 1),
        ]
        second = [FeedBatch(1, 0, 0, b"", b"k", 30, 0)]
        cluster.stats = {4: (0, 0, [], first), 6: (0, 0, [], second)}
        assert await fetch_backfills(cluster, view) == {(256, 2): Backfill(30, 4)}
        assert await fetch_backfills(cluster, view, "orders") == {(256, 2): Backfill(30, 4)}
        assert await fetch_backfills(cluster, view, "other") == {}
        del cluster.stats[6]
        assert await fetch_backfills(cluster, view) == {(256, 2): Backfill(0, 4)}

    asyncio.run(scenario())


def test_a_partition_of_an_index_is_filled_when_every_source_is_done():
    batches = [FeedBatch(1, 0, 0, b"", BACKFILL_DONE), FeedBatch(2, 0, 0, b"", b"k")]
    assert is_filled(StatsReply(0, 0, 0, [], batches), [1])
    assert not is_filled(StatsReply(0, 0, 0, [], batches), [1, 2])
    assert not is_filled(StatsReply(0, 0, 0), [1])


def test_one_tables_partitions():
    shown = status(REPORTS, table_name="orders")
    assert [p.group for p in shown.partitions] == [1, 2]
    assert not status(REPORTS, table_name="nobody").partitions


def test_a_node_that_does_not_answer():
    shown = status(REPORTS | {NODES[0].node_id: "connection refused"})
    assert not shown.is_healthy
    assert shown.nodes[0].error == "connection refused"
    assert not shown.nodes[0].is_reachable
    partition = shown.partitions[1]
    assert partition.leader_node_id == ""
    assert partition.replicas[0].role == "unreachable"
    assert [replica.lag_entries for replica in partition.replicas] == [-1, -1, -1]


def test_a_drained_node_may_be_away_once_it_is_empty():
    extra = replace(NODES[0], node_id="n4.disk", name="n4")
    said = SettingRow(DRAINED_NODES, {"n1": "drain", "n4": "decommission"})
    rows = [*ROWS, extra, said]
    answer = status({**REPORTS, extra.node_id: "down"}, rows)
    assert [(n.order, n.assigned_replicas) for n in answer.nodes] == [
        ("drain", 3),
        ("", 3),
        ("", 3),
        ("decommission", 0),
    ]
    assert answer.is_healthy
    assert not status({**REPORTS, extra.node_id: "down"}, [*ROWS, extra]).is_healthy


def test_a_job_that_moves_a_replica_says_why():
    args = {"group": 2, "old": 1, "old_node": "n1.disk", "new": 1000, "target": "n4.disk"}
    jobs = [
        JobRow(f"j{n}", "replace_replica", "join", "", 256, n, {**args, **reason})
        for n, reason in enumerate(
            ({}, {"reason": "drain"}, {"reason": "copies", "old": 0, "old_node": ""})
        )
    ]
    assert [job.progress for job in status(REPORTS, [*PARTITIONS, *NODES, *jobs]).jobs] == [
        "group 2, n1 to n4: lost",
        "group 2, n1 to n4: drained",
        "group 2, to n4: one more",
    ]
    shown = status(REPORTS, [TABLE, *PARTITIONS, *NODES, *jobs]).jobs
    assert {job.table_name for job in shown} == {TABLE.name}


def test_a_replica_that_is_missing():
    empty = control_pb2.NodeStatusResponse(node_id=NODES[2].node_id)
    shown = status(REPORTS | {NODES[2].node_id: empty})
    assert not shown.is_healthy
    assert shown.partitions[1].replicas[2].role == "missing"


def test_an_old_copy_of_the_catalog_is_no_health():
    shown = status(REPORTS, is_catalog_current=False)
    assert not shown.is_healthy
    assert not shown.is_catalog_current


def test_the_service_answers_over_grpc_and_has_health():
    async def scenario():
        cluster = FakeCluster(ROWS)
        cluster.groups[0] = list(catalog_replicas())
        catalog = CatalogClient(cluster)
        nodes = FakeNodes(cluster)
        nodes.down = {"n3.disk"}
        server = AdminServer(
            AdminApi(
                catalog,
                cluster,
                nodes,
                "us-east-1",
                "000000000000",
                lambda: 1.0,
                admin_context=None,
                may_scan=None,
                cluster_backups=None,
                encryption=None,
                triggers=SimpleNamespace(states=list),
                replicas=None,
                advisor=None,
                slow_requests=None,
            ),
            grpc.aio.server(),
        )
        port = await server.start("127.0.0.1:0")
        catalog.start()
        try:
            await catalog.ready()
            async with grpc.aio.insecure_channel(f"127.0.0.1:{port}") as channel:
                health = health_pb2_grpc.HealthStub(channel)
                stub = admin_pb2_grpc.AdminServiceStub(channel)
                service = "quorate.admin.v1.AdminService"
                answer = await health.Check(health_pb2.HealthCheckRequest(service=service))
                assert answer.status == health_pb2.HealthCheckResponse.SERVING
                request = admin_pb2.ClusterStatusRequest()
                shown = await stub.ClusterStatus(request, timeout=5)
            assert shown.cluster_id == "fake"
            assert [node.is_reachable for node in shown.nodes] == [True, True, False]
            assert [table.name for table in shown.tables] == ["orders"]
        finally:
            await server.stop(0)
            await catalog.stop()

    asyncio.run(scenario())
