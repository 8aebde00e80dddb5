"""Backups, restores, exports and imports with boto3's waiters and paginators, the AWS CLI and Terraform."""

import json
import math
import shutil
import time
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any

import boto3

from tests.clients.aws_cli import aws_at
from tests.clients.checks import Checks
from tests.clients.terraform import NO_CHANGES, SOURCES, run_terraform
from tests.cluster.harness import CREDENTIALS
from tests.cluster.regions import HERE, THERE
from tests.conformance.tables import create_request
from tests.support.waiting import wait_until

BUCKET = "clients"
"""The runner makes it on its own cluster."""
QUICKLY = {"WaiterConfig": {"Delay": 1, "MaxAttempts": 120}}


def _put(dynamodb: Any, table: str, user: str) -> None:
    dynamodb.put_item(TableName=table, Item={"UserId": {"S": user}, "Team": {"S": "red"}})


def _users(dynamodb: Any, table: str) -> list[str]:
    dynamodb.get_waiter("table_exists").wait(TableName=table, **QUICKLY)
    items = dynamodb.scan(TableName=table, ConsistentRead=True)["Items"]
    return sorted(item["UserId"]["S"] for item in items)


def _recovery(dynamodb: Any, table: str) -> Any:
    described = dynamodb.describe_continuous_backups(TableName=table)
    return described["ContinuousBackupsDescription"]["PointInTimeRecoveryDescription"]


def _second_between(dynamodb: Any, table: str) -> datetime:
    """Put `ada`, and return a whole second that can be restored, after which `bob` is put."""
    _put(dynamodb, table, "ada")

    def times() -> tuple[datetime, datetime]:
        shown = _recovery(dynamodb, table)
        return shown["EarliestRestorableDateTime"], shown["LatestRestorableDateTime"]

    wait_until(lambda: len(set(times())) == 2, 60, "the archive has begun", 0.5)
    second = math.ceil(time.time() + 0.1)
    wait_until(lambda: time.time() > second + 0.1, 5, "the second has passed")
    _put(dynamodb, table, "bob")
    return datetime.fromtimestamp(second, UTC)


def _create(dynamodb: Any, table: str) -> None:
    index = {
        "IndexName": "by-team",
        "KeySchema": [{"AttributeName": "Team", "KeyType": "HASH"}],
        "Projection": {"ProjectionType": "ALL"},
    }
    definitions = [{"AttributeName": name, "AttributeType": "S"} for name in ("UserId", "Team")]
    dynamodb.create_table(
        **create_request(
            table,
            "S",
            KeySchema=[{"AttributeName": "UserId", "KeyType": "HASH"}],
            AttributeDefinitions=definitions,
            GlobalSecondaryIndexes=[index],
        )
    )
    dynamodb.get_waiter("table_exists").wait(TableName=table, **QUICKLY)


def _switch_on(dynamodb: Any, table: str) -> None:
    on = {"PointInTimeRecoveryEnabled": True}
    dynamodb.update_continuous_backups(TableName=table, PointInTimeRecoverySpecification=on)


def _wait_until_available(dynamodb: Any, table: str) -> None:
    """No SDK has a waiter for backups."""

    def statuses() -> set[str]:
        listed = dynamodb.list_backups(TableName=table)["BackupSummaries"]
        return {each["BackupStatus"] for each in listed}

    wait_until(lambda: statuses() == {"AVAILABLE"}, 60, "the backups are made", 0.2)


def sdk(endpoint: str, table: str, checks: Checks) -> None:
    """Backups are listed in pages; a backup and a time are restored; a deleted table leaves a backup."""
    dynamodb = boto3.client("dynamodb", endpoint_url=endpoint, **CREDENTIALS)
    _create(dynamodb, table)
    _switch_on(dynamodb, table)
    between = _second_between(dynamodb, table)
    made = [dynamodb.create_backup(TableName=table, BackupName="same") for _ in range(3)]
    arns = [each["BackupDetails"]["BackupArn"] for each in made]
    _wait_until_available(dynamodb, table)
    _put(dynamodb, table, "eve")
    pages = dynamodb.get_paginator("list_backups").paginate(
        TableName=table, TimeRangeLowerBound=between, PaginationConfig={"PageSize": 2}
    )
    listed = [[each["BackupArn"] for each in page["BackupSummaries"]] for page in pages]
    checks.equal(listed, [arns[:2], arns[2:]])

    dynamodb.restore_table_from_backup(BackupArn=arns[0], TargetTableName=f"{table}-backup")
    checks.equal(_users(dynamodb, f"{table}-backup"), ["ada", "bob"])
    source = {"SourceTableName": table, "TargetTableName": f"{table}-past"}
    with checks.refused(dynamodb.exceptions.InvalidRestoreTimeException):
        dynamodb.restore_table_to_point_in_time(
            **source, RestoreDateTime=datetime.fromtimestamp(0, UTC)
        )
    answer = dynamodb.restore_table_to_point_in_time(**source, RestoreDateTime=between)
    checks.equal(answer["TableDescription"]["RestoreSummary"]["RestoreDateTime"], between)
    checks.equal(_users(dynamodb, f"{table}-past"), ["ada"])

    for arn in arns:
        dynamodb.delete_backup(BackupArn=arn)
    with checks.refused(dynamodb.exceptions.BackupNotFoundException):
        dynamodb.describe_backup(BackupArn=arns[0])
    dynamodb.delete_table(TableName=table)
    dynamodb.get_waiter("table_not_exists").wait(TableName=table, **QUICKLY)

    def left() -> list[str]:
        listed = dynamodb.list_backups(TableName=table, BackupType="ALL")["BackupSummaries"]
        return [each["BackupArn"] for each in listed if each["BackupStatus"] == "AVAILABLE"]

    (system,) = wait_until(left, 60, "the system backup", 0.2)
    dynamodb.restore_table_from_backup(BackupArn=system, TargetTableName=table)
    checks.equal(_users(dynamodb, table), ["ada", "bob", "eve"])
    for name in (table, f"{table}-backup", f"{table}-past"):
        dynamodb.delete_table(TableName=name)


def across_regions(endpoints: dict[str, str], table: str, checks: Checks) -> None:
    """A backup and a time of one region's table are restored in another."""
    here, there = (
        boto3.client(
            "dynamodb", endpoint_url=endpoints[region], **CREDENTIALS | {"region_name": region}
        )
        for region in (HERE, THERE)
    )
    _create(here, table)
    _switch_on(here, table)
    between = _second_between(here, table)
    arn = here.create_backup(TableName=table, BackupName="far")["BackupDetails"]["BackupArn"]
    _wait_until_available(here, table)
    plain = {"SSESpecificationOverride": {"Enabled": False}}
    there.restore_table_from_backup(BackupArn=arn, TargetTableName=table, **plain)
    checks.equal(_users(there, table), ["ada", "bob"])
    there.restore_table_to_point_in_time(
        SourceTableArn=arn.partition("/backup/")[0],
        TargetTableName=f"{table}-past",
        RestoreDateTime=between,
        **plain,
    )
    checks.equal(_users(there, f"{table}-past"), ["ada"])
    checks.equal(there.list_backups(TableName=table)["BackupSummaries"], [])


def aws_cli(endpoint: str, table: str, checks: Checks) -> None:
    """Every command on backups, with times in both spellings and an empty list of indexes."""
    dynamodb = boto3.client("dynamodb", endpoint_url=endpoint, **CREDENTIALS)
    aws = aws_at(endpoint)
    _create(dynamodb, table)
    switch = f"dynamodb update-continuous-backups --table-name {table} --point-in-time-recovery-specification"
    aws(switch, "PointInTimeRecoveryEnabled=true,RecoveryPeriodInDays=7")
    shown = aws(f"dynamodb describe-continuous-backups --table-name {table}")
    recovery = shown["ContinuousBackupsDescription"]["PointInTimeRecoveryDescription"]
    checks.equal(recovery["RecoveryPeriodInDays"], 7)
    between = _second_between(dynamodb, table)
    for name, spelling in (("iso", between.isoformat()), ("unix", str(between.timestamp()))):
        aws(
            f"dynamodb restore-table-to-point-in-time --source-table-name {table}"
            f" --target-table-name {table}-{name} --no-use-latest-restorable-time --restore-date-time {spelling}"
        )
        checks.equal(_users(dynamodb, f"{table}-{name}"), ["ada"])

    for name in ("first", "second"):
        aws(f"dynamodb create-backup --table-name {table} --backup-name {name}")
    _wait_until_available(dynamodb, table)
    listed = aws(f"dynamodb list-backups --table-name {table} --page-size 1")["BackupSummaries"]
    checks.equal([each["BackupName"] for each in listed], ["first", "second"])
    first = f"--backup-arn {listed[0]['BackupArn']}"
    described = aws(f"dynamodb describe-backup {first}")["BackupDescription"]
    checks.equal(described["SourceTableDetails"]["ItemCount"], 2)
    answer = aws(
        f"dynamodb restore-table-from-backup {first} --target-table-name {table}-bare"
        " --global-secondary-index-override [] --billing-mode-override PROVISIONED"
        " --provisioned-throughput-override ReadCapacityUnits=3,WriteCapacityUnits=4"
    )["TableDescription"]
    checks.true("GlobalSecondaryIndexes" not in answer, "the index is left out")
    checks.equal(answer["ProvisionedThroughput"]["WriteCapacityUnits"], 4)
    aws(f"dynamodb wait table-exists --table-name {table}-bare")
    checks.equal(_users(dynamodb, f"{table}-bare"), ["ada", "bob"])
    for each in listed:
        deleted = aws(f"dynamodb delete-backup --backup-arn {each['BackupArn']}")
        checks.equal(deleted["BackupDescription"]["BackupDetails"]["BackupStatus"], "DELETED")
    aws(switch, "PointInTimeRecoveryEnabled=false")
    for ending in ("", "-iso", "-unix", "-bare"):
        dynamodb.delete_table(TableName=table + ending)


def _run_terraform(
    folder: Path, variables: dict[str, str], checks: Checks, *arguments: str
) -> None:
    done = run_terraform(folder, *arguments, "-no-color", "-input=false", variables=variables)
    checks.equal(done.returncode, NO_CHANGES, f"{arguments}\n{done.stdout}{done.stderr}")


def terraform(endpoint: str, table: str, checks: Checks, folder: Path) -> None:
    """Recovery is switched on and shortened, two tables are restored, and plans find nothing to do."""
    dynamodb = boto3.client("dynamodb", endpoint_url=endpoint, **CREDENTIALS)
    variables = {"endpoint": endpoint, "table": table}

    run = partial(_run_terraform, folder, variables, checks)

    def apply(configuration: str, **more: str) -> None:
        shutil.copy(SOURCES / configuration, folder)
        variables.update(more)
        run("apply", "-auto-approve")
        run("plan", "-detailed-exitcode")

    apply("recoverable.tf")
    checks.equal(_recovery(dynamodb, table)["RecoveryPeriodInDays"], 35)
    between = _second_between(dynamodb, table)
    apply("restored.tf", days="7", time=f"{between:%Y-%m-%dT%H:%M:%SZ}")
    checks.equal(_recovery(dynamodb, table)["RecoveryPeriodInDays"], 7)
    checks.equal(_users(dynamodb, f"{table}-earlier"), ["ada"])
    checks.equal(_users(dynamodb, f"{table}-latest"), ["ada", "bob"])
    checks.equal(_recovery(dynamodb, f"{table}-latest")["PointInTimeRecoveryStatus"], "ENABLED")
    run("destroy", "-auto-approve")


# --- through a bucket ---


def _exportable(dynamodb: Any, table: str) -> str:
    """Make a table of two items with recovery on, and return its ARN."""
    _create(dynamodb, table)
    _switch_on(dynamodb, table)
    _second_between(dynamodb, table)
    arn: str = dynamodb.describe_table(TableName=table)["Table"]["TableArn"]
    return arn


def aws_cli_exports(endpoint: str, table: str, checks: Checks) -> None:
    """The CLI exports a table as Ion and imports that; boto3's waiters wait for both."""
    dynamodb = boto3.client("dynamodb", endpoint_url=endpoint, **CREDENTIALS)
    aws = aws_at(endpoint)
    source = _exportable(dynamodb, table)
    export = aws(
        f"dynamodb export-table-to-point-in-time --table-arn {source} --s3-bucket {BUCKET}"
        f" --s3-prefix {table} --export-format ION"
    )["ExportDescription"]["ExportArn"]
    dynamodb.get_waiter("export_completed").wait(ExportArn=export, **QUICKLY)
    exported = aws(f"dynamodb describe-export --export-arn {export}")["ExportDescription"]
    checks.equal(exported["ItemCount"], 2)
    listed = aws(f"dynamodb list-exports --table-arn {source}")["ExportSummaries"]
    checks.equal([each["ExportArn"] for each in listed], [export])

    parameters = {
        "TableName": f"{table}-imported",
        "AttributeDefinitions": [{"AttributeName": "UserId", "AttributeType": "S"}],
        "KeySchema": [{"AttributeName": "UserId", "KeyType": "HASH"}],
        "BillingMode": "PAY_PER_REQUEST",
    }
    data = exported["ExportManifest"].rpartition("/")[0] + "/data/"
    begun = aws(
        f"dynamodb import-table --s3-bucket-source S3Bucket={BUCKET},S3KeyPrefix={data}"
        " --input-format ION --input-compression-type GZIP --table-creation-parameters",
        json.dumps(parameters),
    )["ImportTableDescription"]
    dynamodb.get_waiter("import_completed").wait(ImportArn=begun["ImportArn"], **QUICKLY)
    imported = aws(f"dynamodb describe-import --import-arn {begun['ImportArn']}")
    checks.equal(imported["ImportTableDescription"]["ImportedItemCount"], 2)
    listed = aws(f"dynamodb list-imports --table-arn {begun['TableArn']}")["ImportSummaryList"]
    checks.equal([each["ImportStatus"] for each in listed], ["COMPLETED"])
    checks.equal(_users(dynamodb, f"{table}-imported"), ["ada", "bob"])


def terraform_exports(endpoint: str, table: str, checks: Checks, folder: Path) -> None:
    """One configuration exports a table and imports the export; a plan finds nothing to do."""
    dynamodb = boto3.client("dynamodb", endpoint_url=endpoint, **CREDENTIALS)
    source = _exportable(dynamodb, table)
    variables = {"endpoint": endpoint, "table": table, "bucket": BUCKET, "source_arn": source}
    shutil.copy(SOURCES / "exported.tf", folder)
    _run_terraform(folder, variables, checks, "apply", "-auto-approve")
    checks.equal(_users(dynamodb, f"{table}-imported"), ["ada", "bob"])
    _run_terraform(folder, variables, checks, "plan", "-detailed-exitcode")
