"""Which versions an erasure takes, which tables refuse one, and the bounds of a table's row."""

from dataclasses import replace

import pytest

from admin.control.erasures.service import why_not_erasable
from catalog.erasures.rows import ErasureRow, ProgressRow
from catalog.erasures.sharing import RULE_KEYS_MAX, has_room, rule_of, with_erasures
from catalog.regions import Replication, TableReplica, region_number
from catalog.stored_rows import parse_row, row_item
from catalog.strong_tables.conversions import why_unsettled
from catalog.tables.table_descriptions import TableDescription
from datamodel.items.erased_keys import KEYS_MAX, erased_keys, requested_keys
from datamodel.items.key_encoding import KeySchema

HERE, THERE = "us-east-1", "eu-west-1"
TABLE = TableDescription(
    "orders", 7, "u", "ACTIVE", KeySchema("pk", "S"), (("pk", "S"),), "PAY_PER_REQUEST", 1
)
GLOBAL = replace(TABLE, replication=Replication("g", HERE, (TableReplica(THERE, "ACTIVE"),)))


def record(number=0, keys=1):
    values = [{"S": str(each)} for each in range(keys)]
    matcher = erased_keys("S", bytes(16), values, ())
    return ErasureRow("orders", f"{number:016}", matcher, 100, 1, 100, (THERE, HERE))


def with_records(table, rows, **state):
    progress = {row.erasure_id: ProgressRow("orders", row.erasure_id, **state) for row in rows}
    return with_erasures(table, rows, progress, HERE, 1)


def test_each_region_has_its_own_cut_and_one_without_is_only_hidden():
    rule = rule_of(replace(record(), cuts=((HERE, 200),)), HERE)
    for region, taken_us, is_open in (
        (0, 200, False),
        (region_number(THERE), 100, True),
        (5, 100, False),
    ):
        last, following = (taken_us, region), (taken_us + 1, region)
        assert (rule.takes(last), rule.takes(following)) == (True, False)
        assert (rule.hides(last), rule.hides(following)) == (True, is_open)


def test_erasures_and_conversions_exclude_each_other():
    assert why_not_erasable(TABLE) == why_unsettled(TABLE) == ""
    assert "being converted" in why_not_erasable(replace(TABLE, converts_to=8))
    erasing = with_records(TABLE, [record()])
    assert "being erased" in why_unsettled(erasing)
    assert parse_row(row_item(erasing)) == erasing


@pytest.mark.parametrize(("count", "fits"), [(-1, True), (0, False)])
def test_the_rules_of_a_table_are_bounded(count, fits):
    rows = [record(number, KEYS_MAX) for number in range(RULE_KEYS_MAX // KEYS_MAX + count)]
    assert has_room(with_records(TABLE, rows), record(keys=KEYS_MAX).keys) == fits


@pytest.mark.parametrize(
    ("count", "keys", "fits"), [(200, 1, True), (500, 1, False), (30, 100, True), (50, 100, False)]
)
def test_the_settings_of_a_global_table_are_bounded(count, keys, fits):
    table = GLOBAL
    for number in range(count):
        table = with_records(table, [record(number, keys)])
    assert has_room(table, record().keys) == fits


def test_regions_do_not_store_a_record_in_turns_because_one_drops_its_places():
    keys = requested_keys(GLOBAL.key_schema, (), bytes(16), [{"S": "0"}], ())
    table = with_records(GLOBAL, [record()])
    assert with_records(table, [replace(record(), keys=keys)]) is table
