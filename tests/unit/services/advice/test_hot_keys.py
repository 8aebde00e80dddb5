"""Which partition keys get advice."""

import pytest

from services.advice.commands import Commands
from services.advice.hot_keys import KeyLoad, hot_partition_keys

NOW_S = 86_400


def findings(loads, shows_keys=True):
    commands = Commands("us-east-1", "", ())
    return list(
        hot_partition_keys("orders", "by_day", loads, NOW_S, commands, shows_keys=shows_keys)
    )


def minutes(count, load, total, start_s=0):
    return [KeyLoad(("eu", "monday"), start_s + 60 * at, 60, load, total) for at in range(count)]


def test_the_share_is_that_of_the_minutes_in_which_the_key_was_hot():
    loads = minutes(5, 300, 1_000) + minutes(100, 10, 1_000, start_s=600)
    (found,) = findings(loads)
    assert found.title == "One partition key has 30% of the load of index by_day of table orders"
    assert "in 5 minutes, last at 1970-01-01 00:04 UTC, and up to 300 units" in found.reason
    assert found.keys == ("eu, monday",)
    assert "monday" not in repr(findings(loads, shows_keys=False))


@pytest.mark.parametrize(
    ("loads", "count"),
    [
        (minutes(60, 4, 4), 0),
        (minutes(60, 190, 1_000), 0),
        (minutes(4, 300, 1_000), 0),
        (minutes(1, 300, 1_000, start_s=NOW_S - 60), 1),
    ],
    ids=["little load", "small share", "brief and long ago", "brief and now"],
)
def test_only_a_key_that_matters_gets_advice(loads, count):
    assert len(findings(loads)) == count
