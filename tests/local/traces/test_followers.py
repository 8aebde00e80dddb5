"""How a leader tells followers of a traced write, and what they make of it. The test plays Raft."""

from random import Random
from types import SimpleNamespace

import msgspec

from proto.wire.features import TRACES
from proto.wire.frames import FrameReader, encode_frames
from proto.wire.messages import RaftBatch, Refused, Traced, Write, Written
from proto.wire.trace_messages import TracedEntry
from raft.group import Role
from runtime.tracing.otlp import encode_request
from runtime.tracing.spans import Tracer
from storagenode.groups.shared_group import members_of
from storagenode.monitoring.tracing.node_spans import LINGER_S, WATCH_S, WATCHED_MAX, NodeSpans
from storagenode.replicas.log_entries import Entry, WriteOutcome
from tests.local.traces.collector import CLIENT_SPAN, decode, shape

GROUP = 7
IDS = (b"t" * 16, bytes.fromhex(CLIENT_SPAN))


def request_id(number: int) -> bytes:
    return b"router-1%08d" % number


def entry(number: int) -> bytes:
    return msgspec.msgpack.encode(Entry(1, 0, 0, 0, 0, [WriteOutcome(request_id(number), [], [])]))


class Node:
    """Node `a`, `b` or `c` of one partition, which `a` leads. Only `b` wants to hear of traces."""

    def __init__(self, name: str) -> None:
        self.time_s = 0.0
        self.sent, self.encoded, self.syncing, self.links, self.memory = [], [], [], {}, {}
        peers = SimpleNamespace(
            send=lambda node, payload: self.sent.append((node, RaftBatch(payload))),
            tell=lambda node, message: self.sent.append((node, message)),
            features_of=lambda node: TRACES if node == "b" else 0,
            is_current=lambda link: link == "leader",
            is_congested=None,
        )
        log = SimpleNamespace(
            is_removing=None,
            append=lambda data, on_durable, receipt: self.syncing.append(on_durable),
            **dict.fromkeys(("roll", "segments", "read", "rewrite_tail", "remove")),
        )
        replica = SimpleNamespace(
            group_id=GROUP,
            replica_id="abc".index(name) + 1,
            role=Role.LEADER if name == "a" else Role.FOLLOWER,
            status=SimpleNamespace(is_leading=name == "a"),
            configuration=members_of(("a", "b", "c")),
            memory=self.memory,
            knows=self.memory.__contains__,
        )
        tracer = Tracer(lambda: self.time_s, Random(name), self.encoded.append)
        sink = SimpleNamespace(flush=lambda: None, may_apply=None)
        self.raft = NodeSpans(tracer, lambda: self.time_s, peers, log, sink)
        requests = SimpleNamespace(on_messages=lambda link, it: self.links.update({it[0].id: link}))
        self.raft.connect({GROUP: replica}, requests)
        self.take = requests.on_traced

    def ask(self, number: int) -> None:
        write = Write(number, GROUP, request_id(number), [])
        self.take(SimpleNamespace(send=lambda answer: None), Traced(*IDS, write))

    def told(self) -> list[TracedEntry]:
        return [message for _, message in self.sent if isinstance(message, TracedEntry)]

    def spans(self):
        return decode(encode_request({}, self.encoded))


def test_a_follower_receives_the_trace_right_before_the_entry_and_ends_when_it_has_applied_it():
    leader, follower = Node("a"), Node("b")
    leader.ask(1)
    for node, payload in (("b", entry(2)), ("b", request_id(1)), ("d", entry(1)), ("c", entry(1))):
        leader.raft.send(node, payload)
    assert not leader.told(), (
        "another write, a transaction's intent, no member, a node without traces"
    )
    leader.links[1].send(Written(1, []))
    leader.raft.send("b", entry(1))
    leader.raft.send("b", entry(1))
    (told,) = leader.told()
    assert leader.sent[-3:] == [("b", told), *[("b", RaftBatch(entry(1)))] * 2]

    ((arrived,),) = FrameReader().feed(encode_frames([told])[0])
    follower.take("stranger", arrived)
    follower.time_s = 1.0
    follower.take("leader", arrived)
    durable = []
    for follower.time_s, data in ((2.0, entry(2)), (3.0, entry(1))):
        follower.raft.append(data, lambda: durable.append(True), b"")
    follower.time_s = 4.0
    for on_durable in follower.syncing:
        on_durable()
    follower.raft.flush()
    follower.time_s, follower.memory[request_id(1)] = 5.0, []
    follower.raft.flush()
    assert durable == [True, True]
    spans = leader.spans() + follower.spans()
    assert shape(spans) == [("serve Write", [("follow Write", [("sync log", [])])])]
    assert [(span.start_ns // 10**9, span.end_ns // 10**9) for span in spans[1:]] == [
        (3, 4),
        (1, 5),
    ]


def test_an_entry_that_is_never_applied_ends_as_failed():
    follower = Node("b")
    follower.take("leader", TracedEntry(*IDS, GROUP, request_id(1)))
    follower.time_s = WATCH_S
    follower.raft.send("a", b"ack")
    (span,) = follower.spans()
    assert (span.is_error, span.attributes["error.type"]) == (True, "NotApplied")


def test_a_leader_looks_for_few_writes_and_not_for_long():
    leader = Node("a")
    for number in range(WATCHED_MAX + 5):
        leader.ask(number)
    everything = b"".join(map(entry, range(1000)))
    leader.links[0].send(Refused(0, "ConditionalCheckFailedException", ""))
    leader.ask(999)  # in the place of the refused one
    leader.raft.send("b", everything)
    assert [each.request_id for each in leader.told()] == [
        request_id(number) for number in (*range(1, WATCHED_MAX), 999)
    ]
    for number, link in leader.links.items():
        link.send(Written(number, []))
    assert len(leader.spans()) == WATCHED_MAX + 6
    leader.time_s = LINGER_S
    leader.raft.send("b", b"beat")
    assert not leader.raft._watched
