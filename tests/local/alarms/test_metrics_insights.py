"""Queries of Metrics Insights in GetMetricData and in alarms, on a whole database."""

import pytest

from runtime.history import queries
from services.alarms import requests
from services.cloudwatch.queries import evaluation
from tests.local.alarms.receivers import receiving
from tests.local.alarms.test_alarms import ARN, JUDGED, TOPIC, Watch
from tests.local.cloudwatch.test_permissions import checking
from tests.local.database import on_loop, started
from tests.local.permissions.harness import DENIED, allow, user

WRITES = 'SELECT SUM(ConsumedWriteCapacityUnits) FROM SCHEMA("AWS/DynamoDB", TableName) GROUP BY TableName'
ERRORS = "SELECT SUM(errors) FROM App"
BY_HOST = f"{ERRORS} GROUP BY host ORDER BY MAX() DESC"


def on(select, math="", period=60):
    query = {"Id": "q", "Expression": select, "Period": period, "ReturnData": not math}
    return JUDGED | {"Metrics": [query, *[{"Id": "e", "Expression": math}] * bool(math)]}


async def minute_with(watch, **errors):
    """Put these values by host, and have them judged."""
    data = [
        {"MetricName": "errors", "Dimensions": [{"Name": "host", "Value": host}], "Value": value}
        for host, value in errors.items()
    ]
    await watch.PutMetricData(Namespace="App", MetricData=data)
    await watch.next_look()


async def described(watch, name):
    return (await watch.DescribeAlarms(AlarmNames=[name]))["MetricAlarms"][0]


async def contributors(watch, name):
    found = (await watch.DescribeAlarmContributors(AlarmName=name))["AlarmContributors"]
    return sorted(value for each in found for value in each["ContributorAttributes"].values())


@on_loop
async def test_consumed_units_by_table_in_a_query_and_in_an_alarm():
    async with started() as db:
        watch = Watch(db)
        await watch.next_look()
        await db.create()
        await watch.PutMetricAlarm(AlarmName="writes", **on(WRITES))
        for key in "abcde":
            await db.put(key)
        await watch.next_look()
        answer = await watch.GetMetricData(
            MetricDataQueries=on(WRITES)["Metrics"], StartTime=db.now() - 600, EndTime=db.now()
        )
        (result,) = answer["MetricDataResults"]
        assert (result["Id"], result["Label"], sum(result["Values"])) == ("q", "items", 5)
        alarm = await described(watch, "writes")
        assert alarm["StateValue"] == "ALARM"
        assert alarm["StateReason"] == "1 out of 1 time series evaluated to ALARM"
        assert await contributors(watch, "writes") == ["items"]
        await watch.next_look()
        assert (await described(watch, "writes"))["StateReason"] == "1 time series evaluated to OK"


@on_loop
async def test_each_contributor_rings_and_ends_by_itself():
    async with receiving() as receiver, started("--alarm-topics", f"ops={receiver.url}") as db:
        watch, actions = Watch(db), {"AlarmActions": [TOPIC], "OKActions": [TOPIC]}

        async def received():
            await watch.settled()
            messages = [receiver.posts.get_nowait().message for _ in range(receiver.posts.qsize())]
            return sorted(
                (each.get("AlarmContributorAttributes", {}).get("host", ""), each["NewStateValue"])
                for each in messages
            )

        await watch.next_look()
        await watch.PutMetricAlarm(AlarmName="each", **on(BY_HOST), **actions)
        await watch.PutMetricAlarm(AlarmName="halves", **on(BY_HOST, "q / 2"))
        await watch.PutMetricAlarm(AlarmName="total", **on(ERRORS))
        await watch.PutMetricAlarm(AlarmName="least", **on(BY_HOST, "MIN(q)"))
        await minute_with(watch, a=5, b=1)
        states = {"each": "ALARM", "halves": "OK", "total": "ALARM", "least": "OK"}
        assert await watch.states() == states
        assert await received() == [("", "ALARM"), ("a", "ALARM")]
        await minute_with(watch, a=5, b=9)
        assert await received() == [("b", "ALARM")]
        assert await contributors(watch, "each") == ["a", "b"]
        assert await contributors(watch, "halves") == ["b"]
        assert await contributors(watch, "total") == []
        assert (await described(watch, "each"))["StateReason"].startswith("2 out of 2 ")
        await minute_with(watch, a=1, b=1)
        assert await received() == [("", "OK"), ("a", "OK"), ("b", "OK")]

        items = await watch.history(AlarmName="each", HistoryItemType="AlarmContributorAction")
        ids = {
            each["AlarmContributorAttributes"]["host"]: each["AlarmContributorId"] for each in items
        }
        of_a = await watch.history(AlarmContributorId=ids["a"], ScanBy="TimestampAscending")
        assert [each["HistorySummary"] for each in of_a] == [
            "Contributor state updated to ALARM",
            f"Successfully executed action {TOPIC}",
            "Contributor state updated to OK",
            f"Successfully executed action {TOPIC}",
        ]
        await watch.refuses("DescribeAlarmContributors", "ResourceNotFound", AlarmName="ghost")


@on_loop
async def test_an_alarm_says_when_it_has_not_seen_everything(monkeypatch):
    async with started() as db:
        watch = Watch(db)
        await watch.next_look()
        await watch.PutMetricAlarm(AlarmName="a", **on(ERRORS))
        for module, limit, state in (
            (evaluation, "MATCHED_MAX", "PARTIAL_DATA"),
            (queries, "READ_POINTS_MAX", "EVALUATION_ERROR"),
        ):
            with monkeypatch.context() as patch:
                patch.setattr(module, limit, 1)
                await minute_with(watch, a=1, b=1)
            assert (await described(watch, "a"))["EvaluationState"] == state
        await minute_with(watch, a=1, b=1)
        assert "EvaluationState" not in await described(watch, "a")


@on_loop
async def test_the_limits_of_alarms(monkeypatch):
    monkeypatch.setattr(requests, "INSIGHTS_ALARMS_MAX", 1)
    async with started() as db:
        watch = Watch(db)
        for message, settings in (
            ("more than 3 hours", on(ERRORS, period=3600) | {"EvaluationPeriods": 4}),
            ("multiple of 60", on(ERRORS, period=10)),
            ("Period must not be null", on(ERRORS, period=None)),
            ("single time series", on(BY_HOST, "[q, q]")),
            ("Invalid syntax", on("SELECT SUM(errors)")),
        ):
            await watch.refuses("PutMetricAlarm", message, AlarmName="a", **settings)
        for _ in range(2):
            await watch.PutMetricAlarm(AlarmName="a", **on(ERRORS))
        await watch.refuses("PutMetricAlarm", "LimitExceeded", AlarmName="b", **on(ERRORS))


@pytest.mark.parametrize(
    ("operation", "resource", "members"),
    [
        (
            "GetMetricData",
            "*",
            {"MetricDataQueries": on(WRITES)["Metrics"], "StartTime": 0, "EndTime": 60},
        ),
        ("DescribeAlarmContributors", f"{ARN}a", {"AlarmName": "a"}),
    ],
)
@on_loop
async def test_permissions(operation, resource, members):
    async with checking("enforce", "--audit=off") as error_of:
        action = f"cloudwatch:{operation}"
        putter = user(allow("cloudwatch:PutMetricAlarm"))
        assert not await error_of(putter, "PutMetricAlarm", AlarmName="a", **on(WRITES))
        assert not await error_of(user(allow(action, resource)), operation, **members)
        assert await error_of(user(allow(action, f"{ARN}b")), operation, **members) == DENIED
