"""What a conversion does between its beginning and its commit point.

    copy    The source serves clients, and has no fence. Its items and changes are copied until the target is close
            behind, and nothing stands in the way of a short pause.
    fence   The source is fenced. Its transactions end, the last changes are copied, and the target's indexes catch
            up. If that fails or takes too long, the job goes back to `copy`, which lifts the fence.

Conversions that are under way together go through `fence` together (`together`).

Any number of admins may believe that they run the job. Two rules keep them from harming each other:

- An admin that takes the job over first writes it, so that the others' next write of it fails. The decision to
  commit is such a write. So nobody commits while somebody else still copies.
- The other cluster's catalog cannot check the job. So a row is read, then the job is confirmed, then the row is
  written on the condition that it is unchanged. The step `fence` always writes the source's row. So an admin that
  was about to lift an earlier fence cannot lift this one.
"""

import asyncio
import logging
from collections.abc import Callable, Mapping, Sequence
from contextlib import nullcontext, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Final

from admin.control.conversions.copier import Copier
from admin.control.conversions.progress import FROM_THE_START, begun, stored_progress
from admin.control.conversions.sides import Cluster, Side
from admin.control.conversions.together import SharedFence, Together
from admin.control.jobs import Handler, NotYet
from admin.control.placing.votes import why_not_spread
from catalog.global_tables.waiting import waiting_reason, with_waiting_reason
from catalog.job_kinds import SPLIT, Step
from catalog.jobs import rules_job
from catalog.rows import CATALOG_GROUP, JobRow
from catalog.strong_tables.archives import why_fence_must_wait
from catalog.strong_tables.conversions import with_fence
from catalog.tables.table_descriptions import CREATE_PARTITIONS_MAX, TableDescription
from datamodel.items.key_encoding import hash_share
from proto.wire.copy_messages import CopyReport
from runtime.cluster.catalog import CatalogUnavailable, RowWrite, WriteConflict, insert, update
from runtime.cluster.catalog_view import CatalogView

log = logging.getLogger(__name__)

COPIES_MAX: Final = 4
"""Copies that are behind and run a round at a time. Such a round takes some tens of megabytes of memory at most."""
CHECKPOINT_S: Final = 2.0
"""Interval at which the progress is stored. Another admin repeats about this much work."""
POLL_S: Final = 0.02
"""Pause between looks at what others are doing, while clients may be waiting."""
REST_S: Final = 0.25
"""Pause between rounds while the target is close behind, and something else is awaited."""
RULES_S: Final = 10.0
"""How long partitions may take to get new rules before the step is repeated. It outlasts a change of admins."""
FENCE_MAX_S: Final = (5.0, 10.0, 20.0)
"""How long a fence may stand before it is lifted, by the number of earlier fences. The first is as long as
a request waits. Later ones are longer, so that the conversion also ends between slow clusters."""
FENCE_AGAIN_S: Final = (0.0, 1.0, 5.0, 30.0, 60.0)
"""How long clients are served before the next fence, by the number of earlier ones."""
FAILURES_MAX: Final = 2
"""Pauses that may fail because of one table before it must succeed in a trial, in which no other table pauses."""
INDEX_BACKLOG_MAX: Final = 1_000
"""Changes that the target's indexes may lack when the fence begins: a fraction of a second of their work."""
QUIET_S: Final = 2.0
"""How long a job waits before it says why. Shorter waits are usual."""

_FENCES: Final = "fences"
_FAILURES: Final = "failures"
_MISMATCH: Final = "mismatch"


@dataclass(frozen=True, slots=True)
class Surroundings:
    """What the conversions of one admin share.

    Attributes:
        regional: The cluster of its region, which has the jobs.
        other: The cluster at the other end of its copies: the stretch cluster, or for key conversions the same.
        account_id: The region's account.
        now: Monotonic seconds.
        wall_clock: Unix seconds.
        turns: Limits the large rounds to `COPIES_MAX`.
    """

    regional: Cluster
    other: Cluster
    account_id: str
    now: Callable[[], float]
    wall_clock: Callable[[], float]
    turns: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(COPIES_MAX))

    def now_ms(self) -> int:
        """Return Unix milliseconds."""
        return int(self.wall_clock() * 1000)

    def with_rules(self, table: TableDescription) -> list[RowWrite]:
        """Return the writes of a row's next version, and of the job that sends its rules to its partitions."""
        return [update(table), insert(rules_job(table, self.now_ms()))]

    async def advance(
        self,
        job: JobRow,
        step: Step,
        writes: Sequence[RowWrite] = (),
        args: Mapping[str, str | int] | None = None,
        reason: str = "",
    ) -> JobRow:
        """Write a job's next version, together with other rows of the region, and return it."""
        following = replace(job, step=step, args={**job.args, **(args or {})})
        following = with_waiting_reason(following, reason)
        await self.regional.catalog.write([update(following), *writes])
        return following

    async def confirm(self, job: JobRow) -> None:
        """Raise `NotYet` unless a job is still as given. Rows that were read before are then as of its step."""
        if await self.regional.catalog.fetch(JobRow, job.job_id) != job:
            raise NotYet("another admin has gone on with the job")

    async def set_fence(
        self, job: JobRow, cluster: Cluster, table: TableDescription, *, is_fenced: bool
    ) -> TableDescription:
        """Give a table new rules, with or without a fence, and return its row. Its partitions follow soon."""
        found = await cluster.catalog.fetch_table(table.name)
        if found is None or found.table_id != table.table_id or found.status == "DELETING":
            raise NotYet(f"{cluster.name} no longer has the table")
        await self.confirm(job)
        changed = with_fence(found, is_fenced=is_fenced)
        await cluster.catalog.write(self.with_rules(changed))
        return changed


def partition_counts(view: CatalogView, source: TableDescription) -> dict[int, int]:
    """Return how many partitions a target begins with, by number of the index: as many as its source has."""
    numbers = [0, *(index.number for index in source.global_indexes)]
    return {
        number: min(len(view.partitions(source.table_id, number)) or 1, CREATE_PARTITIONS_MAX)
        for number in numbers
    }


def saying_why(around: Surroundings, handler: Handler) -> Handler:
    """Return a handler that notes in its job why it has been waiting, so that `quorate status` can show it."""
    waiting_since: dict[tuple[str, str], float] = {}

    async def handle(job: JobRow) -> JobRow | None:
        place = job.job_id, job.step
        since = waiting_since.pop(place, around.now())
        try:
            return await handler(job)
        except (NotYet, CatalogUnavailable) as error:
            stored = await around.regional.catalog.fetch(JobRow, job.job_id)
            if stored is not None:
                waiting_since[stored.job_id, stored.step] = since
                if around.now() - since >= QUIET_S and waiting_reason(stored) != str(error):
                    noted = with_waiting_reason(stored, str(error))
                    await around.regional.catalog.write([update(noted)])
            raise

    return handle


class Handover:
    """One attempt to bring a job from the step `copy` to its commit point.

    Attributes:
        job: The job as last written.
    """

    def __init__(
        self,
        around: Surroundings,
        job: JobRow,
        own: TableDescription,
        other: TableDescription,
        why_wait: Callable[[], str],
    ) -> None:
        """Prepare the attempt.

        Args:
            around: The clusters and the clocks.
            job: The job, in the step `copy`.
            own: The row in `around.regional`.
            other: The row in `around.other`. The source is the one of the two that is not loading. It has no fence.
            why_wait: Returns what else the fence must wait for; empty if nothing. It may raise `NotYet`.
        """
        self.job = job
        self._around = around
        self._why_wait = why_wait
        self._other_row = other
        ends = [(around.regional, own), (around.other, other)]
        if own.is_loading:
            ends.reverse()
        (self._from, self._source_row), (self._to, self._target_row) = ends
        self._source = Side(self._from, self._source_row, job.table_name)
        self._target = Side(self._to, self._target_row, job.table_name)
        self._fences = int(job.args.get(_FENCES, 0))
        self._failures = int(job.args.get(_FAILURES, 0))
        self._began = around.now()

    async def run(self, together: Together) -> None:
        """Return once the source is fenced and the target equals it. The caller then decides to commit.

        The same is then true of the other conversions in `together`.

        Raises:
            NotYet, CatalogUnavailable, WriteConflict: The step must be repeated.
        """
        name = self.job.table_name
        with together.joined(name):
            copier = await self._take_over()
            await self._catch_up(copier, lambda reason: reason)
            # Only the other cluster's own admin can give its partitions rules. Clients must not wait for one that
            # is away, so it proves itself first. The table that is ready last has the proof for all.
            probed = await self._around.set_fence(
                self.job, self._around.other, self._other_row, is_fenced=False
            )
            await self._await_rules(self._around.other, probed)
            if self._failures >= FAILURES_MAX and together.has_others(name):
                # To commit alone would part it from the tables with which it shares transactions.
                await self._pause(copier, SharedFence(1))
                await self._resume({_FENCES: self._fences, _FAILURES: FAILURES_MAX - 1})
                raise NotYet("its trial pause has succeeded, and it will share the next one")
            await self._catch_up(copier, partial(together.why_wait, name))
            await self._pause(copier, together.fences[name])

    async def _pause(self, copier: Copier, fence: SharedFence) -> None:
        """Do the step `fence`, or go back to `copy`."""
        await fence.barrier("ready")
        args = {**copier.progress.args(), _FENCES: self._fences + 1}
        self.job = await self._around.advance(self.job, Step.FENCE, args=args)
        is_drained = False
        try:
            await self._fence_and_drain(copier)
            is_drained = True
            await fence.barrier("drained")
        except (NotYet, CatalogUnavailable, WriteConflict):
            # Probe: a conversion fails behind its fence.
            fence.leave(self.job.table_name)
            # Clients should not wait until the step is repeated, which lifts the fence too.
            with suppress(NotYet, CatalogUnavailable, WriteConflict):
                await self._resume({} if is_drained else {_FAILURES: self._failures + 1})
            raise

    async def _resume(self, args: Mapping[str, str | int]) -> None:
        """Go back to the step `copy` with these arguments, and lift the fence."""
        self.job = await self._around.advance(self.job, Step.COPY, args=args)
        await self._around.set_fence(self.job, self._from, self._source_row, is_fenced=False)

    async def _await_rules(
        self, cluster: Cluster, table: TableDescription
    ) -> dict[int, CopyReport]:
        """Wait until all of a table's partitions have its rules, and return their reports."""
        side, until = Side(cluster, table, self.job.table_name), self._around.now() + RULES_S
        await side.refresh()
        while True:
            reports = await side.survey()
            if all(each.rules_version >= table.rules_version for each in reports.values()):
                return reports
            if self._around.now() > until:
                raise NotYet(f"no admin of {cluster.name} gives the table's partitions their rules")
            await asyncio.sleep(POLL_S)

    # --- copy ---

    async def _take_over(self) -> Copier:
        """Become the only writer of the job and of the target."""
        await self._target.refresh()
        await self._target.survey()  # a job that cannot go on is not written again and again
        reports = await self._await_rules(self._from, self._source_row)
        progress = stored_progress(self.job)
        if not progress.positions:
            progress = begun(reports, sweeps=progress.sweeps)
        self.job = await self._around.advance(
            self.job, Step.COPY, args=progress.args(), reason=waiting_reason(self.job)
        )
        copier = Copier(self._source, self._target, progress, self.job.version)
        await copier.write_to_all()
        return copier

    async def _catch_up(self, copier: Copier, why_wait: Callable[[str], str]) -> None:
        """Copy until `why_wait` returns no reason. It is given this table's own."""
        now = self._around.now
        stored_at = now()
        close_since: float | None = None
        while True:
            async with nullcontext() if copier.has_all else self._around.turns:
                await copier.copy_round()
            reason = why_wait(await self._why_no_fence(copier, now() - self._began))
            if not reason:
                return
            is_due = now() - stored_at >= CHECKPOINT_S
            if is_due and (copier.progress, reason) != (copier.stored, waiting_reason(self.job)):
                args = copier.progress.args()
                self.job = await self._around.advance(self.job, Step.COPY, args=args, reason=reason)
                copier.stored, stored_at = copier.progress, now()
            if not copier.has_all:
                close_since = None
                continue
            close_since = now() if close_since is None else close_since
            await asyncio.sleep(min(POLL_S + (now() - close_since) / 10, REST_S))

    async def _why_no_fence(self, copier: Copier, served_s: float) -> str:
        """Return what the fence must wait for, as a phrase for people; empty if it may begin."""
        source = self._from.catalog.view.tables_by_id.get(self._source_row.table_id)
        if source is None or source.is_fenced or not source.is_copied:
            raise NotYet("the table has changed")
        other = self._why_wait()
        if copier.progress.scan_from is not None:
            share = hash_share(
                self._source.keyspace, self._source.keyspace + copier.progress.scan_from
            )
            is_emptying = copier.progress.sweeps and copier.translates
            doing = "its copy is being emptied" if is_emptying else "its items are being copied"
            return f"{doing}, {int(100 * share)}% so far"
        if not copier.has_all:
            return "the copy is catching up with its changes"
        reason = (
            other
            or why_fence_must_wait(self._from.catalog.view, source, self.job.created_ms)
            or self._why_splitting()
        )
        if not reason and self._to is not self._around.regional:
            view = self._to.catalog.view
            partitions = view.table_groups(self._target_row.table_id)
            reason = why_not_spread(view, partitions, self._to.client.replicas(CATALOG_GROUP))
        if not reason and served_s < _by_count(FENCE_AGAIN_S, self._fences):
            reason = str(self.job.args.get(_MISMATCH) or "its last pause was cut short")
            reason += ", and the next one is not due yet"
        if not reason and not await self._are_indexes_within(INDEX_BACKLOG_MAX):
            reason = "its indexes are being filled"
        return reason

    def _why_splitting(self) -> str:
        """Return which split the new rules would have to wait for; empty if there is none."""
        for cluster, table in ((self._from, self._source_row), (self._to, self._target_row)):
            for job in cluster.catalog.view.jobs.values():
                if SPLIT.matches(job) and (job.table_id, job.step) == (table.table_id, Step.DIVIDE):
                    return f"a partition of {cluster.name} is being split"
        return ""

    async def _are_indexes_within(self, backlog_max: int) -> bool:
        """Return whether the target's global indexes lack no more than this many changes."""
        if not self._target_row.global_indexes:
            return True
        reports = await self._target.survey()
        backlog = sum(each.position - each.indexed for each in reports.values())
        return backlog <= backlog_max and await self._target.are_backfills_done(list(reports))

    # --- fence ---

    async def _fence_and_drain(self, copier: Copier) -> None:
        limit_s = _by_count(FENCE_MAX_S, self._fences)
        try:
            async with asyncio.timeout(limit_s):
                fenced = await self._around.set_fence(
                    self.job, self._from, self._source_row, is_fenced=True
                )
                await self._drain(copier, fenced.rules_version)
                await copier.write_to_all()
                await self._compare_counts(copier)
                while not await self._are_indexes_within(0):  # noqa: ASYNC110  # nothing tells of it
                    await asyncio.sleep(POLL_S)
        except TimeoutError:
            raise NotYet(f"writes were paused for {limit_s:g} s, which was not enough") from None

    async def _drain(self, copier: Copier, rules_version: int) -> None:
        """Copy until the source changes no more, and the target has everything."""
        while True:
            await copier.copy_round()
            # An earlier fence does not count: the rules that lift it may still be on their way.
            is_final = all(
                each.is_final and each.rules_version >= rules_version
                for each in copier.reports.values()
            )
            if copier.has_all:
                if is_final:
                    return
                await asyncio.sleep(POLL_S)

    async def _compare_counts(self, copier: Copier) -> None:
        """Have all items compared if the two sides differ in their number, as after a recovery of the target."""
        wanted, found = _item_count(copier.reports), _item_count(await self._target.survey())
        if wanted is None or found is None or wanted == found:
            return
        reason = (
            f"its copy in {self._to.name} had {found} items, and {self._from.name} had {wanted}"
        )
        log.warning(
            "a conversion compares all items",
            extra={"table": self.job.table_name, "reason": reason},
        )
        args = {**FROM_THE_START.args(), _MISMATCH: reason}
        self.job = await self._around.advance(self.job, Step.COPY, args=args)
        raise NotYet(reason)


def _by_count(values: Sequence[float], count: int) -> float:
    return values[min(count, len(values) - 1)]


def _item_count(reports: Mapping[int, CopyReport]) -> int | None:
    """Return a table's number of items; None if a partition has only an estimate."""
    counts = [each.item_count for each in reports.values() if each.item_count is not None]
    return sum(counts) if len(counts) == len(reports) else None
