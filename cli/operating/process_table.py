"""The table of processes in `quorate status`."""

from collections.abc import Iterator
from typing import Final

from admin.control.placing.order_names import DECOMMISSION, LEFT
from cli.base.terminal import render_table
from cli.up.cluster_file import DEAD, ClusterFile
from datamodel.formatting import duration, size
from datamodel.plurals import counted
from proto import admin_pb2
from runtime.settings.setting import STORAGE

# Scripts read the first four columns of a local cluster by position, so no cell among them is empty.
_COLUMNS: Final = (
    *("PROCESS", "ROLE", "ZONE", "PID", "HOST", "RELEASE", "CPU", "FREE"),
    *("REPLICAS", "LEADERS", "ADDRESS", "STATE"),
)
_NOTHING: Final = "-"


def render_processes(status: admin_pb2.ClusterStatusResponse, cluster: ClusterFile | None) -> str:
    """Format a row for each process. A local cluster adds process ids, and the processes that no node knows."""
    rows = list(_rows(status))
    known = {(row["ROLE"], row["PROCESS"]): row for row in rows}  # a node's newest disk comes last
    for each in () if cluster is None else cluster.processes:
        if (row := known.get((each.role, each.name))) is None:
            rows.append(row := {"PROCESS": each.name, "ROLE": each.role})
        pid = "dead" if each.state == DEAD else str(each.pid)
        row |= {"ZONE": each.az, "PID": pid, "ADDRESS": each.address}
    head = [
        name for name in _COLUMNS if name not in ("PID", "HOST") or any(name in r for r in rows)
    ]
    return render_table(head, [[row.get(name) or _NOTHING for name in head] for row in rows])


def _rows(status: admin_pb2.ClusterStatusResponse) -> Iterator[dict[str, str]]:
    of_nodes = {each.name: each for each in status.health.processes if each.role == STORAGE}
    for node in status.nodes:
        row = {"PROCESS": node.name, "ROLE": STORAGE, "ZONE": node.az, "ADDRESS": node.address}
        if node.is_current and node.name in of_nodes:
            row |= _figures(of_nodes[node.name])
        if node.is_reachable:
            row |= {"REPLICAS": str(node.replicas), "LEADERS": str(node.leaders)}
        if node.host not in ("", node.name):
            row["HOST"] = node.host
        yield row | {"STATE": _node_state(node)}
    for each in status.health.processes:
        if each.role != STORAGE:
            state = each.state + f" for {duration(int(each.silent_s))}" * bool(each.silent_s)
            row = {"PROCESS": each.name, "ROLE": each.role, "ZONE": each.az, "STATE": state}
            yield row | _figures(each)


def _figures(process: admin_pb2.Process) -> dict[str, str]:
    return {
        "RELEASE": process.release,
        "CPU": f"{process.busy:.0%}" if process.HasField("busy") else "",
        "FREE": size(process.free_bytes) if process.HasField("free_bytes") else "",
    }


def _node_state(node: admin_pb2.Node) -> str:
    if not node.is_current:
        return f"replaced: its earlier disk {node.node_id}"
    state = "up" if node.is_reachable else f"unreachable: {node.error or 'no answer'}"
    if node.is_stuck:
        state = "stuck: has stopped following a leader"
    if node.passed_over:
        state += f", passed over: {node.passed_over}"
    if not node.order:
        return state
    return f"{order_state(node)}, {state}"


def order_state(node: admin_pb2.Node) -> str:
    """Describe the progress of a node that is being drained or decommissioned."""
    if node.order == LEFT:
        return "decommissioned"
    if node.assigned_replicas:
        verb = "leaving" if node.order == DECOMMISSION else "draining"
        return f"{verb}: {counted(node.assigned_replicas, 'replica')} to go"
    return "drained"
