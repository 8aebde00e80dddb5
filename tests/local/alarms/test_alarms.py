"""Alarms from request to notification."""

import asyncio
import json

import pytest

from catalog.alarms.rows import ActionRow, AlarmRow, HistoryRow
from datamodel.api.operations import SCALING_PREFIX
from runtime.http.client import HttpResponse
from services.alarms.attempts import PAUSES_S
from tests.local.alarms.receivers import receiving
from tests.local.cloudwatch.test_permissions import checking
from tests.local.database import HERE, Refused, on_loop, started
from tests.local.permissions.harness import DENIED, ROOT, allow, user
from tests.simulation.clusters.fake_http import HANG_UP, FakeHttpClient, FakeServer, Step
from tests.support.waiting import until

TOPIC = f"arn:aws:sns:{HERE}:000000000000:ops"
ARN = f"arn:aws:cloudwatch:{HERE}:000000000000:alarm:"
METRIC = {"Namespace": "App", "MetricName": "errors", "Dimensions": [{"Name": "a", "Value": "b"}]}
JUDGED = {"EvaluationPeriods": 1, "Threshold": 3, "ComparisonOperator": "GreaterThanThreshold"}
PLAIN = METRIC | JUDGED | {"Statistic": "Sum", "Period": 60}
QUERY = {
    "Id": "m",
    "MetricStat": {"Metric": METRIC, "Period": 60, "Stat": "Sum"},
    "ReturnData": False,
}
BOTH = ["MetricAlarm", "CompositeAlarm"]


class Watch:
    """CloudWatch's operations as methods."""

    def __init__(self, db):
        self.db = db

    def __getattr__(self, operation):
        return lambda **members: self.db.call(f"CloudWatch.{operation}", **members)

    async def names(self, **members):
        found = await self.DescribeAlarms(**members)
        return [each["AlarmName"] for each in found["MetricAlarms"] + found["CompositeAlarms"]]

    async def states(self):
        found = (await self.DescribeAlarms())["MetricAlarms"]
        return {each["AlarmName"]: each["StateValue"] for each in found}

    async def history(self, **members):
        """All pages."""
        items, page = [], {"NextToken": None}
        while "NextToken" in page:
            page = await self.DescribeAlarmHistory(**members, NextToken=page["NextToken"])
            items += page["AlarmHistoryItems"]
        return items

    async def until(self, holds):
        assert await self.db.router(HERE).catalog.wait_for(holds, 120)

    async def settled(self, kind=ActionRow):
        await self.DescribeAlarms()
        await self.until(lambda view: not view.rows(kind))

    async def next_look(self):
        """Move the clock to where the minute before is judged; the rest of this one is left for the test."""
        await self.db.advance(71 - self.db.now() % 60)
        admin = self.db._instance.regions[HERE].admin
        # A starved admin can be without its lease for a moment, and then makes no pass.
        await until(lambda: admin.lease.is_held and admin.catalog.is_current)
        await admin.reconcile_now()

    async def refuses(self, operation, message, **members):
        with pytest.raises(Refused) as refused:
            await getattr(self, operation)(**members)
        assert message in str(refused.value)


def math(expression):
    return JUDGED | {"Metrics": [QUERY, {"Id": "e", "Expression": expression}]}


@on_loop
async def test_alarms_of_all_kinds_ring_and_end():
    async with receiving() as receiver, started("--alarm-topics", f"ops={receiver.url}") as db:
        watch, actions = Watch(db), {"AlarmActions": [TOPIC], "OKActions": [TOPIC]}
        await watch.next_look()
        await watch.PutMetricAlarm(AlarmName="sum", **PLAIN, **actions)
        await watch.PutMetricAlarm(AlarmName="math", **math("FILL(m, 0) / 2"))
        await watch.PutMetricAlarm(
            AlarmName="p50", **METRIC, **JUDGED, Period=60, ExtendedStatistic="p50"
        )
        await watch.PutMetricAlarm(AlarmName="slow", **PLAIN | {"Period": 300})
        await watch.PutMetricAlarm(AlarmName="unit", **PLAIN, Unit="Bytes")
        await watch.PutCompositeAlarm(AlarmName="all", AlarmRule="ALARM(sum) AND ALARM(math)")
        datum = {"MetricName": "errors", "Dimensions": METRIC["Dimensions"], "Values": [1, 2, 9]}
        await watch.PutMetricData(Namespace="App", MetricData=[datum])
        assert set((await watch.states()).values()) == {"INSUFFICIENT_DATA"}
        await watch.next_look()
        rung = {
            "sum": "ALARM",
            "math": "ALARM",
            "p50": "OK",
            "slow": "ALARM",
            "unit": "INSUFFICIENT_DATA",
        }
        assert await watch.states() == rung
        await watch.until(lambda view: view.rows(AlarmRow)["all"].state.value == "ALARM")
        post = await receiver.posts.get()
        assert json.loads(post.body)["Subject"] == 'ALARM: "sum" in US East (N. Virginia)'
        assert post.message["NewStateReason"].startswith("Threshold Crossed: 1 datapoint [12.0 (")
        assert post.message["Trigger"]["Dimensions"] == [{"value": "b", "name": "a"}]
        await watch.settled()
        await watch.PutMetricData(Namespace="App", MetricData=[datum | {"Values": [1]}])
        await watch.next_look()
        assert await watch.states() == rung | {"sum": "OK", "math": "OK"}
        message = (await receiver.posts.get()).message
        assert (message["OldStateValue"], message["NewStateValue"]) == ("ALARM", "OK")

        await watch.settled()
        await watch.DisableAlarmActions(AlarmNames=["sum", "sum", "ghost"])
        await watch.SetAlarmState(AlarmName="sum", StateValue="ALARM", StateReason="a drill")
        await watch.next_look()
        assert (await watch.states())["sum"] == "OK"
        await watch.DeleteAlarms(AlarmNames=["sum", "all", "ghost"])
        items = await watch.history(AlarmName="sum", MaxRecords=2, ScanBy="TimestampAscending")
        assert [each["HistorySummary"] for each in items] == [
            'Alarm "sum" created',
            "Alarm updated from INSUFFICIENT_DATA to ALARM",
            f"Successfully executed action {TOPIC}",
            "Alarm updated from ALARM to OK",
            f"Successfully executed action {TOPIC}",
            'Alarm "sum" updated',
            "Alarm updated from OK to ALARM",
            "Alarm updated from ALARM to OK",
            'Alarm "sum" deleted',
        ]
        assert receiver.posts.empty()
        await watch.settled(HistoryRow)
        assert await watch.history(AlarmName="sum", MaxRecords=4) == items[::-1]
        span = {"StartDate": items[2]["Timestamp"], "EndDate": items[4]["Timestamp"]}
        assert await watch.history(HistoryItemType="Action", **span) == [items[4], items[2]]
        of_composites = await watch.history(AlarmTypes=["CompositeAlarm"], MaxRecords=1)
        assert {each["AlarmName"] for each in of_composites} == {"all"}

        board = {"ResourceARN": "arn:aws:cloudwatch::000000000000:dashboard/d"}
        await watch.PutDashboard(DashboardName="d", DashboardBody='{"widgets": []}')
        await watch.TagResource(**board, Tags=[{"Key": key, "Value": "v"} for key in "ab"])
        await watch.UntagResource(**board, TagKeys=["a"])
        assert await watch.ListTagsForResource(**board) == {"Tags": [{"Key": "b", "Value": "v"}]}


@on_loop
async def test_alarms_are_listed_replaced_and_tagged(monkeypatch):
    async with started("--history-days", "0") as db:
        watch, tags = Watch(db), [{"Key": "team", "Value": "<shop>"}]
        await watch.next_look()
        await watch.PutMetricAlarm(AlarmName="日本: a", **PLAIN, Tags=tags, AlarmDescription="x")
        await watch.PutMetricAlarm(
            AlarmName="日本: a", **PLAIN, Tags=[{"Key": "late", "Value": ""}]
        )
        await watch.PutMetricAlarm(AlarmName="b", **math("m"), AlarmActions=[TOPIC])
        await watch.PutCompositeAlarm(AlarmName="c", AlarmRule=f'OK("{ARN}日本: a")')
        (shown,) = (await watch.DescribeAlarmsForMetric(**METRIC, Period=60))["MetricAlarms"]
        assert {
            name: value for name, value in shown.items() if "Timestamp" not in name
        } == PLAIN | {
            "AlarmName": "日本: a",
            "AlarmArn": f"{ARN}日本: a",
            "ActionsEnabled": True,
            "OKActions": [],
            "AlarmActions": [],
            "InsufficientDataActions": [],
            "StateValue": "INSUFFICIENT_DATA",
            "StateReason": "Unchecked: Initial alarm creation",
        }
        assert not (await watch.DescribeAlarmsForMetric(**METRIC | {"Dimensions": []}))[
            "MetricAlarms"
        ]
        assert await watch.names() == ["b", "日本: a"]
        assert await watch.names(ActionPrefix="arn:aws:sns") == ["b"]
        assert await watch.names(AlarmNamePrefix="日", StateValue="INSUFFICIENT_DATA") == [
            "日本: a"
        ]
        assert await watch.names(ChildrenOfAlarmName="c") == ["日本: a"]
        assert await watch.names(ParentsOfAlarmName="日本: a") == ["c"]
        token = (await watch.DescribeAlarms(AlarmTypes=BOTH, MaxRecords=1))["NextToken"]
        assert await watch.names(AlarmTypes=BOTH, NextToken=token) == ["日本: a", "c"]

        tagged = {"ResourceARN": f"{ARN}日本: a"}
        assert await watch.ListTagsForResource(**tagged) == {"Tags": tags}
        await watch.TagResource(**tagged, Tags=[{"Key": "k", "Value": "v"}])
        await watch.UntagResource(**tagged, TagKeys=["team", "ghost"])
        many = [{"Key": str(n), "Value": ""} for n in range(50)]
        await watch.refuses("TagResource", "50 tags", **tagged, Tags=many)
        assert await watch.ListTagsForResource(**tagged) == {"Tags": [{"Key": "k", "Value": "v"}]}
        assert await watch.ListTagsForResource(ResourceARN=f"{ARN}ghost") == {"Tags": []}
        await watch.refuses(
            "TagResource", "ResourceNotFoundException", ResourceARN=f"{ARN}ghost", Tags=tags
        )
        await watch.refuses(
            "TagResource", "belong to a CloudWatch resource: x", ResourceARN="x", Tags=tags
        )

        for members, message in (
            (PLAIN | {"Period": 45}, "Period must be 10, 20, 30 or a multiple of 60"),
            (PLAIN | {"DatapointsToAlarm": 2}, "less than or equal to EvaluationPeriods"),
            (PLAIN | {"EvaluationPeriods": 1441}, "across more than a day"),
            (PLAIN | {"TreatMissingData": "x"}, "[breaching, notBreaching, ignore, missing]."),
            (PLAIN | {"EvaluateLowSampleCountPercentile": "x"}, "Option x is not supported."),
            (PLAIN | {"ExtendedStatistic": "p99"}, "both Statistic and ExtendedStatistic"),
            (PLAIN | {"Statistic": None, "ExtendedStatistic": "p101"}, "The value p101 for"),
            (PLAIN | {"Threshold": "NaN"}, "Threshold"),
            (PLAIN | {"MetricName": None}, "MetricName must not be null"),
            (PLAIN | {"AlarmActions": ["https://example.test/"]}, "Invalid arn syntax"),
            (PLAIN | {"ThresholdMetricId": "band"}, "not supported"),
            (PLAIN | math("m"), "should not be set if list of Metrics is set"),
            (JUDGED | {"Metrics": [QUERY]}, "Exactly one element"),
            (math("m +"), "Error in expression 'e'"),
            (math("ghost"), "Error in expression 'e'"),
            (math("SUM(SEARCH('errors', 'Sum', 60))"), "SEARCH"),
            (math("METRICS()"), "a single time series"),
        ):
            await watch.refuses("PutMetricAlarm", message, AlarmName="bad", **members)
        await watch.refuses("PutMetricAlarm", "cannot change its type", AlarmName="c", **PLAIN)
        absent = f"alarms [{ARN}ghost] in the alarm rule do not exist"
        await watch.refuses("PutCompositeAlarm", absent, AlarmName="bad", AlarmRule="OK(ghost)")
        await watch.refuses("DeleteAlarms", "depending on it.", AlarmNames=["b", "日本: a"])
        await watch.refuses("DescribeAlarms", "InvalidNextToken", NextToken="日")
        await watch.refuses("DescribeAlarmHistory", "InvalidNextToken", NextToken=token)
        await watch.refuses(
            "DescribeAlarms", "Validation", ChildrenOfAlarmName="c", StateValue="OK"
        )
        drill = {"StateValue": "ALARM", "StateReason": ""}
        await watch.refuses("SetAlarmState", "#ResourceNotFound", AlarmName="bad", **drill)
        await watch.refuses(
            "SetAlarmState", "InvalidFormat", AlarmName="b", **drill, StateReasonData="{"
        )
        assert await watch.names(AlarmTypes=BOTH) == ["b", "日本: a", "c"]

        # Whichever of the two wins, no rule names an alarm that is gone.
        put = watch.PutCompositeAlarm(AlarmName="d", AlarmRule="OK(b)")
        ends = await asyncio.gather(
            put, watch.DeleteAlarms(AlarmNames=["b"]), return_exceptions=True
        )
        assert sum(isinstance(each, Refused) for each in ends) == 1
        await watch.settled(HistoryRow)

        monkeypatch.setattr("services.alarms.requests.ALARMS_MAX", 2)
        await watch.refuses("PutMetricAlarm", "a limit of 2 alarms", AlarmName="new", **PLAIN)
        await watch.PutMetricAlarm(AlarmName="日本: a", **PLAIN)
        monkeypatch.setattr("router.services.cloudwatch.alarms.stored.WAITING_MAX", 0)
        await watch.refuses("PutMetricAlarm", "wait for the cluster", AlarmName="日本: a", **PLAIN)


@on_loop
async def test_permissions_go_by_name_tags_and_actions():
    async with checking("enforce", "--audit=off") as error_of:
        red = [{"Key": "team", "Value": "red"}]
        assert await error_of(ROOT, "PutMetricAlarm", AlarmName="red", **PLAIN, Tags=red) == ""
        own = user(allow("cloudwatch:*Alarm*", ARN + "own-*"))
        by_tag = user(allow(Condition={"StringEquals": {"aws:ResourceTag/team": "red"}}))
        to_ops = user(
            allow(Condition={"ForAllValues:StringEquals": {"cloudwatch:AlarmActions": TOPIC}})
        )
        put = PLAIN | {"AlarmName": "own-1"}
        for who, operation, request, error in (
            (own, "PutMetricAlarm", put, ""),
            (own, "PutMetricAlarm", put | {"Tags": red}, DENIED),
            (own, "PutCompositeAlarm", {"AlarmName": "own-2", "AlarmRule": "OK(red)"}, DENIED),
            (own, "DeleteAlarms", {"AlarmNames": ["own-1", "red"]}, DENIED),
            (own, "DescribeAlarms", {"AlarmNames": ["own-1"]}, ""),
            (own, "DescribeAlarms", {"AlarmNames": []}, DENIED),
            (own, "DescribeAlarmHistory", {}, DENIED),
            (by_tag, "DisableAlarmActions", {"AlarmNames": ["red"]}, ""),
            (by_tag, "TagResource", {"ResourceARN": ARN + "own-1", "Tags": red}, DENIED),
            (to_ops, "PutMetricAlarm", put | {"OKActions": [TOPIC]}, ""),
            (to_ops, "PutMetricAlarm", put | {"OKActions": [TOPIC + "2"]}, DENIED),
        ):
            assert await error_of(who, operation, **request) == error, (operation, request)


@on_loop
async def test_a_policy_has_alarms_and_alarms_trigger_it():
    async with started() as db:
        watch, units = Watch(db), {"ReadCapacityUnits": 1, "WriteCapacityUnits": 1}
        await db.create(BillingMode="PROVISIONED", ProvisionedThroughput=units)
        await watch.next_look()

        def scaling(operation, **members):
            target = {
                "ResourceId": "table/items",
                "ScalableDimension": "dynamodb:table:WriteCapacityUnits",
            }
            return db.call(
                SCALING_PREFIX + operation, ServiceNamespace="dynamodb", **target, **members
            )

        async def consume_and_wait(kilobytes):
            await db.put("a", filler={"S": "x" * (kilobytes * 1024 - 100)})
            await watch.next_look()
            await watch.settled()
            await watch.until(lambda view: not view.jobs)
            return (await db.on_table("DescribeTable"))["Table"]["ProvisionedThroughput"][
                "WriteCapacityUnits"
            ]

        async def thresholds():
            found = (await watch.DescribeAlarms(AlarmNamePrefix="Target"))["MetricAlarms"]
            return [each["Threshold"] for each in found]

        await scaling("RegisterScalableTarget", MinCapacity=1, MaxCapacity=50)
        metric = {"PredefinedMetricType": "DynamoDBWriteCapacityUtilization"}
        policy = await scaling(
            "PutScalingPolicy",
            PolicyName="p",
            PolicyType="TargetTrackingScaling",
            TargetTrackingScalingPolicyConfiguration={
                "TargetValue": 50,
                "PredefinedMetricSpecification": metric,
            },
        )
        names = [each["AlarmName"] for each in policy["Alarms"]]
        assert await watch.names() == names
        assert await thresholds() == [30, 18, 1, 1]
        assert await consume_and_wait(60) == 1
        assert await consume_and_wait(90) == 3
        await watch.until(lambda view: view.rows(AlarmRow)[names[0]].settings["Threshold"] == 90)
        assert await thresholds() == [90, 54, 3, 3]

        writes = {
            "Namespace": "AWS/DynamoDB",
            "MetricName": "SuccessfulRequestLatency",
            "Threshold": 0,
        }
        writes["Dimensions"] = [
            {"Name": "TableName", "Value": "items"},
            {"Name": "Operation", "Value": "PutItem"},
        ]
        own = (
            PLAIN
            | writes
            | {"Statistic": "SampleCount", "AlarmActions": [policy["PolicyARN"], TOPIC]}
        )
        await watch.PutMetricAlarm(AlarmName="own", **own)
        assert await consume_and_wait(150) == 5
        await watch.DisableAlarmActions(AlarmNames=names)
        assert await consume_and_wait(300) == 10  # it is still in ALARM
        done = (await scaling("DescribeScalingActivities"))["ScalingActivities"]
        assert [each["Cause"] for each in done] == [
            f"monitor alarm {name} in state ALARM triggered policy p"
            for name in ("own", "own", names[0])
        ]
        outcomes = await watch.history(AlarmName="own", HistoryItemType="Action")
        assert sorted(each["HistorySummary"].split()[0] for each in outcomes) == [
            "Failed",
            "Successfully",
        ]

        await watch.DeleteAlarms(AlarmNames=names[:1])
        await watch.until(lambda view: names[0] in view.rows(AlarmRow))
        await scaling("DeregisterScalableTarget")
        assert await watch.names() == ["own"]


@on_loop
async def test_an_alarm_rings_for_a_hot_key():
    async with started() as db:
        watch = Watch(db)
        await db.create()
        await db.on_table("UpdateContributorInsights", ContributorInsightsAction="ENABLE")
        rule = (await db.on_table("DescribeContributorInsights"))["ContributorInsightsRuleList"][0]
        hottest = {"Id": "e", "Expression": f"INSIGHT_RULE_METRIC('{rule}', 'MaxContributorValue')"}
        await watch.next_look()
        await watch.PutMetricAlarm(AlarmName="hot", **JUDGED, Metrics=[hottest | {"Period": 60}])
        for keys, state in (("abcdef", "OK"), ("aaaa", "ALARM")):
            for key in keys:
                await db.on_table("GetItem", Key={"pk": {"S": key}}, ConsistentRead=True)
            await db.router(HERE).write_history()
            await watch.next_look()
            assert await watch.states() == {"hot": state}


@on_loop
async def test_an_action_that_the_platforms_client_fails_is_retried_until_it_arrives():
    server = FakeServer(is_up=False)
    server.script += [HANG_UP, Step(HttpResponse(503))]
    http = FakeHttpClient({("hook.test", 80): server})
    async with started("--alarm-topics", "ops=http://hook.test/", http=http) as db:
        watch = Watch(db)
        await watch.PutMetricAlarm(
            AlarmName="sum", **PLAIN, AlarmActions=[TOPIC], TreatMissingData="ignore"
        )
        await watch.SetAlarmState(AlarmName="sum", StateValue="ALARM", StateReason="a drill")
        for number in (1, 2, 3):
            await watch.until(
                lambda view, number=number: any(
                    row.attempts >= number and not row.is_open
                    for row in view.rows(ActionRow).values()
                )
            )
            server.is_up = True
            await db.advance(PAUSES_S[number - 1])
        await watch.settled()
        await watch.settled(HistoryRow)
        items = await watch.history(HistoryItemType="Action", ScanBy="TimestampAscending")
    outcomes = sorted(
        (json.loads(each["HistoryData"]) for each in items), key=lambda it: it["attempt"]
    )
    assert [each["error"] for each in outcomes] == [
        "The connection failed: ConnectionRefusedError.",
        "The receiver hung up without an answer. It may have arrived.",
        "The receiver answered with status 503.",
        None,
    ]
    assert [each.headers["x-quorate-attempt"] for each in server.requests] == ["2", "3", "4"]
    assert len({each.headers["x-amz-sns-message-id"] for each in server.requests}) == 1
