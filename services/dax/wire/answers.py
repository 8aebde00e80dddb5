"""Parts of DAX's answers, made from the members of DynamoDB's."""

from collections.abc import Mapping
from typing import Any, Final

from datamodel.errors import ReplicatedWriteConflictError
from services.dax.wire.cbor import encode
from services.dax.wire.items import to_cbor

SUCCESS: Final = encode([])
ITEM, CONSUMED_CAPACITY, ATTRIBUTES, COLLECTION_METRICS = range(4)
ITEMS, COUNT, LAST_KEY, SCANNED_COUNT = range(7, 11)
ONLY_ITEM: Final = encode({ITEM: None}).removesuffix(encode(None))

_OF_DYNAMODB: Final = {
    "ProvisionedThroughputExceededException": 40,
    "ResourceNotFoundException": 41,
    "ConditionalCheckFailedException": 43,
    "ResourceInUseException": 45,
    "ValidationException": 46,
    "SerializationException": 46,
    "InternalServerError": 47,
    "ItemCollectionSizeLimitExceededException": 48,
    "LimitExceededException": 49,
    "ThrottlingException": 50,
    "TransactionConflictException": 57,
    "TransactionCanceledException": 58,
    "TransactionInProgressException": 59,
    "IdempotentParameterMismatchException": 60,
    "RequestLimitExceeded": 61,
}
_RETRY: Final = [1, 37, 38]
"""For errors that may pass. JavaScript's client retries only with two numbers or more, Go's if the first is 1."""
_FINAL: Final = [3]
"""For other errors without a number. With a second one, JavaScript's client would retry, and Go's drop the code."""
_OF_SIGNATURES: Final = ("Signature", "Token", "UnrecognizedClient")
_INDEXES: Final = ("GlobalSecondaryIndexes", "LocalSecondaryIndexes")
_CAPACITY_MEMBERS: Final = (
    "CapacityUnits",
    "ReadCapacityUnits",
    "WriteCapacityUnits",
    "TableName",
    "Table",
    *_INDEXES,
)


def error_answer(
    code: str, message: str, status: int, request_id: bytes, reasons: list[Any] | None = None
) -> bytes:
    """Return a whole answer. `reasons` has code, message and item of each action of a cancelled transaction."""
    if code in _OF_DYNAMODB:
        numbers = [4, 37, 38, 39, _OF_DYNAMODB[code]]
    elif code == "AccessDeniedException":
        numbers = [4, 37, 38, 42]
    elif any(each in code for each in _OF_SIGNATURES):
        numbers = [4, 23, 31, 33]  # clients sign again
    elif status >= 500 or code == ReplicatedWriteConflictError.code:
        numbers = _RETRY
    else:
        numbers = _FINAL
    return encode(
        numbers, message, [request_id.decode(), code, status, *([reasons] if reasons else ())]
    )


def capacity(consumed: Mapping[str, Any]) -> bytes:
    """Return a ConsumedCapacity outside transactions."""
    indexes = (
        {name: each["CapacityUnits"] for name, each in consumed.get(kind, {}).items()} or None
        for kind in _INDEXES
    )
    table = consumed.get("Table", {}).get("CapacityUnits")
    return encode(consumed["TableName"], consumed["CapacityUnits"], table, *indexes)


def transaction_capacity(consumed: Mapping[str, Any]) -> dict[int, object]:
    """Return a ConsumedCapacity of a transaction."""

    def member(name: str, value: Any) -> object:
        if name in _INDEXES:
            return {index: transaction_capacity(each) for index, each in value.items()}
        return transaction_capacity(value) if name == "Table" else value

    numbered = enumerate(_CAPACITY_MEMBERS, 1)
    return {number: member(name, consumed[name]) for number, name in numbered if name in consumed}


def collection_metrics(metrics: Mapping[str, Any]) -> bytes:
    """Return an ItemCollectionMetrics."""
    return encode(
        *map(to_cbor, metrics["ItemCollectionKey"].values()), *metrics["SizeEstimateRangeGB"]
    )


def collection_metrics_by_table(answer: Mapping[str, Any]) -> dict[str, list[bytes]]:
    """Return the ItemCollectionMetrics of a batch or a transaction."""
    by_table = answer.get("ItemCollectionMetrics", {})
    return {table: list(map(collection_metrics, each)) for table, each in by_table.items()}
