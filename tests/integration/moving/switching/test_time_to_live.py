"""A switch to a table whose time to live was switched off less than an hour ago."""

import io
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, nullcontext
from dataclasses import replace
from unittest import mock

import pytest

from cli.copying.switching import journal, running
from cli.copying.switching.time_to_live import PATIENCE_S as TRYING_S
from cli.main import build_parser
from tests.integration.moving.switching.stage import OPTIONS, PATIENCE_S, Stage
from tests.support.awkward_source import FRIENDLY

NEVER_ENDING = replace(FRIENDLY, time_to_live_interval_s=float("inf"))
STORED = '{"step":"done","tables":["orders"],"has_way_back":true,"run":"00","version":1}'
"""A note of 1.0.0rc2."""


@pytest.fixture
def stage():
    with Stage(quirks=NEVER_ENDING) as stage:
        there = stage.new.tables["orders"]
        there.time_to_live = "own"
        there.update_time_to_live({"Enabled": False, "AttributeName": "own"})
        yield stage


def end_the_pause(stage):
    stage.new.quirks = replace(FRIENDLY, time_to_live_interval_s=0)


def attempts(stage):
    return sum(
        call.operation == "UpdateTimeToLive" and call.request["TimeToLiveSpecification"]["Enabled"]
        for call in stage.new.calls
    )


def await_attempts(stage):
    before = attempts(stage)
    stage.wait_until(lambda: attempts(stage) > before + 2, "it keeps trying")


class Command:
    """`quorate switch` between the stage's sides, with the stage's application and intervals."""

    def __init__(self, stage):
        self.stage, self.stop, self.said = stage, threading.Event(), io.StringIO()

    def run(self, *words):
        flags = build_parser().parse_args(["switch", "--from=aws", "--to=aws", "orders", *words])
        sides = [each.endpoint(self.stop) for each in self.stage.sides]

        def clients(say, **_):
            self.stage.application.say = say
            return self.stage.application

        with mock.patch.multiple(
            running,
            open_sides=lambda *_: nullcontext(sides),
            Clients=clients,
            Options=lambda is_one_way, **_: replace(OPTIONS, is_one_way=is_one_way),
        ):
            return running.run_switch(flags, {}, io.StringIO(), self.said, self.said)

    @contextmanager
    def running(self, *words):
        with ThreadPoolExecutor(1) as pool:
            try:
                yield pool.submit(self.run, *words)
            finally:
                self.stop.set()

    def await_text(self, text):
        self.stage.wait_until(lambda: text in self.said.getvalue(), text)


def test_a_dry_run_says_that_it_cannot_see_the_pause(stage):
    command = Command(stage)
    assert command.run("--dry-run") == 0
    assert "No check can prove" in command.said.getvalue()
    assert "for up to an hour" in command.said.getvalue()
    assert not attempts(stage)


def test_it_keeps_trying_while_it_follows_back_and_again_after_a_stop(stage):
    there = stage.new.tables["orders"]
    with (first := Command(stage)).running() as code:
        first.await_text("Following back")
        stage.application.write()
        stage.await_all(stage.old)
        await_attempts(stage)
    assert (code.result(), there.time_to_live) == (130, None)
    assert "Time to live is still off" in first.said.getvalue()
    assert "DONE" not in first.said.getvalue()

    stage.old.tables["orders"].time_to_live = None  # the note has the attribute
    with (second := Command(stage)).running():
        await_attempts(stage)
        end_the_pause(stage)
        second.await_text("DONE")
        assert there.time_to_live == "until"
        stage.application.write()
        stage.await_all(stage.old)

    there.time_to_live = None  # the user's own decision, which no later run undoes
    assert (Command(stage).run("--no-follow"), there.time_to_live) == (0, None)


@pytest.mark.parametrize("flag", ["--no-follow", "--one-way"])
def test_without_following_it_ends_only_when_time_to_live_is_on(stage, flag):
    with Command(stage).running(flag) as code:
        await_attempts(stage)
        end_the_pause(stage)
        assert (code.result(PATIENCE_S), stage.new.tables["orders"].time_to_live) == (0, "until")


def test_it_outlasts_the_hour_and_gives_up_after_that(stage):
    with (command := Command(stage)).running("--one-way") as code:
        await_attempts(stage)
        stage.clock.advance(3000)
        await_attempts(stage)
        stage.clock.advance(TRYING_S - 3000)
        assert code.result(PATIENCE_S) == 3
    assert "for over an hour" in command.said.getvalue()


def test_another_refusal_ends_the_attempts(stage):
    with (command := Command(stage)).running("--one-way") as code:
        await_attempts(stage)
        refusal = stage.new.refuse("UpdateTimeToLive")
        assert (code.result(PATIENCE_S), refusal.hits) == (3, 1)
    assert "time to live is still off" in command.said.getvalue()


def test_a_switch_back_within_the_hour_keeps_the_old_time_to_live(stage):
    assert (run := stage.switch()).code == 0, run.text
    stage.follow_back()
    assert (run := stage.switch(is_back=True)).code == 0, run.text
    assert stage.old.tables["orders"].time_to_live == "until"


def test_a_note_without_awaited_expiries_awaits_none():
    assert journal.awaited_expiry("orders", STORED) == ""
    newer = STORED.replace("}", ',"awaited_expiries":{"orders":"until"}}')
    assert journal.awaited_expiry("orders", newer) == "until"
