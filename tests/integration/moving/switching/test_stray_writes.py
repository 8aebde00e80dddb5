"""Writes to the old side while it is followed back: a stranger's end the follower, and its own never do."""

import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from functools import partial
from types import SimpleNamespace

import msgspec
import pytest

from cli.base.failures import Stopped
from cli.client.replicator_state import StateTable
from cli.copying.comparing.comparison import Comparison, Options
from cli.copying.switching.own_writes import mark_of_request, split
from cli.copying.switching.stray_writes import StrayWrites, read_position
from tests.integration.moving.switching.stage import QUIRKS, Stage, once
from tests.integration.moving.switching.way_back import WAY_BACK, WayBack, writes_items
from tests.support.awkward_source import FRIENDLY

NAMES = "orders", "orders"
STRAY = {"pk": {"S": "stray"}}
LATE_S = 100


@pytest.mark.parametrize("view", ["NEW_IMAGE", "KEYS_ONLY"])
def test_own_writes_pass_through_faults_and_restarts_and_a_strangers_fails_each_run(view):
    with Stage(view=view, quirks=QUIRKS) as stage:
        assert stage.switch().code == 0
        for _ in range(2):
            with WayBack(stage) as back:
                back.follow_writes()
                stage.old.tables["orders"].stream.split()
                stage.application.write()  # the watch has not seen these when it stops
                stage.await_all(stage.old)
            assert not back.failure
        with WayBack(stage) as back:
            back.follow_writes()
            stage.old.tables["orders"].put(STRAY)
            assert back.await_failure().endswith('Their keys include {"pk":{"S":"stray"}}')
        with WayBack(stage) as back:
            assert back.await_failure().endswith('Their keys include {"pk":{"S":"stray"}}')
        stage.application.items["orders"]["stray"] = STRAY
        stage.new.tables["orders"].put(STRAY)
        with WayBack(stage) as back:
            back.follow_writes()


@pytest.mark.parametrize("write", ["put", "delete"])
def test_a_write_while_nobody_followed_is_named_and_not_overwritten(write):
    with Stage(quirks=FRIENDLY) as stage:
        stage.old.tables["orders"].put(STRAY | {"by": {"S": "the application"}})
        assert stage.switch().code == 0
        stage.clock.advance(LATE_S)
        getattr(stage.old.tables["orders"], write)(STRAY)
        stage.new.tables["orders"].put(STRAY | {"by": {"S": "a client"}})
        items = stage.old.tables["orders"].items()
        with WayBack(stage) as back:
            assert '{"pk":{"S":"stray"}}' in back.await_failure()
        assert stage.old.tables["orders"].items() == items


def test_a_write_between_the_look_and_the_followers_write_is_named_once():
    def slip_in(deliver):
        stage.old.tables["orders"].put(STRAY | {"by": {"S": "a stranger"}})
        return deliver()

    with Stage(quirks=FRIENDLY) as stage:
        stage.application.after = lambda _: setattr(stage.application, "write", lambda: None)
        assert stage.switch().code == 0
        stage.new.tables["orders"].put(STRAY)
        stage.application.items["orders"]["stray"] = STRAY
        with WayBack(stage, once(writes_items, slip_in)) as back:
            assert '{"pk":{"S":"stray"}}' in back.await_failure()
        with WayBack(stage) as back:
            back.follow_writes()


@pytest.mark.parametrize("remedy", ["repair", "waiver"])
def test_a_stray_write_to_an_item_that_keeps_changing_can_be_given_up(remedy):
    def change(number):
        item = stage.application.items["orders"]["stray"] = STRAY | {"n": {"N": str(number)}}
        stage.new.tables["orders"].put(item)

    with Stage(quirks=FRIENDLY) as stage:
        assert stage.switch().code == 0
        change(1)
        stage.old.tables["orders"].put(STRAY)
        with WayBack(stage) as back:
            assert '{"pk":{"S":"stray"}}' in back.await_failure()
        if remedy == "repair":
            sides = stage.new.endpoint(), stage.old.endpoint()
            assert Comparison(*sides, NAMES, Options(lag_s=0, repairs=True)).of_tables().repaired
        else:
            with WayBack(stage, ignore_late_writes=True) as back:
                back.await_all()
        change(2)
        with WayBack(stage) as back:
            back.follow_writes()
            stage.old.tables["orders"].put(STRAY)
            assert '{"pk":{"S":"stray"}}' in back.await_failure()


def test_expiry_and_a_repair_are_no_stray_writes():
    with Stage(quirks=FRIENDLY) as stage:
        old, new = stage.old.tables["orders"], stage.new.tables["orders"]
        assert stage.switch().code == 0
        with WayBack(stage) as back:
            new.put(STRAY | {"until": {"N": str(int(stage.clock.now_s()) - 60)}})
            stage.wait_until(old.expire, "the item expires at the old side")
            new.expire()
            back.follow_writes()
        stage.clock.advance(LATE_S)
        new.put(STRAY)
        stage.application.items["orders"]["stray"] = STRAY
        sides = stage.new.endpoint(), stage.old.endpoint()
        assert Comparison(*sides, NAMES, Options(lag_s=0, repairs=True)).of_tables().repaired == 1
        with WayBack(stage) as back:
            back.follow_writes()


@pytest.mark.parametrize("cause", ["dynamodb:GetRecords", "switched off", "version 2"])
def test_a_stream_that_cannot_be_watched_ends_the_follower(cause):
    with Stage(quirks=FRIENDLY) as stage:
        assert stage.switch().code == 0
        if cause == "switched off":
            stage.old.tables["orders"].disable_stream()
        elif cause == "version 2":
            StateTable(stage.old.endpoint()).write_text("orders:watch", '{"version": 2}')
        else:
            stage.old.refuse("GetRecords")
        with WayBack(stage) as back:
            assert cause in back.await_failure()
        assert back.failure.endswith("give --ignore-late-writes")


def test_stored_positions_are_read_and_those_of_another_following_do_not_count():
    with Stage(quirks=FRIENDLY) as stage:
        assert stage.switch().code == 0
        row, old = stage.row(stage.old), stage.old.endpoint()
        for way_back, counts in ((row.state.replay_from, True), (1.5, False)):
            text = (
                f'{{"way_back":{way_back!r},"stream_arn":"arn","shards":{{"a":{{"after":"7"}}}},'
                '"replay_from":1.0,"reported_until":2.0,"version":1}'
            )
            StateTable(old).write_text("orders:watch", text)
            assert (
                StrayWrites(stage.new.endpoint(), old, NAMES, WAY_BACK).begin(row, None) is counts
            )


def test_the_clients_writes_after_a_switch_back_are_none():
    with Stage(quirks=FRIENDLY) as stage:
        assert stage.switch().code == 0
        stage.clock.advance(LATE_S)
        with WayBack(stage) as back:
            back.follow_writes()
            assert (run := stage.switch(is_back=True)).code == 0, run.text
        assert not back.failure


@pytest.mark.parametrize("write", ["put", "delete", "expire"])
def test_the_switch_names_a_late_write_or_deletion_and_no_expiry(write):
    with Stage(quirks=FRIENDLY) as stage:
        old = stage.old.tables["orders"]
        old.put(STRAY | {"until": {"N": str(int(stage.clock.now_s()) - 60)}})
        late = old.expire if write == "expire" else partial(getattr(old, write), STRAY)
        stage.application.after = lambda event: event == "move" and late()
        run = stage.switch()
        is_named = '  {"pk": {"S": "stray"}}' in run.lines
        assert (run.code, is_named) == ((0, False) if write == "expire" else (3, True)), run.text


@contextmanager
def watching(stage, around=None):
    """Switch, and run the watch of the way back without a follower, so that the test asks for admission."""
    assert stage.switch().code == 0
    stop = threading.Event()
    watch = StrayWrites(stage.new.endpoint(stop), stage.old.endpoint(stop, around), NAMES, WAY_BACK)
    assert watch.begin(stage.row(stage.old), SimpleNamespace(guard=lambda *_: None))
    with ThreadPoolExecutor(1) as pool:
        pool.submit(watch.run, stop)
        try:
            stage.clock.sleep(5)
            assert is_admitted(watch)
            yield watch
        finally:
            stop.set()


def put_request(item):
    return msgspec.Raw(msgspec.json.encode({"PutRequest": {"Item": item}}))


def is_admitted(watch):
    with suppress(Stopped), watch.admitting([put_request({"pk": {"S": "own"}})]):
        return True
    return False


def test_no_write_is_admitted_after_a_stray_one_however_fresh_the_last_look():
    with Stage(quirks=FRIENDLY) as stage, watching(stage) as watch:
        stage.old.tables["orders"].put(STRAY)
        assert not is_admitted(watch)


def test_an_attempt_long_after_its_admission_needs_a_new_look():
    with Stage(quirks=FRIENDLY) as stage, watching(stage) as watch:
        stage.old.tables["orders"].put(STRAY)
        stage.clock.advance(2 * WAY_BACK.intervals.settle_s)
        with pytest.raises(Stopped):
            watch.guard()


def test_a_look_that_is_under_way_admits_no_write_that_comes_after_it():
    def answer_late(deliver):
        answer = deliver()
        stage.old.tables["orders"].put(STRAY)
        admissions.append(pool.submit(is_admitted, watch))
        stage.clock.sleep(0.1)
        return answer

    admissions = []
    around = once(lambda call: admissions and call.operation == "GetRecords", answer_late)
    with (
        Stage(quirks=FRIENDLY) as stage,
        ThreadPoolExecutor(2) as pool,
        watching(stage, around) as watch,
    ):
        admissions.append(pool.submit(is_admitted, watch))
        assert [each.result() for each in admissions] == [True, False]


def test_after_a_break_no_write_is_admitted_before_a_shard_that_is_listed_late_is_read():
    with Stage(quirks=FRIENDLY) as stage, watching(stage) as watch:
        old, intervals = stage.old.tables["orders"], WAY_BACK.intervals
        stage.clock.advance(intervals.list_s + intervals.ready_lag_s)
        old.stream.split()
        old.put(STRAY)
        old.stream.shard_of(STRAY).listed_at += 0.9 * intervals.siblings_s
        assert not is_admitted(watch)


def test_a_write_is_stored_before_it_is_sent_and_each_of_its_attempts_is_its_own():
    with Stage(quirks=FRIENDLY) as stage, watching(stage) as watch:
        old, request = stage.old.tables["orders"], put_request(STRAY)
        with watch.admitting([request]):
            position = read_position(stage.old.endpoint(), "orders", stage.row(stage.old))
            assert mark_of_request(request) in split(position.sent)
            assert position.is_writing
            old.put(STRAY)
            watch.note_doubt([request])
            old.write(old.key_of(STRAY), None, is_expiry=True)
            old.put(STRAY)
        assert is_admitted(watch)
