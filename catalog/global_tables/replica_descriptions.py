"""How DescribeTable shows the replicas of a table in other regions. Pure.

What a replica has of its own is shown where it differs from this region's: so each region calls the other one's
throughput the special one.

Source: as recorded on the service in 2026 by the authors of an AWS controller (DDB-TABLE-201, 229, 250, 252, 294,
422).
"""

from typing import Any, Final

from catalog.global_tables.disassociation import is_protected_from_disassociation
from catalog.global_tables.locked_replicas import render_replica_status
from catalog.global_tables.shared_settings import (
    CLASS,
    MAX_READ,
    READ,
    key_in,
    of_index,
    setting_in,
    value_in,
)
from catalog.regions import GLOBAL_TABLE_VERSION, Replication, TableReplica
from catalog.tables.table_descriptions import Provisioned, TableDescription

SETTINGS_MODE: Final = {"GlobalTableSettingsReplicationMode": "ENABLED_WITH_OVERRIDES"}


def render_replicas(table: TableDescription) -> dict[str, Any]:
    """The members of a table's description that only global tables have."""
    replication = table.replication
    if replication is None or replication.legacy_ms:
        return {}
    replicas = [_render(each, table, replication) for each in replication.replicas]
    return {
        "GlobalTableVersion": GLOBAL_TABLE_VERSION,
        "Replicas": replicas,
        "DisassociationProtectionEnabled": is_protected_from_disassociation(table),
        **SETTINGS_MODE,
    }


def _render(
    replica: TableReplica, table: TableDescription, replication: Replication
) -> dict[str, Any]:
    shown: dict[str, Any] = {
        "RegionName": replica.region,
        **render_replica_status(replica, replication),
    }
    shown |= _throughput(table, table, replication, replica.region, None)
    if (key := key_in(replication, replica.region)) is not None and not key.is_managed:
        shown["KMSMasterKeyId"] = key.arn
    indexes = [
        {
            "IndexName": index.name,
            **_throughput(table, index, replication, replica.region, index.name),
        }
        for index in table.global_secondary_indexes
        if index.status != "DELETING"
    ]
    if indexes:
        shown["GlobalSecondaryIndexes"] = indexes
    table_class = value_in(replication, CLASS, replica.region, table.table_class)
    if table_class is not None:
        summary: dict[str, Any] = {"TableClass": table_class}
        setting = setting_in(replication, CLASS, replica.region)
        if setting is not None and setting.changed_ms:
            summary["LastUpdateDateTime"] = setting.changed_ms / 1000
        shown["ReplicaTableClassSummary"] = summary
    return shown | SETTINGS_MODE


def _throughput(
    table: TableDescription,
    part: Provisioned,
    replication: Replication,
    region: str,
    index: str | None,
) -> dict[str, Any]:
    """What a replica, or its index, has of its own, and its warm throughput."""
    shown: dict[str, Any] = {}
    warm_read = part.warm_read_units
    if table.billing_mode == "PROVISIONED":
        read = value_in(replication, of_index(READ, index), region, part.read_units)
        warm_read = max(warm_read, read)
        if read != part.read_units:
            shown["ProvisionedThroughputOverride"] = {"ReadCapacityUnits": read}
    else:
        limit = value_in(replication, of_index(MAX_READ, index), region, part.max_read_units)
        if limit not in (None, part.max_read_units):
            shown["OnDemandThroughputOverride"] = {"MaxReadRequestUnits": limit}
    shown["WarmThroughput"] = {
        "ReadUnitsPerSecond": warm_read,
        "WriteUnitsPerSecond": part.warm_write_units,
        "Status": "ACTIVE",
    }
    return shown
