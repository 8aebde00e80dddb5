"""What a series of looks says about a suspect."""

from random import Random

import pytest

from cli.copying.comparing import judging
from cli.copying.comparing.judging import Round, Seen
from cli.copying.comparing.results import Kind


def look(looks, left, right, *, is_after_lag=True, units=1):
    """Note a look at the key `k`. Each side shows a letter, or `-` for no item."""
    sides = ({} if it == "-" else {b"k": Seen(it.encode(), units=units)} for it in (left, right))
    looks.note(*sides, is_after_lag=is_after_lag)


@pytest.mark.parametrize(
    ("source", "target", "kind"),
    [
        ("aaa", "bbb", Kind.DIFFERS),
        ("aaa", "---", Kind.MISSING),
        ("---", "aaa", Kind.EXTRA),
        ("-", "-", Kind.EQUAL),
        ("ccc", "abc", Kind.EQUAL),
        ("cde", "abc", Kind.EQUAL),
        ("abc", "cde", Kind.EQUAL),
        ("ace", "bdf", Kind.CHANGING),
        ("aab", "ccc", Kind.CHANGING),
        ("aaa", "bcc", Kind.CHANGING),
        ("aba", "---", Kind.CHANGING),
    ],
)
def test_outcomes(source, target, kind):
    looks = Round([b"k"])
    for left, right in zip(source, target, strict=True):
        look(looks, left, right)
    assert looks.outcomes() == {b"k": kind}


def test_a_round_outlasts_the_lag_and_costly_looks_are_few():
    looks = Round([b"k"])
    look(looks, "a", "b", is_after_lag=False, units=judging.CHEAP_UNITS_MAX)
    assert not looks.wants_look_within_lag
    for _ in range(2):
        assert not looks.is_over
        look(looks, "a", "b", units=judging.CHEAP_UNITS_MAX)
    assert looks.is_over

    looks = Round([b"k"])
    for _ in range(judging.LOOKS_MAX):
        assert looks.wants_look_within_lag
        look(looks, "a", "b", is_after_lag=False)
    assert not looks.wants_look_within_lag
    assert not looks.is_over


def test_items_that_flip_between_two_versions_are_not_called_different():
    random = Random(0)
    looks = Round([b"%d" % number for number in range(3000)])
    is_after_lag = False
    while not looks.is_over:
        sides = ({key: Seen(random.choice((b"a", b"b"))) for key in looks.open_keys} for _ in "st")
        looks.note(*sides, is_after_lag=is_after_lag)
        is_after_lag = True
    assert set(looks.outcomes().values()) == {Kind.EQUAL}
