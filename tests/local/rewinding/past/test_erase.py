"""`quorate erase`: its keys, refusals, permissions and report."""

import json
from base64 import b64encode
from datetime import UTC, datetime, timedelta
from decimal import Decimal

import pytest

from cli.rewinding import running as rewinding
from cli.rewinding.history import running as history
from datamodel.items.erased_keys import KEYS_MAX
from tests.local.permissions.harness import ACCOUNT, allow
from tests.support.erasing import erase_arguments
from tests.support.keyed_tables import settled
from tests.support.waiting import wait_until


def keys_in(served, table):
    items = served.dynamodb.scan(TableName=table, ConsistentRead=True)["Items"]
    return sorted(next(iter(item["pk"].values())) for item in items)


def filled(served, kind, keys, **members):
    table = served.table(kind, **members)
    for key in keys:
        served.dynamodb.put_item(TableName=table, Item={"pk": {kind: key}})
    return table


def erased(served, table, *arguments):
    ran = served.quorate("erase", table, *arguments, "--json", "--timeout=20")
    assert ran.code == 0, ran
    return json.loads(ran.out)["erasures"]


@pytest.mark.parametrize(
    ("kind", "keys", "arguments", "left"),
    [
        ("S", ["a", "ab", "ä", "ä#b", "b"], ["--partition-key=a", "--partition-key-prefix=ä#"], ["ab", "b", "ä"]),
        ("N", ["1", "10", "1.5"], ["--partition-key=1.0", "--partition-key=15e-1"], ["10"]),
        ("B", [b"\0", b"\0\1", b"\0\1\2"], ["--partition-key-prefix", b64encode(b"\0\1").decode()], [b"\0"]),
    ],
)  # fmt: skip
def test_keys_and_prefixes_of_each_type_take_only_their_items(served, kind, keys, arguments, left):
    table = filled(served, kind, keys)
    (erasure,) = erased(served, table, *arguments, "--max-items=3")
    assert (erasure["deleted"], erasure["left"]) == (len(keys) - len(left), 0)
    assert keys_in(served, table) == left


@pytest.mark.parametrize(
    ("kind", "arguments", "says"),
    [
        ("N", ["--partition-key-prefix=1"], "has no prefix"),
        ("N", ["--partition-key=MARKED"], "is a number"),
        ("B", ["--partition-key=MARKED!"], "base64"),
        ("S", ["--partition-key-prefix="], "must have 1 to"),
        ("S", [f"--partition-key={n}" for n in range(KEYS_MAX + 1)], f"1 to {KEYS_MAX} keys"),
        ("S", [], "give --partition-key"),
        ("S", ["--partition-key=1", "--report"], "or else --report"),
        ("S", ["--report"], "has no erasure"),
    ],
)
def test_a_bad_request_erases_nothing_and_is_not_quoted(served, kind, arguments, says):
    table = filled(served, kind, [b"1" if kind == "B" else "1"])
    ran = served.quorate("erase", table, *arguments, "--yes")
    assert (ran.code, says in ran.err, "MARKED" in ran.err) == (1, True, False), ran
    assert len(keys_in(served, table)) == 1


def test_the_report_names_holders_and_deletes_nothing_new(served):
    stream = {"StreamEnabled": True, "StreamViewType": "OLD_IMAGE"}
    table = filled(served, "S", ["0"], StreamSpecification=stream)
    backup = served.dynamodb.create_backup(TableName=table, BackupName="before")["BackupDetails"]
    served.past().moment([table])
    most = [f"--partition-key={number}" for number in range(KEYS_MAX)]
    first_day = (datetime.now(UTC) + timedelta(days=1)).date().isoformat()
    (first,) = erased(served, table, *most, "--max-items=1", "--allow-no-match")
    days = {each["kind"]: each["last_day"] for each in first["holders"]}
    assert first_day <= days["stream"] < days["archive"]
    assert days["backup"] is None
    served.dynamodb.delete_backup(BackupArn=backup["BackupArn"])

    served.dynamodb.put_item(TableName=table, Item={"pk": {"S": "0"}})
    (again,) = erased(served, table, "--report", first["id"])
    assert (again["deleted"], again["left"], again["written_later"]) == (1, 0, 1)
    assert keys_in(served, table) == ["0"]
    erased(served, table, "--partition-key=0", "--max-items=1")
    assert [each["written_later"] for each in erased(served, table, "--report")] == [0, 0]


def test_the_disks_are_a_holder_until_a_repetition_has_them_rewritten_now(served):
    table = filled(served, "S", ["a", "b", "kept"])

    def disks(erasure):
        days = [each["last_day"] for each in erasure["holders"] if each["kind"] == "disks"]
        return erasure["are_disks_rewritten"], [day is not None for day in days]

    for key in "ab":
        (erasure,) = erased(served, table, f"--partition-key={key}", "--max-items=1")
        assert disks(erasure) == (False, [True])
    erased(served, table, "--partition-key=a", "--max-items=0", "--rewrite-now")
    assert [*map(disks, erased(served, table, "--report"))] == [(True, [])] * 3


def test_it_needs_the_right_to_delete_from_that_table_and_the_trail_lacks_the_key(served):
    own, other = (filled(served, "S", ["kept"]) for _ in range(2))
    arn = f"arn:aws:dynamodb:us-east-1:{ACCOUNT}:table/{own}"
    key = served.user(
        allow(["quorate:Erase", "quorate:DescribeErasures"]),
        allow(
            ["dynamodb:DeleteItem", "dynamodb:DescribeTable", "dynamodb:Query", "dynamodb:Scan"],
            arn,
        ),
    )
    arguments = erase_arguments(own, keys=["MARKED-ERASED"], prefixes=["MARKED-ERASED"])[2:]
    refused = served.quorate("erase", other, *arguments, key=key)
    assert (refused.code, "dynamodb:DeleteItem" in refused.err) == (1, True), refused
    assert served.quorate("erase", other, "--report").code == 1
    ran = served.quorate("erase", own, *arguments, key=key)
    assert (ran.code, "MARKED" in ran.out + ran.err) == (0, False), ran

    def trail():
        return served.quorate("audit", "--json", "--user", key.access_key).out

    wait_until(lambda: trail().count('"Erase"') == 3, 60, "the events")
    assert own in trail()
    assert "MARKED" not in trail()


def deleted_by_mistake(served, keys):
    """Return a table whose items were deleted, and a time at which it had them."""
    table = filled(served, "S", keys)
    before = str(Decimal(served.past().moment([table]).at_ms) / 1000)
    for key in keys:
        served.dynamodb.delete_item(TableName=table, Key={"pk": {"S": key}})
    return table, before


def before_the_first_write(monkeypatch, module, act):
    real, pending = module.replace_item, [act]

    def late(*arguments):
        while pending:
            pending.pop()()
        return real(*arguments)

    monkeypatch.setattr(module, "replace_item", late)


def test_a_rewind_brings_back_nothing_that_is_erased_after_its_reading(
    served, monkeypatch, tmp_path
):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    table, before = deleted_by_mistake(served, ["gone", "kept"])
    before_the_first_write(
        monkeypatch, rewinding, lambda: erased(served, *erase_arguments(table, keys=["gone"])[1:])
    )
    command = "rewind", table, "--to", before, "--parallel=1", "--yes"
    ran = served.quorate(*command)
    assert keys_in(served, table) == []
    assert (ran.code, "an erasure" in ran.err) == (1, True), ran
    assert served.quorate(*command).code == 0
    assert keys_in(served, table) == ["kept"]


def test_a_rewind_goes_on_through_another_change_of_the_rules(served, monkeypatch, tmp_path):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    table, before = deleted_by_mistake(served, ["a", "b"])

    def change():
        stream = {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"}
        served.dynamodb.update_table(TableName=table, StreamSpecification=stream)
        settled(served.dynamodb, table)

    before_the_first_write(monkeypatch, rewinding, change)
    ran = served.quorate("rewind", table, "--to", before, "--parallel=1", "--yes")
    assert (ran.code, keys_in(served, table)) == (0, ["a", "b"]), ran


def test_no_version_is_put_back_that_is_erased_after_its_reading(served, monkeypatch):
    table, before = deleted_by_mistake(served, ["gone"])
    before_the_first_write(
        monkeypatch, history, lambda: erased(served, *erase_arguments(table, keys=["gone"])[1:])
    )
    ran = served.quorate("history", table, '{"pk": "gone"}', "--put-back", before)
    assert keys_in(served, table) == []
    assert (ran.code, "an erasure" in ran.err) == (1, True), ran
