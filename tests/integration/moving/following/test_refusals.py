"""What a follower refuses before its first write, to either side."""

import io
from contextlib import nullcontext

import pytest

from cli.base.failures import CommandFailed
from cli.client.tables import STATE_TABLE
from cli.copying.following.options import Intervals, Options
from cli.copying.following.running import follow
from cli.copying.following.starting import answering_sides
from cli.main import main
from datamodel import errors
from tests.support.awkward_source.exports import write_export
from tests.support.awkward_source.following import NAME, TIMEOUT_S, Move
from tests.support.waiting import wait_until

DAY_S = 86_400
ITEM = {"pk": {"S": "a"}}


def no_stream(move, _folder):
    move.table.disable_stream()
    return {"enable_stream": False}, "has no stream: give --enable-stream"


def other_keys(move, _folder):
    move.target.create_table(NAME, {"pk": "N"})
    return {"into_existing": True}, "has the keys {'pk': 'N'}, not {'pk': 'S'}"


def own_items(move, _folder):
    move.target.create_table(NAME).put(ITEM)
    return {}, "has items of its own"


def no_source(move, _folder):
    move.source.delete_table(NAME)
    return {}, "there is no table orders"


def a_scan_of_days(move, _folder):
    for number in range(90):
        move.table.put({"pk": {"S": str(number)}})
    move.table.refresh_counts()
    intervals = Intervals(retention_s=60)
    return {"rate": 1, "intervals": intervals}, "longer than the stream keeps changes"


def an_export_of_yesterday(move, folder):
    move.clock.advance(2 * DAY_S)
    place = write_export(move.table, [ITEM], move.clock.now_s() - DAY_S, folder)
    return {"export": place}, "no longer reaches back to it"


def an_export_from_before_the_stream(move, folder):
    move.table.disable_stream()
    move.clock.advance(600)
    move.table.enable_stream("NEW_IMAGE")
    move.clock.advance(600)
    place = write_export(move.table, [ITEM], move.clock.now_s() - 570, folder)
    return {"export": place}, "was switched on at"


def no_export(_move, folder):
    return {"export": str(folder)}, "there is no finished full export"


def a_moment_without_a_target(move, _folder):
    return {"since": move.clock.now_s()}, "--since loads nothing"


def a_moment_in_the_future(move, _folder):
    move.target.create_table(NAME)
    return {"since": move.clock.now_s() + 3600}, "which is in the future"


@pytest.mark.parametrize(
    "scene",
    [
        no_stream,
        other_keys,
        own_items,
        no_source,
        a_scan_of_days,
        an_export_of_yesterday,
        an_export_from_before_the_stream,
        no_export,
        a_moment_without_a_target,
        a_moment_in_the_future,
    ],
)
def test_the_cause_is_named_and_no_table_is_written(scene, tmp_path):
    move, out, err = Move(speed=0), io.StringIO(), io.StringIO()
    asked, text = scene(move, tmp_path)
    names = [(NAME, NAME)]
    if not asked.keys() & {"export", "since"}:  # a table that could be followed comes first
        move.source.create_table(
            "fine", view=None if asked.get("enable_stream", True) else "NEW_IMAGE"
        )
        names.insert(0, ("fine", "fine"))
    options = Options(**{"enable_stream": True} | asked)
    assert (
        follow(move.source.endpoint(), move.target.endpoint(), names, options, out, err.write) == 1
    )
    assert text in err.getvalue()
    assert not [each for each in move.source.calls + move.target.calls if each.is_write]


@pytest.mark.parametrize(
    ("new", "text"), [(NAME, "is the source itself"), (STATE_TABLE, "the followers' own state")]
)
def test_a_table_is_not_copied_over_itself_or_the_state(new, text):
    source, err = Move(speed=0).source.endpoint(), io.StringIO()
    assert follow(source, source, [(NAME, new)], Options(into_existing=True), err, err.write) == 1
    assert text in err.getvalue()


@pytest.mark.parametrize(
    ("change", "text"),
    [
        (lambda _: b"{}", "does not describe a table"),
        (lambda data: data.replace(b"LatestStreamArn", b"Other"), "serves no stream of orders"),
    ],
)
def test_a_source_that_lacks_a_part_of_the_api_is_named(change, text):
    move, err = Move(speed=0), io.StringIO()
    source = move.source.endpoint(around=lambda _call, deliver: (200, change(deliver()[1])))
    assert follow(source, move.target.endpoint(), [(NAME, NAME)], Options(), err, err.write) == 1
    assert text in err.getvalue()


def test_a_plan_writes_nothing_and_warns_of_what_the_target_has_on():
    move, out = Move(speed=0, view=None), io.StringIO()
    move.table.time_to_live = move.target.create_table(NAME).time_to_live = "until"
    sides, options = (move.source.endpoint(), move.target.endpoint()), Options(enable_stream=True)
    assert follow(*sides, [(NAME, NAME)], options, out, out, is_plan_only=True) == 0
    for text in ("the target has a stream", "will switch on the stream"):
        assert text in out.getvalue()
    assert not [each for each in move.source.calls + move.target.calls if each.is_write]


@pytest.mark.parametrize("address", ["99999", "a:b:c", "²", ":", "127.0.0.1:-1"])
def test_a_wrong_address_for_metrics_is_refused_before_a_write(address):
    move, err = Move(speed=0), io.StringIO()
    sides = move.source.endpoint(), move.target.endpoint()
    assert follow(*sides, [(NAME, NAME)], Options(), io.StringIO(), err.write, {}, address) == 1
    assert err.getvalue().startswith(f"--metrics {address}: ")
    assert not move.target.tables


@pytest.mark.parametrize(
    ("words", "text"),
    [
        ("--follow --from-export x", "--follow needs --from"),
        ("--from http://127.0.0.1:1 --overlap 0", "--overlap needs --follow"),
        ("--from http://127.0.0.1:1 --follow --since yesterday", "--since"),
        ("--from http://127.0.0.1:1 --follow --plan --forget", "either --plan or --forget"),
    ],
)
def test_flags_that_do_not_fit_are_refused(words, text, capsys):
    with pytest.raises(SystemExit, match="2"):
        main(["copy", "--to", "http://127.0.0.1:1", *words.split()])
    assert text in capsys.readouterr().err.splitlines()[-1]


@pytest.mark.parametrize("wrong", [0, 1])
@pytest.mark.parametrize("error", [errors.UnrecognizedClientError, errors.InvalidSignatureError])
def test_a_wrong_key_is_told_although_the_other_side_is_down(wrong, error):
    move = Move(speed=0)
    services = move.source, move.target
    services[wrong].refuse("DescribeTable", error("not that key"))
    services[1 - wrong].go_away()
    sides = answering_sides(lambda: nullcontext([it.endpoint() for it in services]), [NAME], print)
    with pytest.raises(CommandFailed, match="not that key"), sides:
        pytest.fail("the sides were yielded")
    assert move.clock.monotonic_s() < 15


def test_a_silent_side_is_named_within_seconds_and_awaited_for_hours():
    move, said = Move(speed=0), {}
    move.target.go_away(5 * 3600)
    with answering_sides(
        lambda: nullcontext((move.source.endpoint(), move.target.endpoint())),
        [],
        lambda text: said.setdefault(move.clock.monotonic_s(), text),
    ):
        assert move.clock.monotonic_s() >= 5 * 3600
    assert min(said) < 7
    assert said[min(said)].startswith(f"no answer from {move.target.url}")


def test_a_target_that_was_replaced_while_the_source_was_down_gets_no_change():
    with Move() as move:
        life = move.start(intervals=Intervals(check_s=DAY_S))
        move.drain()
        move.source.go_away()
        retries = life.replicator.retries
        move.wait(lambda: life.replicator.retries > retries + 20, "the outage is noticed")
        move.target.delete_table(NAME)
        other = move.target.create_table(NAME)
        move.table.put(ITEM)
        move.source.go_away(0)
        wait_until(lambda: life.failure or other.items(), TIMEOUT_S, "it fails or writes", 0.005)
        assert ("has been replaced" in str(life.failure), other.items()) == (True, [])
