"""The written side is down, and the clients go back, with `--abandon-changes` or by hand."""

import json
import threading
from contextlib import ExitStack
from random import Random

import pytest

from cli.base.failures import CommandFailed
from cli.client.replicator_state import StateTable
from cli.copying.following.running import forget
from cli.copying.following.unanswered import ARRIVAL_S_MAX
from cli.copying.switching.journal import HOLD
from datamodel.errors import ValidationError
from tests.integration.moving.switching.stage import (
    REPLICATOR,
    Killed,
    Stage,
    asking,
    noting,
    once,
    until_accepted,
)
from tests.integration.moving.switching.test_crashes import fail_after
from tests.integration.moving.switching.way_back import WayBack, writes_items
from tests.support.awkward_source import FRIENDLY

TABLES = "orders", "users"
KEY = {"pk": {"S": "cart"}}
OLDER, NEWER = (KEY | {"v": {"S": each}} for each in ("older", "newer"))


def cart(side, name="orders"):
    return next((each for each in side.tables[name].items() if each["pk"] == KEY["pk"]), None)


def go_down(stage, names=("orders",)):
    """The new side takes a last write, which no follower reads."""
    stage.new.go_away()
    for name in names:
        stage.new.tables[name].put(OLDER)


def lost_keys(run):
    return [json.loads(line)["pk"]["S"] for line in run.lines if line.startswith("  {")]


@pytest.mark.parametrize("follower", ["running", "paused", "killed", "stopped", "never started"])
def test_the_follower_is_fenced_and_the_lost_write_is_named_later(follower):
    with Stage(TABLES, quirks=FRIENDLY) as stage, ExitStack() as stack:
        assert stage.switch().code == 0
        if follower != "never started":
            # Without the watch, so that only the fence protects the clients' writes.
            is_watched = follower == "killed"
            back = stack.enter_context(WayBack(stage, ignore_late_writes=not is_watched))
            stage.application.write()
            back.await_all()
            stage.clock.sleep(5)
            back.is_killed = follower == "killed"
            if follower == "paused":
                back.is_awake.clear()
            elif follower != "running":
                stack.close()
        go_down(stage, TABLES)
        calls = len(stage.new.calls)
        run = stage.fall_back(ignores_unanswered=follower == "paused")
        assert (run.code, run.lines[-1]) == (0, f"DONE: write only at {stage.old.url}."), run.text
        assert "Waiting until" not in run.text
        assert f"users at {stage.old.url} may lack what was written at" in run.text
        assert (stage.application.side, len(stage.new.calls)) == (stage.old, calls)
        stage.old.tables["orders"].put(NEWER)
        if follower == "running":
            assert "the clients have fallen back to" in back.await_failure()

        stage.new.go_away(0)
        if follower == "paused":
            back.is_awake.set()
            assert "the clients have fallen back" in back.await_failure()
        with WayBack(stage, ignore_late_writes=True) as again:
            assert "the clients have fallen back to" in again.await_failure()
        assert (cart(stage.old), cart(stage.old, "users")) == (NEWER, None)

        events = list(stage.application.events)
        run = stage.switch(is_back=True)
        assert (run.code, lost_keys(run).count("cart")) == (3, 2), run.text
        assert (run := stage.switch()).code == 1
        assert "the clients have fallen back to orders, users" in run.text
        assert run.lines[-1] == f"NOT SWITCHED: write only at {stage.old.url}."
        assert (stage.fall_back().code, stage.application.events) == (0, events)


def test_the_lost_writes_are_repeated_and_the_clients_move_again(capsys):
    with Stage(quirks=FRIENDLY) as stage:
        assert stage.switch().code == 0
        stage.follow_back()
        stage.stop_following()
        stage.application.write = lambda: None
        go_down(stage)
        assert stage.fall_back().code == 0
        stage.new.go_away(0)
        assert lost_keys(stage.switch(is_back=True)) == ["cart"]
        stage.old.tables["orders"].put(OLDER)
        stage.application.items["orders"]["cart"] = OLDER
        assert stage.switch(is_back=True).code == 0
        stage.clock.advance(86_400)
        assert "no longer tells which writes were lost" in stage.switch(is_back=True).text

        with pytest.raises(CommandFailed, match="has been switched to"):
            stage.follow(stage.old, stage.new)
        forget(stage.new.endpoint(), ["orders"], REPLICATOR, None)
        assert "its state is removed" in capsys.readouterr().out
        stage.new.delete_table("orders")
        del stage.application.write
        stage.follow(stage.old, stage.new)
        assert (run := stage.switch()).code == 0, run.text
        stage.follow_back()


@pytest.mark.parametrize("view", ["NEW_IMAGE", "KEYS_ONLY"])
@pytest.mark.parametrize("outage", ["new side", "old side", "pause", "restart", "switch back"])
def test_clients_that_were_moved_by_hand_are_not_overwritten_in_any_table(outage, view):
    with Stage(TABLES, view=view, quirks=FRIENDLY) as stage, ExitStack() as stack:
        assert stage.switch().code == 0
        back = stack.enter_context(WayBack(stage))
        back.follow_writes()
        if outage == "pause":
            back.is_awake.clear()
            stage.clock.sleep(2)
        elif outage.endswith("side"):
            getattr(stage, outage[:3]).go_away()
        else:
            stack.close()
        for name in TABLES:
            stage.new.tables[name].put(OLDER)
        stage.old.tables["orders"].put(NEWER)
        stage.clock.sleep(3)
        for side in stage.sides:
            side.go_away(0)
        back.is_awake.set()
        if outage == "switch back":
            run = stage.switch(is_back=True, names=["orders"])
            assert (run.code, '{"pk":{"S":"cart"}}' in run.text) == (1, True), run.text
        elif outage != "restart":
            assert '{"pk":{"S":"cart"}}' in back.await_failure()
        for _ in range(2):
            with WayBack(stage) as back:
                assert "quorate switch --abandon-changes" in back.await_failure()
        assert (cart(stage.old), cart(stage.old, "users")) == (NEWER, None)
        assert stage.fall_back(ignores_unanswered=True).code == 0


@pytest.mark.parametrize("has_arrived", [False, True])
def test_the_write_of_a_killed_follower_is_waited_out_unless_it_has_arrived(has_arrived):
    with Stage(quirks=FRIENDLY) as stage:
        stage.application.write = lambda: None
        assert stage.switch().code == 0
        held = []

        def hold(deliver):
            back.is_killed = True
            held.append(deliver)
            raise Killed

        with WayBack(stage, once(writes_items, hold)) as back:
            stage.new.tables["orders"].put(OLDER)
            stage.wait_until(lambda: held, "the write is on its way")
        stage.new.go_away()
        if has_arrived:
            held[0]()
            run = stage.fall_back()
        else:
            with ExitStack() as stack:
                runs = []
                thread = threading.Thread(target=lambda: runs.append(stage.fall_back()))
                thread.start()
                stack.callback(thread.join)
                stack.callback(stage.clock.advance, ARRIVAL_S_MAX)
                stage.wait_until(lambda: "Waiting until" in stage.run.text, "it waits")
                stage.clock.advance(ARRIVAL_S_MAX / 2)
                stage.clock.sleep(3)
                assert stage.application.side is None
            (run,) = runs
        assert (run.code, "Waiting until" in run.text) == (0, not has_arrived), run.text


def test_a_follower_that_does_not_heed_the_mark_is_waited_out_after_its_last_renewal():
    with Stage(quirks=FRIENDLY) as stage:
        assert stage.switch().code == 0
        states, row, renewals = StateTable(stage.old.endpoint()), stage.row(stage.old), []
        assert states.take("orders", row, "deaf", 20, 0.0, row.state, is_resumed=True)

        def renew(call, deliver):
            now = stage.clock.now_s()
            if call.operation == "GetItem" and states.store(
                "orders", "deaf", stage.row(stage.old).beat + 1, now, row.state
            ):
                renewals.append(now)
            return deliver()

        assert stage.fall_back(around=renew).code == 0
        assert stage.clock.now_s() >= renewals[-1] + 20 > renewals[0] + 20


def test_silence_is_no_consent_and_wrong_sides_are_refused():
    with Stage(quirks=FRIENDLY) as stage:

        def assert_refused(cause, **arguments):
            rows, events = stage.row(stage.old), list(stage.application.events)
            run = stage.fall_back(**arguments)
            assert (run.code, cause in run.text) == (4, True), run.text
            assert (stage.row(stage.old), stage.application.events) == (rows, events)

        assert_refused("nothing is followed back into orders")
        assert_refused("no switch has moved the clients away", is_back=False)
        assert stage.switch().code == 0
        assert_refused(f"follows orders at {stage.new.url}", place="http://other.invalid")
        assert_refused("nothing is followed back into users", names=TABLES)
        stage.new.go_away()
        run = stage.switch(is_back=True)
        assert (run.code, "--abandon-changes goes back" in run.text) == (4, True), run.text
        assert not stage.row(stage.old).is_abandoned
        stage.new.go_away(0)
        stage.follow_back()
        assert stage.switch(is_back=True).code == 0
        run = stage.fall_back()
        assert (run.code, "has been switched to already" in run.text) == (3, True)


@pytest.mark.parametrize("step", ["the writers are stopped", "the commit", "one table is done"])
def test_a_switch_that_the_outage_has_interrupted_does_not_take_the_clients_away_again(step):
    with Stage(TABLES, quirks=FRIENDLY) as stage:
        fail_after(stage, step, Killed)
        assert stage.row(stage.old).note == HOLD
        stage.new.go_away()
        assert (run := stage.fall_back()).code == 0, run.text
        stage.new.go_away(0)
        run = stage.switch(ignores_unanswered=True)
        if step == "the writers are stopped":  # the follower has not ended, and so misses nothing
            assert (run.code, stage.has_all(stage.new)) == (0, True), run.text
        else:
            assert (run.code, stage.application.side) == (1, stage.old), run.text


def test_a_switch_that_waits_for_its_commit_through_the_outage_moves_no_client():
    with Stage(quirks=FRIENDLY) as stage:

        def fall_back_meanwhile(deliver):
            say = stage.application.say
            assert stage.fall_back().code == 0
            stage.application.say = say
            return deliver()

        run = stage.switch(around=once(noting("switched"), fall_back_meanwhile))
        assert (run.code, stage.application.side) == (1, stage.old), run.text


@pytest.mark.parametrize("step", [noting("begun"), noting("begun", "users"), noting("done")])
def test_after_kill_only_the_same_command_finishes(step):
    def kill(deliver):
        until_accepted(deliver)
        raise Killed

    with Stage(TABLES, quirks=FRIENDLY) as stage:
        assert stage.switch().code == 0
        # A switch back is under way when the side goes down.
        assert stage.switch(is_back=True, around=once(asking("end_asked"), kill)).code is None
        assert stage.fall_back(around=once(step, kill)).code is None
        for is_back in (True, False):
            assert stage.switch(is_back=is_back).code == 4
        assert (stage.fall_back().code, stage.application.side) == (0, stage.old)
        assert stage.switch(is_back=True).code == 0


@pytest.mark.parametrize("seed", range(12))
def test_whatever_comes_before_no_write_is_taken_for_stray_overwritten_or_lost_unnamed(seed):
    random = Random(seed)
    view = ("NEW_IMAGE", "KEYS_ONLY")[seed % 2]
    with Stage(TABLES, seed, view) as stage, ExitStack() as stack:
        application = stage.application
        assert stage.switch().code == 0
        back = stack.enter_context(WayBack(stage))
        back.follow_writes()
        for _ in range(12):
            application.write(random.randrange(20))
            event, side = random.randrange(5), random.choice(stage.sides)
            if event == 0:
                side.go_away(random.uniform(0, 8))
            elif event == 1:
                side.tables[random.choice(TABLES)].stream.split()
            elif event == 2:
                back.is_killed = random.random() < 0.5
                stack.close()
                assert "written after the switch" not in back.failure
                for each in stage.sides:
                    each.go_away(0)
                back = stack.enter_context(WayBack(stage))
            stage.clock.sleep(random.uniform(0, 3))
        stage.old.go_away(0)
        stage.new.go_away()
        application.write()
        application.write = lambda: None
        assert "written after the switch" not in back.failure

        def items_at(side):
            return {(n, each["pk"]["S"]): each for n in TABLES for each in side.tables[n].items()}

        is_by_hand = seed % 3 == 0
        if is_by_hand:
            back.is_killed = True
            stack.close()
        else:
            assert (run := stage.fall_back(ignores_unanswered=True)).code == 0, run.text
        before, at_new = items_at(stage.old), items_at(stage.new)
        lost = {key for key in before | at_new if before.get(key) != at_new.get(key)}
        assert lost
        for name, key in random.sample(sorted(lost), 3):
            stage.old.tables[name].put(NEWER | {"pk": {"S": key}})
        expected = items_at(stage.old)
        stage.new.go_away(0)
        if not is_by_hand:
            back.await_failure()
        with WayBack(stage) as back:
            assert back.await_failure()
        assert stage.fall_back(ignores_unanswered=True).code == 0
        assert items_at(stage.old) == expected
        assert sorted(lost_keys(stage.switch(is_back=True))) == sorted(key for _, key in lost)


def test_an_item_that_the_follower_has_skipped_is_among_the_lost():
    with Stage(quirks=FRIENDLY) as stage:
        stage.application.write = lambda: None
        assert stage.switch().code == 0
        stage.old.refuse("BatchWriteItem", ValidationError("This side takes no such item"))
        stage.new.tables["orders"].put(OLDER)
        stage.follow(stage.new, stage.old, skip_refused=True)
        stage.wait_until(lambda: stage.row(stage.old).state.skipped_keys, "skipped")
        stage.stop_following()
        assert stage.fall_back().code == 0
        assert lost_keys(stage.switch(is_back=True)) == ["cart"]
