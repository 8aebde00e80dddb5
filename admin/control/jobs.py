"""Jobs: long operations as rows of the catalog, advanced step by step by the admin that holds the lease.

A job's row says what comes next. A handler does that and writes the row's next state together with what the step
changed, in one conditional write; so a job interrupted anywhere is taken up by the next holder at the step where it
was. New rows arrive through the catalog's feed, at once.
"""

import asyncio
import hashlib
import logging
from collections.abc import Callable, Coroutine, Mapping
from typing import Any, Final, TypeAlias

from prometheus_client import REGISTRY, CollectorRegistry, Counter, Gauge

from catalog.job_kinds import JobKind
from catalog.rows import JobRow
from runtime.cluster.catalog import CatalogClient, CatalogUnavailable, WriteConflict
from runtime.objects.store import StoreError

log = logging.getLogger(__name__)

WAIT_S: Final = (*(0.05,) * 4, *(0.1,) * 4, *(0.2,) * 4, *(0.5,) * 8, *(1.0,) * 8, 2.0)
"""Pauses between the polls of a step that waits for others: about a tenth of the time that it has waited."""
CONFLICT_S: Final = 0.25
CONFLICTS_SOON: Final = 8
"""Number of consecutive conflicts that are retried within `CONFLICT_S`. Later ones back off like other failures.
"""
BACKOFF_S: Final = (0.1, 0.2, 0.5, 1.0, 2.0)
RUNNING_MAX: Final = 64
"""Maximum number of steps that run concurrently; further ones wait their turn."""

Handler: TypeAlias = Callable[[JobRow], Coroutine[Any, Any, JobRow | None]]


def merge_handlers(*parts: Mapping[JobKind, Handler]) -> dict[JobKind, Handler]:
    """Return the handlers of all parts in one mapping.

    Raises:
        ValueError: Two parts handle the same kind of job.
    """
    merged: dict[JobKind, Handler] = {}
    for part in parts:
        for kind, handler in part.items():
            if kind in merged:
                raise ValueError(f"the handler of {kind.name} is registered twice")
            merged[kind] = handler
    return merged


class NotYet(Exception):
    """A step cannot be done now; it will be tried again."""


class Waits(NotYet):
    """A step waits for work that others are doing. It is polled again, soon at first, and this is no failure."""


class JobMetrics:
    """The metrics of jobs."""

    def __init__(self, registry: CollectorRegistry = REGISTRY) -> None:
        self.running = Gauge(
            "quorate_admin_jobs_running", "Jobs that this admin works on.", registry=registry
        )
        self.finished = Counter(
            "quorate_admin_jobs_finished", "Jobs done.", ["kind"], registry=registry
        )
        self.retries = Counter(
            "quorate_admin_job_retries",
            "Steps that could not be done and are tried again.",
            ["kind"],
            registry=registry,
        )


class JobRunner:
    """Runs all jobs while this admin acts."""

    def __init__(
        self, catalog: CatalogClient, handlers: Mapping[JobKind, Handler], metrics: JobMetrics
    ) -> None:
        """Create the runner; `act` starts it.

        Args:
            catalog: Where the jobs are.
            handlers: By kind of job: does the row's step and returns the row as it is then, None when the job
                is done and its row is gone. May raise `NotYet`, `CatalogUnavailable`, `WriteConflict` or
                `StoreError`.
            metrics: Counters.
        """
        self._catalog = catalog
        self._handlers = {kind.name: handler for kind, handler in handlers.items()}
        self._metrics = metrics
        self._tasks: dict[str, asyncio.Task[None]] = {}
        self._slots = asyncio.Semaphore(RUNNING_MAX)
        self._acts = False
        catalog.watch(JobRow, self._handle_change)

    @property
    def running(self) -> frozenset[str]:
        """Ids of the jobs that are worked on."""
        return frozenset(self._tasks)

    def act(self, acts: bool) -> None:
        """Begin to work on jobs, or stop at once, wherever each of them is."""
        self._acts = acts
        if acts:
            for job in self._catalog.view.jobs.values():
                self._start(job)
        else:
            for task in self._tasks.values():
                task.cancel()

    async def stop(self) -> None:
        """Stop, and wait for it."""
        self.act(False)
        await asyncio.gather(*self._tasks.values(), return_exceptions=True)

    def _handle_change(self, _old: JobRow | None, new: JobRow | None) -> None:
        if self._acts and new is not None:
            self._start(new)

    def _start(self, job: JobRow) -> None:
        if job.job_id in self._tasks or job.kind not in self._handlers:
            return
        task = asyncio.get_running_loop().create_task(self._run(job))
        self._tasks[job.job_id] = task
        self._metrics.running.set(len(self._tasks))
        task.add_done_callback(lambda _: self._ended(job.job_id))

    def _ended(self, job_id: str) -> None:
        del self._tasks[job_id]
        self._metrics.running.set(len(self._tasks))
        # The lease may have been lost and won again before the task had ended.
        left = self._catalog.view.jobs.get(job_id)
        if self._acts and left is not None:
            self._start(left)

    async def _run(self, job: JobRow) -> None:
        log.info("job begins", extra={"job": job.job_id, "table": job.table_name, "step": job.step})
        failures = looks = 0
        following: JobRow | None = job
        while following is not None:
            job = following
            try:
                async with self._slots:
                    following = await self._handlers[job.kind](job)
                failures = looks = 0
                continue
            except Waits:
                await asyncio.sleep(WAIT_S[min(looks, len(WAIT_S) - 1)])
                looks += 1
                # The job may have advanced by a write whose outcome was unknown, and others wait for that.
                following = await self._reread(job)
                continue
            except (NotYet, CatalogUnavailable, WriteConflict, StoreError) as error:
                reason, is_conflict = str(error), isinstance(error, WriteConflict)
            except Exception as error:
                log.exception(
                    "job failed",
                    extra={"job": job.job_id, "table": job.table_name, "step": job.step},
                )
                reason, is_conflict = repr(error), False
            self._metrics.retries.labels(job.kind).inc()
            if failures in (0, len(BACKOFF_S)):
                log.info(
                    "job waits",
                    extra={
                        "job": job.job_id,
                        "table": job.table_name,
                        "step": job.step,
                        "reason": reason,
                    },
                )
            await asyncio.sleep(pause_s(job, failures, is_conflict=is_conflict))
            failures += 1
            following = await self._reread(job)
        self._metrics.finished.labels(job.kind).inc()
        log.info("job done", extra={"job": job.job_id, "table": job.table_name})

    async def _reread(self, job: JobRow) -> JobRow | None:
        """The job as it is stored now; as it was if the catalog does not answer."""
        try:
            return await self._catalog.fetch(JobRow, job.job_id)
        except CatalogUnavailable:
            return job


def pause_s(job: JobRow, failures: int, *, is_conflict: bool) -> float:
    """Return the seconds until a failed step is retried, given the number of earlier failures.

    Jobs of two regions change each other's rows. With equal pauses they would meet again and again.
    """
    if is_conflict and failures < CONFLICTS_SOON:
        draw = hashlib.sha256(f"{job.job_id} {job.created_ms} {failures}".encode()).digest()[0]
        return CONFLICT_S * (draw + 1) / 256
    return float(BACKOFF_S[min(failures, len(BACKOFF_S) - 1)])
