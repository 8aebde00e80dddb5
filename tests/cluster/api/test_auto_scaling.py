"""Application Auto Scaling on a real cluster, by the calls that the AWS CLI's tutorial and Terraform make."""

import time
from datetime import UTC, datetime, timedelta
from typing import Any

import boto3
import pytest
from botocore.config import Config

from tests.cluster.harness import LocalCluster
from tests.support.waiting import wait_until

TIMEOUT_S = 20.0


@pytest.fixture
def scaling(cluster: LocalCluster):
    """boto3's client for it, with nothing but another endpoint."""
    return boto3.client(
        "application-autoscaling",
        endpoint_url=cluster.http,
        region_name="us-east-1",
        aws_access_key_id="any",
        aws_secret_access_key="any",
        config=Config(retries={"total_max_attempts": 1}),
    )


@pytest.fixture
def table(client):
    """The name of a provisioned table of 5 and 5 units, with an index of 2 and 2."""
    name = f"scaled-{time.time_ns()}"
    client.create_table(
        TableName=name,
        AttributeDefinitions=[
            {"AttributeName": "pk", "AttributeType": "S"},
            {"AttributeName": "day", "AttributeType": "S"},
        ],
        KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
        ProvisionedThroughput={"ReadCapacityUnits": 5, "WriteCapacityUnits": 5},
        GlobalSecondaryIndexes=[
            {
                "IndexName": "by-day",
                "KeySchema": [{"AttributeName": "day", "KeyType": "HASH"}],
                "Projection": {"ProjectionType": "KEYS_ONLY"},
                "ProvisionedThroughput": {"ReadCapacityUnits": 2, "WriteCapacityUnits": 2},
            }
        ],
    )
    client.get_waiter("table_exists").wait(TableName=name, WaiterConfig={"Delay": 1})
    yield name
    client.delete_table(TableName=name)


def target(table: str, side: str = "Read") -> dict[str, Any]:
    return {
        "ServiceNamespace": "dynamodb",
        "ResourceId": f"table/{table}",
        "ScalableDimension": f"dynamodb:table:{side}CapacityUnits",
    }


def tracking(side: str = "Read", value: float = 50.0) -> dict[str, Any]:
    metric = {"PredefinedMetricType": f"DynamoDB{side}CapacityUtilization"}
    return {"PredefinedMetricSpecification": metric, "TargetValue": value}


def units(client, table: str) -> tuple[int, int]:
    shown = client.describe_table(TableName=table)["Table"]["ProvisionedThroughput"]
    return shown["ReadCapacityUnits"], shown["WriteCapacityUnits"]


def test_the_tutorial_of_the_developer_guide(client, scaling, table) -> None:
    """AutoScaling.CLI: register, describe, put a policy, look at it and at what was done, take all away."""
    write = target(table, "Write")
    scaling.register_scalable_target(**write, MinCapacity=8, MaxCapacity=10)
    (shown,) = scaling.describe_scalable_targets(
        ServiceNamespace="dynamodb", ResourceIds=[f"table/{table}"]
    )["ScalableTargets"]
    assert (shown["MinCapacity"], shown["MaxCapacity"]) == (8, 10)
    put = scaling.put_scaling_policy(
        **write,
        PolicyName="MyScalingPolicy",
        PolicyType="TargetTrackingScaling",
        TargetTrackingScalingPolicyConfiguration=tracking("Write")
        | {"ScaleOutCooldown": 60, "ScaleInCooldown": 60},
    )
    (policy,) = scaling.describe_scaling_policies(
        ServiceNamespace="dynamodb", ResourceId=f"table/{table}", PolicyNames=["MyScalingPolicy"]
    )["ScalingPolicies"]
    assert (policy["PolicyARN"], policy["Alarms"]) == (put["PolicyARN"], put["Alarms"])
    wait_until(lambda: units(client, table) == (5, 8), TIMEOUT_S)
    (activity,) = scaling.describe_scaling_activities(
        ServiceNamespace="dynamodb", ResourceId=f"table/{table}"
    )["ScalingActivities"]
    assert activity["Cause"] == "minimum capacity was set to 8"
    assert activity["StatusCode"] == "Successful"
    scaling.delete_scaling_policy(**write, PolicyName="MyScalingPolicy")
    scaling.deregister_scalable_target(**write)
    with pytest.raises(scaling.exceptions.ObjectNotFoundException):
        scaling.deregister_scalable_target(**write)


def test_what_terraform_asks(scaling, table) -> None:
    """aws_appautoscaling_target, _policy and _scheduled_action: create, read back, change, destroy."""
    of_index = {
        "ServiceNamespace": "dynamodb",
        "ResourceId": f"table/{table}/index/by-day",
        "ScalableDimension": "dynamodb:index:ReadCapacityUnits",
    }
    arn = scaling.register_scalable_target(
        **of_index, MinCapacity=1, MaxCapacity=9, Tags={"team": "a"}
    )["ScalableTargetARN"]

    def read_target() -> dict[str, Any]:
        pages = scaling.get_paginator("describe_scalable_targets").paginate(
            ServiceNamespace="dynamodb",
            ResourceIds=[of_index["ResourceId"]],
            ScalableDimension=of_index["ScalableDimension"],
        )
        (found,) = [each for page in pages for each in page["ScalableTargets"]]
        return found

    assert read_target()["ScalableTargetARN"] == arn
    assert scaling.list_tags_for_resource(ResourceARN=arn)["Tags"] == {"team": "a"}
    scaling.put_scaling_policy(
        **of_index,
        PolicyName="p",
        PolicyType="TargetTrackingScaling",
        TargetTrackingScalingPolicyConfiguration=tracking(),
    )
    pages = scaling.get_paginator("describe_scaling_policies").paginate(
        ServiceNamespace="dynamodb",
        ResourceId=of_index["ResourceId"],
        ScalableDimension=of_index["ScalableDimension"],
        PolicyNames=["p"],
    )
    (policy,) = [each for page in pages for each in page["ScalingPolicies"]]
    assert policy["TargetTrackingScalingPolicyConfiguration"] == tracking()
    scaling.put_scheduled_action(
        **of_index,
        ScheduledActionName="nightly",
        Schedule="cron(0 3 * * ? *)",
        Timezone="Europe/Berlin",
        ScalableTargetAction={"MinCapacity": 1, "MaxCapacity": 2},
    )
    (action,) = scaling.describe_scheduled_actions(
        ServiceNamespace="dynamodb",
        ResourceId=of_index["ResourceId"],
        ScheduledActionNames=["nightly"],
    )["ScheduledActions"]
    assert action["Timezone"] == "Europe/Berlin"
    # A change: bounds, then tags by their own calls.
    assert scaling.register_scalable_target(**of_index, MaxCapacity=7)["ScalableTargetARN"] == arn
    assert (read_target()["MinCapacity"], read_target()["MaxCapacity"]) == (1, 7)
    scaling.untag_resource(ResourceARN=arn, TagKeys=["team"])
    scaling.tag_resource(ResourceARN=arn, Tags={"team": "b"})
    assert scaling.list_tags_for_resource(ResourceARN=arn)["Tags"] == {"team": "b"}
    # Destroyed in the order of their dependencies.
    scaling.delete_scheduled_action(**of_index, ScheduledActionName="nightly")
    scaling.delete_scaling_policy(**of_index, PolicyName="p")
    scaling.deregister_scalable_target(**of_index)


def test_a_scheduled_action_has_its_time(client, scaling, table) -> None:
    read = target(table)
    scaling.register_scalable_target(**read, MinCapacity=1, MaxCapacity=100)
    at = datetime.now(UTC) + timedelta(seconds=2)
    scaling.put_scheduled_action(
        **read,
        ScheduledActionName="soon",
        Schedule=f"at({at:%Y-%m-%dT%H:%M:%S})",
        ScalableTargetAction={"MinCapacity": 20},
    )
    wait_until(lambda: units(client, table) == (20, 5), TIMEOUT_S)
    told = scaling.describe_scaling_activities(
        ServiceNamespace="dynamodb", ResourceId=read["ResourceId"]
    )["ScalingActivities"]
    assert [each["Cause"] for each in told] == [
        "minimum capacity was set to 20",
        "scheduled action name soon was triggered",
    ]
    scaling.deregister_scalable_target(**read)
