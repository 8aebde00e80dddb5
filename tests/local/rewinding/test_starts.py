"""The files in which rewinds note their starts."""

import pytest
from msgspec.structs import replace

from cli.base.failures import CommandFailed
from cli.rewinding.starts import Start, Starts

STORED = (
    '{"version":1,"typed_to":"10m ago","typed_until":null,"to_ms":1798135200000,"until_ms":1798135800000,'
    '"started_ms":1798135800000,"is_finished":false}'
)
PLACE = "quorate/rewinds/78d51bc974201bde18dea4cbedefaeaa/1798135800000.json"
KEYS = [{"S": "a"}, {"S": "b"}]
LATER = Start(typed_to="10m ago", typed_until=None, to_ms=7, until_ms=8, started_ms=1798139999999)


def starts_with(folder, text, uuid="the-table", keys=KEYS):
    (folder / PLACE).parent.mkdir(parents=True, exist_ok=True)
    (folder / PLACE).write_text(text)
    return Starts({"XDG_STATE_HOME": str(folder)}, uuid, keys)


def test_a_stored_start_is_found_by_its_words_or_its_times(tmp_path):
    starts = starts_with(tmp_path, STORED, keys=KEYS[::-1])
    stored = starts.find(LATER)
    assert (stored.to_ms, stored.started_ms) == (1798135200000, 1798135800000)
    printed = replace(stored, typed_to="18:00", typed_until="18:10", started_ms=LATER.started_ms)
    assert starts.find(printed) == stored
    assert starts.find(replace(LATER, typed_to="20m ago")) is None
    assert starts.find(replace(LATER, typed_until="5m ago")) is None
    starts.write(LATER)  # as --restart does
    assert starts.find(LATER) == LATER


def test_another_table_or_choice_of_keys_has_starts_of_its_own(tmp_path):
    assert starts_with(tmp_path, STORED, uuid="another").find(LATER) is None
    assert starts_with(tmp_path, STORED, keys=[]).find(LATER) is None


@pytest.mark.parametrize(
    ("text", "reason"), [('{"version":2}', "a newer release"), (STORED[:-9], "truncated")]
)
def test_a_start_that_cannot_be_read_is_not_taken_for_none(tmp_path, text, reason):
    with pytest.raises(CommandFailed, match=reason):
        starts_with(tmp_path, text).find(LATER)
