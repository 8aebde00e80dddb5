"""Simulate reads of a table's past: python -m tests.simulation past --seeds 0:1000 [--replay SEED] [--mutations].

It is a run of `play.py` in which any admin, acting or not, also serves the calls of `quorate rewind`, `history` and
`sql`, during the faults and after them. A call may be refused. What it answers must be what the table held.
"""

import json
import traceback
from collections.abc import Callable
from functools import partial
from itertools import accumulate
from typing import Any, NoReturn

import grpc

import admin.control.backups.past.service
import catalog.backups.times
import runtime.archive.overlay
import runtime.archive.versions
from admin.control.backups.past.moments import Moments
from admin.control.backups.past.service import PastReads
from datamodel.items.items import decode_item
from datamodel.items.key_encoding import KEYSPACE_SIZE, encode_key
from proto import admin_pb2
from runtime.archive.overlay import Overlay
from runtime.archive.ranges import KeyRanges
from tests.simulation.archives import play
from tests.simulation.archives.writers import ACCOUNTS, THINGS, balance, key_of
from tests.simulation.clusters.walks import TABLE
from tests.simulation.parts import spawn, wait
from tests.simulation.planted import Harm

SMALL = (
    (catalog.backups.times, "MS_PER_DAY", 10_000),  # most of a run stays in the period
    (admin.control.backups.past.service, "PAGE_BYTES", 200),
    (runtime.archive.overlay, "HASHES_MAX", 8),
    (runtime.archive.versions, "PAGE_VERSIONS", 2),
    (runtime.archive.versions, "SLICES_MAX", 6),
)
CALLS_AT_REST = 20


class Aborted(Exception):
    """A call has failed, with gRPC's code and text."""


class _Context:
    async def abort(self, code: grpc.StatusCode, text: str) -> NoReturn:
        raise Aborted(code, text)


class PastRun(play.Run):
    """One seed. Answers are compared at the end, when the truth is complete."""

    bounds = (*play.Run.bounds, *SMALL)

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._comparisons: list[Callable[[], None]] = []
        self._is_at_rest = False
        self._open_calls = 0

    def _read_now_and_then(self) -> None:
        if self.writers.is_on:
            self._ask()
        super()._read_now_and_then()

    def _stay_idle(self) -> None:
        """Not here: the writes would leave the period meanwhile."""

    def _check(self) -> None:
        self._is_at_rest = True
        for _ in range(CALLS_AT_REST):
            self._ask()
            if not self.world.run(self.world.now + 40.0, lambda: self._open_calls == 0):
                self.world.violate("past-not-read", "after 40 s without faults")
        self.truth.check_stamps(self.readers.table_id, TABLE)
        for compare in self._comparisons:
            compare()

    def _ask(self) -> None:
        rng, is_at_rest = self.world.rng, self._is_at_rest
        process = rng.choice(self.cluster.admins)
        ask = rng.choice((self._changes, self._changes, self._history, self._history, self._items))

        async def run() -> None:
            product = process.product
            backups, now = product.backups, product._platform.now
            reads = PastReads(product.catalog, backups.cuts, backups.moments, lambda *_: None, now)
            try:
                await ask(reads)
            except Aborted as error:
                code, text = error.args
                self.world.stats[f"past refused: {code.name}"] += 1
                # The period is ten seconds, so a time may leave it, and its objects be swept, during a call.
                if is_at_rest and not any(
                    each in text for each in ("recovery period", "has lost", "no copy", "a gap")
                ):
                    self.world.note("past-refused", text)
            except Exception:  # noqa: BLE001 - nobody awaits this task
                self.world.note("past-failed", traceback.format_exc())
            finally:
                self._open_calls -= is_at_rest

        self._open_calls += is_at_rest
        spawn(process, run)

    async def _present_ms(self, reads: PastReads) -> int:
        asked_at = self.world.now
        request = admin_pb2.ChooseMomentRequest(table_names=[TABLE])
        at_ms = (await reads.choose_moment(request, _Context())).at_ms
        self._comparisons.append(
            partial(self._compare_present, asked_at, self.world.now, at_ms * 1000)
        )
        return at_ms

    def _compare_present(self, asked_at: float, answered_at: float, at_us: int) -> None:
        """A time that a call gave as the present has what was acknowledged before it, and nothing sent after it."""
        items = map(decode_item, self._items_at(at_us).values())
        self.writers.check_state(("the present", at_us), items, asked_at, answered_at)

    def _items_at(self, at_us: int) -> dict[bytes, bytes]:
        return self.truth.items_at(self.readers.table_id, at_us)

    def _earlier_ms(self, until_ms: int) -> int:
        at_ms = -(-self.readers.random_moment(self.readers.windows()[-1]).at_us // 1000)
        # By a node's slower clock a window begins before recovery was switched on. That part is not offered.
        return min(until_ms, max(at_ms, self.readers.row().enabled_ms))

    async def _items(self, reads: PastReads) -> None:
        at_ms = self._earlier_ms(await self._present_ms(reads))
        request = admin_pb2.ReadItemsRequest(table_name=TABLE, at_ms=at_ms)
        found = [each async for page in reads.items(request, _Context()) for each in page.items]

        def compare() -> None:
            self.world.stats["past tables compared"] += 1
            expected = self._items_at(at_ms * 1000)
            if found != [body for _, body in sorted(expected.items())] or balance(expected):
                self.world.violate("wrong-past-table", at_ms)

        self._comparisons.append(compare)

    async def _changes(self, reads: PastReads) -> None:
        rng, until_ms = self.world.rng, await self._present_ms(reads)
        since_ms = self._earlier_ms(until_ms)
        only = rng.sample(("t", *ACCOUNTS, *THINGS[4:]), rng.choice((0, 0, 1, 5)))
        request = admin_pb2.ReadChangesRequest(
            table_name=TABLE,
            since_ms=since_ms,
            until_ms=until_ms,
            partition_keys=[json.dumps({"S": each}) for each in only],
        )
        found = []
        for pages_max in (1, 1000):  # in two goes, as after a restart of the admin
            pages = reads.changes(request, _Context())
            while pages_max and (page := await anext(pages, None)):
                found += [(c.key, c.old or None, c.new or None, c.time_us) for c in page.changes]
                request.after, pages_max = page.changes[-1].key, pages_max - 1
            await pages.aclose()

        def compare() -> None:
            self.world.stats["past changes compared"] += len(found)
            old, new = self._items_at(since_ms * 1000), self._items_at(until_ms * 1000)
            expected = []
            for key in sorted(old.keys() | new.keys()):
                written = self._writes(key, since_ms * 1000, until_ms * 1000)
                partition_key = decode_item(old.get(key) or new[key])["pk"]["S"]
                if written and (not only or partition_key in only):
                    expected.append((key, old.get(key), new.get(key), written[0][0]))
            if found != expected:
                self.world.violate("wrong-past-changes", (request, set(found) ^ set(expected)))

        self._comparisons.append(compare)

    def _writes(self, key: bytes, since_us: int, until_us: int) -> list[tuple[int, bytes | None]]:
        """The times and bodies of an item's writes in a period, the newest first."""
        writes = self.truth.writes(self.readers.table_id, key)
        return [each for each in reversed(writes) if since_us < each[0] <= until_us]

    async def _history(self, reads: PastReads) -> None:
        key, asked_at = key_of(self.world.rng.choice(ACCOUNTS + THINGS)), self.world.now
        request = admin_pb2.ReadItemHistoryRequest(table_name=TABLE, key=json.dumps(key))
        if (windows := self.readers.windows()) and self.world.rng.random() < 0.3:
            request.since_us = self.readers.random_moment(windows[-1]).at_us
        pages = [await reads.item_history(request, _Context())]
        while pages[-1].next_until_us:
            request.until_us = pages[-1].next_until_us
            pages.append(await reads.item_history(request, _Context()))
        schema = reads._catalog.view.tables[TABLE].key_schema
        stored_key = encode_key(0, schema, key)[KEYSPACE_SIZE:]
        self._comparisons.append(partial(self._compare_history, stored_key, pages))
        if pages[0].until_us and not pages[0].trouble:
            self._comparisons.append(
                partial(self._compare_present, asked_at, self.world.now, pages[0].until_us)
            )

    def _compare_history(self, key: bytes, pages: list[admin_pb2.ItemHistory]) -> None:
        """Each window that was read to its start has exactly the item's writes, then its state at that start."""
        until_us, found = 0, []
        for page in pages:
            until_us = until_us or page.until_us
            for version in page.versions:
                body = version.item.encode() or None
                if not version.begins_window:
                    found.append((version.time_us, body))
                    continue
                self.world.stats["past versions compared"] += len(found) + 1
                expected = self._writes(key, version.time_us, until_us)
                if found != expected or body != self._items_at(version.time_us).get(key):
                    self.world.violate("wrong-history", (key, version, found, expected))
                until_us, found = 0, []


class CalmPastRun(PastRun, play.CalmRun):
    """A short run without faults, in which most items change several times after their base copy."""

    bounds = (*PastRun.bounds, *play.LASTING)

    def play(self) -> None:
        self._create_table()
        self._switch_on()
        self.writers.begin()
        self.world.run(self.world.now + 4.0)
        self.stop()
        wait(self.world, self._unrest, "not-converged")
        self._check()


simulate = partial(play.simulate, preset=PastRun)

_NEWEST_US, _ADD_EARLIER = Moments._newest_us, Overlay.add_earlier


async def _as_far_as_archived(self: Moments, table: Any, deadline: float) -> int:
    await _NEWEST_US(self, table, deadline)
    return (await self._row(table)).windows[-1].earliest_us


MUTATIONS: dict[str, tuple[Any, str, Any]] = {
    "the present without the latest writes": (Moments, "_newest_us", _as_far_as_archived),
    "old images from the base copy alone": (Overlay, "add_earlier", lambda self, changes: None),
    "earlier changes in the wrong order": (
        Overlay,
        "add_earlier",
        lambda self, changes: _ADD_EARLIER(self, changes[::-1]),
    ),
    "other partition keys let through": (KeyRanges, "__contains__", lambda self, key: True),
    "a page of versions cut too early": (
        runtime.archive.versions,
        "accumulate",
        lambda times, _, initial: accumulate(times, min, initial=initial),
    ),
}
HARMS = {
    "the present without the latest writes": Harm(
        "moment-too-old",
        "moment-overwritten",
        "past-refused: lacks the latest writes",
        preset=CalmPastRun,
    ),
    "old images from the base copy alone": Harm("wrong-past-changes", preset=CalmPastRun),
    "earlier changes in the wrong order": Harm("wrong-past-changes", preset=CalmPastRun),
    "other partition keys let through": Harm(
        "wrong-past-changes", "wrong-history", preset=CalmPastRun
    ),
    "a page of versions cut too early": Harm("wrong-history", preset=CalmPastRun),
}
