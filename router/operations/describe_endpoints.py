"""DescribeEndpoints: where clients that discover endpoints shall go."""

import msgspec

from datamodel.api.requests.tables import DescribeEndpointsRequest
from router.call import Call

CACHE_PERIOD_MINUTES = 1440


def handle(request: DescribeEndpointsRequest, call: Call) -> None:
    """Return the host that the client used: whatever name leads here is one that the client can reach."""
    address = call.context.host().decode("latin-1")
    if not address:
        address = f"dynamodb.{call.services.region}.amazonaws.com"
    endpoint = {"Address": address, "CachePeriodInMinutes": CACHE_PERIOD_MINUTES}
    call.succeed(msgspec.json.encode({"Endpoints": [endpoint]}))
