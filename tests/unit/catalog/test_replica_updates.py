"""Replicas in other regions as UpdateTable asks for them, and what another region makes of such a table."""

from dataclasses import replace

import msgspec
import pytest

from catalog.global_tables.replica_descriptions import render_replicas
from catalog.global_tables.replica_updates import (
    LOCAL_REGION,
    NO_ACTION,
    NO_KEYS,
    SEVERAL_ACTIONS,
    SEVERAL_TYPES,
    check_replica_updates,
    replica_of,
    update_replicas,
)
from catalog.regions import Replication, TableReplica, have_numbers_of_their_own, region_number
from catalog.stored_rows import parse_row, row_item
from catalog.tables.table_descriptions import StreamSetting, TimeToLive
from datamodel.api.requests.tables import ReplicationGroupUpdate, UpdateTableInput
from datamodel.errors import ResourceInUseError, ValidationError
from runtime.cluster.table_rules import table_rules
from tests.unit.admin.harness import TABLE, index

ACTIVE = replace(TABLE, status="ACTIVE", version=7)
KNOWN = ("us-east-1", "eu-west-1", "ap-south-1")


def update(table, *, known=KNOWN, **action):
    updates = [msgspec.convert(action, ReplicationGroupUpdate)]
    request = UpdateTableInput(TableName="orders", ReplicaUpdates=updates)
    check_replica_updates(request)
    return update_replicas(updates, table, region="us-east-1", known=known, now_ms=5).table


def create(region):
    return {"Create": {"RegionName": region}}


def delete(region):
    return {"Delete": {"RegionName": region}}


def modify(**settings):
    return {"Update": {"RegionName": "ap-south-1", **settings}}


def test_a_replica_comes_and_goes():
    table = update(ACTIVE, **create("eu-west-1"))
    assert table.replication.replicas == (TableReplica("eu-west-1", "CREATING"),)
    assert (table.status, table.version, table.rules_version) == ("UPDATING", 8, 2)
    assert table.stream.view == "NEW_AND_OLD_IMAGES", "a global table has a stream"
    rule = table_rules(table).replication
    assert (rule.region, rule.peers) == (region_number("us-east-1"), ["eu-west-1"])
    shown = render_replicas(table)
    warm = {"ReadUnitsPerSecond": 12_000, "WriteUnitsPerSecond": 4_000, "Status": "ACTIVE"}
    assert shown["Replicas"] == [
        {
            "RegionName": "eu-west-1",
            "ReplicaStatus": "CREATING",
            "WarmThroughput": warm,
            "GlobalTableSettingsReplicationMode": "ENABLED_WITH_OVERRIDES",
        }
    ]
    assert shown["GlobalTableVersion"] == "2019.11.21"
    assert parse_row(row_item(table)) == table
    gone = update(replace(table, status="ACTIVE"), **delete("eu-west-1"))
    assert gone.replication.replicas == (TableReplica("eu-west-1", "DELETING"),)
    assert table_rules(gone).replication.peers == ["eu-west-1"], "its last changes are taken"
    replicas = (TableReplica("eu-west-1", "DELETING", is_gone=True),)
    gone = replace(gone, replication=replace(gone.replication, replicas=replicas))
    assert table_rules(gone).replication.peers == [], "it gets nothing any more"


def test_a_table_keeps_the_stream_that_it_has():
    stream = StreamSetting("s", "KEYS_ONLY")
    table = update(replace(ACTIVE, stream=stream), **create("eu-west-1"))
    assert table.stream == stream


@pytest.mark.parametrize(
    ("action", "message"),
    [
        (create("us-east-1"), LOCAL_REGION),
        (delete("us-east-1"), LOCAL_REGION),
        (
            create("mars-1"),
            "Region mars-1 is not supported. The latest version of global tables are only supported in the "
            "following regions: [ap-south-1, eu-west-1, us-east-1]",
        ),
        (
            delete("eu-west-1"),
            "Update global table operation failed because one or more replicas were not part of the global "
            "table. Please retry the request without these replicas: [eu-west-1].",
        ),
        (
            create("ap-south-1"),
            "Failed to create a the new replica of table with name: \u2018orders\u2019 because one or more "
            "replicas already existed as tables.",
        ),
        ({}, NO_ACTION),
        (
            create("eu-west-1") | delete("eu-west-1"),
            SEVERAL_TYPES,
        ),
        (modify(), NO_ACTION),
        (modify(GlobalSecondaryIndexes=[{"IndexName": "by-1"}]), NO_ACTION),
        (modify(KMSMasterKeyId="alias/mine"), NO_KEYS),
        (
            modify(ProvisionedThroughputOverride={"ReadCapacityUnits": 9}),
            "Neither ReadCapacityUnits nor WriteCapacityUnits can be specified when BillingMode is "
            "PAY_PER_REQUEST",
        ),
    ],
)
def test_refusals(action, message):
    table = replace(update(ACTIVE, **create("ap-south-1")), status="ACTIVE")
    with pytest.raises(ValidationError) as refused:
        update(table, **action)
    assert refused.value.message == message


def test_one_change_in_a_request():
    updates = [msgspec.convert(create(name), ReplicationGroupUpdate) for name in KNOWN[1:]]
    with pytest.raises(ValidationError) as refused:
        check_replica_updates(UpdateTableInput(TableName="orders", ReplicaUpdates=updates))
    assert refused.value.message == SEVERAL_ACTIONS
    check_replica_updates(UpdateTableInput(TableName="orders", ReplicaUpdates=[updates[0]] * 2))


def test_one_change_at_a_time():
    with pytest.raises(ResourceInUseError):
        update(update(ACTIVE, **create("eu-west-1")), **create("ap-south-1"))


def test_another_region_makes_the_same_table():
    table = replace(
        ACTIVE,
        global_indexes=(index(1, is_added=True), index(2, status="DELETING")),
        stream=StreamSetting("s", "KEYS_ONLY"),
        time_to_live=TimeToLive("t", is_enabled=True, is_changing=True, changed_ms=1),
        deletion_protection=True,
    )
    replication = Replication("u", "eu-west-1", (TableReplica("us-east-1", "ACTIVE"),))
    made = replica_of(table, replication, uuid="other", now_ms=9)
    assert (made.status, made.uuid, made.version, made.created_ms) == ("CREATING", "other", 1, 9)
    assert made.key_schema == table.key_schema
    assert [(each.number, each.status, each.is_added) for each in made.global_indexes] == [
        (1, "CREATING", False)
    ]
    assert made.stream.view == "KEYS_ONLY"
    assert not made.time_to_live.is_changing
    assert not made.deletion_protection


PROVISIONED = replace(
    ACTIVE,
    billing_mode="PROVISIONED",
    read_units=5,
    write_units=5,
    global_indexes=tuple(index(n, status="ACTIVE", read_units=5, write_units=5) for n in (1, 2)),
)


def overrides(table):
    """What a table says of its one replica."""
    (replica,) = render_replicas(table)["Replicas"]
    indexes = replica.get("GlobalSecondaryIndexes", ())
    return [
        each.get("ProvisionedThroughputOverride", {}).get("ReadCapacityUnits")
        for each in (replica, *indexes)
    ]


def test_a_replica_has_settings_of_its_own():
    table = update(PROVISIONED, **create("ap-south-1"))
    table = replace(table, status="ACTIVE")
    assert overrides(table) == [None, None, None]
    indexes = [
        {"IndexName": f"by-{n}", "ProvisionedThroughputOverride": {"ReadCapacityUnits": n + 5}}
        for n in (1, 2)
    ]
    units = {"ReadCapacityUnits": 10}
    table = update(
        table, **modify(ProvisionedThroughputOverride=units, GlobalSecondaryIndexes=indexes)
    )
    assert (table.status, overrides(table)) == ("ACTIVE", [10, 6, 7])
    # Those that are not named stay; what all have is nothing of its own.
    indexes = [{"IndexName": "by-1", "ProvisionedThroughputOverride": {"ReadCapacityUnits": 5}}]
    table = update(table, **modify(GlobalSecondaryIndexes=indexes))
    assert overrides(table) == [10, None, 7]
    theirs = Replication(
        "u", "ap-south-1", (TableReplica("us-east-1", "ACTIVE"),), table.replication.settings
    )
    made = replica_of(table, theirs, uuid="other", now_ms=9)
    assert (made.read_units, made.write_units, made.global_indexes[1].read_units) == (10, 5, 7)
    assert overrides(made) == [5, None, 5], "to it the other one is special"


def test_a_replica_has_a_class_and_a_limit_of_its_own():
    limit = {"OnDemandThroughputOverride": {"MaxReadRequestUnits": 100}}
    table = update(ACTIVE, Create={"RegionName": "ap-south-1", **limit})
    table = replace(table, status="ACTIVE")
    table = update(table, **modify(TableClassOverride="STANDARD_INFREQUENT_ACCESS"))
    (shown,) = render_replicas(table)["Replicas"]
    assert shown["OnDemandThroughputOverride"] == {"MaxReadRequestUnits": 100}
    assert shown["ReplicaTableClassSummary"] == {
        "TableClass": "STANDARD_INFREQUENT_ACCESS",
        "LastUpdateDateTime": 0.005,
    }
    cleared = {"OnDemandThroughputOverride": {"MaxReadRequestUnits": -1}}
    (shown,) = render_replicas(update(table, **modify(**cleared)))["Replicas"]
    assert "OnDemandThroughputOverride" not in shown


def test_regions_that_have_the_same_number_are_noticed():
    names = [f"r{number}" for number in range(1000)]
    assert not have_numbers_of_their_own(names), "so many cannot all have their own"
    assert have_numbers_of_their_own(KNOWN)
