"""A table's secret is in nothing that a client or a person is shown."""

import json

import boto3
import grpc

from cli.recovery.survey import Survey
from proto import admin_pb2
from proto.admin_pb2_grpc import AdminServiceStub
from proto.control_pb2 import SurveyChunk, SurveyRequest
from proto.control_pb2_grpc import StorageRecoveryStub
from tests.cluster.diagnosing.test_bundle import leaks
from tests.cluster.encryption.operating import quorate
from tests.cluster.encryption.test_disks import FEATURES, item, key
from tests.cluster.harness import CREDENTIALS, running_cluster
from tests.local.console.calls import call
from tests.local.traces.collector import collecting
from tests.support.keyed_tables import back_up, definition, keep_history, settled
from tests.support.waiting import wait_until

TIMEOUT_S = 60
COMMANDS = ("status", "partitions", "jobs", "top --once", "advise", "slow-requests", "encryption")
READING_CALLS = (
    "ClusterStatus",
    "Diagnose",
    "CollectBundle",
    "Regions",
    "ListBackups",
    "DescribeEncryption",
)


def catalog_of(cluster):
    """Return a storage node's copy of the catalog: its rows as they are, and their view."""
    report = SurveyChunk()
    with grpc.insecure_channel(cluster.processes("storagenode")[0]["grpc"]) as channel:
        for chunk in StorageRecoveryStub(channel).Survey(SurveyRequest(), timeout=TIMEOUT_S):
            report.MergeFrom(chunk)
    return b"".join(report.rows), Survey([report]).catalog


def answers_to_clients(cluster):
    """Use a table with all features, and return the bodies of all answers."""
    db, bodies = cluster.client(), []
    streams = boto3.client("dynamodbstreams", endpoint_url=cluster.http, **CREDENTIALS)
    for client in (db, streams):
        client.meta.events.register(
            "after-call", lambda http_response, **_: bodies.append(http_response.content)
        )
    db.create_table(**definition("orders", **FEATURES))
    table = settled(db, "orders")
    keep_history(db, "orders")
    for number in range(20):
        db.put_item(TableName="orders", Item=item(number))
        db.get_item(TableName="orders", Key=key(0))
    db.scan(TableName="orders", Limit=1)
    db.execute_statement(Statement="SELECT * FROM orders", Limit=1)
    stream = streams.describe_stream(StreamArn=table["LatestStreamArn"])["StreamDescription"]
    iterator = streams.get_shard_iterator(
        StreamArn=stream["StreamArn"],
        ShardId=stream["Shards"][0]["ShardId"],
        ShardIteratorType="TRIM_HORIZON",
    )
    streams.get_records(ShardIterator=iterator["ShardIterator"])
    db.restore_table_from_backup(TargetTableName="restored", BackupArn=back_up(db, "orders"))
    settled(db, "restored")
    db.list_backups()
    export = db.export_table_to_point_in_time(TableArn=table["TableArn"], S3Bucket="reports")
    arn = export["ExportDescription"]["ExportArn"]

    def is_exported():
        return db.describe_export(ExportArn=arn)["ExportDescription"]["ExportStatus"] == "COMPLETED"

    wait_until(is_exported, 2 * TIMEOUT_S, "the export", 0.5)
    return bodies


def answers_of_the_admin(cluster):
    with grpc.insecure_channel(cluster.process("admin-0")["grpc"]) as channel:
        stub, service = (
            AdminServiceStub(channel),
            admin_pb2.DESCRIPTOR.services_by_name["AdminService"],
        )
        for name in READING_CALLS:
            method = service.methods_by_name[name]
            answer = getattr(stub, name)(
                getattr(admin_pb2, method.input_type.name)(), timeout=TIMEOUT_S
            )
            yield from (
                each.SerializeToString()
                for each in (answer if method.server_streaming else [answer])
            )


def answers_of_the_console(cluster):
    for name, request in (
        ("Overview", {}),
        ("Jobs", {}),
        ("HeatMap", {"table": "orders"}),
        ("AuditTrail", {}),
    ):
        answer = call(cluster.http, name, request, key=None)
        assert "code" not in answer, answer
        yield json.dumps(answer).encode()


def test_it_is_in_no_answer_output_log_trace_or_export(tmp_path):
    data, audit, bundle = tmp_path / "data", tmp_path / "audit.jsonl", tmp_path / "bundle.zip"
    bucket = data / "buckets/reports"
    with collecting() as collector:
        flags = [f"--trace-endpoint={collector.url}", "--trace-sample=1", "--slow-request-ms=1"]
        flags += [f"--audit=file:{audit}", "--audit-items=orders", "--history-days=1"]
        with running_cluster(data, *flags) as cluster:
            bucket.mkdir(parents=True)
            shown = {"clients": answers_to_clients(cluster)}
            quorate(cluster, "backup", "all")
            shown["commands"] = [
                quorate(cluster, *each.split(), "--json").encode() for each in COMMANDS
            ]
            shown["commands"] += [quorate(cluster, each).encode() for each in ("backups", "scrub")]
            quorate(cluster, "doctor", f"--bundle={bundle}")
            shown["admin"] = list(answers_of_the_admin(cluster))
            shown["console"] = list(answers_of_the_console(cluster))
            wait_until(lambda: collector.spans, TIMEOUT_S, "traces")
            rows, view = catalog_of(cluster)
        shown["traces"] = [body for _, _, body in collector.posts]
    shown["logs"] = [cluster.log().encode()]
    shown["audit"] = [each.read_bytes() for each in tmp_path.glob("audit*")]
    shown["bundle"] = [bundle.read_bytes()]
    shown["export"] = [each.read_bytes() for each in bucket.rglob("*") if each.is_file()]
    secrets = {view.tables[name].key_schema.secret for name in ("orders", "restored")}
    assert all(secrets)
    assert leaks(rows, secrets) == secrets, "the search finds a secret where there is one"
    assert [place for place, parts in shown.items() if not any(parts)] == []
    assert [
        place for place, parts in shown.items() if any(leaks(each, secrets) for each in parts)
    ] == []
