"""A switch after a follower has met a refused item, or a refused connection."""

import pytest

from cli.client.replicator_state import StateTable
from cli.client.transport import NotSent
from tests.integration.moving.switching.stage import Stage, once
from tests.support.awkward_source import FRIENDLY

ODD = {"pk": {"S": "a\0b"}}


def is_odd(item):
    return "\0" in item["pk"]["S"]


def test_the_way_back_is_refused_while_a_key_is_skipped_and_open_once_its_item_is_gone():
    with Stage() as stage:
        assert stage.switch().code == 0
        stage.old.tables["orders"].refuses = is_odd
        stage.follow(stage.new, stage.old, skip_refused=True)
        stage.new.tables["orders"].put(ODD)
        stage.application.write()
        stage.application.events.clear()
        run = stage.switch(is_back=True, compares_sample=True)
        assert (run.code, stage.application.events) == (1, [])
        assert 'Their keys are {"pk":{"S":"a\\u0000b"}}' in run.text
        stage.new.tables["orders"].delete(ODD)
        assert stage.switch(is_back=True).code == 0, stage.run.text
        assert stage.has_all(stage.old)


def test_a_key_that_is_skipped_in_the_pause_refuses_the_switch(monkeypatch):
    monkeypatch.setattr("cli.copying.following.replicator.LAST_KEYS_BYTES_MAX", 0)
    with Stage() as stage:
        stage.stop_following()
        stage.new.tables["orders"].refuses = is_odd
        stage.follow(stage.old, stage.new, skip_refused=True)
        stage.application.after = lambda _event: stage.old.tables["orders"].put(ODD)
        run = stage.switch()
        assert (run.code, stage.application.events) == (1, ["stop", "resume"])
        assert "has skipped items" in run.text


@pytest.mark.parametrize("is_sent", [False, True])
def test_only_a_write_that_was_sent_delays_the_way_back(monkeypatch, is_sent):
    def fail(_deliver):
        raise ConnectionResetError if is_sent else NotSent(ConnectionRefusedError())

    with Stage(quirks=FRIENDLY) as stage:
        assert stage.switch().code == 0
        around, endpoint = (
            once(lambda it: it.operation == "BatchWriteItem", fail),
            stage.old.endpoint,
        )
        with monkeypatch.context() as patch:
            patch.setattr(stage.old, "endpoint", lambda stop=None: endpoint(stop, around))
            stage.follow_back()
        assert around.has_happened
        run = stage.switch(is_back=True, ignores_unanswered=is_sent)
        assert (run.code, "had no answer" in run.text) == (0, is_sent)


def test_falling_back_names_a_skipped_key_among_the_losses():
    with Stage(quirks=FRIENDLY) as stage:
        assert stage.switch().code == 0
        stage.old.tables["orders"].refuses = is_odd
        stage.new.tables["orders"].put(ODD)
        stage.follow(stage.new, stage.old, skip_refused=True)
        states = StateTable(stage.old.endpoint())
        token = states.ask_to_drain("orders")
        stage.wait_until(lambda: states.read("orders").state.drained == token, "a drain")
        stage.stop_following()
        stage.application.write = lambda: None
        stage.new.go_away()
        run = stage.fall_back()
        assert (run.code, 'skipped keys: {"pk":{"S":"a\\u0000b"}}' in run.text) == (0, True)
        stage.new.go_away(0)
        run = stage.switch(is_back=True)
        assert (run.code, '  {"pk":{"S":"a\\u0000b"}}' in run.lines) == (3, True), run.text
