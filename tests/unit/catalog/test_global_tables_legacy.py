"""Global tables of version 2017.11.29: tables of several regions that are tied together, and let go again."""

import json
from dataclasses import replace

import msgspec
import pytest

from catalog.global_tables.legacy import (
    check_alike,
    check_known,
    check_table,
    new_global_table,
    render_global_table,
    update_global_table,
)
from catalog.global_tables.legacy_settings import changed_settings
from catalog.global_tables.members import Event
from catalog.global_tables.membership import first_replication, with_event
from catalog.global_tables.replica_descriptions import render_replicas
from catalog.global_tables.shared_settings import aligned, noted, with_settings
from catalog.regions import TableReplica
from catalog.stored_rows import parse_row, row_item
from catalog.tables.table_descriptions import KeySchema, StreamSetting
from datamodel.api.requests.global_tables import ReplicaUpdate, UpdateGlobalTableSettingsInput
from datamodel.errors import (
    GlobalTableAlreadyExistsError,
    GlobalTableNotFoundError,
    ValidationError,
)
from tests.unit.admin.harness import TABLE, index

HERE, THERE, FAR = "us-east-1", "eu-west-1", "ap-south-1"
STREAM = StreamSetting("now", "NEW_AND_OLD_IMAGES")
ACTIVE = replace(TABLE, status="ACTIVE", stream=STREAM)


def update(table, *updates):
    return update_global_table([msgspec.convert(each, ReplicaUpdate) for each in updates], table, 6)


def statuses(table):
    shown = render_global_table(table, "0")
    group = {each["RegionName"]: each["ReplicaStatus"] for each in shown["ReplicationGroup"]}
    return shown["GlobalTableStatus"], group


def settled(table):
    for region in table.replication.regions:
        table = with_event(table, region, Event.FILLED)
    return table


def joined(table, theirs):
    return replace(table, replication=first_replication(theirs.replication, THERE))


def test_tables_are_tied_together():
    table = new_global_table(ACTIVE, [HERE, THERE], HERE, 5)
    assert statuses(table) == ("CREATING", {HERE: "ACTIVE", THERE: "CREATING"})
    assert parse_row(row_item(table)) == table
    assert render_replicas(table) == {}, "only its own operations show it"
    other = joined(replace(ACTIVE, uuid="other"), table)
    assert other.replication.global_id == table.replication.global_id
    assert other.replication.replicas == (TableReplica(HERE, "ACTIVE"),)
    assert statuses(other) == ("CREATING", {HERE: "ACTIVE", THERE: "CREATING"})
    assert not other.awaits_copy
    assert statuses(settled(other)) == ("ACTIVE", {HERE: "ACTIVE", THERE: "ACTIVE"})
    with pytest.raises(GlobalTableAlreadyExistsError):
        new_global_table(table, [HERE], HERE, 6)
    assert new_global_table(replace(ACTIVE, rules_version=2), [HERE], HERE, 5) != table


def test_regions_come_and_go():
    table = settled(new_global_table(ACTIVE, [HERE, THERE], HERE, 5))
    more = update(table, {"Create": {"RegionName": FAR}}, {"Delete": {"RegionName": THERE}})
    assert statuses(more) == ("UPDATING", {HERE: "ACTIVE", THERE: "DELETING", FAR: "CREATING"})
    assert more.rules_version == table.rules_version + 1
    leaving = update(table, {"Delete": {"RegionName": HERE}})
    assert statuses(leaving) == ("DELETING", {HERE: "DELETING", THERE: "ACTIVE"})
    assert parse_row(row_item(leaving)) == leaving
    with pytest.raises(GlobalTableNotFoundError):
        update(leaving, {"Create": {"RegionName": FAR}})
    with pytest.raises(GlobalTableNotFoundError):
        update(ACTIVE, {"Create": {"RegionName": FAR}})


@pytest.mark.parametrize(
    ("changes", "text"),
    [
        ({"key_schema": KeySchema("pk", "N")}, "primary key"),
        ({"global_indexes": (index(1),)}, "secondary indexes"),
    ],
)
def test_tables_of_another_kind_stay_apart(changes, text):
    with pytest.raises(ValidationError, match=f"{THERE} must have the same {text}"):
        check_alike(replace(ACTIVE, **changes), ACTIVE, THERE)
    check_alike(replace(ACTIVE, tags=(), read_units=9), ACTIVE, THERE)


@pytest.mark.parametrize(
    ("changes", "items", "text"),
    [
        ({"status": "UPDATING"}, 0, "must be ACTIVE"),
        ({"stream": StreamSetting("now", "NEW_IMAGE")}, 0, "must have a stream"),
        ({}, 1, "must be empty"),
    ],
)
def test_tables_that_are_not_ready_stay_apart(changes, items, text):
    with pytest.raises(ValidationError, match=text):
        check_table(replace(ACTIVE, **changes), items, THERE)


def test_a_region_that_nobody_knows_is_refused():
    check_known([THERE], HERE, [THERE])
    with pytest.raises(ValidationError, match="not supported"):
        check_known([FAR], HERE, [THERE])


def changed(table, **members):
    request = msgspec.convert(
        {"GlobalTableName": "orders", **members}, UpdateGlobalTableSettingsInput
    )
    return changed_settings(request, table, table.replication)


def test_settings_are_for_all_or_for_one():
    units = replace(
        ACTIVE, billing_mode="PROVISIONED", read_units=5, write_units=5, global_indexes=()
    )
    table = settled(new_global_table(units, [HERE, THERE], HERE, 5))
    reads = [{"RegionName": THERE, "ReplicaProvisionedReadCapacityUnits": 8}]
    found = changed(table, GlobalTableProvisionedWriteCapacityUnits=7, ReplicaSettingsUpdate=reads)
    assert found == {"write": "7", f"read@{THERE}": "8"}
    here = aligned(with_settings(table, found, 9), 9)
    assert (here.read_units, here.write_units) == (5, 7)
    there = joined(units, here)
    assert (aligned(there, 9).read_units, aligned(there, 9).write_units) == (8, 7)
    # What UpdateTable changes is that table's own, until all get something else.
    own = noted(here, replace(here, write_units=3), 10)
    assert own.replication.setting("write") == 7
    assert own.replication.setting(f"write@{HERE}") == 3
    again = changed(own, GlobalTableProvisionedWriteCapacityUnits=4)
    assert again == {"write": "4", f"write@{HERE}": "null"}
    assert aligned(with_settings(own, again, 11), 11).write_units == 4


def test_from_on_demand_to_provisioned_everything_has_to_be_said():
    table = new_global_table(replace(ACTIVE, global_indexes=(index(1),)), [HERE], HERE, 5)
    with pytest.raises(ValidationError, match="must be specified for the table and its indexes"):
        changed(table, GlobalTableBillingMode="PROVISIONED")
    of_index = {"IndexName": "by-1", "ProvisionedReadCapacityUnits": 3}
    found = changed(
        table,
        GlobalTableBillingMode="PROVISIONED",
        GlobalTableProvisionedWriteCapacityUnits=2,
        GlobalTableGlobalSecondaryIndexSettingsUpdate=[
            {"IndexName": "by-1", "ProvisionedWriteCapacityUnits": 4}
        ],
        ReplicaSettingsUpdate=[
            {
                "RegionName": HERE,
                "ReplicaProvisionedReadCapacityUnits": 1,
                "ReplicaGlobalSecondaryIndexSettingsUpdate": [of_index],
            }
        ],
    )
    assert json.loads(found["mode"]) == "PROVISIONED"
    table = aligned(with_settings(table, found, 9), 9)
    (by_1,) = table.global_indexes
    assert (table.read_units, table.write_units) == (1, 2)
    assert (by_1.read_units, by_1.write_units) == (3, 4)
