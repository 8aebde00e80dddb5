"""How the other regions learn and show that a replica's KMS key cannot be used. Pure.

The replica's region keeps that in a shared setting, `locked@<region>`, which travels like all the others.
"""

from typing import Any, Final, NamedTuple

import msgspec

from catalog.global_tables.shared_settings import of_region, value_in, with_settings
from catalog.regions import Replication, TableReplica
from catalog.tables.encryption import INACCESSIBLE
from catalog.tables.table_descriptions import TableDescription

LOCKED: Final = "locked"


class Lock(NamedTuple):
    """Since when a replica is locked, and the error that its clients get. It is stored as a JSON array."""

    since_ms: int
    refusal: str


def lock_in(replication: Replication, region: str) -> Lock | None:
    """Return what a region has last said of its replica's key; None if the key can be used."""
    found = value_in(replication, LOCKED, region, None)
    return None if found is None else Lock(*found[:2])


def with_own_lock(table: TableDescription, now_ms: int) -> TableDescription:
    """Return a table whose shared settings say whether it is locked here; the table itself if they do already."""
    replication, encryption = table.replication, table.encryption
    lock = None
    if encryption is not None and encryption.refusal:
        lock = Lock(encryption.inaccessible_ms, encryption.refusal)
    if replication is None or lock == lock_in(replication, replication.region):
        return table
    name = of_region(LOCKED, replication.region)
    return with_settings(table, {name: msgspec.json.encode(lock).decode()}, now_ms)


def render_replica_status(replica: TableReplica, replication: Replication) -> dict[str, Any]:
    """Return the members of a `ReplicaDescription` that say how the replica is."""
    lock = lock_in(replication, replica.region)
    if lock is None:
        return {"ReplicaStatus": replica.status}
    return {
        "ReplicaStatus": INACCESSIBLE if replica.status == "ACTIVE" else replica.status,
        "ReplicaStatusDescription": lock.refusal,
        "ReplicaInaccessibleDateTime": lock.since_ms / 1000,
    }
