"""Reads what counts of a live table when old items are put back into it."""

from cli.client.definitions import Members
from cli.client.endpoints import Endpoint
from cli.rewinding.deciding import Rules


def rules_of(endpoint: Endpoint, description: Members, now_ms: int) -> Rules:
    """Return the rules of a described table. Raises as `Endpoint.call` does."""
    answer = endpoint.call("DescribeTimeToLive", {"TableName": description["TableName"]})
    expiry = answer.get("TimeToLiveDescription") or {}
    is_on = expiry.get("TimeToLiveStatus") in ("ENABLING", "ENABLED")
    definitions = description["AttributeDefinitions"]
    types = {each["AttributeName"]: each["AttributeType"] for each in definitions}
    return Rules(types, expiry["AttributeName"] if is_on else "", now_ms // 1000)
