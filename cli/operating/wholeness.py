"""`quorate wait`: return when clients would not notice the loss of any one storage node."""

import json
import time
from collections.abc import Callable
from typing import Final, TextIO

import grpc

from admin.control.placing.order_names import LEFT
from admin.control.status.node_health import node_trouble
from admin.control.status.placement_notes import shared_domain
from cli.connecting.connection import AdminTarget, NotAdmitted
from cli.operating.status import fetch_status, owner_name
from proto import admin_pb2

POLL_S: Final = 0.5
LAG_MAX: Final = 1_000
"""Maximum log entries that a replica may lack and count as caught up, provided that it then gets them."""
REPLICAS: Final = 3
REFUSED_S_MAX: Final = 15.0
"""How long a refused key is tried again: a new cluster answers before it has stored its root key."""


def lacking(status: admin_pb2.ClusterStatusResponse) -> str:
    """Return the first reason why the cluster cannot tolerate the loss of a node; empty if it can."""
    if not status.is_catalog_current:
        return "the catalog does not answer"
    nodes = [n for n in status.nodes if n.is_current and n.order != LEFT]
    for node in nodes:
        if trouble := node_trouble(node):
            return trouble
    # Partitions created in one or two failure domains get more replicas when there are three.
    domain_of = {node.node_id: node.failure_domain for node in nodes}
    domains = {node.failure_domain or node.name for node in nodes if not node.order}
    wanted = REPLICAS if len(domains) >= REPLICAS else 1
    for partition in status.partitions:
        if _is_needed(partition):
            reason = _partition_lacks(partition, wanted)
            if not reason and wanted > 1 and (shared := shared_domain(partition, domain_of)):
                reason = f"two replicas in {shared}"
            if reason:
                return f"group {partition.group} {owner_name(partition)}: {reason}"
    for node in nodes:
        if node.awaits_vectors:
            return f"{node.name} is loading vectors"
    return "" if status.is_healthy else "not healthy"


def _partition_lacks(partition: admin_pb2.PartitionState, wanted: int) -> str:
    if not partition.leader_node_id:
        return "no leader"
    if len(partition.replicas) < wanted:
        return f"{len(partition.replicas)} of {wanted} replicas"
    for replica in partition.replicas:
        where = replica.node_name or replica.node_id
        if replica.role not in ("leader", "follower"):
            return f"the replica on {where} is {replica.role}"
        # One that gets a snapshot has applied nothing, however short the log is.
        if not replica.applied_index or not 0 <= replica.lag_entries <= LAG_MAX:
            return f"the replica on {where} is {max(replica.lag_entries, 0)} entries behind"
    return ""


def _not_caught_up(
    status: admin_pb2.ClusterStatusResponse, earlier: admin_pb2.ClusterStatusResponse
) -> str:
    """Name a replica that still lacks entries which it lacked in an earlier status; empty if none does.

    Under writes every follower lags a little, so one status cannot tell it from a follower that has just stopped.
    """
    committed = {
        (partition.group, replica.replica_id): replica.applied_index + replica.lag_entries
        for partition in earlier.partitions
        for replica in partition.replicas
    }
    for partition in filter(_is_needed, status.partitions):
        for replica in partition.replicas:
            wanted = committed.get((partition.group, replica.replica_id), 0)
            if replica.lag_entries and replica.applied_index < wanted:
                where = replica.node_name or replica.node_id
                return f"group {partition.group} {owner_name(partition)}: the replica on {where} has not caught up"
    return ""


def _is_needed(partition: admin_pb2.PartitionState) -> bool:
    """Whether a partition is the catalog's, or its table still exists."""
    return bool(partition.table_name or not partition.table_id)


def wait_until_whole(
    admin: AdminTarget,
    timeout_s: float,
    *,
    as_json: bool,
    out: TextIO,
    sleep: Callable[[float], None] = time.sleep,
    now: Callable[[], float] = time.monotonic,  # noqa: TID251
) -> int:
    """Poll until the cluster tolerates the loss of a node. Return the exit code: 1 if `timeout_s` passes first.

    Args:
        admin: The admin process to ask; one that does not answer is asked again.
        timeout_s: Seconds, counted in polls and their whole seconds, so a busy cluster may get a little more.
        as_json: Print one object at the end, instead of a line for each thing waited for.
        out: Receives the output.
        sleep: Waits between polls.
        now: Monotonic seconds.

    Raises:
        NotAdmitted: The admin has refused the key for `REFUSED_S_MAX`.
    """
    waited_s = refused_s = 0.0
    told = ""
    first_whole: admin_pb2.ClusterStatusResponse | None = None
    while True:
        asked_at = now()
        try:
            status = fetch_status(admin)
            if reason := lacking(status):
                first_whole = None
            elif first_whole is not None:
                reason = _not_caught_up(status, first_whole)
            elif _not_caught_up(status, status):
                first_whole = status
                sleep(POLL_S)
                waited_s += POLL_S
                continue  # the second look is taken even if the time is over
        except NotAdmitted as error:
            if refused_s >= REFUSED_S_MAX:
                raise
            refused_s += POLL_S
            reason = str(error)
        except grpc.RpcError as error:
            said = error.details() if isinstance(error, grpc.Call) else str(error)
            reason = f"the admin process at {admin} does not answer: {said}"
        waited_s += int(now() - asked_at)  # a large cluster, or a silent admin, takes many seconds
        if not reason or waited_s >= timeout_s:
            break
        if reason != told and not as_json:
            print(f"waiting: {reason}", file=out, flush=True)
        told = reason
        sleep(POLL_S)
        waited_s += POLL_S
    if as_json:
        print(json.dumps({"is_whole": not reason, "lacking": reason}), file=out)
    elif reason:
        print(f"not within {timeout_s:g} s: {reason}", file=out)
    else:
        print("every partition has all its replicas, in step", file=out)
    return 1 if reason else 0
