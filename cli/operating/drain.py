"""`quorate drain`, `undrain` and `decommission`: send the order to an admin, and watch the node become empty."""

import time
from typing import Final, TextIO

import grpc

from admin.control.placing.order_names import LEFT
from cli.connecting.connection import AdminTarget, admin_stub
from cli.operating.process_table import order_state
from cli.operating.status import fetch_status
from proto import admin_pb2

TIMEOUT_S: Final = 15.0
POLL_S: Final = 1.0
FAILURES_MAX: Final = 30
"""Maximum consecutive polls without an answer from an admin while a node is watched."""


def order_node(
    admin: AdminTarget, order: str, name: str, *, waits: bool, out: TextIO, err: TextIO
) -> int:
    """Send the order; return the exit code: 0 when it is accepted (and with `waits`, done), else 1.

    Args:
        admin: The admin process to ask.
        order: `drain`, `undrain` or `decommission`.
        name: The storage node's name.
        waits: Return only when the node is empty, and decommissioned if that was ordered.
        out: Receives the result.
        err: Receives errors.
    """
    try:
        with admin_stub(admin) as stub:
            if order == "undrain":
                stub.UndrainNode(admin_pb2.UndrainNodeRequest(node_name=name), timeout=TIMEOUT_S)
            else:
                request = admin_pb2.DrainNodeRequest(
                    node_name=name, decommission=order == "decommission"
                )
                stub.DrainNode(request, timeout=TIMEOUT_S)
    except grpc.RpcError as error:
        reason = error.details() if isinstance(error, grpc.Call) else str(error)
        print(f"quorate: {reason}", file=err)
        return 1
    if order == "undrain":
        print(f"{name} holds replicas again", file=out)
    elif waits:
        return _watch(admin, order, name, out, err)
    else:
        print(f"{name} is being emptied; `quorate status` shows how far it is", file=out)
    return 0


def _watch(admin: AdminTarget, order: str, name: str, out: TextIO, err: TextIO) -> int:
    told = ""
    failures = 0
    while True:
        try:
            status = fetch_status(admin)
            trouble = "the catalog does not answer"
        except grpc.RpcError as error:
            status = admin_pb2.ClusterStatusResponse()
            trouble = (isinstance(error, grpc.Call) and error.details()) or repr(error)
        # An admin that has just started knows no node, which would look like the end.
        if not status.is_catalog_current:
            failures += 1
            if failures > FAILURES_MAX:
                print(f"quorate: the admin process at {admin}: {trouble}", file=err)
                return 1
            time.sleep(POLL_S)
            continue
        failures = 0
        node = next((n for n in status.nodes if n.name == name and n.is_current), None)
        if node is None or node.order == LEFT:
            print(f"{name}: decommissioned; its process can be stopped", file=out, flush=True)
            return 0
        if not node.order:
            print(f"quorate: {name} is not to be emptied any more", file=err)
            return 1
        text = order_state(node)
        if text != told:
            told = text
            print(f"{name}: {text}", file=out, flush=True)
        if not node.assigned_replicas and not node.replicas and order == "drain":
            return 0
        time.sleep(POLL_S)
