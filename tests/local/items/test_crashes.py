"""An update that is not idempotent is applied once, wherever the command dies, and whatever the network does.

A scenario is a function of its seed: the command runs with one thread, and the network, the other writers and a
second process act between its requests.
"""

import io
import json
import random
from collections.abc import Iterator
from itertools import count

import pytest

from cli.items import committing, jobs, tasks
from tests.local.items.served import Ended, Served, cancelled, error, item, served, values

ITEMS = 24
OTHERS_STEP = 100
"""What other writers add to `n`. So `n` modulo this is the number of times that the command has added its 1."""
UPDATE = (
    *("--update-expression", "ADD n :one SET history = list_append(history, :entry)"),
    *("--filter-expression", "stage = :open"),
    *values(one=1, entry={"L": [{"S": "x"}]}, open="open"),
    *("--job", "job", "--yes", "--json", "--rate", "5"),
)
DEATHS = ("before the request", "after the request", "with the request on its way")


class Killed(BaseException):
    """The process is dead: nothing that it still tries has any effect."""


@pytest.fixture(scope="module")
def database() -> Iterator[Served]:
    with served() as it:
        it.items("delete", it.table([]), "--all-items", "--yes")  # creates the state table
        yield it


class Scenario:
    """A table, its other writers, and what they know about each item.

    Attributes:
        frozen: How often the command had updated an item when a writer closed or deleted it.
        late: Requests that are on their way.
        named: The refused items in the first complete report. The keys are not kept after that.
    """

    def __init__(self, database: Served, seed: int, faults: float = 0.0):
        self.database, self.chance, self.faults = database, random.Random(seed), faults
        self.wrong = {"k7", "k8", "k21"}
        self.added = {f"k{number}": 0 for number in range(ITEMS)}
        self.frozen = dict.fromkeys(list(self.added)[::6], 0)
        self.deleted: set[str] = set()
        self.late: list[tuple[str, dict]] = []
        self.table = database.table(
            [
                item(
                    pk=key,
                    n=0,
                    history="no list" if key in self.wrong else {"L": []},
                    stage="closed" if key in self.frozen else "open",
                )
                for key in self.added
            ]
        )
        self.has_died = False
        self.named: list[dict] = []

    def run(self, dies_at: int = -1, death: str = "", *, may_meet: bool = False) -> Ended | None:
        """Run the command once. Returns None if it was killed."""
        numbers, is_dead = count(), False

        def post(operation: str, request: dict) -> tuple[int, bytes]:
            nonlocal is_dead
            if is_dead:
                raise Killed
            assert "ClientRequestToken" not in request, "a token would not outlast ten minutes"
            self._meanwhile()
            if may_meet and self.chance.random() < self.faults / 5:
                self.run(self.chance.randrange(12), self.chance.choice(DEATHS))
            if next(numbers) != dies_at:
                return self._carry(operation, request)
            is_dead = self.has_died = True
            if death == DEATHS[1]:
                self.database.post(operation, request)
            elif death == DEATHS[2]:
                self.late.append((operation, request))
            raise Killed

        out = io.StringIO()
        try:
            words = ("update", self.table, *UPDATE, "--parallel=1")
            return self.database.items(*words, post=post, out=out)
        except Killed:
            self.database.clock.advance(5 * 3600)
            return None
        finally:
            if not self.named and (report := json.loads(out.getvalue() or "{}")).get("complete"):
                self.named = report["refused_items"]

    def start_with_segments(self, segments: int) -> None:
        """Store the job and die, so that later runs have several segments and one thread."""

        def post(operation: str, request: dict) -> tuple[int, bytes]:
            if operation == "Scan":
                raise Killed
            return self.database.post(operation, request)

        with pytest.raises(Killed):
            self.database.items("update", self.table, *UPDATE, f"--parallel={segments}", post=post)

    def check(self, ended: Ended) -> None:
        while self.late:
            self.database.post(*self.late.pop())
        found = {each["pk"]["S"]: each for each in self.database.scan(self.table)}
        assert found.keys() == self.added.keys() - self.deleted, "an item has come back"
        times = {key: self.frozen.get(key, int(key not in self.wrong)) for key in self.added}
        assert max(times.values()) <= 1, "an item was updated twice"
        for key, each in found.items():
            assert each.keys() == {"pk", "n", "history", "stage"}
            assert int(each["n"]["N"]) == self.added[key] + times[key], f"{key} has a wrong count"
            assert len(each["history"].get("L", ())) == times[key]
        report = ended.report
        assert (ended.code, report["complete"]) == (4, True), ended
        assert report["written"] == sum(times.values()), "the report is wrong"
        assert report["matched"] == report["written"] + report["skipped"] + report["refused"]
        refused = sorted(each["key"]["pk"]["S"] for each in self.named)
        assert (refused, report["refused"]) == (sorted(self.wrong), len(self.wrong))

    def _carry(self, operation: str, request: dict) -> tuple[int, bytes]:
        if self.chance.random() >= self.faults:
            return self.database.post(operation, request)
        fault = self.chance.choice(
            ("lost", "no answer", "late", "unknown", "throttled", "conflict")
        )
        if fault in ("no answer", "unknown"):
            self.database.post(operation, request)
        if fault == "late":
            self.late.append((operation, request))
        if fault == "unknown":
            return error("InternalServerError", status=500)
        if fault == "throttled":
            return error("ProvisionedThroughputExceededException")
        if fault == "conflict" and operation == "TransactWriteItems":
            codes = ["None"] * len(request["TransactItems"])
            codes[self.chance.randrange(len(codes))] = "TransactionConflict"
            return cancelled(codes)
        raise TimeoutError

    def _meanwhile(self) -> None:
        chance = self.chance
        if self.late and chance.random() < 0.3:
            self.database.post(*self.late.pop(chance.randrange(len(self.late))))
        key, act = chance.choice(list(self.added)), chance.random()
        if key in self.deleted or key in self.wrong:
            return
        if act < 0.4:
            self._write("UpdateItem", key, "ADD n :v", OTHERS_STEP)
            self.added[key] += OTHERS_STEP
        elif act < 0.55:
            self.frozen.setdefault(key, self._write("UpdateItem", key, "SET stage = :v", "closed"))
        elif act < 0.7:
            times = self._write("DeleteItem", key)
            assert self.frozen.setdefault(key, times) == times, f"{key} has a wrong count"
            self.deleted.add(key)

    def _write(self, operation: str, key: str, update: str = "", value=None) -> int:
        """Return how often the command had updated the item before this write."""
        request = {"TableName": self.table, "Key": item(pk=key), "ReturnValues": "ALL_OLD"}
        if update:
            request |= {
                "UpdateExpression": update,
                "ExpressionAttributeValues": item(**{":v": value}),
            }
        return int(self.database.call(operation, **request)["Attributes"]["n"]["N"]) % OTHERS_STEP


def die_at_every_request(database: Served, death: str) -> int:
    """Kill the command at its first request, then at its second, and so on. Return the number of points."""
    for point in count():
        scenario = Scenario(database, seed=point)
        ended = scenario.run(point, death) or scenario.run()
        scenario.check(ended)
        if not scenario.has_died:
            return point
    raise AssertionError


def die_often(database: Served, seed: int) -> None:
    scenario = Scenario(database, seed, faults=0.25)
    scenario.start_with_segments(1 + seed % 3)
    for _ in range(200):
        chance = scenario.chance
        ended = scenario.run(chance.randrange(30), chance.choice(DEATHS), may_meet=True)
        if ended is not None and ended.code != 1:
            return scenario.check(ended)
        assert ended is None or "another process has taken over the job" in ended.err, ended
    raise AssertionError(f"seed {seed} does not end")


@pytest.mark.parametrize("death", DEATHS)
def test_a_death_at_any_request_updates_each_item_once(database, death):
    assert die_at_every_request(database, death) > 12


@pytest.mark.parametrize("seed", range(18))
def test_many_deaths_a_bad_network_and_a_second_process_update_each_item_once(database, seed):
    die_often(database, seed)


def test_the_scenarios_find_a_position_that_is_stored_after_its_batch(database, monkeypatch):
    send = committing.Committer._send

    def apart(self, moves, items):
        # The reasons of a cancellation keep their places, as the checks stand for the moves.
        unused = {
            "TableName": jobs.ITEMS_STATE_TABLE,
            "ConditionExpression": "attribute_not_exists(a)",
        }
        keys = [item(table_name="none", row_name=str(each)) for each in range(len(moves))]
        send(self, [{"ConditionCheck": unused | {"Key": key}} for key in keys], items)
        send(self, moves, [])

    monkeypatch.setattr(committing.Committer, "_send", apart)
    with pytest.raises(AssertionError, match=r"wrong count|updated twice"):
        die_at_every_request(database, DEATHS[1])


@pytest.mark.parametrize(
    ("owner", "name", "planted", "finding"),
    [
        (
            jobs.JobTable,
            "_if_held_at",
            lambda self, _: {
                "ConditionExpression": "holder = :holder",
                "ExpressionAttributeValues": {":holder": {"S": self._holder}},
            },
            "wrong count|updated twice",
        ),
        (tasks.Task, "_write_condition", lambda _: "attribute_exists(pk)", "wrong count"),
    ],
    ids=["any stored position will do", "the filter is not checked again"],
)
def test_the_scenarios_find_a_weaker_condition(
    database, monkeypatch, owner, name, planted, finding
):
    monkeypatch.setattr(owner, name, planted)

    def search() -> None:
        for seed in range(30):
            die_often(database, seed)

    with pytest.raises(AssertionError, match=finding):
        search()
