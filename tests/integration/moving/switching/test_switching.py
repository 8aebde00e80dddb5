"""What a switch carries over, what it notices, and what it refuses."""

import pytest
from msgspec.structs import replace

from cli.base.failures import CommandFailed
from cli.client.replicator_state import StateTable, SuspectKeys
from cli.copying.comparing.comparison import Comparison
from cli.copying.following.unanswered import ARRIVAL_S_MAX
from datamodel.errors import InternalServerError, ValidationError
from tests.integration.moving.switching.stage import Stage, asking, once
from tests.support.awkward_source import FRIENDLY

STRAY = {"pk": {"S": "stray"}}


def written_keys(side, since):
    """The keys of the application's items that requests have put or deleted at a side."""
    return [
        key
        for call in side.calls[since:]
        if call.operation == "BatchWriteItem"
        for each in call.request["RequestItems"]["orders"]
        for wish in each.values()
        if (key := wish.get("Item", wish.get("Key"))["pk"]["S"]).startswith("k")
    ]


def assert_not_switched(stage, run, cause):
    assert run.code == 1, run.text
    assert cause in run.text
    assert f"NOT SWITCHED: write only at {stage.old.url}." in run.lines
    assert stage.application.side is stage.old
    assert not stage.row(stage.new).note
    assert stage.new.tables["orders"].time_to_live is None


def test_there_and_back_again():
    with Stage() as stage:
        there = stage.new.tables["orders"]
        assert (there.time_to_live, there.is_protected, there.stream) == (None, False, None)
        stage.old.tables["orders"].stream.split()
        assert (run := stage.switch()).code == 0, run.text
        assert (there.time_to_live, there.is_protected) == ("until", True)
        assert there.stream.view == "NEW_AND_OLD_IMAGES"
        stage.follow_back()
        there.stream.split()
        assert (run := stage.switch(is_back=True)).code == 0, run.text
        assert stage.application.side is stage.old
        assert stage.has_all(stage.old)
        stage.follow(stage.old, stage.new)
        stage.application.write()
        stage.await_all(stage.new)
        assert stage.application.events == ["stop", "move"] * 2


def test_the_way_back_repeats_nothing_that_was_copied():
    with Stage() as stage:

        def is_skipping_in_the_pause(call):
            is_new = stage.new.account in call.request.get("ShardIterator", "")
            return is_new and stage.application.side is None

        def linger(deliver):
            stage.clock.sleep(15)
            return deliver()

        stage.application.after = lambda event: setattr(stage.application, "write", lambda: None)
        assert stage.switch(around=once(is_skipping_in_the_pause, linger)).code == 0
        since = len(stage.old.calls)
        stage.follow(stage.new, stage.old)
        assert stage.switch(is_back=True).code == 0
        assert written_keys(stage.old, since) == []


def test_no_follower_need_run_before_a_switch_or_between_two():
    with Stage(view="KEYS_ONLY") as stage:
        stage.stop_following()
        for side, is_back in ((stage.new, False), (stage.old, True), (stage.new, False)):
            stage.application.write()
            assert (run := stage.switch(is_back=is_back)).code == 0, run.text
            assert stage.has_all(side)


def test_expiry_at_the_old_side_is_no_writer_and_no_difference():
    with Stage() as stage:
        table, past = stage.old.tables["orders"], {"N": str(int(stage.clock.now_s()) - 60)}
        for number in range(300):
            table.put({"pk": {"S": f"e{number}"}, "until": past})

        def expire(call, deliver):
            # Every drain finds a new expiry, and the comparison finds many on their way.
            if asking("drain_asked")(call):
                table.expire(1)
            elif call.operation == "BatchGetItem" and stage.application.side is None:
                table.expire(150)
            return deliver()

        assert (run := stage.switch(around=expire)).code == 0, run.text
        assert "STILL BEING WRITTEN" not in run.text
        stage.new.tables["orders"].expire()
        stage.follow_back()


def test_a_writer_that_goes_on_is_noticed_and_the_follower_goes_on_too():
    with Stage() as stage:
        table = stage.old.tables["orders"]

        def write(call, deliver):
            table.put(STRAY | {"n": {"N": str(len(stage.old.calls) + len(stage.new.calls))}})
            return deliver()

        # A write precedes each request of the switch, so every drain finds a new one.
        run = stage.switch(around=write, timeout_s=20)
        assert_not_switched(stage, run, "has not become quiet in 20 s")
        table.delete(STRAY)
        stage.await_all(stage.new)


def test_a_write_that_arrives_while_the_follower_ends_is_noticed():
    with Stage() as stage:

        def write_first(deliver):
            stage.application.items["orders"]["stray"] = STRAY
            stage.old.tables["orders"].put(STRAY)
            stage.await_all(stage.new)
            return deliver()

        run = stage.switch(around=once(asking("end_asked"), write_first))
        assert_not_switched(stage, run, "a write arrived after it had been quiet")
        stage.follow(stage.old, stage.new)
        stage.application.write()
        stage.await_all(stage.new)


def test_a_write_to_the_old_side_after_the_switch_is_named():
    with Stage() as stage:
        key = {"pk": {"S": "late"}}
        stage.application.after = lambda event: (
            event == "move" and stage.old.tables["orders"].put(key)
        )
        run = stage.switch()
        assert run.code == 3
        assert "after the switch, and the new side lacks" in run.text
        assert '  {"pk": {"S": "late"}}' in run.lines
        assert f"write only at {stage.new.url}" in run.lines[-1]
        stage.old.tables["orders"].delete(key)
        assert stage.switch().code == 0
        stage.follow_back()


def test_an_old_stream_that_cannot_be_watched_is_reported_and_does_not_bar_the_way_back():
    with Stage() as stage:
        refusals = []
        stage.application.after = lambda event: (
            event == "move" and refusals.append(stage.old.refuse("GetRecords"))
        )
        run = stage.switch()
        assert (run.code, "may have gone unnoticed" in run.text) == (3, True)
        assert stage.switch().code == 0
        stage.follow_back(ignore_late_writes=True)


@pytest.mark.parametrize("is_before", [False, True])
def test_a_strangers_write_to_the_new_side_is_found(is_before):
    with Stage() as stage:
        there = stage.new.tables["orders"]
        if is_before:  # no stream has it, so only a comparison of everything can find it
            there.put(STRAY)
        else:
            stage.application.after = lambda event: there.put(STRAY)
        run = stage.switch(compares_all=is_before, compares_sample=True)
        assert_not_switched(stage, run, '{"pk":{"S":"stray"}} is only at the target')


def test_a_last_change_that_the_follower_has_got_wrong_is_found():
    with Stage() as stage:

        def is_comparing(call):
            return call.operation == "BatchGetItem" and stage.application.side is None

        def damage(deliver):
            for item in stage.application.items["orders"].values():
                stage.new.tables["orders"].put(item | {"n": {"N": "0"}})
            return deliver()

        run = stage.switch(around=once(is_comparing, damage), is_one_way=True)
        assert_not_switched(stage, run, 'differs in "n"')


def test_a_setting_that_is_refused_after_the_commit_is_reported():
    with Stage() as stage:
        refusal = ValidationError("A cause that lasts")
        refusals = []
        stage.application.after = lambda event: (
            event == "move" and refusals.append(stage.new.refuse("UpdateTimeToLive", refusal))
        )
        run = stage.switch()
        assert run.code == 3
        assert "would lack what orders has: time to live by until" in run.text
        assert stage.new.tables["orders"].is_protected
        assert stage.switch().code == 3
        refusals[0].times = 0
        assert (stage.switch().code, stage.new.tables["orders"].time_to_live) == (0, "until")
        stage.follow_back()


@pytest.mark.parametrize(
    ("side", "operation"),
    [
        ("old", "BatchWriteItem"),
        ("old", "CreateTable"),
        ("old", "BatchGetItem"),
        ("new", "BatchGetItem"),
        ("new", "DescribeStream"),
        ("new", "UpdateTimeToLive"),
        ("new", "UpdateTable"),
    ],
)
def test_a_missing_permission_is_found_while_the_writers_still_run(side, operation):
    with Stage(quirks=FRIENDLY) as stage:
        getattr(stage, side).refuse(operation)
        assert_not_switched(stage, stage.switch(), f"dynamodb:{operation}")
        assert stage.application.events == []


def test_what_an_emulator_cannot_describe_does_not_hold_the_switch_up():
    def fail(call, deliver):
        if call.operation != "DescribeKinesisStreamingDestination":
            return deliver()
        failures.append(call)
        return 500, b"Internal Server Error"

    failures = []
    with Stage(quirks=FRIENDLY) as stage:
        assert (stage.switch(around=fail).code, 0 < len(failures) < 10) == (0, True)


def test_another_time_to_live_at_the_new_side_is_refused():
    with Stage(quirks=FRIENDLY) as stage:
        stage.new.tables["orders"].time_to_live = "other"
        run = stage.switch()
        assert (run.code, stage.application.events) == (1, [])
        assert "the target's time to live deletes by other" in run.text


def test_one_way_writes_nothing_to_the_old_side_and_adds_no_stream():
    with Stage(view=None) as stage:
        since = len(stage.old.calls)
        assert (run := stage.switch(is_one_way=True)).code == 0, run.text
        assert not [call for call in stage.old.calls[since:] if call.is_write]
        assert stage.new.tables["orders"].stream is None
        assert stage.has_all(stage.new)


def test_a_command_of_the_wrong_direction_names_no_side_and_changes_nothing():
    def assert_refused(cause, *, is_back):
        events = list(stage.application.events)
        run = stage.switch(is_back=is_back)
        assert (run.code, stage.application.events) == (4, events), run.text
        assert cause in run.text
        assert "write only" not in run.text

    def give_up(event):
        if event == "stop":
            raise CommandFailed("given up")

    with Stage() as stage:
        assert_refused("no follower fills orders", is_back=True)
        stage.application.after = give_up
        assert stage.switch().code == 1
        assert_refused("was begun and not finished", is_back=True)
        with pytest.raises(CommandFailed, match="finish `quorate switch` first"):
            stage.follow(stage.new, stage.old)
        stage.application.after = lambda _event: None
        assert stage.switch().code == 0
        with pytest.raises(CommandFailed, match="has been switched to"):
            stage.follow(stage.old, stage.new)
        assert stage.switch(is_back=True, is_one_way=True).code == 0
        assert_refused("has been switched back since", is_back=False)


def test_a_switch_that_may_not_read_the_old_stream_stops_no_writer():
    def deny(call, deliver):
        return (
            (400, b'{"__type": "AccessDeniedException"}')
            if call.operation == "GetRecords"
            else deliver()
        )

    with Stage(quirks=FRIENDLY) as stage:
        assert_not_switched(stage, stage.switch(around=deny, is_one_way=True), "refuses GetRecords")
        assert stage.application.events == []


def test_one_way_needs_neither_the_new_stream_nor_a_scan_and_says_what_it_has_not_compared():
    with Stage(quirks=FRIENDLY) as stage:
        stage.new.refuse("DescribeStream")
        stage.new.refuse("Scan")
        assert_not_switched(stage, stage.switch(is_one_way=True), "dynamodb:Scan")
        assert (run := stage.switch(is_one_way=True, compares_sample=True)).code == 0, run.text
        assert "NO SAMPLE was compared" in run.text
        assert stage.has_all(stage.new)


def test_a_write_to_the_old_side_after_the_watch_is_found_by_the_switch_back():
    with Stage(quirks=FRIENDLY) as stage:
        assert stage.switch().code == 0
        stage.follow_back(ignore_late_writes=True)
        stage.old.tables["orders"].put(STRAY)
        run = stage.switch(is_back=True)
        assert (run.code, stage.application.events) == (1, ["stop", "move"]), run.text
        assert '{"pk":{"S":"stray"}} is only at the target' in run.text


def test_a_stray_write_outside_the_sample_is_found_before_the_writers_stop(monkeypatch):
    monkeypatch.setattr(Comparison, "of_sample", lambda self, _: self.of_keys([]))
    with Stage(quirks=FRIENDLY) as stage:
        assert stage.switch().code == 0
        stage.follow_back(ignore_late_writes=True)
        stage.old.tables["orders"].put(STRAY)
        stage.clock.advance(600)  # the pause compares the keys of recent writes
        run = stage.switch(is_back=True)
        assert (run.code, stage.application.events) == (1, ["stop", "move"]), run.text
        assert '{"pk":{"S":"stray"}} is only at the target' in run.text
        assert stage.switch(is_back=True, compares_sample=True).code == 0


def test_an_item_that_only_the_new_side_has_refuses_the_switch(monkeypatch):
    monkeypatch.setattr(Comparison, "of_sample", lambda self, _: self.of_keys([]))
    with Stage(quirks=FRIENDLY) as stage:
        stage.new.tables["orders"].put(STRAY)
        run = stage.switch()
        assert (run.code, stage.application.events) == (1, []), run.text
        assert '{"pk":{"S":"stray"}} is only at the target' in run.text
        assert stage.switch(compares_sample=True).code == 0


def test_the_pause_is_foretold_or_refused_and_asks_for_no_time_to_live():
    asked = set()

    def note(call, deliver):
        if stage.application.side is None:
            asked.add(call.operation)
        return deliver()

    with Stage(("orders", "users"), quirks=FRIENDLY) as stage:
        # A drain takes `settle_s` at least.
        assert_not_switched(stage, stage.switch(timeout_s=1), "and --timeout is 1 s")
        assert stage.application.events == []
        assert (run := stage.switch(around=note)).code == 0, run.text
        assert "The writers will wait for about" in run.text
        assert asked & {"BatchGetItem", "DescribeTimeToLive"} == {"BatchGetItem"}


def leave_a_write_unanswered(stage):
    refusal = stage.new.refuse("BatchWriteItem", InternalServerError("Failed"), times=1)
    stage.old.tables["orders"].put(STRAY)
    stage.wait_until(lambda: refusal.hits, "the write has failed")
    stage.old.tables["orders"].delete(STRAY)


def test_the_writers_go_on_until_an_unanswered_write_can_no_longer_arrive():
    with Stage(quirks=FRIENDLY) as stage:
        leave_a_write_unanswered(stage)

        def is_waiting(_call):
            return any("had no answer" in line for line in stage.run.lines)

        def arrive_late(deliver):
            assert stage.application.events == []
            stage.new.tables["orders"].put(STRAY)
            stage.clock.advance(ARRIVAL_S_MAX)
            return deliver()

        run = stage.switch(around=(around := once(is_waiting, arrive_late)))
        assert (run.code, around.has_happened) == (0, True), run.text
        assert "Waiting until none can arrive" in run.text
        assert stage.has_all(stage.new)


@pytest.mark.parametrize("when", ["stopped before", "in the pause", "as the follower ends"])
def test_stopped_writers_go_back_if_a_write_of_the_follower_may_still_arrive(when):
    def hand_over_a_key(deliver):
        StateTable(stage.new.endpoint()).add_suspects("orders", ['{"pk":{"S":"stray"}}'])
        return deliver()

    with Stage(quirks=FRIENDLY) as stage:
        around = None
        if when == "stopped before":
            stage.application.are_stopped = True
            leave_a_write_unanswered(stage)
        elif when == "in the pause":
            stage.application.after = lambda it: it == "stop" and leave_a_write_unanswered(stage)
        else:
            around = once(asking("end_asked"), hand_over_a_key)
        assert_not_switched(stage, stage.switch(around=around), "give --ignore-unanswered")
        assert (run := stage.switch(ignores_unanswered=True)).code == 0, run.text
        assert "warning: writes of the follower had no answer" in run.text


def test_a_sample_does_not_stand_in_for_the_comparison_that_the_follower_asks_for():
    with Stage(quirks=FRIENDLY) as stage:
        stage.stop_following()
        row = stage.row(stage.new)
        state = replace(row.state, suspect_keys=SuspectKeys(needs_comparison=True))
        assert StateTable(stage.new.endpoint()).take("orders", row, "", 1, 0.0, state)
        assert_not_switched(stage, stage.switch(compares_sample=True), "a sample does not show")
        assert stage.switch().code == 0
