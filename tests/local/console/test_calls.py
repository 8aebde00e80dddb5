"""The calls that routers relay to the admin: who may make them, and what they answer."""

import json
from contextlib import closing

import pytest

from quorate.client import Credentials
from runtime.process.relay import CALLS
from tests.local.console.calls import allow, call, create_table, warm
from tests.support.enforcing import ROOT_KEY, running_with_root_key
from tests.support.waiting import wait_until

TABLE_ARN = "arn:aws:dynamodb:us-east-1:000000000000:table/warm"


@pytest.fixture(scope="module")
def server():
    with running_with_root_key("--audit", "table:trail") as running:
        with closing(running.client("dynamodb")) as dynamodb:
            create_table(dynamodb, "trail", "pk", "sk")
            create_table(dynamodb, "warm")
        yield running


def hottest(server, key=ROOT_KEY, minutes=15):
    found = call(server.http, "HeatMap", {"table": "warm", "minutes": minutes}, key)
    return found, [each["name"] for each in found["whole"]["keys"]]


def test_each_call_needs_a_signature_and_its_own_permission(server):
    viewer = server.new_user("viewer", allow("quorate:ClusterStatus"))
    wrong = Credentials(ROOT_KEY.access_key, "wrong")
    for name, method in CALLS.items():
        assert call(server.http, name, key=None)["code"] == "MissingAuthenticationTokenException"
        assert call(server.http, name, key=wrong)["code"] == "InvalidSignatureException"
        answer = call(server.http, name, key=viewer)
        if method == "ClusterStatus":
            assert "code" not in answer
        else:
            assert answer["code"] == "AccessDeniedException"
            assert f"quorate:{method}" in answer["message"]
    misused = call(server.http, "AuditTrail", signed_for="Overview")
    assert misused["code"] == "InvalidSignatureException"
    assert call(server.http, "DrainNode")["code"] == "UnknownOperationException"


def test_a_method_of_the_admin_takes_and_gives_json(server):
    answer = call(server.http, "Advise", {"table_name": "warm", "days": 1})
    assert isinstance(answer["end_ms"], int)
    assert call(server.http, "Advise", {"days": "many"})["code"] == "ValidationException"
    assert (
        call(server.http, "Advise", {"table_name": "none"})["code"] == "ResourceNotFoundException"
    )


def test_conditions_see_the_browsers_address(server):
    for name, network, is_allowed in (("near", "127.0.0.0/8", True), ("far", "10.0.0.0/8", False)):
        condition = {"IpAddress": {"aws:SourceIp": network}}
        key = server.new_user(name, allow("quorate:ClusterStatus", Condition=condition))
        assert ("nodes" in call(server.http, "Overview", key=key)) is is_allowed


@pytest.mark.parametrize(
    ("name", "body", "code"),
    [
        ("HeatMap", b"{", "Validation"),
        ("HeatMap", b"[" * 20_000, "Validation"),
        ("HeatMap", b'{"table": "\xff"}', "Validation"),
        ("HeatMap", {"table": 1}, "Validation"),
        ("HeatMap", {"table": "warm", "minutes": 7}, "Validation"),
        ("HeatMap", {"table": "none"}, "ResourceNotFound"),
        ("HeatMap", {"table": "quorate-system-history"}, "ResourceNotFound"),
        ("HeatMap", {"table": "warm", "index": "?"}, "ResourceNotFound"),
        ("AuditTrail", {"before": "yesterday"}, "Validation"),
        ("Overview", {"surplus": 1}, "Validation"),
        ("Overview", b" " * 70_000, "Validation"),
    ],
    ids=lambda value: str(value)[:40],
)
def test_bad_requests_get_a_reason(server, name, body, code):
    answer = call(server.http, name, body)
    assert answer["code"] == f"{code}Exception"
    assert answer["message"]


def test_keys_are_named_only_to_those_who_may_scan_and_outlive_the_admins_memory(server):
    with closing(server.client("dynamodb")) as dynamodb:
        wait_until(lambda: warm(dynamodb, "warm", "secret-key") or hottest(server)[1], every_s=0.3)
    named = [[["pk", "secret-key"]]]
    heat = allow("quorate:HotPartitions")
    own_keys = {"ForAllValues:StringEquals": {"dynamodb:LeadingKeys": "mine"}}
    reader = server.new_user("reader", heat, allow("dynamodb:Scan", TABLE_ARN))
    assert hottest(server, reader)[1] == named
    other = server.new_user(
        "other",
        heat,
        allow("dynamodb:Scan", f"{TABLE_ARN}-other"),
        allow("dynamodb:Query", TABLE_ARN, Condition=own_keys),
    )
    found, names = hottest(server, other)
    assert names == [None]
    assert "secret-key" not in json.dumps(found)

    def advised(key):
        findings = call(server.http, "Advise", {"table_name": "warm", "days": 1}, key)["findings"]
        return [each["keys"] for each in findings if each["kind"] == "hot_partition_key"]

    advise, scan = allow("quorate:Advise"), allow("dynamodb:Scan", TABLE_ARN)
    for name, statements, keys in (
        ("with-both", (heat, scan), ["secret-key"]),
        ("without-scan", (heat,), []),
        ("without-heat", (scan,), []),
    ):
        key = server.new_user(name, advise, *statements)
        with closing(server.client("dynamodb")) as dynamodb:
            assert wait_until(
                lambda key=key: warm(dynamodb, "warm", "secret-key") or advised(key), every_s=0.3
            ) == [keys]

    server.advance_clock(3600)
    found, names = hottest(server, minutes=360)
    assert names == named
    assert found["columns"][0]["start_s"] < found["end_s"] - 3000
    ended = call(server.http, "Jobs")["ended"]
    assert [job["table"] for job in ended if job["kind"] == "create_table"] == ["warm", "trail"]


def test_the_trail_has_sign_ins_and_refusals_and_no_repeats(server):
    key = server.new_user("audited", allow("quorate:ClusterStatus"))
    assert call(server.http, "SignIn", key=key) == {"arn": "arn:aws:iam::000000000000:user/audited"}
    for name in ("Overview", "Overview", "Overview", "AuditTrail", "AuditTrail"):
        call(server.http, name, key=key)

    def names(**filters):
        found = call(server.http, "AuditTrail", {"contains": key.access_key, **filters})["events"]
        own = (each for each in found if each["userIdentity"].get("userName") == "audited")
        return sorted(each["eventName"] for each in own)

    wait_until(lambda: len(names()) >= 4, every_s=0.3)
    assert names() == ["ClusterStatus", "ReadAuditTable", "ReadAuditTable", "SignIn"]
    assert names(only_refused=True) == ["ReadAuditTable", "ReadAuditTable"]
