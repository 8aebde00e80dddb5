"""Known traffic through three real routers, one of them killed, and exactly its sums in CloudWatch."""

import time
from collections import Counter

import boto3
import pytest

from tests.cluster.harness import http_get, running_cluster
from tests.cluster.workload import Answer, WireClient
from tests.conformance.tables import create_request
from tests.local.database import STREAM
from tests.support.waiting import wait_until

ROUNDS = 30


def client(cluster, service):
    return boto3.client(
        service,
        endpoint_url=cluster.http,
        region_name="us-east-1",
        aws_access_key_id="any",
        aws_secret_access_key="any",
    )


def traffic(cluster, known: Counter, prefix: str) -> None:
    """Each round has a connection of its own, and so whichever router takes it."""
    for number in range(ROUNDS):
        db, key = WireClient(cluster.http, timeout_s=30), {"pk": {"S": f"{prefix}{number}"}}
        item = key | {"text": {"S": "x" * 2500}, "until": {"N": str(int(time.time()) + 3600)}}
        db.call("PutItem", TableName="items", Item=item)
        db.call("GetItem", TableName="items", Key=key, ConsistentRead=True)
        with pytest.raises(Answer):
            db.call(
                "PutItem",
                TableName="items",
                Item=key,
                ConditionExpression="attribute_not_exists(pk)",
            )
        with pytest.raises(Answer):
            db.call("GetItem", TableName="nowhere", Key=key)
        db.call(
            "PutItem",
            TableName="items",
            Item={"pk": {"S": f"old{prefix}{number}"}, "until": {"N": str(int(time.time()) - 1)}},
        )
        try:
            db.call("PutItem", TableName="narrow", Item=key | {"text": {"S": "x" * 300_000}})
        except Answer:
            known["ThrottledRequests"] += 1
            known["WriteThrottleEvents"] += 1
        known.update(
            ConsumedWriteCapacityUnits=3 + 3 + 1, ConsumedReadCapacityUnits=1, UserErrors=1
        )
        known.update(
            ConditionalCheckFailedRequests=1,
            SuccessfulRequestLatency=2,
            TimeToLiveDeletedItemCount=1,
        )
        db.close()


def read_stream(cluster, arn: str, known: Counter) -> None:
    streams = client(cluster, "dynamodbstreams")
    for shard in streams.describe_stream(StreamArn=arn)["StreamDescription"]["Shards"]:
        iterator = streams.get_shard_iterator(
            StreamArn=arn, ShardId=shard["ShardId"], ShardIteratorType="TRIM_HORIZON"
        )
        records = streams.get_records(ShardIterator=iterator["ShardIterator"])["Records"]
        known["ReturnedRecordsCount"] += len(records)


def measured(cluster, label: str) -> dict[str, float]:
    items = {"TableName": "items"}
    dimensions = {
        "ConsumedWriteCapacityUnits": items,
        "ConsumedReadCapacityUnits": items,
        "ConditionalCheckFailedRequests": items,
        "TimeToLiveDeletedItemCount": items,
        "SuccessfulRequestLatency": items | {"Operation": "PutItem"},
        "ReturnedRecordsCount": items | {"Operation": "GetRecords", "StreamLabel": label},
        "ThrottledRequests": {"TableName": "narrow", "Operation": "PutItem"},
        "WriteThrottleEvents": {"TableName": "narrow"},
        "UserErrors": {},
    }
    queries = [
        {
            "Id": name.lower(),
            "MetricStat": {
                "Metric": {
                    "Namespace": "AWS/DynamoDB",
                    "MetricName": name,
                    "Dimensions": [{"Name": n, "Value": v} for n, v in named.items()],
                },
                "Period": 60,
                "Stat": "SampleCount" if name.endswith("Latency") else "Sum",
            },
        }
        for name, named in dimensions.items()
    ]
    answer = client(cluster, "cloudwatch").get_metric_data(
        MetricDataQueries=queries, StartTime=time.time() - 3600, EndTime=time.time() + 120
    )
    return {
        name: sum(each["Values"])
        for name, each in zip(dimensions, answer["MetricDataResults"], strict=True)
    }


def served_by_each(cluster) -> list[int]:
    return [
        sum(
            int(float(line.rpartition(" ")[2]))
            for line in http_get(process["metrics"])[1].splitlines()
            if line.startswith("quorate_router_requests_total") and '"PutItem"' in line
        )
        for process in cluster.processes("router")
    ]


@pytest.mark.timeout(600)
def test_the_sums_are_exact_over_a_killed_router_a_killed_leader_and_a_restart(tmp_path):
    flags = ("--routers", "3", "--no-restart", "--throughput", "enforce", "--history-days", "15")
    with running_cluster(tmp_path / "data", *flags) as cluster:
        db, known = cluster.client(), Counter()
        made = db.create_table(**create_request("items", "S", **STREAM))["TableDescription"]
        units = {"ReadCapacityUnits": 1, "WriteCapacityUnits": 1}
        db.create_table(
            **create_request("narrow", "S", BillingMode="PROVISIONED", ProvisionedThroughput=units)
        )
        for name in ("items", "narrow"):
            db.get_waiter("table_exists").wait(TableName=name, WaiterConfig={"Delay": 1})
        db.update_time_to_live(
            TableName="items", TimeToLiveSpecification={"Enabled": True, "AttributeName": "until"}
        )

        def is_exact(what: str) -> None:
            try:
                wait_until(
                    lambda: measured(cluster, made["LatestStreamLabel"]) == known, 60, what, 1.0
                )
            finally:
                print(what, measured(cluster, made["LatestStreamLabel"]), dict(known), sep="\n  ")

        traffic(cluster, known, "a")
        read_stream(cluster, made["LatestStreamArn"], known)
        assert min(served_by_each(cluster)) > 0
        assert known["ThrottledRequests"] > 0
        is_exact("three routers")
        cluster.kill(cluster.processes("router")[0]["name"])
        cluster.kill(cluster.leader_of(0))
        wait_until(lambda: cluster.leader_of(0), 30, "another leader")
        traffic(cluster, known, "b")
        is_exact("a router and a leader killed")
        cluster.stop()
        cluster.start()
        is_exact("after a restart")
