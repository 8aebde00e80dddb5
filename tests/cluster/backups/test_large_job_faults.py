"""A bulk put and an export on real processes and SeaweedFS, while the admin, a node and the store are killed."""

import gzip
import json
import random
import time
from base64 import b64encode
from contextlib import closing
from hashlib import md5

import pytest

from catalog.rows import CATALOG_GROUP
from tests.cluster.harness import running_cluster
from tests.conformance.tables import create_request
from tests.support.servers.s3_servers import SeaweedFS, running
from tests.support.waiting import wait_until

OBJECTS, RECORDS, VALUE_BYTES = 4, 10_000, 4000
"""160 MB, which makes three data files."""
BAD_EVERY = 1000
TIMEOUT_S = 900


def item(number):
    value = random.Random(number).randbytes(VALUE_BYTES // 2).hex()
    return {"pk": {"S": str(number)}, "v": {"S": value}} if number % BAD_EVERY else {}


def content(s3, prefix):
    keys = [each["Key"] for each in s3.list_objects_v2(Bucket="files", Prefix=prefix)["Contents"]]
    return {key: s3.get_object(Bucket="files", Key=key)["Body"].read() for key in sorted(keys)}


def crash_admin(cluster):
    (admin,) = cluster.processes("admin")
    cluster.kill(admin["name"])  # the supervisor starts it again


def outage(server):
    server.kill()
    time.sleep(5)
    server.start()


def bulk_put(cluster, server, client, s3):
    for first in range(0, OBJECTS * RECORDS, RECORDS):
        lines = (json.dumps({"Item": item(number)}) for number in range(first, first + RECORDS))
        s3.put_object(Bucket="files", Key=f"in/{first:08}", Body="\n".join(lines).encode())
    arn = client.start_bulk_put_items(
        TableName="items",
        InputS3Configuration={
            "S3Bucket": "files",
            "S3KeyPrefix": "in/",
            "InputFormat": "DYNAMODB_JSON",
        },
        OutputS3Configuration={
            "S3Bucket": "files",
            "S3KeyPrefix": "reports",
            "OutputType": ["ERROR"],
        },
        MaxWriteRequestUnits=8000,
    )["BulkOperationDescription"]["BulkOperationArn"]

    def described():
        return client.describe_bulk_operation(BulkOperationArn=arn)["BulkOperationDescription"]

    def pass_by(count):
        wait_until(
            lambda: described()["ProcessedItemCount"] > count, TIMEOUT_S, f"{count} records", 0.2
        )
        assert described()["BulkOperationStatus"] == "IN_PROGRESS"

    pass_by(3000)
    crash_admin(cluster)
    pass_by(12_000)
    node = cluster.leader_of(CATALOG_GROUP)
    cluster.kill(node)
    pass_by(20_000)
    outage(server)
    waiting = {"Delay": 1, "MaxAttempts": TIMEOUT_S}
    client.get_waiter("bulk_operation_completed").wait(BulkOperationArn=arn, WaiterConfig=waiting)
    done, total = described(), OBJECTS * RECORDS
    assert done["BulkOperationStatus"] == "COMPLETED_WITH_ERRORS", done
    assert (done["ProcessedItemCount"], done["FailedItemCount"]) == (total, total // BAD_EVERY)
    report, manifest = content(s3, "reports/").values()
    places = [json.loads(line)["itemLocation"] for line in gzip.decompress(report).splitlines()]
    assert [each["itemIndex"] for each in places] == [*range(0, RECORDS, BAD_EVERY)] * OBJECTS
    assert (
        manifest.count(b'"FULLY_PROCESSED","processedRanges":[[0,%d]]' % (RECORDS - 1)) == OBJECTS
    )


def export(cluster, server, client, s3, table_arn):
    started = client.export_table_to_point_in_time(
        TableArn=table_arn, S3Bucket="files", S3Prefix="out"
    )
    arn = started["ExportDescription"]["ExportArn"]

    def pass_by(count):
        wait_until(
            lambda: s3.list_objects_v2(Bucket="files", Prefix="out/")["KeyCount"] > count,
            TIMEOUT_S,
            f"{count} data files",
        )
        assert (
            client.describe_export(ExportArn=arn)["ExportDescription"]["ExportStatus"]
            == "IN_PROGRESS"
        )

    pass_by(1)
    crash_admin(cluster)
    pass_by(2)
    outage(server)
    waiting = {"Delay": 1, "MaxAttempts": TIMEOUT_S}
    client.get_waiter("export_completed").wait(ExportArn=arn, WaiterConfig=waiting)
    objects = content(s3, "out/")
    summary = json.loads(
        objects[client.describe_export(ExportArn=arn)["ExportDescription"]["ExportManifest"]]
    )
    listed = [json.loads(line) for line in objects[summary["manifestFilesS3Key"]].splitlines()]
    files = {key: data for key, data in objects.items() if "/data/" in key}
    assert {each["dataFileS3Key"]: each["md5Checksum"] for each in listed} == {
        key: b64encode(md5(data).digest()).decode() for key, data in files.items()
    }
    numbers = []
    for data in files.values():
        for line in gzip.decompress(data).splitlines():
            found = json.loads(line)["Item"]
            numbers.append(int(found["pk"]["S"]))
            assert found == item(numbers[-1])
    assert sorted(numbers) == [number for number in range(OBJECTS * RECORDS) if number % BAD_EVERY]
    assert summary["itemCount"] == len(numbers)


@pytest.mark.timeout(2 * TIMEOUT_S)
def test_both_jobs_end_right(tmp_path, monkeypatch):
    with running(SeaweedFS(tmp_path / "s3")) as server, server.client() as s3:
        for bucket in ("files", "backups"):
            server.make_bucket(bucket)
        for name, value in server.environment.items():
            monkeypatch.setenv(name, value)
        with (
            running_cluster(tmp_path / "cluster", "--backup-store=s3://backups") as cluster,
            closing(cluster.client()) as client,
        ):
            tags = [{"Key": "quorate:partitions", "Value": "4"}]
            table = client.create_table(**create_request("items", "S", Tags=tags))[
                "TableDescription"
            ]
            client.get_waiter("table_exists").wait(TableName="items", WaiterConfig={"Delay": 1})
            client.update_continuous_backups(
                TableName="items",
                PointInTimeRecoverySpecification={"PointInTimeRecoveryEnabled": True},
            )
            bulk_put(cluster, server, client, s3)
            export(cluster, server, client, s3, table["TableArn"])
