"""The state of the stretch cluster and of strong tables, for `quorate status`, `doctor`, the console and alerts."""

from collections.abc import Collection, Iterable
from typing import Final

from prometheus_client import CollectorRegistry, Gauge

from admin.control.reconcilers import Reconciler
from admin.control.schedule import Schedule
from catalog.rows import SettingRow
from catalog.strong_tables.regions import STRETCH, is_one_process, stretch_regions
from catalog.strong_tables.troubles import (
    APART,
    NO_FLAG,
    UNREACHABLE,
    Trouble,
    troubles_in_region,
    troubles_in_stretch_cluster,
)
from proto import admin_pb2
from runtime.cluster.catalog import CatalogClient, CatalogUnavailable
from runtime.cluster.catalog_view import CatalogView
from runtime.cluster.stretch import StretchConnection

INTERVAL_S: Final = 10.0
"""Seconds between two looks for the metrics: about as often as Prometheus reads them."""


async def fetch_stretch_state(
    view: CatalogView, stretch: StretchConnection | None, region: str, zones: Collection[str]
) -> admin_pb2.StretchState | None:
    """Return the state as one cluster sees it; None in a cluster that has nothing to do with strong tables.

    Args:
        view: The cluster's own catalog.
        stretch: A region's connection to the stretch cluster.
        region: That region's name.
        zones: The cluster's zones in which a storage node answers.
    """
    if regions := stretch_regions(view.settings):
        answering = regions if is_one_process(view.settings) else zones
        state = _state(view, regions, troubles_in_stretch_cluster(regions, answering, view.tables))
        state.is_this_cluster = state.is_reachable = True
        return state
    if stretch is None:
        has_any = any(table.strong is not None for table in view.tables.values())
        return _state(view, (), [NO_FLAG]) if has_any else None
    if stretch.is_apart:
        return _state(view, (), [APART])
    if not await _answers(stretch.catalog):
        return _state(view, stretch.regions, [UNREACHABLE])
    troubles = troubles_in_region(region, view.tables, stretch.regions, stretch.catalog.view.tables)
    state = _state(view, stretch.regions, troubles)
    state.is_reachable = True
    return state


async def _answers(catalog: CatalogClient) -> bool:
    """Return whether a majority of a catalog answers, and bring its copy up to date if so."""
    if not catalog.is_ready:
        return False
    try:
        await catalog.fetch(SettingRow, STRETCH)
        await catalog.catch_up()
    except CatalogUnavailable:
        return False
    return True


def _state(
    view: CatalogView, regions: Iterable[str], troubles: Iterable[Trouble]
) -> admin_pb2.StretchState:
    state = admin_pb2.StretchState(regions=regions)
    for trouble in troubles:
        state.troubles.add(**trouble._asdict())
    for name, table in sorted(view.tables.items()):
        if (strong := table.strong) is not None:
            shown = state.tables.add(
                name=name,
                phase=strong.phase,
                home=strong.home,
                is_fenced=table.is_fenced,
                is_remote=table.is_remote,
            )
            for each in strong.members:
                shown.members.add(
                    region=each.region, status=each.status, is_witness=each.is_witness
                )
    return state


class StretchGauges(Reconciler):
    """Keeps the metrics by which a region's alerts watch strong tables. Only the acting admin sets them."""

    name = "stretch_gauges"

    def __init__(
        self,
        catalog: CatalogClient,
        stretch: StretchConnection | None,
        region: str,
        registry: CollectorRegistry,
    ) -> None:
        """Register the metrics. Without `stretch` the reconciler is not run, and they stay 0."""
        self.schedule = Schedule(INTERVAL_S)
        self._catalog, self._stretch, self._region = catalog, stretch, region
        self._unreachable = Gauge(
            "quorate_admin_stretch_unreachable",
            "1 while this region reaches no majority of the stretch cluster.",
            registry=registry,
        )
        self._troubles = Gauge(
            "quorate_admin_stretch_troubles",
            "Other troubles of strong tables that `quorate status` names in this region.",
            registry=registry,
        )
        self._paused = Gauge(
            "quorate_admin_conversions_paused",
            "Tables whose writes pause, because this region is about to make them strong or regional.",
            registry=registry,
        )

    def forget(self) -> None:
        """Reset the metrics, which another admin keeps now."""
        for gauge in (self._unreachable, self._troubles, self._paused):
            gauge.set(0)

    async def reconcile(self) -> None:
        """Ask the stretch cluster, and set the metrics."""
        assert self._stretch is not None, "it is run only with a connection"
        view = self._catalog.view
        state = await fetch_stretch_state(view, self._stretch, self._region, ())
        assert state is not None, "a region with a connection has a state"
        self._unreachable.set(not state.is_reachable)
        self._troubles.set(len(state.troubles) if state.is_reachable else 0)
        rows = (*view.tables.values(), *self._stretch.catalog.view.tables.values())
        paused = {
            row.name
            for row in rows
            if row.is_fenced
            and row.strong is not None
            and row.strong.home == self._region
            and row.strong.phase != "ENDED"
        }
        self._paused.set(len(paused))
