"""What `quorate items` does, prints and refuses."""

import json
from collections.abc import Iterator
from itertools import count
from types import SimpleNamespace
from unittest import mock

import pytest

from cli.base.failures import CommandFailed
from cli.client.tables import ITEMS_STATE_TABLE
from cli.items.jobs import JobTable
from tests.conformance.tables import create_request
from tests.local.database import INDEX
from tests.local.items.served import Served, cancelled, error, item, served, values
from tests.local.items.test_crashes import Killed
from tests.support.waiting import wait_until

ADD = ("--update-expression", "ADD n :one", "--all-items", *values(one=1))
ODD = ("--filter-expression", "odd = :one", *values(one=1))


@pytest.fixture(scope="module")
def database() -> Iterator[Served]:
    with served() as it:
        yield it


def numbered(size: int = 60, **more) -> list[dict]:
    return [item(pk=f"k{number}", n=0, odd=number % 2, **more) for number in range(size)]


def numbers(database: Served, table: str) -> list[int]:
    return sorted(int(each["n"]["N"]) for each in database.scan(table))


def state_rows(database: Served, table: str) -> list[dict]:
    return [each for each in database.scan(ITEMS_STATE_TABLE) if each["table_name"]["S"] == table]


def kill(database: Served, *words: str, commits: int = 2) -> None:
    """Run a command with one segment, and kill it when it has committed so many times."""
    seen = count()

    def post(operation, request):
        is_commit = "ReturnConsumedCapacity" in request and operation == "TransactWriteItems"
        if is_commit and next(seen) == commits:
            raise Killed
        return database.post(operation, request)

    with pytest.raises(Killed):
        database.items(*words, "--parallel=1", post=post)


def before_first_write(database: Served, act):
    """Return a network on which `act` happens between the first read and the write of its items."""
    acts = [act]

    def post(operation, request):
        actions = request.get("TransactItems", ())
        is_single = operation in ("PutItem", "UpdateItem", "DeleteItem")
        if acts and (
            any("Update" in each for each in actions)
            or (is_single and request["TableName"] != ITEMS_STATE_TABLE)
        ):
            acts.pop()()
        return database.post(operation, request)

    return post


def test_a_count_and_a_dry_run_only_read(database):
    table, operations = database.table(numbered()), set()

    def post(operation, request):
        operations.add(operation)
        return database.post(operation, request)

    assert database.items("count", table, post=post)[:2] == (0, "60\n")
    assert database.items("count", table, *ODD, post=post)[:2] == (0, "30\n")
    code, out, _ = database.items("delete", table, *ODD, post=post)
    assert (code, out.count("would delete {")) == (3, 5)
    assert out.endswith(
        "30 of the 60 items read would be deleted. Nothing was written: add --yes\n"
    )
    code, out, _ = database.items("update", table, *ADD, post=post)
    assert (code, out.count(': {"n":{"N":"0"}} -> {"n":{"N":"1"}}\n')) == (3, 5)
    nothing = ("--filter-expression", "attribute_exists(absent)")
    assert database.items("delete", table, *nothing, post=post).code == 0
    assert operations == {"DescribeTable", "Scan", "Query"}


def test_a_deletion_takes_what_matches_leaves_no_state_and_can_be_repeated(database):
    table = database.table([])
    for _ in range(2):
        database.put(table, numbered())
        assert database.items("delete", table, *ODD, "--yes")[:2] == (0, f"{table}: 30 deleted\n")
        assert [each["odd"]["N"] for each in database.scan(table)] == ["0"] * 30
        assert not state_rows(database, table)
    assert database.items("delete", table, "--all-items", "--yes").code == 0
    assert not database.scan(table)


@pytest.mark.parametrize("action", [("delete",), ("update", "--update-expression=REMOVE n")])
def test_without_recovery_a_selection_is_counted_first_and_needs_its_amount(database, action):
    table = database.table(numbered())
    words, before = (action[0], table, *action[1:], *ODD, "--yes"), database.scan(table)
    for limit, has_recovery in (
        ((), False),
        (("--max-items=29",), False),
        (("--max-items=29",), True),
    ):
        code, _, err = database.items(*words, *limit, has_recovery=has_recovery)
        assert (code, "30 of the 60 items read match" in err) == (1, True), err
        assert err.endswith("give --max-items 30\n")
    assert database.scan(table) == before
    assert database.items("jobs", table).out == f"{table} has no stored jobs\n"
    ended = database.items(*words, "--max-items=30", has_recovery=False)
    assert ended[:2] == (0, f"{table}: 30 {action[0]}d\n")


def test_only_a_real_recovery_spares_the_amount_and_all_items_name_theirs(database):
    table = database.table(numbered())
    nothing = "delete", table, "--filter-expression=attribute_exists(absent)", "--yes"
    assert database.items(*nothing, has_recovery=False).code == 0
    on = {"PointInTimeRecoveryEnabled": True}
    database.call("UpdateContinuousBackups", TableName=table, PointInTimeRecoverySpecification=on)

    def denying(operation, request):
        is_denied = operation == "DescribeContinuousBackups"
        return error("AccessDeniedException") if is_denied else database.post(operation, request)

    words = "delete", table, *ODD, "--yes"
    assert "--max-items 30" in database.items(*words, post=denying, has_recovery=False).err
    assert database.items(*words, has_recovery=False).code == 0
    other = database.table(numbered(7))
    ended = database.items("delete", other, "--all-items", "--yes", has_recovery=False)
    assert (ended.code, "deletes all of about 7 items" in ended.err) == (0, True), ended


def test_a_resumed_job_is_not_counted_again(database):
    table = database.table(numbered())
    words = "delete", table, *ODD, "--yes"
    with mock.patch.object(JobTable, "store", side_effect=Killed), pytest.raises(Killed):
        database.items(*words, "--max-items=30", has_recovery=False)
    assert database.items(*words, has_recovery=False).code == 0
    assert len(database.scan(table)) == 30


def test_a_key_condition_makes_it_a_query_and_keys_of_every_type_resume(database):
    keys = [{"B": "AP8="}, {"B": "AQ=="}]
    items = [item(pk=pk, sk=sk, n=0) for pk in keys for sk in range(70)]
    table = database.table(items, "BN")
    words = (
        *("update", table, "--update-expression", "ADD #k0 :one", "--yes"),
        *("--key-condition-expression", "pk = :pk AND sk >= :one"),
        *("--expression-attribute-names", '{"#k0": "n"}', *values(one=1, pk=keys[0])),
    )
    kill(database, *words)

    def post(operation, request):
        assert operation != "Scan"
        return database.post(operation, request)

    code, out, err = database.items(*words, post=post)
    assert (code, out) == (0, f"{table}: 69 updated\n")
    assert "resuming the job update-" in err
    assert numbers(database, table) == [0] * 71 + [1] * 69


def test_an_update_brings_no_deleted_item_back(database):
    table = database.table(numbered(5))
    post = before_first_write(
        database, lambda: database.call("DeleteItem", TableName=table, Key=item(pk="k3"))
    )
    code, out, _ = database.items("update", table, *ADD, "--yes", "--parallel=1", post=post)
    assert (code, out) == (0, f"{table}: 4 updated, 1 skipped (gone or no longer matching)\n")
    assert numbers(database, table) == [1] * 4


@pytest.mark.parametrize(
    "selection",
    [("--key-condition-expression", "g = :g", *values(g="a")), ("--all-items",)],
    ids=["query", "scan"],
)
def test_a_deletion_through_an_index_spares_an_item_that_has_left_it(database, selection):
    table = database.table([*numbered(g="a"), item(pk="outside", n=7)], **INDEX)
    assert database.items("count", table, "--index-name=byg").out == "60\n"

    def leave():
        for each in database.call("Scan", TableName=table, IndexName="byg", Limit=1)["Items"]:
            database.put(table, [item(pk=each["pk"], n=8)])

    words = ("delete", table, "--index-name=byg", *selection, "--yes", "--parallel=1", "--json")
    report = database.items(*words, post=before_first_write(database, leave)).report
    assert (report["written"], report["skipped"], numbers(database, table)) == (59, 1, [7, 8])


@pytest.mark.parametrize(
    "text",
    ["(odd = :one)", " ( odd = :one ) ", "(odd = :one) OR (n = :one)", "n = :one OR odd = :one"],
)
def test_a_filter_becomes_the_condition_whatever_its_parentheses(database, text):
    table = database.table(numbered(4))
    ended = database.items("delete", table, "--filter-expression", text, *values(one=1), "--yes")
    assert ended[:2] == (0, f"{table}: 2 deleted\n")


def test_refused_items_are_named_and_the_others_are_updated(database):
    hostile = "\x1b[2J\u202e"
    full = item(pk="full", n=0, padding="x" * (400 * 1024 - 30))
    table = database.table([*numbered(), item(pk=hostile, n="text"), full])
    update = ("--update-expression", "ADD n :one SET note = :note", *values(one=1, note="y" * 99))
    code, out, _ = database.items("update", table, *update, "--all-items")
    assert (code, out.count("would be refused {")) == (3, 1)
    code, out, _ = database.items("update", table, *update, "--all-items", "--yes")
    *refusals, last = out.splitlines()
    assert (code, last) == (4, f"{table}: 60 updated, 2 refused")
    assert sorted(refusals) == [
        r'refused {"pk":{"S":"\u001b[2J\u202e"}}: An operand in the update expression has an incorrect data type',
        'refused {"pk":{"S":"full"}}: Item size to update has exceeded the maximum allowed size',
    ]


def test_the_keys_of_refused_items_are_kept_until_the_end_of_their_job_has_named_them(database):
    table = database.table([item(pk="a", sk=sk, n="text") for sk in range(60)], "SN")
    words = ("update", table, *ADD, "--yes", "--job=j", "--json")
    with mock.patch.object(JobTable, "finish", side_effect=Killed), pytest.raises(Killed):
        database.items(*words)
    assert "incorrect data type" in str(state_rows(database, table))
    assert len(database.items(*words).report["refused_items"]) == 60
    assert "sk" not in str(state_rows(database, table)).replace("skipped", "")
    again = database.items(*words)
    assert (again.code, again.report["refused"], again.report["refused_items"]) == (4, 60, [])


@pytest.mark.parametrize("is_finished", [True, False], ids=["finished", "killed at its end"])
def test_a_deletion_that_is_repeated_counts_again_and_fails_if_items_are_back(
    database, is_finished
):
    table = database.table(numbered())
    words = ("delete", table, *ODD, "--yes", "--job=purge")
    if is_finished:
        for _ in range(2):
            assert database.items(*words)[:2] == (0, f"{table}: 30 deleted\n")
    else:
        with mock.patch.object(JobTable, "finish", side_effect=Killed), pytest.raises(Killed):
            database.items(*words)
    database.put(table, numbered())
    code, out, err = database.items(*words)
    assert (code, out, "30 items match now" in err, "resumes" in err) == (1, "", True, False)
    report = database.items(*words, "--json").report
    assert (report["matching_now"], report["complete"]) == (30, False)
    assert len(database.scan(table)) == 60
    assert database.items(*words[:-1], "--job=again")[:2] == (0, f"{table}: 30 deleted\n")


@pytest.mark.parametrize(
    ("update", "refused"), [("SET n = :one", 4), ("REMOVE g SET n = :one", 0), ("SET g = n", 6)]
)
def test_a_dry_run_counts_the_items_that_a_global_index_s_key_fails(database, update, refused):
    old = [{"NULL": True}, 5, "", "x" * 2049, "x" * 2048, "fine"]
    table = database.table([item(pk=f"k{at}", n=0, g=g) for at, g in enumerate(old)])
    database.call(
        "UpdateTable",
        TableName=table,
        AttributeDefinitions=INDEX["AttributeDefinitions"],
        GlobalSecondaryIndexUpdates=[{"Create": INDEX["GlobalSecondaryIndexes"][0]}],
    )

    def is_active() -> bool:
        (index,) = database.call("DescribeTable", TableName=table)["Table"][
            "GlobalSecondaryIndexes"
        ]
        return index["IndexStatus"] == "ACTIVE"

    wait_until(is_active, 60, "the index")
    words = ("update", table, "--update-expression", update, "--json", *values(one=1))
    words += ("--filter-expression", "n < :one")
    dry, real = database.items(*words).report, database.items(*words, "--yes").report
    assert (dry["refused"], real["refused"]) == (refused, refused)
    assert all(each in real["refused_items"] for each in dry["refused_items"])


def test_a_dry_run_counts_the_items_that_a_local_index_s_key_fails(database):
    keys = [{"AttributeName": "pk", "KeyType": "HASH"}, {"AttributeName": "l", "KeyType": "RANGE"}]
    table = database.table(
        [item(pk="a", sk=str(at), n=n) for at, n in enumerate(["x" * 1024, "x" * 1025, 1])],
        "SS",
        AttributeDefinitions=[
            {"AttributeName": name, "AttributeType": "S"} for name in ("pk", "sk", "l")
        ],
        LocalSecondaryIndexes=[
            {"IndexName": "byl", "KeySchema": keys, "Projection": {"ProjectionType": "KEYS_ONLY"}}
        ],
    )
    words = ("update", table, "--update-expression", "SET l = n", "--all-items", "--json")
    dry, real = database.items(*words).report, database.items(*words, "--yes").report
    assert (dry["refused"], dry["refused_items"]) == (2, real["refused_items"])


def test_items_that_are_too_large_for_one_transaction_take_several(database):
    table = database.table(numbered(24))
    update = ("--update-expression", "ADD n :one SET a = :a", *values(one=1, a="x" * 390_000))
    ended = database.items("update", table, *update, "--all-items", "--yes", "--parallel=1")
    assert (ended.code, numbers(database, table)) == (0, [1] * 24)


def test_an_update_that_all_items_refuse_stops_and_does_not_block_the_right_one(database):
    table = database.table(numbered(200))
    wrong = ("--update-expression", "SET n = absent + :one", "--all-items", *values(one=1))
    code, out, err = database.items(
        "update", table, *wrong, "--yes", "--max-refused=5", "--parallel=1"
    )
    assert (code, out.count("refused {")) == (1, 10)
    assert "refused more than 5 items" in err
    assert "resumes" not in err
    assert not state_rows(database, table)
    assert database.items("update", table, *ADD, "--yes").code == 0


def test_an_unfinished_job_is_only_resumed_with_its_own_arguments(database):
    table = database.table(numbered())
    kill(database, "update", table, *ADD, "--yes", "--job=first")
    other = (*ADD[:3], *values(one=2))
    before = numbers(database, table)
    assert set(before) == {0, 1}
    for words, message in (
        ((*other, "--job=first"), "the job first was started with other arguments"),
        (
            other,
            "the job first is not finished, and has other arguments (update; update: ADD n :one)",
        ),
        ((*ADD, "--job=second"), "the job first does the same, and is not finished"),
    ):
        for yes in ((), ("--yes",)):
            ended = database.items("update", table, *words, *yes)
            assert ended.code == (1 if yes else 3)
            assert message in ended.err
    assert numbers(database, table) == before
    respelt = ("--update-expression", " ADD  n :one", "--all-items", *values(one={"N": "1.0"}))
    assert database.items("update", table, *respelt, "--yes", "--rate=9").code == 0
    assert numbers(database, table) == [1] * 60


def test_a_finished_update_is_repeated_only_under_a_new_name_or_when_it_is_forgotten(database):
    table = database.table(numbered())
    update = ("update", table, *ADD, "--yes", "--json")
    name = database.items(*update).report["job"]
    again = database.items(*update)
    assert again.code == 1
    assert f"as the job {name}, and is not repeated" in again.err
    shown = database.items(*update, "--job", name)
    assert (shown.code, shown.report["finished_earlier"], shown.report["written"]) == (0, True, 60)
    assert numbers(database, table) == [1] * 60
    assert database.items(*update, "--job=more").code == 0
    listed = database.items("jobs", table, "--json").report
    assert {(each["job"], each["written"]) for each in listed} == {(name, 60), ("more", 60)}
    assert database.items("forget", table, name).code == 3
    assert database.items("jobs", table).out.count("60 updated; update: ADD n :one\n") == 2
    for each in (name, "more"):
        assert database.items("forget", table, each, "--yes").code == 0
    assert not state_rows(database, table)
    assert database.items(*update).code == 0
    assert numbers(database, table) == [3] * 60


def test_a_job_is_not_resumed_on_a_later_table_of_its_name(database):
    table = database.table(numbered())
    kill(database, "update", table, *ADD, "--yes", "--job=first")
    database.call("DeleteTable", TableName=table)
    database.call(
        "CreateTable",
        TableName=table,
        KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "pk", "AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
    )
    assert "earlier table" in database.items("update", table, *ADD, "--yes", "--job=first").err


@pytest.mark.parametrize(
    ("other", "message"),
    [
        (("update", *ADD, "--job=job"), "another process has taken over the job job"),
        (("forget", "job"), "the progress of the job job was removed by someone else"),
    ],
)
def test_a_process_stops_when_another_takes_or_forgets_its_job(database, other, message):
    table = database.table(numbered())
    post = before_first_write(
        database, lambda: database.items(other[0], table, *other[1:], "--yes")
    )
    ended = database.items("update", table, *ADD, "--job=job", "--yes", "--parallel=1", post=post)
    assert (ended.code, ended.err.splitlines()[-1]) == (1, f"quorate: {message}")
    assert numbers(database, table) == [int(other[0] == "update")] * 60


def test_no_resumption_is_promised_when_the_state_table_is_gone(database):
    table, commits = database.table(numbered()), count()

    def post(operation, request):
        if any("Update" in each for each in request.get("TransactItems", ())) and next(commits):
            database.call("DeleteTable", TableName=ITEMS_STATE_TABLE)
        return database.post(operation, request)

    ended = database.items("update", table, *ADD, "--yes", "--parallel=1", post=post)
    assert (ended.code, "ResourceNotFoundException" in ended.err) == (1, True)
    assert "resumes" not in ended.err


def test_a_job_is_not_called_complete_if_the_endpoint_has_lost_its_last_batch(database):
    table, commits = database.table(numbered(12)), count()

    def post(operation, request):
        if any("Update" in each for each in request.get("TransactItems", ())) and next(commits):
            return 200, b"{}"
        return database.post(operation, request)

    words = ("update", table, *ADD, "--yes", "--parallel=1")
    ended = database.items(*words, post=post)
    assert (ended.code, "has lost transactions" in ended.err) == (1, True)
    assert (database.items(*words).code, numbers(database, table)) == (0, [1] * 12)


def test_a_named_count_resumes(database):
    table = database.table(numbered(300))
    words = ("count", table, *ODD, "--job=odd", "--read-units=4", "--json")
    kill(database, *words, commits=1)
    ended = database.items(*words)
    assert "resuming the job odd" in ended.err
    assert (ended.code, ended.report["matched"], ended.report["read"]) == (0, 150, 300)


@pytest.mark.parametrize(
    ("flags", "members", "seconds"),
    [
        (["--rate=10"], {}, 20),
        (["--write-units=10"], {}, 120),  # each item takes 2 * 3 units
        (["--read-units=5"], {}, 28),  # 123 units, and the rounding of each page
        ([], {"OnDemandThroughput": {"MaxWriteRequestUnits": 400}}, 12),
    ],
)
def test_the_pace_holds_and_progress_is_shown(database, flags, members, seconds):
    table = database.table(numbered(200, padding="x" * 2500))
    if members:
        database.call("UpdateTable", TableName=table, **members)
    began_at = database.clock.monotonic_s()
    ended = database.items("update", table, *ADD, "--yes", "--parallel=1", *flags)
    assert ended.code == 0
    assert database.clock.monotonic_s() - began_at == pytest.approx(seconds, rel=0.2)
    assert seconds < 20 or " items read, " in ended.err


def test_a_batch_that_is_always_throttled_is_halved(database):
    table = database.table(numbered())

    def post(operation, request):
        size = len(request.get("TransactItems", ()))
        if size > 4:
            return cancelled(["None"] * (size - 1) + ["ProvisionedThroughputExceeded"])
        return database.post(operation, request)

    assert database.items("update", table, *ADD, "--yes", "--parallel=1", post=post).code == 0
    assert numbers(database, table) == [1] * 60


@pytest.mark.parametrize(
    "answer",
    [
        error("AccessDeniedException"),
        error("ValidationException", "KMS key disabled"),
        (200, b"<a>"),
    ],
)
def test_a_failure_that_is_no_item_s_fault_stops_the_job_and_blames_none(database, answer):
    table, commits = database.table(numbered()), count()

    def post(operation, request):
        if any("Update" in each for each in request.get("TransactItems", ())) and next(commits):
            return answer
        return database.post(operation, request)

    words = ("update", table, *ADD, "--yes", "--parallel=1")
    code, out, err = database.items(*words, post=post)
    assert (code, out) == (1, f"{table}: not finished; so far 10 updated\n")
    assert "the same command resumes" in err
    assert database.items(*words)[:2] == (0, f"{table}: 60 updated\n")


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (["--filter-expression", ""], "The expression can not be empty"),
        (["--filter-expression", "n ="], "Invalid FilterExpression: Syntax error"),
        (["--filter-expression", "n = :a"], "attribute value: :a"),
        (["--filter-expression", "n = :a", *values(a=1, b=2)], "unused in expressions: keys: {:b}"),
        (["--filter-expression", "n = :a", *values(a={"N": "x"})], "cannot be converted"),
        (["--filter-expression", "n = :a", *values(a="\udcff")], "must be UTF-8"),
        (
            ["--filter-expression", "n = :a", "--expression-attribute-values", '{":a": {"X": 1}}'],
            "",
        ),
        (["--filter-expression", "#a = n", "--expression-attribute-names", '{"#a": 1}'], "strings"),
        (["--filter-expression", "n = odd" + " " * 4080 + "OR n = g"], "size"),
        (["--key-condition-expression", "n = :a", *values(a=1)], "missed key schema element"),
        (["--all-items", "--index-name", "absent"], "has no secondary index 'absent'"),
    ],
)
def test_bad_expressions_are_explained_and_leave_nothing(database, words, message):
    table = database.table(numbered(3))
    ended = database.items("delete", table, *words, "--yes")
    assert (ended.code, ended.out) == (1, "")
    assert message in ended.err
    assert len(database.scan(table)) == 3
    assert database.items("jobs", table).out == f"{table} has no stored jobs\n"


def test_keys_and_the_state_table_cannot_be_changed(database):
    table = database.table(numbered(3))
    key = ("--update-expression", "SET pk = :a", "--all-items", *values(a="a"), "--yes")
    assert "part of the key" in database.items("update", table, *key).err
    assert database.items("update", table, *ADD, "--yes").code == 0
    assert (
        "holds the jobs" in database.items("delete", ITEMS_STATE_TABLE, "--all-items", "--yes").err
    )
    assert "there is no table absent" in database.items("count", "absent").err


def test_an_arn_is_not_taken_for_the_table_of_that_name(database):
    table = database.table(numbered(3))
    arn = database.call("DescribeTable", TableName=table)["Table"]["TableArn"]
    for words in (("delete", arn, "--all-items", "--yes"), ("jobs", arn)):
        assert "is an ARN" in database.items(*words).err
    assert len(database.scan(table)) == 3


def test_stored_rows_of_version_1_are_resumed_and_later_ones_refused(database):
    table = database.table([item(pk="a", sk=number, n=0) for number in range(5)], "SN")
    words = (
        *("update", table, "--update-expression", "ADD n :one", "--yes", "--job=old", "--json"),
        *("--key-condition-expression", "pk = :a", *values(one=1, a="a")),
    )
    kill(database, *words, commits=0)
    (own,) = (each for each in state_rows(database, table) if each["row_name"]["S"] == "job/old")
    digest = json.loads(own["content"]["S"])["digest"]
    job = (
        f'{{"name":"old","run_id":"00ff","action":"update","digest":"{digest}","summary":"","segments":1,'
        '"started_at":1798500000.5,"finished_at":0.0}'
    )
    position = (
        '{"commits":7,"after":{"pk":{"S":"a"},"sk":{"N":"2"}},"is_done":false,'
        '"counts":{"read":3,"matched":3,"written":2,"skipped":0,"refused":1}}'
    )
    refused = '[{"key":{"pk":{"S":"a"},"sk":{"N":"0"}},"reason":"why"}]'
    rows = [
        item(row_name="job/old", run_id="00ff", content=job),
        item(row_name="00ff/segment/00", holder="1234", commits=7, content=position),
        item(row_name="00ff/refused/00/000000000003", content=refused),
    ]
    database.put(ITEMS_STATE_TABLE, [each | item(table_name=table, version=2) for each in rows])
    assert "has version 2, and this Quorate reads 1" in database.items(*words).err
    database.put(ITEMS_STATE_TABLE, [each | item(table_name=table, version=1) for each in rows])
    report = database.items(*words).report
    assert (report["written"], report["refused_items"]) == (4, json.loads(refused))
    assert [each["n"]["N"] for each in database.scan(table)] == ["0", "0", "0", "1", "1"]


def test_a_second_filter_is_refused_and_a_dry_run_wins_over_yes(database, capsys):
    table = database.table(numbered(4))
    with pytest.raises(SystemExit, match="2"):
        database.items("delete", table, "--filter-expression", "n = :one", *ODD, "--yes")
    assert "--filter-expression is given twice" in capsys.readouterr().err
    assert database.items("delete", table, *ODD, "--yes", "--dry-run").code == 3
    assert len(database.scan(table)) == 4


def test_a_filter_on_what_a_global_index_lacks_is_refused(database):
    (index,) = INDEX["GlobalSecondaryIndexes"]
    narrow = [index | {"Projection": {"ProjectionType": "INCLUDE", "NonKeyAttributes": ["n"]}}]
    table = database.table(numbered(4, g="a"), **INDEX | {"GlobalSecondaryIndexes": narrow})
    words = "delete", table, "--index-name", index["IndexName"], "--yes"
    ended = database.items(*words, *ODD)
    assert (ended.code, "lacks odd" in ended.err, len(database.scan(table))) == (1, True, 4)
    assert (
        database.items(*words, "--filter-expression", "n < :one AND g <> pk", *values(one=1)).code
        == 0
    )
    assert database.scan(table) == []


def test_values_may_be_plain_json_and_keep_their_digits(database):
    table, digits = database.table([item(pk="a")]), "0.12345678901234567890123456789"
    plain = (
        "--expression-attribute-values",
        f'{{":n": {digits}, ":s": "1", ":b": false, ":z": null}}',
    )
    update = "--update-expression", "SET n = :n, s = :s, b = :b, z = :z"
    assert database.items("update", table, *update, *plain, "--all-items", "--yes").code == 0
    assert database.scan(table) == [
        item(pk="a", n={"N": digits}, s="1", b={"BOOL": False}, z={"NULL": True})
    ]


def test_a_strong_table_at_aws_is_refused_without_a_call():
    with pytest.raises(CommandFailed, match="at AWS those have no transactions"):
        JobTable(SimpleNamespace(is_aws=True), "orders").check_can_transact_with(
            {"MultiRegionConsistency": "STRONG"}
        )


def test_an_update_does_not_go_on_in_a_table_with_another_order(database):
    table, scans = database.table(numbered(200)), count()

    def post(operation, request):
        if operation == "Scan" and next(scans) == 1:
            items = database.scan(table)
            database.call("DeleteTable", TableName=table)
            database.call("CreateTable", **create_request(table, "S"))
            database.put(table, items)
        return database.post(operation, request)

    words = ("update", table, *ADD, "--yes", "--parallel=1", "--read-units=10")
    code, _, err = database.items(*words, post=post)
    assert (code, "replaced or converted while it was read" in err, "resumes" in err) == (
        1,
        True,
        False,
    )
    assert set(numbers(database, table)) == {0, 1}
    assert "before the table was replaced or converted" in database.items(*words).err


@pytest.mark.parametrize(("units", "limit"), [(4399, 10), (4400, 11), (10**9, 1000)])
def test_a_first_page_grows_only_if_the_pace_has_room_for_the_largest_items(database, units, limit):
    table, limits = database.table(numbered(3)), []

    def post(operation, request):
        if operation == "Scan":
            limits.append(request["Limit"])
        return database.post(operation, request)

    ended = database.items("count", table, "--parallel=1", f"--read-units={units}", post=post)
    assert (ended.out, limits) == ("3\n", [limit])
