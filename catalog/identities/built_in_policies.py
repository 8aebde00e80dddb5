"""AWS's managed policies that can be attached here, reduced to their actions on the services that Quorate has."""

import json
from collections.abc import Mapping
from functools import cache
from hashlib import shake_128
from typing import Final

from catalog.identities.ids import new_entity_id
from catalog.identities.rows import ManagedPolicy, PolicyVersion

_CREATED_S: Final = 1_423_247_986  # when AWS published the first of them


def _actions(service: str, names: str) -> list[str]:
    return [f"{service}:{name}" for name in names.split()]


_READ_SCALING: Final = _actions(
    "application-autoscaling",
    "DescribeScalableTargets DescribeScalingActivities DescribeScalingPolicies",
)
_CHANGE_SCALING: Final = _actions(
    "application-autoscaling",
    "DeleteScalingPolicy DeregisterScalableTarget PutScalingPolicy RegisterScalableTarget",
)
_READ_TABLES: Final = _actions(
    "dynamodb", "BatchGetItem Describe* List* GetItem GetResourcePolicy Query Scan PartiQLSelect"
)
_READ_STREAMS: Final = _actions(
    "dynamodb", "DescribeStream GetRecords GetShardIterator ListStreams"
)
# AWS allows only the insight rules of DynamoDB, and there are no others here.
_WATCH: Final = _actions(
    "cloudwatch", "DescribeAlarms GetInsightRuleReport GetMetricData GetMetricStatistics"
)
_WATCH_MORE: Final = _actions(
    "cloudwatch", "DescribeAlarmHistory DescribeAlarmsForMetric ListMetrics"
)
_FIND_KEYS: Final = _actions("kms", "DescribeKey ListAliases")
_FULL_ACCESS: Final = [
    "dynamodb:*",
    *_FIND_KEYS,
    *_READ_SCALING,
    *_CHANGE_SCALING,
    *_WATCH,
    "iam:ListRoles",
]
_ALLOWED: Final = {
    "/AdministratorAccess": ["*"],
    "/AmazonDynamoDBFullAccess": [
        *_FULL_ACCESS,
        *_WATCH_MORE,
        *_actions("cloudwatch", "DeleteAlarms PutMetricAlarm"),
        "iam:GetRole",
    ],
    "/AmazonDynamoDBFullAccess_v2": _FULL_ACCESS,
    "/AmazonDynamoDBReadOnlyAccess": [
        *_READ_TABLES,
        *_FIND_KEYS,
        *_READ_SCALING,
        *_WATCH,
        *_WATCH_MORE,
        "iam:GetRole",
        "iam:ListRoles",
    ],
    "/AWSLambdaInvocation-DynamoDB": [*_READ_STREAMS, "lambda:InvokeFunction"],
    "/service-role/AWSLambdaBasicExecutionRole": _actions(
        "logs", "CreateLogGroup CreateLogStream PutLogEvents"
    ),
    "/AmazonSQSFullAccess": ["sqs:*"],
    "/AmazonSNSFullAccess": ["sns:*"],
    "/AmazonKinesisFullAccess": ["kinesis:*"],
    "/service-role/AWSLambdaDynamoDBExecutionRole": _READ_STREAMS,
    "/CloudWatchFullAccessV2": ["cloudwatch:*", "application-autoscaling:DescribeScalingPolicies"],
    "/CloudWatchReadOnlyAccess": [
        *_actions("cloudwatch", "Describe* Get* List*"),
        "application-autoscaling:DescribeScalingPolicies",
    ],
    "/IAMFullAccess": ["iam:*"],
    "/IAMReadOnlyAccess": _actions(
        "iam", "Get* List* SimulateCustomPolicy SimulatePrincipalPolicy"
    ),
}


def _document(effect: str, actions: list[str]) -> str:
    statement = {"Effect": effect, "Action": actions, "Resource": "*"}
    return json.dumps({"Version": "2012-10-17", "Statement": [statement]})


DENY_ALL: Final = _document("Deny", ["*"])


@cache
def built_in_policies() -> Mapping[str, ManagedPolicy]:
    """Return the policies by ARN."""
    documents = {place: _document("Allow", actions) for place, actions in _ALLOWED.items()}
    policies = {}
    for place, document in (documents | {"/AWSDenyAll": DENY_ALL}).items():
        path, _, name = place.rpartition("/")
        policies[f"arn:aws:iam::aws:policy{place}"] = ManagedPolicy(
            id=new_entity_id(ManagedPolicy, shake_128(name.encode()).digest),
            name=name,
            path=f"{path}/",
            created_s=_CREATED_S,
            versions=(PolicyVersion("v1", document, _CREATED_S),),
            is_built_in=True,
        )
    return policies
