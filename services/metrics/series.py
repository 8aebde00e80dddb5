"""What names a metric, and the names that the cluster counts under.

Source: "DynamoDB Metrics and dimensions" in the developer guide.
"""

from typing import Final, NamedTuple, TypeAlias

Dimensions: TypeAlias = tuple[tuple[str, str], ...]
"""Names and values, sorted."""

DYNAMODB: Final = "AWS/DynamoDB"
USAGE: Final = "AWS/Usage"
CLUSTER: Final = "Quorate/Cluster"

COUNT: Final = "Count"
BYTES: Final = "Bytes"
MILLISECONDS: Final = "Milliseconds"
PERCENT: Final = "Percent"
NO_UNIT: Final = "None"

TABLE_NAME: Final = "TableName"
INDEX_NAME: Final = "GlobalSecondaryIndexName"
CONSUMED_READS: Final = "ConsumedReadCapacityUnits"
CONSUMED_WRITES: Final = "ConsumedWriteCapacityUnits"

MINUTE_S: Final = 60
HOUR_S: Final = 3600
DAY_S: Final = 86_400


class Series(NamedTuple):
    """A metric. It exists only under exactly its dimensions."""

    namespace: str
    name: str
    dimensions: Dimensions = ()


def series_of(namespace: str, name: str, /, **dimensions: str) -> Series:
    """The series with these dimensions; those with an empty value are left out."""
    return Series(namespace, name, tuple(sorted(each for each in dimensions.items() if each[1])))


def of_table(name: str, table: str, index: str = "", **others: str) -> Series:
    """One of DynamoDB's metrics of a table, or of its global index."""
    return series_of(DYNAMODB, name, **{TABLE_NAME: table, INDEX_NAME: index}, **others)


def minute_of(unix_s: float) -> int:
    """The first second of the minute."""
    return int(unix_s // MINUTE_S) * MINUTE_S
