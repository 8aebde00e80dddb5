"""An overlay gives the same whether its changes fit into memory or not. Its file shows no key and no item."""

import random
import tempfile

import pytest

from runtime.archive import overlay, sorted_runs
from runtime.archive.dating import SuspectKey
from runtime.archive.overlay import Overlay

SINCE, NEEDED = 1_000, 50


@pytest.fixture(autouse=True)
def small(monkeypatch):
    monkeypatch.setattr(sorted_runs, "BLOCK_BYTES", 1_000)
    monkeypatch.setattr(sorted_runs, "PAGE_BYTES", 3_000)
    monkeypatch.setattr(overlay, "PAGE_ROWS_MAX", 7)


@pytest.fixture
def files(monkeypatch):
    opened, real = [], tempfile.TemporaryFile
    monkeypatch.setattr(
        tempfile, "TemporaryFile", lambda **how: opened.append(real(**how)) or opened[-1]
    )
    return opened


def changes(rng, times, keys):
    return [
        (b"MARKED key %02d" % rng.randrange(keys), rng.choice([None, b"MARKED %d" % at]), at)
        for at in times
    ]


def rows_of(changed):
    rows, at = [], b""
    for last in (b"MARKED key 20", b"z"):
        while at < last:
            page, at = changed.page(at, last)
            rows += page
    return rows


@pytest.mark.parametrize("run_bytes", [1, 3_000, 1 << 20])
@pytest.mark.parametrize("hashes_max", [0, 100])
def test_each_changed_item_comes_once_with_both_ends(monkeypatch, files, run_bytes, hashes_max):
    monkeypatch.setattr(overlay, "RUN_BYTES", run_bytes)
    monkeypatch.setattr(overlay, "HASHES_MAX", hashes_max)
    rng, changed = random.Random(1), Overlay(SINCE)
    earlier, period = changes(rng, range(1, 90), 70), changes(rng, range(1_001, 1_150), 60)
    suspects = [
        SuspectKey(c[0], rng.randrange(100), rng.choice(["", "a", "b"])) for c in period[::2]
    ]
    changed.add(earlier + period)
    changed.add_suspects(suspects)
    changed.drop_suspects(NEEDED)
    changed.add_earlier(earlier)
    assert len(files) == (run_bytes < 1 << 20)
    rows = rows_of(changed)
    assert [row.key for row in rows] == sorted({key for key, _, _ in period})
    for row in rows:
        olds, news = ([c for c in some if c[0] == row.key] for some in (earlier, period))
        assert (row.key, row.new, row.time_us) == news[-1]
        assert (row.has_old, row.old) == (bool(olds), olds[-1][1] if olds else None)
        own = [each for each in suspects if each.key == row.key]
        lowest = min((each.complete_us for each in own), default=NEEDED)
        assert row.complete_us == (lowest if lowest < NEEDED else None)
        assert row.region == next((each.region for each in own if each.region), "")
        bodies = {body for _, body, _ in olds + news if body}
        assert (row.new or row.old or row.gone) in (bodies or {None})
    assert any(row.gone for row in rows)


@pytest.mark.parametrize("run_bytes", [1, 3_000, 1 << 20])
def test_only_the_first_change_after_the_moment_is_undone(monkeypatch, run_bytes):
    monkeypatch.setattr(overlay, "RUN_BYTES", run_bytes)
    rng, changed = random.Random(2), Overlay(0)
    period, undone = changes(rng, range(1, 40), 60), changes(rng, range(100, 250), 60)
    changed.add(period)
    changed.add_undone(undone)
    wanted = {key: body for key, body, _ in [*reversed(undone), *period]}
    assert [(row.key, row.new) for row in rows_of(changed)] == sorted(wanted.items())


def test_its_file_shows_no_key_and_no_item_and_goes_with_it(monkeypatch, files):
    monkeypatch.setattr(overlay, "RUN_BYTES", 3_000)
    changed = Overlay(0)
    changed.add(changes(random.Random(3), range(1, 200), 99))
    (file,) = files
    file.seek(0)
    content = file.read()
    assert len(content) > 3_000
    assert b"MARKED" not in content
    assert rows_of(changed)
    del changed
    assert file.closed
