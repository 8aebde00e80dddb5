"""Rows whose attributes follow from their classes are stored byte for byte as releases have stored them.

Renaming a field, moving it, or changing its type or its default would otherwise change the format unnoticed.
The first lines of `frozen_rows.txt` were written by 1.0.0rc3, which spelled out every attribute.
"""

from dataclasses import MISSING, dataclass, fields, is_dataclass
from pathlib import Path
from typing import get_args, get_type_hints

import pytest

from catalog.item_layouts import Layout, always
from catalog.rows import BadRow
from catalog.stored_rows import ROW_KINDS, parse_row, row_item
from datamodel.items.items import decode_item, encode_item
from tests.unit.catalog.row_samples import SAMPLES

LINES = Path(__file__).with_name("frozen_rows.txt").read_bytes().splitlines()
FROZEN = {name.decode(): body for name, body in (line.split(b" ", 1) for line in LINES)}


@pytest.mark.parametrize("name", SAMPLES)
def test_a_row_is_stored_as_the_frozen_bytes(name):
    body = encode_item(row_item(SAMPLES[name]))
    assert body == FROZEN.get(name), f"{name} {body.decode()}"


@pytest.mark.parametrize("name", FROZEN)
def test_the_frozen_bytes_are_read_as_their_row(name):
    row = parse_row(decode_item(FROZEN[name]))
    assert row == SAMPLES[name]
    assert encode_item(row_item(row)) == FROZEN[name], "a field that is not compared was lost"


def defaults_of(kind) -> dict[str, object]:
    """Return the default of each field of a dataclass or a named tuple; nothing for other types."""
    if is_dataclass(kind):
        return {
            each.name: each.default if each.default_factory is MISSING else each.default_factory()
            for each in fields(kind)
        }
    return {name: kind._field_defaults.get(name, MISSING) for name in getattr(kind, "_fields", ())}


def possible_states(hint) -> set[tuple[str, str, str]]:
    """Return each field that a type has at any depth, as set, and at its default if it has one."""
    states = set().union(*map(possible_states, get_args(hint)))
    for name, default in defaults_of(hint).items():
        states.add((hint.__name__, name, "set"))
        if default is not MISSING:
            states.add((hint.__name__, name, "default"))
        states |= possible_states(get_type_hints(hint)[name])
    return states


def states_in(value) -> set[tuple[str, str, str]]:
    states = set().union(*map(states_in, value)) if type(value) is tuple else set()
    for name, default in defaults_of(type(value)).items():
        member = getattr(value, name)
        states.add((type(value).__name__, name, "default" if member == default else "set"))
        states |= states_in(member)
    return states


def test_every_field_has_a_sample_at_its_default_and_one_in_which_it_is_set():
    kinds = [k for k in ROW_KINDS if isinstance(getattr(k.parse, "__self__", None), Layout)]
    assert {kind.row_type for kind in kinds} == set(map(type, SAMPLES.values()))
    possible = set().union(*(possible_states(kind.row_type) for kind in kinds))
    assert not possible - states_in(tuple(SAMPLES.values()))


@pytest.mark.parametrize(
    "name", ["table", "job", "setting", "partition", "stream", "keyring", "insight", "policy"]
)
def test_a_row_that_has_lost_an_attribute_is_damaged_even_if_the_field_has_a_default(name):
    item = decode_item(FROZEN[name])
    for lost in item:
        if lost != "sk":  # some kinds repeat their key in other attributes
            with pytest.raises(BadRow):
                parse_row({key: value for key, value in item.items() if key != lost})


@pytest.mark.parametrize(
    "damage",
    [
        {"tags": {"L": [{"L": [{"S": "a key without its value"}]}]}},
        {"erasing": {"S": "[{"}},
        {"strong": {"S": "{}"}},
        {"is_fenced": {"S": "yes"}},
    ],
    ids=lambda damage: next(iter(damage)),
)
def test_an_attribute_of_another_shape_is_damage(damage):
    with pytest.raises(BadRow):
        parse_row(decode_item(FROZEN["table"]) | damage)


@pytest.mark.parametrize("hint", [float, dict[str, int], int | str, tuple[str, int]], ids=str)
def test_a_layout_refuses_a_type_that_does_not_say_how_it_is_stored(hint):
    @dataclass
    class Row:
        field: hint

    with pytest.raises((KeyError, ValueError)):
        Layout(Row)


def test_a_layout_refuses_the_former_name_of_a_field():
    @dataclass
    class Row:
        renamed: int = 0

    with pytest.raises(KeyError):
        Layout(Row, always("former"))
