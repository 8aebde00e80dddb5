"""Seeded properties of DAX's codec and cache."""

import random
from decimal import Decimal

import pytest

from datamodel.items.numbers import normalise_number
from router.transports.dax.cache import Cache, Entry
from services.dax.wire.cbor import Malformed, Scanner, decode_all, encode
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
