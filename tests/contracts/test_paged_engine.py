"""The paged engine against the reference, with pages so small that they split and vanish all the time."""

import random

import pytest

from storagenode.engines import paged_engine
from tests.support.memory_engine import MemoryEngine


@pytest.mark.parametrize("seed", range(5))
def test_old_readers_and_new_ones_see_what_the_reference_shows(seed, monkeypatch):
    monkeypatch.setattr(paged_engine, "PAGE_KEYS_MAX", 3)
    rng = random.Random(seed)
    engines = paged_engine.PagedEngine(), MemoryEngine()
    views, cursors = [engines], []

    def key():
        return bytes([rng.randrange(60)])

    for step in range(2000):
        deleting = (0.1, 1.0)[step // 200 % 2]
        batch = [(key(), None if rng.random() < deleting else b"%d" % step) for _ in range(2)]
        for engine in engines:
            engine.write(batch)
        if rng.random() < 0.05:
            views.append([engine.snapshot() for engine in engines])
        pair = rng.choice((engines, rng.choice(views)))
        start, end, reverse = key(), key(), rng.random() < 0.5
        assert pair[0].get(start) == pair[1].get(start)
        cursors.append((reverse, [view.iterate(start, end, reverse=reverse) for view in pair]))
    for reverse, (ours, reference) in cursors:
        if not reverse and rng.random() < 0.5:
            to = key()
            ours.skip_to(to)
            reference.skip_to(to)
        assert list(ours) == list(reference)
