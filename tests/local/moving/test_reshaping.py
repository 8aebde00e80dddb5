"""`quorate copy` with a filter, a function and `--replace`, and with old items that an index leaves out."""

import asyncio
import json
import os
import signal
import time
from contextlib import closing

import pytest

from cli.client import endpoints
from cli.client.writing import Writer
from cli.copying.comparing.comparison import Comparison
from cli.main import main
from quorate.testing import local
from tests.conformance.tables import create_request
from tests.local.backups.operators import operated
from tests.local.backups.test_copy_command import apply, write_export
from tests.local.database import on_loop
from tests.local.moving.test_follow_command import REGIONS, Sides, stream
from tests.local.moving.test_protections import SWITCH
from tests.support import vectors
from tests.support.waiting import wait_until

BY_G = {
    "AttributeDefinitions": [{"AttributeName": "g", "AttributeType": "S"}],
    "GlobalSecondaryIndexUpdates": [
        {
            "Create": {
                "IndexName": "byg",
                "KeySchema": [{"AttributeName": "g", "KeyType": "HASH"}],
                "Projection": {"ProjectionType": "ALL"},
            }
        }
    ],
}
NEW_KEY = json.loads(
    json.dumps(create_request("orders", "SN")).replace('"pk"', '"g"').replace('"sk"', '"n"')
)
UNFIT = ({"NULL": True}, {"N": "1"}, {"S": ""}, {"S": "x" * 2049})


class Tables(Sides):
    """The source has `orders` with 20 items."""

    def __init__(self, server, folder, capsys):
        super().__init__(server, folder)
        self._capsys = capsys
        self.source.create_table(**create_request("orders", "S"), **stream())
        for number in range(20):
            self.put(number)

    def put(self, number, client=None, **more):
        item = {"pk": {"S": str(number)}, "n": {"N": str(number)}, "g": {"S": "a"}} | more
        (client or self.old).put_item(TableName="orders", Item=item)

    def copy(self, *words, body=None, to=None):
        if body is not None:
            (self._folder / "f.py").write_text(
                f"import time, uuid\ndef transform(item):\n    {body}\n"
            )
            words += ("--transform", str(self._folder / "f.py"))
        code = main(
            ["copy", "--from", self.source.endpoint, "--to", to or self.target.endpoint, *words]
        )
        self.out, self.err = self._capsys.readouterr()
        return code

    def items(self, side=None):
        return sorted(
            (side or self.target).client().scan(TableName="orders", ConsistentRead=True)["Items"],
            key=lambda each: json.dumps(each, sort_keys=True),
        )

    def indexes(self, client=None):
        table = (client or self.new).describe_table(TableName="orders")["Table"]
        both = (*table.get("GlobalSecondaryIndexes", ()), *table.get("VectorIndexes", ()))
        return {each["IndexName"]: each["IndexStatus"] for each in both}

    def add_old_items(self):
        """Give the source two indexes, and five items that they leave out."""
        for number, value in enumerate(UNFIT, 20):
            self.put(number, g=value)
        self.put(24, **{vectors.index()["VectorAttribute"]["AttributeName"]: {"S": "no vector"}})
        for change in (BY_G | {"TableName": "orders"}, vectors.addition(vectors.index(), "orders")):
            self.source.client().update_table(**change)
            wait_until(
                lambda: set(self.indexes(self.source.client()).values()) == {"ACTIVE"},
                60,
                "it is built",
            )

    def assert_whole(self):
        assert self.items() == self.items(self.source)
        assert self.indexes() == {"byg": "ACTIVE", "near": "ACTIVE"}
        assert self.new.scan(TableName="orders", IndexName="byg")["Count"] == 21


@pytest.fixture(scope="module")
def server():
    with local(f"--regions={','.join(REGIONS)}") as database:
        yield database


@pytest.fixture
def tables(server, tmp_path, monkeypatch, capsys):
    for name in [name for name in os.environ if name.startswith(("AWS_", "QUORATE_"))]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    monkeypatch.setattr(endpoints, "FIRST_PAUSE_S", 0.01)
    server.reset()
    with closing(Tables(server, tmp_path, capsys)) as made:
        yield made


def after_first_write(monkeypatch, action):
    write, actions = Writer.write, [action]

    def write_and_act(writer, batch):
        write(writer, batch)
        while actions:
            actions.pop()()

    monkeypatch.setattr(Writer, "write", write_and_act)


def test_a_filter_and_a_random_function_replace_a_table(tables):
    assert tables.copy("--replace") == 0
    words = "--filter-expression", "n < :n", "--expression-attribute-values", '{":n": 10}'
    body = "return None if item['n'] == 0 else item | {'n': str(item['n']), 'r': uuid.uuid4().bytes.hex()}"
    assert tables.copy(*words, body=body) == 1
    assert "--replace" in tables.err
    assert tables.copy(*words, "--replace", "--dry-run", body=body) == 0
    assert "would copy 9 of the 20 items" in tables.out
    assert tables.copy(*words, "--into-existing", body=body) == 1
    assert "11 only at the target" in tables.out
    assert len(tables.items()) == 20
    assert tables.copy(*words, "--replace", "--json", body=body) == 0
    (outcome,) = json.loads(tables.out)["tables"]
    assert (
        outcome.items() >= {"written": 9, "left_out": 11, "deleted": 11, "is_whole": True}.items()
    )
    assert [each["n"] for each in tables.items()] == [{"S": str(number)} for number in range(1, 10)]


def test_a_new_key_and_items_that_collide_even_if_they_are_equal(tables):
    tables.target.create_table(**NEW_KEY)
    assert tables.copy("--replace") == 1
    assert "has the keys" in tables.err
    assert tables.copy("--replace", body="return item | {'n': 'text'}") == 1
    assert "lacks the target's key attribute n of the type N" in tables.err
    assert tables.copy("--replace", body="return item") == 0
    assert tables.items() == tables.items(tables.source)
    for words in (["--dry-run"], []):
        assert (
            tables.copy("--replace", *words, body="return {'g': 'a', 'n': min(item['n'], 18)}") == 1
        )
        assert 'for 1 key, such as {"g":{"S":"a"},"n":{"N":"18"}}' in tables.err
    assert len(tables.items()) == 20


def test_a_failure_names_the_line_and_the_item_and_deletes_nothing(tables):
    assert tables.copy("--replace") == 0
    assert tables.copy("--replace", body="1 / (item['n'] - 7)") == 1
    assert "f.py, line 3: DivisionByZero" in tables.err
    assert '{"pk":{"S":"7"}}' in tables.err
    assert len(tables.items()) == 20


@pytest.mark.parametrize("harm", ["changed", "deleted"])
def test_a_result_that_the_target_lacks_fails_the_copy(tables, monkeypatch, harm):
    def spoil():
        if harm == "changed":
            tables.put(3, tables.new)
        else:
            tables.new.delete_item(TableName="orders", Key={"pk": {"S": "3"}})

    after_first_write(monkeypatch, spoil)
    assert tables.copy("--parallel=1", body="return item | {'r': uuid.uuid4().hex}") == 1
    assert f'{{"pk":{{"S":"3"}}}} {"differs" if harm == "changed" else "is missing"}' in tables.out


def test_a_deletion_that_has_no_effect_fails_the_copy(tables, monkeypatch):
    assert tables.copy("--replace") == 0
    write = Writer.write
    monkeypatch.setattr(
        Writer, "write", lambda *both: b"Delete" in bytes(both[1][0]) or write(*both)
    )
    tables.put(99, tables.new)
    assert tables.copy("--replace") == 1
    assert '{"pk":{"S":"99"}} is only at the target' in tables.out


def test_a_source_that_is_written_meanwhile_is_told(tables, monkeypatch):
    after_first_write(monkeypatch, lambda: tables.put(3, more={"S": "late"}))
    assert tables.copy("--parallel=1", body="return item") == 4
    assert "was written meanwhile" in tables.err


@pytest.mark.parametrize(("offset_s", "code"), [(-60, 0), (3600, 1)])
def test_only_an_expired_result_may_be_gone(tables, monkeypatch, offset_s, code):
    wish = {"Enabled": True, "AttributeName": "until"}
    tables.old.update_time_to_live(TableName="orders", TimeToLiveSpecification=wish)
    assert tables.copy("--replace") == 0
    after_first_write(
        monkeypatch, lambda: tables.new.delete_item(TableName="orders", Key={"pk": {"S": "3"}})
    )
    body = f"return item | {{'until': {int(time.time()) + offset_s}}}"
    assert tables.copy("--replace", "--parallel=1", body=body) == code


def test_replace_spares_sources_and_protected_tables(tables):
    before, here = tables.items(tables.source), tables.source.endpoint
    assert (
        tables.copy("orders", "--replace", body="pass", to=here.replace("127.0.0.1", "localhost"))
        == 1
    )
    assert "is the source itself" in tables.err
    assert tables.copy("orders=other", to=here) == 0
    assert tables.copy("other=orders", "orders=third", "--replace", body="pass", to=here) == 1
    assert "is the source of third" in tables.err
    tables.old.update_table(TableName="orders", DeletionProtectionEnabled=True)
    assert tables.copy("other=orders", "--replace", body="pass", to=here) == 1
    assert "has deletion protection" in tables.err
    assert tables.items(tables.source) == before
    assert tables.copy("orders", "--filter-expression", "n <") == 1
    assert tables.new.list_tables()["TableNames"] == []


@pytest.mark.parametrize("flag", ["--replace", "--transform=f.py", "--filter-expression=a"])
def test_following_is_refused_by_name(tables, capsys, flag):
    with pytest.raises(SystemExit, match="2"):
        tables.copy("--follow", flag)
    assert f"{flag.partition('=')[0]} does not work with --follow" in capsys.readouterr().err


def test_the_variables_of_items_do_not_filter_a_copy(tables, monkeypatch):
    monkeypatch.setenv("QUORATE_FILTER_EXPRESSION", "attribute_exists(nothing)")
    monkeypatch.setattr(Comparison, "of_tables", None)  # two Quorates need no item to be decoded
    assert tables.copy() == 0
    assert len(tables.items()) == 20


def test_old_items_arrive_and_an_index_in_use_goes_only_with_consent(tables):
    tables.add_old_items()
    assert tables.copy() == 0
    tables.assert_whole()
    assert tables.copy("--into-existing") == 0
    assert "does without" not in tables.err
    tables.new.delete_item(TableName="orders", Key={"pk": {"S": "20"}})
    assert tables.copy("--into-existing") == 1
    assert "give --rebuild-indexes" in tables.err
    assert tables.indexes()["byg"] == "ACTIVE"
    assert tables.copy("--into-existing", "--rebuild-indexes") == 0
    tables.assert_whole()


@on_loop
async def test_status_and_scrub_count_the_old_items(tmp_path, capsys):
    async with operated(tmp_path / "store") as cluster:
        await cluster.call("CreateTable", **create_request("orders", "S"))
        await cluster.put("orders", "sparse")
        for number, value in enumerate((*UNFIT, {"S": "fit"})):
            await cluster.put("orders", str(number), g=value)
        await cluster.call("UpdateTable", TableName="orders", **BY_G)
        await cluster.until(lambda view: view.tables["orders"].global_indexes and not view.jobs)
        await cluster.put("orders", "0", g={"S": "corrected"})

        async def line(*words):
            await asyncio.to_thread(main, [*words, "--admin", cluster._target.address])
            return next(each for each in capsys.readouterr().out.splitlines() if "byg" in each)

        assert "2 entries, equal to its table; it leaves out 3 items" in await line(
            "scrub", "--indexes"
        )
        assert (await line("status")).endswith("has left out 4 items")


def test_an_export_brings_old_items_with_the_flag(tables, tmp_path):
    tables.add_old_items()
    assert tables.copy() == 0
    key = {"pk": {"S": "older"}}
    change = {
        "Metadata": {"WriteTimestampMicros": {"N": "1"}},
        "Keys": key,
        "NewImage": key | {"g": UNFIT[0]},
    }
    place = write_export(tmp_path, (1, 2), [json.dumps(change)])
    assert apply(tables.target, place, "--unfiltered") == 1
    assert apply(tables.target, place, "--forget") == 0
    assert apply(tables.target, place, "--unfiltered", "--rebuild-indexes") == 0
    assert change["NewImage"] in tables.items()
    assert tables.indexes() == {"byg": "ACTIVE", "near": "ACTIVE"}


def test_a_function_may_keep_old_items_but_make_no_new_ones(tables):
    tables.add_old_items()
    assert tables.copy(body="return item | {'g': 5} if item['n'] == 7 else item") == 1
    assert '{"pk":{"S":"7"}} does not fit the target\'s index' in tables.err
    assert tables.copy("--replace", body="return item") == 0
    tables.assert_whole()


def test_a_follower_adds_the_indexes_after_a_crash_and_the_move_ends(tables):
    tables.add_old_items()
    run = tables.follow("--rate=4", "--parallel=1")
    run.await_text("does without index")
    run.wait(lambda: len(tables.indexes()) < 2, "an index is gone")
    run.end(signal.SIGKILL)
    assert len(tables.indexes()) < 2
    run = tables.follow()
    tables.drain(run)
    tables.assert_whole()
    assert not tables.states.read("orders").state.held_indexes
    assert (
        main(
            [
                *SWITCH,
                "--ignore-unanswered",
                "--from",
                tables.source.endpoint,
                "--to",
                tables.target.endpoint,
            ]
        )
        == 0
    )
    assert run.end() == 0
