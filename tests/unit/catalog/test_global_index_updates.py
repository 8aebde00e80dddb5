"""UpdateTable of indexes and streams: what comes of it, what is shown meanwhile, and what a busy table refuses."""

import json
from dataclasses import replace

import pytest

from catalog.jobs import change_jobs
from catalog.tables.table_descriptions import MS_PER_DAY, StreamSetting, TableDescription
from catalog.tables.table_updates import check_can_delete, check_update, update_table
from datamodel.api.shapes import decode_request
from datamodel.errors import (
    LimitExceededError,
    ResourceInUseError,
    ResourceNotFoundError,
    ValidationError,
)
from datamodel.items.global_indexes import GlobalIndex
from datamodel.items.key_encoding import KeySchema
from datamodel.items.local_indexes import LocalIndex

IN_USE = "Attempt to change a resource which is still in use: "
ONE = (
    "Subscriber limit exceeded: Only 1 online index can be created or deleted simultaneously "
    "per table"
)
NOON_MS = 20_000 * MS_PER_DAY + MS_PER_DAY // 2
WARM = {"warm_read_units": 12_000, "warm_write_units": 4_000}

INDEX = GlobalIndex("gsi", 1, (("g", "S"),), status="ACTIVE", **WARM)
OTHER = GlobalIndex("other", 2, (("o", "S"),), status="ACTIVE", **WARM)
ON_DEMAND = TableDescription(
    name="orders",
    table_id=256,
    uuid="u",
    status="ACTIVE",
    key_schema=KeySchema("pk", "S", "sk", "S"),
    attribute_definitions=(("pk", "S"), ("sk", "S"), ("g", "S"), ("o", "S"), ("l", "S")),
    billing_mode="PAY_PER_REQUEST",
    created_ms=1,
    on_demand_since_ms=1,
    version=3,
    local_indexes=(LocalIndex("lsi", "l", "S", "ALL"),),
    global_indexes=(INDEX, OTHER),
    next_index_number=4,
    **WARM,
)
FIVE = {"read_units": 5, "write_units": 5, "warm_read_units": 5, "warm_write_units": 5}
PROVISIONED = replace(
    ON_DEMAND,
    billing_mode="PROVISIONED",
    on_demand_since_ms=None,
    global_indexes=(replace(INDEX, **FIVE), replace(OTHER, **FIVE)),
    **FIVE,
)


def units(read, write):
    return {"ReadCapacityUnits": read, "WriteCapacityUnits": write}


def create(name="new", schema=(("x", "HASH"),), projection="ALL", **members):
    return {
        "Create": {
            "IndexName": name,
            "KeySchema": [{"AttributeName": n, "KeyType": k} for n, k in schema],
            "Projection": {"ProjectionType": projection} if projection else {},
            **members,
        }
    }


def change(name="gsi", **members):
    return {"Update": {"IndexName": name, **members}}


def delete(name="gsi"):
    return {"Delete": {"IndexName": name}}


def defined(**types):
    return {
        "AttributeDefinitions": [
            {"AttributeName": name, "AttributeType": kind} for name, kind in types.items()
        ]
    }


X = defined(x="S")


def update(table, *entries, now_ms=NOON_MS, **members):
    body = {"TableName": "orders", **members}
    if entries:
        body["GlobalSecondaryIndexUpdates"] = list(entries)
    request = decode_request("UpdateTable", json.dumps(body).encode())
    check_update(request)
    return update_table(request, table, now_ms)


def in_state(status, is_backfilling=False, table_status="ACTIVE", table=ON_DEMAND):
    index = replace(
        table.global_indexes[0], status=status, is_backfilling=is_backfilling, is_added=True
    )
    return replace(table.with_global_index(index), status=table_status)


ALLOCATING = in_state("CREATING", table_status="UPDATING")
BACKFILLING = in_state("CREATING", is_backfilling=True)
DELETING = in_state("DELETING", table_status="UPDATING")
STREAMING = replace(
    ON_DEMAND,
    status="UPDATING",
    stream=StreamSetting("2024-01-01T00:00:00.000", "KEYS_ONLY"),
    last_stream_label="2024-01-01T00:00:00.000",
)


# --- creating --------------------------------------------------------------------------------------------


def test_an_index_is_added():
    made = update(ON_DEMAND, create(), **X)
    index = GlobalIndex("new", 4, (("x", "S"),), is_added=True, **WARM)
    assert made.table == replace(
        ON_DEMAND,
        status="UPDATING",
        global_indexes=(INDEX, OTHER, index),
        next_index_number=5,
        attribute_definitions=(*ON_DEMAND.attribute_definitions, ("x", "S")),
        rules_version=2,
        version=4,
    )
    assert made.shown == replace(made.table, version=3)
    (job,) = change_jobs(ON_DEMAND, made.table, NOON_MS)
    assert (job.job_id, job.kind, job.step) == ("create-index-256-4", "create_index", "place")
    assert (dict(job.args), job.table_name, job.created_ms) == ({"number": 4}, "orders", NOON_MS)


@pytest.mark.parametrize(
    ("schema", "definitions", "keys", "added"),
    [
        # A known attribute keeps its type, what no key uses is left out.
        ([("g", "HASH")], defined(g="N", z="S"), [("g", "S")], []),
        (
            [("pk", "HASH"), ("x", "HASH"), ("g", "RANGE")],
            defined(pk="B", x="N", g="N"),
            [("pk", "S"), ("x", "N"), ("g", "S")],
            [("x", "N")],
        ),
    ],
)
def test_definitions_are_merged(schema, definitions, keys, added):
    table = update(ON_DEMAND, create(schema=schema), **definitions).table
    assert list(table.global_indexes[-1].keys) == keys
    assert table.attribute_definitions == (*ON_DEMAND.attribute_definitions, *added)


def test_an_index_with_throughput_of_its_own():
    made = update(PROVISIONED, create(ProvisionedThroughput=units(2, 3)), **X).table
    index = made.global_indexes[-1]
    assert (index.read_units, index.write_units) == (2, 3)
    assert (index.warm_read_units, index.warm_write_units) == (2, 3)


def test_an_index_together_with_a_switch_of_the_mode_and_an_update_of_another():
    made = update(PROVISIONED, create(), BillingMode="PAY_PER_REQUEST", **X)
    assert [index.read_units for index in made.table.global_indexes] == [0, 0, 0]
    assert [index.warm_read_units for index in made.table.global_indexes] == [12_000] * 3
    both = update(
        PROVISIONED,
        create(ProvisionedThroughput=units(1, 1)),
        change(ProvisionedThroughput=units(6, 6)),
        **X,
    )
    assert [index.read_units for index in both.table.global_indexes] == [6, 5, 1]
    assert [index.read_units for index in both.shown.global_indexes] == [5, 5, 1]
    assert [index.status for index in both.shown.global_indexes] == [
        "UPDATING",
        "ACTIVE",
        "CREATING",
    ]


# --- deleting --------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    "table", [ON_DEMAND, BACKFILLING, replace(ON_DEMAND, deletion_protection=True)]
)
def test_an_index_is_deleted(table):
    made = update(table, delete())
    index = made.table.global_index("gsi")
    assert (index.status, index.is_backfilling) == ("DELETING", False)
    assert (made.table.status, made.table.rules_version) == ("UPDATING", 2)
    assert made.shown.global_index("gsi").status == "DELETING"
    assert made.table.attribute_definitions == ON_DEMAND.attribute_definitions
    (job,) = change_jobs(table, made.table, NOON_MS)
    assert (job.job_id, job.kind, job.step) == ("delete-index-256-1", "delete_index", "unlink")
    assert dict(job.args) == {"number": 1}


# --- updating --------------------------------------------------------------------------------------------


def test_more_throughput_of_an_index():
    made = update(PROVISIONED, change(ProvisionedThroughput=units(6, 5)))
    index = made.table.global_index("gsi")
    assert (index.read_units, index.increased_ms, index.warm_read_units) == (6, NOON_MS, 6)
    assert (made.table.status, index.status) == ("ACTIVE", "ACTIVE")
    shown = made.shown.global_index("gsi")
    assert (shown.read_units, shown.status, made.shown.status) == (5, "UPDATING", "ACTIVE")
    assert list(change_jobs(PROVISIONED, made.table, NOON_MS)) == []


def test_an_index_has_decreases_of_its_own():
    table = replace(PROVISIONED, decreases=4, decreased_ms=NOON_MS - 1_000)
    for count in range(1, 5):
        left = 5 - count
        table = update(table, change(ProvisionedThroughput=units(left, 9))).table
        assert table.global_index("gsi").decreases == count
    with pytest.raises(LimitExceededError) as refused:
        update(table, change(ProvisionedThroughput=units(1, 8)))
    assert "Number of decreases today: 4." in refused.value.message
    assert table.decreases == 4


def test_limits_of_an_index():
    made = update(ON_DEMAND, change(OnDemandThroughput={"MaxReadRequestUnits": 50}))
    assert made.table.global_index("gsi").max_read_units == 50
    assert made.shown.global_index("gsi").max_read_units == 50
    assert made.shown.global_index("gsi").status == "UPDATING"
    assert made.shown.status == "ACTIVE"
    same = update(made.table, change(OnDemandThroughput={"MaxReadRequestUnits": 50}))
    assert same.table == made.table
    none = update(made.table, change(OnDemandThroughput={"MaxReadRequestUnits": -1}))
    assert none.table.global_index("gsi").max_read_units is None
    assert none.shown.global_index("gsi").max_read_units == -1


def test_warm_throughput_of_an_index():
    made = update(ON_DEMAND, change(WarmThroughput={"ReadUnitsPerSecond": 12_001}))
    index = made.table.global_index("gsi")
    assert (index.warm_read_units, index.warm_write_units) == (12_001, 4_000)
    shown = made.shown.global_index("gsi")
    assert (shown.warm_read_units, shown.status) == (12_000, "ACTIVE")
    assert made.warming_indexes == {1}


def test_several_indexes_at_once():
    made = update(
        PROVISIONED,
        change(ProvisionedThroughput=units(6, 6)),
        change("other", ProvisionedThroughput=units(7, 7)),
        ProvisionedThroughput=units(8, 8),
    )
    assert made.table.read_units == 8
    assert [index.read_units for index in made.table.global_indexes] == [6, 7]
    assert made.table.version == 4


def test_a_table_becomes_provisioned_with_all_its_indexes():
    limited = ON_DEMAND.with_global_index(replace(INDEX, max_read_units=9))
    made = update(
        limited,
        change(ProvisionedThroughput=units(50, 40)),
        change("other", ProvisionedThroughput=units(1, 1)),
        BillingMode="PROVISIONED",
        ProvisionedThroughput=units(50, 50),
    )
    index = made.table.global_index("gsi")
    assert (index.read_units, index.max_read_units, index.warm_read_units) == (50, None, 12_000)
    assert index.increased_ms is None
    shown = made.shown.global_index("gsi")
    assert (shown.read_units, shown.status) == (50, "UPDATING")


# --- streams ---------------------------------------------------------------------------------------------


def test_a_stream_is_enabled_disabled_and_enabled():
    wanted = {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"}
    made = update(ON_DEMAND, StreamSpecification=wanted)
    label = "2024-10-04T12:00:00.000"
    assert made.table == replace(
        ON_DEMAND,
        status="UPDATING",
        stream=StreamSetting(label, "NEW_IMAGE"),
        last_stream_label=label,
        rules_version=2,
        version=4,
    )
    assert made.shown.stream == made.table.stream
    (job,) = change_jobs(ON_DEMAND, made.table, NOON_MS)
    assert (job.job_id, job.kind, job.step) == ("apply-rules-256-2", "apply_rules", "configure")
    assert dict(job.args) == {}
    active = replace(made.table, status="ACTIVE")
    off = update(active, StreamSpecification={"StreamEnabled": False}).table
    assert (off.status, off.stream, off.last_stream_label) == ("UPDATING", None, label)
    assert [job.job_id for job in change_jobs(active, off, NOON_MS)] == ["apply-rules-256-3"]
    again = update(replace(off, status="ACTIVE"), StreamSpecification=wanted).table
    assert again.stream.label == again.last_stream_label == "2024-10-04T12:00:00.001"


def test_a_stream_together_with_a_switch_of_the_mode():
    wanted = {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"}
    made = update(PROVISIONED, StreamSpecification=wanted, BillingMode="PAY_PER_REQUEST").table
    assert (made.billing_mode, made.stream.view) == ("PAY_PER_REQUEST", "NEW_IMAGE")


# --- refusals --------------------------------------------------------------------------------------------

STREAM = {"StreamSpecification": {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"}}


@pytest.mark.parametrize(
    ("table", "entries", "members", "message"),
    [
        (
            replace(STREAMING, status="ACTIVE"),
            [],
            STREAM,
            "Table already has an enabled stream: TableName: orders",
        ),
    ],
)
def test_refusals(table, entries, members, message):
    with pytest.raises(ValidationError) as refused:
        update(table, *entries, **members)
    assert refused.value.message == message


@pytest.mark.parametrize(
    "entry", [delete("ghost"), change("ghost", ProvisionedThroughput=units(1, 1))]
)
def test_an_index_that_is_not_there(entry):
    with pytest.raises(ResourceNotFoundError) as refused:
        update(ON_DEMAND, entry, change())
    assert refused.value.message == ("Requested resource not found: Index ghost for table orders")


@pytest.mark.parametrize(
    ("table", "entries", "message"),
    [
        (ON_DEMAND, [create(), create("more")], ONE),
        (ON_DEMAND, [create(), delete()], ONE),
        (ON_DEMAND, [delete(), delete("other")], ONE),
        (ALLOCATING, [create()], ONE),
        (ALLOCATING, [delete("other")], ONE),
        (BACKFILLING, [create()], ONE),
        (BACKFILLING, [delete("other")], ONE),
        (DELETING, [create()], ONE),
        (DELETING, [delete("other")], ONE),
        (
            replace(
                ON_DEMAND,
                global_indexes=tuple(replace(INDEX, name=f"i{n}", number=n) for n in range(20)),
            ),
            [create()],
            "Subscriber limit exceeded: Number of global secondary indexes exceeds per-table limit of 20",
        ),
    ],
)
def test_limits(table, entries, message):
    with pytest.raises(LimitExceededError) as refused:
        update(table, *entries, **X)
    assert refused.value.message == message


def provisioned(table):
    return replace(table, billing_mode="PROVISIONED", **FIVE)


IOPS = {"ProvisionedThroughput": units(6, 6)}
WHERE = "Table: orders Index: gsi"


@pytest.mark.parametrize(
    ("table", "entries", "members", "message"),
    [
        (
            ALLOCATING,
            [delete()],
            {},
            "Index creation is in resource allocation phase. Retry deletion during backfilling phase "
            f"or when the index is active. {WHERE}",
        ),
        (
            ALLOCATING,
            [change(WarmThroughput={"ReadUnitsPerSecond": 12_001})],
            {},
            f"Index is being created but is not backfilling yet. {WHERE}",
        ),
        (
            provisioned(ALLOCATING),
            [],
            IOPS,
            "Can't change table IOPS when an index is being created. Table: orders Indexes: [gsi]",
        ),
        (ALLOCATING, [], STREAM, "Can't change stream status when an index is being created"),
        (
            ALLOCATING,
            [],
            {"OnDemandThroughput": {"MaxReadRequestUnits": 5}},
            "OnDemandThroughput cannot be updated while index creation is in progress for indexes: [gsi]",
        ),
        (DELETING, [delete()], {}, f"Index is being deleted. {WHERE}"),
        (DELETING, [create("gsi")], X, f"Index is being deleted. {WHERE}"),
        (
            provisioned(DELETING),
            [change(ProvisionedThroughput=units(1, 1))],
            IOPS,
            f"Index is being deleted. {WHERE}",
        ),
        (
            provisioned(DELETING),
            [],
            IOPS,
            "Can't change table IOPS when an index is being deleted. Table: orders Indexes: [gsi]",
        ),
        (
            provisioned(DELETING),
            [],
            {"BillingMode": "PAY_PER_REQUEST"},
            "Can't change table IOPS when an index is being deleted. Table: orders Indexes: [gsi]",
        ),
        (
            DELETING,
            [],
            {"BillingMode": "PROVISIONED"} | IOPS,
            "Can't change table IOPS when an index is being deleted. Table: orders Indexes: [gsi]",
        ),
        (
            DELETING,
            [],
            {"OnDemandThroughput": {"MaxReadRequestUnits": 5}},
            "OnDemandThroughput cannot be updated while index deletion is in progress for indexes: [gsi]",
        ),
        (
            STREAMING,
            [create()],
            X,
            "Can't create or delete an index when stream status is being updated.",
        ),
        (
            STREAMING,
            [delete()],
            {},
            "Can't create or delete an index when stream status is being updated.",
        ),
        (STREAMING, [], STREAM, "Table: orders is in the process of being updated."),
        (provisioned(STREAMING), [], IOPS, "Table: orders is in the process of being updated."),
        (
            STREAMING,
            [],
            {"TableClass": "STANDARD"},
            "Table: orders is in the process of being updated.",
        ),
    ],
)
def test_what_is_in_the_way(table, entries, members, message):
    with pytest.raises(ResourceInUseError) as refused:
        update(table, *entries, **members)
    assert refused.value.message == IN_USE + message


@pytest.mark.parametrize("table", [ALLOCATING, BACKFILLING, DELETING, STREAMING])
def test_what_is_always_taken(table):
    assert update(table, DeletionProtectionEnabled=True).table.deletion_protection
    assert update(table, BillingMode="PAY_PER_REQUEST").table == table
    made = update(table, change("other", WarmThroughput={"ReadUnitsPerSecond": 12_001})).table
    assert made.status == table.status
    assert made.global_index("other").warm_read_units == 12_001


def test_throughput_changes_while_an_index_backfills():
    table = update(provisioned(BACKFILLING), **IOPS).table
    assert (table.read_units, table.status) == (6, "ACTIVE")
    assert update(BACKFILLING, **STREAM).table.stream is not None


@pytest.mark.parametrize(
    ("table", "message"),
    [
        (in_state("CREATING", table_status="CREATING"), "Table is being created: orders"),
        (
            ALLOCATING,
            "Cannot delete table while indexes are being created, updated, or deleted.",
        ),
        (
            BACKFILLING,
            "Cannot delete table while indexes are being created, updated, or deleted.",
        ),
        (DELETING, "Cannot delete table while indexes are being created, updated, or deleted."),
        (STREAMING, "Table: orders is in the process of being updated."),
        (in_state("ACTIVE", table_status="DELETING"), "Table is being deleted: orders"),
    ],
)
def test_tables_that_cannot_be_deleted(table, message):
    with pytest.raises(ResourceInUseError) as refused:
        check_can_delete(table)
    assert refused.value.message == IN_USE + message


def test_a_settled_table_can_be_deleted():
    check_can_delete(ON_DEMAND)
