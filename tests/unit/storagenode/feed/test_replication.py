"""What a partition sends to other regions, and when it forgets deletions. Regions are those of the tests of
versions; their replication services are this test's.
"""

import asyncio
from types import SimpleNamespace

import grpc
import pytest
from msgspec import structs
from prometheus_client import CollectorRegistry

from catalog.global_tables.members import Member, State, with_member
from catalog.regions import Replication, TableReplica
from catalog.rows import REGIONS
from datamodel.items.key_encoding import KEYSPACE_SIZE, KeySchema, table_range
from proto.replication_pb2 import ApplyResponse
from proto.wire.messages import DELETE, PUT, Action, Written
from proto.wire.region_messages import (
    COPY_DONE,
    PeerRule,
    RepairRule,
    SentTo,
)
from storagenode.feed.feed_state import configured, divided
from storagenode.replicas.stats import stats_reply
from storagenode.workers.regions.batches import Source, next_batch
from storagenode.workers.regions.sender import CHANNEL_S, RegionChannels, RegionSender
from tests.unit.storagenode.feed.test_versions import (
    END,
    NAMES,
    START,
    TABLE,
    Region,
    delete,
    key,
    put,
)

HERE, THERE = NAMES[0], NAMES[1]


@pytest.fixture(autouse=True)
def at_once(monkeypatch):
    """No batch waits for company: time here is the test's."""
    monkeypatch.setattr("storagenode.workers.regions.sender.GATHER_S", 0.0)


def source(region):
    return Source(7, START, END, region.number, region.replica.flushed_feed_position)


def keys_of(batch):
    return sorted(bytes(version.key) for version in batch.versions())


def short(name):
    return key(name)[KEYSPACE_SIZE:]


# --- batches ---


def test_a_batch_has_of_each_item_the_newest_of_our_own_changes():
    region = Region()
    region.written(put("a", 1))
    region.written(put("a", 2))
    region.receive([(put("b", 1), (500, 9))])
    region.written(put("c", 1))
    region.written(delete("c"))
    batch = next_batch(region.engine, source(region), SentTo(THERE, 0))
    assert keys_of(batch) == [short("a"), short("c")]
    deleted = {bytes(each.key): each.is_deleted for each in batch.versions()}
    assert deleted == {short("a"): False, short("c"): True}
    assert batch.position == 5
    assert batch.passed == region.replica.timestamp - 1


def written_together(region, *actions):
    """So many writes in one log entry."""
    for action in actions:
        region.write(action)
    region.environment.turn()
    region.settle()
    assert len(region.link.take()) == len(actions)


@pytest.mark.parametrize("last", [put("a", 3), delete("a")])
def test_of_an_entry_that_writes_an_item_twice_the_last_write_is_sent(last, monkeypatch):
    monkeypatch.setattr("storagenode.workers.regions.batches.RECORDS_MAX", 1)
    region = Region()
    written_together(region, put("a", 1), put("b", 1), put("a", 2), last)
    assert len({record.timestamp for record in region.feed()}) == 1
    region.written(put("c", 1))
    batch = next_batch(region.engine, source(region), SentTo(THERE, 0))
    assert batch.position == 4
    sent = {bytes(each.key): bytes(each.body) for each in batch.versions()}
    assert sent == {
        short("a"): last.body if last.kind == PUT else b"",
        short("b"): put("b", 1).body,
    }


def test_a_child_goes_on_where_its_parent_was():
    region = Region()
    sent = [SentTo(THERE, 9, COPY_DONE, 77), SentTo("x", 9, b"dk")]
    feed = structs.replace(region.replica.feed, sent=sent)
    lower, upper = divided(feed, 7, 9, 0)
    assert lower.sent == upper.sent == sent


# --- sending ---


class Refused(grpc.aio.AioRpcError):
    def __init__(self):
        super().__init__(grpc.StatusCode.UNAVAILABLE, grpc.aio.Metadata(), grpc.aio.Metadata(), "")


class Service:
    """The replication service of a region, as another one calls it."""

    def __init__(self, region):
        self.region = region
        self.is_away = False
        self.calls = 0

    async def Apply(self, request, **_):  # noqa: N802
        self.calls += 1
        if self.is_away:
            raise Refused
        prefix = table_range(TABLE)[0]
        versions = [
            (
                Action(DELETE, prefix + v.key, b"{}")
                if v.is_deleted
                else Action(PUT, prefix + v.key, v.body, 9),
                (v.timestamp, v.region),
            )
            for v in request.versions
        ]
        answer = self.region.receive(versions)
        assert isinstance(answer, Written)
        return ApplyResponse(has_refused=bool(answer.reasons))


class Sending:
    """A region whose changes are sent to the others; the third one is like the second."""

    def __init__(self, backlog_max=1000, *, is_migrated=True):
        self.here = Region(HERE)
        if is_migrated:
            configure(self.here, b"0")
        self.services = {name: Service(Region(name)) for name in NAMES[1:]}
        replicas = tuple(TableReplica(name, "ACTIVE") for name in NAMES[1:])
        replication = with_member(Replication("id", HERE, replicas), HERE, Member(4, State.ACTIVE))
        self.table = SimpleNamespace(
            name="t",
            key_refusal="",
            key_schema=KeySchema("pk", "S"),
            replication=replication,
            erasing=(),
        )
        view = SimpleNamespace(tables_by_id={TABLE: self.table}, settings={}, nodes={})
        peers = RegionChannels(lambda: SimpleNamespace(view=view), None, lambda: "c")
        peers.stub = lambda name: self.services[name]
        self.node = SimpleNamespace(replicas={7: self.here.replica})
        self.tasks = []
        self.metrics = CollectorRegistry()
        self.region_sender = RegionSender(
            self.node,
            self.here.engine,
            peers,
            self.here.environment.now,
            lambda: self.here.wall / 1_000_000,
            self.metrics,
            lambda work: self.tasks.append(asyncio.ensure_future(work)),
            backlog_max,
        )

    def figures(self):
        """Of the second region: changes that it lacks, the time of the oldest, and how much is copied."""
        answer = stats_reply(1, self.here.replica, self.here.engine)
        at = [sent.region for sent in answer.sent].index(THERE)
        return answer.sending[at].pending, answer.unsent[at], answer.sending[at].copied

    def metric(self, name):
        name = f"quorate_storagenode_replication_{name}"
        return self.metrics.get_sample_value(name, {"table": "t", "region": THERE})

    async def until(self, condition):
        """Let everything go on until something is so."""
        async with asyncio.timeout(20):
            while not condition():
                self.region_sender.changed(self.here.replica)
                self.here.environment.advance(0.01)
                self.here.settle()
                await asyncio.sleep(0)

    def is_same(self):
        return all(s.region.items() == self.here.items() for s in self.services.values())

    def has_noted(self):
        position = self.here.replica.feed_position
        return all(
            sent.position == position and sent.copied == COPY_DONE
            for sent in self.here.replica.feed.sent
        )

    async def end(self):
        self.here.replica.stop()
        for task in self.tasks:
            task.cancel()
        await asyncio.gather(*self.tasks, return_exceptions=True)


def run(work):
    asyncio.run(work())


def test_all_regions_get_all_changes_and_it_is_noted():
    async def work():
        sending = Sending()
        for number in range(5):
            sending.here.written(put(f"i{number}", number))
        sending.here.written(delete("i0"))
        await sending.until(lambda: sending.is_same() and sending.has_noted())
        calls = sending.services[THERE].calls
        sending.region_sender.changed(sending.here.replica)
        await asyncio.sleep(0)
        assert sending.services[THERE].calls == calls, "nothing is sent twice"
        assert sending.figures() == (0, 0, 1.0)
        assert sending.metric("latency_seconds_count") > 0
        for name in ("pending_changes", "pending_seconds", "copying_partitions"):
            assert sending.metric(name) == 0
        await sending.end()

    run(work)


def test_a_batch_in_retry_stays_here_while_its_table_is_locked(monkeypatch):
    monkeypatch.setattr("storagenode.workers.regions.sender.RETRY_S", (0.0,))

    async def work():
        sending = Sending()
        away = sending.services[THERE]
        away.is_away = True
        sending.here.written(put("a", 1))
        await sending.until(lambda: away.calls)
        sending.table.key_refusal, away.is_away = "the key is disabled", False
        turns = iter(range(100))
        await sending.until(lambda: next(turns, None) is None)
        assert away.region.items() == {}
        sending.table.key_refusal = ""
        await sending.until(sending.is_same)
        await sending.end()

    run(work)


def test_a_region_that_is_away_gets_everything_when_it_is_back(monkeypatch):
    monkeypatch.setattr("storagenode.workers.regions.sender.RETRY_S", (0.0,))

    async def work():
        sending = Sending()
        away, other = sending.services.values()
        away.is_away = True
        sending.here.written(put("a", 1))
        await sending.until(lambda: other.region.items() == sending.here.items())
        await sending.until(lambda: away.calls > 3)
        assert away.region.items() == {}
        assert sending.here.replica.feed.sent_to(away.region.name).position == 0
        sending.here.wall += 7_000_000
        pending, oldest, _ = sending.figures()
        assert (pending, oldest) == (1, sending.here.replica.timestamp)
        assert sending.metric("pending_changes") == 1
        assert sending.metric("pending_seconds") == pytest.approx(7, abs=0.1)
        away.is_away = False
        await sending.until(lambda: sending.is_same() and sending.has_noted())
        await sending.end()

    run(work)


def test_a_region_that_does_not_answer_gets_another_channel_now_and_then():
    opened, closed = [], []

    class Channel:
        def __init__(self, endpoint, options):
            opened.append(endpoint)
            self.number = len(opened)

        def unary_unary(self, *_, **__):
            return self.number

        async def close(self):
            closed.append(self.number)

    regions = SimpleNamespace(values={THERE: "there:1"})
    view = SimpleNamespace(settings={REGIONS: regions})
    peers = RegionChannels(lambda: SimpleNamespace(view=view), Channel, lambda: "c")

    async def work():
        seen = []
        for now in (0.0, 1.0, CHANNEL_S, CHANNEL_S + 1, 2 * CHANNEL_S, 3 * CHANNEL_S):
            await peers.failed(THERE, now)
            seen.append((peers.stub(THERE).Apply, len(closed)))
        assert seen == [(1, 0), (1, 0), (2, 0), (2, 0), (3, 1), (4, 2)]
        await peers.close()

    asyncio.run(work())
    assert opened == ["there:1"] * 4
    assert sorted(closed) == [1, 2, 3, 4]


def test_changes_wait_until_the_table_is_migrated(monkeypatch):
    monkeypatch.setattr("storagenode.workers.regions.sender.RETRY_S", (0.0,))

    async def work():
        sending = Sending(is_migrated=False)
        sending.here.written(put("a", 1))
        turns = iter(range(100))
        await sending.until(lambda: next(turns, None) is None)
        assert (sending.services[THERE].calls, sending.figures()[0]) == (0, 1)
        configure(sending.here, b"1")
        await sending.until(lambda: sending.is_same() and sending.has_noted())
        await sending.end()

    run(work)


def repairing(feed, epoch=b"1", replica_id=5):
    """The next rules, by which all other regions pull."""
    rule = feed.rules.replication
    repair = RepairRule(4, [PeerRule(name, replica_id, True) for name in rule.peers], epoch)
    rule = structs.replace(rule, repair=repair)
    return structs.replace(feed.rules, version=feed.rules.version + 1, replication=rule)


def configure(region, epoch):
    rules = repairing(region.replica.feed, epoch)
    region.replica.change_feed(lambda state, *rest: configured(state, rules, *rest))
    region.environment.turn()
    region.settle()


@pytest.mark.parametrize(
    ("before", "replica_id", "after"),
    [
        (None, 5, SentTo(THERE, 9, COPY_DONE, replica_id=5)),
        (SentTo(THERE, 3, COPY_DONE, replica_id=4), 5, SentTo(THERE, 9, COPY_DONE, replica_id=5)),
        (SentTo(THERE, 3, COPY_DONE), 5, SentTo(THERE, 3, COPY_DONE, replica_id=5)),
        (SentTo(THERE, 3, b"dk"), 5, SentTo(THERE, 3, COPY_DONE, replica_id=5)),
    ],
    ids=["new", "another replica", "migrated", "migrated during a copy"],
)
def test_only_another_replica_loses_the_backlog(before, replica_id, after):
    feed = structs.replace(Region().replica.feed, sent=[before] if before else [])
    assert configured(feed, repairing(feed, replica_id=replica_id), 9, 7).sent[0] == after
    _, child = divided(structs.replace(feed, sent=[after]), 7, 11, 0)
    assert child.sent == [structs.replace(after, position=11)]


def test_new_rules_make_no_change_go_twice():
    async def work():
        sending = Sending()
        for number in range(1, 6):
            configure(sending.here, b"%d" % number)
            await sending.until(iter([False, False, True]).__next__)
            sending.here.written(put("a", number))
            await sending.until(sending.is_same)
            assert sending.services[THERE].calls == number
        await sending.end()

    run(work)


@pytest.mark.parametrize(("changes", "is_dropped"), [(5, False), (6, True)])
def test_a_dropped_backlog_shows_until_the_next_epoch(changes, is_dropped):
    async def work():
        sending = Sending(backlog_max=5)
        here = sending.here
        configure(here, b"1")
        for number in range(changes):
            here.written(put("a", number))
        await sending.until(lambda: not sending.figures()[0])
        assert bool(here.replica.feed.sent_to(THERE).skipped_us) == is_dropped
        for epoch, is_shown in ((b"1", is_dropped), (b"2", False)):
            configure(here, epoch)
            here.written(put("b", int(epoch)))
            await sending.until(sending.has_noted)
            assert bool(here.replica.feed.sent_to(THERE).skipped_us) == is_shown
            assert sending.metric("copying_partitions") == is_shown
        assert len(sending.services[THERE].region.items()) == 2 - is_dropped
        await sending.end()

    run(work)


@pytest.mark.parametrize("is_refused", [False, True])
def test_a_refused_item_is_logged_as_skipped_and_holds_up_no_other(is_refused):
    async def work():
        sending = Sending()
        here, there = sending.here, sending.services[THERE].region
        here.written(put("old", 1))
        configure(there, b"0")
        rules = there.replica.feed.rules
        repair = structs.replace(
            rules.replication.repair, horizon_us=here.replica.timestamp - 1 + is_refused
        )
        replication = structs.replace(rules.replication, repair=repair)
        rules = structs.replace(rules, version=rules.version + 1, replication=replication)
        there.replica.configure_rules(rules, lambda _: None)
        there.environment.turn()
        there.settle()
        here.written(put("new", 1))
        await sending.until(sending.has_noted)
        assert len(there.items()) == 2 - is_refused
        assert bool(here.replica.feed.sent_to(THERE).skipped_us) == is_refused
        await sending.end()

    run(work)


def test_two_skips_within_a_millisecond_ask_for_two_repairs():
    async def work():
        sending, marks = Sending(backlog_max=0), []
        replica = sending.here.replica
        for name in "ab":
            sending.here.written(put(name, 1))
            await sending.until(sending.has_noted)
            marks.append((replica.timestamp // 1000, replica.feed.sent_to(THERE).skipped_us))
        (first_ms, first), (second_ms, second) = marks
        assert first_ms == second_ms
        assert 0 < first < second
        await sending.end()

    run(work)
