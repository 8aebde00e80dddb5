"""Metrics, hot keys, alarms and dashboards that an earlier commit stored, and the check that they are served.

`python -m tests.damage.old_history COMMIT` writes `stored/history/COMMIT.tar.xz`. History expires, so it is
written by `quorate local` with its clock moved decades ahead, and read with the clock set to the same day.
"""

import argparse
import json
import tempfile
import time
from contextlib import closing
from datetime import UTC, datetime, timedelta
from pathlib import Path

import boto3

from quorate._local.data_folder import store_clock
from quorate.testing._control import Control
from tests.cluster.harness import CREDENTIALS
from tests.conformance.tables import create_request
from tests.damage.old_data import STORED, pack
from tests.local.process import running_local
from tests.support.waiting import wait_until
from tests.upgrade.releases import check_out, python_of

WRITTEN_AT = datetime(2070, 1, 1, 12, tzinfo=UTC)
WINDOW = {"StartTime": WRITTEN_AT - timedelta(hours=1), "EndTime": WRITTEN_AT + timedelta(hours=1)}
KEYS = ["hot"] * 7 + ["cold"] * 2
METRIC = {
    "Namespace": "AWS/DynamoDB",
    "MetricName": "ConsumedWriteCapacityUnits",
    "Dimensions": [{"Name": "TableName", "Value": "orders"}],
    "Period": 3600,
}
ALARM = {
    **METRIC,
    "AlarmName": "writes",
    "AlarmDescription": "grüße",
    "Statistic": "Sum",
    "EvaluationPeriods": 1,
    "Threshold": 1.0,
    "ComparisonOperator": "GreaterThanThreshold",
    "TreatMissingData": "ignore",
}
COMPOSITE = {"AlarmName": "any", "AlarmRule": "ALARM(writes)"}
TAGS = [{"Key": "team", "Value": "shop"}]
DASHBOARD = {"widgets": [{"type": "text", "properties": {"markdown": "# Orders"}}]}


def _client(service: str, url: str):
    return closing(boto3.client(service, endpoint_url=url, **CREDENTIALS))


def fill(url: str) -> None:
    """Write items with Contributor Insights on, and create two alarms and a dashboard."""
    with _client("dynamodb", url) as dynamodb, _client("cloudwatch", url) as cloudwatch:
        dynamodb.create_table(**create_request("orders", "S"))
        dynamodb.update_contributor_insights(TableName="orders", ContributorInsightsAction="ENABLE")
        for key in KEYS:
            dynamodb.put_item(TableName="orders", Item={"pk": {"S": key}})
        cloudwatch.put_metric_alarm(**ALARM, Tags=TAGS)
        cloudwatch.put_composite_alarm(**COMPOSITE)
        cloudwatch.set_alarm_state(AlarmName="writes", StateValue="ALARM", StateReason="by hand")
        cloudwatch.put_dashboard(DashboardName="shop", DashboardBody=json.dumps(DASHBOARD))


def check(url: str) -> None:
    """Assert that everything that `fill` left is served."""
    with _client("dynamodb", url) as dynamodb, _client("cloudwatch", url) as cloudwatch:
        points = cloudwatch.get_metric_statistics(**METRIC, **WINDOW, Statistics=["Sum"])
        assert sum(point["Sum"] for point in points["Datapoints"]) == len(KEYS)

        insights = dynamodb.describe_contributor_insights(TableName="orders")
        [rule] = [name for name in insights["ContributorInsightsRuleList"] if "-PKC-" in name]
        report = cloudwatch.get_insight_rule_report(RuleName=rule, Period=3600, **WINDOW)
        assert [each["Keys"] for each in report["Contributors"]] == [["hot"], ["cold"]]

        alarms = cloudwatch.describe_alarms(AlarmTypes=["MetricAlarm", "CompositeAlarm"])
        [alarm], [composite] = alarms["MetricAlarms"], alarms["CompositeAlarms"]
        assert alarm.items() >= {**ALARM, "StateValue": "ALARM"}.items()
        assert composite.items() >= {**COMPOSITE, "StateValue": "ALARM"}.items()
        assert cloudwatch.list_tags_for_resource(ResourceARN=alarm["AlarmArn"])["Tags"] == TAGS
        history = cloudwatch.describe_alarm_history(AlarmName="writes")["AlarmHistoryItems"]
        assert {"ConfigurationUpdate", "StateUpdate"} <= {i["HistoryItemType"] for i in history}

        body = cloudwatch.get_dashboard(DashboardName="shop")["DashboardBody"]
        assert json.loads(body) == DASHBOARD


def set_clock(directory: Path) -> None:
    """Make the stored clock show half an hour after the data was written, whatever today's date is."""
    [folder] = directory.glob("local-*")
    store_clock(folder, WRITTEN_AT.timestamp() + 1800 - time.time())


def _is_served(url: str) -> bool:
    try:
        check(url)
    except AssertionError:
        return False  # the history is written with a delay
    return True


def main() -> None:
    """Run a commit's code, and keep what it stores."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("commit", help="as `git` knows it; the file is named after it")
    commit = parser.parse_args().commit
    target = STORED / "history" / f"{commit}.tar.xz"
    with tempfile.TemporaryDirectory(prefix="quorate-old-") as name:
        source, data = Path(name) / "source", Path(name) / "data"
        check_out(commit, source)
        with running_local("--data-dir", str(data), python=python_of(source)) as local:
            step_s = WRITTEN_AT.timestamp() - time.time()
            Control(local.http, CREDENTIALS["region_name"], None).call(
                "POST", "clock", {"advance": step_s}
            )
            fill(local.http)
            wait_until(lambda: _is_served(local.http), 150, "the history", every_s=1)
        target.parent.mkdir(exist_ok=True)
        pack(data, target, "local-*")
    print(f"{target}: {target.stat().st_size} bytes")


if __name__ == "__main__":
    main()
