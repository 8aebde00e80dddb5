"""`quorate rewind` with whole keys, and of one attribute."""

import json
import random
import re
import shlex
import time
from pathlib import Path

import pytest

from cli.base.failures import CommandFailed
from cli.rewinding import running
from cli.rewinding.report import shown
from tests.local.permissions.harness import allow
from tests.local.rewinding.past.test_erase import erased

MANUAL = Path(__file__).parents[4] / "docs/run/rewinding.md"
TOTAL = ("--attribute", "total")


@pytest.fixture(autouse=True)
def own_folder(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    monkeypatch.chdir(tmp_path)


class Orders:
    """A table, with the test's own record of what its items should be. A key is a customer and a number."""

    def __init__(self, served):
        self.served, self.name, self.record = served, served.table("SN"), {}

    def now(self):
        return shown(self.served.past().moment([self.name]).at_ms)

    def fill(self, keys, **values):
        keys = list(keys)
        for first in range(0, len(keys), 25):
            items = [_key(key) | _typed(values) for key in keys[first : first + 25]]
            puts = [{"PutRequest": {"Item": item}} for item in items]
            answer = self.served.dynamodb.batch_write_item(RequestItems={self.name: puts})
            assert not answer["UnprocessedItems"]
        self.record |= {key: dict(values) for key in keys}

    def spoil(self, key, **values):
        """Write what the record does not get. None removes an attribute."""
        updates = {name: {"Action": "DELETE"} for name in values}
        updates |= {name: {"Value": each} for name, each in _typed(values).items()}
        self.served.dynamodb.update_item(
            TableName=self.name, Key=_key(key), AttributeUpdates=updates
        )

    def write(self, key, **values):
        self.spoil(key, **values)
        self.record.setdefault(key, {}).update(values)

    def delete(self, key):
        self.served.dynamodb.delete_item(TableName=self.name, Key=_key(key))
        del self.record[key]

    def stored(self):
        pages = self.served.dynamodb.get_paginator("scan").paginate(
            TableName=self.name, ConsistentRead=True
        )
        return {
            (item.pop("pk")["S"], int(item.pop("sk")["N"])): {
                name: int(each["N"]) for name, each in item.items()
            }
            for page in pages
            for item in page["Items"]
        }

    def rewind(self, to, *arguments, code=0, **key):
        """Return the counts that are not 0."""
        ran = self.served.quorate("rewind", self.name, "--to", to, *arguments, "--json", **key)
        assert ran.code == code, ran
        self.report = json.loads(ran.out)
        return {name: count for name, count in self.report["counts"].items() if count}


def _key(key):
    return {"pk": {"S": key[0]}, "sk": {"N": str(key[1])}}


def _typed(values):
    return {name: {"N": str(each)} for name, each in values.items() if each is not None}


def keys_from(*keys):
    Path("keys.csv").write_text("".join(f"{a},{b}\n" for a, b in [("pk", "sk"), *keys]))
    return "--keys-from", "keys.csv"


A, B, C, D, E = KEYS = [("a", 1), ("a", 2), ("b", 1), ("b", 2), ("c", 1)]


@pytest.fixture
def orders(served):
    made = Orders(served)
    made.fill(KEYS, total=100, state=1)
    return made


def before_each_write(monkeypatch, act):
    """Call `act` with the key that a rewind is about to write."""
    real = running.replace_attribute

    def late(endpoint, table, key, *more):
        act((key["pk"]["S"], int(key["sk"]["N"])))
        return real(endpoint, table, key, *more)

    monkeypatch.setattr(running, "replace_attribute", late)


def test_the_manual_undoes_500_bad_writes_among_good_ones_and_touches_no_other(served, monkeypatch):
    orders, rng, numbers = Orders(served), random.Random(1), iter(range(1000, 10**6))
    orders.fill(((f"{n // 5:03}", n % 5) for n in range(1000)), total=100, state=1)
    wrong, seen = set(), set()

    def traffic(key):
        action = rng.choice(["new order", "state", "state", "total", "cancel"])
        seen.add((action, key in wrong))
        if action == "new order":
            orders.write((key[0], next(numbers)), total=next(numbers), state=1)
        elif action == "cancel":
            orders.delete(key)
        else:
            orders.write(key, **{action: next(numbers)})
        if action in ("total", "cancel"):
            wrong.discard(key)

    before, spoiled = orders.now(), set()
    while len(spoiled) < 500:
        key = rng.choice(sorted(orders.record.keys() - spoiled))
        orders.spoil(key, total=0)
        spoiled.add(key)
        wrong.add(key)
        traffic(rng.choice(list(orders.record)))
    stopped = orders.now()
    # The hard cases: a bad write has hit a new order, and one whose total a good write had changed.
    assert {key[1] >= 1000 for key in wrong if orders.record[key]["total"] != 100} == {True, False}
    listed = set(wrong)
    for _ in range(150):
        traffic(rng.choice(list(orders.record)))
    assert len(seen) == 8

    def race(key):
        if rng.random() < 0.1:
            traffic(key)

    before_each_write(monkeypatch, race)
    monkeypatch.setenv("QUORATE_PARALLEL", "1")  # the record is not for threads
    script = re.search(
        r"## Undo only the bad writes.*?```sh\n(.*?)```", MANUAL.read_text(), re.DOTALL
    )[1]
    script = script.replace("2026-12-24T18:00:00Z", before).replace("2026-12-24T18:05:00Z", stopped)
    query, rewind = script.replace("\\\n", "").splitlines()
    *words, _, file = shlex.split(query.replace("orders", f'\\"{orders.name}\\"'))
    Path(file).write_text(served.quorate(*words[1:]).out)
    ran = served.quorate(*shlex.split(rewind.replace("orders", orders.name))[1:], "--json")

    assert orders.stored() == orders.record
    report = json.loads(ran.out)
    left = {(e["key"]["pk"]["S"], int(e["key"]["sk"]["N"])) for e in report["left_alone"]}
    assert (ran.code, left <= listed - wrong, len(left) > 20) == (3, True, True)
    assert report["counts"]["changed"] == len(listed - left) > 350


def test_whole_keys_spare_the_other_items_of_their_partition_keys(orders):
    before, added = orders.now(), ("a", 3)
    orders.spoil(A, total=0, state=9)
    orders.spoil(added, total=0)
    orders.write(B, state=2)
    orders.write(("a", 4), total=5)
    assert orders.rewind(before, *keys_from(A, added), "--yes") == {"changed": 1, "deleted": 1}
    assert orders.stored() == orders.record
    # Other keys under the same partition key are another rewind, and one that has not changed is named.
    assert orders.rewind(before, *keys_from(B, ("a", 9)), code=3) == {"changed": 1}
    assert orders.report["keys_without_changes"] == [_key(("a", 9))]


@pytest.mark.parametrize("form", ["--json", "--csv"])
def test_binary_keys_come_from_a_query(served, form):
    table, keys = (
        served.table("B"),
        [b"\x00\xff", b"abcd", b"\\x41 '\",", b"\xfb\xef\xbe", b"\xd7\x6d\xf8"],
    )
    before = shown(served.past().moment([table]).at_ms)
    for key in keys:
        served.dynamodb.put_item(TableName=table, Item={"pk": {"B": key}})
    Path("keys").write_text(served.quorate("sql", form, f'select pk from "{table}"').out)
    ran = served.quorate("rewind", table, "--to", before, "--keys-from", "keys", "--yes")
    assert (ran.code, served.dynamodb.scan(TableName=table, ConsistentRead=True)["Count"]) == (0, 0)


def test_an_attribute_is_set_or_removed_and_no_item_is_created_or_deleted(orders):
    orders.fill([bare := ("c", 2)], state=1)
    before = orders.now()
    orders.spoil(A, total=0)
    orders.spoil(B, total=None)
    orders.spoil(bare, total=0)
    orders.write(A, state=2)
    orders.write(C, state=2)
    orders.delete(D)
    orders.write(("d", 1), total=7)
    counts = {"changed": 3, "created_or_deleted": 2}
    assert orders.rewind(before, *TOTAL, code=3) == counts
    assert (
        "~ total: 0 -> 100"
        in orders.served.quorate("rewind", orders.name, "--to", before, *TOTAL).out
    )
    assert orders.rewind(before, *TOTAL, "--yes", code=3) == counts
    assert orders.stored() == orders.record


@pytest.mark.parametrize(("undo", "total"), [("last", 120), ("all", 100)])
def test_several_changes_stay_unless_the_user_says_which_are_wrong(orders, undo, total):
    before = orders.now()
    orders.spoil(A, total=120)
    orders.spoil(A, total=0)
    orders.spoil(B, total=0)
    counts = orders.rewind(before, *TOTAL, "--yes", code=3)
    assert (counts, orders.stored()[A]["total"]) == ({"changed": 1, "changed_repeatedly": 1}, 0)
    chosen = "--until", orders.report["until"], "--undo", undo
    assert orders.rewind(before, *TOTAL, *chosen, "--yes") == {"changed": 1, "back_already": 1}
    assert orders.stored() == orders.record | {A: {"total": total, "state": 1}}


def test_a_later_write_of_the_attribute_stays_even_if_it_has_the_wrong_value(orders):
    before = orders.now()
    for key in (A, B, C):
        orders.spoil(key, total=0)
    until = "--until", orders.now()
    orders.write(A, total=5)
    orders.write(B, total=5)
    orders.write(B, total=0)
    orders.write(C, state=2)
    assert orders.rewind(before, *TOTAL, *until, "--yes", code=3) == {"changed": 1, "left_alone": 2}
    assert orders.stored() == orders.record


def test_writes_that_race_with_it_stay(orders, monkeypatch):
    before = orders.now()
    for key in (A, B, C):
        orders.spoil(key, total=0)
    orders.spoil(D, total=None)
    races = {
        A: lambda: orders.write(A, state=2),
        B: lambda: orders.write(B, total=5),
        C: lambda: orders.delete(C),
        D: lambda: orders.delete(D),
    }
    before_each_write(monkeypatch, lambda key: races.pop(key)())
    assert orders.rewind(before, *TOTAL, "--yes", code=3) == {"changed": 1, "left_alone": 3}
    assert (orders.stored(), races) == (orders.record, {})


def test_it_goes_on_after_a_failure_and_can_be_undone(orders, monkeypatch):
    before, written = orders.now(), []
    for key in KEYS:
        orders.spoil(key, total=0)

    def fail_third(key):
        written.append(key)
        if len(written) == 3:
            raise CommandFailed("the endpoint is gone")

    before_each_write(monkeypatch, fail_third)
    command = *TOTAL, *keys_from(*KEYS), "--parallel=1", "--yes"
    assert orders.rewind(before, *command, code=1) == {"changed": 2, "remaining": 3}
    orders.write(free := written[0], total=0)  # a client means it this time
    counts = orders.rewind(before, *command, code=3)
    assert counts == {"changed": 3, "back_already": 1, "left_alone": 1}
    assert orders.stored() == orders.record

    undo_to, undo_until = orders.report["undo_to"], orders.report["undo_until"]
    orders.write(later := written[1], total=5)
    orders.write(written[2], state=2)
    counts = orders.rewind(undo_to, "--until", undo_until, *command, code=3)
    assert counts == {"changed": 3, "left_alone": 1}
    for key in set(KEYS) - {free, later}:
        orders.record[key]["total"] = 0
    assert orders.stored() == orders.record


def test_no_erased_value_comes_back(orders, monkeypatch):
    before = orders.now()
    orders.spoil(E, total=0)

    def erase_and_order_again(_key):
        erased(orders.served, orders.name, "--partition-key=c", "--max-items=1")
        orders.write(E, total=0, state=2)

    before_each_write(monkeypatch, erase_and_order_again)
    orders.rewind(before, *TOTAL, "--yes", code=1)
    assert "an erasure" in orders.report["failure"]
    for more in (("--yes",), ("--until", orders.now(), "--undo", "last", "--yes")):
        assert "changed" not in orders.rewind(before, *TOTAL, *more, code=3)
    assert orders.stored() == orders.record


def test_a_time_to_live_that_has_passed_is_not_put_back(orders):
    orders.write(A, ends=int(time.time()) - 9)
    before = orders.now()
    orders.write(A, ends=None)
    setting = {"Enabled": True, "AttributeName": "ends"}
    orders.served.dynamodb.update_time_to_live(
        TableName=orders.name, TimeToLiveSpecification=setting
    )
    assert orders.rewind(before, "--attribute=ends", "--yes", code=3) == {"expired": 1}
    assert orders.stored()[A] == {"total": 100, "state": 1}


def test_it_needs_update_item_and_only_the_chosen_partition_keys(orders):
    before = orders.now()
    orders.spoil(A, total=0)
    own = {"ForAllValues:StringEquals": {"dynamodb:LeadingKeys": ["a"]}}
    planning = (
        allow(["quorate:ChooseMoment", "quorate:ReadChanges", "dynamodb:Describe*"]),
        allow("dynamodb:Query", Condition=own),
    )
    reader = orders.served.user(*planning)
    writer = orders.served.user(*planning, allow("dynamodb:UpdateItem", Condition=own))
    for key, chosen, lacking in ((reader, [A], "UpdateItem"), (writer, [A, C], "Query")):
        orders.rewind(before, *TOTAL, *keys_from(*chosen), "--yes", code=1, key=key)
        assert f"dynamodb:{lacking}" in orders.report["failure"]
    assert orders.rewind(before, *TOTAL, *keys_from(A), "--yes", key=writer) == {"changed": 1}
    assert orders.stored() == orders.record


def test_slips_change_nothing_and_do_not_succeed(orders):
    before = orders.now()
    orders.write(A, total=0)
    for arguments, code, text in (
        (("--attribute=Total",), 3, "No item differs in Total"),
        (("--attribute=",), 1, "needs the name"),
        (("--attribute=sk",), 1, "is a key"),
        ((*TOTAL, "--undo=last"), 1, "--undo needs"),
        ((*keys_from(A), "--partition-key=b"), 1, "either by"),
    ):
        ran = orders.served.quorate("rewind", orders.name, "--to", before, *arguments, "--yes")
        assert (ran.code, text in ran.out + ran.err) == (code, True), ran
    assert orders.stored() == orders.record
