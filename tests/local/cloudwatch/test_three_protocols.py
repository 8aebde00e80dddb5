"""boto3 gets the same answers and the same errors in JSON, CBOR and the query protocol."""

# ruff: noqa: E501 - a table has whole messages
import gzip
import json
import time
from datetime import UTC, datetime

import pytest

from quorate.client import Credentials
from tests.local.cloudwatch.clients import PROTOCOLS, client_of, members, post, refusal
from tests.support.enforcing import ACCOUNT, ROOT_KEY

# Data counts as recent, and keeps its seconds, for three hours. The tests may run an hour after this import.
START = int(time.time()) // 600 * 600 - 600
SPAN = {"StartTime": START, "EndTime": START + 300}
SHOP = [{"Name": "Shop", "Value": "<a&b> +%"}]
CBOR = {"Content-Type": "application/cbor", "smithy-protocol": "rpc-v2-cbor"}
FORM = {"Content-Type": "application/x-www-form-urlencoded"}
PATH = "/service/GraniteServiceVersion20100801/operation/"


def at(seconds):
    return datetime.fromtimestamp(START + seconds, UTC)


def alike(clients, operation, **request):
    first, *others = (members(getattr(client, operation)(**request)) for client in clients)
    assert others == [first, first]
    return first


def stat(name, statistic="Sum", period=60, namespace="Three", **more):
    metric = {"Namespace": namespace, "MetricName": name, "Dimensions": SHOP}
    return {"Metric": metric, "Stat": statistic, "Period": period, **more}


def datum(name, seconds=0, **more):
    return {"MetricName": name, "Dimensions": SHOP, "Timestamp": at(seconds), **more}


@pytest.fixture(scope="module", autouse=True)
def written(clients):
    """Each protocol writes one minute."""
    for minute, client in enumerate(clients):
        of_set = {"SampleCount": 4, "Sum": 10.5, "Minimum": -1, "Maximum": 7}
        data = [
            datum("Orders", 60 * minute + 7, Value=minute + 0.5, Unit="Count"),
            datum("Wait", 60 * minute, Values=[0, 10, 100], Counts=[5, 90, 5], Unit="Seconds"),
            datum("Wait", 60 * minute, StatisticValues=of_set, Unit="Bytes"),
            datum("Fast", 10 * minute + 3, Value=1, StorageResolution=1),
        ]
        assert members(client.put_metric_data(Namespace="Three", MetricData=data)) == {}


def test_statistics_are_by_period_and_unit(clients):
    named = {"Namespace": "Three", "MetricName": "Wait", "Dimensions": SHOP, **SPAN}
    plain = ["SampleCount", "Average", "Sum", "Minimum", "Maximum"]
    answer = alike(clients, "get_metric_statistics", **named, Period=120, Statistics=plain)
    assert answer["Label"] == "Wait"
    assert [tuple(each[name] for name in ("Unit", "Timestamp", *plain)) for each in answer["Datapoints"]] == [
        ("Bytes", at(0), 8, 2.625, 21, -1, 7),
        ("Bytes", at(120), 4, 2.625, 10.5, -1, 7),
        ("Seconds", at(0), 200, 14, 2800, 0, 100),
        ("Seconds", at(120), 100, 14, 1400, 0, 100),
    ]  # fmt: skip
    extended = {"p50": 10, "p100": 100, "TM(5%:95%)": 10, "PR(:50)": 95}
    answer = alike(
        clients, "get_metric_statistics", **named, Period=300, ExtendedStatistics=list(extended)
    )
    (only,) = answer["Datapoints"]  # a set of statistics has no percentiles
    assert only["ExtendedStatistics"] == pytest.approx(extended, rel=0.02)


def test_metric_data_has_math_labels_and_messages(clients):
    search = """SEARCH('{Three,Shop} MetricName=("Orders" OR "Fast")', 'Sum', 300)"""
    queries = [
        {"Id": "m1", "MetricStat": stat("Orders"), "Label": "${PROP('Dim.Shop')} ${MAX}"},
        {"Id": "units", "MetricStat": stat("Wait", period=300)},
        {"Id": "fast", "MetricStat": stat("Fast", period=20)},
        {"Id": "none", "MetricStat": stat("Wait", period=300, Unit="Bits")},
        {"Id": "e1", "Expression": "1 / (FILL(m1, 1) - 0.5)"},
        {"Id": "found", "Expression": search},
    ]
    answer = alike(clients, "get_metric_data", MetricDataQueries=queries, **SPAN)
    results = answer.pop("MetricDataResults")
    assert answer == {"Messages": []}
    assert [(each["Id"], each["Label"], each["Values"]) for each in results] == [
        ("m1", "<a&b> +% 2.5", [2.5, 1.5, 0.5]),
        ("units", "Wait", [31.5]),
        ("fast", "Fast", [1, 2]),
        ("none", "Wait", []),
        ("e1", "e1", [2, 2, 0.5, 1]),
        ("found", "Fast", [3]),
        ("found", "Orders", [4.5]),
    ]
    assert results[0]["Timestamps"] == [at(120), at(60), at(0)]
    assert {each["StatusCode"] for each in results} == {"Complete"}
    told = {each["Id"]: each["Messages"][0]["Code"] for each in results if "Messages" in each}
    assert told == {"units": "MultipleUnits", "e1": "ArithmeticError"}


def test_a_paginator_gets_every_point_once(clients):
    queries = [{"Id": "m1", "MetricStat": stat("Orders")}]
    for client in clients:
        pages = client.get_paginator("get_metric_data").paginate(
            MetricDataQueries=queries, ScanBy="TimestampAscending", MaxDatapoints=2, **SPAN
        )
        results = [page["MetricDataResults"][0] for page in pages]
        assert [(each["StatusCode"], each["Values"]) for each in results] == [
            ("PartialData", [0.5, 1.5]),
            ("Complete", [2.5]),
        ]


def test_metrics_are_listed_by_filter(clients):
    def names(**filters):
        listed = alike(clients, "list_metrics", Namespace="Three", **filters)["Metrics"]
        return [each["MetricName"] for each in listed]

    assert names() == names(Dimensions=[{"Name": "Shop"}]) == ["Fast", "Orders", "Wait"]
    assert names(Dimensions=SHOP, MetricName="Wait", RecentlyActive="PT3H") == ["Wait"]
    assert names(Dimensions=[{"Name": "Shop", "Value": "other"}]) == []


def test_large_writes_arrive_compressed(clients):
    codings = []

    def note(request, **_):
        codings.append(request.headers.get("Content-Encoding"))

    data = [datum("Big", Values=[n + 0.1 for n in range(150)])] * 12
    for client in clients:
        client.meta.events.register("before-send", note)
        client.put_metric_data(Namespace="Large", MetricData=data)
        client.meta.events.unregister("before-send", note)
    assert codings == [b"gzip"] * 3
    queries = [{"Id": "m1", "MetricStat": stat("Big", "SampleCount", namespace="Large")}]
    answer = clients[0].get_metric_data(MetricDataQueries=queries, **SPAN)
    assert answer["MetricDataResults"][0]["Values"] == [3 * 12 * 150]


def test_dashboards_come_back_as_they_were_put(clients):
    for number, client in enumerate(clients):
        widget = {"type": "text", "properties": {"markdown": f"<b>&日本語 😀 {number}" * 800}}
        body = json.dumps({"widgets": [widget]}, ensure_ascii=False, indent=1) + "\r\n"
        answer = client.put_dashboard(DashboardName="three", DashboardBody=body)
        assert members(answer) == {"DashboardValidationMessages": []}
        assert alike(clients, "get_dashboard", DashboardName="three") == {
            "DashboardArn": f"arn:aws:cloudwatch::{ACCOUNT}:dashboard/three",
            "DashboardBody": body,
            "DashboardName": "three",
        }
    (entry,) = alike(clients, "list_dashboards", DashboardNamePrefix="thr")["DashboardEntries"]
    assert entry["Size"] == len(body.encode())
    missing = (404, "ResourceNotFound", "Dashboard absent does not exist")
    assert refusal(client.delete_dashboards, DashboardNames=["three", "absent"]) == missing
    assert members(clients[1].delete_dashboards(DashboardNames=["three"])) == {}
    assert alike(clients, "list_dashboards", DashboardNamePrefix="thr") == {"DashboardEntries": []}


def put(**more):
    return "put_metric_data", {
        "Namespace": "Refused",
        "MetricData": [datum("Bad", **more), datum("Good", Value=1)],
    }


def statistics(**more):
    named = {"Namespace": "Three", "MetricName": "Wait", "Period": 60, "Statistics": ["Sum"]}
    return "get_metric_statistics", named | SPAN | more


def data(*queries, **more):
    return "get_metric_data", {"MetricDataQueries": queries, **SPAN, **more}


def dashboard(name, body):
    return "put_dashboard", {"DashboardName": name, "DashboardBody": body}


ONE = "MetricData.member.1"
VALUE, COMBINATION = "InvalidParameterValue", "InvalidParameterCombination"
SET = {"SampleCount": 1, "Sum": 1, "Minimum": 2, "Maximum": 1}
REFUSALS = [
    (("put_metric_data", {"Namespace": "Refused", "MetricData": []}), "MissingParameter", "At least one MetricDatum object must be present in the request."),
    (("put_metric_data", {"Namespace": "aws/DynamoDB"}), VALUE, "The value AWS/ for parameter Namespace is invalid."),
    (("put_metric_data", {"Namespace": "Quorate/Cluster"}), VALUE, "The value Quorate/ for parameter Namespace is invalid."),
    (("put_metric_data", {"Namespace": "a\tb"}), VALUE, "The parameter Namespace must not contain ASCII control characters."),
    (("put_metric_data", {"Namespace": "Refused", "MetricData": [{"MetricName": "a"}] * 1001}), VALUE, "The collection MetricData must not have a size greater than 1000."),
    (put(Value=1, StatisticValues=SET), COMBINATION, f"The parameters {ONE}.Value and {ONE}.StatisticValues are mutually exclusive and you have specified both."),
    (put(Values=[1, 2], Counts=[1]), VALUE, f"The parameters {ONE}.Values and {ONE}.Counts must be of the same size."),
    (put(Value=float("nan")), VALUE, f"The value NaN for parameter {ONE}.Value is invalid."),
    (put(Values=[1, float("-inf")]), VALUE, f"The value -Infinity for parameter {ONE}.Values.member.2 is invalid."),
    (put(Value=1, StorageResolution=5), VALUE, f"The parameter {ONE}.StorageResolution must be a value in the set [ 1, 60 ]."),
    (put(StatisticValues=SET), VALUE, f"The parameter {ONE}.StatisticValues.Maximum must be greater than {ONE}.StatisticValues.Minimum."),
    (put(Value=1, Timestamp=at(-15 * 86_400)), VALUE, f"The parameter {ONE}.Timestamp must specify a time within the past two weeks."),
    (put(Value=1, Dimensions=[{"Name": "a", "Value": ""}]), "MissingParameter", f"The parameter {ONE}.Dimensions.member.1.Value is required."),
    (statistics(EndTime=START), VALUE, "The parameter StartTime must be less than the parameter EndTime."),
    (statistics(EndTime=START + 86_460), COMBINATION, "You have requested up to 1441 datapoints, which exceeds the limit of 1440. You may reduce the datapoints requested by increasing Period, or decreasing the time range."),
    (("list_metrics", {"Dimensions": SHOP * 31}), VALUE, "The collection Dimensions must not have a size greater than 30."),
    (("list_metrics", {"NextToken": "é"}), VALUE, "The value for parameter NextToken is invalid."),
    (data({"Id": "e1", "Expression": "NOPE(1)"}), "ValidationError", "Error in expression 'e1': Function 'NOPE' not found"),
    (data({"Id": "m1", "MetricStat": stat("a", "sum")}), "ValidationError", "The value for parameter MetricDataQueries.member.1.MetricStat.Stat is not a valid statistic.\n"),
    (data({"Id": "m1", "MetricStat": stat("a")}, NextToken="x"), "InvalidNextToken", "The service returned an invalid next token."),
    (dashboard("a b", "{}"), VALUE, "The value for field DashboardName contains invalid characters. It can only contain alphanumerics, dash (-) and underscore (_).\n"),
    (dashboard("a", "[]"), "InvalidParameterInput", "The field DashboardBody must be a valid JSON object"),
    (dashboard("a", '{"widgets": [1]}'), "InvalidParameterInput", 'The dashboard body is invalid, there are 1 validation errors:\n[\n  {\n    "dataPath": "/widgets/0",\n    "message": "Should be object"\n  }\n]'),
    (("get_dashboard", {"DashboardName": "a"}), "ResourceNotFound", "Dashboard a does not exist"),
]  # fmt: skip


def test_errors_have_the_services_codes_and_words_and_keep_nothing(clients):
    for (operation, request), code, message in REFUSALS:
        expected = (404 if code == "ResourceNotFound" else 400, code, message)
        for client in clients:
            assert refusal(getattr(client, operation), **request) == expected
    assert clients[0].list_metrics(Namespace="Refused")["Metrics"] == []


def test_other_operations_are_refused_by_name(clients):
    assert [refusal(client.list_metric_streams) for client in clients] == [
        (status, "InvalidAction", "Quorate does not support ListMetricStreams.")
        for status in (400, 404, 400)
    ]


def test_a_wrong_signature_is_told_in_each_protocol_before_anything_is_inflated(enforcing):
    for protocol in PROTOCOLS:
        client = client_of(enforcing, protocol, Credentials(ROOT_KEY.access_key, "wrong"))
        for count in (1, 300):
            request = {"Namespace": "Refused", "MetricData": [datum("a", Value=1)] * count}
            assert refusal(client.put_metric_data, **request)[:2] == (403, "SignatureDoesNotMatch")
        client.close()


def test_bodies_that_cannot_be_read_get_an_error_in_their_protocol(enforcing):
    zipped, bomb = {"Content-Encoding": "gzip"}, gzip.compress(b" " * (6 << 20), 1)
    target = {
        "Content-Type": PROTOCOLS["json"],
        "X-Amz-Target": "GraniteServiceVersion20100801.ListMetrics",
    }
    for path, headers, body, status, code in [
        (PATH + "ListMetrics", CBOR, b"\x81" * 5000, 400, "MalformedInput"),
        (PATH + "ListMetrics", CBOR | zipped, b"no gzip", 400, "MalformedInput"),
        (PATH + "ListMetrics", CBOR | zipped, bomb, 413, "RequestEntityTooLarge"),
        (PATH + "%0d%0aX:y", CBOR, b"", 404, "InvalidAction"),
        ("/", target, b'{"Namespace": "\\ud800"}', 400, "MalformedInput"),
        ("/", target | {"Content-Type": "application/json"}, b"[]", 400, "MalformedInput"),
        ("/", FORM | zipped, b"no gzip", 400, "MalformedInput"),
        ("/", FORM, b"Action=ListMetrics&Version=2010-08-01&Namespace=%ff", 400, "MalformedInput"),
    ]:
        got, answer_headers, answer = post(enforcing, path, headers, body)
        assert got == status, answer
        assert answer_headers["smithy-protocol"] == headers.get("smithy-protocol")
        if headers["Content-Type"] == FORM["Content-Type"]:
            assert f"<Code>{code}</Code>".encode() in answer
        else:
            assert answer_headers["x-amzn-query-error"] == f"{code};Sender"


def test_what_grafana_asks_of_other_services_fails_with_a_status_that_is_not_retried(enforcing):
    def target(name):
        return {"Content-Type": "application/x-amz-json-1.1", "X-Amz-Target": name}

    for service, path, headers, body in [
        ("oam", "/ListSinks", {"Content-Type": "application/json"}, b"{}"),
        ("ec2", "/", FORM, b"Action=DescribeRegions&Version=2016-11-15"),
        ("logs", "/", target("Logs_20140328.DescribeLogGroups"), b"{}"),
        ("tagging", "/", target("ResourceGroupsTaggingAPI_20170126.GetResources"), b"{}"),
    ]:
        assert post(enforcing, path, headers, body, service)[0] in (400, 403, 404)
