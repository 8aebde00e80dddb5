"""`quorate wait`: return when clients would not notice the loss of any one storage node."""

import json
import time
from collections.abc import Callable
from typing import Final, TextIO

import grpc

from admin.command.connecting.connection import AdminTarget, NotAdmitted
from admin.command.operating.status import fetch_status, owner_name
from admin.control.placing.order_names import LEFT
from admin.control.status.placement_notes import shared_domain
from proto import admin_pb2

POLL_S: Final = 0.5
LAG_MAX: Final = 1_000
"""Maximum log entries that a replica may lack and count as caught up. It gets those within milliseconds."""
REPLICAS: Final = 3
REFUSED_S_MAX: Final = 15.0
"""How long a refused key is tried again: a new cluster answers before it has stored its root key."""


def lacking(status: admin_pb2.ClusterStatusResponse) -> str:
    """Return the first reason why the cluster cannot tolerate the loss of a node; empty if it can."""
    if not status.is_catalog_current:
        return "the catalog does not answer"
    nodes = [n for n in status.nodes if n.is_current and n.order != LEFT]
    for node in nodes:
        if not node.is_reachable and (node.assigned_replicas or not node.order):
            return f"{node.name} does not answer"
    # Partitions created in one or two failure domains get more replicas when there are three.
    domain_of = {node.node_id: node.failure_domain for node in nodes}
    domains = {node.failure_domain or node.name for node in nodes if not node.order}
    wanted = REPLICAS if len(domains) >= REPLICAS else 1
    for partition in status.partitions:
        if partition.table_name or not partition.table_id:  # (else its table is gone)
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
    while True:
        asked_at = now()
        try:
            reason = lacking(fetch_status(admin))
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
