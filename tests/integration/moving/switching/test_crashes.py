"""A switch of two tables is killed or interrupted at each step. Running it again finishes it, without a loss."""

import threading

import pytest

from cli.copying.switching.journal import HOLD
from tests.integration.moving.switching.stage import (
    Killed,
    Stage,
    asking,
    noting,
    once,
    until_accepted,
)


def calling(operation, member=None):
    return lambda call: call.operation == operation and member in (None, *call.request)


def is_comparing(call):
    """The check of the permission, before the pause, asks for one key only."""
    return call.operation == "BatchGetItem" and any(
        len(each["Keys"]) > 1 for each in call.request["RequestItems"].values()
    )


BEFORE_THE_COMMIT = {
    "the state table is made": calling("CreateTable"),
    "a drain is asked for": asking("drain_asked", "users"),
    "the first table is claimed": noting("begun"),
    "the stream is on": calling("UpdateTable", "StreamSpecification"),
    "the way back is held": noting(HOLD),
    "the writers are stopped": "stop",
    "keys are compared": is_comparing,
    "one follower is asked to end": asking("end_asked"),
    "both followers are asked to end": asking("end_asked", "users"),
}
AFTER_THE_COMMIT = {
    "the commit": noting("switched"),
    "the clients are moved": "move",
    "the move is noted for one table": noting("moved"),
    "time to live is on for one table": lambda call: call.request.get(
        "TimeToLiveSpecification", {}
    ).get("Enabled"),
    "one table is done": noting("done"),
    "one way back is free": noting(""),
}
STEPS = BEFORE_THE_COMMIT | AFTER_THE_COMMIT


def fail_after(stage, step, failure):
    """Run the switch, and raise `failure` in its thread when the step has had its effect."""
    has_failed = threading.Event()

    def fail():
        has_failed.set()
        raise failure

    def deliver_and_fail(deliver):
        until_accepted(deliver)
        fail()

    def is_step(call):
        return callable(STEPS[step]) and STEPS[step](call)

    at_step = once(is_step, deliver_and_fail)

    def around(call, deliver):
        if has_failed.is_set() and failure is Killed:
            raise Killed
        return at_step(call, deliver)

    stage.application.after = lambda event: event == STEPS[step] and fail()
    run = stage.switch(around=around)
    stage.application.after = lambda _event: None
    assert has_failed.is_set(), run.text
    return run


def finish(stage):
    stage.application.write()
    run = stage.switch()
    assert run.code == 0, run.text
    assert run.lines[-1] == f"DONE: write only at {stage.new.url}."
    for table in (stage.new.tables[name] for name in stage.names):
        assert (table.time_to_live, table.is_protected) == ("until", True)
    stage.follow_back()


@pytest.mark.parametrize("step", STEPS)
def test_after_kill_the_same_command_finishes(step):
    with Stage(("orders", "users")) as stage:
        assert fail_after(stage, step, Killed).code is None
        stage.application.events.clear()
        finish(stage)
        # Once the clients may be at the new side, nothing may stop them or send them back.
        assert ("stop" in stage.application.events) == (step in BEFORE_THE_COMMIT)
        assert "resume" not in stage.application.events


@pytest.mark.parametrize("step", STEPS)
def test_after_ctrl_c_it_names_the_written_side_and_the_same_command_finishes(step):
    with Stage(("orders", "users")) as stage:
        run = fail_after(stage, step, KeyboardInterrupt)
        if step in BEFORE_THE_COMMIT:
            assert run.code == 1, run.text
            assert f"NOT SWITCHED: write only at {stage.old.url}." in run.lines
            assert stage.application.side is stage.old
            for row in (stage.row(stage.new, name) for name in stage.names):
                assert (row.note, row.is_end_asked, row.state.progress.phase) == (
                    "",
                    False,
                    "following",
                )
            assert ("Start quorate copy --follow again" in run.text) == ("to end" in step)
        else:
            assert run.code == 3, run.text
            assert f"write only at {stage.new.url}." in run.lines[-1]
            assert stage.application.side is not stage.old
        finish(stage)


def test_a_bug_is_shown_and_the_writers_go_on():
    with Stage(("orders", "users")) as stage:
        run = fail_after(stage, "keys are compared", KeyError)
        assert (run.code, stage.application.events) == (1, ["stop", "resume"])
        assert "KeyError" in run.lines


def test_writers_that_go_on_at_the_old_side_after_the_followers_end_lose_nothing():
    with Stage(("orders", "users")) as stage:
        fail_after(stage, "both followers are asked to end", Killed)
        stage.application.resume()
        finish(stage)


def test_a_part_of_the_tables_of_an_unfinished_switch_is_refused():
    with Stage(("orders", "users")) as stage:
        fail_after(stage, "the commit", Killed)
        run = stage.switch(names=["users"])
        assert run.code == 4
        assert "a switch of orders, users is unfinished" in run.text
        assert "write only" not in run.text


def test_a_commit_that_is_delayed_past_the_giving_up_has_no_effect():
    delayed = []

    def delay(deliver):
        delayed.append(deliver)
        raise KeyboardInterrupt

    with Stage() as stage:
        assert stage.switch(around=once(noting("switched"), delay)).code == 1
        assert b"ConditionalCheckFailed" in until_accepted(delayed[0])[1]
        stage.follow(stage.old, stage.new)
        stage.application.write()
        stage.await_all(stage.new)


@pytest.mark.parametrize("has_arrived", [False, True])
def test_after_a_commit_without_an_answer_no_side_is_named(has_arrived):
    with Stage() as stage:

        def lose(deliver):
            if has_arrived:
                until_accepted(deliver)
            stage.new.go_away()
            raise KeyboardInterrupt

        run = stage.switch(around=once(noting("switched"), lose))
        assert run.code == 4
        assert run.lines[-1].startswith("NOT KNOWN")
        assert stage.application.events == ["stop"]
        stage.new.go_away(0)
        finish(stage)


def test_of_two_runs_only_the_later_one_decides():
    with Stage() as stage:
        runs = []

        def overtake(deliver):
            say = stage.application.say
            runs.append(stage.switch())
            stage.application.say = say
            return deliver()

        first = stage.switch(around=once(noting("switched"), overtake))
        assert (first.code, runs[0].code) == (3, 0), first.text
        assert "another run of quorate switch" in first.text
        assert stage.application.events == ["stop", "stop", "move"]
        stage.follow_back()
