"""Three regions write while links are cut, leaders change, partitions split, clocks differ and deletions are
forgotten. A dictionary of the newest writes checks each proof on the way, and the items at the end.
"""

import random

import pytest
from prometheus_client import CollectorRegistry

from catalog.global_tables.repairs import horizon_us
from datamodel.items.key_encoding import KEYSPACE_SIZE
from storagenode.workers.regions.sender import RegionSender
from storagenode.workers.regions.tombstones import TombstoneKeeper
from tests.support.repairing import Regions, in_virtual_time, now

KEYS = 40
SKEW_US = 200_000
MARGIN_US = 1_000_000


@pytest.fixture
def small(monkeypatch):
    """A few dozen items take many ranges, pages and steps."""
    for name, value in {
        "entries.PAGE_ENTRIES": 5,
        "source.PAGE_ENTRIES": 5,
        "steps.RANGE_ENTRIES": 2,
        "steps.FINE_RANGE_ENTRIES": 1,
        "steps.STEP_PAGES": 2,
        "steps.LISTED_BYTES_MAX": 200,
        "steps.COMPARE_TIMEOUT_S": 0.5,
        "steps.FETCH_TIMEOUT_S": 0.5,
        "puller.NOTE_S": 0.1,
    }.items():
        monkeypatch.setattr(f"storagenode.workers.regions.{name}", value)
    monkeypatch.setattr("router.regions.pulls.PAGES_MAX", 2)
    monkeypatch.setattr("router.regions.pulls.BYTES_MAX", 200)


def add_senders(region):
    """Let a region send its changes too. It drops a backlog of more than three."""
    sender = RegionSender(
        region,
        region.engine,
        region.peers,
        now,
        lambda: region.wall / 1e6,
        CollectorRegistry(),
        region.spawn,
        backlog_max=3,
    )
    region.consumers._all.append(sender)


class Play:
    """Random events, and the record of all writes."""

    def __init__(self, seed):
        self.chance = chance = random.Random(seed)
        self.regions = Regions(*(chance.randint(1, 3) for _ in range(3)), interval_s=2.0)
        self.writes = {name: [] for name in range(KEYS)}  # (version, body, when)
        for region in self.regions:
            region.skew_us = chance.randrange(SKEW_US)
            if seed % 2:
                add_senders(region)

    def write(self, region):
        name = self.chance.randrange(KEYS)
        is_deleted = self.chance.random() < 0.4 and self.key(name) in region.items()
        value = None if is_deleted else str(self.chance.random())
        body = None if is_deleted else region.action(name, value).body
        self.writes[name].append((region.write(name, value), body, region.wall))

    def key(self, name):
        return self.regions[0].key(name)[KEYSPACE_SIZE:]

    async def forget(self):
        """Advance the horizon as far as the proofs allow, and let all regions act on it."""
        proofs = [each.proof() for each in self.regions]
        if all(each.is_current for each in proofs):
            self.regions.advance_horizon(min(each.complete_us for each in proofs) - MARGIN_US)
        for region in self.regions:
            keeper = TombstoneKeeper(region, region.engine, lambda: 1.0, 1 << 30)
            for replica in region.replicas.values():
                region.spawn(keeper.look(replica))
        await self.regions.run(0.1)

    async def trouble(self):
        chance, region = self.chance, self.chance.choice(self.regions)
        match chance.randrange(24):
            case 0:
                chance.choice(list(region.ways.values())).is_cut = True
            case 1 | 2 | 3:
                self.mend()
            case 4 | 5:
                region.elect()
            case 6:
                region.split_at(chance.randrange(KEYS))
            case 7:
                self.regions.request_repair()
            case 8 | 9:
                await self.forget()
            case _:
                self.write(region)
                self.write(region)

    def mend(self):
        for region in self.regions:
            region.publish()
            for way in region.ways.values():
                way.is_cut = False

    def check_proof(self, region):
        """The region must have every write up to the time that it proves, or a newer one."""
        proof, items = region.proof(), region.items()
        assert not proof.is_stale
        for name, writes in self.writes.items():
            due = [version for version, _, when in writes if when < proof.complete_us]
            allowed = [body for version, body, _ in writes if due and version >= max(due)]
            assert not due or items.get(self.key(name), (0, None))[1] in allowed, name


@pytest.mark.usefixtures("small")
@pytest.mark.parametrize("seed", range(6))
@in_virtual_time
async def test_regions_end_with_the_newest_writes_and_remember_no_deletion(seed):
    play = Play(seed)
    regions = play.regions
    for _ in range(120):
        await play.trouble()
        await regions.run(play.chance.uniform(0.01, 0.25))
        play.check_proof(play.chance.choice(regions))
    play.mend()
    await regions.run(2)
    await regions.repair()
    assert all(each.deletions() for each in regions)
    await regions.run(2)
    await regions.repair()
    await play.forget()
    await regions.repair()
    newest = {play.key(name): max(writes)[:2] for name, writes in play.writes.items() if writes}
    assert regions[0].items() == {key: each for key, each in newest.items() if each[1] is not None}
    assert horizon_us(regions[0].table.replication)
    assert [each.deletions() for each in regions] == [0, 0, 0]


@pytest.mark.parametrize("item_bytes", [20_000, 400_000])
@in_virtual_time
async def test_48_partitions_are_filled_over_a_thin_link_with_nothing_sent_twice(item_bytes):
    a, b = regions = Regions(5, 48)
    a.fill(24_000_000 // item_bytes, "x" * item_bytes)
    way = b.ways[a.name]
    way.bytes_per_s = 1_000_000
    a.ways[b.name].is_cut = True
    assert 24 < await regions.until(lambda: b.puller.passes == 48) < 30
    assert way.carried_bytes < 24_300_000
    assert a.items() == b.items()
