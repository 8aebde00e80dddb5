"""What a region must hear from the others before it expires an item."""

import asyncio
from dataclasses import replace
from types import SimpleNamespace

import msgspec
import pytest

from catalog.global_tables.members import Member, State, with_member
from catalog.global_tables.repairs import with_horizon
from catalog.regions import Replication, TableReplica
from catalog.stored_rows import row_item
from catalog.tables.table_descriptions import TimeToLive
from proto import replication_pb2
from storagenode.replicas.job_writes import JobWrites
from storagenode.workers.expiry import expirer, other_regions
from tests.unit.admin.harness import TABLE
from tests.unit.storagenode.feed.test_tombstones import Member as Partition
from tests.unit.storagenode.feed.test_versions import key, put

ACTIVE, WRITTEN = Member(1, State.ACTIVE, 1), (500, 9)


def table(region, peers, member_b=ACTIVE, **fields):
    replicas = tuple(TableReplica(each, "ACTIVE") for each in peers)
    replication = with_member(replace(Replication("id", region, replicas), **fields), "b", member_b)
    return replace(
        TABLE,
        status="ACTIVE",
        time_to_live=TimeToLive("v", True, False, 0),
        replication=replication,
    )


class Expiring:
    """A partition of region a with expired items, in the order of `names`, and the channel to region b."""

    is_apart = False

    def __init__(self, names="a"):
        self.ours, self.theirs = table("a", "b"), table("b", "a")
        self.versions = {key(name): WRITTEN for name in names}
        self.on_lookup = lambda: asyncio.sleep(0)
        self.partition = partition = Partition()
        rules = msgspec.structs.replace(
            partition.replica.feed.rules, version=9, expiry_attribute="v"
        )
        partition.replica.configure_rules(rules, lambda _: None)
        partition.receive([(put(name, 100 + at), WRITTEN) for at, name in enumerate(names)])

    def access(self):
        view = SimpleNamespace(tables_by_id={300: self.ours}, partitions=lambda _: ())
        return SimpleNamespace(view=view)

    def stub(self, _region):
        return SimpleNamespace(DescribeTable=self._describe, ListVersions=self._list)

    async def _describe(self, _request, **_):
        return SimpleNamespace(description=msgspec.json.encode(row_item(self.theirs)))

    async def _list(self, request, **_):
        answer = replication_pb2.ListVersionsResponse()
        for whole, (timestamp, region) in self.versions.items():
            for own in filter(whole.endswith, request.keys):
                answer.items.add(key=own, timestamp=timestamp, region=region)
        await self.on_lookup()
        return answer

    def left(self):
        """Make some rounds, and return the names of the items that are left."""
        asyncio.run(self._rounds())
        return "".join(name for name in "abcdefg" if key(name) in self.partition.items())

    async def _rounds(self):
        partition, environment = self.partition, self.partition.environment
        others = other_regions.OtherRegions(
            self, environment.now, lambda: 1000, asyncio.ensure_future, 1
        )
        worker = expirer.Expirer(
            partition.holder,
            partition.engine,
            environment,
            lambda: 1000,
            others,
            JobWrites(partition.engine.budget.jobs, environment.now),
        )
        for _ in range(6):
            looking = asyncio.ensure_future(worker.look())
            while len(asyncio.all_tasks()) > 1:
                await asyncio.sleep(0)
                environment.advance(0.0001)
                partition.step()
            await looking


@pytest.fixture(autouse=True)
def _always_our_turn(monkeypatch):
    monkeypatch.setattr(expirer.ExpiryTurns, "is_ours", lambda *_: True)


def test_an_item_stays_if_the_other_region_has_a_later_version_or_does_not_say():
    expiring = Expiring("abcde")
    expiring.versions |= {key("b"): (0, 0), key("c"): (499, 9), key("d"): (500, 10)}
    del expiring.versions[key("e")]
    assert expiring.left() == "de"


def test_more_replaced_items_than_a_round_takes_hold_up_no_other(monkeypatch):
    monkeypatch.setattr(expirer, "DELETES_PER_ROUND_MAX", 2)
    expiring = Expiring("abcdefg")
    expiring.versions |= {key(name): (600, 9) for name in "abcde"}
    assert expiring.left() == "abcde"


@pytest.mark.parametrize(
    ("limit", "value", "lookups"),
    [("LOOKUP_KEYS", 2, 2), ("LOOKUP_BYTES", 1, 4), ("READ_KEYS", 1, 1)],
)
def test_lookups_are_bounded(limit, value, lookups, monkeypatch):
    monkeypatch.setattr(expirer, limit, value)
    expiring, made = Expiring("abcd"), []
    expiring.on_lookup = lambda: asyncio.sleep(0, made.append(1))
    assert (expiring.left(), len(made)) == ("", lookups)


def test_a_version_that_arrives_during_the_lookup_needs_its_own():
    expiring = Expiring()

    async def write_twice():
        expiring.partition.receive([(put("a", 101), (600, 9))])
        expiring.versions[key("a")] = 700, 9

    expiring.on_lookup = write_twice
    assert expiring.left() == "a"


@pytest.mark.parametrize(
    "theirs",
    [
        replace(table("b", "a"), time_to_live=None),
        replace(table("b", "a"), status="DELETING"),
        table("b", "a", global_id="another"),
        table("b", "ac"),
        table("b", ""),
        table("b", "a", Member(2, State.ACTIVE, 1)),
        with_horizon(table("b", "a"), 1),
    ],
)
def test_nothing_expires_while_another_replica_disagrees_unless_that_is_stale(theirs):
    expiring = Expiring()
    expiring.theirs = theirs
    assert expiring.left() == "a"
    expiring.ours = table("a", "b", Member(1, State.STALE, 1))
    assert expiring.left() == ""


@pytest.mark.parametrize("state", ["unfilled", "stale", "at the bound"])
def test_a_replica_that_is_not_whole_or_has_no_room_expires_nothing(state):
    expiring = Expiring()
    if state == "unfilled":
        expiring.ours = table("a", "b", awaits_copy=True)
    elif state == "stale":
        expiring.partition.set_rule(horizon_us=1)
    else:
        expiring.partition.replica.tally.fullness = 1.0
    assert expiring.left() == "a"


@pytest.mark.parametrize(
    ("excess", "took_s", "count"), [(0, 0.0, 256), (1, 0.0, 64), (1, 0.06, 128), (0, 9.0, 512)]
)
def test_more_deletions_are_queued_at_once_if_items_are_small_or_the_queue_is_slow(
    excess, took_s, count
):
    replica = SimpleNamespace(item_count=10, size_bytes=10 * expirer.SMALL_ITEM_BYTES + excess)
    assert expirer._batch_size(replica, took_s) == count
