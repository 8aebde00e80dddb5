"""Which secret a global table's keys are made from, and when a replica must take another one. Pure.

A call that carries stored keys names the table by `keyed_id`, so a replica never takes keys that were made from
another secret than its own. One whose secret is not the agreed one converts its keys, steered by shared settings:

    joined@<region>   the secret of the global table that a table with another one has joined (version 2017.11.29)
    secret            the secret to which a region of 1.0.0rc2 has converted the table's plain keys
    copied@<region>   what that replica's old partitions had proved, which its new ones inherit

The first and the last begin with a TableId, and say nothing of a later table.

1.0.0rc2 has also stored `proposed-secret` and `ready@<region>`, before it converted. They are ignored, so the table
keeps its plain keys unless a region has converted already.
"""

import json
from dataclasses import replace
from hashlib import blake2b
from typing import Any, Final, NamedTuple

from catalog.global_tables.members import State, members_of
from catalog.global_tables.repairs import with_repair_requested
from catalog.global_tables.shared_settings import with_settings
from catalog.regions import Replication
from catalog.tables.table_descriptions import TableDescription

_PROPOSED: Final = "proposed-secret"
_FINAL: Final = "secret"
_JOINED: Final = "joined@"
_COPIED: Final = "copied@"


class Inheritance(NamedTuple):
    """What all partitions of a replica had proved when their items were copied (`region_messages.Repairs`)."""

    fresh_us: int
    is_whole: bool
    awaits_items: bool


# --- between regions ---


def keyed_id(table: TableDescription) -> str:
    """Return a replica's global id, with the fingerprint of its secret if it has one.

    A release without secrets takes that for another table's id, and refuses the call.
    """
    global_id, secret = _replication(table).global_id, table.key_schema.secret
    return f"{global_id}#{_fingerprint(secret)}" if secret else global_id


def translates_from(table: TableDescription, their_id: str) -> bool:
    """Return whether a table has its final secret, and a `keyed_id` is that of a replica with plain keys."""
    if table.replication is None or their_id != table.replication.global_id:
        return False
    return bool(table.key_schema.secret) and wanted_secret(table) is None


def _fingerprint(secret: bytes) -> str:
    return blake2b(key=secret, digest_size=8).hexdigest()


def why_keys_are_refused(table: TableDescription, their_id: str) -> str:
    """Return why a table cannot take the keys of a call with that `keyed_id`; empty if it can."""
    replication = table.replication
    if replication is None or their_id.partition("#")[0] != replication.global_id:
        return f"{table.name} is another table here"
    if their_id == keyed_id(table):
        return ""
    if wanted_secret(table) is not None or not table.key_schema.secret:
        return f"{replication.region} has yet to convert the keys of {table.name}"
    return f"{replication.region} has another secret for {table.name}: the caller has yet to convert its keys"


def without_secrets(table: TableDescription) -> TableDescription:
    """Return a row as anybody who reaches the service for regions may see it."""
    table = replace(table, key_schema=replace(table.key_schema, secret=b""))
    if (replication := table.replication) is None:
        return table
    kept = (s for s in replication.settings if not s.name.startswith((_PROPOSED, _FINAL, _JOINED)))
    return replace(table, replication=replace(replication, settings=tuple(kept)))


# --- which secret a replica is to have ---


def agreed_secret(table: TableDescription) -> bytes:
    """Return the secret with which a replica is made, or which a table takes when it joins this one."""
    due = None if table.replication is None else _due_secret(table)
    return table.key_schema.secret if due is None else due


def wanted_secret(table: TableDescription) -> bytes | None:
    """Return the secret to which this region's replica is to convert its keys; None if it keeps them."""
    replication = table.replication
    own = None if replication is None else members_of(replication).get(replication.region)
    if replication is None or own is None or own.has_ended or own.state is State.STALE:
        return None
    return _due_secret(table)


def _due_secret(table: TableDescription) -> bytes | None:
    """Return the secret that another replica has already, and that this one lacks."""
    if joined := _own_values(table, _JOINED):
        return bytes.fromhex(joined[0])
    final = _replication(table).setting(_FINAL)
    return bytes.fromhex(final) if final and not table.key_schema.secret else None


def is_joining(table: TableDescription) -> bool:
    """Return whether a table has joined a global table, and has yet to take its secret."""
    return table.replication is not None and bool(_own_values(table, _JOINED))


def with_secret_joined(table: TableDescription, secret: bytes, now_ms: int) -> TableDescription:
    """Return a table that has just joined a global table with this secret, in the same version."""
    if secret == table.key_schema.secret:
        return table
    name = _JOINED + _replication(table).region
    return with_settings(table, {name: json.dumps([table.uuid, secret.hex()])}, now_ms)


# --- from the copy to the commit point ---


def must_convert_first(table: TableDescription) -> bool:
    """Return whether a replica cannot leave now: others have other keys, and could not pull its writes."""
    return wanted_secret(table) is not None and table.serves_items and not table.awaits_copy


def is_changing_keys(table: TableDescription) -> bool:
    """Return whether a table's keys are being converted, or are about to be. It gets no new replica meanwhile."""
    return bool(table.converts_to) or wanted_secret(table) is not None


def committed_replica(
    table: TableDescription, copy: TableDescription, inheritance: Inheritance, now_ms: int
) -> TableDescription:
    """Return a replica, in the same version, with the shared settings that it has once its copy takes its place.

    What its old partitions have not sent is dropped with them. The repair of the new epoch brings that.
    """
    name = _COPIED + _replication(table).region
    noted = with_settings(table, {name: json.dumps([copy.uuid, *inheritance])}, now_ms)
    return with_repair_requested(noted, f"keys converted:{copy.uuid}", now_ms)


def inheritance_of(table: TableDescription) -> Inheritance | None:
    """Return what a replica's partitions have inherited; None unless a key conversion has filled them."""
    values = _own_values(table, _COPIED)
    return Inheritance(*values) if values else None


def _own_values(table: TableDescription, prefix: str) -> list[Any]:
    """Return what follows the TableId in a setting of this region; nothing if it is another table's."""
    replication = _replication(table)
    uuid, *values = replication.setting(prefix + replication.region) or [None]
    return values if uuid == table.uuid else []


def _replication(table: TableDescription) -> Replication:
    assert table.replication is not None, "it is a replica"
    return table.replication
