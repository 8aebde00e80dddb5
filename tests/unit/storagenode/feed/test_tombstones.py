"""A partition's tombstones: their two forms, the horizon, their count, and their bound."""

import asyncio
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from datamodel.errors import Corruption
from proto.wire.feed_messages import CAUSE_REGION
from proto.wire.messages import Refused, Write, Written
from proto.wire.region_messages import TOO_OLD, AskVersions, PeerRule, RepairRule, Repairs, Versions
from storagenode.attention.changes import Changes
from storagenode.engines.engine import TOMBSTONES
from storagenode.feed.feed_state import FeedChange
from storagenode.feed.repair_state import PUSH_AGE_MAX_US
from storagenode.replicas.leading.versions import PulledWrite
from storagenode.replicas.log_entries import decode_entry, decode_state, encode_state
from storagenode.replicas.stats import stats_reply
from storagenode.replicas.tombstone_tally import RECORD_BYTES
from storagenode.replicas.versions import tombstone_record, tombstone_stored_us, tombstone_version
from storagenode.workers.regions import tombstones
from storagenode.workers.regions.tombstones import TombstoneKeeper, fullness_by_table
from storagenode.workers.regions.version_pages import VersionPages
from tests.unit.storagenode.feed.test_versions import NAMES, Region, delete, key, put, value

RULE = RepairRule(1, [PeerRule(name, 1, True) for name in NAMES[1:]], b"epoch")
SIZE = len(key("a")) + RECORD_BYTES


class Member(Region):
    """A partition with a rule for repairs, and its node's keeper."""

    def __init__(self, bytes_max=1 << 30):
        super().__init__()
        self.is_paused = False
        self.holder = node = SimpleNamespace(replicas={7: self.replica}, changes=Changes())
        self.keeper = TombstoneKeeper(node, self.engine, lambda: not self.is_paused, bytes_max)
        self.set_rule()

    def set_rule(self, **fields):
        self.configure(replace(self.replica.feed.rules.replication, repair=replace(RULE, **fields)))

    def configure(self, replication):
        rules = self.replica.feed.rules
        rules = replace(rules, version=rules.version + 1, replication=replication)
        self.replica.configure_rules(rules, lambda _: None)
        self.step()

    def step(self):
        self.environment.turn()
        self.settle()

    def remove(self, names):
        for name in names:
            self.written(put(name, 1))
            self.written(delete(name))

    def look(self, meanwhile=lambda: None):
        async def work():
            looking = asyncio.ensure_future(self.keeper.look(self.replica))
            while not looking.done():
                await asyncio.sleep(0)
                meanwhile()
                self.step()
            await looking

        asyncio.run(work())
        self.keeper.weigh()
        return stats_reply(1, self.replica, self.engine).deletions


@pytest.fixture(autouse=True)
def _small_pages(monkeypatch):
    monkeypatch.setattr(tombstones, "FORGOTTEN_MAX", 2)
    monkeypatch.setattr(tombstones, "STEP_S", 0.0)


@pytest.mark.parametrize(
    ("stored", "stored_us"),
    [("00000000000001f4000990276cbb", 500), ("00000000000001f400090000000000000384a8ff356d", 900)],
)
def test_both_stored_forms_are_read_and_damage_is_noticed(stored, stored_us):
    record = bytes.fromhex(stored)
    assert record in (tombstone_record((500, 9)), tombstone_record((500, 9), 900))
    assert (tombstone_version(record), tombstone_stored_us(record)) == ((500, 9), stored_us)
    for at in range(len(record)):
        for damaged in (record[:at], record[:at] + bytes([record[at] ^ 1]) + record[at + 1 :]):
            with pytest.raises(Corruption):
                tombstone_stored_us(damaged)


@pytest.mark.parametrize(("leader", "version", "length"), [(Region, 1, 14), (Member, 2, 22)])
def test_the_entry_decides_the_form_and_the_state_keeps_its_version(leader, version, length):
    region, follower = leader(), Region()
    region.receive([(put("b", 1), (400, 9))])
    region.written(delete("b"))
    assert region.replica.capture().state.version == 1
    region.receive([(delete("a"), (500, 9))])
    assert decode_entry(region.group.log[-1][2]).version == version
    follower.group.follow()
    for entry in region.group.log:
        follower.group.give(*entry)
    follower.group.round.flush()
    (record,) = {each.engine.get(TOMBSTONES + key("a")) for each in (region, follower)}
    assert len(record) == length
    region.lead().written(put("c", 1))
    assert decode_state(encode_state(region.replica.capture().state)).version == version


@pytest.mark.parametrize(("offset_us", "left"), [(-1, 5), (0, 0)])
def test_a_late_deletion_is_forgotten_by_the_time_of_its_arrival(offset_us, left):
    member = Member()
    member.receive([(delete(name), (500, 9)) for name in "abcde"])
    stored_us = member.replica.timestamp
    member.set_rule(horizon_us=stored_us + offset_us)
    stats = member.look()
    assert (len(member.deletions()), stats.count, stats.size_bytes) == (left, left, left * SIZE)
    assert stats.oldest_us == (stored_us if left else 0)


def test_nothing_is_forgotten_during_a_pause_and_all_once_the_table_is_regional():
    member = Member()
    member.remove("abc")
    member.configure(None)
    for member.is_paused in (True, False):
        member.look()
        assert len(member.deletions()) == 3 * member.is_paused


def test_a_deletion_whose_entry_was_lost_goes_in_the_next_round():
    member = Member()
    member.remove("a")
    member.set_rule(horizon_us=member.replica.timestamp)
    assert member.look(meanwhile=member.lead).count == 1
    assert (member.look().count, member.deletions()) == (0, [])


def test_records_are_scanned_only_after_an_eighth_has_come_or_the_horizon_has_passed_one():
    member = Member()
    member.remove("abcdefg")
    oldest_us = member.look().oldest_us

    def scans():
        before = member.replica.tally.sums
        member.look()
        return member.replica.tally.sums is not before

    member.set_rule(horizon_us=oldest_us - 1)
    member.remove("g")
    assert (scans(), member.look().count) == (False, 8)
    member.remove("g")
    assert (scans(), member.look().count) == (True, 7)
    member.set_rule(horizon_us=oldest_us)
    assert (scans(), scans(), member.look().count) == (True, False, 6)


def test_deletions_during_a_scan_are_counted_once():
    member, later = Member(), iter("klmnopqrstuvwxyz")
    member.remove("abcdefghij")
    stats = member.look(meanwhile=lambda: member.remove(next(later, "")))
    assert stats.count == len(member.deletions()) > 14


@pytest.mark.parametrize("rule", [{"horizon_us": 500}, {"created_us": 500 + PUSH_AGE_MAX_US}])
def test_until_it_is_whole_an_old_item_comes_only_by_a_repair_and_an_old_deletion_by_any_way(rule):
    member = Member()
    member.set_rule(**rule)
    member.receive([(put("a", 1), (500, 9)), (put("b", 1), (501, 9))])
    assert (value(member, "a"), value(member, "b")) == (None, 1)
    pulled = PulledWrite(1, 7, b"", [put("a", 1)], cause=CAUSE_REGION, versions=[(500, 9)])
    member.replica.on_write(member.link, pulled)
    member.step()
    member.link.take()
    assert value(member, "a") == 1
    member.receive([(delete("a"), (500, 10))])
    assert value(member, "a") is None


def whole(horizon_us):
    member = Member()
    member.set_rule(horizon_us=horizon_us)
    repairs = Repairs(complete_us=500 + 2 * PUSH_AGE_MAX_US)
    member.replica.change_feed(lambda *_: FeedChange(repairs=repairs))
    member.step()
    return member


def reasons(member, kind, *versions):
    actions, versions = map(list, zip(*versions, strict=True))
    member.link.take()
    member.replica.on_write(
        member.link, kind(1, 7, b"", actions, cause=CAUSE_REGION, versions=versions)
    )
    member.step()
    return [each.code for each in member.link.take()[-1].reasons]


@pytest.mark.parametrize("kind", [Write, PulledWrite])
def test_a_whole_partition_refuses_an_item_up_to_the_horizon_unless_it_has_one(kind):
    member = whole(100)
    assert reasons(member, kind, (put("a", 1), (101, 9))) == []
    member.set_rule(horizon_us=500)
    versions = (put("a", 2), (500, 9)), (put("b", 1), (500, 9)), (put("c", 1), (501, 9))
    assert reasons(member, kind, *versions) == ["None", TOO_OLD, "None"]
    assert [value(member, each) for each in "abc"] == [2, None, 1]
    # An old feed can bring an early deletion again, after a later one is forgotten.
    assert reasons(member, kind, (delete("b"), (400, 9))) == []
    assert reasons(member, kind, (put("b", 1), (500, 9))) == [TOO_OLD]
    assert reasons(member, kind, (put("b", 1), (399, 9))) == [], "it has lost to a newer version"


def test_what_it_has_forgotten_counts_though_the_catalog_has_lost_the_horizon():
    member = whole(0)
    member.remove("a")
    deleted_us = member.replica.timestamp
    member.set_rule(horizon_us=deleted_us)
    assert member.look().count == 0
    member.set_rule(horizon_us=0)
    assert reasons(member, Write, (put("a", 1), (deleted_us - 1, 9))) == [TOO_OLD]


@pytest.mark.parametrize(("bytes_max", "vouches"), [(4 * SIZE, True), (4 * SIZE + 1, False)])
def test_without_a_peer_it_keeps_deletions_and_lets_the_horizon_follow_when_space_is_short(
    bytes_max, vouches
):
    member = Member(bytes_max)
    rule = member.replica.feed.rules.replication
    member.configure(replace(rule, peers=[], repair=replace(RULE, peers=[])))
    member.remove("ab")
    assert member.look().count == 2
    member.step()
    assert bool(member.replica.feed.repairs.complete_us) == vouches


@pytest.mark.parametrize(("bytes_max", "answer"), [(3 * SIZE, Refused), (3 * SIZE + 1, Written)])
def test_deletes_are_refused_from_the_bound_on(bytes_max, answer):
    member = Member(bytes_max)
    member.remove("abc")
    member.look()
    member.written(put("d", 1))
    assert isinstance(member.written(delete("d")), answer)


def test_at_the_bound_all_else_goes_on_and_only_the_horizon_makes_room():
    member = Member(3 * SIZE)
    member.remove("abc")
    assert member.look().fullness == 1
    assert isinstance(member.written(put("d", 1), put("e", 1), delete("missing")), Written)
    refused = member.written(put("f", 1), delete("d"))
    assert [each.code for each in refused.reasons] == ["None", "ThrottlingError"]
    member.receive([(delete("e"), (member.replica.timestamp + 1, 9))])
    assert (value(member, "e"), member.look().count) == (None, 4)
    member.set_rule(horizon_us=member.replica.timestamp)
    member.look()
    assert isinstance(member.written(delete("d")), Written)


def test_only_tables_with_an_equal_share_reach_the_bound():
    assert fullness_by_table({1: 90, 2: 10, 3: 0}, 100) == {1: 1.0, 2: 0.2, 3: 0.0}
    assert fullness_by_table({1: 50, 2: 50}, 100) == {1: 1.0, 2: 1.0}
    assert fullness_by_table({1: 89, 2: 10}, 100)[1] < 1


@pytest.mark.parametrize("still_leads", [True, False])
def test_a_deposed_leader_lists_no_versions(still_leads):
    region = Region()
    region.group.lease = False
    request = AskVersions(1, 7, b"", b"", 0, keys=[key("a")])
    VersionPages(region.engine, lambda: None).answer(region.replica, region.link, request)
    region.environment.turn()
    assert not region.link.take()
    region.group.pass_barriers(still_leads)
    assert [isinstance(each, Versions) for each in region.link.take()] == [still_leads]
