"""Transfers of snapshots: only differences travel, through cuts, new senders and renewals, and within bounds."""

import asyncio
import os
import random
from contextlib import aclosing

import msgspec
import pytest

from datamodel.items.key_encoding import table_range
from datamodel.items.stored_items import pack_record
from proto import control_pb2
from runtime.encryption import key_pairs
from storagenode.encryption.cipher import WRAPPED_MARK, DiskCipher
from storagenode.engines.engine import DATA, TOMBSTONES, expiry_key, token_key
from storagenode.replicas.log_entries import AppliedState
from storagenode.replicas.versions import tombstone_record
from storagenode.snapshots import installing, snapshot_receiving, snapshot_sending
from storagenode.snapshots.snapshot_sending import HELD_MAX, HELD_S, SILENT_S, Busy
from tests.support.partition import delete, fresh_state, put
from tests.unit.storagenode.snapshots.transfers import (
    KEYS,
    Transfers,
    filled,
    records,
    sender_of,
    stream,
)


def expire(sender):
    for held in sender._held.values():
        held.snapshot.expire()


def encrypting(tables=None, secrets=None):
    cipher = DiskCipher()
    cipher.set_keys([os.urandom(32)], tables or {}, secrets or {}, os.urandom)
    return cipher


def test_a_snapshot_carries_items_feed_and_state(tmp_path):
    rig = Transfers(tmp_path, filled(feed=True), filled("xby", feed=True))
    assert rig.fetch()
    assert rig.checkpoint[0] == rig.source.replica.applied_index
    assert rig.receiver.received == rig.senders[2].sent == 1
    assert rig.receiver.bytes_received == rig.senders[2].bytes_sent > 1000


def test_a_stale_replica_gets_only_what_has_changed(tmp_path):
    rig = Transfers(tmp_path, filled(cipher=encrypting()), filled(cipher=encrypting()))
    rig.source.written(put("c"), put("cc"), delete("b"), delete("g"), delete("k"))
    untouched = rig.engine.stored.get(DATA + b"d")
    assert rig.fetch()
    assert rig.wire.items == 2
    assert rig.engine.stored.get(DATA + b"d") == untouched, "a write would have another nonce"


def test_a_record_is_kept_for_its_content_and_never_for_its_index(tmp_path):
    rig = Transfers(tmp_path, filled(KEYS + "l"), filled())
    for number, engine in enumerate((rig.source.engine, rig.engine)):
        body = b'{"pk"' + b" " * 100 + b"%d" % number
        engine.write(
            [
                (DATA + b"c", pack_record(body, 10, 5, 12)),
                (TOMBSTONES + b"m", tombstone_record((number, 0))),
                (expiry_key(7, 0, number, b"c"), b""),
            ]
        )
    rig.engine.write([(expiry_key(7, 9, 1, b"c"), b""), (token_key(9, b"c", b"t"), b"left")])
    assert rig.fetch()
    assert rig.wire.items == 2


@pytest.mark.parametrize("is_encrypted", [False, True])
def test_a_damaged_record_is_replaced_and_most_others_stay(tmp_path, is_encrypted):
    stale = filled(cipher=encrypting() if is_encrypted else None)
    rig = Transfers(tmp_path, filled(KEYS + "l"), stale)
    value = rig.engine.stored.get(DATA + b"e")
    rig.engine.stored.write([(DATA + b"e", value[:-1] + bytes([value[-1] ^ 1]))])
    assert rig.fetch()
    assert 2 <= rig.wire.items <= 3


def test_damage_that_the_sender_shares_repairs_nothing(tmp_path):
    rig = Transfers(tmp_path, filled("bc"), filled("bc"))
    for engine in (rig.engine, rig.source.engine):
        engine.write([(DATA + b"c", b"rotten")])
    rig.replica.fail("record damaged")
    assert not rig.fetch()
    assert rig.source.replica.status.fault


@pytest.mark.parametrize("is_locked", [False, True])
def test_records_under_a_table_key_are_compared_and_never_travel_plain(tmp_path, is_locked):
    secret = os.urandom(32)
    public = key_pairs.public_key(secret)
    start, end = table_range(300)
    worlds = []
    ciphers = [encrypting({300: [public]}, {} if is_locked else {public: secret}) for _ in range(2)]
    for cipher in ciphers:
        worlds.append(filled("", cipher=cipher, state=fresh_state(start, end)))
        worlds[-1].engine.write([(DATA + start + b"k", pack_record(b'{"pk"}', 6, 1, 11))])
    worlds[0].lead()
    theirs, ours = (records(each.engine.stored) for each in worlds)
    assert all(value.startswith(WRAPPED_MARK) for value in theirs.values())
    rig = Transfers(tmp_path, *worlds)
    rig.node.copies.want(rig.replica, rig.replica.status.leader, 0)
    asyncio.run(rig.settle())
    assert (rig.receiver.received, rig.wire.items) == (1, 0)
    stored = records(rig.engine.stored)
    if is_locked:  # each disk wraps the same value under its own node key
        stored, ours = (
            {key: cipher.export(key, value, False) for key, value in each.items()}
            for cipher, each in ((ciphers[1], stored), (ciphers[0], theirs))
        )
    assert stored == ours


@pytest.mark.parametrize("cut", [2, 6, 10])
@pytest.mark.parametrize("receiver_dies", [False, True])
def test_a_transfer_that_was_cut_goes_on_where_it_stopped(tmp_path, cut, receiver_dies):
    rig = Transfers(tmp_path, filled())
    before = records(rig.source.engine)
    assert not rig.fetch(cut_after=cut)
    rig.source.written(put("b"), put("l"))  # the group goes on; the snapshot does not
    if receiver_dies:
        rig.start()
    assert rig.node.copies.progress() == {7: (10 * rig.wire.items, 100)}
    rig.fetch()
    assert records(rig.engine) == before
    assert (rig.wire.items, rig.receiver.continued) == (len(KEYS), 1)
    assert not any(request.fingerprints for _, request in rig.wire.requests), "nor read twice"
    assert not rig.node.copies.progress()
    rig.apply_log()
    assert rig.is_copied


def test_a_transfer_that_is_cut_again_and_again_ends(tmp_path):
    rig = Transfers(tmp_path, filled())
    assert any(rig.start() or rig.fetch(cut_after=3) for _ in KEYS)
    assert rig.wire.items == len(KEYS)


@pytest.mark.parametrize("why", ["restarted", "timed out", "gone", "down", "damaged"])
def test_another_snapshot_brings_only_what_has_changed_since(tmp_path, why):
    first = filled()
    rig = Transfers(tmp_path, first)
    assert not rig.fetch(cut_after=7)
    rig.source = filled()
    rig.add(3, rig.source)
    for world in (first, rig.source):
        world.written(put("c"), delete("d"))
    match why:
        case "restarted":
            rig.add(2, first)
        case "timed out":
            first.environment.advance(HELD_S + 1)
            assert rig.senders[2].held == 0
        case "gone":
            del rig.peers["node-2"]
        case "down":
            del rig.wire.services["node-2"]
        case "damaged":
            first.replica.fail("its digest differs")
            first.replica.status.fault = None
    assert rig.fetch(3)
    assert (rig.wire.items, rig.receiver.continued) == (len(KEYS) + 1, 0)


def test_after_a_change_of_leader_the_former_one_is_asked_for_the_rest(tmp_path):
    rig = Transfers(tmp_path, filled())
    rig.add(3, filled(KEYS + "lmn"))
    assert not rig.fetch(cut_after=6)
    assert not rig.fetch(3, cut_after=2)
    assert rig.fetch(3)
    assert {address for address, _ in rig.wire.requests} == {"node-2"}


def test_a_copy_ends_in_one_pass_although_no_snapshot_outlives_a_chunk(tmp_path):
    rig = Transfers(tmp_path, filled())

    def overwrite(chunk):
        rig.source.written(put("b"))
        expire(rig.senders[2])

    rig.wire.on_chunk = overwrite
    rig.fetch()
    assert len(rig.wire.requests) == 2
    assert rig.senders[2].renewed >= len(KEYS)
    rig.apply_log()
    assert rig.is_copied


@pytest.mark.parametrize("seed", range(12))
def test_a_copy_is_the_state_at_its_index_whatever_happens_meanwhile(tmp_path, monkeypatch, seed):
    chance = random.Random(seed)
    monkeypatch.setattr(snapshot_sending, "CHANGES_BYTES", 1)
    monkeypatch.setattr(installing, "BUFFER_BYTES", chance.choice((0, 700, 1 << 20)))
    rig = Transfers(tmp_path, filled(KEYS + "l"), filled(KEYS[:seed]) if seed < 9 else None)
    source = rig.source
    states = {source.replica.applied_index: records(source.engine)}

    def meddle(chunk):
        if chance.random() < 0.4:
            keys = chance.sample(KEYS + "lmn", 2)
            source.written(*(chance.choice((put, put, delete))(key) for key in keys))
            states[source.replica.applied_index] = records(source.engine)
        if chance.random() < 0.3:
            expire(rig.senders[2])

    rig.wire.on_chunk = meddle
    for attempt in range(3, 100):
        rig.fetch(cut_after=chance.randrange(3 * attempt))
        if rig.receiver.received:
            break
        chance.choice((rig.start, list, lambda: rig.add(2, source)))()
    assert rig.receiver.received
    assert records(rig.engine) == states[rig.replica.applied_index]


def test_a_log_that_is_cut_during_a_copy_costs_only_the_changed_keys(tmp_path):
    rig = Transfers(tmp_path, filled())

    def cut_log(chunk):
        if rig.wire.items == 5:
            rig.source.written(put("b"))
            rig.replica.snapshot_wanted(None, rig.source.replica.applied_index, 2)

    rig.wire.on_chunk = cut_log
    assert rig.fetch()
    assert (rig.wire.items, rig.senders[2].renewed) == (len(KEYS) + 1, 1)


@pytest.mark.parametrize(("keys", "renewals"), [("b", 0), ("bc", 1), ("bcde", 1), ("bcdef", 0)])
def test_the_keys_that_a_sender_notes_are_bounded(tmp_path, monkeypatch, keys, renewals):
    monkeypatch.setattr(snapshot_sending, "CHANGED_KEYS_MAX", 4)
    rig = Transfers(tmp_path, filled())
    assert not rig.fetch(cut_after=7)
    rig.source.written(*map(put, keys))
    assert rig.fetch() is bool(renewals)
    assert rig.senders[2].renewed == renewals
    rig.apply_log()
    assert rig.is_copied


def test_a_sender_that_has_got_a_copy_itself_renews_nothing(tmp_path):
    rig = Transfers(tmp_path, filled())
    assert not rig.fetch(cut_after=7)
    replica = rig.source.replica
    replica.begin_install()
    rig.source.engine.write([(DATA + b"b", None)])
    replica.stand_on(replica.capture())
    assert replica.catch_up()
    expire(rig.senders[2])
    assert rig.fetch()


def flip(chunk):
    chunk.crc32 ^= 1


@pytest.mark.parametrize("at", [0, 2])
@pytest.mark.parametrize("damage", [flip, lambda chunk: [], lambda chunk: [chunk, chunk]])
def test_damage_on_the_way_is_refused_and_not_met_again(tmp_path, damage, at):
    rig, numbers = Transfers(tmp_path, filled("bcd")), iter(range(100))
    rig.wire.on_chunk = lambda chunk: damage(chunk) if next(numbers) == at else None
    assert not rig.fetch()
    assert not rig.replica.status.serves
    assert rig.fetch()


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"records": [(b"dc", b""), (b"db", b"")]}, "out of order"),
        ({"records": [(b"dzz", b"")]}, "outside the partition"),
        ({"changes": [(b"dzz", None)]}, "outside the partition"),
        ({"same": [3]}, "a fingerprint outside"),
        ({"records": [(b"db", b"no item")]}, "at least 28 bytes"),
    ],
)
def test_a_wrong_chunk_with_a_right_checksum_is_refused(
    tmp_path, monkeypatch, caplog, changes, reason
):
    rig, encode = Transfers(tmp_path, filled("b")), snapshot_sending._Answer._encode
    monkeypatch.setattr(
        snapshot_sending._Answer,
        "_encode",
        lambda self, found: encode(
            self, msgspec.structs.replace(found, **changes) if found.records else found
        ),
    )
    assert not rig.fetch()
    assert reason in caplog.records[-1].reason
    assert not records(rig.engine)


def test_no_snapshot_is_taken_of_an_engine_that_is_ahead_of_the_log(tmp_path, caplog):
    """After a restart it may hold what this life has yet to apply."""
    rig = Transfers(tmp_path, filled("b"))
    rig.source.replica.engine_held = AppliedState(rig.source.replica.applied_index + 1, 1)
    assert not rig.fetch()
    assert "no sound state" in caplog.records[-1].reason
    rig.source.written(put("b"))
    assert rig.fetch()


@pytest.mark.parametrize("is_read", [False, True])
def test_a_stream_ends_when_its_replica_is_found_damaged(tmp_path, caplog, is_read):
    rig = Transfers(tmp_path, filled())
    if is_read:
        rig.source.engine.write([(DATA + b"f", b"damaged")])
    else:
        rig.wire.on_chunk = lambda _: rig.wire.items == 4 and rig.source.replica.fail("differs")
    assert not rig.fetch()
    assert "DATA_LOSS" in caplog.records[-1].reason
    assert rig.source.replica.status.fault
    assert len(records(rig.engine)) == 4


def test_a_silent_sender_is_given_up(tmp_path, monkeypatch, caplog):
    rig = Transfers(tmp_path, filled())

    async def silent(address, request):
        yield await asyncio.Event().wait()

    with monkeypatch.context() as patch:
        patch.setattr(snapshot_receiving, "STALL_S", 0.01)
        patch.setattr(rig.wire, "stream", silent)
        assert not rig.fetch()
    assert "silent" in caplog.records[-1].reason
    assert rig.fetch()


async def whole(sender, replica):
    """Yield what a blank receiver gets: a head, and then all records."""
    request = control_pb2.FetchSnapshotRequest(group=7)
    for _ in range(2):
        async with aclosing(stream(sender, replica, request)) as chunks:
            async for chunk in chunks:
                yield chunk
        request = control_pb2.FetchSnapshotRequest(
            group=7, snapshot_id=chunk.head.snapshot_id, upto_key=b"\xff"
        )


def test_held_snapshots_are_limited_and_the_longest_idle_is_evicted():
    world = filled("bc")
    sender = sender_of(world, 0)

    async def run():
        streams = [whole(sender, world.replica) for _ in range(HELD_MAX)]
        heads = [(await anext(each)).head.snapshot_id for each in streams]
        assert len(set(heads)) == HELD_MAX
        more = whole(sender, world.replica)
        with pytest.raises(Busy):
            await anext(more)
        for number in (3, 5):
            world.environment.advance(1)
            await streams[number].aclose()
        assert sender.held == HELD_MAX
        fresh = whole(sender, world.replica)
        await anext(fresh)
        assert sender.held == HELD_MAX
        # The third was idle for longer, and is gone; the fifth is still there to be gone on with.
        for number, is_held in ((3, False), (5, True)):
            again = control_pb2.FetchSnapshotRequest(
                group=7, snapshot_id=heads[number], after_key=b"dc"
            )
            again_stream = stream(sender, world.replica, again)
            if is_held:
                assert (await anext(again_stream)).head.snapshot_id == heads[number]
            assert (heads[number] in sender._held) is is_held
            await again_stream.aclose()
        sender.close()
        assert sender.held == 0
        assert not world.round.watchers

    asyncio.run(run())


def test_the_snapshots_of_a_replica_are_released_when_it_closes(tmp_path):
    world, other = filled(), filled()
    rig = Transfers(tmp_path, world)
    sender = rig.senders[2]

    async def run():
        idle, busy = (whole(sender, world.replica) for _ in range(2))
        kept = whole(sender, other.replica)
        for each in (idle, busy, kept):
            await anext(each)
        await idle.aclose()
        snapshots = [held.snapshot for held in sender._held.values()]
        for listener in rig.wire.services["node-2"]._node.close_listeners:
            listener(world.replica)
        assert [each.is_closed for each in snapshots] == [True, True, False]
        with pytest.raises(Busy, match="closed"):
            await anext(busy)
        await kept.aclose()
        assert sender.held == 1

    asyncio.run(run())


def test_a_receiver_that_takes_nothing_is_evicted():
    world = filled()
    sender = sender_of(world, 0)

    async def run():
        streams = [whole(sender, world.replica) for _ in range(HELD_MAX)]
        for each in streams:
            await anext(each)
        world.environment.advance(SILENT_S + 1)
        for each in streams[1:]:
            await anext(each)
        more = whole(sender, world.replica)
        await anext(more)
        assert sender.held == HELD_MAX
        with pytest.raises(Busy):  # it comes back to life: it may begin anew
            await anext(streams[0])
        with pytest.raises(Busy):
            await anext(whole(sender, world.replica))
        for each in (*streams, more):
            await each.aclose()
        assert sender.held == HELD_MAX

    asyncio.run(run())


def test_streams_of_a_node_share_its_rate(monkeypatch):
    world = filled()
    waits = []

    async def sleep(delay):
        waits.append(delay)

    monkeypatch.setattr(asyncio, "sleep", sleep)
    sender = sender_of(world, 1000)

    async def run():
        streams = [whole(sender, world.replica) for _ in range(2)]
        for each in streams:
            await anext(each)
            await anext(each)
        for each in streams:
            await each.aclose()

    asyncio.run(run())
    # The clock stands still: each waits for what all before it took, less the burst.
    assert waits == sorted(waits)
    assert waits[-1] == pytest.approx((sender.bytes_sent - 100) / 1000)
