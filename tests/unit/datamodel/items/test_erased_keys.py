"""The matcher of erasures, the salt that they share, and the places of their whole keys."""

from dataclasses import dataclass, replace
from hashlib import md5

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from datamodel.items import erased_keys as module
from datamodel.items.erased_keys import (
    PLACE_SIZE,
    ErasedKeys,
    Matcher,
    erased_keys,
    ranges_to_read,
    requested_keys,
)
from datamodel.items.key_encoding import (
    DIGEST_SIZE,
    KeySchema,
    collection_size_key,
    encode_entry_key,
    encode_key,
    table_range,
)

SALT, OTHER_SALT = b"s" * 16, b"t" * 16
KEYED = KeySchema("pk", "S", "sk", "S", b"k" * 32)
PLAIN = replace(KEYED, secret=b"")
WORDS = st.text("abä", min_size=1, max_size=3)


def texts(values):
    return [{"S": each} for each in values]


def requested(schema, keys, prefixes=(), earlier=()):
    return requested_keys(schema, earlier, SALT, texts(keys), texts(prefixes))


@given(
    st.lists(
        st.tuples(
            st.sampled_from([SALT, OTHER_SALT]),
            st.lists(WORDS, min_size=1, max_size=3),
            st.lists(WORDS, max_size=2),
        ),
        max_size=5,
    ),
    WORDS,
)
def test_the_matcher_returns_each_erasure_with_the_key_or_a_prefix_once(erasures, key):
    matcher = Matcher(
        (erased_keys("S", salt, texts(keys), texts(prefixes)), number)
        for number, (salt, keys, prefixes) in enumerate(erasures)
    )
    assert matcher.matching({"S": key}) == [
        number
        for number, (_, keys, prefixes) in enumerate(erasures)
        if key in keys or key.startswith(tuple(prefixes))
    ]


def test_a_key_of_another_type_with_the_same_bytes_does_not_match():
    matcher = Matcher([(erased_keys("S", SALT, texts("a"), []), "erasure")])
    assert (matcher.matching({"S": "a"}), matcher.matching({"B": "YQ=="})) == (["erasure"], [])


@pytest.mark.parametrize("count", [1, 500])
def test_a_key_is_hashed_as_often_after_many_erasures_as_after_one(monkeypatch, count):
    erasures = []
    for number in range(count):
        keys, prefixes = texts([f"key-{number}"]), texts([f"{number:03}#"])
        erasures.append(requested_keys(KEYED, erasures, number.to_bytes(16), keys, prefixes))
    matcher, hashed, digest = Matcher((each, each) for each in erasures), [], module._digest
    monkeypatch.setattr(module, "_digest", lambda *both: hashed.append(both) or digest(*both))
    assert matcher.matching({"S": "000#1"}) == erasures[:1]
    assert len(hashed) == 2


def test_regions_that_began_with_different_salts_agree():
    both = [erased_keys("S", salt, texts("a"), []) for salt in (b"x" * 16, b"y" * 16)]
    assert requested(KEYED, "b").salt == SALT
    assert requested(KEYED, "b", earlier=both) == requested(KEYED, "b", earlier=both[::-1])
    assert requested(KEYED, "b", earlier=both).salt == b"x" * 16


@pytest.mark.parametrize("schema", [KEYED, PLAIN], ids=["keyed", "plain"])
@given(st.lists(st.text(min_size=1, max_size=4), min_size=1, max_size=5))
def test_the_places_have_the_whole_collections_under_any_table_id(schema, keys):
    erasures = [requested(schema, keys[:2]), requested(schema, keys)]
    for table_id in (7, 9):  # a replica in another region has another one
        ranges = ranges_to_read(table_id, schema, erasures)
        assert len(ranges) == len(set(keys))
        bounds = [bound for each in ranges for bound in each]
        assert bounds == sorted(bounds)
        for key in keys:
            item = encode_key(table_id, schema, {"pk": {"S": key}, "sk": {"S": "x"}})
            for stored in (item, encode_entry_key(item, 5, {"S": "y"}), collection_size_key(item)):
                assert any(start <= stored < end for start, end in ranges)


def test_the_last_place_ends_with_the_table():
    keys = requested(KEYED, "a")
    last = replace(keys, places=keys.places[:DIGEST_SIZE] + b"\xff" * PLACE_SIZE)
    ((start, end),) = ranges_to_read(7, KEYED, [last])
    assert table_range(7)[0] < start < end == table_range(7)[1]


@pytest.mark.parametrize(
    "keys",
    [
        requested(KEYED, "a", "b"),
        requested(PLAIN, "a"),
        requested(replace(KEYED, secret=b"o" * 32), "a"),
        erased_keys("S", SALT, texts("a"), []),
    ],
    ids=["a prefix", "before a key conversion", "another secret", "of 1.0.0rc2"],
)
def test_without_places_in_the_table_all_of_it_is_read(keys):
    assert ranges_to_read(7, KEYED, [requested(KEYED, "c"), keys]) == [table_range(7)]


@pytest.mark.parametrize("schema", [KEYED, PLAIN], ids=["keyed", "plain"])
def test_a_record_has_neither_the_key_nor_its_whole_hash_nor_the_secret(schema):
    key = b"ada@example.com"
    keys = requested(schema, [key.decode()])
    stored = msgspec.msgpack.encode(keys) + repr(keys).encode()
    for part in (key[:4], md5(key, usedforsecurity=False).digest()[:5], KEYED.secret[:4]):
        assert part not in stored


@dataclass
class KeysOfRc2:
    key_type: str
    salt: bytes
    digests: tuple[tuple[int, bytes], ...]


@pytest.mark.parametrize("codec", [msgspec.json, msgspec.msgpack])
def test_keys_that_lose_their_places_in_release_rc2_stay_the_same_keys(codec):
    keys = requested(KEYED, "ab")
    assert codec.decode(codec.encode(keys), type=ErasedKeys).has_places_in(KEYED)
    old = codec.encode(codec.decode(codec.encode(keys), type=KeysOfRc2))
    read = codec.decode(old, type=ErasedKeys)
    assert (read, read.has_places_in(KEYED), codec.encode(read)) == (keys, False, old)
