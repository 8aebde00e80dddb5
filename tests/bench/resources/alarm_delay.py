"""How long an alarm takes to ring and to end, on a real cluster with real traffic. It takes about six minutes.

    python -m tests.bench.resources.alarm_delay

The cause is a refused conditional put in the first second of a minute, which is the worst moment. The receiver
refuses the first attempt of the last notification, and the acting admin is killed while the alarms ring.
"""

import argparse
import json
import queue
import sys
import tempfile
import threading
import time
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import boto3

from tests.cluster.harness import CREDENTIALS, running_cluster
from tests.conformance.tables import create_request

RING_S_MAX = 90
TIMEOUT_S = 300
TOPIC = "arn:aws:sns:us-east-1:000000000000:ops"
METRIC = {
    "Namespace": "AWS/DynamoDB",
    "MetricName": "ConditionalCheckFailedRequests",
    "Dimensions": [{"Name": "TableName", "Value": "orders"}],
}
ALARMS = {
    "plain": METRIC | {"Statistic": "Sum", "Period": 60, "TreatMissingData": "notBreaching"},
    "filled": {
        "Metrics": [
            {
                "Id": "m",
                "MetricStat": {"Metric": METRIC, "Period": 60, "Stat": "Sum"},
                "ReturnData": False,
            },
            {"Id": "e", "Expression": "FILL(m, 0)"},
        ]
    },
}
arrivals = queue.Queue()


class Hook(BaseHTTPRequestHandler):
    def do_POST(self):
        message = json.loads(
            json.loads(self.rfile.read(int(self.headers["content-length"])))["Message"]
        )
        change = message["AlarmName"], message["OldStateValue"], message["NewStateValue"]
        is_refused = (
            change == ("plain", "ALARM", "OK") and self.headers["x-quorate-repeat"] == "false"
        )
        self.send_response(503 if is_refused else 204)
        self.end_headers()
        if not is_refused and "ALARM" in change:
            arrivals.put((time.time(), change[0], change[2], self.headers["x-quorate-attempt"]))

    def log_message(self, *_):
        pass


def wait_for_all(state, cause_s):
    """The seconds after the cause at which each alarm's state has arrived."""
    seconds = {}
    while seconds.keys() != ALARMS.keys():
        at_s, name, value, attempt = arrivals.get(timeout=TIMEOUT_S)
        print(
            f"{name}: {value} {at_s - cause_s:.1f} s after the cause, attempt {attempt}", flush=True
        )
        if value == state:
            seconds.setdefault(name, at_s - cause_s)
        else:
            assert attempt != "1", "it rang twice"
    return seconds


def measure(cluster):
    client = cluster.client()
    watch = boto3.client("cloudwatch", endpoint_url=cluster.http, **CREDENTIALS)
    client.create_table(**create_request("orders", "S"))
    client.get_waiter("table_exists").wait(TableName="orders", WaiterConfig={"Delay": 1})
    for name, members in ALARMS.items():
        watch.put_metric_alarm(
            AlarmName=name,
            **members,
            EvaluationPeriods=1,
            Threshold=0,
            ComparisonOperator="GreaterThanThreshold",
            AlarmActions=[TOPIC],
            OKActions=[TOPIC],
        )
    put = {"TableName": "orders", "Item": {"pk": {"S": "a"}}}
    client.put_item(**put)
    time.sleep(60.2 - time.time() % 60)
    cause_s = time.time()
    with suppress(client.exceptions.ConditionalCheckFailedException):
        client.put_item(**put, ConditionExpression="attribute_not_exists(pk)")
    rang = wait_for_all("ALARM", cause_s)
    cluster.kill(cluster.processes("admin")[0]["name"])
    wait_for_all("OK", cause_s)
    time.sleep(1)
    for item in watch.describe_alarm_history(ScanBy="TimestampAscending")["AlarmHistoryItems"]:
        print(
            f"{item['Timestamp'].timestamp() - cause_s:7.1f} s  {item['AlarmName']}: {item['HistorySummary']}"
        )
    return max(rang.values())


def main():
    with (
        ThreadingHTTPServer(("127.0.0.1", 0), Hook) as server,
        tempfile.TemporaryDirectory() as folder,
    ):
        threading.Thread(target=server.serve_forever, daemon=True).start()
        topics = f"ops=http://127.0.0.1:{server.server_port}/"
        with running_cluster(Path(folder), "--alarm-topics", topics) as cluster:
            slowest_s = measure(cluster)
        server.shutdown()
    if slowest_s > RING_S_MAX:
        sys.exit(f"an alarm took more than {RING_S_MAX} s to ring")


if __name__ == "__main__":
    argparse.ArgumentParser(description=__doc__).parse_args()
    main()
