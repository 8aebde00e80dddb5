"""Keys are read back as they were written, and bounds between keys as far as they go."""

import json
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from datamodel.items import shown_keys
from datamodel.items.global_indexes import GlobalIndex, index_entry_key
from datamodel.items.key_encoding import (
    KeySchema,
    collection_start,
    encode_entry_key,
    encode_key,
    partition_bounds,
)
from datamodel.items.numbers import decode_number, encode_number, normalise_number
from tests.unit.admin.harness import TABLE

numbers = st.decimals(
    allow_nan=False, allow_infinity=False, places=12, min_value=-(10**20), max_value=10**20
)


def table(partition="S", sort=None, **more):
    return replace(TABLE, key_schema=KeySchema("pk", partition, sort and "sk", sort), **more)


def shown_key(of, key):
    return shown_keys.shown_key(key, of.key_schema, of.global_indexes)


def written(of, key, index=0):
    return encode_key(256, of.key_schema, key, index)


@given(numbers)
def test_numbers(number):
    text = normalise_number(f"{number:f}")
    assert decode_number(encode_number(text)) == text


@given(st.binary(min_size=1, max_size=40), numbers)
def test_keys_of_a_table(data, number):
    from base64 import b64encode

    of = table("B", "N")
    key = {
        "pk": {"B": b64encode(data).decode()},
        "sk": {"N": normalise_number(f"{number:f}")},
    }
    assert json.loads(shown_key(of, written(of, key))) == key
    assert json.loads(shown_key(of, collection_start(written(of, key)))) == {"pk": key["pk"]}


@pytest.mark.parametrize("text", ["a", "a\0b", "Ä ö", "x" * 2_000])
def test_text(text):
    of = table("S", "S")
    key = {"pk": {"S": text}, "sk": {"S": text}}
    assert json.loads(shown_key(of, written(of, key))) == key
    assert json.loads(shown_key(table(), written(table(), key))) == {"pk": {"S": text}}


def test_entries_of_indexes():
    index = GlobalIndex("by", 3, (("a", "S"), ("b", "N")), (("c", "S"),))
    of = table("S", "S", global_indexes=(index,))
    item = {"pk": {"S": "p"}, "sk": {"S": "s"}, "a": {"S": "x"}, "b": {"N": "-7"}, "c": {"S": "z"}}
    own = written(of, item)
    entry = index_entry_key(256, 3, index.partition_keys, index.sort_keys, item, own, secret=b"")
    assert json.loads(shown_key(of, entry)) == {name: item[name] for name in "abc"}
    assert shown_key(replace(of, global_indexes=()), entry) == entry.hex()
    local = encode_entry_key(own, 1, {"S": "elsewhere"})
    assert json.loads(shown_key(of, local)) == {"pk": {"S": "p"}}


def test_bounds_are_no_keys():
    for bound in partition_bounds(256, 4)[:-1]:
        assert shown_key(table("S", "S"), bound) == bound.hex()
