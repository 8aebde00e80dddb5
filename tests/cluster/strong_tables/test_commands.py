"""Commands and exports on a strong table, where the stretch cluster has a store and a master key of its own."""

import csv
import gzip
import json
import time
from datetime import UTC, datetime

import pytest

from tests.cluster.regions import quorate
from tests.conformance.tables import create_request
from tests.integration.cli.analytics.parquet import items_in, require_extra
from tests.local.database import INDEX
from tests.support.strong_tables import HERE, REGIONS, THERE, make_strong
from tests.support.waiting import wait_until

KEY = '{"pk": "a"}'


def put(client, key, value):
    client.put_item(TableName="things", Item={"pk": {"S": key}, "g": {"S": value}})


def values(client, name="things"):
    items = client.scan(TableName=name, ConsistentRead=True)["Items"]
    return {item["pk"]["S"]: item["g"]["S"] for item in items}


def succeeded(result):
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


@pytest.fixture(scope="module")
def things(stretched):
    """A strong table with an index and two items. Recovery is on in THERE, and offers the present."""
    here, there = stretched.clients[HERE], stretched.clients[THERE]
    here.create_table(**create_request("things", "S", **INDEX))
    here.get_waiter("table_exists").wait(TableName="things", WaiterConfig={"Delay": 1})
    put(here, "a", "first")
    make_strong(stretched.clients, "things")
    put(there, "b", "first")
    asked = {"PointInTimeRecoveryEnabled": True}
    there.update_continuous_backups(TableName="things", PointInTimeRecoverySpecification=asked)
    wait_until(
        lambda: stretched.stretch.run("history", "things", KEY).returncode == 0, 60, "a window"
    )
    return stretched


def test_a_region_names_the_stretch_cluster_and_never_sees_an_empty_table(things, tmp_path):
    region = things.regions[THERE]
    for command in (
        ("history", "things", KEY),
        ("sql", "select * from things"),
        ("parquet", "things", "--out", str(tmp_path / "out")),
        ("scrub", "--table", "things"),
        ("partitions", "things"),
        ("top", "things", "--once"),
        ("regions", "compare", "things"),
        ("restore", "--table", "things", "--to", "copy"),
    ):
        result = region.run(*command)
        assert result.returncode, command
        assert "things is a strong table" in result.stderr
    assert "whose admins compare it: not compared" in succeeded(region.run("scrub", "--indexes"))
    assert "2 entries, equal" in succeeded(things.stretch.run("scrub", "--indexes"))
    assert "backups of strong tables: things" in succeeded(region.run("backups"))
    assert "strong tables are not counted here" in succeeded(region.run("regions"))
    (priced,) = json.loads(succeeded(region.run("advise", "things", "--json")))["tables"]
    assert int(priced["size_bytes"]) > 0
    assert json.loads(succeeded(things.stretch.run("advise", "--json")))["tables"] == []


def test_a_rewind_reads_the_stretch_cluster_and_writes_through_a_region(things):
    here = things.clients[HERE]
    before, expected = datetime.fromtimestamp(time.time() + 0.002, UTC), values(here)
    time.sleep(0.005)  # times are whole milliseconds
    put(here, "a", "mistake")
    through = ("--endpoint-url", things.regions[THERE].http, "--region", THERE)
    succeeded(things.stretch.run("rewind", "things", "--to", before.isoformat(), "--yes", *through))
    assert values(here) == expected


def test_sql_and_parquet_read_the_stretch_cluster(things, tmp_path):
    require_extra()
    expected = values(things.clients[HERE])
    printed = succeeded(things.stretch.run("sql", "select pk, g from things", "--csv"))
    assert {row["pk"]: row["g"] for row in csv.DictReader(printed.splitlines())} == expected
    succeeded(things.stretch.run("parquet", "things", "--out", str(tmp_path / "out")))
    assert {item["pk"]["S"]: item["g"]["S"] for item in items_in(tmp_path / "out")} == expected


def test_items_are_counted_copied_and_compared_through_any_region(things):
    url = things.regions[THERE].http
    assert "2" in succeeded(things.regions[THERE].run("items", "count", "things")).split()
    sides = ("--from", url, "--from-region", THERE, "--to", url, "--to-region", THERE)
    succeeded(quorate("copy", *sides, "things=plain", "--leave-out=replicas"))
    succeeded(quorate("compare", *sides, "things=plain"))
    assert values(things.clients[THERE], "plain") == values(things.clients[HERE])


def test_only_an_update_that_transacts_needs_a_strong_state_table(things):
    job = ("items", "update", "things", "--all-items", "--yes")
    succeeded(things.regions[HERE].run(*job, "--update-expression=REMOVE x"))
    update = (*job, "--update-expression=ADD x :one", '--expression-attribute-values={":one": 1}')
    assert "things is a strong table" in things.regions[HERE].run(*update).stderr
    make_strong(things.clients, "quorate-items-state")
    succeeded(things.regions[HERE].run(*update))


def test_a_template_applies_but_for_its_replicas(things, tmp_path):
    definition = create_request("things", "S", **INDEX)
    replicas = [{"Region": region} for region in REGIONS]
    replicas[0]["Tags"] = [{"Key": "team", "Value": "shop"}]
    properties = definition | {"MultiRegionConsistency": "STRONG", "Replicas": replicas}
    resource = {"Type": "AWS::DynamoDB::GlobalTable", "Properties": properties}
    (template := tmp_path / "template.json").write_text(
        json.dumps({"Resources": {"Things": resource}})
    )
    apply = ("apply", str(template), "--stack", "shop", "--yes")
    assert "--leave-out replicas" in things.regions[HERE].run(*apply).stderr
    succeeded(things.regions[HERE].run(*apply, "--leave-out", "replicas"))
    table = things.clients[HERE].describe_table(TableName="things")["Table"]
    assert table["MultiRegionConsistency"] == "STRONG"
    assert (
        replicas[0]["Tags"][0]
        in things.clients[HERE].list_tags_of_resource(ResourceArn=table["TableArn"])["Tags"]
    )


def test_an_export_and_a_restore_need_neither_store_nor_key_of_the_stretch_cluster(things):
    here, there = things.clients[HERE], things.clients[THERE]
    table = there.describe_table(TableName="things")["Table"]
    bucket = things.stretch.data_dir.parent / "buckets" / "out"
    bucket.mkdir(parents=True)
    request = {"TableArn": table["TableArn"], "S3Bucket": "out", "ClientToken": "once"}
    arn = there.export_table_to_point_in_time(**request)["ExportDescription"]["ExportArn"]
    assert there.export_table_to_point_in_time(**request)["ExportDescription"]["ExportArn"] == arn

    def described():
        return there.describe_export(ExportArn=arn)["ExportDescription"]

    wait_until(lambda: described()["ExportStatus"] != "IN_PROGRESS", 60, "the export ends")
    assert described()["ExportStatus"] == "COMPLETED", described()
    summary = json.loads((bucket / described()["ExportManifest"]).read_bytes())
    assert (summary["exportArn"], summary["tableId"]) == (arn, table["TableId"])
    lines = b"".join(gzip.decompress(path.read_bytes()) for path in bucket.rglob("*.json.gz"))
    assert sorted(json.loads(line)["Item"]["pk"]["S"] for line in lines.splitlines()) == ["a", "b"]
    listed = there.list_exports(TableArn=table["TableArn"])["ExportSummaries"]
    assert [each["ExportArn"] for each in listed] == [arn]
    assert here.list_exports()["ExportSummaries"] == []

    there.restore_table_to_point_in_time(
        SourceTableName="things", TargetTableName="restored", UseLatestRestorableTime=True
    )
    there.get_waiter("table_exists").wait(
        TableName="restored", WaiterConfig={"Delay": 1, "MaxAttempts": 60}
    )
    assert values(there, "restored") == values(here)


def test_an_import_is_refused_a_strong_tables_name_and_its_own_table_can_become_strong(things):
    there = things.clients[THERE]
    folder = things.stretch.data_dir.parent / "buckets" / "in"
    folder.mkdir(parents=True)
    (folder / "items.csv").write_text("pk,g\na,imported\n")

    def start_import(name):
        return there.import_table(
            S3BucketSource={"S3Bucket": "in"},
            InputFormat="CSV",
            TableCreationParameters=create_request(name, "S"),
        )

    with pytest.raises(there.exceptions.ResourceInUseException):
        start_import("things")
    start_import("imported")
    there.get_waiter("table_exists").wait(TableName="imported", WaiterConfig={"Delay": 1})
    make_strong(things.clients, "imported", source=THERE)
    assert values(things.clients[HERE], "imported") == {"a": "imported"}
