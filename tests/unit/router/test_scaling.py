"""Application Auto Scaling through a router's dispatcher, over a catalog in memory."""

import asyncio

import pytest

from datamodel.api.generate import SCALING_MODEL_PATH, model_text, scaling_source
from router.services.scaling.operations import HANDLERS
from router.transports.recognition import operation_of, target_of
from services.scaling.requests import OPERATIONS, REQUEST_TYPES
from tests.unit.router.table_operations_harness import CREATE, run

ON_DEMAND = CREATE
PROVISIONED = {key: value for key, value in CREATE.items() if key != "BillingMode"} | {
    "ProvisionedThroughput": {"ReadCapacityUnits": 5, "WriteCapacityUnits": 5}
}
READ = {
    "ServiceNamespace": "dynamodb",
    "ResourceId": "table/orders",
    "ScalableDimension": "dynamodb:table:ReadCapacityUnits",
}
WRITE = READ | {"ScalableDimension": "dynamodb:table:WriteCapacityUnits"}


async def ask(router, operation, **members):
    status, body = await router.call(f"AutoScaling.{operation}", **members)
    assert status == 200, body
    return body


async def refused(router, operation, **members):
    status, body = await router.call(f"AutoScaling.{operation}", **members)
    assert status in (400, 500), body
    return body["__type"], body.get("Message", "")


def tracking(value=70.0, side="Read", **more):
    metric = {"PredefinedMetricType": f"DynamoDB{side}CapacityUtilization"}
    return {
        "PolicyType": "TargetTrackingScaling",
        "TargetTrackingScalingPolicyConfiguration": {
            "TargetValue": value,
            "PredefinedMetricSpecification": metric,
            **more,
        },
    }


def with_table(scenario):
    async def wrapped(router):
        await router.ok("CreateTable", TableName="orders", **PROVISIONED)
        await scenario(router)

    run(wrapped)


def test_the_model_is_what_its_generator_makes():
    assert SCALING_MODEL_PATH.read_text(encoding="utf-8") == model_text(scaling_source())


def test_every_operation_but_one_is_there():
    assert OPERATIONS - set(HANDLERS) == {"GetPredictiveScalingForecast"}
    assert set(HANDLERS) == set(REQUEST_TYPES)


def test_names_of_operations():
    target = "AnyScaleFrontendService.TagResource"
    assert operation_of(target.encode()) == "AutoScaling.TagResource"
    assert target_of("AutoScaling.TagResource") == target
    assert operation_of(b"DynamoDB_20120810.AutoScaling.TagResource") != "AutoScaling.TagResource"


def test_pages_of_each_list():
    async def scenario(router):
        names = [f"orders-{number:02}" for number in range(12)]
        for name in names:
            await router.ok("CreateTable", TableName=name, **PROVISIONED)
            of = READ | {"ResourceId": f"table/{name}"}
            await ask(router, "RegisterScalableTarget", **of, MinCapacity=1, MaxCapacity=9)
            await ask(router, "PutScalingPolicy", **of, PolicyName=name, **tracking())
        everything = {"ServiceNamespace": "dynamodb"}
        found = []
        token = {}
        while True:
            page = await ask(router, "DescribeScalableTargets", **everything, MaxResults=5, **token)
            found += [each["ResourceId"] for each in page["ScalableTargets"]]
            if "NextToken" not in page:
                break
            token = {"NextToken": page["NextToken"]}
        assert found == [f"table/{name}" for name in names]
        policies = await ask(router, "DescribeScalingPolicies", **everything)
        assert len(policies["ScalingPolicies"]) == 10
        # A token leads on in the list that it is of.
        code, _ = await refused(
            router, "DescribeScalableTargets", **everything, NextToken=policies["NextToken"]
        )
        assert code == "InvalidNextTokenException"
        rest = await ask(
            router, "DescribeScalingPolicies", **everything, NextToken=policies["NextToken"]
        )
        assert [each["PolicyName"] for each in rest["ScalingPolicies"]] == names[10:]
        assert "NextToken" not in rest

    with_table(scenario)


def test_many_at_a_time_lose_nothing():
    async def scenario(router):
        await ask(router, "RegisterScalableTarget", **READ, MinCapacity=1, MaxCapacity=9)
        puts = [
            ask(
                router,
                "PutScheduledAction",
                **READ,
                ScheduledActionName=f"a{number}",
                Schedule="rate(1 day)",
                ScalableTargetAction={"MinCapacity": 1},
            )
            for number in range(20)
        ]
        await asyncio.gather(*puts)
        listed = await ask(router, "DescribeScheduledActions", ServiceNamespace="dynamodb")
        assert len(listed["ScheduledActions"]) == 20

    with_table(scenario)


def test_numbers_beyond_all_measure():
    async def scenario(router):
        await ask(router, "RegisterScalableTarget", **READ, MinCapacity=1, MaxCapacity=10**400)
        await ask(
            router,
            "PutScheduledAction",
            **READ,
            ScheduledActionName="a",
            Schedule="rate(1 day)",
            StartTime=-(10**400),
            EndTime=10**400,
        )
        listed = await ask(router, "DescribeScheduledActions", ServiceNamespace="dynamodb")
        (action,) = listed["ScheduledActions"]
        assert (action["StartTime"], action["EndTime"]) == (0, 253_402_300_799)

    with_table(scenario)


def test_a_catalog_that_is_away_is_a_failure_of_the_service():
    async def scenario(router):
        router.cluster.is_away = True
        code, _ = await refused(
            router, "RegisterScalableTarget", **READ, MinCapacity=1, MaxCapacity=9
        )
        assert code == "InternalServiceException"

    with_table(scenario)


@pytest.mark.parametrize(
    "body", [b"", b"[]", b"{", b'{"ServiceNamespace": 1}', b"\xff", b"[" * 5000]
)
def test_hostile_bodies(body):
    async def scenario(router):
        from router.context import RequestContext

        for operation in (*HANDLERS, "Nothing", ""):
            future = asyncio.get_running_loop().create_future()
            router.dispatcher.dispatch(
                f"AutoScaling.{operation}",
                body,
                RequestContext(b"R" * 52),
                lambda status, _, future=future: future.set_result(status),
            )
            assert await future == 400

    run(scenario)
