"""Notes for operators about copied clusters and restored regions, and the order that lets a copy take over."""

from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from typing import Final

from catalog.global_tables.watching import OLDER, TAKEN_OVER, Settings, Watch, Watched, states
from catalog.rows import REGIONS, SettingRow
from proto.admin_pb2 import ReplicaVerdict
from runtime.cluster.catalog import CatalogClient, CatalogUnavailable, WritePlan, insert, update
from runtime.cluster.copies import is_copy, stands_apart

ATTEMPTS_MAX: Final = 5
APART: Final = "apart"
COPYING: Final = "copying"


def stage_of(
    settings: Settings, cluster_id: str, region: str, verdicts: Sequence[ReplicaVerdict]
) -> str:
    """Return another region's `restore_stage`: apart, older or copying; else empty."""
    if cluster_id and stands_apart(cluster_id, settings):
        return APART
    watch = states(settings, Watch).get(region, Watch())
    if watch.has_lost_time:
        return OLDER
    return COPYING if _awaits_proof(verdicts, region, watch.found_ms) else ""


def _awaits_proof(verdicts: Sequence[ReplicaVerdict], region: str, found_ms: int) -> bool:
    """Return whether a replica in a region lacks a proof from after its restore, and its release can give one."""
    return any(
        not each.is_proven and each.complete_ms < found_ms
        for each in verdicts
        if each.region == region
    )


def restore_notes(
    settings: Settings,
    cluster_id: str,
    region: str = "",
    verdicts: Sequence[ReplicaVerdict] = (),
    *,
    with_past: bool = False,
) -> Iterator[str]:
    """Yield sentences about this cluster as a copy, and about restored regions. `region` is this one.

    Without `with_past`, a restore is named only until the verdicts show that it is repaired.
    """
    known = settings.get(REGIONS)
    if known is None or not known.values:
        return
    if cluster_id and stands_apart(cluster_id, settings):
        yield (
            "this cluster is a copy and leaves the other regions alone;"
            " `quorate regions take-over` puts it in its original's place"
        )
    restored, unproven = "was restored from an older copy or founded anew", ": its reads may be old"
    for witness, own in states(settings, Watched).items():
        is_open = _awaits_proof(verdicts, region, own.found_ms)
        if own.found_ms and (is_open or with_past) and witness in known.values:
            yield f"this region {restored}, as {witness} found at {_time(own.found_ms)}{unproven * is_open}"
    for name, other in states(settings, Watch).items():
        is_open = other.has_lost_time or _awaits_proof(verdicts, name, other.found_ms)
        if other.found_ms and (is_open or with_past):
            yield f"{name} {restored}, as found at {_time(other.found_ms)}{unproven * is_open}"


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
