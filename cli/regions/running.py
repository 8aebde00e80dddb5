"""`quorate regions`: shows regions and their replication lag, and adds, removes and compares them."""

import json
import time
from collections.abc import Iterator, Sequence
from typing import Any, Final, TextIO

from cli.base.progress import ProgressLine
from cli.base.terminal import plain, render_table
from cli.connecting.connection import AdminTarget
from cli.operating.partitions import ask_admin
from datamodel.plurals import counted
from proto import admin_pb2

TIMEOUT_S: Final = 15.0
REPLACE_TIMEOUT_S: Final = 600.0
"""Each strong table takes a read and a write across regions, and an account may have 2,500 tables."""
_KINDS: Final = {
    "missing": "is missing there",
    "surplus": "is only there",
    "older": "is an older one there",
    "newer": "is a newer one there",
    "other": "has other attributes there",
}
_STAGES: Final = {
    "older": "restored: lacks changes",
    "apart": "left alone by this copy",
}
_OPEN: Final = "; a change may be on its way: the region is behind"
_COLUMNS: Final = ("REGION", "ENDPOINT", "TABLES", "PENDING", "BEHIND", "STATE")
_REPLICA_COLUMNS: Final = ("TABLE", "REGION", "PENDING", "BEHIND", "LATENCY", "STATE")
REPLICAS_SHOWN_MAX: Final = 50
BEHIND_MS: Final = 1000
"""Age of the oldest unreplicated change from which a region is shown as behind. Some are always in transit."""


def show_regions(admin: AdminTarget, *, as_json: bool, out: TextIO) -> None:
    """Print a line for each region, and one for each table's replica there.

    Args:
        admin: The admin process to ask.
        as_json: Print JSON.
        out: Receives the output.

    Raises:
        Failed: No answer.
    """
    answer: admin_pb2.RegionsResponse = ask_admin(
        admin, lambda stub: stub.Regions(admin_pb2.RegionsRequest(), timeout=TIMEOUT_S)
    )
    if as_json:
        print(json.dumps([plain(region) for region in answer.regions], indent=2), file=out)
        return
    print(render_table(_COLUMNS, [region_line(region) for region in answer.regions]), file=out)
    replicas = [(region.name, each) for region in answer.regions for each in region.replicas]
    if replicas:
        replicas.sort(key=lambda each: (-(each[1].behind_ms // BEHIND_MS), each[1].table_name))
        stages = {region.name: region.restore_stage for region in answer.regions}
        shown = [replica_line(*each, stages[each[0]]) for each in replicas[:REPLICAS_SHOWN_MAX]]
        print(f"\n{render_table(_REPLICA_COLUMNS, shown)}", file=out)
    if len(replicas) > REPLICAS_SHOWN_MAX:
        print(f"and {len(replicas) - REPLICAS_SHOWN_MAX} more: --json has all", file=out)
    if answer.notes:
        print("", *answer.notes, sep="\n", file=out)
    elif all(region.is_local for region in answer.regions):
        print(
            "no other region is known: `quorate regions add NAME HOST:PORT` tells of one", file=out
        )


def region_line(region: admin_pb2.RegionState) -> tuple[str, ...]:
    """Return the cells of a region's line."""
    if region.is_local:
        return region.name, region.endpoint, "", "", "", "this one"
    if not region.tables:
        state = "has no replicas"
    elif region.restore_stage:
        state = _STAGES.get(region.restore_stage, "restored: gets all items again")
    elif region.copying_partitions and not region.silent_partitions:
        state = (
            f"{counted(region.copying_partitions, 'partition is', 'partitions are')} being copied"
        )
    else:
        state = _state(region)
    return (
        region.name,
        region.endpoint,
        str(region.tables),
        str(region.pending_changes),
        f"{region.behind_ms / 1000:.1f} s",
        state,
    )


def replica_line(region: str, replica: admin_pb2.RegionReplica, stage: str = "") -> tuple[str, ...]:
    """Return the cells of the line for a table's replica in a region with that `restore_stage`."""
    is_copied = replica.copied == 1 or replica.silent_partitions
    return (
        replica.table_name,
        region,
        str(replica.pending_changes),
        f"{replica.behind_ms / 1000:.1f} s",
        f"{replica.latency_us / 1000:.1f} ms" if replica.latency_us else "",
        _STAGES.get(stage)
        or (_state(replica) if is_copied else f"{int(replica.copied * 100)} % copied"),
    )


def _state(of: admin_pb2.RegionState | admin_pb2.RegionReplica) -> str:
    if of.silent_partitions:
        return f"{counted(of.silent_partitions, 'partition does', 'partitions do')} not answer"
    if of.behind_ms >= BEHIND_MS:
        return "behind"
    return "keeps up" if of.pending_changes else "has everything"


def add_region(
    admin: AdminTarget, name: str, endpoint: str, *, is_unchecked: bool, as_json: bool, out: TextIO
) -> None:
    """Register another region with a cluster, or change its address.

    Args:
        admin: The admin process to ask.
        name: The region's name.
        endpoint: gRPC address of its routers.
        is_unchecked: Do not verify that the endpoint belongs to that region.
        as_json: Print JSON.
        out: Receives the output.

    Raises:
        Failed: The admin refused; the message says why.
    """
    request = admin_pb2.AddRegionRequest(name=name, endpoint=endpoint, is_unchecked=is_unchecked)
    answer: admin_pb2.AddRegionResponse = ask_admin(
        admin, lambda stub: stub.AddRegion(request, timeout=TIMEOUT_S)
    )
    if as_json:
        print(json.dumps(plain(answer), indent=2), file=out)
        return
    print(f"{answer.asked} knows {name} at {endpoint}", file=out)
    if not is_unchecked and answer.asked not in answer.known:
        print(f"{name} does not know {answer.asked} yet: tell it in the same way", file=out)


def remove_region(
    admin: AdminTarget, name: str, *, is_gone: bool, as_json: bool, out: TextIO
) -> None:
    """Remove a region from a cluster.

    Args:
        admin: The admin process to ask.
        name: The region's name.
        is_gone: The region is lost for good, so tables' replicas there are dropped.
        as_json: Print JSON.
        out: Receives the output.

    Raises:
        Failed: The admin refused; the message says why.
    """
    request = admin_pb2.RemoveRegionRequest(name=name, is_gone=is_gone)
    answer: admin_pb2.RemoveRegionResponse = ask_admin(
        admin, lambda stub: stub.RemoveRegion(request, timeout=TIMEOUT_S)
    )
    if as_json:
        print(json.dumps(plain(answer), indent=2), file=out)
        return
    let_go = f"; replicas let go: {', '.join(answer.tables)}" if answer.tables else ""
    print(f"{name} is not known any more{let_go}", file=out)


def replace_region(admin: AdminTarget, old: str, new: str, *, as_json: bool, out: TextIO) -> None:
    """Give a region's place in the stretch cluster to another region.

    Raises:
        Failed: The admin refused; the message says why.
    """
    request = admin_pb2.ReplaceRegionRequest(old_region=old, new_region=new)
    answer: admin_pb2.ReplaceRegionResponse = ask_admin(
        admin, lambda stub: stub.ReplaceRegion(request, timeout=REPLACE_TIMEOUT_S)
    )
    if as_json:
        print(json.dumps(plain(answer), indent=2), file=out)
        return
    print(f"{new} has the place of {old}; strong tables changed: {len(answer.tables)}", file=out)
    if answer.nodes:
        print(
            f"the replicas on {', '.join(answer.nodes)} are still to move: `quorate wait` returns when they have",
            file=out,
        )


def abandon_changes(admin: AdminTarget, table_name: str, *, as_json: bool, out: TextIO) -> None:
    """Let the deletion of a table's replica end without the changes that it waits for.

    Raises:
        Failed: The admin refused; the message says why.
    """
    request = admin_pb2.AbandonChangesRequest(table_name=table_name)
    answer: admin_pb2.AbandonChangesResponse = ask_admin(
        admin, lambda stub: stub.AbandonChanges(request, timeout=TIMEOUT_S)
    )
    if as_json:
        print(json.dumps(plain(answer), indent=2), file=out)
        return
    regions = ", ".join(answer.regions)
    print(f"{table_name} no longer waits for {regions}: unsent changes are given up", file=out)


def take_over(admin: AdminTarget, *, as_json: bool, out: TextIO) -> None:
    """Let a copy of a cluster take its original's place among the regions.

    Raises:
        Failed: No answer.
    """
    answer: admin_pb2.TakeOverResponse = ask_admin(
        admin, lambda stub: stub.TakeOver(admin_pb2.TakeOverRequest(), timeout=TIMEOUT_S)
    )
    if as_json:
        print(json.dumps(plain(answer), indent=2), file=out)
    elif answer.is_changed:
        print(
            f"this cluster is {answer.region} from now on; if it has another address than its original,"
            " tell the other regions with `quorate regions add`",
            file=out,
        )
    else:
        print(f"this cluster is {answer.region} already", file=out)


def compare_table(
    admin: AdminTarget,
    table_name: str,
    regions: Sequence[str],
    *,
    as_json: bool,
    out: TextIO,
    progress: TextIO,
) -> int:
    """Compare a table with its replicas in other regions. Return the exit code: 0 if all have the same items, else
    1.

    Args:
        admin: The admin process to ask.
        table_name: The table to compare.
        regions: The regions to compare with; empty for all.
        as_json: Print JSON.
        out: Receives the result.
        progress: Receives progress.

    Raises:
        Failed: There is no such table or replica, or no answer.
    """
    request = admin_pb2.CompareRegionsRequest(table_name=table_name, regions=regions)
    line = ProgressLine(progress, time.monotonic)  # noqa: TID251 - the root of this command

    def read(stub: Any) -> list[admin_pb2.RegionComparison]:
        ended = []
        for each in stub.CompareRegions(request):
            if each.is_done or each.error:
                ended.append(each)
            else:
                line.show(f"{each.region}: {counted(each.items, 'item')}")
        return ended

    try:
        found = ask_admin(admin, read)
    finally:
        line.clear()
    if as_json:
        print(json.dumps([plain(each) for each in found], indent=2), file=out)
    else:
        for each in found:
            print("\n".join(comparison_lines(table_name, each)), file=out)
    return 1 if any(each.error or each.differences or each.is_cut for each in found) else 0


def comparison_lines(table_name: str, found: admin_pb2.RegionComparison) -> Iterator[str]:
    """Yield the lines that describe the comparison with one region."""
    head = f"{table_name} in {found.region}:"
    if found.error:
        yield f"{head} not compared to the end: {found.error}"
        return
    settled = f" ({found.settled} were on their way)" if found.settled else ""
    if not found.differences and not found.is_cut:
        yield f"{head} {counted(found.items, 'item')}, identical{settled}"
        return
    yield f"{head} {counted(found.items, 'item')}, {len(found.differences)} differ{settled}"
    for each in found.differences:
        yield f"  {each.key}: {_KINDS[each.kind]}{'' if each.is_real else _OPEN}"
    if found.is_cut:
        yield "  and there are more: these are the first ones"
