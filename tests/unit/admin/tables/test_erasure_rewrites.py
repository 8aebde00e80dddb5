"""When the disks rewrite their files after an erasure, and when that counts as done."""

import asyncio
from types import SimpleNamespace

import pytest

from admin.control.erasures import disks
from admin.control.erasures.disks import check_applied, owing_purge
from admin.control.jobs import NotYet
from admin.control.nodes import NodeUnreachable
from catalog.erasures.rows import ProgressRow
from catalog.rows import NodeRow

TABLE_ID, GROUP = 300, 4
ROWS = [NodeRow(f"{name}.disk", name, "az1", "") for name in "abc"]


class Nodes:
    """By name: how much each node has applied, or None if it is silent; and the disk at its address."""

    def __init__(self, **applied):
        self.applied, self.disks = applied, {row.name: row.node_id for row in ROWS}
        self.left, self.asked = {}, []

    async def status(self, row, *_):
        if self.applied[row.name] is None:
            raise NodeUnreachable("silent")
        partition = SimpleNamespace(group=GROUP, table_id=TABLE_ID)
        replica = SimpleNamespace(applied_index=self.applied[row.name], partition=partition)
        return SimpleNamespace(replicas=[replica])

    async def purge_table(self, row, table_id, token):
        self.asked.append(row.name)
        await self.status(row)
        return SimpleNamespace(node_id=self.disks[row.name], left=self.left.get(row.name, ""))


@pytest.fixture
def finish(monkeypatch):
    monkeypatch.setattr(disks, "disks_of", lambda view: ROWS)
    purge = disks._Purge("orders", b"token", set())
    return lambda nodes: asyncio.run(purge.finish(nodes, None, {TABLE_ID}))


def test_replicas_must_reach_what_the_foremost_had_at_the_first_look():
    indexes = {}
    with pytest.raises(NotYet, match="node a has not applied"):
        asyncio.run(check_applied(Nodes(a=9, b=10, c=10), ROWS, {TABLE_ID}, indexes))
    asyncio.run(check_applied(Nodes(a=10, b=20, c=30), ROWS, {TABLE_ID}, indexes))


@pytest.mark.parametrize("applied", [9, None], ids=["behind", "silent"])
def test_no_node_rewrites_before_all_have_the_deletions(finish, applied):
    nodes = Nodes(a=10, b=10, c=applied)
    for _ in range(2):
        with pytest.raises(NotYet, match="node c"):
            finish(nodes)
    assert nodes.asked == []


def test_a_rewrite_ends_only_when_each_disk_has_confirmed_it_itself(finish):
    nodes = Nodes(a=10, b=10, c=10)
    nodes.left["a"] = "is rewriting its files"
    with pytest.raises(NotYet, match=r"^storage node a is rewriting its files$"):
        finish(nodes)
    nodes.left.clear()
    nodes.applied["b"], nodes.disks["c"] = None, "c.another"
    with pytest.raises(NotYet, match=r"node b does not answer; storage node c does not answer$"):
        finish(nodes)
    finish(Nodes(a=10, b=10, c=10))


@pytest.mark.parametrize(
    ("is_purged", "purge_us", "owed_us"),
    [(True, 0, 50), (True, 20, 50), (False, 20, 20), (False, 70, 50)],
)
def test_further_deletions_owe_a_rewrite_and_delay_none(is_purged, purge_us, owed_us):
    owing = owing_purge(ProgressRow("orders", "e", is_purged=is_purged, purge_us=purge_us), 50)
    assert (owing.is_purged, owing.purge_us) == (False, owed_us)
