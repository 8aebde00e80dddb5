"""What tables may ask for, each by itself and all together."""

from dataclasses import replace

import pytest

from admin.control.quotas.sizes import Size, with_sizes
from catalog.quotas.checks import check_can_begin, check_growth, may_grow, why_full
from catalog.quotas.rows import HIGHEST, NO_QUOTAS, PREFIXES_MAX, Quotas
from catalog.stored_rows import parse_row, row_item
from catalog.tables.table_descriptions import TableDescription
from cli.client.tables import ITEMS_STATE_TABLE
from datamodel.errors import LimitExceededError
from datamodel.items.global_indexes import GlobalIndex
from datamodel.items.items import item_size
from datamodel.items.key_encoding import KeySchema
from datamodel.limits import ITEM_SIZE_BYTES_MAX

TABLE = TableDescription(
    name="orders",
    table_id=256,
    uuid="u",
    status="ACTIVE",
    key_schema=KeySchema("pk", "S"),
    attribute_definitions=(("pk", "S"),),
    billing_mode="PROVISIONED",
    created_ms=1,
    read_units=5,
    write_units=5,
)
ON_DEMAND = replace(TABLE, billing_mode="PAY_PER_REQUEST", read_units=0, write_units=0)
INDEX = GlobalIndex("gsi", 1, (("g", "S"),), read_units=200, write_units=5)
AWS = Quotas({"": {"read_units": 80_000}})


def refusal(after, others=(), quotas=NO_QUOTAS, before=None):
    """Return the text with which a table is refused; empty if it is not."""
    try:
        check_growth(before, after, [*others, *filter(None, [before])], quotas, "r")
    except LimitExceededError as error:
        assert may_grow(before, after), "the change would not have been checked"
        return error.message
    return ""


def test_one_table():
    assert not refusal(replace(TABLE, write_units=40_000))
    assert refusal(replace(TABLE, write_units=40_001)) == (
        "The requested WriteCapacityUnits, 40001, is above the per table maximum for the account in r. "
        "Per table maximum: 40000. The quota table_write_units of the cluster is 40000. "
        "An operator can raise it with `quorate quota set --table-write-units`."
    )


def test_an_index_has_a_maximum_of_its_own():
    full = replace(INDEX, read_units=40_000)
    assert not refusal(replace(TABLE, read_units=40_000, global_indexes=(full,)))
    assert refusal(replace(TABLE, global_indexes=(replace(INDEX, read_units=40_001),))).startswith(
        "The requested ReadCapacityUnits for index gsi, 40001, is above the per index maximum for the "
        "account in r. Per table maximum: 40000. "
    )


def test_by_default_idle_tables_take_no_units_from_others():
    idle = [replace(TABLE, name=f"t{n}", read_units=40_000) for n in range(2_499)]
    assert not refusal(replace(TABLE, read_units=40_000), idle, before=TABLE)


def test_all_tables_with_their_indexes():
    indexed = replace(TABLE, name="a", read_units=30_000, global_indexes=(INDEX,) * 2)
    others = [indexed, replace(indexed, name="b"), replace(ON_DEMAND, name="c", max_read_units=9)]
    fits = replace(TABLE, read_units=19_000, global_indexes=(INDEX,))
    assert not refusal(fits, others, AWS, TABLE)
    assert refusal(replace(fits, read_units=19_001), others, AWS, TABLE) == (
        "This request would have caused the ReadCapacityUnits limit to be exceeded for the account in r. "
        "Current ReadCapacityUnits reserved by the account: 60805. Limit: 80000. Requested: 19201. "
        "The quota read_units of the cluster is 80000. "
        "An operator can raise it with `quorate quota set --read-units`."
    )


@pytest.mark.parametrize(
    ("field", "of_table", "of_index"),
    [
        (
            "max_read_units",
            "MaxReadRequestUnits for OnDemandThroughput for table exceeds TableMaxRead",
            "MaxReadRequestUnits for OnDemandThroughput for index : gsi exceeds TableMaxRead",
        ),
        (
            "warm_write_units",
            "WriteUnitsPerSecond for WarmThroughput for table exceeds TableMaxWrite",
            "WriteUnitsPerSecond for WarmThroughput for index gsi exceeds TableMaxWrite",
        ),
    ],
)
def test_on_demand_and_warm_throughput(field, of_table, of_index):
    def asked(units):
        index = replace(INDEX, **{field: units})
        return replace(ON_DEMAND, **{field: units}), replace(ON_DEMAND, global_indexes=(index,))

    assert not any(map(refusal, asked(40_000)))
    for table, text in zip(asked(40_001), (of_table, of_index), strict=True):
        assert refusal(table, before=ON_DEMAND).startswith(
            f"Subscriber limit exceeded: Requested {text}CapacityUnits of the account in region r. The quota"
        )


def test_how_many_tables():
    assert not refusal(TABLE, [TABLE] * 2_499)
    assert refusal(TABLE, [TABLE] * 2_500).startswith(
        "Subscriber limit exceeded: There is a limit of 2500 tables per subscriber. The quota tables"
    )
    assert not refusal(TABLE, [TABLE] * 2_500, NO_QUOTAS.changed("", {"tables": 2_501}))


def test_how_many_tables_at_a_time():
    going = [replace(TABLE, status="DELETING")] * 250
    coming = [replace(TABLE, status="CREATING")] * 249
    check_can_begin([TABLE, *going, *coming])
    with pytest.raises(LimitExceededError, match="Only 500 tables can be created, updated, or del"):
        check_can_begin([*going, *coming, coming[0]])


@pytest.mark.parametrize("tight", ["", "o", "ord", "orders"])
@pytest.mark.parametrize("name", ["write_units", "table_write_units"])
def test_every_prefix_of_a_name_counts(tight, name):
    limits = {each: {name: 99} for each in ("", "o", "ord", "orders")} | {"orders2": {name: 1}}
    quotas = Quotas(limits | {tight: {name: 10}})
    assert not refusal(replace(TABLE, write_units=10), quotas=quotas)
    command = f"quorate quota set {tight} --{name}".replace("  ", " ").replace("_", "-")
    assert command in refusal(replace(TABLE, write_units=11), quotas=quotas)


def test_on_demand_counts_the_most_that_it_can_use():
    quotas = Quotas({"o": {"write_units": 100, "table_write_units": 40}})
    others = [replace(ON_DEMAND, name="o1"), replace(TABLE, name="o2", write_units=21)]
    capped = replace(ON_DEMAND, max_write_units=39, warm_write_units=4_000)
    assert not refusal(capped, others, quotas)
    assert "or else 40. " in refusal(ON_DEMAND, others, quotas)
    assert refusal(ON_DEMAND, others, quotas, before=capped), "the maximum is removed"
    assert refusal(ON_DEMAND, others, quotas, before=TABLE), "the billing mode is switched"
    assert refusal(replace(capped, global_indexes=(INDEX,)), others, quotas, before=capped)
    assert quotas.ceilings("orders") == (40_000, 40)
    assert Quotas({"o": {"read_units": 7}, "": {"write_units": 7}}).ceilings("o") == (7, 40_000)


def test_above_a_lowered_quota_a_table_can_stay_and_shrink():
    low = Quotas(
        {"o": dict.fromkeys(HIGHEST, 1) | {"write_units": 9, "table_write_units": 9}}, ("o",)
    )
    large = replace(TABLE, read_units=500, warm_read_units=500, global_indexes=(INDEX,))
    others = [replace(TABLE, name="o1", write_units=0)]
    for after in (large, replace(large, read_units=499), replace(large, global_indexes=())):
        assert not refusal(after, others, low, large)
    assert refusal(replace(large, read_units=501), others, low, large)
    plain = replace(large, global_indexes=())
    assert not refusal(replace(plain, write_units=9), others, low, plain), "the other side has room"
    capped = replace(ON_DEMAND, max_read_units=500)
    assert not refusal(replace(capped, max_read_units=499), others, low, capped)


def test_a_prefix_is_full_from_its_last_byte_and_only_a_whole_size_frees_it():
    quotas = Quotas({"o": {"bytes": 100}})
    assert with_sizes(quotas, {"o": Size(99, True)}).full == ()
    full = with_sizes(quotas, {"o": Size(100, False)})
    assert with_sizes(full, {"o": Size(0, False)}).full == ("o",)
    assert (
        with_sizes(full, {"o": Size(99, True)}).full == full.changed("o", {"bytes": 0}).full == ()
    )
    assert "quorate quota set o --bytes" in refusal(TABLE, quotas=full)
    assert refusal(replace(TABLE, global_indexes=(INDEX,)), quotas=full, before=TABLE)
    assert not why_full("people", full)


def test_a_full_cluster_lets_a_deletion_note_its_progress():
    full = Quotas({"": {"bytes": 1}}, ("",))
    assert why_full("orders", full)
    assert not why_full(ITEMS_STATE_TABLE, full)


def test_the_stored_row_is_read_and_the_largest_fits_an_item():
    body = '{"limits":{"":{"tables":7},"a-":{"bytes":9}},"full":["a-"],"version":3}'
    item = {
        "pk": {"S": "quotas"},
        "sk": {"S": "quotas"},
        "version": {"N": "3"},
        "body": {"S": body},
    }
    assert parse_row(item) == Quotas({"": {"tables": 7}, "a-": {"bytes": 9}}, ("a-",), 3)
    limits = {f"{n:0255}": HIGHEST for n in range(PREFIXES_MAX)}
    assert item_size(row_item(Quotas(limits, tuple(limits), 1))) < ITEM_SIZE_BYTES_MAX
