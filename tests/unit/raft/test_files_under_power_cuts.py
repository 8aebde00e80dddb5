"""The log's real files under a model of power cuts. Simulators replace these files, and so miss a lost sync."""

import queue
from contextlib import closing

import pytest

from raft import files
from raft.files import FileLogStorage
from raft.group import LogIndex, ReplicaId, Term
from raft.held_files import FileHeldStorage
from raft.journal import Checkpoint
from tests.damage.node_log import CONFIGURATION, OpenLog
from tests.support.power_cuts import in_this_process, restored
from tests.support.waiting import wait_until

SEGMENT_BYTES = 512
FIRST, SECOND = (f"log/{number:016d}.raftlog" for number in (1, 2))


@pytest.fixture
def root(tmp_path):
    (tmp_path / "disk").mkdir()
    return tmp_path / "disk"


@pytest.fixture
def disk(root, monkeypatch):
    # The sync of an idle log would make up for a missing one, at a time that the machine decides.
    monkeypatch.setattr(files, "REST_S", None)
    with in_this_process(root) as disk:
        yield disk


class Files(FileLogStorage):
    def __init__(self, root):
        self.calls = queue.SimpleQueue()
        super().__init__(root / "log", self.calls.put, SEGMENT_BYTES)

    def write(self, data, receipt=b""):
        self.append(data, lambda: None, receipt)
        self.calls.get(timeout=20)


def written(state):
    return {name: data.rstrip(b"\0") for name, data in state.items() if data is not None}


def test_a_batch_in_a_new_segment_of_a_new_folder_lasts_once_it_is_reported(root, disk):
    with closing(Files(root)) as log:
        log.roll(1)
        log.write(b"one", b"!")
        assert written(disk.cut()) == {FIRST: b"one"}
        log.write(b"two", b"?")
        log.roll(2)
        log.write(b"three", b".")
        assert written(disk.cut()) == {FIRST: b"one!two", SECOND: b"three"}
    assert written(disk.cut())[SECOND] == b"three."


def test_a_segment_has_its_space_before_its_first_batch(root, disk):
    with closing(Files(root)) as log:
        log.roll(1)
    assert disk.cut()[FIRST] == bytes(SEGMENT_BYTES)


def test_a_segment_that_no_longer_counts_as_being_removed_does_not_come_back(root, disk):
    with closing(Files(root)) as log:
        for number in (1, 2):
            log.roll(number)
            log.write(b"batch")
        note_sync, is_removing_at_syncs = disk.note_sync, []

        def noting(inode):
            is_removing_at_syncs.append(log.is_removing())
            note_sync(inode)

        disk.note_sync = noting
        log.remove(1)
        wait_until(lambda: not log.is_removing(), every_s=0.001)
        assert (list(written(disk.cut())), is_removing_at_syncs) == ([SECOND], [True])


def test_a_rewritten_tail_lasts_and_what_was_cut_off_does_not_come_back(root, disk):
    with closing(Files(root)) as log:
        log.roll(1)
        log.write(b"whole, torn")
    with closing(Files(root)) as log:
        log.rewrite_tail(1, 2, b"OLE")
        assert disk.cut()[FIRST] == b"whOLE"


def recovered(state, parent):
    opened = OpenLog(restored(state, parent) / "log", SEGMENT_BYTES)
    with closing(opened.files):
        opened.log.recover()
    return opened.image()


def write_batch(log, number):
    """Give one of two busy groups an entry. A third stays idle, and is rewritten so that segments can go."""
    for group in {1, 2, 3} - log.journals.keys():
        log.create(group, ReplicaId(1), CONFIGURATION, LogIndex(10), Term(1), b"state")
    journal = log.journals[1 + number % 2]
    journal.setCurrentTerm(journal.term + 1, number % 3)
    journal.add(bytes([0, *[number] * 100]), journal[-1][1] + 1, journal.term)
    _, index, term = journal[-2]
    journal.setRaftCommitIndex(index)
    journal.set_checkpoint(Checkpoint(index, term, CONFIGURATION, b"later"), index)


def test_a_cut_at_any_sync_leaves_the_last_reported_batch_or_the_next(root, disk, tmp_path):
    allowed, image = [], {}  # each state that a cut can leave, with the images that it may hold
    for numbers in (range(8), range(8, 16)):
        opened = OpenLog(root / "log", SEGMENT_BYTES)
        with closing(opened.files) as storage:
            opened.log.recover()
            for number in numbers:
                write_batch(opened.log, number)
                opened.sync()
                wait_until(lambda storage=storage: not storage.is_removing(), every_s=0.001)
                before, image = image, opened.image()
                allowed += [(state, (before, image)) for state in disk.cuts]
                allowed.append((disk.cut(), (image,)))
                disk.cuts.clear()
    assert storage.segments()[0] > 3, "too few segments were rewritten and deleted"
    disk.note_sync = lambda inode: None  # the copies lie outside it
    for state, images in allowed:
        assert recovered(state, tmp_path) in images


def test_a_held_file_is_whole_or_absent_and_stays_as_it_was_reported(root, disk):
    with closing(FileHeldStorage(root, lambda then: None)) as held:
        held.write("1.held", [b"first, ", b"second"])
        assert disk.cut() == {"1.held": b"first, second"}
        held.write("2.held", [b"old"])
        held.write("2.held", [b"new, ", b"longer"])
        assert disk.cut()["2.held"] == b"new, longer"
        held.remove(["1.held", "absent.held"])
        assert disk.cut() == {"2.held": b"new, longer"}
    assert {state.get("1.held") for state in disk.cuts} == {None, b"first, second"}
    assert {state.get("2.held") for state in disk.cuts} == {None, b"old", b"new, longer"}
