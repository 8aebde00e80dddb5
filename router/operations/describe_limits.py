"""DescribeLimits: the capacity that an account and a table may have."""

import msgspec

from catalog.quotas.rows import CLUSTER, TABLE_UNITS, UNITS
from datamodel.api.requests.tables import DescribeLimitsInput
from router.call import Call
from runtime.cluster.quotas import quotas_in


def handle(request: DescribeLimitsInput, call: Call) -> None:
    """Return the cluster's quotas. The request names no table, so those of prefixes do not show."""
    limits = quotas_in(call.services.catalog.view).of(CLUSTER)
    answer = {
        f"{whose}Max{side.title()}CapacityUnits": limits[name]
        for whose, names in (("Account", UNITS), ("Table", TABLE_UNITS))
        for side, name in names.items()
    }
    call.succeed(msgspec.json.encode(answer))
