"""The table of operations, one row each. All sets of operations are derived from it.

Rows say what the service model does not. Types of requests are generated from that model, by the same names
(`shapes.REQUEST_TYPES`; `services.scaling.requests` has those of auto scaling). What a router does is in
the handler that `router.operations.handlers` lists for it. A new operation begins with its row: from that
follow its request, its gRPC method and its place in the docs.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace
from enum import Enum, auto
from typing import Any, Final, NamedTuple, TypeAlias


class Service(Enum):
    """The AWS service that has an operation. All are served at one endpoint."""

    DYNAMODB = auto()
    STREAMS = auto()
    AUTO_SCALING = auto()


class Access(Enum):
    """An operation's kind of access to the tables that it names: to their items, or (`MANAGE`) to themselves."""

    READ = auto()
    WRITE = auto()
    MANAGE = auto()
    STATEMENT = auto()
    """Reads or writes, as its PartiQL statements say."""


@dataclass(frozen=True, slots=True)
class Wording:
    """The wording of one operation's errors.

    Attributes:
        members: Member constraints in the newer form.
        values: Faults of values, and of what comes with them, in the newer form.
        envelope: What is wrong with a request by itself stands behind `wording.ENVELOPE`.
        java_numbers: Numbers are read as Java's BigDecimal reads them.
        alone: Members that are checked first, one by one. Only the first that is wrong is reported.
        last: Members that are checked last, in the same way.
        bare: Those of both that are reported without the number of errors before them.
        hides_values: What breaks a member's constraint is not shown.
    """

    members: bool = False
    values: bool = False
    envelope: bool = False
    java_numbers: bool = False
    alone: tuple[str, ...] = ()
    last: tuple[str, ...] = ()
    bare: tuple[str, ...] = ()
    hides_values: bool = False


class Named(NamedTuple):
    """A table, or an index of it, that a request names.

    Attributes:
        table: Name or ARN, as the request has it: of the table, or of a stream or a backup of it.
        index_name: None for the table itself.
    """

    table: str
    index_name: str | None = None


Names: TypeAlias = Callable[[Any], Iterable[Named]]
"""A function that returns the tables and indexes that an operation's typed request names."""


# --- where requests name their tables ---


def one_table(request: Any) -> Iterable[Named]:
    """`TableName`, if it is there."""
    return () if request.TableName is None else (Named(request.TableName),)


def _table_or_index(request: Any) -> Iterable[Named]:
    return (Named(request.TableName, request.IndexName),)


def _keys_of_items(request: Any) -> Iterable[Named]:
    return map(Named, request.RequestItems)


def _tables_of_gets(request: Any) -> Iterable[Named]:
    return {Named(each.Get.TableName) for each in request.TransactItems}


def _tables_of_writes(request: Any) -> Iterable[Named]:
    return {
        Named(action.TableName)
        for each in request.TransactItems
        for action in (each.Put, each.Update, each.Delete, each.ConditionCheck)
        if action is not None
    }


def _global_table(request: Any) -> Iterable[Named]:
    return (Named(request.GlobalTableName),)


def _tagged(request: Any) -> Iterable[Named]:
    return (Named(request.ResourceArn),)


def _exported(request: Any) -> Iterable[Named]:
    return () if request.TableArn is None else (Named(request.TableArn),)


def _stream(request: Any) -> Iterable[Named]:
    return (Named(request.StreamArn),)


def _backup(request: Any) -> Iterable[Named]:
    return (Named(request.BackupArn),)


def _source_and_target(request: Any) -> Iterable[Named]:
    members = ("BackupArn", "SourceTableArn", "SourceTableName", "TargetTableName")
    return [Named(name) for member in members if (name := getattr(request, member, None))]


def _imported(request: Any) -> Iterable[Named]:
    return (Named(request.TableCreationParameters.TableName),)


def _none(request: Any) -> Iterable[Named]:
    """Name no table: there is none, or a statement, an iterator or a scalable target leads to it."""
    del request
    return ()


# --- the table of operations ---


class Operation(NamedTuple):
    """An operation that is served.

    Attributes:
        name: As requests name it; those of Application Auto Scaling begin with `SCALING_PREFIX`.
        access: What it does to tables.
        names: Which tables and indexes a request names.
        wording: How its faults are worded in the newest wording on record (`wording.WORDINGS`).
        service: The AWS service that has it.
    """

    name: str
    access: Access
    names: Names
    wording: Wording = Wording()
    service: Service = Service.DYNAMODB


SCALING_PREFIX: Final = "AutoScaling."
"""The prefix that distinguishes the names of auto scaling's operations from those of DynamoDB."""

OLDER: Final = Wording()
_WRITING: Final = Wording(members=True, values=True, envelope=True, last=("ConditionalOperator",))
_READING: Final = Wording(members=True, values=True)
_UPDATING: Final = replace(
    _WRITING,
    alone=(
        "TableName",
        "ReturnValues",
        "ReturnValuesOnConditionCheckFailure",
        "ReturnItemCollectionMetrics",
        "ReturnConsumedCapacity",
    ),
    bare=("ReturnValuesOnConditionCheckFailure", "ReturnConsumedCapacity"),
)
_CONDITIONS: Final = ("ScanFilter", "QueryFilter", "KeyConditions", "ConditionalOperator")
_PAGING: Final = replace(_READING, last=(*_CONDITIONS, "Select"), bare=_CONDITIONS)
_SEARCHING: Final = replace(
    _READING,
    alone=("TableName", "ReturnConsumedCapacity"),
    bare=("TableName", "ReturnConsumedCapacity"),
)
# The older wording, in 28 of 33 regions and more (transactions: 30). All table operations use it too.
_JAVA: Final = Wording(java_numbers=True)
# (Its values moved by November 2026, as ExtendDB measured.)
_TRANSACTION: Final = Wording(values=True)
# A service of its own (seen by the authors of ExtendDB in October and November 2026).
_STREAMS: Final = Wording(hides_values=True)

_READ, _WRITE, _MANAGE, _STATEMENT = Access.READ, Access.WRITE, Access.MANAGE, Access.STATEMENT

_ROWS: Final = (
    Operation("CreateTable", _MANAGE, one_table),
    Operation("DescribeTable", _MANAGE, one_table),
    Operation("ListTables", _MANAGE, _none),
    Operation("DeleteTable", _MANAGE, one_table),
    Operation("UpdateTable", _MANAGE, one_table),
    Operation("TagResource", _MANAGE, _tagged),
    Operation("UntagResource", _MANAGE, _tagged),
    Operation("ListTagsOfResource", _MANAGE, _tagged),
    Operation("PutResourcePolicy", _MANAGE, _tagged),
    Operation("GetResourcePolicy", _MANAGE, _tagged),
    Operation("DeleteResourcePolicy", _MANAGE, _tagged),
    Operation("UpdateTimeToLive", _MANAGE, one_table),
    Operation("DescribeTimeToLive", _MANAGE, one_table),
    Operation("UpdateContinuousBackups", _MANAGE, one_table),
    Operation("DescribeContinuousBackups", _MANAGE, one_table),
    Operation("CreateBackup", _MANAGE, one_table),
    Operation("DescribeBackup", _MANAGE, _backup),
    Operation("ListBackups", _MANAGE, one_table),
    Operation("RestoreTableFromBackup", _MANAGE, _source_and_target),
    Operation("RestoreTableToPointInTime", _MANAGE, _source_and_target),
    Operation("DeleteBackup", _MANAGE, _backup),
    Operation("DescribeLimits", _MANAGE, _none),
    Operation("DescribeEndpoints", _MANAGE, _none),
    Operation("PutItem", _WRITE, one_table, _WRITING),
    Operation("GetItem", _READ, one_table, _READING),
    Operation("UpdateItem", _WRITE, one_table, _UPDATING),
    Operation("DeleteItem", _WRITE, one_table, _WRITING),
    Operation("Query", _READ, _table_or_index, _PAGING),
    Operation("Scan", _READ, _table_or_index, _PAGING),
    Operation("SearchVectors", _READ, _table_or_index, _SEARCHING),
    Operation("BatchGetItem", _READ, _keys_of_items, _READING),
    Operation("BatchWriteItem", _WRITE, _keys_of_items, _JAVA),
    Operation("ExecuteStatement", _STATEMENT, _none),
    Operation("BatchExecuteStatement", _STATEMENT, _none),
    Operation("TransactWriteItems", _WRITE, _tables_of_writes, _TRANSACTION),
    Operation("TransactGetItems", _READ, _tables_of_gets, _JAVA),
    Operation("ExecuteTransaction", _STATEMENT, _none),
    Operation("ListStreams", _READ, one_table, _STREAMS, Service.STREAMS),
    Operation("DescribeStream", _READ, _stream, _STREAMS, Service.STREAMS),
    Operation("GetShardIterator", _READ, _stream, _STREAMS, Service.STREAMS),
    Operation("GetRecords", _READ, _none, _STREAMS, Service.STREAMS),
    Operation("CreateGlobalTable", _MANAGE, _global_table),
    Operation("UpdateGlobalTable", _MANAGE, _global_table),
    Operation("DescribeGlobalTable", _MANAGE, _global_table),
    Operation("ListGlobalTables", _MANAGE, _none),
    Operation("DescribeGlobalTableSettings", _MANAGE, _global_table),
    Operation("UpdateGlobalTableSettings", _MANAGE, _global_table),
    Operation("DescribeTableReplicaAutoScaling", _MANAGE, one_table),
    Operation("UpdateTableReplicaAutoScaling", _MANAGE, one_table),
    Operation("ExportTableToPointInTime", _MANAGE, _exported),
    Operation("DescribeExport", _MANAGE, _none),
    Operation("ListExports", _MANAGE, _exported),
    Operation("ImportTable", _MANAGE, _imported),
    Operation("DescribeImport", _MANAGE, _none),
    Operation("ListImports", _MANAGE, _exported),
    Operation("StartBulkPutItems", _MANAGE, one_table),
    Operation("DescribeBulkOperation", _MANAGE, _none),
    Operation("ListBulkOperations", _MANAGE, _none),
    Operation("CancelBulkOperation", _MANAGE, _none),
    Operation("UpdateContributorInsights", _MANAGE, _table_or_index),
    Operation("DescribeContributorInsights", _MANAGE, _table_or_index),
    Operation("ListContributorInsights", _MANAGE, one_table),
    Operation("EnableKinesisStreamingDestination", _MANAGE, one_table),
    Operation("DescribeKinesisStreamingDestination", _MANAGE, one_table),
    Operation("UpdateKinesisStreamingDestination", _MANAGE, one_table),
    Operation("DisableKinesisStreamingDestination", _MANAGE, one_table),
    *(
        Operation(f"{SCALING_PREFIX}{name}", _MANAGE, _none, service=Service.AUTO_SCALING)
        for name in (
            "DeleteScalingPolicy",
            "DeleteScheduledAction",
            "DeregisterScalableTarget",
            "DescribeScalableTargets",
            "DescribeScalingActivities",
            "DescribeScalingPolicies",
            "DescribeScheduledActions",
            "ListTagsForResource",
            "PutScalingPolicy",
            "PutScheduledAction",
            "RegisterScalableTarget",
            "TagResource",
            "UntagResource",
        )
    ),
)

BY_NAME: Final[Mapping[str, Operation]] = {each.name: each for each in _ROWS}
"""Every operation that is served."""


# --- sets of them ---


def _having(fits: Callable[[Operation], bool]) -> tuple[str, ...]:
    return tuple(each.name for each in _ROWS if fits(each))


IMPLEMENTED_OPERATIONS: Final = _having(lambda each: each.service is not Service.AUTO_SCALING)
"""The operations of DynamoDB's own API that are served. The model's others are known but not implemented."""

GLOBAL_TABLE_OPERATIONS: Final = tuple(
    name for name in IMPLEMENTED_OPERATIONS if "GlobalTable" in name or "Replica" in name
)
"""The operations on global tables, whose request types and handlers have their own module and package."""

STREAM_OPERATIONS: Final = frozenset(_having(lambda each: each.service is Service.STREAMS))
"""The operations of DynamoDB Streams, a service of its own name on the same endpoint."""

ITEM_OPERATIONS: Final = frozenset(
    _having(
        lambda each: (
            each.access in (_READ, _WRITE)
            and each.service is Service.DYNAMODB
            and each.names in (one_table, _table_or_index)
        )
    )
)
"""The operations on items of the one table that `TableName` names: the hot path."""

ITEM_REQUESTS: Final = frozenset(f"{operation}Input" for operation in ITEM_OPERATIONS)
"""The names of the request shapes of `ITEM_OPERATIONS`."""

TYPED_OPERATIONS: Final = frozenset(
    _having(lambda each: each.access is not _MANAGE and each.service is Service.DYNAMODB)
) - {"BatchExecuteStatement"}
"""The frequent operations, whose requests are decoded straight into their type: all on items but one."""
