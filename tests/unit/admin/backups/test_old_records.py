"""Which records of ended jobs are removed."""

from admin.control.backups.old_records import _over
from catalog.backups.imports import ImportRow


def test_the_oldest_ended_records_go_when_all_take_too_many_bytes():
    request = "x" * 100_000
    rows = [ImportRow(str(n), 1, "t", "u", request, 0, "COMPLETED", n) for n in range(1, 701)]
    running = ImportRow("running", 1, "t", "u", request, 0)
    gone = sorted(row.ended_ms for row in _over([running, *rows], 1000))
    assert 25 < len(gone) < 35, "about 670 fit"
    assert gone == list(range(1, len(gone) + 1))
    assert not _over(rows[:600], 1000)
