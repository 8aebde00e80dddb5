"""The search for planted bugs, on a toy simulator."""

import pytest

from tests.simulation import planted
from tests.simulation.options import Violation
from tests.simulation.planted import SEEDS, Harm, Unproved, find


class Toy:
    """A simulator that raises what `with_bug` or `always` has for the seed."""

    has_bug = is_aimed = False

    def __init__(self, with_bug, always=None):
        self.with_bug, self.always, self.runs = with_bug, always or {}, []

    def __call__(self, seed, **options):
        self.runs.append((seed, self.has_bug, self.is_aimed, options))
        if error := self.always.get(seed) or (self.has_bug and self.with_bug.get(seed)):
            raise error


BUG = (Toy, "has_bug", True)
LOST = Violation("lost", "item a")


@pytest.fixture(autouse=True)
def _no_collection(monkeypatch):
    monkeypatch.setattr(planted, "collect", lambda: None)


def test_the_search_passes_over_other_violations_and_ends_with_the_control(capsys):
    toy = Toy({0: Violation("lost-twice", "item a"), 2: LOST, 3: LOST})
    assert find(toy, BUG, Harm("stale", "lost")) == (2, 3, "lost: item a")
    assert [run[:2] for run in toy.runs] == [(0, True), (1, True), (2, True), (2, False)]
    assert "try 3" in capsys.readouterr().out


def test_a_bug_that_only_causes_something_else_is_not_found():
    toy = Toy({4: LOST, 7: KeyError("b"), len(SEEDS): Violation("lost", "item b")})
    with pytest.raises(Unproved, match=r"seed 4: lost: item a\n  seed 7: KeyError: 'b'$"):
        find(toy, BUG, Harm("lost: item b"))


@pytest.mark.parametrize("error", [LOST, KeyError("b")])
def test_a_seed_that_fails_without_the_bug_proves_nothing(error):
    def simulate(seed):
        raise LOST if Toy.has_bug else error

    for _ in range(2):
        with pytest.raises(Unproved, match="seed 0 fails without the bug"):
            find(simulate, BUG, Harm("lost"))


def test_the_control_is_aimed_like_the_search():
    toy = Toy({0: LOST})
    find(toy, lambda: planted.planted([BUG]), Harm("lost", aim=(Toy, "is_aimed", True), plot="x"))
    assert toy.runs == [(0, has_bug, True, {"plot": "x"}) for has_bug in (True, False)]
    assert not Toy.is_aimed


def test_only_the_same_control_is_not_repeated():
    toy, aim = Toy({0: LOST}), (Toy, "is_aimed", True)
    for harm in (Harm("lost"), Harm("lost: a"), Harm("lost", plot="x"), Harm("lost", aim=aim)):
        find(toy, BUG, harm)
    controls = [run[2:] for run in toy.runs if not run[1]]
    assert controls == [(False, {}), (False, {"plot": "x"}), (True, {})]


def test_a_patch_that_no_longer_fits_ends_the_search():
    with pytest.raises(TypeError):
        find(Toy({0: TypeError("step() takes 1 argument")}), BUG, Harm("lost"))


@pytest.mark.parametrize("violations", [(), ("error-logged",), ("lost", "AssertionError")])
def test_a_harm_must_say_more_than_that_something_failed(violations):
    with pytest.raises(AssertionError):
        Harm(*violations)
