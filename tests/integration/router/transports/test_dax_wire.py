"""Seeded properties of DAX's codec and cache."""

import random
import struct
from base64 import b64decode, b64encode
from decimal import Decimal

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from datamodel.items.numbers import normalise_number
from router.transports.dax.cache import Cache, Entry
from services.dax.wire.cbor import Malformed, Scanner, decode_all, encode, encode_array
from services.dax.wire.items import from_cbor, to_cbor
from services.dax.wire.sort_numbers import decode_sort_number, encode_sort_number
from tests.fuzz.dax import any_value, fuzz
from tests.local.database import on_loop
from tests.support.dax import amazondax


def test_sort_numbers_agree_with_the_python_client_at_every_exponent():
    rng, theirs = random.Random(1), amazondax().LexDecimal
    for exponent in range(-128, 126):
        for digits in (1, 2, 3, 4, 38):
            number = Decimal(
                f"{rng.choice('+-')}0.{rng.randrange(10 ** (digits - 1), 10**digits)}E{exponent}"
            )
            ours = encode_sort_number(normalise_number(str(number)))
            assert Decimal(decode_sort_number(ours)) == number
            if exponent > -88:  # the client's own arithmetic overflows below
                assert (
                    theirs.decode_all(ours)
                    == Decimal(decode_sort_number(theirs.encode(number)))
                    == number
                )


def _head(major, number):
    if number < 24:
        return bytes([major << 5 | number])
    at, size = next(each for each in enumerate((1, 2, 4, 8)) if number < 256 ** each[1])
    return bytes([major << 5 | 24 + at]) + number.to_bytes(size)


def _on_the_wire(value):
    """Return the bytes of an attribute value as clients get them from 1.0.0rc1, without a library."""
    match value:
        case {"S": text}:
            return _head(3, len(text.encode())) + text.encode()
        case {"B": text}:
            return _head(2, len(b64decode(text))) + b64decode(text)
        case {"N": text} if "." in text:
            parts = (-len(text.partition(".")[2]), int(text.replace(".", "")))
            return b"\xc4\x82" + b"".join(_on_the_wire({"N": str(each)}) for each in parts)
        case {"N": text}:
            is_negative, number = int(text) < 0, max(int(text), -1 - int(text))
            if number < 2**53:
                return _head(is_negative, number)
            digits = number.to_bytes(64).lstrip(b"\0")
            return _head(6, 2 + is_negative) + _head(2, len(digits)) + digits
        case {"L": members}:
            return _head(4, len(members)) + b"".join(map(_on_the_wire, members))
        case {"M": members}:
            pairs = (_on_the_wire({"S": name}) + _on_the_wire(it) for name, it in members.items())
            return _head(5, len(members)) + b"".join(pairs)
        case {"BOOL": truth}:
            return b"\xf5" if truth else b"\xf4"
        case {"NULL": _}:
            return b"\xf6"
    ((kind, members),) = value.items()
    tag = {"SS": 3321, "NS": 3322, "BS": 3323}[kind]
    return _head(6, tag) + _on_the_wire({"L": [{kind[0]: each} for each in members]})


_EDGES = [
    sign * 2**bits + step for bits in (8, 16, 32, 53, 64) for sign in (1, -1) for step in (-1, 0)
]
_SCALARS = {
    "S": st.text() | st.sampled_from([23, 24, 255, 256, 65_536]).map("x".__mul__),
    "B": st.binary(max_size=300).map(lambda data: b64encode(data).decode()),
    "N": st.builds(
        lambda digits, exponent: normalise_number(f"{digits}E{exponent}"),
        st.sampled_from(_EDGES) | st.integers(1 - 10**38, 10**38 - 1),
        st.just(0) | st.integers(-130, 87),
    ),
}
_LEAVES = {
    **_SCALARS,
    **{f"{kind}S": st.lists(each, min_size=1, unique=True) for kind, each in _SCALARS.items()},
    "BOOL": st.booleans(),
    "NULL": st.just(True),
}
_VALUES = st.recursive(
    st.one_of([st.fixed_dictionaries({kind: each}) for kind, each in _LEAVES.items()]),
    lambda inner: (
        st.fixed_dictionaries({"L": st.lists(inner)})
        | st.fixed_dictionaries({"M": st.dictionaries(st.text(), inner)})
    ),
    max_leaves=8,
)


@given(st.lists(_VALUES, max_size=3))
@example([{"N": str(each)} for each in _EDGES] * 15)
@example([{"M": {"zz": {"S": "again"}, "a": {"S": "again"}}}])
def test_values_keep_their_bytes_on_the_wire(values):
    expected = list(map(_on_the_wire, values))
    data = encode(*map(to_cbor, values))
    assert data == b"".join(expected)
    assert list(map(from_cbor, decode_all(data))) == values
    assert encode_array(expected) == _on_the_wire({"L": values})


@given(st.floats(allow_nan=False, allow_infinity=False))
@example(0.5)
def test_capacity_units_are_never_shortened(units):
    assert encode(units) == struct.pack(">Bd", 0xFB, units)


def test_cbor_values_are_decoded_however_their_bytes_are_split():
    rng = random.Random(2)
    for _ in range(500):
        values = [any_value(rng) for _ in range(3)]
        data, scanner = encode(*values), Scanner(3, 1 << 20)
        assert all(scanner.scan(data[:end]) is None for end in range(len(data)))
        assert scanner.scan(data + b"\xff") == len(data)
        assert decode_all(data) == values


@pytest.mark.parametrize(
    "data",
    [b"\x81" * 400, b"\xc4" * 400, b"\x9f" + bytes(60_000), b"\x5a\x7f\0\0\0", b"\xff", b"\x1c"],
    ids=range(6),
)
def test_cbor_limits_apply_before_a_value_has_fully_arrived(data):
    for read in (Scanner(1, 1 << 20).scan, decode_all):
        with pytest.raises(Malformed):
            read(data)


@on_loop
async def test_mutated_requests_are_answered_or_end_their_connection():
    outcomes = await fuzz(range(1500))
    assert min(outcomes[each] for each in ("served", "refused", "closed")) > 50


@pytest.mark.parametrize("seed", range(5))
def test_overlapping_reads_and_writes_leave_nothing_stale(seed):
    rng, cache, table = random.Random(seed), Cache(1 << 20), [b""]

    def request(is_write):
        with cache.flight([b"k"]) as flight:
            yield
            table[0] = value = rng.randbytes(8) if is_write else table[0]
            yield
            cache.invalidate([b"k"] if is_write else (), flight)
            cache.put(flight, b"k", Entry(value, 0))

    for _ in range(500):
        steps = [request(rng.random() < 0.5) for _ in range(3)] * 3
        for each in rng.sample(steps, len(steps)):
            next(each, None)
        assert cache.get(b"k", 0, 1) in (None, Entry(table[0], 0))
