"""The table that a restore makes. The refusals are those that ExtendDB's authors measured in November 2026."""

from dataclasses import replace

import msgspec
import pytest

from catalog.backups.overrides import table_request
from catalog.regions import Replication
from catalog.tables.table_descriptions import TimeToLive
from catalog.tables.table_requests import new_table
from datamodel.api.requests.backups import RestoreTableFromBackupInput
from datamodel.api.requests.tables import CreateTableInput
from datamodel.errors import ValidationError
from tests.conformance.tables import MULTI_ATTRIBUTE_INDEXES, PROVISIONED, create_request

UNITS = {"ReadCapacityUnits": 2, "WriteCapacityUnits": 3}
READS = {"MaxReadRequestUnits": 10}
TO_PROVISIONED = {"BillingModeOverride": "PROVISIONED", "ProvisionedThroughputOverride": UNITS}
TO_DEMAND = {"BillingModeOverride": "PAY_PER_REQUEST"}
(WITH_UNITS,) = PROVISIONED["GlobalSecondaryIndexes"]
INDEX = {name: value for name, value in WITH_UNITS.items() if name != "ProvisionedThroughput"}
LIMITS = {"OnDemandThroughput": {"MaxReadRequestUnits": 7, "MaxWriteRequestUnits": 8}}


def made(request):
    return new_table(request, "items", table_id=0, uuid="u", now_ms=1)


def created(keys="S", **members):
    return made(msgspec.convert(create_request("items", keys, **members), CreateTableInput))


def restored(source, **overrides):
    members = {"TargetTableName": "items", "BackupArn": "x" * 40, **overrides}
    return made(table_request(msgspec.convert(members, RestoreTableFromBackupInput), source))


def with_index(**members):
    return {"GlobalSecondaryIndexOverride": [INDEX | members]}


FIXED = created(**PROVISIONED)
DEMAND = created(
    AttributeDefinitions=PROVISIONED["AttributeDefinitions"],
    GlobalSecondaryIndexes=[INDEX | LIMITS],
    **LIMITS,
)
INDEXED = created("SS", **MULTI_ATTRIBUTE_INDEXES)


@pytest.mark.parametrize("source", [FIXED, DEMAND, INDEXED])
def test_keys_indexes_and_throughput_are_kept_and_nothing_else(source):
    indexes = [
        replace(index, number=index.number + 5, status="ACTIVE", is_added=True, decreases=2)
        for index in source.global_indexes
    ]
    lived = replace(
        source,
        status="UPDATING",
        global_indexes=(replace(indexes[0], name="going", status="DELETING"), *indexes),
        tags=(("k", "v"),),
        table_class="STANDARD_INFREQUENT_ACCESS",
        deletion_protection=True,
        last_stream_label="2026-01-01T00:00:00.000",
        time_to_live=TimeToLive("t", True, False, 1),
        replication=Replication("g", "us-east-1", (), ()),
        archive="a/folder",
        warm_read_units=30_000,
        rules_version=9,
    )
    assert restored(lived) == source


def test_an_empty_list_drops_indexes_with_the_attributes_that_only_they_define():
    table = restored(INDEXED, GlobalSecondaryIndexOverride=[])
    assert (table.global_indexes, table.local_indexes) == ((), INDEXED.local_indexes)
    assert [name for name, _ in table.attribute_definitions] == ["pk", "sk", "n"]
    table = restored(INDEXED, LocalSecondaryIndexOverride=[])
    assert (table.global_indexes, table.local_indexes) == (INDEXED.global_indexes, ())


def test_an_index_may_get_another_name():
    (local,) = MULTI_ATTRIBUTE_INDEXES["LocalSecondaryIndexes"]
    pair = MULTI_ATTRIBUTE_INDEXES["GlobalSecondaryIndexes"][1]
    table = restored(
        INDEXED,
        GlobalSecondaryIndexOverride=[pair | {"IndexName": "two"}],
        LocalSecondaryIndexOverride=[local | {"IndexName": "near"}],
    )
    assert table.global_indexes == (replace(INDEXED.global_indexes[1], name="two", number=1),)
    assert table.local_indexes == (replace(INDEXED.local_indexes[0], name="near"),)


def throughput(table):
    return [
        (each.read_units, each.write_units, each.max_read_units, each.max_write_units)
        for each in (table, *table.global_indexes)
    ]


@pytest.mark.parametrize(
    ("source", "overrides", "expected"),
    [
        (FIXED, {"ProvisionedThroughputOverride": UNITS}, [(2, 3, None, None), (5, 5, None, None)]),
        (FIXED, {"OnDemandThroughputOverride": {}}, [(5, 5, None, None)] * 2),
        (FIXED, TO_DEMAND, [(0, 0, None, None)] * 2),
        (DEMAND, TO_PROVISIONED | with_index(ProvisionedThroughput=UNITS), [(2, 3, None, None)] * 2),
        (DEMAND, {"OnDemandThroughputOverride": READS}, [(0, 0, 10, 8), (0, 0, 7, 8)]),
        (DEMAND, with_index(OnDemandThroughput=READS), [(0, 0, 7, 8), (0, 0, 10, 8)]),
    ],
)  # fmt: skip
def test_throughput_is_overridden_where_it_is_named(source, overrides, expected):
    assert throughput(restored(source, **overrides)) == expected


@pytest.mark.parametrize(
    ("source", "overrides", "text"),
    [
        (DEMAND, {"ProvisionedThroughputOverride": UNITS},
         "Cannot override ProvisionedThroughput unless BillingMode is PROVISIONED"),
        (FIXED, TO_DEMAND | {"ProvisionedThroughputOverride": UNITS},
         "Cannot override ProvisionedThroughput if BillingMode is overridden to PAY_PER_REQUEST"),
        (FIXED, {"BillingModeOverride": "PROVISIONED"},
         "Must override ProvisionedThroughput if BillingMode is overridden to PROVISIONED"),
        (DEMAND, TO_PROVISIONED, "is overridden to PROVISIONED for index all"),
        (DEMAND, TO_PROVISIONED | with_index(OnDemandThroughput=READS), "overridden to PROVISIONED for index all"),
        (DEMAND, with_index(ProvisionedThroughput=UNITS), "unless BillingMode is PROVISIONED for index all"),
        (FIXED, with_index(), "Must specify provisioned throughput for index all"),
        (DEMAND, TO_PROVISIONED | {"OnDemandThroughputOverride": READS},
         "Cannot override MaxReadRequestUnits for OnDemandThroughput when BillingMode is PROVISIONED"),
        (FIXED, {"OnDemandThroughputOverride": READS}, "unless BillingModeOverride is PAY_PER_REQUEST"),
        (FIXED, with_index(ProvisionedThroughput=UNITS, OnDemandThroughput=READS),
         "when ProvisionedThroughputOverride is present for index all"),
        (DEMAND, {"OnDemandThroughputOverride": {"MaxReadRequestUnits": 0}}, "is outside of valid range"),
        (DEMAND, with_index(WarmThroughput={}), "on Global Secondary Indexes via RestoreTableFromBackup"),
        (DEMAND, with_index(Projection={"ProjectionType": "ALL"}), "created during the restore operation"),
        (DEMAND, with_index(KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}]), "the restore operation"),
        (DEMAND, {"LocalSecondaryIndexOverride": [INDEX]}, "created during the restore operation"),
        (DEMAND, {"GlobalSecondaryIndexOverride": [INDEX, INDEX]}, "Duplicate index name: all"),
    ],
)  # fmt: skip
def test_overrides_that_do_not_fit_are_refused(source, overrides, text):
    with pytest.raises(ValidationError) as caught:
        restored(source, **overrides)
    assert caught.value.message.endswith(text)
