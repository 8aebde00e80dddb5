"""The pure parts of shared groups: generations, the manifest, log compaction, slots, formats."""

import msgspec
import pytest

from proto.wire.group_messages import Arrival
from raft.group import Configuration, Member
from storagenode.groups import formats, generations, manifest, slots
from storagenode.groups.formats import MANIFEST_VERSION, ManifestState, Place
from storagenode.groups.manifest import Manifest
from storagenode.groups.retention import CANDIDATES_MAX, Candidate, Retention
from storagenode.replicas import log_entries
from storagenode.replicas.log_entries import NewerFormat, UnknownFormat

NODES = ("a.1", "b.2", "c.3")


def arrival(partition, generation, index=12):
    return Arrival(partition, index, generations.term_in(generation, 2), (1, 2, 3))


def empty():
    return Manifest(ManifestState(MANIFEST_VERSION, NODES, 1, []))


@pytest.mark.parametrize("slot", generations.SLOTS)
def test_generations_grow_from_group_to_group(slot):
    term = 7
    for _ in range(3):
        ended = generations.closing_term(term, slot)
        assert generations.slot_of(generations.generation_of(ended)) == slot
        assert generations.own_term_of_closing(ended) == term
        departed = generations.departed_term(generations.generation_of(ended))
        assert term < ended < departed
        assert generations.slot_of(generations.generation_of(departed)) == generations.ALONE
        term = departed + 5


def test_a_shared_group_has_the_same_number_in_every_release():
    assert generations.shared_group_id(NODES, 1) == 2559123149551640493
    numbers = {
        generations.shared_group_id(n, slot)
        for n in (NODES, NODES[::-1])
        for slot in generations.SLOTS
    }
    assert len(numbers) == 6
    assert all(generations.FIRST_SHARED_GROUP <= number <= 1 << 62 for number in numbers)


def test_only_three_voters_share():
    members = [Member(n, node) for n, node in enumerate(NODES[::-1], 1)]
    assert generations.nodes_of(Configuration(tuple(members))) == NODES
    assert generations.nodes_of(Configuration(tuple(members[:1]))) == ()
    assert (
        generations.nodes_of(Configuration((*members[:2], Member(3, "x", is_learner=True)))) == ()
    )
    assert generations.nodes_of(Configuration((*members, Member(4, "x")))) == ()


def test_an_arrival_is_taken_once_even_when_the_partition_has_left():
    state = empty()
    assert state.arrive(arrival(7, 1)).index == 12
    assert state.arrive(arrival(7, 1)) is None
    assert state.depart(7, is_closed=False).index == 13
    assert state.depart(7, is_closed=False) is None
    state = Manifest(formats.decode_manifest(state.encoded()))
    assert state.arrive(arrival(7, 1)) is None
    assert state.count == 0
    assert state.arrive(arrival(7, 5, 40)).index == 40
    assert (state.count, state.indexes()) == (1, {7: 40})


def test_the_arrival_of_a_partition_that_is_alone_counts_neither_in_a_log_nor_in_a_checkpoint():
    stray = arrival(7, 4)
    in_log = empty()
    assert in_log.arrive(stray) is None
    in_checkpoint = Manifest(ManifestState(MANIFEST_VERSION, NODES, 1, [Place(stray, stray.index)]))
    for state in (in_log, in_checkpoint):
        assert (state.count, state.indexes()) == (0, {})
        assert state.arrive(arrival(7, 5, 40)).index == 40


def test_closed_partitions_are_forgotten_in_one_order_with_or_without_a_restart(monkeypatch):
    monkeypatch.setattr(manifest, "CLOSED_KEPT", 2)
    running, restarted = empty(), empty()
    for partition in range(6):
        running.arrive(arrival(partition, 1))
        restarted.arrive(arrival(partition, 1))
    for partition in (4, 0, 3, 1, 2):
        running.depart(partition, is_closed=partition != 0)
        restarted.depart(partition, is_closed=partition != 0)
        restarted = Manifest(formats.decode_manifest(restarted.encoded()))
    assert running.encoded() == restarted.encoded()
    assert sorted(running.places) == [0, 1, 2, 5]


@pytest.mark.parametrize(
    ("is_covered", "claims", "may"),
    [
        (True, [], False),
        (True, [19, 19], False),
        (True, [0, 20], True),
        (False, [0, 20], False),
        (False, [21, 20], True),
    ],
)
def test_a_log_is_cut_only_behind_what_a_majority_has_whole(is_covered, claims, may):
    retention, candidate = Retention(), Candidate(20, 1, b"", {})
    retention.offer(candidate, is_covered=is_covered)
    assert (retention.take(claims) is candidate) is may
    assert (retention.take([99, 99]) is None) is may


def test_few_checkpoints_wait_and_the_newest_that_may_is_taken():
    retention = Retention()
    for index in range(20, 60):
        retention.offer(Candidate(index, 1, b"", {}), is_covered=True)
    assert retention.take([21]).index == 21
    assert retention.take([58]).index == 20 + CANDIDATES_MAX - 2
    assert retention.take([59]).index == 59


def test_a_full_node_gives_half_of_its_load_to_a_free_slot():
    units = {**dict.fromkeys(range(8), 500.0), 8: 0.0}
    assert slots.divide(units, 0.0, [0.3, 0.9], 2) == dict.fromkeys(range(4), 2)
    assert slots.divide(units, 0.0, [0.3, 0.9], None) == {}
    assert slots.divide(units, 0.0, [0.65, 0.9], 2)
    assert slots.divide(units, 0.0, [0.7, 0.9], 2) == {}, "nobody could take it"
    assert slots.divide(units, 3000.0, [0.3, 0.3], 2) == {}, "it has another leadership to give"
    assert slots.divide({1: 10.0, 2: 10.0}, 0.0, [0.1, 0.1], 2) == {}, "it is full of other work"


def test_a_hot_partition_gets_a_group_of_its_own_until_it_has_cooled():
    assert slots.divide({1: 3000.0, 2: 500.0, 3: 500.0}, 0.0, [0.3, 0.3], 2) == {
        1: generations.ALONE
    }
    assert slots.divide({1: 3000.0, 2: 1.0}, 0.0, [0.3, 0.3], 2) == {}, "nobody suffers from it"
    assert slots.stays_alone(3000.0, [0.6, 0.2, 0.2])
    assert not slots.stays_alone(3000.0, [0.2, 0.2, 0.2])
    assert not slots.stays_alone(100.0, [0.9, 0.9, 0.9])


def test_what_reads_only_partitions_takes_closing_entries_and_manifests_for_a_newer_release():
    with pytest.raises(NewerFormat):
        log_entries.decode_entry(formats.closing_entry(1))
    with pytest.raises(NewerFormat):
        log_entries.decode_state(empty().encoded())
    assert [
        formats.slot_of_closing_entry(formats.closing_entry(slot)) for slot in generations.SLOTS
    ] == [1, 2, 3]
    assert (
        formats.slot_of_closing_entry(None) == formats.slot_of_closing_entry(b"\x92\x01\x01") == 0
    )


def test_entries_and_manifests_of_format_2_are_read():
    entry = formats.decode_entry(
        msgspec.msgpack.encode(
            [1, [[7, 13, b"x"]], [[8, 12, (1 << 32) + 2, [1, 2, 3]]], [[9, True]]]
        )
    )
    assert (entry.shares, entry.arrivals, entry.departures) == (
        [(7, 13, b"x")],
        [arrival(8, 1)],
        [(9, True)],
    )
    place = [[8, 12, (1 << 32) + 2, [1, 2, 3]], 30, False, False]
    state = formats.decode_manifest(msgspec.msgpack.encode([127, NODES, 2, [place]]))
    assert (state.nodes, state.slot, Manifest(state).indexes()) == (NODES, 2, {8: 30})
    with pytest.raises(NewerFormat):
        formats.decode_entry(msgspec.msgpack.encode([2, "anything"]))
    with pytest.raises(UnknownFormat):
        formats.decode_manifest(b"\x01")
