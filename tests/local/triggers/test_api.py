"""Lambda's API on a server with the default settings. Texts are those that LocalStack recorded of AWS."""

import json
import random
from collections import defaultdict
from contextlib import closing
from http.client import HTTPConnection

import pytest

from datamodel.api.generate import described
from datamodel.api.lambda_routes import PROTOCOL
from tests.support.triggers import (
    ROLE,
    connect,
    http_function,
    keys_of,
    put,
    refusal,
    url_function,
    zip_function,
)

INVALID = "400 InvalidParameterValueException: "


@pytest.fixture
def url():
    with http_function(lambda _: None) as made:
        yield made


def send(db, method, path, body=b"", **headers):
    with closing(HTTPConnection(db.endpoint.removeprefix("http://"))) as connection:
        connection.request(method, path, body, headers)
        answer = connection.getresponse()
        return answer.status, answer.read()


def test_the_routes_match_lambdas_service_model():
    operations = described("lambda/2015-03-31")["operations"]
    for name, route in PROTOCOL.routes.items():
        assert route.request == "{method} {requestUri}".format(**operations[name]["http"])


def test_the_life_of_a_mapping(db, client, functions, stream, url):
    arn = url_function(functions, url)["FunctionArn"]
    created = functions.create_event_source_mapping(
        FunctionName=f"{arn}:$LATEST",
        EventSourceArn=stream,
        StartingPosition="LATEST",
        FilterCriteria={"Filters": []},
        Tags={"a": "1"},
    )
    assert created.pop("ResponseMetadata")["HTTPStatusCode"] == 202
    uuid, own = created["UUID"], created["EventSourceMappingArn"]
    assert created == {
        "UUID": uuid,
        "EventSourceMappingArn": f"arn:aws:lambda:us-east-1:000000000000:event-source-mapping:{uuid}",
        "EventSourceArn": stream,
        "FunctionArn": f"{arn}:$LATEST",
        "State": "Creating",
        "StateTransitionReason": "User action",
        "LastProcessingResult": "No records processed",
        "LastModified": created["LastModified"],
        "BatchSize": 100,
        "MaximumBatchingWindowInSeconds": 0,
        "ParallelizationFactor": 1,
        "StartingPosition": "LATEST",
        "MaximumRecordAgeInSeconds": -1,
        "MaximumRetryAttempts": -1,
        "BisectBatchOnFunctionError": False,
        "TumblingWindowInSeconds": 0,
        "FunctionResponseTypes": [],
        "DestinationConfig": {"OnFailure": {}},
    }
    db.triggers.wait()
    listed = functions.list_event_source_mappings(FunctionName=arn, EventSourceArn=stream)
    assert listed["EventSourceMappings"] == [created | {"State": "Enabled"}]
    assert not functions.list_event_source_mappings(FunctionName="other")["EventSourceMappings"]
    assert refusal(connect, functions, stream).startswith(
        "409 ResourceConflictException: The event source arn"
    )
    assert functions.update_event_source_mapping(UUID=uuid, BatchSize=5)["State"] == "Updating"
    functions.tag_resource(Resource=own, Tags={"b c": "2", "d": "3"})
    functions.untag_resource(Resource=own, TagKeys=["a", "b c"])
    assert functions.list_tags(Resource=own)["Tags"] == {"d": "3"}
    assert functions.delete_event_source_mapping(UUID=uuid)["State"] == "Deleting"
    assert (
        refusal(functions.get_event_source_mapping, UUID=uuid)
        == "404 ResourceNotFoundException: The resource you requested does not exist."
    )
    assert client.list_tables()["TableNames"] == ["orders"]
    assert refusal(client.scan, TableName="quorate-system-triggers").startswith("400")


def test_wrong_mappings_are_refused(functions, stream, url):
    url_function(functions, url)
    queue = {"Destination": "arn:aws:sqs:us-east-1:000000000000:failures"}
    for members, text in [
        ({"EventSourceArn": None}, "Unrecognized event source."),
        ({"FunctionName": "none", "EventSourceArn": stream + "0"}, "Function does not exist"),
        ({"FunctionName": "function:function:1"}, "Function does not exist"),
        ({"EventSourceArn": stream + "0"}, f"Stream not found: {stream}0"),
        ({"EventSourceArn": queue["Destination"]}, "only DynamoDB streams"),
        ({"StartingPosition": None}, "Value null at 'startingPosition'"),
        (
            {"StartingPosition": "AT_TIMESTAMP"},
            f"Unsupported starting position for arn type: {stream}",
        ),
        ({"StartingPosition": "invalid"}, "enum value set: [LATEST, AT_TIMESTAMP, TRIM_HORIZON]"),
        ({"BatchSize": 10_001}, "less than or equal to 10000"),
        ({"MaximumRecordAgeInSeconds": 5}, "at least 60"),
        (
            {"FilterCriteria": {"Filters": [{"Pattern": '"a"'}]}},
            "Invalid filter pattern definition.",
        ),
        ({"DestinationConfig": {"OnSuccess": queue}}, "Unsupported DestinationConfig parameter"),
        ({"DestinationConfig": {"OnFailure": queue}}, "--trigger-endpoints sqs=URL"),
        ({"DestinationConfig": {"OnFailure": {"Destination": "kafka://topic"}}}, "--kafka-config"),
    ]:
        request = {
            "FunctionName": "function",
            "EventSourceArn": stream,
            "StartingPosition": "LATEST",
        } | members
        found = refusal(
            functions.create_event_source_mapping, **{k: v for k, v in request.items() if v}
        )
        assert found.startswith("400")
        assert text in found
    assert not functions.list_event_source_mappings()["EventSourceMappings"]


def test_a_filter_with_a_dotted_name_matches_as_the_nested_form_does(db, client, stream):
    dotted, nested = [], []
    for keys, pattern in (
        (dotted, {"dynamodb.NewImage.kind.S": ["order"]}),
        (nested, {"dynamodb": {"NewImage": {"kind": {"S": ["order"]}}}}),
    ):
        db.triggers.add(
            "orders",
            lambda event, _, keys=keys: keys.extend(keys_of(event)),
            FilterCriteria={"Filters": [{"Pattern": json.dumps(pattern)}]},
        )
    put(client, "a", kind={"S": "order"})
    put(client, "b", kind={"S": "refund"})
    put(client, "c")
    db.triggers.wait()
    assert dotted == nested == ["a"]


def test_the_life_of_functions(functions, url):
    created = [
        url_function(functions, url, name, Environment={"Variables": {"AB": "c"}}) for name in "abc"
    ]
    pages = functions.get_paginator("list_functions").paginate(PaginationConfig={"PageSize": 2})
    assert list(pages.search("Functions[].FunctionName")) == ["a", "b", "c"]
    assert refusal(url_function, functions, url, "a").startswith("409")
    change = {
        "FunctionName": created[0]["FunctionArn"],
        "RevisionId": created[0]["RevisionId"],
        "Timeout": 9,
    }
    assert functions.update_function_configuration(**change)["Environment"] == {
        "Variables": {"AB": "c"}
    }
    assert refusal(functions.update_function_configuration, **change).startswith("412")
    functions.update_function_code(FunctionName="a", ImageUri=f"{url}/hook")
    assert functions.get_function(FunctionName="a")["Code"]["ImageUri"] == f"{url}/hook"
    functions.put_function_concurrency(FunctionName="a", ReservedConcurrentExecutions=0)
    assert refusal(functions.invoke, FunctionName="a").startswith("429")
    assert functions.invoke(FunctionName="b", InvocationType="DryRun")["StatusCode"] == 204
    assert refusal(functions.invoke, FunctionName="b", Payload="{").startswith(
        "400 InvalidRequestContent"
    )
    assert refusal(functions.get_policy, FunctionName="b").startswith("400 UnknownOperation")
    functions.delete_function(FunctionName="a")
    assert refusal(functions.get_function, FunctionName="a").endswith(
        f"Function not found: {created[0]['FunctionArn']}"
    )


def test_a_kms_key_that_would_protect_nothing_is_refused(functions, stream, url):
    key = {"KMSKeyArn": "arn:aws:kms:us-east-1:000000000000:key/k"}
    assert "does not support KMSKeyArn" in refusal(url_function, functions, url, **key)
    name = url_function(functions, url, KMSKeyArn="")["FunctionName"]
    assert "does not support KMSKeyArn" in refusal(
        functions.create_event_source_mapping,
        FunctionName=name,
        EventSourceArn=stream,
        StartingPosition="LATEST",
        **key,
    )


def test_running_code_and_reaching_other_hosts_must_be_allowed_by_settings(
    client, functions, stream, url
):
    assert "--function-code on" in refusal(zip_function, functions, "")
    assert "--function-hosts app.invalid:80" in refusal(
        url_function, functions, "http://app.invalid/"
    )
    assert "starts no containers" in refusal(url_function, functions, "registry.invalid/app:1")
    remote = "arn:aws:lambda:eu-west-1:111111111111:function:f"
    assert "--trigger-endpoints lambda=" in refusal(url_function, functions, remote)
    assert "reserved keys" in refusal(
        url_function, functions, url, Environment={"Variables": {"AWS_REGION": "a"}}
    )
    kinesis = "arn:aws:kinesis:us-east-1:000000000000:stream/changes"
    assert "kinesis=URL" in refusal(
        client.enable_kinesis_streaming_destination, TableName="orders", StreamArn=kinesis
    )
    assert not functions.list_functions()["Functions"]


@pytest.mark.parametrize(
    "header",
    [{"Origin": "http://page.invalid"}, {"origin": "null"}, {"Sec-Fetch-Site": "cross-site"}],
)
def test_requests_from_foreign_web_pages_are_refused(db, url, header):
    body = json.dumps(
        {"FunctionName": "f", "Role": ROLE, "PackageType": "Image", "Code": {"ImageUri": url}}
    )
    for route in PROTOCOL.routes.values():
        assert (
            send(
                db,
                *route.request.format_map(defaultdict(lambda: "1")).split(),
                body,
                **header,
            )[0]
            == 403
        )
    for target in (
        "Lambda.CreateFunction",
        "DynamoDB_20120810.Lambda.CreateFunction",
        ".CreateFunction",
    ):
        assert (
            send(
                db,
                "POST",
                "/",
                body,
                **{"X-Amz-Target": target, "Content-Type": "application/json"},
            )[0]
            == 400
        )
    assert send(db, "POST", "/2015-03-31/functions", body)[0] == 201


def test_no_request_causes_an_internal_error(db, functions, stream, url):
    model, chance = described("lambda/2015-03-31"), random.Random(1)
    arn = url_function(functions, url)["FunctionArn"]
    names = {"FunctionName": "function", "UUID": connect(functions, stream), "Resource": arn}
    names |= {"Name": "live", "LayerName": "layer", "VersionNumber": 1}
    valid = {
        "FunctionName": "function",
        "Role": ROLE,
        "Code": {},
        "Content": {},
        "Name": "live",
        "FunctionVersion": "$LATEST",
        "EventSourceArn": stream,
        "StartingPosition": "LATEST",
    }

    def value(name):
        shape = model["shapes"][name]
        if chance.random() < 0.2 or shape["type"] not in ("structure", "list", "map"):
            return chance.choice(
                (None, "", "a", "é\0", 1, -1, 1e30, True, [], {}, *shape.get("enum", ())[:3])
            )
        if shape["type"] == "structure":
            members = chance.sample(
                list(shape["members"].items()), min(len(shape["members"]), chance.choice((1, 2)))
            )
            return {member: value(inner["shape"]) for member, inner in members}
        return (
            [value(shape["member"]["shape"])]
            if "member" in shape
            else {"key": value(shape["value"]["shape"])}
        )

    for operation, route in PROTOCOL.routes.items():
        for _ in range(
            0
            if operation.startswith("Delete")
            else 150
            if operation.startswith(("Create", "Update"))
            else 10
        ):
            members = value(model["operations"][operation]["input"]["shape"])
            body = json.dumps(valid | members if isinstance(members, dict) else members)
            assert send(db, *route.request.format(**names).split(), body)[0] < 500, (
                operation,
                body,
            )
