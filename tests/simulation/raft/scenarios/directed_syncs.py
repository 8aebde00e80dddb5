"""Scenarios of leases and strong reads while syncs are held; see `directed.py`.

They run with the timing of real nodes, in simulated seconds.
"""

from dataclasses import replace

from raft.group import Configuration, Member
from raft.wire import Ack, VoteRequest, decode_batch, encode_batch
from tests.simulation.raft.scenarios.directed import GROUP, Stage, stale_lease
from tests.simulation.raft.scenarios.directed_pace import REAL, STEP_S, hold_disk, led, until_led

HELD_S = 0.9 * REAL.election_min_s
"""Three leases long, and just short of a disk that hangs."""


def _keeps_lease(stage: Stage, *, is_writing: bool = False) -> str:
    """All talk for `HELD_S`, and A must have its lease at every moment."""
    began = stage.world.now
    while stage.world.now < began + HELD_S:
        if is_writing:
            stage.put("A")
        stage.exchange("ABC", STEP_S, STEP_S)
        if not stage.replica("A").lease_is_valid():
            return f"no lease after {stage.world.now - began:.2f} s"
    return ""


def _read(stage: Stage, name: str) -> list[bool]:
    """Begin a read by ReadIndex, and return the list that gets its answer."""
    answers: list[bool] = []
    stage.node(name).step(lambda: stage.replica(name).read_barrier(answers.append))
    return answers


def _checkpoint(stage: Stage, name: str) -> None:
    """Give a replica a record to sync that is no entry."""
    replica = stage.replica(name)
    last = replica.journal.checkpoint
    stage.node(name).step(lambda: replica.checkpoint(last.index, last.term, last.state))
    stage.node(name).step(lambda: stage.node(name).host.when_durable(lambda: None))
    stage.pause(0.0)


def leader_syncs() -> str:
    """A's sync is held. Both followers have the entry, but nobody commits it, so reads are right to miss it."""
    stage = led()
    commit = stage.replica("A").status().commit_index
    release = hold_disk(stage, "A")
    write = stage.put("A")
    if failure := _keeps_lease(stage):
        return failure
    assert stage.end("B") == stage.end("C") == stage.end("A")
    if any(stage.replica(name).status().commit_index > commit for name in "ABC"):
        return "committed beside the leader"
    release()
    stage.pause(0.0)
    return "" if write.acked_at else "not acknowledged"


def all_sync() -> str:
    """The syncs of all three are held."""
    stage = led()
    for name in "ABC":
        hold_disk(stage, name)
    stage.put("A")
    return _keeps_lease(stage)


def followers_sync_under_writes() -> str:
    """The syncs of B and C are held, and A has so many entries to send that no heartbeat is due."""
    stage = led()
    releases = [hold_disk(stage, name) for name in "BC"]
    write = stage.put("A")
    if failure := _keeps_lease(stage, is_writing=True):
        return failure
    if write.acked_at:
        return "acknowledged from one disk"
    releases[0]()
    stage.exchange("ABC", 0.01, STEP_S)
    return "" if write.acked_at else "not acknowledged"


def followers_wait_for_another_sync() -> str:
    """The held syncs of B and C have no record of the group. Its entries wait for the next ones."""
    stage = led()
    for name in "BC":
        hold_disk(stage, name)
        stage.node(name).host.log.ask_sync()
        stage.node(name).host.when_durable(lambda: None)
    stage.pause(0.0)
    failure = _keeps_lease(stage, is_writing=True)
    assert not stage.replica("B").is_in_flight
    return failure


def rewritten_group() -> str:
    """The held syncs of all rewrite the group, to free a segment. The term that they repeat is durable already."""
    stage = led()
    for name in "ABC":
        hold_disk(stage, name)
        stage.node(name).host.log.retire_segments()
    stage.put("A")
    failure = _keeps_lease(stage)
    assert stage.node("A").journal(GROUP).root_batch > stage.node("A").host.log.durable_batch
    return failure


def change_of_members_syncs() -> str:
    """A's held sync has the commit of a new configuration, which no follower may learn of yet."""
    stage = led(pool=4)
    leader = stage.replica("A")
    members = (*leader.status().configuration.members, Member(4, "D", is_learner=True))
    assert leader.change_configuration(Configuration(members), lambda *_: None)
    stage.pause(0.0)
    hold_disk(stage, "A")
    failure = _keeps_lease(stage)
    assert not leader.journal.is_configuration_durable
    if stage.replica("B").status().commit_index == leader.status().commit_index:
        return "told of the commit"
    return failure


def read_index_during_syncs() -> str:
    """Leases are off, and the syncs of all are held: a read takes one round trip, and never less."""
    stage = Stage(settings=replace(REAL, clock_drift_margin=1.0))
    stage.lead("A")
    for name in "ABC":
        hold_disk(stage, name)
    stage.put("A")
    stage.exchange("ABC", STEP_S, STEP_S)
    answers = _read(stage, "A")
    stage.pause(0.0)
    if answers:
        return "answered without asking"
    stage.deliver("A", "B")
    stage.deliver("B", "A")
    return "" if answers == [True] else "the read waits"


def read_index_beside_an_entry() -> str:
    """The heartbeat of a read arrives just behind an entry, whose sync is then held."""
    stage = led()
    hold_disk(stage, "B")
    stage.put("A")
    answers = _read(stage, "A")
    stage.pause(0.0)
    for payload in stage.world.queues.pop(("A", "B")):
        stage.world.deliver("A", "B", 0, payload)
    stage.pause(0.0)
    stage.deliver("B", "A")
    return "" if answers == [True] else "the read waits"


def vote_request_waits_behind_a_lease() -> str:
    """C's request for a vote waits for B's sync, during which B grants A leases: B must not vote afterwards."""
    stage = led()
    release = hold_disk(stage, "B")
    _checkpoint(stage, "B")
    term = stage.replica("A").term
    request = VoteRequest(GROUP, 3, 2, term + 1, *stage.end("C"), False)
    stage.world.deliver("C", "B", 0, encode_batch([request]))
    stage.exchange("AB", HELD_S, STEP_S)
    release()
    stage.pause(0.0)
    if not stage.replica("A").lease_is_valid():
        return "no lease"
    return "voted under a lease" if stage.replica("B").term > term else ""


def restart_during_a_sync() -> str:
    """B grants A a lease during a sync, in which its machine then loses power: B must not support C yet."""
    stage = led()
    release = hold_disk(stage, "B")
    _checkpoint(stage, "B")
    stage.exchange("AB", HELD_S, STEP_S)
    release()
    stage.node("B").crash()
    stage.forget_messages()
    stage.node("B").restart()
    assert stage.replica("A").lease_is_valid()
    stage.campaign("C", "BC", 0.03)
    return stale_lease(stage, "A", "C", "BC")


def no_lease_for_a_deposed_leader() -> str:
    """B syncs an entry of C, which leads a later term. A has not heard of that, and asks B to confirm a read."""
    stage = led()
    stage.pause(0.4)
    stage.forget_messages()
    assert stage.campaign("C", "BC")
    hold_disk(stage, "B")
    stage.put("C")
    stage.deliver("C", "B")
    stage.forget_messages()
    assert stage.replica("B").is_in_flight
    assert stage.leads("A")
    answers = _read(stage, "A")
    stage.exchange("AB", 0.05)
    return "a stale read" if True in answers else ""


def no_lease_before_the_term_is_durable() -> str:
    """B hears of A's term first by an append, and that sync is held. It might also be the one that creates B."""
    stage = Stage(settings=REAL)
    assert stage.campaign("A", "AC")
    stage.forget_messages()
    hold_disk(stage, "B")
    for _ in range(10):
        stage.exchange("AC", 0.05)
        stage.deliver("A", "B")
    assert stage.replica("B").term == stage.replica("A").term
    sent = [m for payload in stage.world.queues.get(("B", "A"), ()) for m in decode_batch(payload)]
    return "an ack" if any(isinstance(m, Ack) for m in sent) else ""


def lease_needs_acks_during_a_sync() -> str:
    """A's sync is held, and it is cut off: its lease is over when another one leads."""
    stage = led()
    hold_disk(stage, "A")
    stage.put("A")
    stage.exchange("ABC", 0.2)
    assert until_led(stage, "BC", HELD_S - 0.2)
    return stale_lease(stage, "A", "B" if stage.leads("B") else "C", "BC")


def reads_keep_no_hung_leader() -> str:
    """A's sync never ends, and reads keep asking for heartbeats. A is replaced, after its lease has ended."""
    stage = led()
    hold_disk(stage, "A")
    stage.put("A")
    for _ in range(30):
        _read(stage, "A")
        stage.exchange("ABC", 0.05)
    if not (stage.leads("B") or stage.leads("C")):
        return "nobody else leads"
    return stale_lease(stage, "A", "B" if stage.leads("B") else "C", "BC")


def hung_followers_are_silent() -> str:
    """The syncs of B and C never end. A steps down, and so takes no more writes that it cannot commit."""
    stage = led()
    for name in "BC":
        hold_disk(stage, name)
    stage.put("A")
    stage.exchange("ABC", REAL.election_min_s + REAL.election_max_s + 0.3)
    return "A still leads" if stage.leads("A") else ""
