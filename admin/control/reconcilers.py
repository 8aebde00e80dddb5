"""The interface of the control plane's reconcilers, and the only loop that runs them.

The admin that holds the lease checks the cluster repeatedly and does what is due. What one run misses the next one
finds, so nothing is lost when a run fails. `schedule.py` says when a reconciler runs, and `quiet.py` when an
expensive run is skipped.
"""

import asyncio
import logging
from abc import ABC, abstractmethod
from collections import defaultdict
from collections.abc import Callable
from typing import Final, TypeVar

from prometheus_client import REGISTRY, CollectorRegistry, Counter

from admin.control.node_reports import ReportChange
from admin.control.quiet import Quiet, RunSkipper
from admin.control.schedule import Schedule
from runtime.cluster.catalog import CatalogClient, CatalogUnavailable, WriteConflict
from runtime.cluster.catalog_view import CatalogView

log = logging.getLogger(__name__)

MANY_PARTITIONS: Final = 2_000
"""Partitions from which work on all of them is done in a thread, and less often."""
PAUSE_S_PER_PARTITION: Final = 0.0006
"""What each further partition adds to the pause after such work: several times what it adds to the work."""

_Result = TypeVar("_Result")


async def over_all_partitions(view: CatalogView, work: Callable[[CatalogView], _Result]) -> _Result:
    """Return what `work` makes of the catalog as it is now. In a large cluster it runs in a thread, on a copy.

    There it takes seconds, and the lease must be renewed meanwhile.
    """
    if len(view.groups()) < MANY_PARTITIONS:
        return work(view)
    return await asyncio.to_thread(work, view.copy())


def pause_after_all_partitions(view: CatalogView) -> float:
    """Return the seconds to let pass after work on all partitions, so that it takes a bounded share of a core."""
    return max(len(view.groups()) - MANY_PARTITIONS, 0) * PAUSE_S_PER_PARTITION


class Reconciler(ABC):
    """A recurring check of one part of the cluster. Subclasses register their own metrics.

    Attributes:
        name: Names it in logs and in the count of failures.
        schedule: When it runs.
        woken_by: Set only by a reconciler that goes over all partitions. Its runs are skipped while the cluster
            is quiet, and this is the least change in a node's report that ends the skipping.
    """

    name: str
    schedule: Schedule
    woken_by: ReportChange | None = None

    @property
    def has_work(self) -> bool:
        """Whether a run could find anything to do. If not, none is made, and the reconciler sleeps until woken."""
        return True

    @abstractmethod
    async def reconcile(self) -> None:
        """Check the cluster, and do what is due.

        Raises:
            CatalogUnavailable, WriteConflict: The next run will do it.
        """

    def forget(self) -> None:
        """Drop what was observed so far, which will be stale when the admin has the lease again."""
        return  # (most remember nothing)


class ReconcileLoop:
    """Runs reconcilers while this admin holds the lease."""

    def __init__(
        self,
        catalog: CatalogClient,
        acts: Callable[[], bool],
        quiet: Quiet,
        registry: CollectorRegistry = REGISTRY,
    ) -> None:
        """Create the loop.

        Args:
            catalog: No run begins while this copy may be stale.
            acts: Whether this admin holds the lease.
            quiet: Tells whether anything has changed, for the reconcilers that have a `woken_by`.
            registry: For metrics.
        """
        self._catalog = catalog
        self._acts = acts
        self._quiet = quiet
        self._locks: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        self._failed = Counter(
            "quorate_admin_passes_failed",
            "Background passes that ended with an unexpected error, by pass; they are made again.",
            ["pass"],
            registry=registry,
        )

    async def run(self, each: Reconciler) -> None:
        """Run a reconciler whenever it is due, until cancelled."""
        self._failed.labels(each.name)  # shown from the start, as 0
        skipper = None if each.woken_by is None else RunSkipper(self._quiet, each.woken_by)
        while True:
            await each.schedule.sleep(has_work=each.has_work)
            await self.run_once(each, skipper)

    async def run_once(self, each: Reconciler, skipper: RunSkipper | None = None) -> None:
        """Run a reconciler now, after any run of it that is under way. Only a `skipper` may skip the run."""
        async with self._locks[each.name]:
            each.schedule.begin_run()
            try:
                if not self._acts():
                    each.forget()
                    if skipper is not None:
                        skipper.forget()
                elif self._catalog.is_current:
                    await self._reconcile(each, skipper)
                    return
            except (CatalogUnavailable, WriteConflict) as error:
                log.debug("pass ended early", extra={"pass": each.name, "reason": str(error)})
            except Exception:
                self._failed.labels(each.name).inc()
                log.exception("pass failed", extra={"pass": each.name})
            each.schedule.run_again()  # the run has failed, or could not be made

    async def _reconcile(self, each: Reconciler, skipper: RunSkipper | None) -> None:
        if not each.has_work:
            return
        if skipper is None:
            await each.reconcile()
            return
        pause_s = pause_after_all_partitions(self._catalog.view)
        if not await skipper.may_skip(each.schedule.interval_s, pause_s):
            each.schedule.pause(pause_s)
            await skipper.run(each.reconcile)
