"""`quorate erase` counts before it asks, and refuses what one slip would make of a request."""

import io
import json
import logging
import sys
from base64 import b64encode
from unittest import mock

import pytest

from admin.control.erasures import counting
from admin.control.erasures.eraser import Eraser
from cli.erasing import running
from cli.operating.partitions import Failed, ask_admin
from proto.admin_pb2 import EraseRequest
from runtime.cluster.table_client import TableClient
from tests.conformance.tables import create_request
from tests.local.permissions.harness import ACCOUNT, allow
from tests.local.rewinding.past.test_erase import erased, filled, keys_in
from tests.support.erasing import erase_arguments, erase_fields
from tests.support.keyed_tables import settled
from tests.support.waiting import wait_until

TENANTS = [f"tenant-{number}#{half}" for number in range(20) for half in "ab"]


def tenants(served, **members):
    """Return a table with twenty tenants, each with seven items under two partition keys."""
    table = served.table("SS", **members)
    for key in TENANTS:
        items = [{"pk": {"S": key}, "sk": {"S": sk}} for sk in "1234"[: 3 + key.endswith("a")]]
        requests = [{"PutRequest": {"Item": each}} for each in items]
        served.dynamodb.batch_write_item(RequestItems={table: requests})
    return table


@pytest.fixture(scope="module")
def untouched(served):
    """A table from which no test may erase."""
    yield (table := tenants(served))
    assert len(keys_in(served, table)) == 140
    assert "has no erasure" in served.quorate("erase", table, "--report").err


def call(served, **fields):
    return ask_admin(served.past()._admin, lambda stub: stub.Erase(EraseRequest(**fields)))


@pytest.mark.parametrize(
    ("arguments", "says"),
    [
        ("--partition-key-prefix=tenant-1 --max-items=999", "77 items with 22 partition keys, 55%"),
        ("--partition-key-prefix=tenant-1 --max-items=999", "inside a word or number of 20 "),
        ("--partition-key-prefix=tenant- --max-items=999", "inside a word or number of 40 "),
        ("--partition-key-prefix=tenant-1 --allow-broad-prefix --max-items=7", "--max-items 77"),
        ("--partition-key-prefix=tenant-1 --allow-no-match --dry-run", "--allow-broad-prefix"),
        ("--partition-key=tenant-4# --max-items=7", "the key matches no item"),
        ("--partition-key=tenant-4#a --partition-key=tenant-4#c --max-items=7", "key 2 matches no"),
        ("--partition-key=tenant-4#a --partition-key-prefix=tenant4# --max-items=7", "prefix matches no"),
        ("--partition-key-prefix=tenant-4# --max-items=6", "give --max-items 7"),
        ("--partition-key-prefix=tenant-4# --max-items=6 --yes --dry-run", "give --max-items 7"),
        ("--partition-key-prefix=tenant-4# --yes", "give --max-items 7"),
        ("--partition-key-prefix=tenant-4#", "give --max-items 7"),
    ],
)  # fmt: skip
def test_a_slip_is_refused_with_the_amount_and_without_the_key(served, untouched, arguments, says):
    ran = served.quorate("erase", untouched, *arguments.split(), "--json")
    assert (ran.code, says in json.loads(ran.out)["failure"]) == (1, True), ran
    assert "tenant" not in ran.out + ran.err


@pytest.mark.parametrize("page_items", [2, counting.PAGE_ITEMS])
def test_a_dry_run_counts_and_changes_nothing(served, untouched, monkeypatch, page_items):
    monkeypatch.setattr(counting, "PAGE_ITEMS", page_items)
    keys = "--partition-key=tenant-4#a", "--partition-key=tenant-5#b", "--dry-run"
    ran = served.quorate("erase", untouched, *keys, "--max-items=7")
    shown = "The erasure matches 7 items with 2 partition keys, 5% of the table's 140.\n"
    assert ran == (3, shown, "")
    ran = served.quorate("erase", untouched, *keys, "--partition-key-prefix=tenant-4#", "--json")
    assert ran.code == 3
    assert json.loads(ran.out)["count"] == {
        "items": 10, "partition_keys": 3, "table_items": 140, "items_by_key": [4, 3],
        "items_by_prefix": [7], "is_repeated": False, "is_of_backup": False,
    }  # fmt: skip


def test_the_exact_amount_erases_and_a_repetition_succeeds(served):
    table = tenants(served)
    command = "erase", table, "--partition-key-prefix=tenant-1#", "--partition-key=tenant-2#a"
    for items in (11, 0):
        ran = served.quorate(*command, "--max-items=11", "--json")
        answer = json.loads(ran.out)
        assert (ran.code, answer["count"]["items"]) == (0, items), ran
        assert answer["erasures"][0]["deleted"] == items
        assert f"matches {items} items" in ran.err
    assert served.quorate(*command, "--dry-run").code == 0
    assert served.quorate(*command, "--yes").code == 0
    assert len(keys_in(served, table)) == 129
    for covered in ("--partition-key=tenant-1#b", "--partition-key-prefix=tenant-1#b"):
        assert served.quorate("erase", table, covered, "--dry-run").code == 0
    wider = served.quorate("erase", table, "--partition-key-prefix=tenant-2#a", "--dry-run")
    assert (wider.code, "matches no item" in wider.err) == (1, True), wider


def test_another_tables_erasure_under_the_same_name_is_no_repetition(served):
    table = filled(served, "S", ["ada"])
    erased(served, table, "--partition-key=ada", "--max-items=1")
    served.dynamodb.delete_table(TableName=table)
    wait_until(lambda: table not in served.dynamodb.list_tables()["TableNames"], 30, "the deletion")
    served.dynamodb.create_table(**create_request(table, "S"))
    settled(served.dynamodb, table)
    assert "matches no item" in served.quorate("erase", table, "--partition-key=ada", "--yes").err


def test_a_binary_prefix_is_judged_where_it_is_text(served):
    table = filled(served, "B", [b"tenant-1\0\xff", b"tenant-10\0\xff", b"other"])
    cut, whole = (
        f"--partition-key-prefix={b64encode(e).decode()}" for e in (b"tenant-1", b"tenant-1\0")
    )
    assert "inside a word" in served.quorate("erase", table, cut, "--max-items=9").err
    erased(served, table, whole, "--max-items=1")
    assert keys_in(served, table) == [b"other", b"tenant-10\0\xff"]


def test_a_person_sees_the_amount_and_agrees_to_no_more_than_that(served, monkeypatch):
    table, demand_consent = filled(served, "S", ["a#1", "b#1"]), running.demand_consent

    def ask_while_an_item_comes(loss, flag, err, *, is_given):
        assert "matches 1 item with 1 partition key, 50%" in err.getvalue()
        err.isatty = sys.stdin.isatty = lambda: True
        served.dynamodb.put_item(TableName=table, Item={"pk": {"S": "a#2"}})
        demand_consent(loss, flag, err, is_given=is_given)

    monkeypatch.setattr(sys, "stdin", io.StringIO("y\n"))
    monkeypatch.setattr(running, "demand_consent", ask_while_an_item_comes)
    ran = served.quorate("erase", table, "--partition-key-prefix=a#")
    assert (ran.code, "Go on?" in ran.err, "more than the 1 " in ran.err) == (1, True, True), ran
    assert len(keys_in(served, table)) == 3


def test_the_admin_itself_refuses_a_request_without_the_amount_or_before_the_upgrade(
    served, untouched, monkeypatch
):
    fields = {"table_name": untouched, "prefixes": ["tenant-4#"]}
    with pytest.raises(Failed, match="must name its number of items"):
        call(served, **fields)
    with pytest.raises(Failed, match="more than the 6 "):
        call(served, **fields, max_items=6)
    assert call(served, **fields, max_items=7, only_checks=True).erasure_id == ""


def test_only_who_may_read_the_items_gets_a_count(served, caplog):
    table = filled(served, "S", ["MARKED#1", "MARKED#2", "other"])
    arn = f"arn:aws:dynamodb:us-east-1:{ACCOUNT}:table/{table}"

    def user(*operations):
        actions = [f"dynamodb:{each}" for each in ("DeleteItem", "DescribeTable", *operations)]
        return served.user(
            allow(["quorate:Erase", "quorate:DescribeErasures"]), allow(actions, arn)
        )

    def is_denied(key, operation, *arguments):
        ran = served.quorate("erase", table, *arguments, key=key)
        return (ran.code, ran.out, f"dynamodb:{operation}" in ran.err) == (1, "", True)

    caplog.set_level(logging.INFO)
    blind, querying, scanning = user(), user("Query"), user("Query", "Scan")
    assert is_denied(blind, "Query", "--partition-key=MARKED#1", "--dry-run")
    assert is_denied(blind, "Query", "--partition-key=MARKED#9", "--dry-run")
    assert is_denied(querying, "Scan", "--partition-key-prefix=MARKED#", "--dry-run")
    assert served.quorate(*erase_arguments(table, keys=["MARKED#1"]), key=querying).code == 0
    assert is_denied(blind, "Query", "--report")
    assert served.quorate(*erase_arguments(table, prefixes=["MARKED#"]), key=scanning).code == 0
    assert is_denied(querying, "Scan", "--report")
    assert not [each for each in caplog.records if "MARKED" in repr(vars(each))]


@pytest.fixture
def items_read(monkeypatch):
    """The number of items in each page that the admin reads."""
    sizes, page = [], TableClient.page

    async def noted(client, *arguments, **options):
        found = await page(client, *arguments, **options)
        if client.table.name.startswith("t-"):
            sizes.append(len(found.bodies))
        return found

    monkeypatch.setattr(TableClient, "page", noted)
    return sizes


def test_a_count_reads_only_a_whole_keys_items_and_the_table_once_for_all_prefixes(
    served, untouched, items_read
):
    served.quorate("erase", untouched, "--partition-key=tenant-4#a", "--dry-run")
    assert items_read == [4]
    prefixes = (f"--partition-key-prefix=tenant-{number}#" for number in range(10))
    assert served.quorate("erase", untouched, *prefixes, "--dry-run").code == 3
    assert sum(items_read) == 4 + 140


def test_an_erasure_of_a_whole_key_reads_no_other_items(served, items_read):
    table = tenants(served)
    (erasure,) = erased(served, table, "--partition-key=tenant-4#a", "--max-items=4")
    assert (erasure["deleted"], erasure["left"], sum(items_read)) == (4, 0, 8)


def test_a_report_reads_the_table_once_and_the_store_only_where_holders_differ(
    served, items_read, monkeypatch
):
    table, looks = tenants(served), []

    def erase_each(keys):
        for key in keys:
            call(served, **erase_fields(table, keys=[key]))
        wait_until(lambda: served.quorate("erase", table, "--report").code == 0, 60, "the end")

    erase_each(TENANTS[:12])
    served.dynamodb.create_backup(TableName=table, BackupName="between")
    wait_until(
        lambda: "AVAILABLE" in str(served.dynamodb.list_backups(TableName=table)), 60, "the backup"
    )
    erase_each(TENANTS[12:32])
    served.dynamodb.put_item(TableName=table, Item={"pk": {"S": TENANTS[3]}, "sk": {"S": "1"}})
    holders = served.server.admin.backups.holders
    find = holders.of
    monkeypatch.setattr(holders, "of", lambda rows: looks.append(rows) or find(rows))
    items_read.clear()
    erasures = erased(served, table, "--report")
    assert (sum(items_read), len(looks)) == (8 // 2 * 7 + 1, 1)
    assert [each["written_later"] for each in erasures] == [n == 3 for n in range(32)]
    for each in erasures:
        (alone,) = erased(served, table, "--report", each["id"])
        assert alone == each
    assert ["between" in str(each["holders"]) for each in erasures[12:]] == [True] * 20


def test_a_report_finds_an_item_that_is_not_deleted_yet(served, monkeypatch):
    table = filled(served, "S", ["a#1", "a#2", "b"])
    with monkeypatch.context() as patch:
        patch.setattr(Eraser, "reconcile", mock.AsyncMock())
        for request in ({"keys": ["b"]}, {"prefixes": ["a#"]}):
            call(served, **erase_fields(table, **request))
        ran = served.quorate("erase", table, "--report", "--json")
        assert (ran.code, [each["left"] for each in json.loads(ran.out)["erasures"]]) == (1, [1, 2])
