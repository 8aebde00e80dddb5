"""How much is written before somebody looks whether the engine takes more."""

import asyncio

import pytest

from storagenode.engines.leveldb.engine import LevelEngine
from storagenode.engines.write_budget import (
    BUDGET_BYTES,
    FILES_EASY,
    FILES_MAX,
    POLL_S,
    RATES_BYTES_S,
    REST_S_MAX,
    Backlog,
    WriteBudget,
)

EASY = Backlog(0, is_flushing=False)


class Kept:
    """A write budget over a fake engine that the test controls."""

    def __init__(self) -> None:
        self.backlog = EASY
        self.opened = 0
        self.budget = WriteBudget()
        self.budget.keep(lambda: self.backlog, asyncio.ensure_future, self._opens)

    def _opens(self) -> None:
        self.opened += 1

    async def settled(self) -> None:
        """Somebody has looked."""
        await asyncio.sleep(0.05)


def test_it_is_endless_until_somebody_keeps_it():
    budget = WriteBudget()
    budget.take(1 << 40)
    assert budget.is_open


def test_an_engine_with_nothing_to_do_never_stops_anybody(clock):
    async def scenario():
        kept = Kept()
        for _ in range(20):
            kept.budget.take(BUDGET_BYTES // 2)
            assert kept.budget.is_open
            await kept.settled()
        assert kept.opened == 0

    clock(scenario())


@pytest.mark.parametrize(
    "busy", [Backlog(0, is_flushing=True), Backlog(FILES_MAX + 1, is_flushing=False)]
)
def test_who_would_have_to_wait_is_told_so(clock, busy):
    async def scenario():
        kept = Kept()
        kept.budget.take(1)
        await kept.settled()
        kept.backlog = busy
        kept.budget.take(BUDGET_BYTES)
        await kept.settled()
        assert not kept.budget.is_open
        waiting = asyncio.ensure_future(kept.budget.wait())
        await kept.settled()
        assert not waiting.done()
        kept.backlog = EASY
        await asyncio.wait_for(waiting, 1)
        assert (kept.budget.is_open, kept.opened, kept.budget.waits) == (True, 1, 1)

    clock(scenario())


@pytest.fixture
def clock(monkeypatch):
    """Runs a coroutine on a loop whose time passes only by sleeping."""

    async def at_once(function):
        return function()

    monkeypatch.setattr(asyncio, "to_thread", at_once)
    with asyncio.Runner() as runner:
        loop, passed = runner.get_loop(), [0.0]

        def skip(timeout_s):
            passed[0] += timeout_s
            return []

        monkeypatch.setattr(loop, "time", lambda: passed[0])
        monkeypatch.setattr(loop._selector, "select", lambda timeout_s: skip(timeout_s or 0))
        yield runner.run


async def write(kept: Kept, size: int, count: int, pause_s: float) -> list[float]:
    """Make `count` writes, and return how long each waited for the budget."""
    now = asyncio.get_running_loop().time
    waits = []
    for _ in range(count):
        began = now()
        await kept.budget.wait()
        waits.append(now() - began)
        kept.budget.take(size)
        await asyncio.sleep(pause_s)
    return waits


@pytest.mark.parametrize(("files", "rate"), list(enumerate(RATES_BYTES_S, FILES_EASY + 1)))
def test_each_file_that_waits_lowers_the_rate(clock, files, rate):
    assert len(RATES_BYTES_S) == FILES_MAX - FILES_EASY
    kept = Kept()
    kept.backlog = Backlog(files, is_flushing=False)
    waits = clock(write(kept, 1 << 20, 50, 1e-4))
    assert 50 * 2**20 / sum(waits) == pytest.approx(rate, rel=0.25)


def test_a_writer_below_the_rate_never_waits(clock):
    kept = Kept()
    kept.backlog = Backlog(FILES_MAX, is_flushing=False)
    assert not any(clock(write(kept, 20_000, 200, 20_000 / RATES_BYTES_S[-1] * 1.1)))


def test_a_large_turn_is_not_paid_for_by_seconds_of_rest(clock):
    kept = Kept()
    kept.backlog = Backlog(FILES_MAX, is_flushing=False)
    assert max(clock(write(kept, 16 << 20, 5, 1e-4))) <= REST_S_MAX + 2 * POLL_S


def test_a_load_does_not_run_into_the_stop_while_a_merge_takes_eight_seconds(clock):
    kept = Kept()
    file_bytes, batch_bytes = 11 << 20, 500_000

    async def load() -> list[float]:
        waits: list[float] = []
        while asyncio.get_running_loop().time() < 8:
            files = FILES_EASY + 1 + len(waits) * batch_bytes // file_bytes
            assert files <= FILES_MAX
            kept.backlog = Backlog(files, is_flushing=False)
            waits += await write(kept, batch_bytes, 1, 0.005)
        return waits

    assert max(clock(load())) < 0.25


def test_what_leveldb_has_to_do(tmp_path):
    engine = LevelEngine(tmp_path / "engine")
    for number in range(3):
        engine.write([(b"d%d" % number, b"x")])
        engine.make_durable()
    files, is_flushing = engine.backlog()
    assert (files <= 3, is_flushing) == (True, False)
    engine.close()
