"""The sort of a load: the last item of each key, in order, with bounded memory and on a disk that fails."""

import errno
import random
import tempfile
import tracemalloc
from itertools import zip_longest
from types import SimpleNamespace

import pytest

from admin.control.backups import sorting
from admin.control.backups.key_ranges import ALL_KEYS
from admin.control.backups.sorting import Sorter
from runtime.archive import sorted_runs
from runtime.archive.formats import ArchivedItem

NO_LIMIT = 1 << 40


@pytest.fixture(autouse=True)
def small(monkeypatch):
    monkeypatch.setattr(sorting, "RUN_BYTES", 20_000)
    monkeypatch.setattr(sorted_runs, "BLOCK_BYTES", 1_000)
    monkeypatch.setattr(sorted_runs, "PAGE_BYTES", 5_000)


def batch(rng, keys, sizes=(20,)):
    return [
        ArchivedItem(b"%06d" % rng.randrange(keys), rng.randbytes(rng.choice(sizes)), 1)
        for _ in range(rng.randrange(40))
    ]


def fill(sorter, batches, keys=10**6, sizes=(20,)):
    """Add batches until the sorter is full; returns what it must give."""
    rng, last = random.Random(keys), {}
    for _ in range(batches):
        if not sorter.is_full:
            items = batch(rng, keys, sizes)
            sorter.add(items)
            last.update((item.key, item) for item in items)
    return [last[key] for key in sorted(last)]


def given(sorter):
    pages = list(*sorter.pages([ALL_KEYS]))
    assert all(pages)
    return [item for page in pages for item in page]


@pytest.mark.parametrize("keys", [1, 50, 2_000, 10**6])
@pytest.mark.parametrize("batches", [0, 2, 150])
def test_the_last_item_of_each_key_comes_in_order(keys, batches):
    sorter = Sorter(NO_LIMIT)
    wanted = fill(sorter, batches, keys, sizes=(1, 20, 20, 3_000))
    assert given(sorter) == wanted


@pytest.mark.parametrize("batches", [2, 150])
def test_ranges_that_are_read_in_turns_have_each_item_once(batches):
    sorter = Sorter(NO_LIMIT)
    wanted = fill(sorter, batches, 2_000, sizes=(1, 20, 20, 3_000))
    bounds = sorted(
        {wanted[1].key, wanted[1].key + b"\0", wanted[len(wanted) // 2].key, b"\xff" * 9}
    )
    ranges = ALL_KEYS.cut(bounds)
    found = [[] for _ in ranges]
    for pages in zip_longest(*sorter.pages(ranges), fillvalue=()):
        for items, page in zip(found, pages, strict=True):
            items += page
    assert found == [[e for e in wanted if r.overlaps(e.key, e.key + b"\0")] for r in ranges]
    assert sum(map(len, found)) == len(wanted)


def test_memory_holds_a_small_part_of_the_items(monkeypatch):
    monkeypatch.setattr(sorting, "RUN_BYTES", 200_000)
    monkeypatch.setattr(sorted_runs, "BLOCK_BYTES", 10_000)
    sorter, rng = Sorter(NO_LIMIT), random.Random(1)
    tracemalloc.start()
    try:
        for _ in range(200):
            sorter.add(batch(rng, 10**6, sizes=(2_000,)))
        count = sum(map(len, *sorter.pages([ALL_KEYS])))
        _, most = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert count > 3_000
    assert most < sorter.size_bytes / 8


@pytest.mark.parametrize("limit", ["its own", "free space", "the list of blocks"])
def test_it_is_full_at_a_limit(monkeypatch, limit):
    if limit == "free space":
        monkeypatch.setattr(sorting.shutil, "disk_usage", lambda _: SimpleNamespace(free=800_000))
    if limit == "the list of blocks":
        monkeypatch.setattr(sorting, "INDEX_BYTES_MAX", 30_000)
    sorter = Sorter(100_000 if limit == "its own" else NO_LIMIT)
    wanted = fill(sorter, 100)
    assert 80_000 < sorter.size_bytes < 130_000
    assert given(sorter) == wanted


@pytest.mark.parametrize("fault", ["no file", "no space", "a short write"])
def test_a_disk_that_fails_makes_it_full_and_loses_nothing(monkeypatch, caplog, fault):
    real = tempfile.TemporaryFile

    def failing(**options):
        if fault == "no file":
            raise OSError(errno.EROFS, "read-only")
        file = real(**options)

        def write(data):
            if file.tell() < 10_000:
                return file.write(data)
            if fault == "no space":
                raise OSError(errno.ENOSPC, "full")
            return file.write(data[:5])

        members = {name: getattr(file, name) for name in ("tell", "seek", "read", "close")}
        return SimpleNamespace(write=write, **members)

    monkeypatch.setattr(tempfile, "TemporaryFile", failing)
    sorter = Sorter(NO_LIMIT)
    wanted = fill(sorter, 100)
    assert sorter.is_full
    assert "cannot sort on disk" in caplog.text
    assert given(sorter) == wanted


def test_a_damaged_file_gives_no_wrong_item():
    sorter = Sorter(NO_LIMIT)
    fill(sorter, 20)
    sorter._runs._file.seek(20)
    sorter._runs._file.write(b"damage")
    with pytest.raises(OSError, match="is damaged"):
        given(sorter)
