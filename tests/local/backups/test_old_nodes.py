"""Every way of making a table asks whether the storage nodes can hold it."""

from dataclasses import replace

import msgspec
import pytest

from datamodel.catalog.global_tables.shared_settings import noted
from datamodel.catalog.stored_rows import row_item
from datamodel.errors import ValidationError
from proto.replication_pb2 import ExchangeRequest
from router.regions.exchanges import exchange
from runtime.cluster.catalog import update
from tests.local.backups.operators import operated, table_names
from tests.local.database import HERE, THERE, Refused, on_loop, started
from tests.support import vectors
from tests.support.keyed_tables import definition

KEY = ("--master-key", "o" * 44)
FEATURES = {
    "a KMS key": definition("items", SSESpecification={"Enabled": True}),
    "a vector index": vectors.table(vectors.index()),
}
TOO_OLD = "yet: the storage node local needs release 0.8.0"


async def hold_back(database, region=HERE):
    """Make a region's node say what one with `--data-format-max 4` says."""
    catalog = database.router(region).catalog
    (node,) = catalog.view.current_nodes()
    await catalog.write([update(replace(node, can_encrypt=False, version=node.version + 1))])


@pytest.mark.parametrize("feature", FEATURES)
@on_loop
async def test_no_restore_import_or_request_makes_a_table_that_nodes_cannot_hold(tmp_path, feature):
    request = FEATURES[feature]
    async with operated(tmp_path, *KEY) as old:
        await old.call("CreateTable", **request)
        await old.put("items", "a")
        await old.done("backup", "nightly")
        (backup,) = (await old.call("ListBackups"))["BackupSummaries"]
        await hold_back(old.database)
        with pytest.raises(Refused, match=f"{feature} {TOO_OLD}"):
            await old.call(
                "RestoreTableFromBackup", TargetTableName="copy", BackupArn=backup["BackupArn"]
            )
        await old.call("UpdateTable", TableName="items", DeletionProtectionEnabled=True)

    async with operated(tmp_path, *KEY) as new:
        await hold_back(new.database)
        for arguments in (["nightly"], ["--table", "items", "--backup", "nightly"]):
            assert f"{feature} {TOO_OLD}" in await new.refused("restore", *arguments)
        source = {"S3BucketSource": {"S3Bucket": "bucket"}, "InputFormat": "DYNAMODB_JSON"}
        await new.call("CreateTable", **definition("plain"))
        change = {"TableName": "plain", "SSESpecification": {"Enabled": True}}
        for operation, members in {
            "CreateTable": request,
            "ImportTable": source | {"TableCreationParameters": request, "ClientToken": "once"},
            "UpdateTable": change
            if "KMS" in feature
            else vectors.addition(vectors.index(), "plain"),
        }.items():
            with pytest.raises(Refused, match=f"{feature} {TOO_OLD}"):
                await new.call(operation, **members)
        assert table_names(new.admin.catalog.view) == {"plain"}


@on_loop
async def test_a_region_with_old_nodes_gets_no_vector_index():
    async with started(f"--regions={HERE},{THERE}") as database:
        await hold_back(database, THERE)
        await database.call("CreateTable", **vectors.table(vectors.index(), name="vectors"))
        replica = {"ReplicaUpdates": [{"Create": {"RegionName": THERE}}]}
        with pytest.raises(Refused, match=f"a vector index in {THERE} {TOO_OLD}"):
            await database.call("UpdateTable", TableName="vectors", **replica)

        await database.create()
        await database.replicate()
        addition = vectors.addition(vectors.index())
        with pytest.raises(Refused, match=f"a vector index in {THERE} {TOO_OLD}"):
            await database.call("UpdateTable", **addition)

        # A region that could not be asked beforehand refuses when it is told.
        here, there = database.router(HERE), database.router(THERE)
        for name in ("items", "vectors"):
            table = here.catalog.view.tables["items"]
            indexed = replace(
                table, name=name, global_indexes=here.catalog.view.tables["vectors"].global_indexes
            )
            indexed = noted(table, indexed, 5)
            request = ExchangeRequest(description=msgspec.json.encode(row_item(indexed)))
            with pytest.raises(ValidationError, match=f"a vector index {TOO_OLD}"):
                await exchange(request, there.services)
