"""The members of a rendered table that the answers of deletions and restores have. DescribeTable has all."""

from collections.abc import Mapping
from typing import Any, Final

_OF_DELETED_TABLE: Final = (
    *("TableName", "TableStatus", "TableArn", "TableId", "TableSizeBytes", "ItemCount"),
    *("BillingModeSummary", "TableThroughputModeSummary", "TableClassSummary"),
    *("StreamSpecification", "LatestStreamLabel", "LatestStreamArn", "DeletionProtectionEnabled"),
)
_OF_DELETED_INDEX: Final = ("IndexName", "IndexStatus", "IndexArn", "IndexSizeBytes", "ItemCount")
_UNITS: Final = ("ReadCapacityUnits", "WriteCapacityUnits")


def deleted_part(shown: Mapping[str, Any]) -> dict[str, Any]:
    """What an answer has of the table or global index that its request deletes: no schema and no times."""
    names = _OF_DELETED_INDEX if "IndexName" in shown else _OF_DELETED_TABLE
    throughput = {"NumberOfDecreasesToday": 0} | _only(shown["ProvisionedThroughput"], _UNITS)
    return _only(shown, names) | {"ProvisionedThroughput": throughput}


def restored_part(shown: dict[str, Any], mode: str) -> dict[str, Any]:
    """Change a rendered table into a restore's answer, which names the billing mode even if it is provisioned."""
    del shown["DeletionProtectionEnabled"]
    if mode == "PAY_PER_REQUEST":
        for each in shown, *shown.get("GlobalSecondaryIndexes", ()):
            each["ProvisionedThroughput"] = _only(each["ProvisionedThroughput"], _UNITS)
    return shown | {"BillingModeSummary": {"BillingMode": mode}}


def _only(shown: Mapping[str, Any], names: tuple[str, ...]) -> dict[str, Any]:
    return {name: shown[name] for name in names if name in shown}
