"""The check of a search vector, which takes the whole list at once."""

import struct
from itertools import product

import pytest

from datamodel.errors import ValidationError
from datamodel.items.numbers import normalise_number
from datamodel.items.vectors import pack_unchecked

ONE = {"N": "1"}


def test_a_coordinate_is_written_as_any_number():
    for length in range(5):
        for text in map("".join, product("01+-.eE_ ", repeat=length)):
            try:
                expected = struct.pack("<2f", 1, float(normalise_number(text)) or float(text))
            except (ValidationError, OverflowError):
                expected = None
            assert pack_unchecked([ONE, {"N": text}]) == expected, text


@pytest.mark.parametrize(
    "value",
    [
        *({"N": text} for text in ("nan", "inf", "1e39", "1e999", "1\n", "\u0661", "\ud800")),
        *({"N": content} for content in (None, 1, True, ["1"])),
        *({}, {"S": "1"}, {"N": "1", "S": "1"}, {"N": "1", "BOOL": False}, None, "N", ["N"], 1),
    ],
)
def test_anything_else_is_refused(value):
    assert pack_unchecked([ONE, value, ONE]) is None


def test_infinities_do_not_cancel():
    assert pack_unchecked([{"N": "1e999"}, {"N": "-1e999"}]) is None


def test_a_coordinate_may_be_tiny_or_precise_or_have_other_types_as_null():
    values = [{"N": "1e-999"}, {"N": "1." + "0" * 50 + "1"}, {"N": "3e38", "S": None}]
    assert pack_unchecked(values) == struct.pack("<3f", 0, 1, 3e38)
