"""The examples that `test_examples.py` leaves out exist, and the tests that run them name their pages."""

import pytest

from tests.docs.examples import ROOT, blocks_of, sections_of
from tests.docs.test_examples import MANUAL, NOT_RUN, RUN_BY_OTHERS


@pytest.mark.parametrize("place", [*RUN_BY_OTHERS, *NOT_RUN])
def test_an_excepted_place_has_examples_and_its_tests_name_its_page(place: str):
    name, _, anchor = place.partition("#")
    assert sections_of(MANUAL / name)[anchor] if anchor else blocks_of(MANUAL / name)
    for test in RUN_BY_OTHERS.get(place, ()):
        assert name in (ROOT / "tests" / test).read_text(), test
