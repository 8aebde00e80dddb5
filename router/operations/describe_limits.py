"""DescribeLimits: the capacity that an account and a table may have."""

from datamodel.api.requests.tables import DescribeLimitsInput
from datamodel.limits import ACCOUNT_CAPACITY_UNITS_MAX, TABLE_CAPACITY_UNITS_MAX
from router.context import Call

_BODY = (
    f'{{"AccountMaxReadCapacityUnits":{ACCOUNT_CAPACITY_UNITS_MAX},'
    f'"AccountMaxWriteCapacityUnits":{ACCOUNT_CAPACITY_UNITS_MAX},'
    f'"TableMaxReadCapacityUnits":{TABLE_CAPACITY_UNITS_MAX},'
    f'"TableMaxWriteCapacityUnits":{TABLE_CAPACITY_UNITS_MAX}}}'
).encode()


def handle(request: DescribeLimitsInput, call: Call) -> None:
    """Return DynamoDB's published default quotas."""
    call.succeed(_BODY)
