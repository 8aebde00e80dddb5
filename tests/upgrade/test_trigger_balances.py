"""What is stored of a trigger's balance, and what 1.0.0rc1 has stored without one. Never write the file anew."""

import json
from dataclasses import replace
from pathlib import Path

from msgspec import msgpack, structs

from admin.triggers.delivery.balance import Unread
from catalog.stored_rows import parse_row
from catalog.triggers.rows import TriggerState
from runtime.triggers.store import Checkpoint, FinalPosition

STORED = json.loads((Path(__file__).parent / "rows" / "trigger_balances.json").read_text())


def opened(name, kind):
    return msgpack.decode(bytes.fromhex(STORED[name]), type=kind)


def test_states_of_both_forms_open():
    before = TriggerState("m", "w", 2, "origin", "problem", "error", 1, 2, 3, 4, 5)
    assert parse_row(STORED["state_before"]) == before
    assert parse_row(STORED["state"]) == replace(before, filtered=6, waiting=7, final_label="label")


def test_positions_of_both_forms_open():
    before = Checkpoint(1, 7, ((7, 9),), (11,), None, 8, 1, 5)
    assert opened("checkpoint_before", Checkpoint) == before
    assert opened("checkpoint", Checkpoint) == structs.replace(
        before, filtered=2, read=12, pending=3, recoveries=1
    )
    assert opened("final_position", FinalPosition) == FinalPosition(20, 4, [(13, 13)], 2)


def test_an_earlier_checkpoint_counts_all_after_its_slowest_lane_as_unread():
    final = opened("final_position", FinalPosition)
    counts = [
        Unread.of(opened(name, Checkpoint)).up_to(final.position, final.hidden)
        for name in ("checkpoint_before", "checkpoint")
    ]
    assert counts == [12, 10]
