"""What release 0.9.0 has added to the stored data about keys keeps its meaning. The JSON file never changes."""

import json
from pathlib import Path

from msgspec import msgpack

from catalog.dax.rows import KeySchemaRow
from catalog.global_tables.locked_replicas import Lock, lock_in
from catalog.kms.encryption_rows import EncryptionRow, KeyHistoryRow, TableKeysRow
from catalog.regions import Replication, SharedSetting
from catalog.stored_rows import parse_row
from catalog.tables.encryption import KeyName
from catalog.triggers.rows import DestinationRow
from datamodel.items.key_encoding import KeySchema
from runtime.triggers.store import Checkpoint

STORED = json.loads((Path(__file__).parent / "rows" / "first_key_history.json").read_text("utf-8"))
ROWS = [
    KeyHistoryRow(("old",), (KeyName("arn:key/a"),), {"us-east-1/other": ("old", "new")}, 3),
    EncryptionRow(is_on=True, store_key_id="new", version=2, refuses_plain=True),
    TableKeysRow(256, "uuid", (), 1, refusal="the key is disabled"),
    KeySchemaRow("orders", 256, KeySchema("pk", "S", "sk", "N"), mixed_until_ms=5),
    DestinationRow(
        id="d",
        table_id=256,
        table_name="orders",
        transition="Updating",
        modified_ms=5,
        arn="arn",
        precision="MICROSECOND",
    ),
]


def test_rows_open():
    assert list(map(parse_row, STORED["rows"])) == ROWS


def test_a_position_says_when_its_shard_was_opened():
    position = msgpack.decode(bytes.fromhex(STORED["position"]), type=Checkpoint)
    assert position == Checkpoint(1, 7, opened_ms=5)


def test_a_shared_setting_says_that_a_replica_is_locked():
    replication = Replication("id", "us-east-1", (), (SharedSetting(**STORED["setting"]),))
    assert lock_in(replication, "eu-west-1") == Lock(5, "the key is disabled")
