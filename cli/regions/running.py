"""`quorate regions`: shows, adds and removes regions, and shows, repairs and compares their replicas."""

import json
import time
from collections.abc import Iterator, Sequence
from typing import Any, Final, TextIO

import grpc

from admin.control.regions.verdicts import UP_TO_DATE
from admin.control.regions.wording import show_age, show_proof, show_state, worst_first
from cli.base.messages import tell
from cli.base.progress import ProgressLine
from cli.base.terminal import plain, render_table
from cli.connecting.connection import AdminTarget
from cli.operating.partitions import Failed, ask_admin
from cli.operating.status import render_replicas, render_verdicts
from datamodel.formatting import size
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
_REPLICA_COLUMNS: Final = (
    "TABLE",
    "REGION",
    "PENDING",
    "BEHIND",
    "LATENCY",
    "DELETIONS",
    "PROOF",
    "STATE",
)


def show_regions(admin: AdminTarget, *, as_json: bool, out: TextIO) -> None:
    """Print a line for each region, and one for each replica, the worst first.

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
    sent = {
        (each.table_name, region.name): each
        for region in answer.regions
        for each in region.replicas
    }
    verdicts = worst_first(each for region in answer.regions for each in region.verdicts)
    if lines := [replica_line(each, sent.get((each.table_name, each.region))) for each in verdicts]:
        print(f"\n{render_replicas(_REPLICA_COLUMNS, lines)}", file=out)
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
    return (
        region.name,
        region.endpoint,
        str(region.tables),
        str(region.pending_changes),
        f"{region.behind_ms / 1000:.1f} s",
        _region_state(region),
    )


def _region_state(region: admin_pb2.RegionState) -> str:
    verdicts = worst_first(region.verdicts)
    if not verdicts:
        return "has no replicas"
    if region.restore_stage in _STAGES:
        return _STAGES[region.restore_stage]
    if verdicts[0].state != UP_TO_DATE:
        return verdicts[0].state
    state = "has everything" if all(each.has_everything for each in verdicts) else "keeps up"
    return f"{state}, proof {show_age(max(each.proof_age_ms for each in verdicts))} old"


def replica_line(
    verdict: admin_pb2.ReplicaVerdict, sent: admin_pb2.RegionReplica | None
) -> tuple[str, ...]:
    """Return the cells of a replica's line. `sent` has what this region sends to it, unless it is its own."""
    return (
        verdict.table_name,
        verdict.region,
        "" if sent is None else str(sent.pending_changes),
        f"{verdict.behind_ms / 1000:.1f} s",
        f"{sent.latency_us / 1000:.1f} ms" if sent is not None and sent.latency_us else "",
        size(verdict.deletion_bytes) if verdict.deletion_bytes else "",
        show_proof(verdict),
        show_state(verdict),
    )


def repair_table(
    admin: AdminTarget,
    table_name: str,
    timeout_s: float | None,
    *,
    admits_old_items: bool = False,
    as_json: bool,
    out: TextIO,
    progress: TextIO,
) -> None:
    """Have a table's replicas repaired, wait for their proofs, and print the verdicts.

    Raises:
        Failed: A replica is not proven, or the admin refused.
    """
    request = admin_pb2.RepairTableRequest(table_name=table_name, admits_old_items=admits_old_items)
    line = ProgressLine(progress, time.monotonic)  # noqa: TID251 - the root of this command

    def read(stub: Any) -> list[admin_pb2.ReplicaVerdict]:
        verdicts: list[admin_pb2.ReplicaVerdict] = []
        try:
            for answer in stub.RepairTable(request, timeout=timeout_s):
                verdicts = worst_first(answer.verdicts)
                line.show(f"{verdicts[0].region}: {show_state(verdicts[0])}")
        except grpc.RpcError as error:
            if not verdicts or error.code() is not grpc.StatusCode.DEADLINE_EXCEEDED:
                raise
        return verdicts

    try:
        found = ask_admin(admin, read)
    except KeyboardInterrupt:
        raise Failed("interrupted before the proof; a repair that has begun goes on") from None
    finally:
        line.clear()
    shown = (
        json.dumps([plain(each) for each in found], indent=2) if as_json else render_verdicts(found)
    )
    print(shown, file=out)
    if unproven := [each.region for each in found if not each.is_proven]:
        raise Failed(f"{table_name} is not proven in {', '.join(unproven)}")


def accept_loss(admin: AdminTarget, table_name: str, *, as_json: bool, out: TextIO) -> None:
    """Let a stranded or stale replica serve what it has.

    Raises:
        Failed: The admin refused; the message says why.
    """
    request = admin_pb2.AcceptLossRequest(table_name=table_name)
    answer: admin_pb2.AcceptLossResponse = ask_admin(
        admin, lambda stub: stub.AcceptLoss(request, timeout=TIMEOUT_S)
    )
    if as_json:
        print(json.dumps(plain(answer), indent=2), file=out)
        return
    kind = "a regional table" if answer.is_regional else "a replica"
    print(f"{table_name} serves the items that it has, as {kind}", file=out)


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


def abandon_changes(
    admin: AdminTarget, table_name: str, *, as_json: bool, out: TextIO, err: TextIO
) -> None:
    """Let the deletion of a table's replica end without the changes that it waits for.

    Raises:
        Failed: The admin refused; the message says why.
    """
    asked = admin_pb2.RegionsRequest(table_name=table_name)
    for region in ask_admin(admin, lambda stub: stub.Regions(asked, timeout=TIMEOUT_S)).regions:
        for replica in (each for each in region.replicas if each.table_name == table_name):
            lacks = "at least " * bool(replica.silent_partitions) + counted(
                replica.pending_changes, "change"
            )
            tell(
                err,
                f"{region.name} lacks {lacks} of {table_name} here; its own unsent ones are not counted",
            )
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
