"""`quorate partitions`, `top`, `split` and `jobs`: the commands that show and split partitions."""

import json
import time
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final, TextIO, TypeVar

import grpc

from catalog.job_kinds import SPLIT
from cli.base.terminal import plain, render_table
from cli.connecting.connection import AdminTarget, admin_stub
from cli.operating.status import TIMEOUT_S, fetch_status, owner_name
from datamodel.items.key_encoding import KEYSPACE_SIZE
from proto import admin_pb2
from raft.group import GENERATION_SHIFT
from runtime.process.channels import LARGE_ANSWERS

POLL_S: Final = 0.5
FAILURES_MAX: Final = 60
"""Maximum consecutive polls without an answer from an admin while splits are watched."""
HASH_DIGITS: Final = 8
"""Number of a hash's sixteen digits that are shown."""
HOT_SHARE: Final = 0.05
"""Minimum share of the load for a key to be shown."""
CLEAR: Final = "\x1b[H\x1b[2J"

_TERM_IN_GENERATION: Final = (1 << GENERATION_SHIFT) - 1
"""Mask for the lower half of a term, which counts elections. The upper half is the group generation."""
_SHORT_NAME: Final = (1 << 24) - 1
_REFUSALS: Final = (grpc.StatusCode.NOT_FOUND, grpc.StatusCode.FAILED_PRECONDITION)

Answer = TypeVar("Answer")


class Failed(Exception):
    """An admin process refused a call or did not answer. The message is for the user."""


def ask_admin(admin: AdminTarget, call: Callable[[Any], Answer]) -> Answer:
    """Make a call on an admin's stub, and return the answer.

    Raises:
        Failed: The admin refuses, or does not answer.
    """
    try:
        with admin_stub(admin, LARGE_ANSWERS) as stub:
            return call(stub)
    except grpc.RpcError as error:
        reason = error.details() if isinstance(error, grpc.Call) else str(error)
        if isinstance(error, grpc.Call) and error.code() in _REFUSALS:
            raise Failed(f"{reason}") from error
        raise Failed(f"the admin process at {admin}: {reason}") from error


def _status(admin: AdminTarget, table_name: str = "") -> admin_pb2.ClusterStatusResponse:
    request = admin_pb2.ClusterStatusRequest(table_name=table_name)
    answer: admin_pb2.ClusterStatusResponse = ask_admin(
        admin, lambda stub: stub.ClusterStatus(request, timeout=TIMEOUT_S)
    )
    return answer


# --- partitions and jobs ---


def show_partitions(
    admin: AdminTarget, table_name: str, *, as_json: bool, out: TextIO, by_replica: bool = False
) -> None:
    """Print the partitions of a table with its global indexes, or all (no name); with `by_replica`, their replicas.

    Raises:
        Failed: There is no such table, or no answer.
    """
    status = _status(admin, table_name)
    if any(table.name == table_name and table.is_remote for table in status.stretch.tables):
        raise Failed(
            f"{table_name} is a strong table: give --admin an admin of the stretch cluster"
        )
    if table_name and not status.partitions:
        raise Failed(f"there is no table {table_name}")
    if as_json:
        print(json.dumps([plain(each) for each in status.partitions], indent=2), file=out)
        return
    if by_replica:
        print(render_replica_states(status.partitions), file=out)
        return
    head = ["GROUP", "TABLE", "HASHES", "ITEMS", "BYTES", "READS/S", "WRITES/S", "LEADER"]
    rows = [
        [
            str(each.group),
            owner_name(each),
            _hashes(each) if each.group else "",
            str(each.item_count),
            str(each.size_bytes),
            _rate(each.read_units_s),
            _rate(each.write_units_s),
            each.leader_node_name or "(none)",
            " ".join(r.node_name for r in each.replicas if r.node_id != each.leader_node_id),
            each.not_split and f"not split: {each.not_split}",
        ]
        for each in status.partitions
    ]
    print(render_table([*head, "OTHERS", ""], rows), file=out)


def render_replica_states(partitions: Iterable[admin_pb2.PartitionState]) -> str:
    """Format each replica's place, and its state in Raft."""
    rows = [
        [
            str(partition.group),
            owner_name(partition),
            str(replica.replica_id),
            replica.node_name or replica.node_id,
            replica.az,
            replica.role,
            str(replica.term & _TERM_IN_GENERATION),
            str(replica.commit_index),
            str(replica.applied_index),
            "?" if replica.lag_entries < 0 else str(replica.lag_entries),
            f"{partition.shared_group & _SHORT_NAME:06x}" if partition.shared_group else "",
        ]
        for partition in partitions
        for replica in partition.replicas
    ]
    head = ["GROUP", "TABLE", "REPLICA", "NODE", "ZONE", "ROLE", "TERM", "COMMIT", "APPLIED"]
    return render_table([*head, "LAG", "SHARED"], rows)


def _hashes(partition: admin_pb2.PartitionState) -> str:
    """Format a partition's range of key hashes by their first digits."""
    start, end = (
        bound[KEYSPACE_SIZE:].hex().ljust(HASH_DIGITS, "0")[:HASH_DIGITS]
        for bound in (partition.start, partition.end)
    )
    is_last = partition.end[:KEYSPACE_SIZE] != partition.start[:KEYSPACE_SIZE]
    return f"{start}-{'end' if is_last else end}"


def _rate(units: float) -> str:
    return f"{units:.0f}" if units >= 10 or units == 0 else f"{units:.1f}"


def show_jobs(admin: AdminTarget, *, as_json: bool, out: TextIO) -> None:
    """Print the long operations that are under way.

    Raises:
        Failed: No answer.
    """
    jobs = _status(admin).jobs
    if as_json:
        print(json.dumps([plain(job) for job in jobs], indent=2), file=out)
    elif jobs:
        rows = [[job.job_id, job.kind, job.step, job.table_name, job.progress] for job in jobs]
        print(render_table(["JOB", "KIND", "STEP", "TABLE", "PROGRESS"], rows), file=out)
    else:
        print("no jobs", file=out)


# --- top ---


def show_top(
    admin: AdminTarget,
    table_name: str,
    *,
    partitions: int,
    keys: int,
    every_s: float | None,
    as_json: bool,
    out: TextIO,
) -> None:
    """Print tables' use of their throughput, their hottest partition keys, and the busiest partitions.

    Args:
        admin: The admin process to ask.
        table_name: Show only this table; empty for all.
        partitions: How many partitions to show.
        keys: How many of each partition's hottest keys to show.
        every_s: Seconds between polls, which go on until interrupted; None to poll once.
        as_json: Print one line of JSON for each poll.
        out: Receives the output. A terminal shows only the newest poll.

    Raises:
        Failed: There is no such table, or no answer.
    """
    request = admin_pb2.HotPartitionsRequest(
        table_name=table_name, partitions=partitions, keys=keys
    )
    while True:
        found: admin_pb2.HotPartitionsResponse = ask_admin(
            admin, lambda stub: stub.HotPartitions(request, timeout=TIMEOUT_S)
        )
        if as_json:
            shown = {
                "tables": [plain(each) for each in found.tables],
                "partition_keys": [plain(each) for each in found.partition_keys],
                "partitions": [_hot_as_dict(each) for each in found.partitions],
            }
            print(json.dumps(shown), file=out)
        else:
            above = [*_render_uses(found.tables), *_render_partition_keys(found.partition_keys)]
            text = "\n".join([*above, _render_top(found.partitions)])
            print(f"{CLEAR}{text}" if every_s is not None and out.isatty() else text, file=out)
        out.flush()
        if every_s is None:
            return
        try:
            time.sleep(every_s)
        except KeyboardInterrupt:  # the way to end it
            return


def _hot_as_dict(hot: admin_pb2.HotPartitionsResponse.Partition) -> dict[str, Any]:
    return plain(hot.state) | {"keys": [plain(key) for key in hot.keys]}


def _render_uses(uses: Sequence[admin_pb2.TableUse]) -> list[str]:
    """Format the throughput that tables and indexes use against their limits; empty if none is used."""
    if not uses:
        return []
    rows = []
    for use in uses:
        name = f"{use.table_name}/{use.index_name}" if use.index_name else use.table_name
        cells = [name]
        for kind in (use.reads, use.writes):
            is_used = kind.limit > 0
            cells += [
                _rate(kind.used_s),
                _rate(kind.limit) if is_used else "",
                f"{kind.left:.0f}" if is_used else "",
                str(kind.refused) if is_used else "",
            ]
        rows.append(cells)
    head = ["TABLE", "READS/S", "OF", "UNUSED", "REFUSED", "WRITES/S", "OF", "UNUSED", "REFUSED"]
    return [render_table(head, rows), ""]


def _render_partition_keys(
    keys: Sequence[admin_pb2.HotPartitionsResponse.PartitionKey],
) -> list[str]:
    """The partition keys that stand out in their table or index; nothing if none does."""
    rows = [
        [
            f"{each.table_name}/{each.index_name}" if each.index_name else each.table_name,
            f"{each.share:.0%}",
            str(each.partitions),
            each.key,
        ]
        for each in keys
        if each.share >= HOT_SHARE
    ]
    head = ["TABLE", "SHARE", "PARTITIONS", "HOTTEST PARTITION KEYS"]
    return [render_table(head, rows), ""] if rows else []


def _render_top(partitions: Sequence[admin_pb2.HotPartitionsResponse.Partition]) -> str:
    if not partitions:
        return "nothing is being read or written"
    rows = []
    for hot in partitions:
        state = hot.state
        first = [
            str(state.group),
            owner_name(state),
            _rate(state.read_units_s),
            _rate(state.write_units_s),
            state.leader_node_name or "(none)",
        ]
        shown = [(f"{k.share:.0%}", k.key) for k in hot.keys if k.share >= HOT_SHARE]
        shown = shown or [("", "(spread over many items)" if hot.keys else hot.key_refusal)]
        if state.not_split:
            shown.append(("", f"not split: {state.not_split}"))
        for place, (share, text) in enumerate(shown):
            rows.append([*(first if place == 0 else [""] * len(first)), share, text])
    head = ["GROUP", "TABLE", "READS/S", "WRITES/S", "LEADER", "SHARE", "HOTTEST KEYS"]
    return render_table(head, rows)


# --- split ---


def split_partitions(
    admin: AdminTarget, target: str, *, by_load: bool, waits: bool, as_json: bool, out: TextIO
) -> int:
    """Split partitions; return the exit code: 0 when all of them are being split (with `waits`: are split).

    Args:
        admin: The admin process to ask.
        target: A table's name, or a group's number.
        by_load: Halve the load instead of the bytes.
        waits: Return only when it is done.
        as_json: Print JSON.
        out: Receives the output.

    Raises:
        Failed: There is nothing of that name, or no answer.
    """
    request = admin_pb2.SplitPartitionsRequest(target=target, by_load=by_load)
    answer: admin_pb2.SplitPartitionsResponse = ask_admin(
        admin, lambda stub: stub.SplitPartitions(request, timeout=TIMEOUT_S)
    )
    partitions = list(answer.partitions)
    if waits:
        _wait(admin, partitions)
    if as_json:
        print(json.dumps([plain(each) for each in partitions], indent=2), file=out)
    else:
        done = "split" if waits else "is being split"
        for each in partitions:
            text = f"{done}; group {each.child} has the upper part"
            print(
                f"group {each.group}: {(each.reason and f'not split: {each.reason}') or text}",
                file=out,
            )
    return int(any(each.reason for each in partitions))


def _wait(
    admin: AdminTarget, partitions: Iterable[admin_pb2.SplitPartitionsResponse.Partition]
) -> None:
    """Wait until no partition is being split; those that could not be split have their reasons then."""
    open_ = {each.group: each for each in partitions if not each.reason}
    failures = 0
    while open_:
        try:
            status = fetch_status(admin)
        except grpc.RpcError as error:
            failures += 1
            if failures > FAILURES_MAX:
                raise Failed(f"the admin process at {admin} does not answer") from error
            time.sleep(POLL_S)
            continue
        failures = 0
        known = {each.group: each for each in status.partitions}
        running = {job.job_id.rpartition("-")[2] for job in status.jobs if job.kind == SPLIT.name}
        for group, each in list(open_.items()):
            if each.child in known:
                del open_[group]
            elif str(group) not in running:
                state = known.get(group)
                each.reason = (state and state.not_split) or "it, or its table, is gone"
                del open_[group]
        if open_:
            time.sleep(POLL_S)
