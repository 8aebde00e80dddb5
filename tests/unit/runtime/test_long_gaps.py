"""How long deletions pause when a time begins beyond the last trusted one, and how that is stored."""

import pytest

from runtime.clocks.long_gaps import GAP_PAUSE_S, STORE_S_MAX, SeenTime
from storagenode.data_directory import SEEN_TIME, DataDirectory
from storagenode.joining.seen_time import recall

NOW, DAY, GAP = 1_800_000_000.0, 86_400, 3 * 86_400
TRUSTED = SeenTime().at(NOW, 0)
SUSPECT = TRUSTED.at(NOW + 100 * DAY, 777.0)


@pytest.mark.parametrize(
    ("seen", "ahead_s", "pause_s"),
    [
        (TRUSTED, GAP, 0),
        (TRUSTED, GAP + 1, GAP_PAUSE_S),
        (TRUSTED, -400 * DAY, 0),
        (SeenTime(), 0, GAP_PAUSE_S),
        (SUSPECT, DAY, 0),
        (SUSPECT, 100 * DAY + GAP, 777),
        (SUSPECT, 100 * DAY + GAP + 1, GAP_PAUSE_S),
        (SUSPECT, 100 * DAY - GAP - 1, GAP_PAUSE_S),
        (SUSPECT.at(NOW + 102 * DAY, 0), 103 * DAY, 0),
    ],
)
def test_the_pause_for_a_gap(seen, ahead_s, pause_s):
    assert seen.pause_s(NOW + ahead_s, GAP) == pause_s
    assert seen.pause_s(NOW + ahead_s, 0) == 0


@pytest.mark.parametrize(("gap_s", "lag_s"), [(GAP, STORE_S_MAX), (0, STORE_S_MAX), (100, 10)])
def test_the_file_lags_by_a_small_part_of_the_gap(gap_s, lag_s):
    assert not TRUSTED.at(NOW + lag_s, 0).outdates(TRUSTED, gap_s)
    assert TRUSTED.at(NOW + lag_s + 1, 0).outdates(TRUSTED, gap_s)
    assert SUSPECT.at(SUSPECT.seen_s + 1, 0).outdates(SUSPECT, gap_s), "a confirmation"


def test_a_file_of_version_1_is_read_and_the_newest_stamp_stands_in_for_any_other(tmp_path):
    directory = DataDirectory(tmp_path)
    assert recall(directory, NOW * 1_000_000) == TRUSTED
    stored = '{"version":1,"trusted_s":1800000000.0,"seen_s":1808640000.0,"untrusted_s":777.0,"crc32":1850730665}'
    (tmp_path / SEEN_TIME).write_text(stored)
    assert recall(directory, 0) == SUSPECT
    (tmp_path / SEEN_TIME).write_text(stored.replace("777", "7"))
    assert recall(directory, NOW * 1_000_000) == TRUSTED
    directory.store_seen_time(SUSPECT)
    assert directory.load_seen_time() == SUSPECT
    directory.close()
