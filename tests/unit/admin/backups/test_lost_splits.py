"""Which reports show that an archive's progress is of a history that the cluster has lost."""

import pytest

from admin.control.backups.progress import has_lost_split
from proto.wire.archive_messages import Archived, ArchiveReport
from runtime.archive.formats import Covered, Progress

SPLIT = [(1, 7)]
PARENT = Covered(1, b"a", b"m", Archived("window"))
CHILD = Covered(2, b"m", b"z", Archived("window", ancestors=SPLIT))
NEVER, IF_CURRENT, ALWAYS = [False] * 3, [True, False, False], [True] * 3


@pytest.mark.parametrize(
    ("group", "start", "end", "ancestors", "expected"),
    [
        pytest.param(1, b"a", b"m", [], NEVER, id="the parent"),
        pytest.param(2, b"m", b"z", SPLIT, NEVER, id="the child"),
        pytest.param(1, b"a", b"f", [], NEVER, id="the parent of a later split"),
        pytest.param(3, b"f", b"m", [(1, 9)], NEVER, id="the child of a later split"),
        pytest.param(1, b"a", b"z", [], IF_CURRENT, id="not split"),
        pytest.param(3, b"m", b"z", SPLIT, IF_CURRENT, id="another child"),
        pytest.param(2, b"n", b"z", SPLIT, ALWAYS, id="split at another key"),
        pytest.param(2, b"m", b"z", [(1, 8)], ALWAYS, id="split at another position"),
    ],
)
def test_only_a_report_that_no_delay_explains_counts(group, start, end, ancestors, expected):
    def is_lost(newest_us, are_later):
        report = ArchiveReport(0, start, end, Archived("window", ancestors=ancestors), newest_us)
        return has_lost_split(Progress([PARENT, CHILD], 1, 2), {group: report}, are_later=are_later)

    assert [is_lost(3, True), is_lost(0, True), is_lost(3, False)] == expected
