"""How far the copy of a conversion is: what its job stores, and when a split's child has its turn."""

from dataclasses import replace

import pytest

from admin.control.conversions.progress import Progress, followed, stored_progress
from catalog.job_kinds import MAKE_STRONG
from proto.wire.copy_messages import CopyReport, round_batch
from proto.wire.places import Child


def report(position, *children, trimmed=0, split_position=0):
    split_off = [Child(group, b"", b"", 2, []) for group in children]
    return CopyReport(0, 1, False, 0, position, trimmed, 0, split_position, split_off, None)


@pytest.mark.parametrize(
    ("args", "progress"),
    [
        ({}, Progress({})),
        (
            {"positions": "3:0 9:70", "scan_from": "00ff", "sweeps": 1},
            Progress({3: 0, 9: 70}, b"\0\xff", True),
        ),
        ({"positions": "3:5", "scan_from": "done", "sweeps": 0}, Progress({3: 5}, None)),
    ],
)
def test_stored_progress_is_read(args, progress):
    job = MAKE_STRONG.new((256,), "things", 256, 0, args)
    assert stored_progress(job) == progress
    assert stored_progress(replace(job, args=progress.args())) == progress


def test_the_stored_form_of_a_round_orders_writers_first():
    assert round_batch(1, 2, 3).upto_key.hex() == "00000000000000010000000000000002"


def test_a_child_has_its_turn_when_its_parent_is_read_up_to_the_split():
    reports = {
        1: report(20, 2),
        2: report(15, 3, trimmed=10, split_position=10),
        3: report(16, trimmed=12, split_position=12),
    }
    assert followed(Progress({1: 9}), reports).positions == {1: 9}
    assert followed(Progress({1: 10}), reports).positions == {1: 10, 2: 10}
    assert followed(Progress({1: 10, 2: 12}), reports).positions == {1: 10, 2: 12, 3: 12}
    assert not Progress({1: 20, 2: 15}, None).has_all(reports)
    assert Progress({1: 20, 2: 15, 3: 16}, None).has_all(reports)
    assert not Progress({1: 20, 2: 15, 3: 16}).has_all(reports)


@pytest.mark.parametrize(
    "reports",
    [
        {1: report(20, trimmed=11)},
        {1: report(9)},
        {2: report(20)},
        {1: report(20), 2: report(0)},
        {1: report(20, 2), 2: report(15, trimmed=11, split_position=10)},
    ],
    ids=["cut", "set back", "replaced", "without a parent", "a child's is cut"],
)
def test_lost_changes_are_noticed(reports):
    assert followed(Progress({1: 10}), reports) is None
