"""Who may call CloudWatch in each mode, and what the audit trail says of it."""

import json
import time
from contextlib import asynccontextmanager

from router.services.cloudwatch.service import HANDLERS
from services.cloudwatch.api.shapes import SHAPES, SIDES
from tests.local.cloudwatch.calls import Context, ask, query
from tests.local.database import HERE, on_loop, started
from tests.local.permissions.harness import ACCOUNT, DENIED, ROOT, allow, deny, user

DASHBOARDS = f"arn:aws:cloudwatch::{ACCOUNT}:dashboard/"
BODY = '{"widgets": []}'
MEMBERS = {
    "AlarmName": "a", "AlarmNames": ["a"], "AlarmRule": "TRUE", "StateValue": "OK", "StateReason": "",
    "DashboardName": "d", "DashboardNames": ["d"], "DashboardBody": BODY, "RuleName": "r",
    "Namespace": "N", "MetricName": "m", "MetricDataQueries": [query("m")], "Period": 60,
    "StartTime": 0, "EndTime": 60, "ResourceARN": DASHBOARDS + "d", "Tags": [], "TagKeys": [],
}  # fmt: skip
ALARM = {
    "Namespace": "N", "MetricName": "m", "Period": 60, "Statistic": "Sum", "EvaluationPeriods": 1,
    "Threshold": 1, "ComparisonOperator": "GreaterThanThreshold",
}  # fmt: skip


@asynccontextmanager
async def checking(mode, *flags):
    async def believe(who, _service):
        return who

    async with started(f"--auth={mode}", *flags) as db:
        db.router(HERE).services.access.authenticator.authenticate = believe

        async def error_of(who, operation, **request):
            return (await ask(db, operation, request, Context(who)))[0]

        yield error_of


def put(namespace):
    return {"Namespace": namespace, "MetricData": [{"MetricName": "m", "Value": 1}]}


@on_loop
async def test_every_operation_needs_its_action_on_its_resource():
    async with checking("enforce", "--audit=off") as error_of:
        for operation in HANDLERS:
            required = SHAPES[SIDES[operation]["input"]].get("required", ())
            request = {name: MEMBERS[name] for name in required}
            request |= ALARM if operation == "PutMetricAlarm" else {}
            action = f"cloudwatch:{operation}"
            assert (
                await error_of(None, operation, **request) == "MissingAuthenticationTokenException"
            )
            assert await error_of(user(allow(), deny(action)), operation, **request) == DENIED, (
                action
            )
            assert await error_of(user(allow(action)), operation, **request) != DENIED, action

        shop = user(allow(Condition={"StringEquals": {"cloudwatch:namespace": "Shop"}}))
        assert await error_of(shop, "PutMetricData", **put("Shop")) == ""
        assert await error_of(shop, "PutMetricData", **put("Bank")) == DENIED

        own = user(allow("cloudwatch:*Dashboard*", DASHBOARDS + "own-*"))
        tagged = {"DashboardBody": BODY, "Tags": [{"Key": "team", "Value": "red"}]}
        assert await error_of(own, "PutDashboard", DashboardName="own-1", DashboardBody=BODY) == ""
        assert await error_of(own, "PutDashboard", DashboardName="own-2", **tagged) == DENIED
        assert await error_of(own, "GetDashboard", DashboardName="absent") == DENIED
        assert await error_of(ROOT, "PutDashboard", DashboardName="red", **tagged) == ""
        assert await error_of(own, "DeleteDashboards", DashboardNames=["own-1", "red"]) == DENIED
        assert await error_of(own, "GetDashboard", DashboardName="own-1") == ""

        red = user(allow(Condition={"StringEquals": {"aws:ResourceTag/team": "red"}}))
        assert await error_of(red, "GetDashboard", DashboardName="own-1") == DENIED
        assert await error_of(red, "DeleteDashboards", DashboardNames=["red"]) == ""
        assert await error_of(ROOT, "PutDashboard", DashboardName="red", DashboardBody=BODY) == ""
        assert await error_of(red, "GetDashboard", DashboardName="red") == DENIED


@on_loop
async def test_the_trail_has_changes_and_refusals_but_not_the_traffic_of_metrics(tmp_path):
    trail = tmp_path / "audit.jsonl"
    async with checking("report", f"--audit=file:{trail}") as error_of:
        assert await error_of(ROOT, "PutDashboard", DashboardName="d", DashboardBody=BODY) == ""
        assert await error_of(ROOT, "DeleteDashboards", DashboardNames=["x"]) != ""
        assert await error_of(ROOT, "PutMetricData", **put("Shop")) == ""
        span = {"StartTime": time.time() - 60, "EndTime": time.time()}
        assert await error_of(ROOT, "GetMetricData", MetricDataQueries=[query("m")], **span) == ""
        assert await error_of(user(), "PutMetricData", **put("Bank")) == ""
    events = [json.loads(line) for line in trail.read_text().splitlines()]
    events = [each for each in events if each["eventSource"] == "monitoring.amazonaws.com"]
    assert [(e["eventName"], e["requestParameters"], e.get("errorCode")) for e in events] == [
        ("PutDashboard", {"dashboardName": "d", "dashboardBody": BODY}, None),
        ("DeleteDashboards", {"dashboardNames": ["x"]}, "ResourceNotFound"),
        ("PutMetricData", {"namespace": "Bank"}, None),
    ]
    assert events[0]["readOnly"] is False
    assert events[2]["additionalEventData"]["wouldBeRefused"]["errorCode"] == "AccessDenied"
