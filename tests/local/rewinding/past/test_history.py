"""`quorate history`, from its flags to the table."""

import json
import re
from time import time as wall_clock

import pytest

from cli.rewinding.history import running
from tests.local.permissions.harness import allow

KEY = {"pk": {"S": "a"}}
TYPED = '{"pk": "a"}'
FIRST = KEY | {
    "address": {"M": {"city": {"S": "Oslo"}, "lines": {"L": [{"S": "one"}]}}},
    "tags": {"SS": ["x", "y"]},
    "n": {"N": "12345678901234567890123456789012345678"},
}
SECOND = KEY | {
    "address": {"M": {"city": {"S": "\x1b[2JBergen"}, "lines": {"L": [{"S": "one"}, {"N": "2"}]}}},
    "tags": {"SS": ["y", "z"]},
    "a.b": {"BOOL": True},
}


def write(served, table, *items):
    for item in items:
        if item is None:
            served.dynamodb.delete_item(TableName=table, Key=KEY)
        else:
            served.dynamodb.put_item(TableName=table, Item=item)


def stored(served, table):
    return served.dynamodb.get_item(TableName=table, Key=KEY, ConsistentRead=True).get("Item")


def test_every_version_is_listed_with_what_differs(served):
    table = served.table()
    write(
        served, table, FIRST, SECOND, SECOND, None
    )  # a write that changes nothing is not archived
    ran = served.quorate("history", table, TYPED)
    assert (ran.code, ran.err) == (0, "")
    assert re.sub(r"(?m)^\S+Z  ", "TIME  ", ran.out).splitlines() == [
        "TIME  deleted by a caller",
        '    - "a.b": true',
        '    - address: {"city": "\\u001b[2JBergen", "lines": ["one", 2]}',
        '    - pk: "a"',
        '    - tags: <<"y", "z">>',
        "TIME  changed by a caller",
        '    + "a.b": true',
        '    ~ address.city: "Oslo" -> "\\u001b[2JBergen"',
        "    + address.lines[1]: 2",
        "    - n: 12345678901234567890123456789012345678",
        '    - tags: members <<"x">>',
        '    + tags: members <<"z">>',
        "TIME  created by a caller",
        '    + address: {"city": "Oslo", "lines": ["one"]}',
        "    + n: 12345678901234567890123456789012345678",
        '    + pk: "a"',
        '    + tags: <<"x", "y">>',
        "TIME  absent at the start of the history",
        f"To see who called, if --audit-items has this table: quorate audit --table {table} --changes"
        """ --key '{"pk":{"S":"a"}}'""",
    ]
    versions = served.versions(table, json.dumps(KEY))
    assert [each["item"] for each in versions] == [None, SECOND, FIRST, None]
    assert served.versions(table, TYPED, "--limit", "3") == versions[:3]
    *recent, then = served.versions(table, TYPED, "--since", versions[2]["time"])
    assert (recent, then["event"], then["item"]) == (versions[:3], "earliest", None)
    (now,) = served.versions(table, TYPED, "--since", "9999999999")
    assert (now["event"], now["item"]) == ("earliest", None)


def test_each_version_can_be_put_back_by_its_time_and_that_undone(served):
    table = served.table()
    write(served, table, FIRST, None, SECOND)
    for version in served.versions(table, TYPED)[::-1]:
        before = stored(served, table)
        ran = served.quorate("history", table, TYPED, "--put-back", version["time"])
        assert (ran.code, stored(served, table)) == (0, version["item"])
    undo = re.search(r"--put-back (\S+)", ran.out)[1]
    ran = served.quorate("history", table, TYPED, "--put-back", undo, "--json")
    assert (json.loads(ran.out)["outcome"], stored(served, table)) == ("put_back", before)
    assert "already" in served.quorate("history", table, TYPED, "--put-back", undo).out


@pytest.mark.parametrize("newest", [SECOND, None])
def test_an_item_that_is_written_meanwhile_is_left_alone(served, monkeypatch, newest):
    table, meanwhile = served.table(), SECOND | {"added": {"NULL": True}}
    write(served, table, FIRST, newest)
    replace_item = running.replace_item

    def late(*arguments):
        write(served, table, meanwhile)
        return replace_item(*arguments)

    monkeypatch.setattr(running, "replace_item", late)
    ran = served.quorate(
        "history", table, TYPED, "--put-back", served.versions(table, TYPED)[1]["time"]
    )
    assert (ran.code, ran.out, stored(served, table)) == (3, "", meanwhile)
    assert "left alone" in ran.err


@pytest.mark.parametrize(("left_s", "code"), [(-60, 1), (3600, 0)])
def test_a_version_that_has_expired_does_not_take_the_item_with_it(served, left_s, code):
    table, old = served.table(), KEY | {"until": {"N": str(int(wall_clock()) + left_s)}}
    write(served, table, old, SECOND)
    expiry = {"Enabled": True, "AttributeName": "until"}
    served.dynamodb.update_time_to_live(TableName=table, TimeToLiveSpecification=expiry)
    ran = served.quorate(
        "history", table, TYPED, "--put-back", served.versions(table, TYPED)[1]["time"]
    )
    assert (ran.code, stored(served, table)) == (code, SECOND if code else old)


def test_a_version_is_put_back_as_the_user(served):
    table = served.table()
    write(served, table, FIRST, SECOND)
    reader = served.user(
        allow(["quorate:ReadItemHistory", "dynamodb:GetItem", "dynamodb:Describe*"])
    )
    assert served.quorate("history", table, TYPED, key=reader).code == 0
    time = served.versions(table, TYPED)[1]["time"]
    ran = served.quorate("history", table, TYPED, "--put-back", time, key=reader)
    assert (ran.code, stored(served, table)) == (1, SECOND)
    assert "dynamodb:PutItem" in ran.err


def test_keys_of_numbers_and_binary_data_and_bad_input(served):
    table = served.table("BN")
    served.dynamodb.put_item(TableName=table, Item={"pk": {"B": b"\0\xff"}, "sk": {"N": "1.5"}})
    served.dynamodb.put_item(TableName=table, Item={"pk": {"B": b"\0\xff"}, "sk": {"N": "1.55"}})
    key = '{"sk": 15e-1, "pk": {"B": "AP8="}}'
    assert [each["event"] for each in served.versions(table, key)] == ["created", "earliest"]
    for arguments, code, reason in [
        ((table, "a"), 2, "KEY is JSON"),
        ((table, '{"pk": true}'), 2, "KEY is JSON"),
        ((table, '{"\\ud800": "a"}'), 2, "KEY is JSON"),
        ((table, '{"pk": {"B": "?"}}'), 2, "base64"),
        ((table, TYPED), 1, "consists of pk of type B and sk of type N"),
        (("absent", key), 1, "there is no table absent"),
        (("\udcff", key), 2, "no name of a table"),
        ((table, key, "--since", "yesterday"), 2, "not a time"),
        ((table, key, "--put-back", "1m ago", "--limit", "1"), 2, "do not go with"),
        (
            (table, key, "--put-back", "2d ago"),
            1,
            "does not have that time; the next that it has is",
        ),
        ((table, key, "--put-back", "9999999999"), 1, "in the future"),
    ]:
        ran = served.quorate("history", *arguments)
        assert (ran.code, ran.out, reason in ran.err) == (code, "", True), ran


def test_a_dry_run_shows_what_would_be_put_back(served):
    table = served.table()
    write(served, table, FIRST, SECOND)
    ran = served.quorate(
        "history", table, TYPED, "--put-back", served.versions(table, TYPED)[1]["time"], "--dry-run"
    )
    assert (ran.code, ran.out.splitlines()[:2]) == (
        0,
        ["Would put the item back:", '    - "a.b": true'],
    )
    assert stored(served, table) == SECOND
