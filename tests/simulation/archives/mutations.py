"""Bugs that are put into archives and restores on purpose: `archives --mutations` must notice each."""

import dataclasses
from typing import Any

from msgspec.structs import replace

import admin.control.backups.progress
import admin.control.backups.publisher
import storagenode.replicas.leading.evaluating
import storagenode.workers.archive.archiver
import storagenode.workers.archive.base_copies
from admin.control.backups.deletes import Deletes
from admin.control.backups.pins import Pins
from admin.control.backups.sweeper import Sweeper
from runtime.archive.chains import Chain
from runtime.archive.formats import BaseName, Progress
from runtime.archive.plans import WindowReader
from runtime.archive.reading import PlanReader
from storagenode.feed.records import read_feed
from storagenode.replicas.leading.feed import LeaderFeed
from storagenode.replicas.leading.transactions import LeaderTransactions
from storagenode.transactions.transaction_state import Transactions
from storagenode.workers.archive.archiver import Archiver, _Archive
from tests.simulation.archives import scenes
from tests.simulation.archives.play import Run
from tests.simulation.planted import Harm

_WRITE_SEGMENT = _Archive._write_segment
_CHOOSE_BASES = WindowReader.choose_bases
_PLAN = WindowReader.plan
_FOLLOW = LeaderFeed._follow
_PAGES = PlanReader._pages
_PROGRESS = admin.control.backups.progress.progress_of
_FIRST_NEEDED = Sweeper._first_needed


async def _pass_over_failures(self: _Archive, changes: list[Any], *rest: int) -> None:
    """A segment that the store did not take counts as written."""
    after = self._stands.position
    try:
        await _WRITE_SEGMENT(self, changes, *rest)
    finally:
        self._stands = replace(self._stands, position=after + len(changes))


async def _newest_base(self: WindowReader, partition: Any, at_us: int) -> Any:
    return await _CHOOSE_BASES(self, partition, 1 << 62)


async def _without_ancestors_changes(self: WindowReader, partition: Any, at_us: int) -> Any:
    """A child goes on from its parent's base copy with its own changes."""
    return [
        each._replace(name=each.name._replace(position=each.feeds[-2][1]), feeds=each.feeds[-1:])
        if len(each.feeds) > 1
        else each
        for each in await _CHOOSE_BASES(self, partition, at_us)
    ]


async def _cut_early_in_one(self: WindowReader, at_us: int, base_us: int = 0) -> Any:
    """The last partition is cut one change earlier than the others."""
    plan = await _PLAN(self, at_us, base_us)
    if len(plan.pieces) > 1 and plan.pieces[-1].runs:
        runs = plan.pieces[-1].runs
        runs[-1] = replace(runs[-1], upto=runs[-1].upto - 1)
    return plan


def _own_time(*where: Any) -> Any:
    return (replace(record, decided_us=0) for record in read_feed(*where))


def _always_loading(self: LeaderFeed, state: Any) -> None:
    _FOLLOW(self, state)
    self.is_loading = True


def _from_the_start(self: PlanReader, after: bytes, *rest: Any) -> Any:
    return _PAGES(self, after[:-1], *rest)


def _by_the_fastest(*arguments: Any) -> Progress | None:
    progress = _PROGRESS(*arguments)
    if progress is None or not progress.latest_us:
        return progress
    return replace(progress, latest_us=max(p.archived.closed_us for p in progress.partitions))


async def _keep_the_newest_base(self: Sweeper, window: Any) -> dict[int, BaseName]:
    return await _FIRST_NEEDED(self, dataclasses.replace(window, earliest_us=window.latest_us))


async def _take_their_word(*_: Any) -> None:
    pass


def _no_loss(self: Chain, last_us: int, upto: int) -> None:
    self.position = upto


MUTATIONS: dict[str, tuple[Any, str, Any]] = {
    "a gap in the archive": (_Archive, "_write_segment", _pass_over_failures),
    "the feed trimmed before it is archived": (Archiver, "needs_from", lambda self, replica: None),
    "a base copy too new": (WindowReader, "choose_bases", _newest_base),
    "partitions cut at different instants": (WindowReader, "plan", _cut_early_in_one),
    "a lost split": (WindowReader, "choose_bases", _without_ancestors_changes),
    "parts of a transaction at their own times": (
        storagenode.workers.archive.archiver,
        "read_feed",
        _own_time,
    ),
    "decisions earlier than their intents": (LeaderTransactions, "follow", lambda self, time: None),
    "commits taken without their time": (
        LeaderTransactions,
        "_lacks_time",
        lambda self, step: False,
    ),
    "time closed over an intent": (Transactions, "closed_us", lambda self, timestamp: timestamp),
    "a silent partition left out": (
        admin.control.backups.publisher,
        "progress_of",
        _by_the_fastest,
    ),
    "progress on the nodes' word": (admin.control.backups.publisher, "read_back", _take_their_word),
    "progress that waits for a delete": (Deletes, "discard", Deletes.delete),
    "progress written for an idle table": (
        admin.control.backups.publisher,
        "PROGRESS_AGE_US_MAX",
        0,
    ),
    "a page that came twice": (LeaderFeed, "_follow", _always_loading),
    "items that are put again taken for new": (
        storagenode.replicas.leading.evaluating,
        "are_new",
        lambda *_: True,
    ),
    "the last item read again": (PlanReader, "_pages", _from_the_start),
    "entries of local indexes copied as items": (
        storagenode.workers.archive.base_copies,
        "part_of",
        lambda *_: 0,
    ),
    "base copies swept that old times need": (Sweeper, "_first_needed", _keep_the_newest_base),
    "objects of backups swept": (Pins, "add", lambda self, plan: None),
    "missing segments passed over": (Chain, "_lose", _no_loss),
}

_WRONG = "wrong-moment", "transaction-cut"
"""A time restores other items than the table had. That shows first in the accounts' sum, if it changes that."""


def _in_scene(script: Any, *violations: str) -> Harm:
    return Harm(*violations, preset=scenes.Scene, script=script)


HARMS = {
    "a gap in the archive": _in_scene(scenes.store_away_for_a_while, "gap"),
    "the feed trimmed before it is archived": Harm(
        "error-logged: out of service.*change feed: expected record"
    ),
    "a base copy too new": Harm(*_WRONG),
    "partitions cut at different instants": Harm(*_WRONG),
    "a lost split": Harm("lost", *_WRONG),
    "parts of a transaction at their own times": _in_scene(scenes.every_change, *_WRONG),
    "decisions earlier than their intents": _in_scene(
        scenes.partitions_with_fast_clocks, "time-goes-back", *_WRONG
    ),
    "commits taken without their time": _in_scene(scenes.commits_without_times, *_WRONG),
    "time closed over an intent": _in_scene(scenes.late_commits, *_WRONG),
    "a silent partition left out": _in_scene(scenes.late_commits, "lost", *_WRONG),
    "progress on the nodes' word": _in_scene(scenes.writes_that_nobody_sees, "lost"),
    "progress that waits for a delete": Harm(
        "error-logged: pass failed.*may not delete", aim=(Run, "refusing_share", 1.0)
    ),
    "progress written for an idle table": Harm("idle-table-written"),
    "a page that came twice": Harm("client-write-undone"),
    "items that are put again taken for new": Harm("not-restored"),
    "the last item read again": Harm("read-twice"),
    "entries of local indexes copied as items": Harm(
        "error-logged: 'Write'.*MalformedItem", *_WRONG, aim=(Run, "indexed_share", 1.0)
    ),
    "base copies swept that old times need": Harm(
        "lost", preset=scenes.ShortDays, script=scenes.the_earliest_times
    ),
    "objects of backups swept": Harm("lost: backups/"),
    "missing segments passed over": _in_scene(scenes.each_segment_missing, *_WRONG),
}
