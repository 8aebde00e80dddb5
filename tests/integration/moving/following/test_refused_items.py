"""An item that one side holds, and the other refuses. ExtendDB does so with a key that has U+0000."""

import io
import threading

import pytest

from cli.base.failures import CommandFailed
from cli.copying.comparing import comparison, results
from cli.copying.following import skipped
from cli.copying.following.failures import ItemRefused
from cli.copying.following.options import Options
from cli.copying.following.running import follow
from tests.support.awkward_source.following import NAME, Move

ODD = {"pk": {"S": "a\0b"}}
ODD_TEXT = '{"pk":{"S":"a\\u0000b"}}'
PLAIN = {"pk": {"S": "plain"}}
BAD = {"bad": {"BOOL": True}}


def is_odd(item):
    return "\0" in item["pk"]["S"] or "bad" in item


@pytest.fixture(params=["NEW_IMAGE", "KEYS_ONLY"])
def move(request):
    with Move(view=request.param) as move:
        move.target.create_table(NAME, view=None).refuses = is_odd
        yield move


def put_around(move, *items):
    """Put the items amid others, which share their batch."""
    others = [{"pk": {"S": str(number)}} for number in range(60)]
    for item in (*others[:30], *items, *others[30:]):
        move.table.put(item)


def assert_lacks_only(move, *items):
    assert move.target.tables[NAME].items() == [it for it in move.table.items() if it not in items]


def failure_of(move, **options):
    (life := move.start(**options)).join()
    assert isinstance(life.failure, ItemRefused)
    return str(life.failure)


def compared(move):
    sides = move.source.endpoint(), move.target.endpoint()
    return comparison.Comparison(*sides, (NAME, NAME), comparison.Options(lag_s=0))


def test_a_refused_key_stops_it_only_until_the_source_has_deleted_that_item(move):
    move.catch_up()
    put_around(move, ODD)
    text = failure_of(move)
    assert f"refuses the item {ODD_TEXT}: This server does not take that" in text
    assert "--skip-refused" in text
    assert_lacks_only(move, ODD)
    move.table.delete(ODD)
    move.catch_up()
    move.assert_equal()
    assert move.row().state.skipped_keys == []
    assert compared(move).of_keys([ODD, {"pk": {"S": "1"}}]).counts == {results.Kind.EQUAL: 2}


@pytest.mark.parametrize("later", [PLAIN | {"v": {"N": "2"}}, None])
def test_a_refused_version_is_passed_if_the_source_has_moved_on(later):
    def move_on(_life, call):
        if call.operation == "BatchWriteItem" and not has_moved_on.is_set():
            has_moved_on.set()
            move.table.put(later) if later else move.table.delete(PLAIN)

    has_moved_on = threading.Event()
    with Move() as move:
        move.table.put(PLAIN)
        move.catch_up()
        move.target.tables[NAME].refuses = is_odd
        move.table.put(PLAIN | BAD)
        move.catch_up(before=move_on)
        assert "ValidationException" in {call.error for call in move.target.calls}
        assert move.target.tables[NAME].items() == [later] * bool(later)


def test_a_refused_deletion_is_not_passed_while_the_target_has_the_item():
    def refuse_deletions(request):
        refusing = "DeleteRequest" in str(request)
        move.target.tables[NAME].refuses = lambda _: refusing
        try:
            return write(request)
        finally:
            move.target.tables[NAME].refuses = lambda _: False

    with Move() as move:
        move.table.put(PLAIN)
        move.catch_up()
        operations = move.target._operations["DynamoDB_20120810"]
        write, operations["BatchWriteItem"] = operations["BatchWriteItem"], refuse_deletions
        move.table.delete(PLAIN)
        assert '{"pk":{"S":"plain"}}' in failure_of(move)


@pytest.mark.parametrize("is_loaded", [True, False])
def test_skipped_keys_are_listed_until_their_items_have_arrived_or_are_gone(move, is_loaded):
    if is_loaded:
        move.catch_up()
    cured = {"pk": {"S": "cured"}}
    put_around(move, ODD, PLAIN | BAD, cured | BAD)
    move.catch_up(skip_refused=True)
    assert_lacks_only(move, ODD, PLAIN | BAD, cured | BAD)
    assert sorted(move.row().state.skipped_keys, key=str) == [ODD, cured, PLAIN]
    assert sum("SKIPS an item" in line for line in move.lives[-1].said) == 3

    move.start(skip_refused=False)  # the listed keys have their consent
    move.table.delete(ODD)
    move.table.put(PLAIN)
    move.drain()
    assert (move.row().state.skipped_keys, move.row().state.progress.skipped) == ([cured], 1)
    move.target.tables[NAME].refuses = lambda _: False
    move.drain()
    assert move.row().state.skipped_keys == []
    move.assert_equal()


def test_a_key_that_the_source_refuses_to_read_is_skipped_and_not_deleted():
    with Move(view="KEYS_ONLY") as move:
        move.table.put(ODD)
        move.catch_up()
        put_around(move, ODD | {"v": {"N": "2"}})
        move.table.refuses = is_odd
        move.catch_up(skip_refused=True)
        assert move.row().state.skipped_keys == [ODD]
        assert len(move.target.tables[NAME].items()) == 61
        # Its scan has the item, so the refusal does not mean that it has none.
        with pytest.raises(CommandFailed, match="refuses to read the item"):
            compared(move).of_tables()


@pytest.mark.parametrize(("room", "fits"), [(0, True), (-1, False)])
def test_it_stops_where_a_key_could_not_be_stored(move, monkeypatch, room, fits):
    monkeypatch.setattr(skipped, "STORED_BYTES_MAX", len(f"[{ODD_TEXT}]") + room)
    move.table.put(ODD)
    if fits:
        move.catch_up(skip_refused=True)
    else:
        assert "skipped keys can be stored" in failure_of(move, skip_refused=True)
    assert move.row().state.skipped_keys == [ODD] * fits


def test_a_comparison_and_even_a_sample_names_a_skipped_key(move):
    put_around(move, ODD)
    move.table.refresh_counts()
    move.catch_up(skip_refused=True)
    for result in (compared(move).of_tables(), *(compared(move).of_sample(1) for _ in range(5))):
        assert [(it.key, it.kind) for it in result.findings] == [(ODD, results.Kind.MISSING)]


@pytest.mark.parametrize(("items", "code"), [([ODD], 4), ([], 130)])
def test_a_skipped_key_shows_in_the_exit_code(move, items, code):
    class Stopping(io.StringIO):
        def write(self, text):
            if "1 item SKIPPED" in text or "ready for the switch" in text:
                stop.set()
            return super().write(text)

    put_around(move, *items)
    stop, out, said = threading.Event(), Stopping(), []
    sides = move.source.endpoint(stop), move.target.endpoint(stop)
    assert follow(*sides, [(NAME, NAME)], Options(skip_refused=True), out, said.append) == code
    assert (f"orders: has skipped 1 item: {ODD_TEXT}" in said) == bool(items)
    assert ("ready for the switch" in out.getvalue()) != bool(items)
