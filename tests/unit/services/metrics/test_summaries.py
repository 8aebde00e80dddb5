"""Summaries against the values that they were made of, and heavy hitters against true counts."""

import math
import random
from collections import Counter

import pytest

from services.metrics import heavy_hitters
from services.metrics.heavy_hitters import HeavyHitters, distinct, smallest
from services.metrics.summaries import Summary, merged, single


@pytest.mark.parametrize("seed", range(20))
def test_parts_merge_to_exact_sums_and_percentiles_within_two_percent(seed):
    rng = random.Random(seed)
    values = [rng.choice((0, 1, rng.lognormvariate(0, 4))) for _ in range(rng.randint(2, 400))]
    cuts = sorted({0, len(values), *(rng.randrange(len(values)) for _ in range(5))})
    parts = [Summary.of(values[a:b]) for a, b in zip(cuts, cuts[1:], strict=False)]  # noqa: RUF007
    rng.shuffle(parts)
    whole = merged(parts)
    assert (whole.count, whole.minimum, whole.maximum) == (len(values), min(values), max(values))
    assert whole.sum == pytest.approx(math.fsum(values))
    for percent in (1, 50, 90, 99, 100):
        true = sorted(values)[math.ceil(len(values) * percent / 100) - 1]
        assert whole.percentile(percent) == pytest.approx(true, rel=0.02)


def test_there_are_no_percentiles_of_negative_or_unknown_values():
    assert Summary.of([-1, 3]).percentile(50) is None
    assert merged([Summary(4, 10, 1, 4), single(2)]).percentile(50) is None
    assert merged([Summary(4, 8, 2, 2), Summary.of([7], [1])]).percentile(50) == pytest.approx(
        2, 0.02
    )


def streams(rng):
    yield [b"%d" % int(rng.paretovariate(0.3)) for _ in range(30_000)]
    # Early keys fill every place, and the largest of all comes later in small portions.
    early = [b"e%d" % n for n in range(heavy_hitters.KEYS_KEPT) for _ in range(20)]
    yield early + [b"late" if n % 100 == 0 else b"%d" % n for n in range(60_000)]


@pytest.mark.parametrize("stream", [0, 1])
def test_heavy_hitters_are_found_in_bounded_memory(stream):
    keys, counts = list(streams(random.Random(1)))[stream], HeavyHitters()
    for first in range(0, len(keys), 500):
        counts.add(keys[first : first + 500], 2.0)
        assert (
            sum(map(len, (counts._counts, *counts._times.values()))) <= 2 * heavy_hitters.KEYS_MAX
        )
        if first % 7000 == 0:
            assert len(counts) <= heavy_hitters.KEYS_MAX
    true, found = Counter(keys), dict(counts.largest(100))
    assert counts.total == 2 * len(keys)
    assert 0 < counts.error <= counts.total / heavy_hitters.KEYS_KEPT
    assert counts.largest(1)[0][0] == true.most_common(1)[0][0]
    assert all(0 <= 2 * true[key] - count <= counts.error for key, count in found.items())
    assert distinct(counts.checksums()) == pytest.approx(len(true), rel=0.35)


def test_few_keys_are_counted_exactly_also_over_several_counts():
    one, other = HeavyHitters(), HeavyHitters()
    one.add([b"a"] * 90 + [b"b"], 1.0)
    other.add([b"b", b"b", b"c"], 0.5)
    assert one.largest(5) == [(b"a", 90), (b"b", 1)]
    assert distinct(smallest([one.checksums(), other.checksums()])) == 3
