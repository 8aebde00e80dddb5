"""Every service of a router that checks no signatures is closed to foreign web pages."""

import json
from contextlib import closing
from http.client import HTTPConnection

import pytest

from tests.local.console.calls import send
from tests.local.process import running_local
from tests.support.enforcing import running_with_root_key

JSON, FORM = "application/x-amz-json-1.0", "application/x-www-form-urlencoded"
NEW_KEY = "Action=CreateAccessKey&Version=2010-05-08"


def _json(target, body=b"{}", kind=JSON):
    return "POST", "/", {"X-Amz-Target": target, "Content-Type": kind}, body


def _form(body):
    return "POST", "/", {"Content-Type": FORM}, body


REQUESTS = {
    "dynamodb": _json("DynamoDB_20120810.ListTables"),
    "streams": _json("DynamoDBStreams_20120810.ListStreams"),
    "kms": _json("TrentService.ListKeys", kind="application/x-amz-json-1.1"),
    "application-autoscaling": _json(
        "AnyScaleFrontendService.DescribeScalableTargets",
        b'{"ServiceNamespace": "dynamodb"}',
        "application/x-amz-json-1.1",
    ),
    "iam": _form("Action=ListUsers&Version=2010-05-08"),
    "sts": _form("Action=GetCallerIdentity&Version=2011-06-15"),
    "monitoring": _form("Action=ListMetrics&Version=2010-08-01"),
    "lambda": ("GET", "/2015-03-31/functions", {}, None),
    "console": ("POST", "/console/api/Hello", {"Content-Type": "application/json"}, b"{}"),
    "control": ("GET", "/_quorate/clock", {}, None),
    "preflight": ("OPTIONS", "/", {"Origin": "http://localhost"}, None),
}
FOREIGN = [{"Origin": "https://stranger.example"}, {"Host": "rebound.example"}]


@pytest.fixture(scope="module", params=["open", "report"])
def endpoint(request):
    flags = ("--auth", request.param, "--allowed-origins", "https://app.example.com")
    with running_local(*flags) as local:
        yield local.http


@pytest.mark.parametrize("name", REQUESTS)
def test_only_allowed_pages_are_served(endpoint, name):
    method, path, headers, body = REQUESTS[name]
    for origin in ("http://localhost:3000", "https://app.example.com"):
        assert send(endpoint, method, path, headers | {"Origin": origin}, body)[0] == 200
    for foreign in FOREIGN:
        status, answered, text = send(endpoint, method, path, headers | foreign, body)
        assert (status, json.loads(text)["__type"]) == (403, "AccessDeniedException")
        assert "Access-Control-Allow-Origin" not in answered


def test_a_page_gets_no_root_key(endpoint):
    listing = _form("Action=ListAccessKeys&Version=2010-05-08")
    before = send(endpoint, *listing)[2].count(b"<AccessKeyId>")
    for foreign in FOREIGN:
        assert send(endpoint, "POST", "/", {"Content-Type": FORM} | foreign, NEW_KEY)[0] == 403
    assert send(endpoint, "GET", f"/?{NEW_KEY}", {"User-Agent": "Mozilla/5.0"})[0] == 403
    assert send(endpoint, *listing)[2].count(b"<AccessKeyId>") == before
    assert send(endpoint, *_form(NEW_KEY))[0] == 200
    assert send(endpoint, *listing)[2].count(b"<AccessKeyId>") == before + 1


def test_each_request_of_a_connection_is_checked(endpoint):
    method, path, headers, body = REQUESTS["dynamodb"]
    with closing(HTTPConnection(endpoint.removeprefix("http://"), timeout=60)) as link:
        for more, status in (({}, 200), *((each, 403) for each in FOREIGN * 2), ({}, 200)):
            link.request(method, path, body, headers | more)
            answer = link.getresponse()
            answer.read()
            assert answer.status == status


def test_a_router_that_checks_signatures_answers_any_page_as_aws_does():
    method, path, headers, body = REQUESTS["dynamodb"]
    with running_with_root_key() as local:
        foreign = FOREIGN[0] | FOREIGN[1]
        status, answered, text = send(local.http, method, path, headers | foreign, body)
    assert (status, answered["Access-Control-Allow-Origin"]) == (400, "*")
    assert b"MissingAuthenticationToken" in text
