"""Nodes that have come back at other addresses are found in the catalog."""

import asyncio
from types import SimpleNamespace

import pytest

from catalog.rows import NodeRow
from storagenode.attention.changes import Changes
from storagenode.joining import moved_peers
from storagenode.joining.moved_peers import look_for_peers
from tests.unit.catalog_fakes import FakeCluster

ROWS = [NodeRow(f"{name}.1", name, "az1", f"{name}:9", f"{name}:8", "", 1000) for name in "abcd"]


class Rig:
    """Node a shares groups with b and c; d has others."""

    def __init__(self, up):
        members = [SimpleNamespace(node_id=row.node_id) for row in ROWS[:3]]
        replica = SimpleNamespace(group_id=1, configuration=SimpleNamespace(members=members))
        self.node = SimpleNamespace(replicas={1: replica}, changes=Changes())
        self.linked = up
        self.learned = {}
        self.asked = 0

    def up(self):
        return [SimpleNamespace(node_id=node_id) for node_id in self.linked]

    def learn(self, peers, *, hearsay):
        assert hearsay
        self.learned.update({peer.node_id: peer.address for peer in peers})

    def connect(self):
        self.asked += 1
        cluster = FakeCluster(ROWS)
        cluster.start = cluster.stop = lambda: None
        return cluster

    def run(self, rounds, monkeypatch, meanwhile=lambda _: None):
        waits = []

        async def sleep(seconds):
            waits.append(seconds)
            meanwhile(len(waits))
            if len(waits) > rounds:
                raise asyncio.CancelledError

        monkeypatch.setattr(moved_peers, "asyncio", SimpleNamespace(sleep=sleep))
        with pytest.raises(asyncio.CancelledError):
            asyncio.run(look_for_peers(self.node, "a.1", self, self.connect))
        return waits


def test_who_is_missed_twice_is_looked_up(monkeypatch):
    rig = Rig(up=["b.1"])
    rig.run(1, monkeypatch)
    assert rig.asked == 0  # may be restarting
    rig.run(2, monkeypatch)
    assert rig.learned == {"c.1": "c:9"}


def test_nobody_is_asked_while_all_are_there(monkeypatch):
    rig = Rig(up=["b.1", "c.1"])
    assert set(rig.run(9, monkeypatch)) == {moved_peers.POLL_S}
    assert rig.asked == 0


def test_who_stays_away_is_asked_for_less_and_less_often_until_somebody_else_is_missed(monkeypatch):
    rig = Rig(up=["b.1"])

    def lose_another(wait):
        if wait == 9:
            rig.linked = []

    waits = rig.run(10, monkeypatch, lose_another)
    assert waits == [2, 2, 4, 8, 16, 32, 60, 60, 60, 2, 4]
