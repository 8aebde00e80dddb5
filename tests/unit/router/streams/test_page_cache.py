"""Which positions the cache of pages answers, and when it lets a page go."""

import pytest

from router.streams.page_cache import (
    CACHED_BYTES_MAX,
    CACHED_S_MAX,
    OVERHEAD_BYTES,
    Entry,
    Page,
    PageCache,
    ShardKey,
)

KEY, OTHER = ShardKey((1, "label"), "shard"), ShardKey((2, "label"), "shard")
EARLY, LAST = Page(2, 3, []), Page(5, 5, [], has_ended=True)


@pytest.fixture
def cache():
    filled = PageCache()
    filled.add(KEY, LAST, 0.0)
    filled.add(KEY, EARLY, 1.0)
    return filled


def kept(cache):
    return [page for page in (EARLY, LAST) if cache.find(KEY, page.first)]


def test_a_page_answers_its_own_positions_and_the_end_of_its_shard(cache):
    found = [cache.find(KEY, position) for position in range(1, 8)]
    assert found == [None, EARLY, EARLY, None, LAST, LAST, None]
    assert [cache.next_first(KEY, position) for position in (1, 4, 5)] == [2, 5, None]
    assert cache.find(OTHER, 2) is None


@pytest.mark.parametrize(("excess", "left"), [(0, [EARLY, LAST]), (1, [EARLY])])
def test_all_streams_share_one_size(cache, excess, left):
    record = {"dynamodb": {"SizeBytes": CACHED_BYTES_MAX - 4 * OVERHEAD_BYTES + excess}}
    cache.add(OTHER, Page(1, 1, [Entry(1, b"", record)]), 1.0)
    cache.forget(OTHER.stream)
    assert (kept(cache), cache.size_bytes) == (left, len(left) * OVERHEAD_BYTES)


@pytest.mark.parametrize(("excess", "left"), [(0, [EARLY, LAST]), (0.1, [EARLY])])
def test_an_old_page_goes(cache, excess, left):
    cache.evict(CACHED_S_MAX + excess)
    assert kept(cache) == left


@pytest.mark.parametrize(("oldest", "left"), [(2, [EARLY, LAST]), (3, [LAST]), (6, [])])
def test_a_page_goes_with_its_first_record(cache, oldest, left):
    cache.trim(KEY, oldest)
    assert kept(cache) == left
