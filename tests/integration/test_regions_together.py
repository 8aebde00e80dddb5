"""Three regions that send to each other while links are cut, leaders change, clocks differ, deletions are
forgotten and regions are so far behind that they get copies: in the end all have the same items, those that were
written last.
"""

import asyncio
import random
from types import SimpleNamespace

import pytest
from prometheus_client import CollectorRegistry

from datamodel.catalog.regions import Replication, TableReplica
from datamodel.items.key_encoding import table_range
from proto.replication_pb2 import ApplyResponse, PassedResponse
from proto.wire.feed_messages import CAUSE_REGION, TableRules
from proto.wire.messages import DELETE, PUT, Action, Write, Written
from proto.wire.region_messages import RegionRule, passed_to_all
from storagenode.workers.regions.deletions import DeletionKeeper
from storagenode.workers.regions.sender import RegionChannels, RegionSender
from tests.unit.storagenode.feed.test_replication import Refused
from tests.unit.storagenode.feed.test_versions import NAMES, TABLE, Region, delete, put, value

MARGIN_US = 20_000
STEP_US = 1_000


class Way:
    """From one region to another: the replication service there."""

    def __init__(self, origin, region):
        self.origin, self.region = origin, region
        self.is_cut = False

    async def Apply(self, request, **_):  # noqa: N802
        if self.is_cut:
            raise Refused
        prefix = table_range(TABLE)[0]
        actions = [
            Action(DELETE, prefix + v.key, b"{}")
            if v.is_deleted
            else Action(PUT, prefix + v.key, v.body, 9)
            for v in request.versions
        ]
        versions = [(v.timestamp, v.region) for v in request.versions]
        answer = await self.region.ask(actions, versions)
        if not isinstance(answer, Written):
            raise Refused
        return ApplyResponse()

    async def Passed(self, request, **_):  # noqa: N802
        if self.is_cut:
            raise Refused
        replica = self.region.replica
        passed = passed_to_all(
            replica.feed.sent,
            replica.feed_position,
            self.region.wall,
            own=self.region.name,
            asking=request.region,
            sends_to=request.sends_to,
        )
        return PassedResponse(timestamp=passed)


class Member(Region):
    """A region of the three."""

    def connect(self, ways):
        self.ways = ways
        replicas = tuple(TableReplica(name, "ACTIVE") for name in ways)
        table = SimpleNamespace(
            name="t", key_refusal="", replication=Replication("id", self.name, replicas)
        )
        view = SimpleNamespace(tables_by_id={TABLE: table}, settings={}, nodes={})
        peers = RegionChannels(lambda: SimpleNamespace(view=view), None, lambda: "c")
        peers.stub = self.ways.get
        self.node = SimpleNamespace()
        self.tasks = []
        self.region_sender = RegionSender(
            self.node,
            self.engine,
            peers,
            self.environment.now,
            lambda: self.wall / 1_000_000,
            CollectorRegistry(),
            lambda work: self.tasks.append(asyncio.ensure_future(work)),
            backlog_max=12,
        )
        self.keeper = DeletionKeeper(self.node, self.engine, peers, lambda: self.wall / 1_000_000)

    async def ask(self, actions, versions):
        """Take another region's versions."""
        link = type(self.link)()
        write = Write(1, 7, b"", actions, cause=CAUSE_REGION, versions=versions)
        self.replica.on_write(link, write)
        for _ in range(20):
            answers = link.take()
            if answers:
                return answers[0]
            await asyncio.sleep(0)
        return None

    def step(self):
        self.wall += STEP_US
        self.environment.advance(0.05)
        self.settle()
        if self.replica.status.is_leading:
            self.region_sender.changed(self.replica)

    def has_sent_all(self):
        position = self.replica.feed_position
        return all(s.position == position and s.copied for s in self.replica.feed.sent)


class Mesh:
    def __init__(self, chance):
        self.chance = chance
        self.members = [Member(name) for name in NAMES]
        for member in self.members:
            member.wall += chance.randrange(0, 5_000_000)
            member.connect(
                {other.name: Way(member, other) for other in self.members if other is not member}
            )
        self.newest = {}

    def write(self, member):
        name = self.chance.choice("abcd")
        action = (
            put(name, self.chance.randrange(99)) if self.chance.random() < 0.6 else delete(name)
        )
        if action.kind == DELETE and value(member, name) is None:
            return  # that is no write
        member.write(action)
        member.environment.turn()
        member.settle()
        stamp = member.replica.timestamp, member.number
        if stamp > self.newest.get(name, ((0, 0), None))[0]:
            self.newest[name] = stamp, value(member, name)

    async def steps(self, count):
        for _ in range(count):
            for member in self.members:
                member.step()
            await asyncio.sleep(0)

    async def until(self, condition):
        for _ in range(3_000):
            if condition():
                return
            await self.steps(1)
        raise AssertionError("it does not come to rest")

    def is_same(self):
        first, *others = (member.items() for member in self.members)
        return all(items == first for items in others)

    async def trouble(self):
        """Something happens."""
        member = self.chance.choice(self.members)
        way = self.chance.choice(list(member.ways.values()))
        match self.chance.randrange(12):
            case 0 | 1:
                way.is_cut = not way.is_cut
            case 2:
                member.group.follow()
                member.group.lead()
            case 3 | 4:
                await look(self, member)
            case _:
                self.write(member)


async def end(mesh):
    for member in mesh.members:
        member.replica.stop()
        for task in member.tasks:
            task.cancel()
        await asyncio.gather(*member.tasks, return_exceptions=True)


@pytest.fixture
def quick(monkeypatch):
    """Margins and pauses are short."""
    monkeypatch.setattr("proto.wire.region_messages.MARGIN_US", MARGIN_US)
    monkeypatch.setattr("storagenode.workers.regions.sender.RETRY_S", (0.0,))
    monkeypatch.setattr("storagenode.workers.regions.sender.GATHER_S", 0.0)
    monkeypatch.setattr("storagenode.workers.regions.deletions.STEP_S", 0.0)


async def look(mesh, member):
    looking = asyncio.ensure_future(member.keeper.look(member.replica))
    while not looking.done():
        await mesh.steps(1)
    await mesh.steps(2)


@pytest.mark.usefixtures("quick")
def test_a_copy_from_a_region_that_lacks_a_deletion_brings_nothing_back():
    async def work():
        mesh = Mesh(random.Random(1))
        first, second, third = mesh.members
        third.written(put("a", 1))
        await mesh.until(lambda: mesh.is_same() and value(first, "a") == 1)
        third.ways[second.name].is_cut = True
        third.written(delete("a"))
        await mesh.until(lambda: value(first, "a") is None and first.has_sent_all())
        for member in mesh.members:
            member.wall += 6_000_000
        await look(mesh, first)
        second.ways[first.name].is_cut = True
        for number in range(20):
            second.written(put("b", number))
        await mesh.steps(5)
        second.ways[first.name].is_cut = False  # so far behind, it gets a copy
        await mesh.until(lambda: value(first, "b") == 19)
        third.ways[second.name].is_cut = False
        await mesh.until(mesh.is_same)
        assert value(first, "a") is None
        await end(mesh)

    asyncio.run(work())


@pytest.mark.usefixtures("quick")
def test_a_region_that_does_not_know_a_replica_forgets_no_deletion():
    """It was away while that was made."""

    async def work():
        mesh = Mesh(random.Random(1))
        first, second, third = mesh.members

        async def knows(member, version, peers):
            rules = TableRules(version, ["pk"], replication=RegionRule(member.number, peers))
            member.replica.configure_rules(rules, lambda _done: None)
            await mesh.steps(2)

        third.written(put("a", 1))
        await mesh.until(lambda: mesh.is_same() and value(second, "a") == 1)
        await knows(second, 2, [first.name])
        second.written(delete("a"))
        await mesh.until(lambda: value(first, "a") is None and second.has_sent_all())
        for member in mesh.members:
            member.wall += 6_000_000
        for member in mesh.members:
            await look(mesh, member)
        await knows(second, 3, [first.name, third.name])
        await mesh.until(mesh.is_same)
        assert value(third, "a") is None
        await end(mesh)

    asyncio.run(work())


@pytest.mark.usefixtures("quick")
@pytest.mark.parametrize("seed", range(12))
def test_regions_end_with_the_same_items_and_remember_no_deletion(seed):
    async def work():
        mesh = Mesh(random.Random(seed))
        for _ in range(120):
            await mesh.trouble()
            await mesh.steps(mesh.chance.randrange(4))
        for member in mesh.members:
            for way in member.ways.values():
                way.is_cut = False
        await mesh.until(lambda: mesh.is_same() and all(m.has_sent_all() for m in mesh.members))
        await mesh.steps(50 + 5_000_000 // STEP_US // 10)
        found = {name: value(mesh.members[0], name) for name in mesh.newest}
        assert found == {name: expected for name, (_, expected) in mesh.newest.items()}
        for member in mesh.members:
            member.wall += 6_000_000  # past each other's clocks
        for member in mesh.members:
            await look(mesh, member)
        assert [member.deletions() for member in mesh.members] == [[], [], []]
        assert mesh.is_same()
        await end(mesh)

    asyncio.run(work())
