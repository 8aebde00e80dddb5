"""Versions and aliases of functions. Texts are those that LocalStack recorded of AWS."""

import json
from collections import Counter
from contextlib import ExitStack
from datetime import UTC, datetime
from random import Random

import pytest

from catalog.triggers.rows import Code, FunctionRow
from quorate.testing import ServerError
from services.triggers.versions import Share, chosen
from tests.support.triggers import (
    ROLE,
    connect,
    http_function,
    invoke,
    keys_of,
    put,
    refusal,
    url_function,
    zip_function,
    zipped,
)

ARN = "arn:aws:lambda:us-east-1:000000000000:function:orders"
F = {"FunctionName": "orders"}
INVALID = "400 InvalidParameterValueException: "
NOT_FOUND = "404 ResourceNotFoundException: "
TELLS = """
import os
def handler(event, context):
    return [{!r}, os.environ["AWS_LAMBDA_FUNCTION_VERSION"], context.function_version, context.invoked_function_arn]
"""


@pytest.fixture(scope="module")
def flags():
    return ("--function-code=on",)


@pytest.fixture
def calls(functions):
    """The function `orders` with the versions 1 and 2 and a newer `$LATEST`; gives the keys that each has got."""
    got = {"1": [], "2": [], "$LATEST": []}

    def recorder(keys):
        return lambda event: keys.extend(keys_of(event or {"Records": []}))

    with ExitStack() as stack:
        one, two, latest = (stack.enter_context(http_function(recorder(k))) for k in got.values())
        url_function(functions, one, "orders", Publish=True)
        functions.update_function_code(**F, ImageUri=two, Publish=True)
        functions.update_function_code(**F, ImageUri=latest)
        yield got


def versions(functions, name="orders"):
    pages = functions.get_paginator("list_versions_by_function")
    found = pages.paginate(FunctionName=name, PaginationConfig={"PageSize": 2})
    return list(found.search("Versions[].Version"))


def test_a_version_keeps_its_code_and_knows_how_it_was_called(functions):
    created = zip_function(functions, TELLS.format("old"), "orders", Publish=True)
    assert (created["Version"], created["FunctionArn"]) == ("1", ARN)
    functions.update_function_code(**F, ZipFile=zipped({"index.py": TELLS.format("new")}))
    functions.create_alias(**F, Name="live", FunctionVersion="1")
    assert invoke(functions, name="orders") == (False, ["new", "$LATEST", "$LATEST", ARN])
    assert invoke(functions, name=f"{ARN}:1") == (False, ["old", "1", "1", f"{ARN}:1"])
    answer = functions.invoke(**F, Qualifier="live")
    assert answer["ExecutedVersion"] == "1"
    assert json.load(answer["Payload"]) == ["old", "1", "1", f"{ARN}:live"]


def test_serverless_publishes_the_code_that_it_has_uploaded(functions):
    """Its default, `versionFunctions`, makes an AWS::Lambda::Version with the digest of the zip file."""
    digest = zip_function(functions, "", "orders")["CodeSha256"]
    assert refusal(functions.publish_version, **F, CodeSha256="other") == (
        f"{INVALID}CodeSHA256 (other) is different from current CodeSHA256 in $LATEST ({digest}). "
        "Please try again with the CodeSHA256 in $LATEST."
    )
    version = functions.publish_version(**F, CodeSha256=digest, Description="first")
    assert version["ResponseMetadata"]["HTTPStatusCode"] == 201
    assert (version["Version"], version["FunctionArn"]) == ("1", f"{ARN}:1")
    assert (version["CodeSha256"], version["Description"]) == (digest, "first")
    assert functions.get_function_configuration(**F)["Description"] == ""
    assert functions.publish_version(**F, Description="the same")["Version"] == "1"
    assert versions(functions) == ["$LATEST", "1"]


def test_each_change_can_be_published_and_no_number_is_used_twice(functions, calls):
    assert refusal(functions.publish_version, **F, RevisionId="old").startswith("412")
    for number in range(3, 12):
        functions.update_function_configuration(**F, Description=f"number {number}")
        assert functions.publish_version(**F)["Version"] == str(number)
    assert versions(functions) == ["$LATEST", *map(str, range(1, 12))]
    shown = functions.get_function(**F, Qualifier="4")["Configuration"]
    assert (shown["Description"], shown["FunctionArn"]) == ("number 4", f"{ARN}:4")
    functions.delete_function(**F, Qualifier="11")
    uri = functions.get_function(**F)["Code"]["ImageUri"]
    assert functions.update_function_code(**F, ImageUri=uri, Publish=True, DryRun=True)
    updated = functions.update_function_code(**F, ImageUri=uri, Publish=True)
    assert updated["FunctionArn"] == f"{ARN}:12"
    functions.create_alias(**F, Name="live", FunctionVersion="12")

    functions.delete_function(**F)
    assert url_function(functions, uri, "orders", Publish=True)["Version"] == "13"
    listed = functions.list_functions(FunctionVersion="ALL")["Functions"]
    assert [each["FunctionArn"] for each in listed] == [f"{ARN}:$LATEST", f"{ARN}:13"]
    assert functions.list_aliases(**F)["Aliases"] == []


def test_the_life_of_an_alias(functions, calls):
    routing = {"AdditionalVersionWeights": {"2": 0.25}}
    created = functions.create_alias(**F, Name="live", FunctionVersion="1", RoutingConfig=routing)
    del created["ResponseMetadata"]
    assert created == {
        "AliasArn": f"{ARN}:live",
        "Name": "live",
        "FunctionVersion": "1",
        "Description": "",
        "RoutingConfig": routing,
        "RevisionId": created["RevisionId"],
    }
    functions.create_alias(**F, Name="next", FunctionVersion="$LATEST")
    assert functions.list_aliases(**F, FunctionVersion="1")["Aliases"] == [created]
    shown = functions.get_function_configuration(FunctionName="orders:live")
    assert (shown["Version"], shown["FunctionArn"]) == ("1", f"{ARN}:live")
    assert refusal(functions.delete_function, **F, Qualifier="2") == (
        "409 ResourceConflictException: "
        "Unable to delete version because the following aliases reference it: [live]"
    )
    change = F | {"Name": "live", "RevisionId": created["RevisionId"]}
    assert functions.update_alias(**change, Description="d")["RoutingConfig"] == routing
    assert refusal(functions.update_alias, **change).startswith("412")
    functions.update_alias(**F, Name="live", FunctionVersion="2", RoutingConfig={})
    assert "RoutingConfig" not in functions.get_alias(**F, Name="live")
    assert functions.invoke(**F, Qualifier="live")["ExecutedVersion"] == "2"
    for _ in range(2):
        functions.delete_alias(**F, Name="live")
        functions.delete_function(**F, Qualifier="2")
    assert versions(functions) == ["$LATEST", "1"]


def test_wrong_qualifiers_are_refused(functions, calls, stream):
    functions.create_alias(**F, Name="live", FunctionVersion="1")
    functions.update_function_configuration(**F, Role=f"{ROLE}-2")
    functions.publish_version(**F)

    def alias(version="1", name="new", **weights):
        routing = {"AdditionalVersionWeights": weights}
        return refusal(
            functions.create_alias, **F, Name=name, FunctionVersion=version, RoutingConfig=routing
        )

    for found, wanted in (
        (refusal(functions.invoke, **F, Qualifier="9"), f"{NOT_FOUND}Function not found: {ARN}:9"),
        (refusal(functions.get_function, FunctionName="orders:no"), f"not found: {ARN}:no"),
        (refusal(functions.invoke, FunctionName="orders:1", Qualifier="2"), "derived qualifier"),
        (refusal(functions.get_alias, **F, Name="no"), f"Cannot find alias arn: {ARN}:no"),
        (refusal(functions.update_alias, **F, Name="no"), f"Alias not found: {ARN}:no"),
        (refusal(functions.delete_function, **F, Qualifier="$LATEST"), "cannot be deleted"),
        (refusal(functions.delete_function, **F, Qualifier="live"), "Deletion of aliases"),
        (refusal(functions.list_tags, Resource=f"{ARN}:1"), "Tags on function aliases"),
        (refusal(functions.update_function_configuration, FunctionName="orders:1"), INVALID),
        (refusal(url_function, functions, "http://localhost/", "other:1"), INVALID),
        (refusal(connect, functions, stream, "orders:no"), f"{INVALID}Function does not exist"),
        (alias(name="live"), f"409 ResourceConflictException: Alias already exists: {ARN}:live"),
        (alias(name="7"), "400 ValidationException"),
        (alias("9"), f"{NOT_FOUND}Function not found: {ARN}:9"),
        (alias(**{"9": 0.5}), f"{NOT_FOUND}Function not found: {ARN}:9"),
        (alias(**{"1": 0.5}), "already included in routing configuration"),
        (alias(**{"2": 1.5}), "400 ValidationException"),
        (alias(**{"2": 0.1, "3": 0.1}), "cannot be greater than 1"),
        (alias("$LATEST", **{"2": 0.5}), "$LATEST is not supported"),
        (alias(**{"3": 0.5}), "the same execution role"),
    ):
        assert wanted in found
    assert [each["Name"] for each in functions.list_aliases(**F)["Aliases"]] == ["live"]


def test_a_mapping_follows_its_alias_and_waits_without_it(
    db, client, functions, calls, stream, client_of
):
    def write(key):
        put(client, key)
        db.triggers.wait()

    functions.create_alias(**F, Name="live", FunctionVersion="1")
    uuid = connect(functions, stream, f"{ARN}:live")
    connect(functions, stream, "orders")
    assert refusal(connect, functions, stream, "orders:live").startswith("409")
    (listed,) = functions.list_event_source_mappings(FunctionName="orders:live")[
        "EventSourceMappings"
    ]
    assert (listed["UUID"], listed["FunctionArn"]) == (uuid, f"{ARN}:live")
    write("a")
    functions.update_alias(**F, Name="live", RoutingConfig={"AdditionalVersionWeights": {"2": 1}})
    write("b")
    functions.delete_alias(**F, Name="live")
    with pytest.raises(ServerError, match=f"Function not found: {ARN}:live"):
        write("c")
    functions.update_event_source_mapping(UUID=uuid, FunctionName="orders:1")
    db.triggers.wait()
    assert calls == {"1": ["a", "c"], "2": ["b"], "$LATEST": ["a", "b", "c"]}

    def invocations(**dimensions):
        points = client_of("cloudwatch").get_metric_statistics(
            Namespace="AWS/Lambda",
            MetricName="Invocations",
            Dimensions=[{"Name": name, "Value": text} for name, text in (F | dimensions).items()],
            StartTime=datetime.fromtimestamp(db.clock.now() - 600, UTC),
            EndTime=datetime.fromtimestamp(db.clock.now() + 600, UTC),
            Period=60,
            Statistics=["Sum"],
        )["Datapoints"]
        return sum(each["Sum"] for each in points)

    live = {"Resource": "orders:live"}
    assert [invocations(), invocations(**live), invocations(**live, ExecutedVersion="2")] == [
        6,
        2,
        1,
    ]


def test_an_alias_divides_its_calls_by_weight():
    one, two = (FunctionRow("f", {}, Code(""), "", 0, version_name=each) for each in "12")
    shares, random_bytes = [Share(one, 0.9), Share(two, 0.1)], Random(1).randbytes
    counts = Counter(chosen(shares, random_bytes).version_name for _ in range(2000))
    assert 160 < counts["2"] < 240


def test_a_failure_report_names_the_version_that_has_failed(db, client, functions, stream, buckets):
    with http_function(lambda _: (500, b"")) as url:
        url_function(functions, url, "orders", Publish=True)
        functions.create_alias(**F, Name="live", FunctionVersion="1")
        bucket = {"OnFailure": {"Destination": "arn:aws:s3:::bucket"}}
        connect(functions, stream, "orders:live", MaximumRetryAttempts=0, DestinationConfig=bucket)
        put(client, "a")
        db.triggers.wait()
    (report,) = (json.loads(each.read_text()) for each in buckets.rglob("????-??-??T*"))
    assert report["requestContext"]["functionArn"] == f"{ARN}:live"
    assert report["responseContext"]["executedVersion"] == "1"
