"""The pure parts of the switch: when writers count as stopped, what notes mean, and which table is usable."""

import pytest

from cli.base.failures import CommandFailed
from cli.copying.switching.journal import Note, Step, decode, encode, reached
from cli.copying.switching.quiet import Quiet
from cli.copying.switching.settings import check_usable

STORED = '{"step":"switched","tables":["a","b"],"has_way_back":true,"run":"00ff","version":1}'


def note(step, *tables):
    return Note(step, list(tables), True, "00ff")


def test_a_stored_note_keeps_its_meaning():
    assert decode("a", STORED) == note(Step.SWITCHED, "a", "b")
    assert encode(note(Step.SWITCHED, "a", "b")) == STORED
    assert list(Step) == ["begun", "switched", "moved", "done"]


@pytest.mark.parametrize(
    ("text", "cause"),
    [('{"version":2}', "noted in version 2"), ('{"version":1}', "damaged"), ("{", "damaged")],
)
def test_a_note_that_cannot_be_read_is_refused_by_its_cause(text, cause):
    with pytest.raises(CommandFailed, match=cause):
        decode("a", text)


def test_the_furthest_note_counts_for_all_tables():
    notes = {"a": note(Step.SWITCHED, "a", "b"), "b": note(Step.BEGUN, "a", "b")}
    assert reached(notes).step is Step.SWITCHED
    assert reached({"a": None, "b": None}) is None


def test_tables_that_were_switched_apart_are_followed_back_together():
    assert reached({"a": note(Step.DONE, "a"), "b": note(Step.DONE, "b")}).step is Step.DONE
    with pytest.raises(CommandFailed, match="a is switched already"):
        reached({"a": note(Step.DONE, "a"), "b": None})


def test_only_a_drain_that_is_asked_after_the_quiet_time_is_proof():
    quiet = Quiet(quiet_s=1, writes=5, changed_at=0)
    assert quiet.should_ask(0)
    quiet.asked(0)
    quiet.see(0.5, 7, is_drained=False)
    quiet.see(1.2, 7, is_drained=True)
    assert (quiet.is_quiet, quiet.has_seen_writer, quiet.should_ask(1.2)) == (False, False, False)
    assert quiet.should_ask(1.5)
    quiet.asked(1.5)
    assert not quiet.should_ask(9)
    quiet.see(9, 7, is_drained=True)
    assert quiet.is_quiet


def test_a_write_after_a_drain_shows_a_writer_and_takes_the_quiet_back():
    quiet = Quiet(quiet_s=0, writes=5, changed_at=0)
    quiet.asked(0)
    quiet.see(1, 5, is_drained=True)
    assert quiet.is_quiet
    quiet.see(2, 6, is_drained=True)
    assert (quiet.is_quiet, quiet.has_seen_writer) == (False, True)


def test_a_drain_that_brings_a_write_is_no_proof():
    quiet = Quiet(quiet_s=1, writes=5, changed_at=0)
    quiet.asked(3)
    quiet.see(4, 6, is_drained=True)
    assert not quiet.is_quiet


@pytest.mark.parametrize(
    ("members", "cause"),
    [
        ({"TableStatus": "INACCESSIBLE_ENCRYPTION_CREDENTIALS"}, "is INACCESSIBLE_ENCRYPTION"),
        ({"GlobalSecondaryIndexes": [{"IndexName": "g", "IndexStatus": "CREATING"}]}, "index g"),
        ({"VectorIndexes": [{"IndexName": "v", "Backfilling": True}]}, "index v"),
    ],
)
def test_a_table_that_clients_cannot_use_is_refused(members, cause):
    table = {"TableName": "orders", "TableStatus": "UPDATING"}
    check_usable(table, "url")
    with pytest.raises(CommandFailed, match=cause):
        check_usable(table | members, "url")
