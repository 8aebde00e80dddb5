"""Digests at one log position, their comparison, and who is repaired."""

import asyncio

import pytest
from msgspec import msgpack

from raft.group import GroupId, LogIndex, RecoveredGroup, ReplicaId, Role, Term
from storagenode.data_directory import Peer
from storagenode.engines.engine import APPLIED, DATA, feed_key, group_key
from storagenode.repair import scrubbing
from storagenode.repair.scrub_pace import MEASURED_BYTES, ScrubPace
from storagenode.repair.scrubbing import NoDigest, NotCompared, Scrubber, Verdict
from storagenode.replicas.log_entries import AppliedState, encode_applied, encode_state
from tests.support.expiring import expire_after
from tests.support.memory_engine import MemoryEngine
from tests.support.partition import MEMBERS, FakeLink, fresh_state, put
from tests.unit.storagenode.fake_host import FakeHost, make_node, make_peers

NAMES = ("node-1", "node-2", "node-3")


class Machine:
    """One node with a replica of group 7."""

    def __init__(self, cluster, number, directory, recovered=(), engine=None):
        self.engine = engine or MemoryEngine()
        self.host = FakeHost(recovered)
        peers = make_peers([Peer(n, n, "az", f"{n}:1", f"{n}:2") for n in NAMES])
        # (make_peers never knows itself as node-1: the address book has all others.)
        peers._book = {n: Peer(n, n, "az", f"{n}:1", f"{n}:2") for n in NAMES}
        self.node = make_node(self.engine, self.host, peers=peers)
        self.tasks = []
        self.time = 0.0
        self.scrubber = Scrubber(
            self.node, self.engine, peers, cluster,
            lambda work: self.tasks.append(asyncio.ensure_future(work)), lambda: self.time, 100.0,
        )  # fmt: skip
        if recovered:
            self.node.recover()
            self.group = self.host.opened[7]
        else:
            self.node.open_replica(
                GroupId(7), ReplicaId(number), MEMBERS, fresh_state(feed=True), campaign=False
            )
            self.group = self.host.created[7]
        self.replica = self.node.replicas[7]


class Cluster:
    """Three machines; the first leads. Also the client through which they ask each other."""

    def __init__(self, tmp_path, monkeypatch):
        monkeypatch.setattr(scrubbing, "POLL_S", 0.001)
        monkeypatch.setattr(scrubbing, "STEP_RECORDS", 2)
        self.down = set()
        self.machines = {}
        for number, name in enumerate(NAMES, 1):
            (tmp_path / name).mkdir()
            self.machines[name] = Machine(self, number, tmp_path / name)
        self.leader = self.machines["node-1"]
        self.leader.group.lead()
        self.link = FakeLink()
        for follower in self.followers:
            follower.replica.role_changed(Role.FOLLOWER, 2, MEMBERS.members[0])
            follower.replica.apply(LogIndex(11), Term(2), None)

    @property
    def followers(self):
        return [self.machines[name] for name in NAMES[1:]]

    def write(self, *keys):
        from proto.wire.messages import Write

        for number, key in enumerate(keys):
            name = key.encode().ljust(16, b"-")
            self.leader.replica.on_write(self.link, Write(number + 1, 7, name, [put(key)]))
        self.replicate()

    def replicate(self):
        self.leader.node.environment.turn()
        known = len(self.leader.group.log)
        if self.leader.group.proposals:
            self.leader.group.commit()
        entries = self.leader.group.log[known:]
        for follower in self.followers:
            # In one turn: what comes behind the scrub's entry must not be in the digest.
            for entry in entries:
                follower.replica.apply(*entry)
            follower.node.round.flush()
        return entries

    def scrub(self):
        self.leader.replica.ask_scrub()
        return self.replicate()

    async def digest(self, peer, group, index):
        machine = self.machines[peer.node_id]
        return (
            NoDigest.SILENT if peer.node_id in self.down else machine.scrubber.digest(group, index)
        )

    async def repair(self, peer, group, index, digest):
        return self.machines[peer.node_id].scrubber.repair(group, index, digest)

    async def settle(self):
        for machine in self.machines.values():
            while machine.tasks:
                await asyncio.wait_for(machine.tasks.pop(), 5)

    def faults(self):
        return {n: m.replica.status.fault is not None for n, m in self.machines.items()}


def run(scenario, tmp_path, monkeypatch):
    async def wrapped():
        cluster = Cluster(tmp_path, monkeypatch)
        cluster.write("b", "c", "d", "e", "f")
        await scenario(cluster)

    asyncio.run(wrapped())


def test_equal_replicas_are_found_equal_and_an_idle_partition_can_be_scrubbed(
    tmp_path, monkeypatch
):
    async def scenario(cluster):
        entries = cluster.scrub()
        assert len(entries) == 1, "an entry without a write"
        cluster.write("g")  # the group goes on while the digests are made
        await cluster.settle()
        assert (cluster.leader.scrubber.scrubs, cluster.leader.scrubber.mismatches) == (1, 0)
        assert not any(cluster.faults().values())

    run(scenario, tmp_path, monkeypatch)


def altered(engine):
    """The record of c holds what the record of b holds: whole by its checksum, and wrong."""
    engine.write([(DATA + b"c", engine.get(DATA + b"b"))])


def missing(engine):
    engine.write([(DATA + b"d", None)])


def surplus(engine):
    engine.write([(DATA + b"cc", engine.get(DATA + b"b"))])


def rotten(engine):
    engine.write([(DATA + b"d", engine.get(DATA + b"d")[:-1] + b"?")])


@pytest.mark.parametrize("damage", [altered, missing, surplus, rotten])
@pytest.mark.parametrize("victim", NAMES)
def test_the_odd_one_goes_out_of_service(tmp_path, monkeypatch, damage, victim):
    async def scenario(cluster):
        monkeypatch.setattr(scrubbing, "TIMEOUT_S", 0.0 if damage is rotten else 900.0)
        damage(cluster.machines[victim].engine)
        cluster.scrub()
        await cluster.settle()
        assert cluster.faults() == {name: name == victim for name in NAMES}
        assert sum(m.scrubber.mismatches for m in cluster.machines.values()) == 1
        if victim == "node-1":
            assert cluster.leader.group.transfers, "it hands over"

    run(scenario, tmp_path, monkeypatch)


def test_without_a_majority_nothing_is_repaired(tmp_path, monkeypatch):
    async def scenario(cluster):
        altered(cluster.machines["node-2"].engine)
        missing(cluster.machines["node-3"].engine)
        cluster.scrub()
        await cluster.settle()
        assert not any(cluster.faults().values())
        assert cluster.leader.scrubber.mismatches == 1

    run(scenario, tmp_path, monkeypatch)


@pytest.mark.parametrize("copied", ["node-1", "node-2"])
def test_a_copy_and_its_source_do_not_outvote_the_third(tmp_path, monkeypatch, copied):
    async def scenario(cluster):
        altered(cluster.machines["node-1"].engine)
        altered(cluster.machines["node-2"].engine)
        cluster.machines[copied].replica.is_copy = True
        cluster.scrub()
        await cluster.settle()
        assert not any(cluster.faults().values())
        assert cluster.leader.scrubber.mismatches == 1
        assert cluster.machines[copied].replica.is_copy

    run(scenario, tmp_path, monkeypatch)


@pytest.mark.parametrize("is_third_heard", [True, False])
def test_a_copy_is_a_witness_once_all_voters_have_agreed(tmp_path, monkeypatch, is_third_heard):
    async def scenario(cluster):
        monkeypatch.setattr(scrubbing, "SILENCE_S", 0.05 if is_third_heard else 0.0)
        cluster.down = set() if is_third_heard else {"node-3"}
        for name in NAMES[:2]:
            cluster.machines[name].replica.is_copy = True
        cluster.scrub()
        await cluster.settle()
        monkeypatch.setattr(scrubbing, "SILENCE_S", 20.0)
        cluster.down = set()
        altered(cluster.machines["node-3"].engine)
        cluster.scrub()
        await cluster.settle()
        assert cluster.faults() == {"node-1": False, "node-2": False, "node-3": is_third_heard}

    run(scenario, tmp_path, monkeypatch)


def test_two_of_three_suffice_when_one_is_away(tmp_path, monkeypatch):
    async def scenario(cluster):
        cluster.down.add("node-3")
        ask = cluster.digest

        async def ask_while_time_passes(peer, group, index):
            if peer.node_id in cluster.down:
                cluster.leader.time += scrubbing.SILENCE_S / 2
            return await ask(peer, group, index)

        cluster.digest = ask_while_time_passes
        cluster.scrub()
        await cluster.settle()
        assert cluster.leader.scrubber.scrubs == 1
        assert not any(cluster.faults().values())

    run(scenario, tmp_path, monkeypatch)


def test_only_a_replica_that_really_differs_is_repaired(tmp_path, monkeypatch):
    async def scenario(cluster):
        ((index, _, _),) = cluster.scrub()
        await cluster.settle()
        follower = cluster.machines["node-2"].scrubber
        own = follower.digest(7, index)
        assert isinstance(own, bytes)
        assert not follower.repair(7, index, own)
        assert not follower.repair(7, index + 1, b"other")
        assert not follower.repair(8, index, b"other")
        assert not any(cluster.faults().values())

    run(scenario, tmp_path, monkeypatch)


def test_no_digest_while_entries_are_applied_a_second_time(tmp_path, monkeypatch):
    async def scenario(cluster):
        follower = cluster.machines["node-2"]
        checkpoint = follower.replica.capture()
        entries = cluster.scrub()
        cluster.write("g")
        await cluster.settle()
        # It restarts from the checkpoint; its engine has all that came behind.
        mark = encode_applied(AppliedState(follower.replica.applied_index, 2))
        follower.engine.write([(group_key(APPLIED, 7), mark)])
        found = RecoveredGroup(
            GroupId(7), ReplicaId(2), MEMBERS, checkpoint.index, checkpoint.term,
            encode_state(checkpoint.state),
        )  # fmt: skip
        (tmp_path / "again").mkdir()
        again = Machine(cluster, 2, tmp_path / "again", [found], follower.engine)
        for entry in entries:
            again.replica.apply(*entry)
        again.node.round.flush()
        assert not again.tasks
        assert again.scrubber.digest(7, entries[0][0]) is NoDigest.SKIPPED

    run(scenario, tmp_path, monkeypatch)


def asked(cluster, leader=None):
    """Somebody asks for a comparison now; the log goes on until it is done."""

    async def ask():
        scrubber = (leader or cluster.leader).scrubber
        task = asyncio.ensure_future(scrubber.scrub(7))
        await asyncio.sleep(0)
        cluster.replicate()
        await cluster.settle()
        return await asyncio.wait_for(task, 5)

    return ask()


@pytest.mark.parametrize(
    ("damage", "victim", "verdict"),
    [
        (None, 1, Verdict.SAME),
        (altered, 2, Verdict.DIFFERS),
        (altered, 1, Verdict.DIFFERS),
        (rotten, 3, Verdict.DAMAGED),
    ],
)
def test_who_asks_is_told_what_was_found(tmp_path, monkeypatch, damage, victim, verdict):
    async def scenario(cluster):
        if damage is not None:
            damage(cluster.machines[f"node-{victim}"].engine)
        comparison = await asked(cluster)
        found = {member.replica_id: each for member, each in comparison.verdicts.items()}
        assert found == {1: Verdict.SAME, 2: Verdict.SAME, 3: Verdict.SAME, victim: verdict}
        assert cluster.faults()[f"node-{victim}"] == (damage is not None)
        scrubber = cluster.leader.scrubber
        assert scrubber._asked_at[7] == 0.0, "the next one of its own comes an interval later"

    run(scenario, tmp_path, monkeypatch)


def test_who_asks_is_told_why_nothing_was_compared(tmp_path, monkeypatch):
    async def scenario(cluster):
        with pytest.raises(NotCompared, match="not led here"):
            await cluster.machines["node-2"].scrubber.scrub(7)
        with pytest.raises(NotCompared, match="not led here"):
            await cluster.leader.scrubber.scrub(8)
        rotten(cluster.leader.engine)
        with pytest.raises(NotCompared, match="replica is damaged"):
            await asked(cluster)

    run(scenario, tmp_path, monkeypatch)


def test_a_leader_that_is_none_any_more_does_not_keep_anybody_waiting(tmp_path, monkeypatch):
    async def scenario(cluster):
        task = asyncio.ensure_future(cluster.leader.scrubber.scrub(7))
        await asyncio.sleep(0)
        cluster.leader.replica.role_changed(Role.FOLLOWER, 3, MEMBERS.members[1])
        with pytest.raises(NotCompared, match="elsewhere"):
            await asyncio.wait_for(task, 5)

    run(scenario, tmp_path, monkeypatch)


def test_nor_does_one_that_leads_again_and_has_forgotten_the_wish(tmp_path, monkeypatch):
    async def scenario(cluster):
        task = asyncio.ensure_future(cluster.leader.scrubber.scrub(7))
        await asyncio.sleep(0)
        cluster.leader.replica.leader_ready(Term(3))
        with pytest.raises(NotCompared, match="elsewhere"):
            await asyncio.wait_for(task, 5)

    run(scenario, tmp_path, monkeypatch)


def replays(machine):
    machine.replica.engine_held = AppliedState(1_000, 2)


def is_repaired(machine):
    machine.replica.begin_install()


def still_compares_as_the_leader_that_it_was(machine):
    machine.scrubber._busy[7] = 3


@pytest.mark.parametrize("reason", [replays, is_repaired, still_compares_as_the_leader_that_it_was])
def test_nobody_waits_for_a_follower_that_makes_no_digest(tmp_path, monkeypatch, reason):
    async def scenario(cluster):  # (The clocks stand still: a timeout would never expire.)
        reason(cluster.machines["node-3"])
        comparison = await asked(cluster)
        assert list(comparison.verdicts.values()) == [Verdict.SAME, Verdict.SAME, Verdict.SKIPPED]

    run(scenario, tmp_path, monkeypatch)


def test_a_follower_that_lags_is_waited_for_longer_than_a_silent_one(tmp_path, monkeypatch):
    async def scenario(cluster):
        late = cluster.machines["node-3"]
        held = []
        late.replica.apply = lambda *entry: held.append(entry)
        task = asyncio.ensure_future(cluster.leader.scrubber.scrub(7))
        await asyncio.sleep(0)
        cluster.replicate()
        for _ in range(5):
            await asyncio.sleep(0.01)
            cluster.leader.time += scrubbing.SILENCE_S
        del late.replica.apply
        late.replica.apply(*held[0])
        comparison = await asyncio.wait_for(task, 5)
        assert set(comparison.verdicts.values()) == {Verdict.SAME}

    run(scenario, tmp_path, monkeypatch)


def test_partitions_take_turns(tmp_path, monkeypatch):
    async def scenario(cluster):
        scrubber = cluster.leader.scrubber
        scrubber.ask_next()
        cluster.leader.node.environment.turn()
        assert not cluster.leader.group.proposals, "not due yet"
        cluster.leader.time = 100.0
        scrubber.ask_next()
        assert len(cluster.replicate()) == 1
        await cluster.settle()
        scrubber.ask_next()
        assert not cluster.replicate(), "just done"

    run(scenario, tmp_path, monkeypatch)


async def asked_under_writes(cluster):
    task, writes = asyncio.ensure_future(cluster.leader.scrubber.scrub(7)), 0
    async with asyncio.timeout(30):
        while not task.done():
            await asyncio.sleep(scrubbing.POLL_S)
            if cluster.replicate() and writes < 10:
                cluster.write(f"w{(writes := writes + 1)}")
    await cluster.settle()
    return list(task.result().verdicts.values())


@pytest.mark.parametrize("tight", NAMES[:2])
@pytest.mark.parametrize("lost", [None, *(DATA + bytes([key]) for key in b"bcd"), feed_key(7, 5)])
def test_a_scrub_that_outlasts_its_snapshots_compares_every_record(
    tmp_path, monkeypatch, tight, lost
):
    async def scenario(cluster):
        monkeypatch.setattr(scrubbing, "PIECE_BYTES_MIN", 100)
        cluster.write(*"ghijklmnopqr")
        expired = expire_after(cluster.machines[tight].engine, 12)
        if lost:
            cluster.machines["node-3"].engine.write([(lost, None)])
        last = Verdict.DIFFERS if lost else Verdict.SAME
        assert await asked_under_writes(cluster) == [Verdict.SAME, Verdict.SAME, last]
        assert list(cluster.faults().values()) == [False, False, bool(lost)]
        assert expired()
        assert (cluster.leader.scrubber.scrubs, cluster.leader.scrubber.progress()) == (1, {})

    run(scenario, tmp_path, monkeypatch)


def test_a_release_without_pieces_is_skipped_and_not_repaired(tmp_path, monkeypatch):
    async def scenario(cluster):
        monkeypatch.setattr(scrubbing, "PIECE_BYTES_MIN", 100)
        cluster.write(*"ghijklmnopqr")
        expire_after(cluster.leader.engine, 12)
        older = cluster.machines["node-3"].replica
        apply, fields = older.apply, 13
        older.apply = lambda index, term, payload: apply(
            index, term, msgpack.encode(msgpack.decode(payload)[:fields])
        )
        assert await asked_under_writes(cluster) == [Verdict.SAME, Verdict.SAME, Verdict.SKIPPED]
        assert not any(cluster.faults().values())

    run(scenario, tmp_path, monkeypatch)


def test_a_scrub_whose_smallest_pieces_expire_says_so(tmp_path, monkeypatch):
    async def scenario(cluster):
        expired = expire_after(cluster.leader.engine, 0)
        with pytest.raises(NotCompared, match="too little room"):
            await asked_under_writes(cluster)
        assert expired() == 1 + scrubbing.EXPIRIES_MAX
        assert not any(cluster.faults().values())

    run(scenario, tmp_path, monkeypatch)


def test_a_scrub_reports_how_far_it_is(tmp_path, monkeypatch):
    async def scenario(cluster):
        cluster.scrub()
        seen = []
        while not cluster.leader.tasks[0].done():
            await asyncio.sleep(0)
            seen += cluster.leader.scrubber.progress().values()
        assert seen == sorted(seen)
        assert seen[0][0] < seen[-1][0] <= seen[-1][1]
        await cluster.settle()

    run(scenario, tmp_path, monkeypatch)


@pytest.mark.parametrize(
    ("node_mib", "mib_per_s", "interval_s"),
    [(1, 16, 100), (800, 16, 100), (850, 17, 100), (1600, 32, 100), (1616, 32, 101)],
)
def test_a_large_node_reads_faster_and_then_less_often(
    tmp_path, monkeypatch, node_mib, mib_per_s, interval_s
):
    async def scenario(cluster):
        leader, asked_at = cluster.leader, []
        leader.replica.size_bytes = node_mib << 20
        leader.replica.ask_scrub = lambda: asked_at.append(leader.time)
        for leader.time in range(200):
            leader.scrubber.ask_next()
        assert asked_at[1] - asked_at[0] == interval_s
        assert leader.scrubber._pace.bytes_per_s(100) == mib_per_s << 20

    run(scenario, tmp_path, monkeypatch)


def test_a_slow_node_still_rests_half_of_the_time():
    pace = ScrubPace(MEASURED_BYTES)
    pace.note(MEASURED_BYTES - 1, 500.0)
    assert pace.interval_s(100) == 100
    pace.note(MEASURED_BYTES, 500.0)
    assert pace.interval_s(100) == pytest.approx(1000)
