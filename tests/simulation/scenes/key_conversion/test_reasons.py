"""A conversion that waits names the user's table, never its hidden copy, and says what clients notice."""

import re
from unittest import mock

import pytest

from admin.control.conversions.sides import Side
from proto.wire.messages import Unavailable
from tests.simulation.scenes.key_conversion.stage import with_plain_keys
from tests.simulation.scenes.strong_tables.conversions import TABLE
from tests.simulation.strong.installation import A


@pytest.mark.parametrize(
    ("is_copy", "subject", "effect"),
    [
        (True, f"the new copy of table {TABLE}", "Requests do not use that copy yet"),
        (False, f"table {TABLE}", "Requests for its items may fail"),
    ],
)
def test_a_silent_partition(is_copy, subject, effect):
    ask_all = Side._ask_all

    async def unanswered(side, requests, at_once):
        answers = await ask_all(side, requests, at_once)
        if side._table.is_loading != is_copy:
            return answers
        return [Unavailable(0, "no answer in time") for _ in answers]

    with with_plain_keys() as work, mock.patch.object(Side, "_ask_all", unanswered):
        work.convert()
        work.regions.until(lambda: "does not answer" in work.reason())
        assert re.sub(r"partition \d+", "partition 9", work.reason()) == (
            f"partition 9 of {subject} in {A} does not answer. {effect}; run `quorate status` there"
        )
