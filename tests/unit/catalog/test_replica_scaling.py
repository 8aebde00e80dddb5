"""Auto scaling of global tables: what is asked for, how other regions hear of it, and how it is shown."""

from dataclasses import replace

import msgspec
import pytest

from catalog.global_tables.replica_scaling import (
    ScalingUpdate,
    TargetSetting,
    as_settings,
    check_writes_are_scaled,
    render_replica_scaling,
    render_scaling,
    scaling_of_new_indexes,
    setting_of,
    targets_to_set,
    wanted_target,
    with_setting,
)
from catalog.global_tables.shared_settings import with_settings
from catalog.regions import Replication, TableReplica
from catalog.scaling.targets import Place, Tracking
from datamodel.api.requests.global_tables import AutoScalingSettingsUpdate
from datamodel.errors import ValidationError
from tests.unit.admin.harness import TABLE, index

HERE, THERE = "us-east-1", "eu-west-1"
WRITES = Place("orders", None, "write")
READS = Place("orders", None, "read")
WANTED = TargetSetting(1, 9, "p", Tracking(70.0))
GLOBAL = replace(
    TABLE,
    status="ACTIVE",
    billing_mode="PROVISIONED",
    replication=Replication("g", HERE, (TableReplica(THERE, "ACTIVE"),)),
)


def wanted(target=70.0, **members):
    policy = {"TargetTrackingScalingPolicyConfiguration": {"TargetValue": target}}
    members = {
        "MinimumUnits": 1,
        "MaximumUnits": 9,
        "ScalingPolicyUpdate": policy,
        **members,
    }
    return wanted_target(msgspec.convert(members, AutoScalingSettingsUpdate), WRITES)


def test_a_target_as_asked_for():
    name = "DynamoDBWriteCapacityUtilization:table/orders"
    assert wanted() == TargetSetting(1, 9, name, Tracking(70.0))
    assert wanted(AutoScalingDisabled=True) is None
    for target in (0, 9.9, 90.1):
        with pytest.raises(ValidationError, match="target value must be between"):
            wanted(target)


def test_regions_set_their_targets_once():
    writes = as_settings([ScalingUpdate(WRITES, None, WANTED)], GLOBAL.replication)
    reads = as_settings([ScalingUpdate(READS, THERE, WANTED)], GLOBAL.replication)
    table = with_settings(GLOBAL, writes | reads, 5)
    there = replace(table, replication=replace(table.replication, region=THERE))
    assert dict(targets_to_set(there, None)) == {WRITES: WANTED, READS: WANTED}
    assert dict(targets_to_set(table, None)) == {WRITES: WANTED}
    assert not list(targets_to_set(there, table.replication)), "that was heard before"
    # What is for all replaces what one had of its own.
    own = as_settings([ScalingUpdate(WRITES, THERE, None)], table.replication)
    alone = with_settings(there, own, 6)
    assert dict(targets_to_set(alone, there.replication)) == {WRITES: None}
    everywhere = as_settings([ScalingUpdate(WRITES, None, WANTED)], alone.replication)
    assert dict(targets_to_set(with_settings(alone, everywhere, 7), alone.replication)) == {
        WRITES: WANTED
    }
    assert not list(targets_to_set(TABLE, None))


def test_a_target_is_shown_as_it_is_set():
    target = with_setting(None, WANTED, WRITES, "id", 5)
    assert setting_of(target) == WANTED
    assert with_setting(target, None, WRITES, "id", 6) is None
    shown = render_scaling([target], WRITES, "0")
    assert (shown["MinimumUnits"], shown["MaximumUnits"]) == (1, 9)
    none = {"AutoScalingDisabled": True, "ScalingPolicies": []}
    assert render_scaling([target], READS, "0") == none
    bare = msgspec.structs.replace(target, policy=None)
    assert render_scaling([bare], WRITES, "0") == none
    assert setting_of(bare) is None


def test_a_new_index_is_scaled_as_its_table_and_shown_when_it_is_there():
    target = with_setting(None, WANTED, WRITES, "id", 5)
    (update,) = scaling_of_new_indexes(["by-1"], "orders", [target])
    place = Place("orders", "by-1", "write")
    assert (update.place, update.region) == (place, None)
    assert update.wanted.policy == "DynamoDBWriteCapacityUtilization:table/orders/index/by-1"
    assert not list(scaling_of_new_indexes(["by-1"], "orders", []))
    # Another region hears of it before it has the index.
    received = with_settings(GLOBAL, as_settings([update], GLOBAL.replication), 5)
    assert dict(targets_to_set(received, GLOBAL.replication)) == {place: update.wanted}
    for status, shown in (("CREATING", []), ("ACTIVE", ["by-1"])):
        table = replace(GLOBAL, global_indexes=(index(1, status=status),))
        found = render_replica_scaling(HERE, "ACTIVE", table, [target], "0")
        assert [each["IndexName"] for each in found["GlobalSecondaryIndexes"]] == shown


def test_a_provisioned_table_needs_scaled_writes_before_it_gets_a_replica():
    table = replace(GLOBAL, replication=None, global_indexes=(index(1),))
    target = with_setting(None, WANTED, WRITES, "id", 5)
    of_index = with_setting(None, WANTED, Place("orders", "by-1", "write"), "id", 5)
    check_writes_are_scaled(TABLE, [])
    check_writes_are_scaled(table, [target, of_index])
    for targets, what in (([], "Table"), ([target], "GSI")):
        with pytest.raises(ValidationError, match=f"{what} write capacity should either be"):
            check_writes_are_scaled(table, targets)
