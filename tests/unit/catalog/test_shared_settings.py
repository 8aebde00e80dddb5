"""Settings that all regions of a global table have: who hears what, and that all end alike."""

from dataclasses import replace

from hypothesis import given, settings
from hypothesis import strategies as st

from catalog.global_tables.shared_settings import (
    DELETED_MAX,
    READ,
    WRITE,
    aligned,
    is_aligned,
    merged,
    noted,
    value_in,
    with_settings,
)
from catalog.regions import Replication, SharedSetting, TableReplica
from catalog.stored_rows import parse_row, row_item
from catalog.tables.table_descriptions import TimeToLive
from tests.unit.admin.harness import TABLE, index

REGIONS = ("ap-south-1", "eu-west-1", "us-east-1")


def replica(region, **changes):
    others = tuple(TableReplica(each, "ACTIVE") for each in REGIONS if each != region)
    units = {"billing_mode": "PROVISIONED", "read_units": 5, "write_units": 5}
    known = units | {"warm_read_units": 5, "warm_write_units": 5} | changes
    return replace(TABLE, status="ACTIVE", replication=Replication("u", region, others), **known)


def change(table, now_ms=1, *, is_own=False, **changes):
    return noted(table, replace(table, **changes), now_ms, is_own=is_own)


def tell(table, other, now_ms=9):
    """What a region makes of what another one has."""
    found = merged(other.replication.settings, table.replication.settings)
    return aligned(replace(other, replication=replace(other.replication, settings=found)), now_ms)


def settled(table):
    """Once jobs have made and deleted indexes."""
    kept = tuple(
        replace(each, status="ACTIVE", is_backfilling=False)
        for each in table.global_indexes
        if each.status != "DELETING"
    )
    return replace(table, status="ACTIVE", global_indexes=kept)


def shown(table):
    """What must be the same everywhere."""
    live = table.time_to_live
    return (
        table.billing_mode,
        table.write_units,
        table.table_class,
        live and (live.attribute, live.is_enabled),
        {(i.name, i.partition_keys, i.projection, i.write_units) for i in table.global_indexes},
    )


def test_units_reach_all_but_those_that_have_their_own():
    here, there = replica("us-east-1"), replica("eu-west-1")
    here = change(here, read_units=8, write_units=9)
    there = tell(here, there)
    assert (there.read_units, there.write_units, there.increased_ms) == (8, 9, 9)
    assert parse_row(row_item(there)) == there
    there = change(there, 10, is_own=True, read_units=20, write_units=2)
    here = tell(there, here, 11)
    assert (here.read_units, here.write_units) == (8, 9), "auto scaling goes by its own region"
    assert value_in(here.replication, READ, "eu-west-1", None) == 20
    there = tell(change(here, 12, read_units=6, write_units=7), there, 13)
    assert (there.read_units, there.write_units) == (20, 7)
    there = change(there, 14, read_units=3)
    assert tell(there, here).read_units == 3, "a client's change is everybody's again"


def test_a_replica_may_be_another_one_from_far():
    here, there = replica("us-east-1"), replica("eu-west-1")
    here = with_settings(here, {f"{READ}@eu-west-1": "12"}, 5, {READ: "5"})
    assert aligned(here, 6) is here
    assert tell(here, there).read_units == 12
    here = with_settings(here, {f"{READ}@eu-west-1": "null"}, 5)
    assert tell(here, tell(here, there)).read_units == 5


def test_the_billing_mode_and_what_comes_with_it():
    here, there = replica("us-east-1"), replica("eu-west-1", global_indexes=(index(1),))
    there = settled(there)
    there = tell(change(here, billing_mode="PAY_PER_REQUEST", read_units=0, write_units=0), there)
    assert (there.billing_mode, there.read_units, there.on_demand_since_ms) == (
        "PAY_PER_REQUEST", 0, 9,
    )  # fmt: skip
    here = change(there, 12, billing_mode="PROVISIONED", read_units=3, write_units=4)
    there = tell(here, there)
    assert (there.billing_mode, there.read_units, there.write_units) == ("PROVISIONED", 3, 4)


def test_an_index_of_another_definition_waits_for_the_old_one():
    old, new = index(1), replace(index(1), projection="KEYS_ONLY")
    here, there = (settled(replica(each, global_indexes=(old,))) for each in REGIONS[:2])
    here = change(here, global_indexes=())
    here = change(here, 2, global_indexes=(replace(new, status="ACTIVE"),))
    there = tell(here, there)
    assert [i.status for i in there.global_indexes] == ["DELETING"]
    assert not is_aligned(there)
    assert aligned(there, 10) is there
    there = aligned(settled(there), 11)
    (made,) = there.global_indexes
    assert (made.status, made.projection, made.is_added, made.number) == (
        "CREATING", "KEYS_ONLY", True, there.next_index_number - 1,
    )  # fmt: skip
    assert is_aligned(there)


def test_deleted_indexes_are_forgotten_in_the_end():
    gone = [SharedSetting(f"index/{n}", "null", n, "r") for n in range(DELETED_MAX + 5)]
    units = [SharedSetting("read/7", "1", 1, "r"), SharedSetting(WRITE, "1", 1, "r")]
    kept = merged(gone, units)
    assert len(kept) == DELETED_MAX + 1
    assert merged(kept, gone) == kept


CHANGES = st.one_of(
    st.builds(lambda units: {"write_units": units}, st.integers(1, 9)),
    st.builds(lambda name: {"table_class": name}, st.sampled_from(("STANDARD", "OTHER"))),
    st.builds(
        lambda name, on: {"time_to_live": TimeToLive(name, on, False, 0)},
        st.sampled_from("ab"),
        st.booleans(),
    ),
    st.builds(
        lambda numbers, shown: {
            "global_indexes": tuple(index(n, projection=shown, status="ACTIVE") for n in numbers)
        },
        st.sets(st.integers(1, 3)),
        st.sampled_from(("ALL", "KEYS_ONLY")),
    ),
)
STEPS = st.lists(
    st.tuples(st.integers(0, 2), st.one_of(st.integers(0, 2), CHANGES), st.integers(0, 5)),
    max_size=12,
)


@given(STEPS)
@settings(max_examples=150, deadline=None)
def test_all_regions_end_alike_whatever_the_order_of_updates(steps):
    tables = [settled(replica(region)) for region in REGIONS]
    for at, step, now_ms in steps:  # (clocks jump about)
        if isinstance(step, int):
            tables[step] = settled(tell(tables[at], tables[step], now_ms))
        else:
            tables[at] = change(tables[at], now_ms, **step)
    for _ in range(3):  # an index may have to go before another one can come
        for at in range(3):
            for other in range(3):
                tables[other] = settled(tell(tables[at], tables[other]))
    assert shown(tables[0]) == shown(tables[1]) == shown(tables[2])
    assert all(is_aligned(table) for table in tables)
    newest = tables[0].replication.settings
    assert all(table.replication.settings == newest for table in tables)
