"""Whose leaders are asked to compare global indexes with their tables, and what is said of the answers."""

import asyncio
import io
from types import SimpleNamespace
from unittest import mock

import pytest

from admin.control.nodes import NodeUnreachable
from admin.control.scrubs.indexes import DELETING, FILLING, STRONG, describe, scrub_indexes
from cli.connecting.connection import AdminTarget
from cli.operating.scrub import show_index_scrub
from proto import admin_pb2, control_pb2
from tests.unit.admin.scrubs.test_scrub import FakeNodes

Part = control_pb2.ScrubIndexesResponse.Part


def index(name, number, status="ACTIVE"):
    return SimpleNamespace(name=name, number=number, status=status)


def partition(group):
    return SimpleNamespace(group=group)


def indexed(name, table_id, *indexes):
    return SimpleNamespace(
        name=name, table_id=table_id, global_indexes=indexes, key_refusal="", is_remote=False
    )


TABLES = {
    "a": indexed(
        "a", 256, index("day", 1), index("new", 2, "CREATING"), index("old", 3, "DELETING")
    ),
    "b": indexed("b", 257),
    "c": indexed("c", 258, index("x", 1, "UPDATING")),
    "d": indexed("d", 259, index("n", 1, "CREATING")),
}
GROUPS = {(256, 0): [1, 2], (256, 1): [10, 11], (258, 0): [3], (258, 1): [12], (259, 0): [4]}
VIEW = SimpleNamespace(
    tables=TABLES,
    partitions=lambda table, number=0: [partition(g) for g in GROUPS.get((table, number), [])],
    current_nodes=lambda: [SimpleNamespace(node_id=f"node-{n}") for n in range(3)],
)


class Nodes(FakeNodes):
    """Every leader says that all is well, unless `parts` has something else."""

    def __init__(self, parts=None):
        super().__init__()
        self.parts = parts or {}

    async def scrub_indexes(self, row, group):
        self.asked.append((row.node_id, group))
        if self.failures:
            self.failures -= 1
            raise NodeUnreachable("UNAVAILABLE: led elsewhere now")
        own = [12] if group == 3 else [10, 11]
        sound = [Part(index_number=1, group=g, position=5, entries=100) for g in own]
        return control_pb2.ScrubIndexesResponse(parts=self.parts.get(group, sound))


@pytest.fixture(autouse=True)
def _no_waiting(monkeypatch):
    monkeypatch.setattr("admin.control.scrubs.replicas.RETRY_S", 0)


def scrub(nodes, table=""):
    async def collect():
        return {(r.table_name, r.index_name): r async for r in scrub_indexes(nodes, VIEW, table)}

    return asyncio.run(collect())


def test_the_leaders_of_the_tables_partitions_are_asked():
    nodes = Nodes()
    found = {name: describe(result) for name, result in scrub(nodes).items()}
    assert sorted(nodes.asked) == [("node-0", 3), ("node-1", 1), ("node-2", 2)]
    assert found == {
        ("a", "day"): (True, ["index day of a: 400 entries, equal to its table"]),
        ("a", "new"): (True, ["index new of a: is being made: not compared"]),
        ("a", "old"): (True, ["index old of a: is being deleted: not compared"]),
        ("c", "x"): (True, ["index x of c: 100 entries, equal to its table"]),
        ("d", "n"): (True, ["index n of d: is being made: not compared"]),
    }
    assert list(scrub(Nodes(), "c")) == [("c", "x")]


def test_differences_are_told_by_partition():
    parts = [
        Part(index_number=1, group=10, position=7, entries=5, missing=2, wrong=1),
        Part(index_number=1, group=11, position=7, entries=5, settled=1, surplus=3, is_cut=True),
    ]
    is_good, lines = describe(scrub(Nodes({2: parts}), "a")["a", "day"])
    assert not is_good
    assert lines == [
        "index day of a: 210 entries, differed from its table",
        "  group 10, items of group 2 at change 7: 2 missing, 1 wrong, put right",
        "  group 11, items of group 2 at change 7: 3 surplus, put right; 1 put right by writes meanwhile;"
        " there is more: compare again",
    ]


@pytest.mark.parametrize(
    "parts",
    [
        [Part(index_number=1, group=10, position=7)],
        [
            Part(index_number=1, group=10, position=7),
            Part(index_number=1, group=11, is_filling=True),
        ],
    ],
)
def test_an_index_that_was_not_compared_whole_is_not_called_equal(parts):
    is_good, lines = describe(scrub(Nodes({2: parts}), "a")["a", "day"])
    assert not is_good
    assert lines == [
        "index day of a: not compared to the end: group 2: its leader does not know all of the index yet"
    ]


def test_a_leader_that_changes_is_looked_for_again():
    nodes = Nodes()
    nodes.failures = 2
    assert describe(scrub(nodes, "c")["c", "x"])[0]
    nodes.leaderless.add(3)
    assert describe(scrub(nodes, "c")["c", "x"]) == (
        False, ["index x of c: not compared to the end: group 3: it has no leader"],
    )  # fmt: skip


def test_an_admin_that_does_not_answer_is_an_error():
    out, err = io.StringIO(), io.StringIO()
    assert show_index_scrub(AdminTarget("127.0.0.1:1"), "", out, err) == 1
    assert out.getvalue() == ""
    assert err.getvalue().startswith("quorate: the admin process at 127.0.0.1:1: ")


@pytest.mark.parametrize(
    ("status", "table", "code"),
    [("compared", "", 0), (DELETING, "", 0), (FILLING, "", 4), (STRONG, "", 0), (STRONG, "t", 4)],
)
def test_an_index_that_was_not_compared_changes_the_exit_code(status, table, code):
    with mock.patch("cli.operating.scrub.admin_stub") as opened:
        stub = opened.return_value.__enter__.return_value
        stub.ScrubIndexes.return_value = [admin_pb2.IndexScrub(status=status)]
        assert show_index_scrub(AdminTarget(""), table, io.StringIO(), io.StringIO()) == code


def test_one_that_says_nothing_wrong_is_no_difference():
    sound = admin_pb2.IndexScrub(table_name="t", index_name="i", status="compared")
    assert describe(sound) == (True, ["index i of t: 0 entries, equal to its table"])
