"""What a table is: its description, how DescribeTable shows it, and its Amazon Resource Name.

`TableDescription` is the one value that the catalog stores of a table (`catalog.rows` gives it its
row). It is immutable; a change is a new value with a higher `version`, written under the condition that the
stored row still has the version it was made from. Times are unix milliseconds, given by the caller.

Requests that make a description are validated in `catalog.tables.table_requests`, those that change one
in `catalog.tables.table_updates`.

Source: the API reference of TableDescription; presence of members and texts of errors as recorded on the
service and published in 2026 by the authors of an AWS controller.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from types import MappingProxyType
from typing import Any, Final, Literal, NamedTuple, TypeAlias

from catalog.regions import Replication
from catalog.stretch import Quarantine, StrongTable
from catalog.tables.encryption import Encryption, KeyName, render_encryption
from catalog.tables.lineage import NO_LINEAGE, Lineage
from datamodel.api.stream_arns import split_stream_arn
from datamodel.api.table_names import (
    TABLE_ARN,
    WRONG_ACCOUNT,
    is_arn,
    table_arn_fault,
    table_name_fault,
)
from datamodel.errors import AccessDeniedError, ResourceNotFoundError, ValidationError
from datamodel.items.erased_keys import ErasureRule
from datamodel.items.global_indexes import GlobalIndex
from datamodel.items.key_encoding import KeySchema
from datamodel.items.local_indexes import LocalIndex
from datamodel.limits import (
    PARTITION_READ_UNITS_MAX,
    PARTITION_WRITE_UNITS_MAX,
)

TableStatus: TypeAlias = Literal["CREATING", "UPDATING", "DELETING", "ACTIVE"]
BillingMode: TypeAlias = Literal["PROVISIONED", "PAY_PER_REQUEST"]
StreamView: TypeAlias = Literal["NEW_IMAGE", "OLD_IMAGE", "NEW_AND_OLD_IMAGES", "KEYS_ONLY"]

ON_DEMAND_WARM_READ_UNITS: Final = 12_000
ON_DEMAND_WARM_WRITE_UNITS: Final = 4_000
"""Warm throughput of an on-demand table that did not ask for more (developer guide, "On-demand capacity")."""

CREATE_PARTITIONS_MAX: Final = 256
"""Most partitions that a table is created with, whatever throughput it asks for; splits make more."""

PARTITIONS_TAG: Final = "quorate:partitions"
"""A tag of this name on CreateTable says outright with how many partitions the table starts."""

MS_PER_DAY: Final = 86_400_000

INVALID: Final = "One or more parameter values were invalid: "


@dataclass(frozen=True, slots=True)
class StreamSetting:
    """The stream that a table has now.

    Attributes:
        label: `LatestStreamLabel`: the time of its making, `2026-01-01T00:00:00.000`; unique in the table.
        view: One of `STREAM_VIEWS`.
    """

    label: str
    view: StreamView


@dataclass(frozen=True, slots=True)
class TimeToLive:
    """The time to live of a table's items, as last asked for.

    Attributes:
        attribute: The attribute whose value is the time of expiry.
        is_enabled: Whether items expire.
        is_changing: Whether the partitions do not know yet: ENABLING, DISABLING.
        changed_ms: When it was asked for.
    """

    attribute: str
    is_enabled: bool
    is_changing: bool
    changed_ms: int


@dataclass(frozen=True, slots=True)
class TableDescription:
    """A table as the catalog knows it.

    Attributes:
        name: Table name, unique in the cluster.
        table_id: Number that prefixes all of the table's keyspace keys; never reused.
        uuid: Names its folder in the store, its keys and its past. Clients see it as TableId (`shown_uuid`).
        status: Life cycle: CREATING -> ACTIVE <-> UPDATING, any -> DELETING -> gone.
        key_schema: Names and types of the primary key.
        attribute_definitions: (name, type) as the client gave them.
        billing_mode: PROVISIONED or PAY_PER_REQUEST.
        read_units, write_units: Provisioned throughput; zero when on demand.
        created_ms: When CreateTable was accepted.
        on_demand_since_ms: Last switch to PAY_PER_REQUEST (or creation in that mode); None if never.
        switches_ms: The last few switches to PAY_PER_REQUEST, the oldest first.
        increased_ms, decreased_ms: Last increase and decrease of provisioned throughput.
        decreases: Decreases in the UTC day of `decreased_ms`.
        tags: (key, value) sorted by key.
        table_class: None while the client never named one.
        table_class_ms: Last change of the class.
        deletion_protection: Whether DeleteTable is refused.
        max_read_units, max_write_units: On-demand limits, None where there is none.
        warm_read_units, warm_write_units: Warm throughput: the most that the table was ever prepared for.
        is_warm_asked: Whether a client has asked for warm throughput. Rows from before this field say False.
        version: Grows with every change of the row.
        local_indexes: Local secondary indexes; an index's number is its place here, from 1.
        global_indexes: Global secondary indexes and vector indexes, in the order of their making.
        next_index_number: The number of the next global index.
        stream: The stream that is enabled, None if none is.
        last_stream_label: The label of the newest stream that there ever was, None if there was none.
        time_to_live: None while it was never asked for.
        rules_version: Grows with every change of what the partitions must know (`runtime.cluster.table_rules`).
        replication: The table's replicas in other regions; None while there are none.
        archive: Folder of the window that its partitions write their changes to; empty: they do not.
        is_loading: Whether a job is filling it: while it is CREATING, or while a strong table comes back.
        encryption: None unless it has ever had a KMS key.
        feed_label: Not empty while streaming destinations need its changes; never the same twice.
        strong: None unless it is a strong table, or is becoming one.
        is_fenced: Whether its own partitions refuse clients' writes and strong reads, because its items are about
            to be served by other partitions.
        quarantine: None unless it is fenced after a recovery or a restore.
        is_opened: Whether the partitions that a conversion loads are open, so that they are repaired and split.
        former_global_ids: The ids under which it was last a strong table. They tell a recovery that the table has
            left the stretch cluster, if that has gone back to before then.
        converted_ms: When its items last moved between this cluster and the stretch cluster; None if never.
        keys_converted_ms, former_uuid: When a key conversion changed its order, and its TableId here before then.
        kept_uuid: The TableId that it had when it joined a global table, and that clients still see; else empty.
        may_have_old_scans: Whether reads from before then may go on (`router.paging.converted_order`).
        deleted_ms: When DeleteTable was accepted; None before that, or if it is not known.
        converts_to: The id of the copy, once a key conversion of this row's partitions has begun; else 0.
        converted_from: The id of the table with other keys of which this one is, or began as, the copy; else 0.
        lineage: Its earlier TableIds, and the tables that it was restored from.
        erasing: The rules of its unfinished erasures.
        protection_version, recovery_version: Of its deletion protection and its recovery period, in a region with a
            stretch cluster (`catalog.strong_tables.versions`).
    """

    name: str
    table_id: int
    uuid: str
    status: TableStatus
    key_schema: KeySchema
    attribute_definitions: tuple[tuple[str, str], ...]
    billing_mode: BillingMode
    created_ms: int
    read_units: int = 0
    write_units: int = 0
    on_demand_since_ms: int | None = None
    increased_ms: int | None = None
    decreased_ms: int | None = None
    decreases: int = 0
    tags: tuple[tuple[str, str], ...] = ()
    table_class: str | None = None
    table_class_ms: int | None = None
    deletion_protection: bool = False
    max_read_units: int | None = None
    max_write_units: int | None = None
    warm_read_units: int = 0
    warm_write_units: int = 0
    version: int = 1
    local_indexes: tuple[LocalIndex, ...] = ()
    global_indexes: tuple[GlobalIndex, ...] = ()
    next_index_number: int = 1
    stream: StreamSetting | None = None
    last_stream_label: str | None = None
    time_to_live: TimeToLive | None = None
    rules_version: int = 1
    switches_ms: tuple[int, ...] = ()
    replication: Replication | None = None
    archive: str = ""
    is_loading: bool = False
    encryption: Encryption | None = None
    feed_label: str = ""
    strong: StrongTable | None = None
    is_fenced: bool = False
    quarantine: Quarantine | None = None
    is_opened: bool = False
    former_global_ids: tuple[str, ...] = ()
    converted_ms: int | None = None
    deleted_ms: int | None = None
    converts_to: int = 0
    converted_from: int = 0
    keys_converted_ms: int | None = None
    former_uuid: str = ""
    kept_uuid: str = ""
    may_have_old_scans: bool = False
    is_warm_asked: bool = False
    erasing: tuple[ErasureRule, ...] = ()
    lineage: Lineage = NO_LINEAGE
    protection_version: int = 0
    recovery_version: int = 0

    @property
    def shown_uuid(self) -> str:
        """Its TableId as clients see it."""
        return self.kept_uuid or self.uuid

    @property
    def is_copied(self) -> bool:
        """Whether a conversion copies the items of this row's own partitions into others."""
        strong = self.strong
        if self.converts_to:
            return self.status != "DELETING"
        if strong is None or self.is_remote:
            return False
        return strong.phase == ("ENTERING" if strong.region else "LEAVING")

    @property
    def is_being_filled(self) -> bool:
        """Whether it is a new table that a job fills. A strong table that comes back is served meanwhile."""
        return self.is_loading and not self.is_remote

    @property
    def is_remote(self) -> bool:
        """Whether this is a replica row whose items are in another cluster, so that no partition here serves it."""
        strong = self.strong
        if strong is None or not strong.region:
            return False
        return strong.phase != "ENTERING" or strong.home != strong.region

    @property
    def reuses_keys(self) -> bool:
        """Whether new partitions may get the keys of closed ones, as when a strong table becomes regional again."""
        return self.is_remote or bool(self.former_global_ids)

    @property
    def kms_key(self) -> KeyName | None:
        """Its KMS key; None for the default."""
        return None if self.encryption is None else self.encryption.key

    @property
    def key_refusal(self) -> str:
        """Why its KMS key cannot be used; empty if nothing is wrong."""
        return "" if self.encryption is None else self.encryption.refusal

    @property
    def global_secondary_indexes(self) -> list[GlobalIndex]:
        """Its global indexes that are queried, and have throughput."""
        return [index for index in self.global_indexes if index.vector is None]

    @property
    def vector_indexes(self) -> list[GlobalIndex]:
        """Its global indexes that are searched by vector."""
        return [index for index in self.global_indexes if index.vector is not None]

    def global_secondary_index(self, name: str) -> GlobalIndex | None:
        """The global secondary index of that name."""
        return next((index for index in self.global_secondary_indexes if index.name == name), None)

    def global_index(self, name: str) -> GlobalIndex | None:
        """The global index of that name."""
        return next((index for index in self.global_indexes if index.name == name), None)

    def with_global_index(self, changed: GlobalIndex) -> "TableDescription":
        """Return the description with one of its global indexes replaced."""
        indexes = tuple(
            changed if index.number == changed.number else index for index in self.global_indexes
        )
        return replace(self, global_indexes=indexes)

    @property
    def serves_items(self) -> bool:
        """Whether its partitions are in service: not before it was first ACTIVE, nor while it is being deleted."""
        return self.status in ("ACTIVE", "UPDATING")

    @property
    def awaits_copy(self) -> bool:
        """Whether it is a new replica that serves only other regions. To clients it is still CREATING."""
        return self.replication is not None and self.replication.awaits_copy and self.serves_items

    @property
    def for_clients(self) -> "TableDescription":
        """The table with the status that counts for clients, backups and exports."""
        return replace(self, status="CREATING") if self.awaits_copy else self

    def with_status(self, status: TableStatus) -> "TableDescription":
        """The next version of this description, in another status."""
        return replace(self, status=status, version=self.version + 1)


Provisioned: TypeAlias = TableDescription | GlobalIndex
"""A table or a global index, each of which has its own provisioned throughput."""


def stream_arn(region: str, account_id: str, table_name: str, label: str) -> str:
    """Amazon Resource Name of a stream."""
    return f"{table_arn(region, account_id, table_name)}/stream/{label}"


# --- names -----------------------------------------------------------------------------------------------


def table_arn(region: str, account_id: str, name: str) -> str:
    """Amazon Resource Name of a table."""
    return f"arn:aws:dynamodb:{region}:{account_id}:table/{name}"


def table_name_of(text: str, region: str, account_id: str, *, for_items: bool = False) -> str:
    """The table's name from what a request has in `TableName`, which may be a name or a table's ARN.

    Args:
        text: The name or ARN.
        region: This region.
        account_id: The caller's account.
        for_items: The request is about the table's items, not about the table; errors are then worded otherwise.

    Raises:
        ValidationError: Neither a name nor the ARN of a table of this region.
        AccessDeniedError: The ARN is another account's.
    """
    if not is_arn(text):
        fault = table_name_fault(text)
        if fault is not None:
            raise _not_as_named(text, f"Member must {fault}")
        return text
    name = text.removeprefix(table_arn(region, account_id, ""))
    if name != text and table_name_fault(name) is None:
        return name
    fault = table_arn_fault(text)
    if fault is None or fault == WRONG_ACCOUNT:
        match = TABLE_ARN.fullmatch(text)
        assert match is not None, "a right ARN has all its parts"
        if match[1] != "aws":
            fault = "Invalid AWS partition"
        elif match[3] != region:
            fault = "Invalid AWS region"
        else:
            raise AccessDeniedError("Access is denied")
    if fault.startswith("Invalid") and not for_items:
        raise ValidationError(f"1 validation error detected: {fault} in '{text}'")
    raise _not_as_named(text, fault)


def _not_as_named(text: str, constraint: str) -> ValidationError:
    return ValidationError(
        f"1 validation error detected: Value '{text}' at 'tableName' failed to satisfy constraint: "
        f"{constraint}"
    )


def is_elsewhere(text: str, account_id: str) -> bool:
    """Whether a text is an ARN, of whatever kind, that another account has, or none."""
    match = TABLE_ARN.fullmatch(text)
    return match is not None and match[4] != account_id


class Tagged(NamedTuple):
    """The resource that a tag operation names: a table, or its stream with this label."""

    table_name: str
    label: str | None = None


def tagged_resource(arn: str, region: str, account_id: str) -> Tagged:
    """What the `ResourceArn` of a tag operation names, which must be an ARN.

    An ARN of another service or account gets an error that reveals nothing, not even whether it is well formed
    (observed on the service by the authors of ExtendDB, 2026; short names by dynalite's).

    Raises:
        ValidationError: No ARN, not of a DynamoDB table or stream, of another region, or with an impossible name.
        AccessDeniedError: Another service's or account's, or no whole ARN.
    """
    if not arn.startswith("arn:"):
        raise ValidationError(f"{INVALID}ARNs must start with 'arn:': {arn}")
    stream = split_stream_arn(arn)
    if stream is not None:
        stream.check_owner(region, account_id)
        return Tagged(stream.table_name, stream.label)
    match = TABLE_ARN.fullmatch(arn)
    if match is None or match[2] != "dynamodb":
        raise AccessDeniedError("Access is denied")
    partition, _, arn_region, account, resource = match.groups()
    kind, _, rest = resource.partition("/")
    name, *inner = rest.split("/")
    if kind != "table" or inner[:1] in (["backup"], ["stream"]):
        raise ValidationError(f"{INVALID}Provided Arn is not a DynamoDB resource arn: {arn}")
    if inner:
        raise ValidationError(
            f"{INVALID}Invalid resource arn provided, only table or stream is accepted. "
            f"Provided resource arn: {arn}"
        )
    if account != account_id:
        raise AccessDeniedError("Access is denied")
    if partition != "aws" or arn_region != region or table_name_fault(name) is not None:
        raise ValidationError(f"Invalid TableArn: Invalid ResourceArn provided as input {arn}")
    return Tagged(name)


def table_not_found(name: str) -> ResourceNotFoundError:
    """What control operations answer when there is no such table."""
    return ResourceNotFoundError(f"Requested resource not found: Table: {name} not found")


def check_is_filled(table: TableDescription) -> None:
    """Raise `table_not_found` while a restore or an import fills the table: its settings do not exist yet."""
    if table.is_being_filled:
        raise table_not_found(table.name)


def resource_not_found(arn: str) -> ResourceNotFoundError:
    """What tag operations answer when there is no such table or stream."""
    return ResourceNotFoundError(f"Requested resource not found: ResourceArn: {arn} not found")


# --- rendering -------------------------------------------------------------------------------------------


def render_table(
    table: TableDescription,
    *,
    region: str,
    account_id: str,
    now_ms: int,
    item_count: int = 0,
    size_bytes: int = 0,
    index_sizes: Sequence[int] = (),
    global_index_sizes: Mapping[int, tuple[int, int]] = MappingProxyType({}),
) -> dict[str, Any]:
    """The `TableDescription` of an answer; what is not set is left out, as clients compare presence.

    Attribute definitions and attributes that indexes include are in the order of their names. A table in
    CREATING shows warm throughput only when it asked for more than it gets anyway, and not yet since when it is
    on demand; so does an index. A label of a stream stays when the stream is gone.

    Args:
        table: What to show.
        region: Appears in the ARN.
        account_id: Appears in the ARN.
        now_ms: Wall clock: decreases are counted per UTC day.
        item_count: Items of the table, as last measured.
        size_bytes: Their bytes, by DynamoDB's rule.
        index_sizes: Count and bytes of the entries of each local index in turn; zero where it ends.
        global_index_sizes: Count and bytes of the entries of global indexes by number; zero where there is none.
    """
    table = table.for_clients
    is_new = table.status == "CREATING"
    shown: dict[str, Any] = {
        "AttributeDefinitions": [
            {"AttributeName": name, "AttributeType": kind}
            for name, kind in sorted(table.attribute_definitions)
        ],
        "TableName": table.name,
        "KeySchema": render_key_schema(table.key_schema),
        "TableStatus": table.status,
        "CreationDateTime": table.created_ms / 1000,
        "ProvisionedThroughput": _render_throughput(table, now_ms),
        "TableSizeBytes": size_bytes,
        "ItemCount": item_count,
        "TableArn": table_arn(region, account_id, table.name),
        "TableId": table.shown_uuid,
    }
    if table.former_uuid:
        shown["FormerTableId"] = table.former_uuid  # not AWS's, so SDKs leave it out
    if table.local_indexes:
        shown["LocalSecondaryIndexes"] = [
            _render_local_index(table, number, shown["TableArn"], index_sizes)
            for number in range(len(table.local_indexes))
        ]
    for index in table.global_indexes:
        sizes = global_index_sizes.get(index.number, (0, 0))
        listed = shown.setdefault("VectorIndexes" if index.vector else "GlobalSecondaryIndexes", [])
        listed.append(_render_global_index(table, index, shown["TableArn"], now_ms, sizes))
    if table.stream is not None:
        shown["StreamSpecification"] = {
            "StreamEnabled": True,
            "StreamViewType": table.stream.view,
        }
    if table.last_stream_label is not None:
        shown["LatestStreamLabel"] = table.last_stream_label
        shown["LatestStreamArn"] = stream_arn(
            region, account_id, table.name, table.last_stream_label
        )
    if table.on_demand_since_ms is not None or table.billing_mode == "PAY_PER_REQUEST":
        # The mode under both of its names.
        since: dict[str, float] = {}
        if table.on_demand_since_ms is not None and not is_new:
            since["LastUpdateToPayPerRequestDateTime"] = table.on_demand_since_ms / 1000
        shown["BillingModeSummary"] = {"BillingMode": table.billing_mode, **since}
        shown["TableThroughputModeSummary"] = {"TableThroughputMode": table.billing_mode, **since}
    if table.table_class is not None:
        shown["TableClassSummary"] = {"TableClass": table.table_class}
        if table.table_class_ms is not None:
            shown["TableClassSummary"]["LastUpdateDateTime"] = table.table_class_ms / 1000
    shown["DeletionProtectionEnabled"] = table.deletion_protection
    shown |= render_encryption(table.encryption, table.status)
    return shown | _render_warm_and_limits(table, table.billing_mode, is_new=is_new)


def _render_warm_and_limits(of: Provisioned, mode: BillingMode, *, is_new: bool) -> dict[str, Any]:
    shown: dict[str, Any] = {}
    limits = {
        "MaxReadRequestUnits": of.max_read_units,
        "MaxWriteRequestUnits": of.max_write_units,
    }
    limits = {name: units for name, units in limits.items() if units is not None}
    if limits:
        shown["OnDemandThroughput"] = limits
    warm = (of.warm_read_units, of.warm_write_units)
    if not is_new or warm != default_warm_units(of, mode):
        shown["WarmThroughput"] = {
            "ReadUnitsPerSecond": of.warm_read_units,
            "WriteUnitsPerSecond": of.warm_write_units,
            "Status": "UPDATING" if is_new else "ACTIVE",
        }
    return shown


def _render_global_index(
    table: TableDescription, index: GlobalIndex, arn: str, now_ms: int, sizes: tuple[int, int]
) -> dict[str, Any]:
    is_new = index.status == "CREATING"
    count, size = sizes
    shown = render_index_definition(index) | {"IndexStatus": index.status}
    if is_new and index.is_added:
        shown["Backfilling"] = index.is_backfilling
    totals = {"IndexSizeBytes": size, "ItemCount": count, "IndexArn": f"{arn}/index/{index.name}"}
    if index.vector is not None:
        return shown | totals
    shown["ProvisionedThroughput"] = _render_throughput(index, now_ms)
    return shown | totals | _render_warm_and_limits(index, table.billing_mode, is_new=is_new)


def render_index_definition(index: GlobalIndex) -> dict[str, Any]:
    """Return the members of a global index that never change, as CreateTable takes them."""
    shown: dict[str, Any] = {"IndexName": index.name}
    spec = index.vector
    role, other = ("SearchSchemaElementType", "INLINE_FILTER") if spec else ("KeyType", "RANGE")
    schema = [
        {"AttributeName": each[0], role: "HASH" if each in index.partition_keys else other}
        for each in index.defined_attributes
    ]
    if schema:
        shown["SearchSchema" if spec else "KeySchema"] = schema
    shown["Projection"] = _render_projection(index)
    if spec:
        shown["VectorAttribute"] = {"AttributeName": spec.attribute}
        shown |= {"Dimensions": spec.dimensions, "DistanceFunction": spec.distance}
    return shown


def _render_projection(index: LocalIndex | GlobalIndex) -> dict[str, Any]:
    projection: dict[str, Any] = {"ProjectionType": index.projection}
    if index.non_key_attributes:
        projection["NonKeyAttributes"] = sorted(index.non_key_attributes)
    return projection


def _render_local_index(
    table: TableDescription, position: int, arn: str, sizes: Sequence[int]
) -> dict[str, Any]:
    index = table.local_indexes[position]
    count, size = sizes[2 * position : 2 * position + 2] or (0, 0)
    return {
        "IndexName": index.name,
        "KeySchema": render_key_schema(index.schema(table.key_schema)),
        "Projection": _render_projection(index),
        "IndexSizeBytes": size,
        "ItemCount": count,
        "IndexArn": f"{arn}/index/{index.name}",
    }


def default_warm_units(of: Provisioned, mode: BillingMode) -> tuple[int, int]:
    """The (read, write) warm throughput that a table in that mode, or an index of it, has without asking."""
    if mode == "PAY_PER_REQUEST":
        return ON_DEMAND_WARM_READ_UNITS, ON_DEMAND_WARM_WRITE_UNITS
    return of.read_units, of.write_units


def decreases_today(of: Provisioned, now_ms: int) -> int:
    """How often provisioned throughput of a table or an index was decreased on this UTC day."""
    if of.decreased_ms is None or of.decreased_ms // MS_PER_DAY != now_ms // MS_PER_DAY:
        return 0
    return of.decreases


def initial_partitions(table: TableDescription, on_demand: int = 1) -> int:
    """Return the number of partitions that a table starts with.

    As many as the `quorate:partitions` tag says (checked when the table was validated); otherwise as many as
    the provisioned throughput needs, or the warm throughput if that was asked for or is above the default.

    Args:
        table: The table.
        on_demand: The number for an on-demand table that asked for nothing; it grows by splits.
    """
    tagged = dict(table.tags).get(PARTITIONS_TAG)
    if tagged is not None:
        return min(max(int(tagged), 1), CREATE_PARTITIONS_MAX)
    read_units, write_units = table.warm_read_units, table.warm_write_units
    mode = table.billing_mode
    is_default = (read_units, write_units) == default_warm_units(table, mode)
    if mode == "PAY_PER_REQUEST" and is_default and not table.is_warm_asked:
        return on_demand
    needed = max(
        -(-read_units // PARTITION_READ_UNITS_MAX), -(-write_units // PARTITION_WRITE_UNITS_MAX)
    )
    return min(max(needed, 1), CREATE_PARTITIONS_MAX)


def render_key_schema(schema: KeySchema) -> list[dict[str, str]]:
    """A key schema as answers show it."""
    elements = [{"AttributeName": schema.partition_name, "KeyType": "HASH"}]
    if schema.sort_name is not None:
        elements.append({"AttributeName": schema.sort_name, "KeyType": "RANGE"})
    return elements


def _render_throughput(table: Provisioned, now_ms: int) -> dict[str, Any]:
    shown: dict[str, Any] = {}
    if table.increased_ms is not None:
        shown["LastIncreaseDateTime"] = table.increased_ms / 1000
    if table.decreased_ms is not None:
        shown["LastDecreaseDateTime"] = table.decreased_ms / 1000
    shown["NumberOfDecreasesToday"] = decreases_today(table, now_ms)
    shown["ReadCapacityUnits"] = table.read_units
    shown["WriteCapacityUnits"] = table.write_units
    return shown
