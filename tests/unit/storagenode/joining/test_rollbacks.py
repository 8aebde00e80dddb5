"""When a disk counts as gone back in time, what becomes of it, and how the evidence is kept."""

from contextlib import closing
from types import SimpleNamespace

import msgspec
import pytest
from msgspec.structs import replace

from proto.wire.disk_messages import DiskReport, HeldReplica, LogHistory, Watermark
from proto.wire.messages import RaftBatch
from storagenode.data_directory import WATERMARKS, DataDirectory, Peer, Watermarks
from storagenode.joining.rollback_rules import RUNS_MAX, Step, decide, has_gone_back, with_run
from storagenode.joining.rollbacks import REPORT_AGE_S_MAX, Rollbacks
from storagenode.network.peers import Peers
from tests.unit.storagenode.fake_host import admitting_all

HISTORY = LogHistory(1, (("first", 10), ("second", 20)))
BATCH = 30
LATER = Watermark(1, "second", BATCH + 1)
VOTERS = ("a.1", "b.1", "c.1")


@pytest.mark.parametrize(("run", "last"), [("second", BATCH), ("first", 20), ("unknown", 10)])
def test_a_run_reaches_as_far_as_the_next_one_has_found(run, last):
    assert not has_gone_back(HISTORY, BATCH, Watermark(1, run, last))
    assert has_gone_back(HISTORY, BATCH, Watermark(1, run, last + 1))
    assert not has_gone_back(HISTORY, BATCH, Watermark(0, run, last + 1))


def test_a_log_that_went_back_under_its_history_is_noticed():
    assert has_gone_back(with_run(HISTORY, "third", 5), 99, Watermark(1, "first", 15))


def test_a_watermark_that_is_older_than_the_history_raises_no_alarm():
    history = HISTORY
    for number in range(RUNS_MAX):
        history = with_run(history, str(number), BATCH + number)
        assert not has_gone_back(history, 99, Watermark(1, "second", BATCH))
    assert len(history.runs) == RUNS_MAX


def report(leader="", voters=VOTERS, **fields):
    fields.setdefault("replicas", [HeldReplica(1, 5, voters, leader)])
    return DiskReport("ours", HISTORY, BATCH, **fields)


def old(accusers):
    return report(is_suspended=True, accusers=accusers)


@pytest.mark.parametrize(
    ("reports", "step"),
    [
        ({}, Step.WAIT),
        ({"b.1": report("b.1"), "c.1": report("b.1")}, Step.REBUILD),
        ({"b.1": report("b.1"), "c.1": report()}, Step.WAIT),
        ({"b.1": report("a.1"), "c.1": report("a.1")}, Step.WAIT),
        ({"b.1": report("b.1")}, Step.WAIT),
        ({"b.1": report(replicas=[])}, Step.REBUILD),
        ({"d.1": report(replicas=[])}, Step.WAIT),
        ({"d.1": report(voters=("d.1", "e.1", "f.1"))}, Step.REBUILD),
        ({"b.1": old(2), "c.1": report(yours=LATER)}, Step.RESUME),
        ({"b.1": old(2), "c.1": report(replicas=[])}, Step.RESUME),
        ({"b.1": old(0), "c.1": report(yours=LATER)}, Step.WAIT),
        ({"b.1": old(2), "c.1": report(yours=LATER, is_first_hand=True)}, Step.WAIT),
        ({"b.1": old(2)}, Step.WAIT),
        ({"b.2": report(replicas=[]), "c.1": report()}, Step.RESUME),
        ({"b.2": report(replicas=[]), "c.2": report(replicas=[])}, Step.WAIT),
    ],
)
def test_what_becomes_of_a_disk_that_went_back(reports, step):
    assert decide("a.1", old(1), reports, set()).step is step


def test_a_disk_that_was_given_up_is_not_awaited():
    assert decide("a.1", old(1), {"b.1": report()}, set()).reason == "no report from c"
    assert decide("a.1", old(1), {"b.1": report()}, {"c.1"}).step is Step.RESUME


@pytest.fixture
def directory(tmp_path):
    with closing(DataDirectory(tmp_path)) as opened:
        yield opened


def started(directory, cluster_id, now=lambda: 0.0):
    peers = Peers("a.1", None, [Peer("b.1", "b", "az", "b:1")], None, *admitting_all())
    presence = SimpleNamespace(identity=SimpleNamespace(cluster_id=cluster_id))
    rollbacks = Rollbacks(presence, SimpleNamespace(now=now), peers, directory, None)
    rollbacks.start("run")
    return rollbacks, peers


@pytest.mark.parametrize(
    ("cluster_id", "is_believed", "is_kept"),
    [("ours", True, True), ("", True, False), ("copy", False, False)],
)
def test_watermarks_count_only_in_their_cluster(directory, cluster_id, is_believed, is_kept):
    rollbacks, peers = started(directory, cluster_id)
    peers.on_disk_report("b.1", report(yours=LATER))
    rollbacks.stop()
    stored = directory.load_watermarks()
    assert (stored.is_suspended, bool(stored.seen)) == (is_believed, is_kept)


@pytest.mark.parametrize("has_joined", [False, True])
def test_batches_raise_only_the_watermark_of_their_own_run(directory, has_joined):
    rollbacks, peers = started(directory, "ours" if has_joined else "")
    peers.on_disk_report("b.1", DiskReport("", LogHistory(1, (("first", 10),)), 10))
    peers.on_disk_report("b.1", report())
    peers.batches["b.1"] = BATCH + 1
    assert rollbacks._watermark("b.1") == (LATER if has_joined else Watermark(1, "first", 10))


@pytest.mark.parametrize("late_s", [0.0, 0.01])
def test_a_silent_peer_counts_as_absent(directory, late_s):
    rollbacks, peers = started(directory, "ours", iter((0.0, REPORT_AGE_S_MAX + late_s)).__next__)
    peers.on_disk_report("b.1", report())
    assert bool(rollbacks._fresh_reports()) == (not late_s)


def test_the_file_keeps_its_form_and_is_read_only_if_it_is_sound(directory):
    stored = Watermarks(cluster_id="c", history=HISTORY, is_suspended=False, seen={"b.1": LATER})
    directory.store_watermarks(stored)
    assert directory.load_watermarks() == stored
    path = directory.path / WATERMARKS
    good = path.read_bytes()
    assert good.startswith(
        b'{"version":1,"cluster_id":"c","history":[1,[["first",10],["second",20]]],'
        b'"is_suspended":false,"seen":{"b.1":[1,"second",31]},"crc32":'
    )
    for at, byte in enumerate(good):
        path.write_bytes(good[:at] + bytes([byte ^ 1]) + good[at + 1 :])
        assert directory.load_watermarks() in (None, stored)
    directory.store_watermarks(replace(stored, version=2))
    assert directory.load_watermarks() is None


def test_older_releases_read_batches_of_raft_and_are_read():
    class Older(msgspec.Struct, array_like=True, tag=2):
        payload: bytes

    encode, decode = msgspec.msgpack.encode, msgspec.msgpack.decode
    assert decode(encode(RaftBatch(b"x", 7)), type=Older) == Older(b"x")
    assert decode(encode(Older(b"x")), type=RaftBatch) == RaftBatch(b"x", 0)
