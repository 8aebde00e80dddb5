"""What `quorate status` shows."""

import io
import json
from concurrent import futures

import grpc
import pytest

from cli.connecting.connection import AdminTarget
from cli.operating.partitions import render_replica_states
from cli.operating.status import fetch_status, render_status, show_status, status_as_dict
from cli.up.cluster_file import DEAD, RUNNING, ClusterFile, ProcessEntry
from proto import admin_pb2, admin_pb2_grpc
from runtime.process import channels

NODES = [
    admin_pb2.Node(
        node_id=f"storage-{az}-0.ab",
        name=f"storage-{az}-0",
        az=az,
        address="127.0.0.1:1",
        is_reachable=az != "az3",
        error="" if az != "az3" else "deadline exceeded",
        replicas=2,
        leaders=1,
        is_current=True,
    )
    for az in ("az1", "az2", "az3")
]


def _replicas(leader: int):
    return [
        admin_pb2.ReplicaState(
            replica_id=n,
            node_id=f"storage-az{n}-0.ab",
            node_name=f"storage-az{n}-0",
            az=f"az{n}",
            role="leader" if n == leader else "follower" if n < 3 else "unreachable",
            term=4,
            commit_index=107,
            applied_index=107 - n,
            lag_entries=n if n < 3 else -1,
        )
        for n in (1, 2, 3)
    ]


STATUS = admin_pb2.ClusterStatusResponse(
    cluster_id="c1",
    nodes=NODES,
    tables=[
        admin_pb2.Table(
            name="orders",
            table_id=256,
            status="ACTIVE",
            billing_mode="PAY_PER_REQUEST",
            partitions=1,
            partitions_with_leader=1,
            item_count=5_000_000_000,
            size_bytes=70,
        )
    ],
    partitions=[
        admin_pb2.PartitionState(group=0, replicas=_replicas(1)),
        admin_pb2.PartitionState(
            group=5,
            table_id=256,
            table_name="orders",
            start=b"\x01\x00",
            end=b"\x02",
            leader_node_name="storage-az2-0",
            replicas=_replicas(2),
        ),
        admin_pb2.PartitionState(group=6, table_name="going", replicas=[]),
    ],
    jobs=[
        admin_pb2.Job(job_id="j1", kind="delete_table", step="close_replicas", table_name="going")
    ],
    acting_admin="admin-0",
    health=admin_pb2.Health(
        summary="writes are failing",
        problems=[
            admin_pb2.Problem(
                is_fault=True,
                cause="a cause",
                effect="An effect.",
                tables=["orders"],
                table_count=3,
                next_step="Let it go.",
                command="quorate decommission x",
            )
        ],
        processes=[
            {
                "role": "storagenode",
                "name": "storage-az1-0",
                "release": "2.0",
                "busy": 0.15,
                "free_bytes": 1 << 30,
            },
            {"role": "router", "name": "router-0", "release": "1.0", "state": "up", "busy": 0.5},
            {
                "role": "router",
                "name": "far",
                "az": "az2",
                "release": "1.0",
                "state": "dead",
                "silent_s": 180,
            },
        ],
    ),
)

CLUSTER = ClusterFile(
    "http://127.0.0.1:8000",
    "127.0.0.1:50051",
    1,
    [
        ProcessEntry("router-0", "router", "az1", 17, "127.0.0.1:8000", "m", "g", state=RUNNING),
        ProcessEntry("admin-0", "admin", "az1", 18, "127.0.0.1:9", "m", "g", state=DEAD),
    ],
)


def replica_lines(status):
    return [
        " ".join(line.split()) for line in render_replica_states(status.partitions).splitlines()
    ]


def test_a_persons_view():
    text = render_status(STATUS, CLUSTER)
    lines = [" ".join(line.split()) for line in text.splitlines()]
    assert lines[:6] == [
        "cluster c1: NOT HEALTHY",
        "writes are failing",
        "FAULT: a cause",
        "An effect.",
        "This concerns orders and 2 more.",
        "Next: Let it go: `quorate decommission x`",
    ]
    assert "storage-az1-0 storagenode az1 - 2.0 15% 1.0 GiB 2 1 127.0.0.1:1 up" in lines
    assert "router-0 router az1 17 1.0 50% - - - 127.0.0.1:8000 up" in lines
    assert "far router az2 - 1.0 - - - - - dead for 3 minutes" in lines
    assert "admin-0 admin az1 dead - - - - - 127.0.0.1:9 -" in lines
    unreachable = (
        "storage-az3-0 storagenode az3 - - - - - - 127.0.0.1:1 unreachable: deadline exceeded"
    )
    assert unreachable in lines
    assert "orders ACTIVE PAY_PER_REQUEST 1 1 5000000000 70" in lines
    assert "TERM" not in text
    assert "0 (catalog) 1 storage-az1-0 az1 leader 4 107 106 1" in replica_lines(STATUS)
    assert "5 orders 3 storage-az3-0 az3 unreachable 4 107 104 ?" in replica_lines(STATUS)
    assert "j1 delete_table close_replicas going" in lines
    assert text.endswith("\n")
    assert not any(line.endswith(" ") for line in text.splitlines())


def test_a_programs_view():
    view = json.loads(json.dumps(status_as_dict(STATUS, CLUSTER)))
    (table,) = view["tables"]
    assert table["item_count"] == 5_000_000_000
    (partition,) = table["partitions"]
    assert (partition["group"], partition["start"]) == (5, "0100")
    assert [replica["lag"] for replica in partition["replicas"]] == [1, 2, None]
    assert [replica["az"] for replica in partition["replicas"]] == ["az1", "az2", "az3"]
    assert [part["group"] for part in view["catalog"]] == [0]
    assert [part["group"] for part in view["other_partitions"]] == [6]
    assert view["endpoints"] == {"http": "http://127.0.0.1:8000", "grpc": "127.0.0.1:50051"}
    assert [process["state"] for process in view["processes"]] == ["running", "dead"]
    assert view["is_healthy"] is False
    assert [each["busy"] for each in view["health"]["processes"]] == [0.15, 0.5, None]
    assert view["nodes"][2]["error"] == "deadline exceeded"


def test_an_empty_answer():
    text = render_status(admin_pb2.ClusterStatusResponse())
    assert "cluster (not formed yet): NOT HEALTHY" in text
    assert status_as_dict(admin_pb2.ClusterStatusResponse(), None)["tables"] == []


class Admin(admin_pb2_grpc.AdminServiceServicer):
    def ClusterStatus(self, request, context):  # noqa: N802  # named by the schema
        return STATUS


@pytest.fixture
def admin_address():
    server = grpc.server(futures.ThreadPoolExecutor(1))
    admin_pb2_grpc.add_AdminServiceServicer_to_server(Admin(), server)
    port = server.add_insecure_port("127.0.0.1:0")
    server.start()
    yield f"127.0.0.1:{port}"
    server.stop(None).wait()


@pytest.mark.parametrize("as_json", [True, False])
def test_show_status(admin_address, as_json):
    out, err = io.StringIO(), io.StringIO()
    assert show_status(AdminTarget(admin_address), None, as_json=as_json, out=out, err=err) == 3
    assert out.getvalue().startswith("{" if as_json else "cluster c1")
    assert err.getvalue() == ""


def test_a_status_may_be_larger_than_other_messages(admin_address, monkeypatch):
    monkeypatch.setattr(channels, "MESSAGE_BYTES_MAX", 10)
    assert fetch_status(AdminTarget(admin_address)).partitions


def test_show_status_without_an_answer():
    out, err = io.StringIO(), io.StringIO()
    assert show_status(AdminTarget("127.0.0.1:1"), None, as_json=False, out=out, err=err) == 1
    assert "the admin process at 127.0.0.1:1 does not answer" in err.getvalue()
    assert out.getvalue() == ""


def test_indexes_streams_and_progress():
    status = admin_pb2.ClusterStatusResponse()
    status.CopyFrom(STATUS)
    table = status.tables[0]
    table.global_indexes.add(name="by-day", number=1, status="ACTIVE", partitions=2, item_count=7)
    table.global_indexes.add(
        name="by-week",
        number=2,
        status="CREATING",
        is_backfilling=True,
        backfill_scanned=40,
        backfill_items=90,
        backfill_skipped=3,
    )
    status.streams.add(
        table_name="old", label="L1", view_type="KEYS_ONLY", status="DISABLED", is_table_gone=True
    )
    status.jobs.add(
        job_id="j2", kind="create_index", step="fill", table_name="orders", progress="40 of 90"
    )
    status.partitions.add(
        group=8, table_id=256, table_name="orders", index_number=1, index_name="by-day",
        replicas=_replicas(1),
    )  # fmt: skip
    # A table that is gone, whose name another one has.
    status.partitions.add(group=9, table_id=200, table_name="orders", replicas=_replicas(1))
    status.partitions.add(group=10, table_id=201, index_number=3, replicas=_replicas(1))
    lines = [" ".join(line.split()) for line in render_status(status).splitlines()]
    assert "by-day orders ACTIVE 2 0 7 0" in lines
    assert "by-week orders CREATING 0 0 0 0 40 of 90 items, 3 skipped" in lines
    assert "L1 old KEYS_ONLY DISABLED, its table is deleted" in lines
    status.streams[0].table_name = "orders"
    assert "DISABLED, an earlier stream" in render_status(status)
    assert "j2 create_index fill orders 40 of 90" in lines
    assert "8 orders/by-day 1 storage-az1-0 az1 leader 4 107 106 1" in replica_lines(status)
    assert "10 (table 201)/3 1 storage-az1-0 az1 leader 4 107 106 1" in replica_lines(status)
    view = status_as_dict(status, None)
    assert [part["group"] for part in view["tables"][0]["partitions"]] == [5, 8]
    assert [part["group"] for part in view["other_partitions"]] == [6, 9, 10]
    assert [part["group"] for part in view["catalog"]] == [0]
    assert view["streams"][0]["label"] == "L1"
    assert view["tables"][0]["global_indexes"][1]["backfill_scanned"] == 40


@pytest.mark.parametrize(("age_ms", "is_shown"), [(0, False), (900, False), (2_300, True)])
def test_transactions_that_nobody_ends_are_shown(age_ms, is_shown):
    partition = admin_pb2.PartitionState(
        group=17,
        table_id=256,
        table_name="orders",
        open_transactions=3,
        oldest_transaction_ms=age_ms,
    )
    text = render_status(admin_pb2.ClusterStatusResponse(partitions=[partition]))
    assert ("OPEN TRANSACTIONS" in text) is is_shown
    if is_shown:
        assert text.split("OLDEST\n")[1].split("\n")[0].split() == ["17", "orders", "3", "2.3", "s"]
