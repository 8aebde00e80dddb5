"""Which secret a global table's keys are made from, and how regions tell each other. Pure.

All replicas have one secret, or all have plain keys. A call that carries stored keys names the table by `keyed_id`,
so a replica never takes keys that were made from another secret than its own.
"""

from dataclasses import replace
from hashlib import blake2b

from catalog.tables.table_descriptions import TableDescription


def keyed_id(table: TableDescription) -> str:
    """Return a replica's global id, with the fingerprint of its secret if it has one.

    A release without secrets takes that for another table's id, and refuses the call.
    """
    assert table.replication is not None, "it is a replica"
    global_id, secret = table.replication.global_id, table.key_schema.secret
    return f"{global_id}#{_fingerprint(secret)}" if secret else global_id


def _fingerprint(secret: bytes) -> str:
    return blake2b(key=secret, digest_size=8).hexdigest()


def why_keys_are_refused(table: TableDescription, their_id: str) -> str:
    """Return why a table cannot take the keys of a call with that `keyed_id`; empty if it can."""
    replication = table.replication
    if replication is None or their_id.partition("#")[0] != replication.global_id:
        return f"{table.name} is another table here"
    if their_id == keyed_id(table):
        return ""
    if not table.key_schema.secret:
        return f"{replication.region} has yet to convert the keys of {table.name}"
    if their_id == replication.global_id:
        return (
            f"{replication.region} has converted the keys of {table.name}, and the caller has not"
        )
    return f"{replication.region} has another secret for the keys of {table.name}"


def without_secret(table: TableDescription) -> TableDescription:
    """Return a row as anybody who reaches the port for regions may see it."""
    return replace(table, key_schema=replace(table.key_schema, secret=b""))
