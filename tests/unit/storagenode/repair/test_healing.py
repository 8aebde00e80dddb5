"""A damaged replica repairs itself from its leader; a damaged directory is set aside."""

import asyncio
import os
from types import SimpleNamespace
from zlib import crc32

import msgspec
import pytest

from datamodel.items.stored_items import _HEADER_SIZE, NewerRecord, check_record
from raft.group import Configuration, GroupId, Member, NewerRelease, NodeId, ReplicaId, Role
from runtime import system
from runtime.process.waiting import until
from storagenode.data_directory import (
    ASIDE_MAX,
    DataDirectory,
    note_damage,
    noted_damage,
    set_aside,
)
from storagenode.engines.engine import DATA, EngineDamage
from storagenode.repair import healing
from storagenode.repair.healing import Healer
from storagenode.replicas import replica as replica_module
from storagenode.snapshots import installing, snapshot_sending, snapshots
from tests.support.partition import MEMBERS, fresh_state, put
from tests.unit.storagenode.fake_host import FakeHost, make_node, make_peers
from tests.unit.storagenode.snapshots.transfers import Transfers, as_copy, filled, notes


def of_a_newer_release(record):
    """An item's record as a later version may be: whole, and not for us."""
    head = b"\x02" + record[1 : _HEADER_SIZE - 4]
    body = record[_HEADER_SIZE:]
    return head + crc32(body, crc32(head)).to_bytes(4, "big") + body


class Rig:
    """A follower of group 7 whose leader, node-2, is a world of its own."""

    def __init__(self, tmp_path, monkeypatch):
        monkeypatch.setattr(healing, "RETRY_S", 0.001)
        self.source = filled("bcdefg")
        transfers = Transfers(tmp_path, self.source)
        self.wire, self.receiver, self.engine = transfers.wire, transfers.receiver, transfers.engine
        self.host = FakeHost()
        self.tasks = []
        self.hopeless = []
        self.refusals = 0
        self.fetched = 0
        self.at_least = []
        self.meanwhile = lambda: self.write("h")
        self.wire.on_chunk = lambda chunk: chunk.last and self.meanwhile()
        self.peers = make_peers()
        self.node = make_node(
            self.engine,
            self.host,
            peers=self.peers,
            receiver=self,
            spawn=lambda work: self.tasks.append(asyncio.ensure_future(work)),
            on_engine_failure=self.hopeless.append,
        )
        self.healer = Healer(self.node, self.engine, self.node._spawn)
        self.node.open_replica(GroupId(7), 1, MEMBERS, fresh_state(), campaign=False)
        self.replica = self.node.replicas[7]
        self.group = self.host.created[7]
        for index, term, payload in self.source.group.log:
            self.apply(index, term, payload)
        self.follow()

    def follow(self):
        from storagenode.data_directory import Peer

        self.peers.learn([Peer("node-2", "n2", "az2", "h:2", "node-2")])
        self.replica.role_changed(Role.FOLLOWER, 2, MEMBERS.members[1])

    def apply(self, index, term, payload):
        given = self.group.given
        if index > (given[-1][0] if given else self.replica.applied_index) + 1:
            self.group.give(index - 1, term, None)
        self.group.give(index, term, payload)
        self.group.index = index
        self.node.round.flush()

    async def fetch(self, peer, copy):
        self.fetched += 1
        self.at_least.append(copy.at_least)
        assert peer.node_id == "node-2"
        assert not self.replica.status.serves
        if self.refusals:
            self.refusals -= 1
            raise snapshots.BadSnapshot("the leader is busy")
        await self.receiver.fetch(peer, copy)

    def write(self, key):
        """A write to the group, applied by both."""
        self.source.written(put(key, text={"S": key * 3}))
        self.apply(*self.source.group.log[-1])

    async def settle(self):
        while self.tasks:
            await self.host.complete(asyncio.wait_for(self.tasks.pop(), 5))


def items(engine):
    return dict(engine.iterate(DATA, DATA + b"\xff"))


@pytest.mark.parametrize("refusals", [0, 3])
def test_a_damaged_replica_is_replaced_from_the_leader_and_serves_again(
    tmp_path, monkeypatch, refusals
):
    async def run():
        rig = Rig(tmp_path, monkeypatch)
        rig.group.wants = False  # raft's log is whole: it asks for nothing
        rig.refusals = refusals
        rig.engine.write([(DATA + b"c", b"rotten"), (DATA + b"y", b"never written")])
        rig.replica.fail("record damaged")
        assert not rig.replica.status.serves
        await rig.settle()
        assert rig.fetched == refusals + 1
        assert items(rig.engine) == items(rig.source.engine)
        assert rig.replica.status.serves
        assert rig.replica.applied_index == rig.source.replica.applied_index
        assert rig.replica.capture().state == as_copy(rig.source.replica.capture()).state
        assert rig.healer.healed == 1
        assert not rig.group.installed, "identity, log and vote are as they were"
        assert not rig.hopeless

    asyncio.run(run())


def test_a_leader_hands_over_before_it_is_repaired(tmp_path, monkeypatch):
    async def run():
        rig = Rig(tmp_path, monkeypatch)
        rig.replica.role_changed(Role.LEADER, 3, MEMBERS.members[0])
        rig.group.wants = False

        def hand_over(to=None):
            rig.follow()
            return True

        rig.group.transfer_leadership = hand_over
        rig.replica.fail("record damaged")
        await rig.settle()
        assert rig.healer.healed == 1
        assert rig.replica.status.serves

    asyncio.run(run())


def test_a_snapshot_that_is_older_than_what_was_applied_will_do(tmp_path, monkeypatch):
    """From one that was begun before an interruption, what was written since is applied out of the log, the members
    among it; only the last checkpoint bounds how old it may be.
    """
    monkeypatch.setattr(replica_module, "CATCH_UP_BYTES", 400)

    members = Configuration((*MEMBERS.members, Member(ReplicaId(4), NodeId("node-4"), True)))

    async def run():
        rig = Rig(tmp_path, monkeypatch)
        rig.group.wants = False
        captured = rig.replica.capture()
        rig.group.checkpoint(captured.index, captured.term, b"")
        rig.write("i")

        def go_on(chunk):
            if chunk.HasField("head"):
                for key in "bjcklmnb":
                    rig.write(key)
                index = rig.source.group.index = rig.source.group.index + 1
                for group in (rig.source.group, rig.group):
                    group.give(index, rig.source.group.term, members)
                rig.write("o")
                assert rig.replica.applied_index > chunk.head.index

        rig.wire.on_chunk = go_on
        rig.engine.write([(DATA + b"c", b"rotten"), (DATA + b"y", b"never written")])
        rig.replica.fail("record damaged")
        await rig.settle()
        assert rig.at_least == [captured.index]
        assert rig.replica.status.serves
        assert rig.replica.applied_index == rig.source.replica.applied_index
        assert rig.replica.configuration == members
        assert items(rig.engine) == items(rig.source.engine)
        assert rig.replica.capture().state == as_copy(rig.source.replica.capture()).state

    asyncio.run(run())


def test_what_is_committed_while_a_replica_catches_up_is_applied_once_and_in_order(
    tmp_path, monkeypatch
):
    """In steps, between which the node serves others, and the group goes on."""
    monkeypatch.setattr(replica_module, "CATCH_UP_BYTES", 400)

    async def run():
        rig = Rig(tmp_path, monkeypatch)
        rig.group.wants = False
        rig.meanwhile = lambda: all(rig.write(f"k{number}") is None for number in range(20))
        slices = []
        catch_up = rig.replica.catch_up

        def step():
            is_done = catch_up()
            slices.append(rig.replica.applied_index)
            assert rig.replica.status.serves == is_done
            if len(slices) < 5:
                rig.write(f"late{len(slices)}")
            return is_done

        rig.replica.catch_up = step
        rig.replica.fail("record damaged")
        await rig.settle()
        assert len(slices) > 10
        assert slices == sorted(slices)
        assert items(rig.engine) == items(rig.source.engine)
        assert rig.replica.capture().state == as_copy(rig.source.replica.capture()).state

    asyncio.run(run())


def test_without_a_snapshot_what_came_meanwhile_is_applied_all_the_same(tmp_path, monkeypatch):
    async def run():
        rig = Rig(tmp_path, monkeypatch)
        monkeypatch.setattr(healing, "RETRY_S", 3600)

        def fail():
            rig.write("late")
            assert rig.replica.applied_index < rig.source.replica.applied_index
            return []

        rig.meanwhile = fail
        rig.replica.fail("record damaged")
        await until(lambda: rig.fetched and rig.node.may_transfer(7))
        assert not rig.replica.status.is_installing
        assert rig.replica.status.fault == "record damaged"
        assert rig.replica.applied_index == rig.source.replica.applied_index
        assert items(rig.engine) == items(rig.source.engine)
        rig.tasks.pop().cancel()

    asyncio.run(run())


def test_whoever_is_elected_while_it_is_repaired_leads_once_it_is_whole(tmp_path, monkeypatch):
    """It asks the others to take over; if nobody does, nobody would ever lead."""

    async def run():
        rig = Rig(tmp_path, monkeypatch)
        rig.group.wants = False

        def elected():
            rig.group.index = rig.group.given[-1][0]
            rig.group.lead()
            assert rig.group.transfers == 1
            assert not rig.replica.status.is_leading

        rig.meanwhile = elected
        rig.replica.fail("record damaged")
        await rig.settle()
        assert rig.replica.status.serves
        assert rig.replica.status.is_leading
        assert rig.replica.applied_index == rig.group.index

    asyncio.run(run())


def test_a_replica_that_is_closed_while_it_is_repaired_applies_nothing_any_more(
    tmp_path, monkeypatch
):
    async def run():
        rig = Rig(tmp_path, monkeypatch)
        rig.replica.begin_install()
        rig.write("late")
        rig.replica.stop()
        applied = rig.replica.applied_index
        await asyncio.wait_for(installing.catch_up(rig.replica), 5)
        assert rig.replica.applied_index == applied
        assert not rig.replica.status.serves

    asyncio.run(run())


def test_the_next_repair_waits_until_the_traces_of_the_last_are_gone(tmp_path, monkeypatch):
    """Its note has the same key: the end of one would take that of the other away."""

    async def run():
        rig = Rig(tmp_path, monkeypatch)
        rig.group.wants = False
        rig.replica.fail("record damaged")
        await until(lambda: rig.host.waiting)
        assert notes(rig.engine)  # raft's log is not durable yet
        rig.replica.fail("another record damaged")
        await asyncio.sleep(0.02)  # twenty times as long as it waits between attempts
        assert rig.fetched == 1
        await rig.settle()
        assert rig.healer.healed == rig.fetched == 2
        assert rig.replica.status.serves
        assert not notes(rig.engine)
        assert items(rig.engine) == items(rig.source.engine)

    asyncio.run(run())


def test_an_engine_that_fails_under_the_repair_is_given_up(tmp_path, monkeypatch):
    async def run():
        rig = Rig(tmp_path, monkeypatch)
        monkeypatch.setattr(healing, "RETRY_S", 3600)

        def fail(*_):
            raise EngineDamage("block checksum mismatch")

        rig.receiver._take_snapshot = lambda: SimpleNamespace(walk=fail, sizes=fail, close=list)
        rig.replica.fail("block damaged")
        await until(lambda: rig.hopeless)
        rig.tasks.pop(0).cancel()
        await rig.settle()
        assert [type(error) for error in rig.hopeless] == [EngineDamage]
        assert not rig.replica.status.serves

    asyncio.run(run())


# --- directories


def fill(path):
    directory = DataDirectory(path)
    identity = directory.load_identity("n1", "az1", "first")
    (path / "engine").mkdir()
    (path / "engine" / "data").write_text("x")
    directory.close()
    return identity.node_id


def test_a_directory_that_is_set_aside_makes_way_for_a_new_disk(tmp_path):
    path = tmp_path / "data"
    old = fill(path)
    note_damage(path, "checksum mismatch")
    assert noted_damage(path) == "checksum mismatch"
    aside = set_aside(path, "checksum mismatch")
    assert aside == tmp_path / "data.damaged-1"
    assert (aside / "engine" / "data").read_text() == "x"
    assert (aside / "reason").read_text() == "checksum mismatch"
    directory = DataDirectory(path)
    assert noted_damage(path) is None
    identity = directory.load_identity("n1", "az1", "second")
    assert identity.node_id != old
    assert identity.replaces_damaged
    directory.close()
    assert set_aside(path, "again") == tmp_path / "data.damaged-2"
    aside.rename(path)
    assert noted_damage(path) is None, "it can be put back"


def test_the_root_of_a_volume_is_emptied_in_place(tmp_path, monkeypatch):
    path = tmp_path / "data"
    fill(path)

    replace, steps = os.replace, []

    def busy(source, target):
        if source == path:
            raise OSError("busy")
        steps.append(source.name)
        replace(source, target)

    monkeypatch.setattr(os, "replace", busy)
    monkeypatch.setattr(system, "sync_directory", steps.append)
    (path / "damaged-1").mkdir()  # a move that was interrupted is resumed
    (path / "engine").rename(path / "damaged-1" / "engine")
    aside = set_aside(path, "checksum mismatch")
    assert aside == path / "damaged-1"
    assert noted_damage(aside) is None
    assert sorted(entry.name for entry in path.iterdir()) == ["damaged-1"]
    assert (aside / "node.json").exists()
    # After a power cut, the note must not be gone while some of the old disk is still there.
    assert steps[-6:] == ["node.json", aside, path, "damaged", aside, path]
    assert noted_damage(path) is None


def test_directories_are_not_set_aside_for_ever(tmp_path):
    path = tmp_path / "data"
    for _ in range(ASIDE_MAX):
        fill(path)
        set_aside(path, "again")
    fill(path)
    with pytest.raises(OSError, match="kept already"):
        set_aside(path, "again")
    assert (path / "node.json").exists()


# --- newer releases


def test_a_record_of_a_newer_release_is_not_replaced_by_a_copy(tmp_path, monkeypatch):
    async def run():
        rig = Rig(tmp_path, monkeypatch)
        record = of_a_newer_release(rig.engine.get(DATA + b"c"))
        rig.engine.write([(DATA + b"c", record)])
        before = items(rig.engine)
        with pytest.raises(NewerRecord) as found:
            check_record(rig.engine.get(DATA + b"c"), "item")
        rig.replica.fail(found.value)
        for _ in range(5):
            await asyncio.sleep(0.002)
        assert (rig.fetched, items(rig.engine)) == (0, before)
        assert not rig.replica.status.serves
        rig.replica.snapshot_wanted(MEMBERS.members[1], 900, 2)
        assert (rig.fetched, len(rig.tasks)) == (0, 1)
        rig.replica.stop()
        await rig.settle()

    asyncio.run(run())


@pytest.mark.parametrize("is_installing", [False, True])
def test_a_log_entry_of_a_newer_release_waits_in_the_log(tmp_path, monkeypatch, is_installing):
    """A rolling upgrade: the leader is newer. What it wrote, and what follows, is not applied here."""

    async def run():
        rig = Rig(tmp_path, monkeypatch)
        before, stands_at = items(rig.engine), rig.replica.applied_index
        newer = msgspec.msgpack.encode([4, "anything"])
        if is_installing:
            rig.replica.begin_install()
            rig.apply(stands_at + 1, 1, newer)
            rig.replica.stand_on(rig.replica.capture())
            assert rig.replica.catch_up()
        else:
            with pytest.raises(NewerRelease) as found:
                rig.apply(stands_at + 1, 1, newer)
            rig.replica.outdated(str(found.value))
        assert rig.replica.status.is_outdated
        assert not rig.replica.status.serves
        assert (rig.replica.applied_index, items(rig.engine)) == (stands_at, before)
        for _ in range(5):
            await asyncio.sleep(0.002)
        assert rig.fetched == 0
        rig.replica.stop()
        await rig.settle()

    asyncio.run(run())


@pytest.mark.parametrize("what", ["state", "record"])
def test_a_snapshot_of_a_newer_release_is_not_taken(tmp_path, monkeypatch, caplog, what):
    rig = Transfers(tmp_path, filled("c"))
    if what == "record":
        record = of_a_newer_release(rig.source.engine.get(DATA + b"c"))
        rig.source.engine.write([(DATA + b"c", record)])
        monkeypatch.setattr(snapshots, "check_records", lambda records: None)
    else:
        monkeypatch.setattr(
            snapshot_sending, "encode_state", lambda state: msgspec.msgpack.encode([4, "new"])
        )
    assert not rig.fetch()
    assert "version" in caplog.records[-1].reason
    assert not items(rig.engine)
