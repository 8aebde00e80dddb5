"""What the service enforces beyond its published model, and in which order it says so.

`service_model.json` is the published model. The running service is stricter in places and prints the
constraints in an order of its own, which is part of its messages; both are written down here, by member,
so that the validator and the generated request types take them from one place.

Sources: messages recorded on the service by the authors of dynalite, dynamodb-conformance and dynoxide (2026).
"""

from typing import Any, Final

TABLE_NAME_PATTERN: Final = "[a-zA-Z0-9_.-]+"
TABLE_NAME_LENGTH_MIN: Final = 3
TABLE_NAME_LENGTH_MAX: Final = 255

# Maximum failures that one message lists.
FAILURES_MAX: Final = 10

# Order of an enum's values in "Member must satisfy enum value set: [...]" where it is not the model's.
ENUM_ORDER: Final[dict[str, tuple[str, ...]]] = {
    "BackupTypeFilter": ("ALL", "AWS_BACKUP", "USER", "SYSTEM"),
    "ComparisonOperator": (
        "IN",
        "NULL",
        "BETWEEN",
        "LT",
        "NOT_CONTAINS",
        "EQ",
        "GT",
        "NOT_NULL",
        "NE",
        "LE",
        "BEGINS_WITH",
        "GE",
        "CONTAINS",
    ),
    "ConditionalOperator": ("OR", "AND"),
    "InputCompressionType": ("ZSTD", "NONE", "GZIP"),
    "ProjectionType": ("ALL", "INCLUDE", "KEYS_ONLY"),
    "ReturnValue": ("ALL_NEW", "UPDATED_OLD", "ALL_OLD", "NONE", "UPDATED_NEW"),
    "ScalarAttributeType": ("B", "N", "S"),
    "Select": ("SPECIFIC_ATTRIBUTES", "COUNT", "ALL_ATTRIBUTES", "ALL_PROJECTED_ATTRIBUTES"),
    "ShardIteratorType": (
        "AFTER_SEQUENCE_NUMBER",
        "LATEST",
        "AT_TIMESTAMP",
        "AT_SEQUENCE_NUMBER",
        "TRIM_HORIZON",
    ),
}

# Members that are reported first, in this order; the others follow as the model lists them.
MEMBER_ORDER: Final[dict[str, tuple[str, ...]]] = {
    "BatchExecuteStatementInput": ("ReturnConsumedCapacity",),
    "BatchStatementRequest": ("ReturnValuesOnConditionCheckFailure",),
    "CreateTableInput": (
        "AttributeDefinitions",
        "TableName",
        "ProvisionedThroughput",
        "KeySchema",
        "GlobalSecondaryIndexes",
    ),
    "DeleteItemInput": (
        "ReturnValues",
        "ReturnConsumedCapacity",
        "ConditionalOperator",
        "TableName",
        "Key",
    ),
    "ExecuteStatementInput": (
        "ReturnValuesOnConditionCheckFailure",
        "NextToken",
        "Limit",
        "Statement",
        "ReturnConsumedCapacity",
    ),
    "ExecuteTransactionInput": ("ClientRequestToken",),
    "GetItemInput": ("ReturnConsumedCapacity", "AttributesToGet", "TableName", "Key"),
    "ParameterizedStatement": ("ReturnValuesOnConditionCheckFailure",),
    "PointInTimeRecoverySpecification": ("RecoveryPeriodInDays",),
    "ProvisionedThroughput": ("WriteCapacityUnits", "ReadCapacityUnits"),
    "PutItemInput": (
        "ReturnValues",
        "ReturnConsumedCapacity",
        "ConditionalOperator",
        "TableName",
        "Item",
    ),
    "QueryInput": (
        "Select",
        "ReturnConsumedCapacity",
        "AttributesToGet",
        "TableName",
        "ConditionalOperator",
        "QueryFilter",
        "Limit",
    ),
    "RestoreTableFromBackupInput": ("ProvisionedThroughputOverride", "BillingModeOverride"),
    "RestoreTableToPointInTimeInput": (
        "SourceTableName",
        "ProvisionedThroughputOverride",
        "BillingModeOverride",
    ),
    "ScanInput": (
        "Select",
        "TotalSegments",
        "ReturnConsumedCapacity",
        "AttributesToGet",
        "TableName",
        "ConditionalOperator",
        "ScanFilter",
        "Segment",
        "Limit",
    ),
    "TransactWriteItemsInput": (
        "ClientRequestToken",
        "ReturnConsumedCapacity",
        "ReturnItemCollectionMetrics",
    ),
    "UpdateItemInput": (
        "ReturnConsumedCapacity",
        "TableName",
        "ReturnValues",
        "ReturnValuesOnConditionCheckFailure",
        "ReturnItemCollectionMetrics",
        "ConditionalOperator",
        "Key",
    ),
}

# The order of members in the validation layer of 2026 (`wording`), where it differs.
_NEWER_WRITE_ORDER: Final = (
    "TableName",
    "ReturnConsumedCapacity",
    "ReturnValues",
    "ReturnItemCollectionMetrics",
)
NEWER_MEMBER_ORDER: Final[dict[str, tuple[str, ...]]] = {
    "DeleteItemInput": _NEWER_WRITE_ORDER,
    "PutItemInput": _NEWER_WRITE_ORDER,
    "UpdateItemInput": _NEWER_WRITE_ORDER,
}
NEWER_ENUM_ORDER: Final = ENUM_ORDER | {"ConditionalOperator": ("AND", "OR")}
# Enums that the newer layer names without the member and its value, in its own order and spelling.
NEWER_ENUMS: Final[dict[str, tuple[str, ...]]] = {
    "ReturnValue": ("ALL_OLD", "UPDATED_OLD", "ALL_NEW", "UPDATE_NEW", "NONE"),
}

# What a shape has on top of the model's, or instead. How long a name behind a placeholder may be is a rule of
# expressions, with a text of its own (ExtendDB, measured in 2026).
SHAPE_CONSTRAINTS: Final[dict[str, dict[str, Any]]] = {
    "AttributeNameList": {"max": 255},
    "ExpressionAttributeNameMap": {"value": "String"},
}

# Constraints of the model that the service does not enforce as such: the operations concerned have rules and
# words of their own. Source: findings on the service published in 2026 by the authors of an AWS controller; for
# batches, tests of the parity suite for DynamoDB.
LOOSE_CONSTRAINTS: Final[dict[str, tuple[str, ...]]] = {
    # (Patterns in a dialect of their own, for what is shown and never looked up.)
    "AutoScalingPolicyName": ("pattern",),
    "AutoScalingRoleArn": ("pattern",),
    "BatchGetRequestMap": ("min",),
    "BatchWriteItemRequestMap": ("min",),
    "TableClass": ("enum",),
    "Tag": ("required",),
    "TagKeyString": ("min", "max"),
    "TagValueString": ("min", "max"),
}

# Constraints that a member has on top of its shape's. Index keys of global indexes may have several
# attributes (up to four of each kind), so only tables and local indexes stop at two.
MEMBER_CONSTRAINTS: Final[dict[tuple[str, str], dict[str, Any]]] = {
    ("CreateTableInput", "KeySchema"): {"max": 2},
    ("LocalSecondaryIndex", "KeySchema"): {"max": 2},
    ("SSESpecification", "KMSMasterKeyId"): {"min": 1},
}

# Members that a request needs unless another member is present: CreateTable either defines a table or makes
# a replica of the one that GlobalTableSourceArn names.
REQUIRED_UNLESS: Final[dict[str, tuple[tuple[str, ...], str]]] = {
    "CreateTableInput": (("AttributeDefinitions", "KeySchema"), "GlobalTableSourceArn"),
}


# What the service has and its published model has not, by structure. Source: measured on the service with raw
# requests by the authors of ExtendDB (pull request 320, August 2026).
UNPUBLISHED_MEMBERS: Final[dict[str, dict[str, str]]] = {
    "CreateTableInput": {"TableThroughputMode": "BillingMode"},
    "TableDescription": {"TableThroughputModeSummary": "TableThroughputModeSummary"},
    "UpdateTableInput": {"TableThroughputMode": "BillingMode"},
}
UNPUBLISHED_SHAPES: Final[dict[str, dict[str, Any]]] = {
    "TableThroughputModeSummary": {
        "type": "structure",
        "members": {
            "TableThroughputMode": "BillingMode",
            "LastUpdateToPayPerRequestDateTime": "Date",
        },
    },
}


def completed_shapes(shapes: dict[str, Any]) -> dict[str, Any]:
    """The model's shapes with what the service has besides."""
    completed = {**shapes, **UNPUBLISHED_SHAPES}
    for name, members in UNPUBLISHED_MEMBERS.items():
        shape = shapes[name]
        completed[name] = {**shape, "members": {**shape["members"], **members}}
    return completed


def enforced_shapes(published: dict[str, Any]) -> dict[str, Any]:
    """The model's shapes with the constraints that the service enforces: some more, some fewer."""
    shapes = completed_shapes(published)
    return {
        name: {
            part: value
            for part, value in {**shape, **SHAPE_CONSTRAINTS.get(name, {})}.items()
            if part not in LOOSE_CONSTRAINTS.get(name, ())
        }
        for name, shape in shapes.items()
    }
