"""Full disks: which writes are refused, and what an exhausted node takes from others."""

from types import SimpleNamespace

import pytest

from proto.wire.messages import Refused, Unavailable, Write
from raft.wire import Append, decode_batch, encode_batch
from storagenode.throughput.disk_reserve import BELIEVED_S, REFUSED_FOR_S, DiskReserve
from tests.support.partition import World, delete, put
from tests.unit.storagenode.snapshots.transfers import Transfers, filled, records

RESERVE = 1000


class Disks(World):
    """The leader, on node-1, of a partition on three nodes."""

    def __init__(self):
        super().__init__()
        self.lead()
        self.free, self.down, self.told = 10 * RESERVE, set(), []
        self.reserve = DiskReserve("node-1", self, lambda: self.free, RESERVE, self.environment.now)

    def up(self):
        return [SimpleNamespace(node_id=name) for name in ("node-2", "node-3")]

    def tell(self, node_id, message):
        self.told.append(node_id)

    def reachable(self, node_id):
        return None if node_id in self.down else node_id

    def measure(self, free):
        self.free = free
        self.reserve.look()

    def answer(self, action=None, role="router", request_id=b"new", **fields):
        """The kind of the refusal; None if the write may go on."""
        sent = []
        link = SimpleNamespace(send=sent.append, peer=SimpleNamespace(role=role, acts_for=""))
        write = Write(1, 7, request_id, [action or put("b")], **fields)
        assert self.reserve.refuses(self.replica, link, write) == bool(sent)
        return type(sent[0]) if sent else None


@pytest.fixture
def disks():
    return Disks()


@pytest.mark.parametrize(
    ("free", "full", "down", "expected"),
    [
        (RESERVE - 1, [], [], None),
        (RESERVE, ["node-2"], [], None),
        (RESERVE, ["another partition's"], ["node-2", "node-3"], None),
        (RESERVE - 1, ["node-2"], [], Refused),
        (RESERVE, ["node-2", "node-3"], [], Refused),
        (RESERVE, ["node-2"], ["node-3"], Refused),
        (RESERVE // 2 - 1, [], [], Unavailable),
    ],
)
def test_data_is_taken_while_a_majority_has_space(disks, free, full, down, expected):
    disks.measure(free)
    disks.down.update(down)
    for node_id in full:
        disks.reserve.handle(node_id)
    assert disks.answer() is expected
    assert disks.answer(delete("b")) is None


def test_only_a_clients_new_write_is_refused_for_good(disks):
    disks.written(put("b"), request_id=b"done")
    disks.measure(RESERVE - 1)
    disks.reserve.handle("node-2")
    assert disks.answer(request_id=b"done") is None, "the partition gives its outcome again"
    assert disks.answer(is_repeated=True) is Unavailable
    assert disks.answer(role="admin") is Unavailable
    disks.replica.group_id = 0
    assert disks.answer() is None


def test_a_full_node_says_so_until_it_has_clearly_more_than_its_reserve(disks):
    states = []
    for free in (RESERVE, RESERVE - 1, RESERVE + 1, 2 * RESERVE):
        disks.environment.advance(1)
        disks.measure(free)
        states.append(disks.reserve.is_full)
    assert states == [False, True, True, False]
    assert disks.told == ["node-2", "node-3"] * 2
    disks.reserve.handle("node-2")
    disks.environment.advance(BELIEVED_S)
    disks.reserve.look()
    assert not disks.reserve.full


def test_an_exhausted_node_takes_entries_of_the_catalog_and_of_full_leaders(disks):
    def append(group, entries):
        return Append(group, 1, 2, 1, 0, 0, 0.0, 0, 0, entries)

    catalog, heartbeat, data = append(0, [(b"x", 1, 1)]), append(7, []), append(7, [(b"x", 1, 1)])
    batch = encode_batch([catalog, data, heartbeat])
    disks.reserve.handle("node-3")
    assert decode_batch(disks.reserve.filtered("node-2", batch, [])) == [catalog, heartbeat]
    assert disks.reserve.filtered("node-3", batch, []) == batch


@pytest.mark.parametrize(
    ("free", "third", "is_taken"),
    [
        (RESERVE // 8, "well", False),
        (RESERVE // 8, "full", True),
        (RESERVE // 8, "down", True),
        (RESERVE // 8 - 1, "down", False),
    ],
)
def test_an_exhausted_node_follows_a_group_that_needs_it(disks, free, third, is_taken):
    disks.measure(free)
    if third == "full":
        disks.reserve.handle("node-3")
    elif third == "down":
        disks.down.add("node-3")
    batch = encode_batch([Append(7, 1, 2, 1, 0, 0, 0.0, 0, 0, [(b"x", 1, 1)])])
    groups = [SimpleNamespace(group_id=7, status=lambda: disks.replica)]
    assert (disks.reserve.filtered("node-2", batch, groups) == batch) == is_taken


@pytest.mark.parametrize("end", ["time", "space", "transfer"])
def test_a_refused_snapshot_is_reported_until_it_may_fit(disks, end):
    reserve = disks.reserve
    disks.free = RESERVE + 99
    assert not reserve.admits_snapshot(7, 400, 100)
    disks.free += 400  # its file is removed
    assert reserve.admits_snapshot(7, 0, 10)
    disks.environment.advance(REFUSED_FOR_S - 1)
    assert reserve.report().refused_groups == [7]
    if end == "time":
        disks.environment.advance(1)
    else:
        disks.free += 1
    if end == "transfer":
        assert reserve.admits_snapshot(7, 0, 10)
        disks.free -= 400
    assert not reserve.report().refused_groups


def test_no_snapshot_is_kept_that_the_disk_has_no_space_for(disks, tmp_path):
    transfers = Transfers(tmp_path, filled(""))
    transfers.source.written(put("b", size=RESERVE))
    transfers.receiver._has_room = lambda group, state, _: disks.reserve.admits_snapshot(
        group, 0, state.size_bytes
    )
    disks.free = 2 * RESERVE - 1
    assert not transfers.fetch()
    assert not records(transfers.engine)
    disks.free += 1
    assert transfers.fetch()
