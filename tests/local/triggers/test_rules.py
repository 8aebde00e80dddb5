"""The pure rules of triggers: filters, allowed addresses, and the order of shards."""

import json
import random
from fnmatch import fnmatchcase

import pytest

from admin.triggers.context import TriggerError
from admin.triggers.delivery.feeds import next_shard
from admin.triggers.functions.remote import allowed_url
from catalog.triggers.rows import DestinationRow, MappingRow, MappingSettings, TriggerState
from proto.wire.feed_messages import StreamShard
from services.triggers.destinations import describe_destination
from services.triggers.errors import InvalidValue
from services.triggers.filters import compile_filters
from services.triggers.functions import Account
from services.triggers.mappings import describe_mapping, mapping_settings

RECORD = {
    "name": "INSERT",
    "time": 300,
    "a": {"S": "Hello"},
    "n": {"N": "5"},
    "set": {"SS": ["x", "y"]},
    "list": {"L": [{"S": "10.0.0.7"}, {"BOOL": True}]},
    "none": None,
    "x.y": {"S": "dotted"},
}


def passes(*patterns, record=RECORD):
    return compile_filters(list(map(json.dumps, patterns)))(record)


@pytest.mark.parametrize(
    ("matching", "other"),
    [
        ({"a": {"S": ["Hello"]}}, {"a": ["Hello"]}),
        ({"name": ["MODIFY", "INSERT"], "time": [300]}, {"name": ["INSERT"], "time": ["300"]}),
        ({"time": [300.0]}, {"time": [{"anything-but": [300.0]}]}),
        ({"a.S": ["Hello"]}, {"a.N": ["Hello"]}),
        ({"list.L": {"BOOL": [True]}, "a": {"S": ["Hello"]}}, {"list.L.BOOL": [False]}),
        ({"b.S": [{"exists": False}]}, {"a.S": [{"exists": False}]}),
        ({"$or": [{"a.S": ["Hello"]}, {"time": [1]}]}, {"a.S": ["Hello"], "a": {"N": ["1"]}}),
        ({"list.L.S": ["10.0.0.7"]}, {"list.L.S": ["10.0.0.7"], "list.L.BOOL": [True]}),
        ({"x.y": {"S": ["dotted"]}}, {"x": {"S": ["dotted"]}}),
        ({"x": {"y.S": ["dotted"]}}, {"x.y.S": [{"exists": False}]}),
        ({"." * 3000: [{"exists": False}]}, {"." * 3000: [1]}),
        ({"time": [{"numeric": [">", 1, "<=", 300]}]}, {"n": {"N": [{"numeric": [">", 1]}]}}),
        ({"b": [{"exists": False}]}, {"a": {"S": [{"exists": False}]}}),
        ({"a": {"S": [{"exists": True}]}}, {"a": [{"exists": True}]}),
        ({"b": {"S": [{"exists": False}]}}, {"b": {"S": [{"anything-but": "x"}]}}),
        ({"none": [None]}, {"b": [None]}),
        ({"name": [{"prefix": "IN"}]}, {"name": [{"suffix": "IN"}]}),
        (
            {"name": [{"suffix": {"equals-ignore-case": "rt"}}]},
            {"name": [{"equals-ignore-case": "rt"}]},
        ),
        ({"name": [{"anything-but": ["A", "B"]}]}, {"name": [{"anything-but": {"prefix": "IN"}}]}),
        ({"set": {"SS": ["y"]}}, {"set": {"SS": [""]}}),
        ({"list": {"L": {"BOOL": [True]}}}, {"list": {"L": {"BOOL": [1]}}}),
        ({"list": {"L": {"S": [{"cidr": "10.0.0.0/24"}]}}}, {"name": [{"cidr": "10.0.0.0/24"}]}),
        ({"$or": [{"time": [1]}, {"name": ["INSERT"]}]}, {"$or": [{"time": [1]}, {"time": [2]}]}),
    ],
)
def test_filters(matching, other):
    assert (passes(matching), passes(other), passes(other, matching)) == (True, False, True)


@pytest.mark.parametrize(
    "text",
    [
        "",
        "{",
        "[]",
        "{}",
        '{"a":"b"}',
        '{"a":[]}',
        '{"a":[[1]]}',
        '{"a":[{}]}',
        '{"a":[{"prefix":1}]}',
        '{"a":[{"numeric":[[],1]}]}',
        '{"a":[{"anything-but":[]}]}',
        pytest.param('{"a":' * 600 + "[1]" + "}" * 600, id="deep"),
    ],
)
def test_invalid_patterns_are_refused(text):
    with pytest.raises(InvalidValue):
        compile_filters([text])


def with_filter(text):
    return {"StartingPosition": "LATEST", "FilterCriteria": {"Filters": [{"Pattern": text}]}}


@pytest.mark.parametrize(
    ("refused", "accepted"),
    [
        ({"anything-but": None}, {"anything-but": 0}),
        ({"anything-but": [True]}, {"anything-but": [1, 2.5]}),
        ({"anything-but": ["a", 1]}, {"anything-but": ["a", ""]}),
        ({"anything-but": [["a"]]}, {"anything-but": "a"}),
        ({"anything-but": {"prefix": ""}}, {"prefix": ""}),
        ({"anything-but": {"suffix": ["a", ""]}}, {"anything-but": {"wildcard": ""}}),
        (
            {"anything-but": {"prefix": {"equals-ignore-case": "a"}}},
            {"anything-but": {"prefix": ["a"]}},
        ),
        ({"anything-but": {"cidr": "10.0.0.0/8"}}, {"anything-but": {"equals-ignore-case": "a"}}),
        ({"anything-but": {"wildcard": ["a**"]}}, {"anything-but": {"wildcard": ["a*"]}}),
        ({"numeric": ["<", 5, ">", 1]}, {"numeric": [">", 1, "<", 5]}),
        ({"numeric": [">=", 5, "<=", 5]}, {"numeric": ["=", 5]}),
        ({"numeric": [">", 1, ">", 2]}, {"numeric": [">", 1]}),
        ({"wildcard": "a**"}, {"wildcard": r"a\**"}),
        ({"wildcard": r"a\b"}, {"wildcard": r"a\\b"}),
        ({"wildcard": "*:*:*:*:*:event-bus/*"}, {"wildcard": "*:*:*:*:*"}),
        ({"cidr": "10.0.0.1"}, {"cidr": "10.0.0.1/31"}),
        ({"cidr": "10.0.0.0/255.0.0.0"}, {"cidr": "2001:db8::/64"}),
        ({"cidr": "10.0.0.1/32"}, {"cidr": "10.0.0.0/8"}),
        ({"$or": [{"a": [1]}]}, {"$or": [{"a": [1]}, {"b": [1]}]}),
        ({"$or": [{"a": [1]}, {"b": {"prefix": [1]}}]}, {"$or": [{"a": [1]}, {"b.prefix": [1]}]}),
    ],
)
def test_a_pattern_that_aws_refuses_is_refused_unless_the_mapping_already_has_it(refused, accepted):
    refused, accepted = (
        json.dumps(each if "$or" in each else {"a": [each]}) for each in (refused, accepted)
    )
    old = mapping_settings(with_filter(accepted))
    for before in (None, old):
        with pytest.raises(InvalidValue, match="Invalid filter pattern definition"):
            mapping_settings(with_filter(refused), before)
    stored = MappingSettings(**with_filter(refused))
    assert mapping_settings(with_filter(refused) | {"BatchSize": 5}, stored).BatchSize == 5
    compile_filters(stored.patterns)  # as the admin that runs it does


def test_wildcards_match_as_the_shells_do():
    chance = random.Random(1)
    for _ in range(3000):
        pattern, text = (
            "".join(chance.choices(each, k=chance.randrange(6))) for each in ("ab*", "ab")
        )
        assert passes({"a": [{"wildcard": pattern}]}, record={"a": text}) == fnmatchcase(
            text, pattern
        )


def test_only_loopback_and_named_hosts_are_allowed():
    hosts = "app.invalid:8080, *.svc.invalid,[2001:db8::1]"
    for host in (
        "127.0.0.1:9",
        "localhost",
        "[::1]:9",
        "APP.invalid:8080",
        "a.b.svc.invalid:9",
        "[2001:db8::1]",
    ):
        assert allowed_url(f"http://{host}/hook?a", hosts) == f"http://{host}/hook?a"
    for host in (
        "app.invalid",
        "svc.invalid",
        "a.svc.invalid.test",
        "127.0.0.1.invalid",
        "localhost@app.invalid",
        "localhost\\.invalid",
        "localhost:99999",
        "d",
        "localhost/\r\n",
    ):
        with pytest.raises(TriggerError):
            allowed_url(f"http://{host}/", hosts)


def test_a_reader_goes_on_after_its_partition_was_set_back():
    closed, empty, current = (
        StreamShard("a", 1, 5000),
        StreamShard("b", 5001, 5000),
        StreamShard("c", 5001),
    )
    assert next_shard([closed, empty, current], 1, 4999) == closed
    assert next_shard([closed, empty], 1, 5000) is None
    for first, position in ((1, 5000), (1, 9000), (8000, 9000)):
        assert next_shard([closed, empty, current], first, position) == current


@pytest.mark.parametrize("owner", ["", "dead"])
def test_the_apis_say_that_no_admin_runs_a_trigger(owner):
    shared = {"id": "id", "table_id": 1, "table_name": "t", "transition": "", "modified_ms": 0}
    mapping = MappingRow(**shared, label="label", function="f", settings=MappingSettings())
    destination, account = DestinationRow(**shared, arn="arn"), Account("region", "0")

    def said(state):
        return (
            describe_mapping(mapping, state, {"alive"}, account)["LastProcessingResult"],
            describe_destination(destination, state, {"alive"}).get("DestinationStatusDescription"),
        )

    assert said(TriggerState("id", "alive", 1, delivered=1)) == ("OK", None)
    assert said(TriggerState("id", owner, 1)) == ("PROBLEM: No admin runs it", "No admin runs it")
