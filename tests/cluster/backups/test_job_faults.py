"""A backup, a restore, an export, an import and a bulk put run at once on real processes and SeaweedFS.

Each is held in its middle. Then a process is killed, or the store. Each job must end right.
"""

import gzip
import json
import random
import time
from contextlib import closing

import pytest

from runtime.objects.s3 import RETRY_TIMEOUT
from tests.cluster.harness import running_cluster
from tests.support.servers.s3_gate import gate_before
from tests.support.servers.s3_servers import SeaweedFS, running
from tests.support.waiting import wait_until

pytestmark = pytest.mark.timeout(1200)

ITEMS, FILES = 4000, 8
OUTAGE_S = 1.5 * RETRY_TIMEOUT.total_seconds()
"""The S3 client gives up meanwhile, so the jobs themselves must try again."""
CHECKPOINTS_S = 3
"""Jobs stand at their gates for so long before the fault, and note how far they are."""
DEAD_S = 5
TIMEOUT_S = 400
FLAGS = (
    "--no-restart",
    "--on-demand-partitions=4",
    "--archive-interval=1",
    "--backup-store=s3://store/in/here",
)
KEYS = {
    "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
    "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
    "BillingMode": "PAY_PER_REQUEST",
}


def by_key(items):
    found = {item["pk"]["S"]: item for item in items}
    assert len(found) == len(items), "an item came twice"
    return found


class Scene:
    """The cluster, its store, and the tables that the jobs start from. Each of them holds `items`."""

    def __init__(self, cluster, server, gate, db, s3):
        self.cluster, self.server, self.gate, self.db, self.s3 = cluster, server, gate, db, s3
        chance = random.Random(26)
        self.items = [
            {"pk": {"S": f"k{n}"}, "n": {"N": str(n)}, "text": {"S": chance.randbytes(60).hex()}}
            for n in range(ITEMS)
        ]
        for number in range(FILES):
            lines = "".join(json.dumps({"Item": item}) + "\n" for item in self.items[number::FILES])
            for folder in ("import", "bulk"):
                s3.put_object(Bucket="data", Key=f"{folder}/{number}.json", Body=lines.encode())
        for arn in [self.start_import(name) for name in ("exported", "restored")]:
            self.ended_import(arn)
        switch = {"PointInTimeRecoveryEnabled": True}
        db.update_continuous_backups(TableName="exported", PointInTimeRecoverySpecification=switch)
        self.backup = self.start_backup("restored")
        self.ended_backup(self.backup)

    def table(self, name):
        return self.db.describe_table(TableName=name)["Table"]

    def ended(self, describe, member, running_as, what):
        def look():
            found = describe()
            return found[member] != running_as and found

        return wait_until(look, TIMEOUT_S, f"the end of {what}", 0.5)

    def check_table(self, name):
        self.ended(lambda: self.table(name), "TableStatus", "CREATING", name)
        pages = self.db.get_paginator("scan").paginate(TableName=name, ConsistentRead=True)
        self.check([item for page in pages for item in page["Items"]], name)

    def check(self, items, what):
        found, wanted = by_key(items), by_key(self.items)
        wrong = [key for key in found | wanted if found.get(key) != wanted.get(key)]
        assert not wrong, f"{what}: {len(wrong)} items differ, such as {wrong[:5]}"

    def start_backup(self, table):
        return self.db.create_backup(TableName=table, BackupName=table)["BackupDetails"][
            "BackupArn"
        ]

    def ended_backup(self, arn):
        def describe():
            return self.db.describe_backup(BackupArn=arn)["BackupDescription"]["BackupDetails"]

        assert self.ended(describe, "BackupStatus", "CREATING", arn)["BackupStatus"] == "AVAILABLE"

    def start_import(self, table):
        return self.db.import_table(
            S3BucketSource={"S3Bucket": "data", "S3KeyPrefix": "import/"},
            InputFormat="DYNAMODB_JSON",
            TableCreationParameters={"TableName": table, **KEYS},
        )["ImportTableDescription"]["ImportArn"]

    def ended_import(self, arn):
        def describe():
            return self.db.describe_import(ImportArn=arn)["ImportTableDescription"]

        found = self.ended(describe, "ImportStatus", "IN_PROGRESS", arn)
        assert found["ImportStatus"] == "COMPLETED", found
        assert found["ProcessedItemCount"] == found["ImportedItemCount"] == ITEMS

    def start_export(self, prefix):
        return self.db.export_table_to_point_in_time(
            TableArn=self.table("exported")["TableArn"], S3Bucket="data", S3Prefix=prefix
        )["ExportDescription"]["ExportArn"]

    def check_export(self, arn):
        def describe():
            return self.db.describe_export(ExportArn=arn)["ExportDescription"]

        def read(key):
            return self.s3.get_object(Bucket="data", Key=key)["Body"].read()

        found = self.ended(describe, "ExportStatus", "IN_PROGRESS", arn)
        assert (found["ExportStatus"], found.get("ItemCount")) == ("COMPLETED", ITEMS), found
        manifest = json.loads(read(found["ExportManifest"]))["manifestFilesS3Key"]
        files = [json.loads(line)["dataFileS3Key"] for line in read(manifest).splitlines()]
        folder = manifest.rpartition("/")[0] + "/data/"
        listed = self.s3.list_objects_v2(Bucket="data", Prefix=folder)["Contents"]
        assert sorted(files) == sorted(each["Key"] for each in listed)
        lines = [line for key in files for line in gzip.decompress(read(key)).splitlines()]
        self.check([json.loads(line)["Item"] for line in lines], arn)

    def start_bulk_put(self, table):
        source = {"S3Bucket": "data", "S3KeyPrefix": "bulk/", "InputFormat": "DYNAMODB_JSON"}
        return self.db.start_bulk_put_items(
            TableName=table,
            InputS3Configuration=source,
            OutputS3Configuration={
                "S3Bucket": "data",
                "S3KeyPrefix": table,
                "OutputType": ["ERROR"],
            },
        )["BulkOperationDescription"]["BulkOperationArn"]

    def ended_bulk_put(self, arn):
        def describe():
            return self.db.describe_bulk_operation(BulkOperationArn=arn)["BulkOperationDescription"]

        found = self.ended(describe, "BulkOperationStatus", "IN_PROGRESS", arn)
        assert found["BulkOperationStatus"] == "COMPLETED", found
        assert (found["ProcessedItemCount"], found["FailedItemCount"]) == (ITEMS, 0)

    def kill_process(self, name):
        self.cluster.kill(name)
        self.gate.release()
        time.sleep(DEAD_S)
        self.cluster.restart(name)
        self.cluster.wait_process_ready(name, 120)

    def kill_store(self):
        self.server.kill()
        self.gate.release()
        time.sleep(OUTAGE_S)
        self.db.put_item(TableName="exported", Item=self.items[0])  # tables are served meanwhile
        self.server.start()

    def leader_of(self, table):
        (found,) = (each for each in self.cluster.status()["tables"] if each["name"] == table)
        group = found["partitions"][-1]["group"]
        return wait_until(lambda: self.cluster.leader_of(group), 60, f"a leader of {table}")


@pytest.fixture(scope="module")
def scene(tmp_path_factory):
    folder = tmp_path_factory.mktemp("faults")
    with (
        running(SeaweedFS(folder / "s3")) as server,
        gate_before(server) as gate,
        server.client() as s3,
        pytest.MonkeyPatch.context() as patch,
    ):
        for name, text in (server.environment | {"AWS_ENDPOINT_URL_S3": gate.endpoint}).items():
            patch.setenv(name, text)
        for bucket in ("store", "data"):
            server.make_bucket(bucket)
        with (
            running_cluster(folder / "cluster", *FLAGS) as cluster,
            closing(cluster.client()) as db,
        ):
            yield Scene(cluster, server, gate, db, s3)


@pytest.mark.parametrize("victim", ["admin", "storagenode", "router", "store"])
def test_every_job_goes_on_after_a_kill_and_ends_right(scene, victim):
    db, gate = scene.db, scene.gate
    gate.release()
    saved, loaded, imported, restored, again = (
        f"{victim}-{use}" for use in ("saved", "loaded", "imported", "restored", "again")
    )
    scene.ended_import(scene.start_import(saved))
    db.create_table(TableName=loaded, **KEYS)
    scene.ended(lambda: scene.table(loaded), "TableStatus", "CREATING", loaded)
    ids = {name: scene.table(name)["TableId"] for name in (saved, "restored", "exported")}
    holds = {
        "backup": gate.hold("PUT", f"/tables/{ids[saved]}/", 2),
        "restore": gate.hold("GET", f"/tables/{ids['restored']}/.*/parts/", 2),
        "export": gate.hold("GET", f"/tables/{ids['exported']}/.*/parts/", 2),
        "import": gate.hold("GET", "/data/import/", FILES // 2),
        "bulk put": gate.hold("GET", "/data/bulk/", FILES // 2),
    }
    backup = scene.start_backup(saved)
    db.restore_table_from_backup(TargetTableName=restored, BackupArn=scene.backup)
    export = scene.start_export(victim)
    importing = scene.start_import(imported)
    bulk_put = scene.start_bulk_put(loaded)
    for job, hold in holds.items():
        assert hold.reached.wait(TIMEOUT_S), f"the {job} does not get to its middle"
    time.sleep(CHECKPOINTS_S)

    if victim == "store":
        scene.kill_store()
    else:
        scene.kill_process(scene.leader_of(saved) if victim == "storagenode" else f"{victim}-0")

    scene.ended_backup(backup)
    scene.ended_import(importing)
    scene.ended_bulk_put(bulk_put)
    scene.check_export(export)
    db.restore_table_from_backup(TargetTableName=again, BackupArn=backup)
    for table in (restored, imported, loaded, again):
        scene.check_table(table)
    for table in (saved, restored, imported, loaded, again):
        db.delete_table(TableName=table)


def test_no_log_or_file_has_the_credentials_or_a_stack_trace(scene):
    secrets = (scene.server.key_id, scene.server.secret, "Signature=")
    folder = scene.cluster.data_dir
    for path in [each for each in folder.iterdir() if each.is_file()]:
        text = path.read_text(errors="replace")
        assert not any(secret in text for secret in secrets), path
    log = scene.cluster.log_path.read_text(errors="replace")
    assert "Traceback" not in log, log[log.find("Traceback") - 300 :][:4000]
