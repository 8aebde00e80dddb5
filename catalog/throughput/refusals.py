"""The errors of throttled requests.

Sources: the API reference ("ThrottlingReason"; "TransactionCanceledException" has the text for writes that an index
on demand cannot follow); other texts, and where reasons are missing, as measured on the service in October 2026 and
published by the authors of ExtendDB. Nobody has published how a table on demand answers that is at its quota; it
gets what the service's model says of `RequestLimitExceeded`.
"""

from typing import Final, Literal, TypeAlias

from datamodel.errors import (
    DynamoDBError,
    ProvisionedThroughputExceededError,
    RequestLimitExceededError,
    ThrottlingError,
)

Limit: TypeAlias = Literal["provisioned", "ramp", "cap", "quota", "partition"]
"""The limit that was reached: provisioned throughput; on demand, what the table has grown to so far, the owner's
own limit, or the quota of a table; or what one partition may have.
"""

INDEX_WRITES_EXCEEDED: Final = (
    "The level of configured provisioned throughput for one or more global secondary indexes of the table "
    "was exceeded. Consider increasing your provisioning level for the under-provisioned global secondary "
    "indexes with the UpdateTable API"
)
CAPACITY_EXCEEDED: Final = (
    "Throughput exceeds the current capacity of your table or index. DynamoDB is automatically scaling your "
    "table or index so please try again shortly. If exceptions persist, check if you have a hot key: "
    "https://docs.aws.amazon.com/amazondynamodb/latest/developerguide/bp-partition-key-design.html"
)
INDEX_CAPACITY_EXCEEDED: Final = (
    "Throughput exceeds the current capacity for one or more global secondary indexes. DynamoDB is automatically "
    "scaling your index so please try again shortly."
)
CAP_EXCEEDED: Final = (
    "Throughput exceeds the maximum OnDemandThroughput configured on table or index"
)
QUOTA_EXCEEDED: Final = (
    "Throughput exceeds the current throughput quota for your account. `quorate quota list` shows the quotas of "
    "units, and an operator can raise them with `quorate quota set`."
)

REASONS: Final[dict[Limit, str]] = {
    "provisioned": "ProvisionedThroughputExceeded",
    "ramp": "KeyRangeThroughputExceeded",
    "partition": "KeyRangeThroughputExceeded",
    "cap": "MaxOnDemandThroughputExceeded",
    "quota": "AccountLimitExceeded",
}


def refusal(
    limit: Limit, table_arn: str, index_name: str = "", *, is_write: bool, is_on_demand: bool
) -> DynamoDBError:
    """The error for a request that came when nothing was left.

    Args:
        limit: What was reached.
        table_arn: The table's ARN.
        index_name: The global index whose throughput it was; empty: the table's own.
        is_write: Whether it was that of writes.
        is_on_demand: Whether the table is on demand.
    """
    reason = (
        f"{'Index' if index_name else 'Table'}{'Write' if is_write else 'Read'}{REASONS[limit]}"
    )
    resource = f"{table_arn}/index/{index_name}" if index_name else table_arn
    reasons = [{"reason": reason, "resource": resource}]
    if not is_on_demand:
        text = INDEX_WRITES_EXCEEDED if index_name and is_write else None
        return ProvisionedThroughputExceededError(text, {"ThrottlingReasons": reasons})
    if limit == "quota":
        return RequestLimitExceededError(QUOTA_EXCEEDED, {"ThrottlingReasons": reasons})
    if limit == "cap":
        return ThrottlingError(CAP_EXCEEDED, {"throttlingReasons": reasons})
    if not is_write:
        return ThrottlingError(CAPACITY_EXCEEDED)  # (the service names no reason here)
    text = INDEX_CAPACITY_EXCEEDED if index_name else CAPACITY_EXCEEDED
    return ThrottlingError(text, {"throttlingReasons": reasons})
