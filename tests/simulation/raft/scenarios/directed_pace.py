"""Scenarios of short follower leases, election timeouts and failover time; see `directed.py`.

They run with the timing of real nodes, in simulated seconds.
"""

from collections.abc import Callable
from itertools import pairwise

from raft.elections import NEVER
from raft.group import Settings
from raft.wire import decode_batch, encode_batch
from tests.simulation.raft.machine import SimMachine
from tests.simulation.raft.scenarios.directed import GROUP, Stage, stale_lease

REAL = Settings()
STEP_S = 0.002
SOON_S = 0.1
"""What a timer's bucket and an election add to a wait."""


def led(leader: str = "A", **options: object) -> Stage:
    """A group whose followers have heard the leader just now."""
    stage = Stage(settings=REAL, **options)
    stage.lead(leader)
    stage.put(leader)
    stage.exchange(stage.names, 0.02, STEP_S)
    return stage


def until_led(stage: Stage, names: str, within_s: float) -> float | None:
    """How long these nodes talk until one of them leads; None: longer than that."""
    began = stage.world.now
    while not any(stage.replica(name).is_leader for name in names):
        if stage.world.now > began + within_s:
            return None
        stage.exchange(names, STEP_S, STEP_S)
    return stage.world.now - began


def _terms(stage: Stage) -> list[int]:
    return [stage.replica(name).term for name in stage.names]


def _starve(stage: Stage, names: str, seconds: float, stall_s: float) -> None:
    """These nodes run only for a moment between stalls, while all talk."""
    until = stage.world.now + seconds
    while stage.world.now < until:
        for name in names:
            stage.node(name).suspend(stall_s)
        stage.exchange(stage.names, stall_s + 0.004, 0.004)


def hold_disk(stage: Stage, name: str) -> Callable[[], None]:
    """The node's next fsync lasts until what is returned is called."""
    disk, held = stage.node(name).disk, []
    disk.append, honest = (lambda *what: held.append(what)), disk.append

    def release() -> None:
        disk.append = honest
        honest(*held[0])

    return release


def silent_leader_is_replaced() -> str:
    """The leader hangs, or is cut off: no link closes. Another one leads within 0.4 s."""
    return "" if until_led(led(), "BC", 0.3 + SOON_S) else "nobody leads"


def closed_link_ends_patience() -> str:
    """On a busy machine a killed leader is replaced when the follower lease ends, before the election timeout."""
    stage = led()
    _starve(stage, "ABC", 8.0, 0.04)
    if stage.replica("B").guard.elections.election_timeout_s < 2 * REAL.election_min_s:
        return "not patient"
    stage.node("A").crash()
    return "" if until_led(stage, "BC", REAL.election_min_s + 0.5) else "nobody leads"


def closed_link_ends_no_promise() -> str:
    """Both followers lose their links to a leader that lives, and that goes on to read by its lease."""
    stage = led()
    for name in "BC":
        node = stage.node(name)
        node.step(lambda node=node: node.host.peer_down("A"))
    if until_led(stage, "BC", 1.0) is None:
        return "nobody leads"
    return stale_lease(stage, "A", "B" if stage.leads("B") else "C", "BC")


def lease_rests_on_the_echo() -> str:
    """Followers grant short leases and campaign when those end, so the leader's lease must be as short."""
    stage = led()
    assert until_led(stage, "BC", 1.0)
    return stale_lease(stage, "A", "B" if stage.leads("B") else "C", "BC")


def longer_promise_stands() -> str:
    """B grants a lease of 0.7 s, then of 0.25 s, and only the first ack reaches A: B must honour the first."""
    stage = led()
    timing = stage.node("A").host.timing
    short_ms, timing.follower_lease_ms = timing.follower_lease_ms, 700
    stage.put("A")
    stage.deliver("A", "B")
    stage.deliver("B", "A")
    assert stage.replica("A").lease_is_valid()
    timing.follower_lease_ms = short_ms
    stage.put("A")
    stage.deliver("A", "B")
    assert until_led(stage, "BC", 1.5)
    return stale_lease(stage, "A", "B", "BC")


def promise_within_the_quiet_time() -> str:
    """A asks for five seconds, B agrees and restarts: A's lease must end before B's quiet time does."""
    stage = led()
    stage.node("A").host.timing.follower_lease_ms = 5000
    stage.put("A")
    stage.deliver("A", "B")
    stage.deliver("B", "A")
    assert stage.replica("A").lease_is_valid()
    stage.node("B").crash()
    stage.forget_messages()
    stage.node("B").restart()
    assert until_led(stage, "BC", 1.2)
    return stale_lease(stage, "A", "B", "BC")


def promise_outlives_a_rest() -> str:
    """B's replica is put to rest and opened again long after its process started: it must not help C yet."""
    stage = led()
    stage.exchange("ABC", 1.0)
    stage.put("A")
    stage.deliver("A", "B")
    stage.deliver("B", "A")
    stage.forget_messages()
    node = stage.node("B")
    found = node.host.rest_group(GROUP)
    image = stage.world.images[found.checkpoint_state].copy()
    node.machines[GROUP] = SimMachine(node, GROUP, image)
    node.host.open_group(GROUP, node.machines[GROUP], lambda: None)
    stage.replica("C").guard.elections.leader_contact_at = NEVER
    assert until_led(stage, "BC", 1.2)
    return stale_lease(stage, "A", "B", "BC")


def older_release_gets_its_heartbeats() -> str:
    """A starved leader of many groups speaks less often, but not to C, which would stand after 0.7 s of silence."""
    longest = {}
    for old in ("", "C"):
        stage = led(old_nodes=old)
        host = stage.node("A").host
        host._adapt = lambda now: None
        for _ in range(200):
            host.timing.note_lateness(0.05)
        host.timing.adapt(host.now(), 1000)
        received = set()
        for _ in range(300):
            stage.exchange("ABC", 0.01, 0.01)
            received.add(stage.replica("C").guard.elections.leader_contact_at)
        times = sorted(received)
        longest[old] = max(b - a for a, b in pairwise(times))
    if longest[""] < REAL.election_min_s:
        return "no heartbeat is saved"
    return "" if longest["C"] < REAL.heartbeat_s + 0.02 else f"silent for {longest['C']:.2f} s"


def followers_do_not_split_the_vote() -> str:
    """B and C miss their leader at the same instant, and their messages cross: one term is enough."""
    stage = led()
    term = stage.replica("A").term
    stage.pause(0.3 + SOON_S)
    for _ in range(4):
        crossing = [(s, t, stage.world.queues.pop((s, t), ())) for s, t in ("BC", "CB")]
        for source, target, payloads in crossing:
            for payload in payloads:
                stage.world.deliver(source, target, 0, payload)
        stage.pause(0.0)
    is_led = stage.leads("B") or stage.leads("C")
    return "" if is_led and stage.replica("B").term == term + 1 else "the vote was split"


def refused_candidate_asks_again() -> str:
    """C lacks the last entry and B's first round is lost: B is elected a moment later, not a timeout later."""
    stage = led()
    stage.put("A")
    stage.deliver("A", "B")
    stage.pause(0.3 + 0.05)
    stage.forget_messages()
    return "" if until_led(stage, "BC", SOON_S + 0.02) else "nobody leads"


def starved_followers_wait() -> str:
    """The whole machine stands still for two seconds, and the leader comes back last: it goes on leading."""
    stage = led()
    terms = _terms(stage)
    for name, seconds in zip("ABC", (2.15, 2.0, 2.0), strict=True):
        stage.node(name).suspend(seconds)
    stage.pause(2.0)
    stage.exchange("ABC", 1.0)
    return "" if _terms(stage) == terms else "an election"


def starved_leader_stays() -> str:
    """The whole machine stands still for two seconds, and the leader comes back first: it does not step down."""
    stage = led()
    for name, seconds in zip("ABC", (2.0, 2.15, 2.15), strict=True):
        stage.node(name).suspend(seconds)
    stage.pause(2.1)
    return "" if stage.leads("A") else "stepped down"


def crowded_leader_asks_for_patience() -> str:
    """Only the leader's machine is crowded. Its timers are a little late all the time, then it stalls for 1.5 s."""
    stage = led()
    terms = _terms(stage)
    _starve(stage, "A", 6.0, 0.04)
    stage.node("A").suspend(1.5)
    stage.exchange("ABC", 2.0)
    return "" if _terms(stage) == terms else "an election"


def late_answers_teach_patience() -> str:
    """The network has held messages for 0.28 s; when it holds them for 0.4 s nobody stands."""
    stage = led()
    terms = _terms(stage)
    for held_s in (0.28, 0.4):
        stage.put("A")
        stage.exchange("BC", held_s)
        stage.exchange("ABC", 0.5)
    return "" if _terms(stage) == terms else "an election"


def a_hang_teaches_nothing() -> str:
    """A follower hung for three seconds. Soon afterwards a silent leader is replaced as fast as ever."""
    stage = led()
    stage.node("B").suspend(3.0)
    stage.exchange("ABC", 3.5)
    return "" if until_led(stage, "BC", 0.3 + SOON_S) else "nobody leads"


def a_slow_start_teaches_nothing() -> str:
    """A follower starts again and is late for its first timer. Then a silent leader is replaced as fast as ever."""
    stage = led()
    stage.node("B").crash()
    stage.node("B").restart()
    stage.exchange("AC", REAL.election_min_s - 0.1)
    stage.forget_messages()
    stage.node("B").suspend(0.8)
    stage.exchange("ABC", 1.5)
    return "" if until_led(stage, "BC", 0.3 + SOON_S) else "nobody leads"


def slow_disk_is_no_silence() -> str:
    """The leader's fsync takes 0.6 s: it stays."""
    stage = led()
    terms = _terms(stage)
    release = hold_disk(stage, "A")
    stage.put("A")
    stage.exchange("ABC", 0.6)
    release()
    stage.exchange("ABC", 0.1)
    return "" if _terms(stage) == terms else "an election"


def unsynced_record_delays_no_heartbeat() -> str:
    """The leader's log gets a record between its timer and its turn: the heartbeat still leaves in that turn."""
    stage = led()
    leader, timers = stage.replica("A"), stage.node("A").host._timers
    fire, has_recorded = timers._on_due, []

    def fire_and_record() -> None:
        fire()
        if leader.guard.needs_tick and not has_recorded:
            stage.forget_messages()
            hold_disk(stage, "A")
            last = leader.journal.checkpoint
            leader.checkpoint(last.index, last.term, last.state)
            has_recorded.append(True)

    timers._on_due = fire_and_record
    for _ in range(round(1 / STEP_S)):
        stage.exchange("ABC", STEP_S, STEP_S)
        if has_recorded:
            return "" if stage.world.queues.get(("A", "B")) else "no heartbeat"
    return "no heartbeat was due"


def hung_disk_is_silence() -> str:
    """The leader's fsync never ends: it is replaced."""
    stage = led()
    hold_disk(stage, "A")
    stage.put("A")
    stage.exchange("ABC", 1.5)
    return "" if stage.leads("B") or stage.leads("C") else "nobody else leads"


def long_message_is_no_silence() -> str:
    """An append takes a second to arrive, part after part: nobody stands."""
    stage = led()
    terms = _terms(stage)
    stage.put("A")
    for _ in range(20):
        for name in "BC":
            stage.node(name).host.peer_is_sending("A")
        stage.exchange("BC", 0.05)
    return "" if _terms(stage) == terms else "an election"


def restart_of_all() -> str:
    """Everybody is killed and starts again: a leader is there as soon as the quiet time is over."""
    stage = led()
    for _ in range(3):
        for node in stage.world.nodes.values():
            node.crash()
        stage.forget_messages()
        for node in stage.world.nodes.values():
            node.restart()
        took_s = until_led(stage, "ABC", REAL.election_min_s + 0.07)
        if took_s is None or took_s < REAL.election_min_s:
            return f"led after {took_s} s"
    return ""


def successor_stands_at_once() -> str:
    """The request to take over arrives together with a commit: B applies that and stands, without any timer."""
    stage = led()
    stage.put("A")
    stage.deliver("A", "B")
    stage.deliver("B", "A")
    stage.pause(2 * REAL.commit_notice_s)
    leader = stage.replica("A")
    stage.node("A").step(lambda: leader.transfer_leadership(2))
    stage.pause(0.0)
    both = [m for payload in stage.world.queues.pop(("A", "B")) for m in decode_batch(payload)]
    stage.world.deliver("A", "B", 0, encode_batch(both))
    stage.pause(0.0)
    return "" if stage.replica("B").term > leader.term else "B waits"
