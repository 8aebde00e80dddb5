"""Names of tables in the logs of processes."""

import io
import logging

import pytest

from catalog.rows import CATALOG_RANGE, PartitionRow
from catalog.stored_rows import row_item, row_key
from catalog.tables.system_tables import HISTORY_TABLE
from catalog.tables.table_descriptions import TableDescription
from datamodel.items.items import encode_item
from datamodel.items.key_encoding import KeySchema
from datamodel.items.stored_items import pack_record
from runtime.cluster.catalog_view import CatalogView
from runtime.cluster.table_names import TableNamer, names_of
from runtime.process.logging_setup import TextFormatter
from storagenode.engines.engine import DATA
from storagenode.monitoring.table_names import TableNames
from storagenode.replicas.log_entries import STATE_VERSION, ReplicaState
from tests.unit.storagenode.test_node import Rig


def _table(name: str, table_id: int) -> TableDescription:
    return TableDescription(
        name=name,
        table_id=table_id,
        uuid="u",
        status="ACTIVE",
        key_schema=KeySchema("pk", "S"),
        attribute_definitions=(("pk", "S"),),
        billing_mode="PAY_PER_REQUEST",
        created_ms=1,
    )


def _view(*rows) -> CatalogView:
    view = CatalogView()
    for row in rows:
        view.apply(row_key(row), row)
    return view


@pytest.fixture
def rig(tmp_path):
    """A node with group 7, of the table with id 300."""
    return Rig(tmp_path)


def _keep(rig: Rig, row) -> None:
    record = pack_record(encode_item(row_item(row)), 1, 1, 1)
    rig.engine.write([(DATA + row_key(row), record)], sync=False)


def test_a_node_with_the_catalog_finds_names_there(rig):
    names = TableNames(rig.node, rig.engine, lambda: None)
    for number in range(295, 305):
        _keep(rig, _table(f"t-{number}", number))
    assert names(7, None) is None, "it has no replica of the catalog: what lies there may be old"
    catalog = ReplicaState(STATE_VERSION, 0, *CATALOG_RANGE, 1, feed_enabled=True)
    rig.open(0, state=catalog)
    assert names(7, None) == "t-300"
    assert names(8, 303) == "t-303"
    assert names(8, None) is names(8, 999) is None


def test_a_node_that_is_a_client_asks_its_copy(rig):
    names = TableNames(rig.node, rig.engine, lambda: _view(_table("orders", 300)))
    assert names(7, None) == "orders"
    rig.close()
    rig.run_spawned()
    assert names(7, 300) == "orders", "of a replica that is gone"


def test_the_history_is_found_in_the_catalog_or_in_its_copy(rig):
    names = TableNames(rig.node, rig.engine, lambda: None)
    assert names.history_table_id() is None
    history = _table(HISTORY_TABLE, 258)
    assert TableNames(rig.node, rig.engine, lambda: _view(history)).history_table_id() == 258
    _keep(rig, history)
    assert names.history_table_id() == 258


def test_others_find_the_table_of_a_group():
    partition = PartitionRow(7, 300, b"a", b"b", 1, ())
    look_up = names_of(_view(_table("orders", 300), partition))
    assert look_up(7, None) == look_up(1, 300) == "orders"
    assert look_up(8, None) is None


@pytest.mark.parametrize(
    ("fields", "line"),
    [
        ({"group": 7}, "group=7 table=orders"),
        ({"group": 7, "table_id": 300}, "group=7 table=orders"),
        ({"group": 0}, "group=0 table=(catalog)"),
        ({"group": 8, "table_id": 9}, "group=8 table_id=9"),
        ({"group": 7, "table": "mine"}, "group=7 table=mine"),
        ({"peer": 7}, "peer=7"),
    ],
)
def test_lines_about_a_partition_name_its_table(fields, line):
    out = io.StringIO()
    handler = logging.StreamHandler(out)
    handler.setFormatter(TextFormatter(coloured=False))
    handler.addFilter(TableNamer(lambda group, table_id: "orders" if group == 7 else None))
    handler.handle(logging.makeLogRecord({"name": "x", "levelname": "INFO", "msg": "hi", **fields}))
    assert out.getvalue().endswith(f"x: hi {line}\n")
