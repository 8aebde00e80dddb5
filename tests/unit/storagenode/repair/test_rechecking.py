"""A replica with nobody to copy from returns if its data checks out, and never otherwise."""

import asyncio
from contextlib import suppress
from types import SimpleNamespace

import pytest

from datamodel.errors import Corruption
from datamodel.items.stored_items import LockedRecord, NewerRecord, pack_record
from proto.wire.messages import Written
from proto.wire.places import Child
from storagenode.engines.engine import DATA, EngineFailure, feed_key
from storagenode.repair import rechecking
from storagenode.replicas.log_entries import Split, UnknownFormat
from tests.support.expiring import expire_after
from tests.support.partition import World, item, put, read

MISREAD = Corruption("item", "a checksum", "another")


class StillOut(Exception):
    """The replica has not returned after many pauses."""


@pytest.fixture
def world():
    world = World(feed=True).lead()
    for key in "bcd":
        world.written(put(key))
    return world


@pytest.fixture
def recheck(world, monkeypatch):
    """Runs the checks without waiting, and returns their pauses. `while_reading` is called within each."""

    def run(while_reading=lambda: None):
        pauses = []

        async def sleep(seconds):
            if seconds < rechecking.POLL_S:
                while_reading()
                return
            pauses.append(seconds)
            if len(pauses) == 10:
                raise StillOut

        monkeypatch.setattr(rechecking, "asyncio", SimpleNamespace(sleep=sleep))
        node = SimpleNamespace(groups=SimpleNamespace(review=lambda group: None))
        rechecker = rechecking.Rechecker(node, world.engine)
        with suppress(StillOut):
            asyncio.run(rechecker.run(world.replica, world.replica.status.faults))
        assert rechecker.returned == world.replica.status.serves
        return pauses

    return run


@pytest.mark.parametrize("reason", [MISREAD, EngineFailure("I/O error")])
def test_whole_data_returns_later_each_time(world, recheck, reason):
    for pause_s in (2, 4, 8):
        world.replica.fail(reason)
        assert recheck() == [pause_s]
        assert read(world, "c") == item("c")
        assert isinstance(world.written(put("e")), Written)


@pytest.mark.parametrize(
    "damage",
    [
        (DATA + b"c", pack_record(b"{}", 10, 1, 1)[:-1] + b"]"),
        (DATA + b"c", None),
        (DATA + b"x", pack_record(b"{}", 10, 1, 1)),
        (feed_key(7, 2), b"\x01rotten"),
        *((feed_key(7, position), None) for position in (1, 2, 3)),
    ],
)
def test_damaged_data_stays_out_and_is_read_ever_less_often(world, recheck, damage):
    world.engine.write([damage])
    world.replica.fail(MISREAD)
    assert recheck() == [2, 4, 8, 16, 32, 64, 128, 256, 512, 512]
    assert not world.replica.status.serves


def test_a_locked_table_is_not_called_damaged(world, recheck, caplog):
    def lock():
        raise LockedRecord

    world.replica.fail(MISREAD)
    recheck(lock)
    assert not world.replica.status.serves
    assert caplog.messages[-1] == "the replica's data cannot be checked without its table's key"


@pytest.mark.parametrize("when", ["before", "after", "while reading"])
@pytest.mark.parametrize(
    "reason", ["differs from the majority", UnknownFormat("entry"), NewerRecord("item", 1, 2)]
)
def test_checksums_refute_no_other_reason(world, recheck, reason, when):
    for each in {"before": [reason, MISREAD], "after": [MISREAD, reason]}.get(when, [MISREAD]):
        world.replica.fail(each)
    recheck(lambda: when == "while reading" and world.replica.fail(reason))
    assert not world.replica.status.serves


@pytest.mark.parametrize("has_child_begun", [False, True])
def test_a_parent_that_has_dropped_its_child_stays_out(world, recheck, has_child_begun):
    split = Split(Child(8, b"d", b"z", 2, [(1, "node-1")]), 1, 10, [])
    world.replica.splitting.propose(lambda: split, lambda _: None)
    world.environment.turn()
    world.group.commit()
    if has_child_begun:
        world.group.checkpoint(world.group.index, world.group.term, b"")
    world.replica.fail(MISREAD)
    recheck()
    assert world.replica.status.serves == has_child_begun


def test_a_leader_waits_for_what_it_proposed_before_it_left(world, recheck):
    world.write(put("e"))
    world.environment.turn()
    world.replica.fail(MISREAD)
    world.group.index += 1  # in the log, and not committed
    recheck()
    assert not world.replica.status.serves
    world.group.index -= 1
    world.group.commit()
    recheck()
    world.link.take()
    assert read(world, "e") == item("e")


@pytest.mark.parametrize("is_whole", [True, False])
def test_a_check_goes_on_from_a_new_snapshot(world, recheck, monkeypatch, is_whole):
    monkeypatch.setattr(rechecking, "STEP_RECORDS", 1)
    expired = expire_after(world.engine, 6)
    if not is_whole:
        world.engine.write([(feed_key(7, 2), None)])
    world.replica.fail(MISREAD)
    recheck()
    assert (world.replica.status.serves, expired() > 1) == (is_whole, True)
