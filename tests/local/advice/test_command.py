"""`quorate advise`, from its flags to the history and back. `../test_advice.py` runs the advised commands."""

import json
from contextlib import closing

import grpc
import pytest

from admin.control.monitoring.advice import service
from cli.advice import running as advise
from proto import admin_pb2
from proto.admin_pb2_grpc import AdminServiceStub
from quorate.client import signed_channel
from runtime.history.table import HistoryUnavailable
from tests.local.advice.scene import EXPECTED, HOT_KEY, running_scene
from tests.support.enforcing import ROOT_KEY


@pytest.fixture(scope="module")
def scene(tmp_path_factory):
    with running_scene(tmp_path_factory.mktemp("advice")) as running:
        yield running


def found(advice):
    return {(each["kind"], each["table_name"], each["index_name"]) for each in advice["findings"]}


def allowed(*actions, resource="*"):
    return {"Effect": "Allow", "Action": actions, "Resource": resource}


def test_every_kind_of_advice_is_given_once_whatever_the_pages(scene, monkeypatch):
    monkeypatch.setattr(service, "PAGE_SUBJECTS_MAX", 4)
    advice = scene.advice()
    assert found(advice) == EXPECTED
    assert len(advice["findings"]) == len(EXPECTED)
    urgency = [each["is_urgent"] for each in advice["findings"]]
    assert urgency == sorted(urgency, reverse=True)
    with closing(scene.client("dynamodb")) as db:
        assert [table["name"] for table in advice["tables"]] == db.list_tables()["TableNames"]
    (node,) = advice["nodes"]
    assert node["busy"] > 0.79  # the admin adds real measurements
    assert node["full_in_s"] // 86_400 == 10
    assert (advice["notes"], advice["next_after"]) == ([], "")


def test_a_week_of_a_hundred_writes_a_second(scene):
    code, out, _ = scene.command("steady")
    rows = [line.split("  ") for line in out.splitlines() if line.startswith("Standard ")]
    writes = {cells[1]: cells[3] for cells in ([c.strip() for c in row if c] for row in rows)}
    assert writes["on demand"] == "$37.80"
    assert writes["provisioned"] == "$15.60"
    assert writes["reserved, 3 years"] == "$3.59"
    assert "$3.60?" in out  # with the one read unit that a provisioned table has
    assert code == 0
    assert "at the prices of 2026-10-28" in out
    assert "Left out:" in out


def test_a_long_run_stops_and_says_where(scene, monkeypatch):
    monkeypatch.setattr(service, "PAGE_S", 0)
    monkeypatch.setattr(advise, "PAGES_MAX", 2)
    _, out, _ = scene.command("--days", "1")
    assert "Stopped early, with 12 tables left. Go on with --after=table/-cyclic" in out
    assert "${QUORATE_ENDPOINT:?" in scene.command("--days", "1", "idle")[1]
    rest = scene.advice("--after=table/steady")
    assert [table["name"] for table in rest["tables"]] == ["tight", "young"]


def test_nothing_is_unused_for_days_that_the_history_lacks(scene):
    advice = scene.advice("--days", "14", "idle")
    assert advice["findings"] == []
    assert advice["notes"] == [
        "The history covers only 8 days of the last 14 days. So nothing is called unused."
    ]


def test_keys_are_named_only_to_those_who_may_read_their_rule(scene):
    rule = "arn:aws:cloudwatch:*:*:insight-rule/DynamoDBContributorInsights-PKT-tight-*"
    nobody = scene.new_user("nobody", allowed("quorate:ClusterStatus"))
    advised = scene.new_user("advised", allowed("quorate:Advise"))
    reader = scene.new_user(
        "reader",
        allowed("quorate:Advise"),
        allowed("cloudwatch:GetInsightRuleReport", resource=rule),
    )
    code, out, err = scene.command(key=nobody)
    assert (code, out) == (1, "")
    assert "not authorized to perform: quorate:Advise" in err
    hidden = json.dumps(scene.advice("tight", key=advised))
    assert "onerror" not in hidden
    assert "cloudwatch:GetInsightRuleReport" in hidden
    assert scene.advice("tight", key=reader)["findings"][0]["keys"] == [HOT_KEY]
    out = scene.command("tight")[1]
    assert "\\u001b[2J ключ" in out
    assert "\x1b" not in out


def test_another_price_list(scene, tmp_path):
    text = scene.command("--show-prices")[1].replace("0.625", "1.25").replace("USD", "EUR")
    file = tmp_path / "prices.json"
    file.write_bytes(
        text.replace("2026-10-28", "2027-01-02").replace("\n", "\r\n").encode("utf-8-sig")
    )
    out = scene.command("steady", "--prices", str(file))[1]
    assert "75.60 EUR" in out
    assert "2027-01-02" in out
    assert "2026-10-28" not in out
    file.write_text(text.replace('"gb_month": 0.25', '"gb_month": -1'))
    code, out, err = scene.command("--prices", str(file))
    assert (code, out) == (1, "")
    assert err.startswith(f"quorate: the price list {file} cannot be used: ")
    assert "standard.gb_month" in err
    assert "cannot be read: Is a directory" in scene.command("--prices", str(tmp_path))[2]


@pytest.mark.parametrize(
    ("members", "code", "words"),
    [
        ({"table_name": "ghost"}, "NOT_FOUND", "there is no table ghost"),
        ({"table_name": "quorate-system-history"}, "NOT_FOUND", "there is no table"),
        ({"days": 36}, "INVALID_ARGUMENT", "at most 35 days"),
        ({"after": "steady"}, "INVALID_ARGUMENT", "table/NAME"),
        ({"prices": "{}"}, "INVALID_ARGUMENT", "missing required field `date`"),
        ({"admin_flags": [""] * 3000}, "INVALID_ARGUMENT", "2048 characters"),
    ],
)
def test_refusals(scene, members, code, words):
    with grpc.insecure_channel(scene.admin_address) as channel:
        stub = AdminServiceStub(signed_channel(channel, ROOT_KEY))
        with pytest.raises(grpc.RpcError) as refused:
            stub.Advise(admin_pb2.AdviseRequest(**members))
    assert refused.value.code().name == code
    assert words in refused.value.details()


def test_without_history_there_is_a_refusal_and_no_guess(scene, monkeypatch):
    async def fail(*_):
        raise HistoryUnavailable("it is away")

    monkeypatch.setattr(scene.admin.history.metrics, "sums", fail)
    for _ in range(service.CALLS_MAX + 1):  # each gives its place back
        code, out, err = scene.command()
        assert (code, out) == (1, "")
        assert "the history: it is away" in err
    monkeypatch.setattr(service, "CALLS_MAX", 0)
    assert "try again" in scene.command()[2]
    monkeypatch.setattr(scene.admin.history, "retention_s", 0)
    assert "--history-days 0" in scene.command()[2]
