"""The names under which CloudWatch, its operations and its resources are known. Every router imports this."""

from typing import Final

from datamodel.protocols.aws_json import JSON_1_0, AwsJson
from datamodel.protocols.query import Query
from datamodel.protocols.rpc_v2_cbor import RpcV2Cbor

PREFIX: Final = "CloudWatch."
"""Precedes the name of each operation inside a router."""
SERVICE: Final = "GraniteServiceVersion20100801"
"""What X-Amz-Target and the paths of CBOR requests call the service."""
VERSION: Final = "2010-08-01"

JSON: Final = AwsJson(JSON_1_0, SERVICE, is_query_compatible=True)
CBOR: Final = RpcV2Cbor("com.amazonaws.cloudwatch", SERVICE)
QUERY: Final = Query("http://monitoring.amazonaws.com/doc", VERSION)
PROTOCOLS: Final = (JSON, CBOR, QUERY)

DATA_OPERATIONS: Final = ("GetMetricData", "GetMetricStatistics", "ListMetrics", "PutMetricData")
"""The audit trail leaves these out unless they are refused, as CloudTrail does by default."""
MANAGING_OPERATIONS: Final = (
    "DeleteAlarms",
    "DeleteDashboards",
    "DescribeAlarmContributors",
    "DescribeAlarmHistory",
    "DescribeAlarms",
    "DescribeAlarmsForMetric",
    "DescribeInsightRules",
    "DisableAlarmActions",
    "EnableAlarmActions",
    "GetDashboard",
    "GetInsightRuleReport",
    "ListDashboards",
    "ListTagsForResource",
    "PutCompositeAlarm",
    "PutDashboard",
    "PutMetricAlarm",
    "SetAlarmState",
    "TagResource",
    "UntagResource",
)
OPERATIONS: Final = frozenset(DATA_OPERATIONS + MANAGING_OPERATIONS)
"""The operations whose shapes `api/service_model.json` has."""


def dashboard_arn(account_id: str, name: str) -> str:
    """Return the ARN of a dashboard. It names no region."""
    return f"arn:aws:cloudwatch::{account_id}:dashboard/{name}"
