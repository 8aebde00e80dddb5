"""Notes for operators about copied clusters and restored regions, and the order that lets a copy take over."""

from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Final

from datamodel.catalog.global_tables.watching import (
    OLDER,
    TAKEN_OVER,
    Settings,
    Watch,
    Watched,
    states,
)
from datamodel.catalog.rows import REGIONS, SettingRow
from runtime.cluster.catalog import CatalogClient, CatalogUnavailable, WritePlan, insert, update
from runtime.cluster.copies import is_copy, stands_apart

ATTEMPTS_MAX: Final = 5
APART: Final = "apart"
_STAGES: Final = {OLDER: "its writes are refused", "": "a repair was requested"}


def stage_of(settings: Settings, cluster_id: str, region: str) -> str:
    """Why another region does not simply get what is written here: apart, older or copying; else empty."""
    if cluster_id and stands_apart(cluster_id, settings):
        return APART
    return states(settings, Watch).get(region, Watch()).stage


def restore_notes(settings: Settings, cluster_id: str, *, with_past: bool) -> Iterator[str]:
    """Yield sentences about this cluster as a copy, and about restored regions (`with_past`: recovered ones
    too).
    """
    known = settings.get(REGIONS)
    if cluster_id and known is not None and known.values and stands_apart(cluster_id, settings):
        yield (
            "this cluster is a copy and leaves the other regions alone;"
            " `quorate regions take-over` puts it in its original's place"
        )
    for witness, own in states(settings, Watched).items():
        if own.found_ms and (own.stage or with_past) and known and witness in known.values:
            yield (
                f"this region was restored from an older copy or founded anew, as {witness} found at"
                f" {_time(own.found_ms)}: {_STAGES.get(own.stage, own.stage)}"
            )
    for region, other in states(settings, Watch).items():
        if other.found_ms and (other.stage or with_past):
            yield (
                f"{region} was restored from an older copy or founded anew, as found at {_time(other.found_ms)}:"
                f" {_STAGES.get(other.stage, other.stage)}"
            )


def _time(unix_ms: int) -> str:
    return datetime.fromtimestamp(unix_ms // 1000, UTC).strftime("%Y-%m-%d %H:%M:%S UTC")


async def take_over(catalog: CatalogClient, cluster_id: str) -> bool:
    """Let a copy speak to the other regions from now on. Returns whether it did not before.

    Raises:
        CatalogUnavailable: The catalog did not answer.
    """
    if not cluster_id:
        raise CatalogUnavailable("the cluster is not known yet")

    async def plan() -> WritePlan[bool]:
        row, values = await catalog.fetch(SettingRow, TAKEN_OVER), {"cluster_id": cluster_id}
        if not is_copy(cluster_id) or (row is not None and row.values == values):
            return [], False
        if row is None:
            return [insert(SettingRow(TAKEN_OVER, values))], True
        return [update(SettingRow(TAKEN_OVER, values, row.version + 1))], True

    return await catalog.change(plan, ATTEMPTS_MAX)
