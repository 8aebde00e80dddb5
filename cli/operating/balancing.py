"""`quorate balancing`: sends an admin the order to pause or resume balancing."""

from typing import TextIO

from cli.connecting.connection import AdminTarget
from cli.operating.drain import TIMEOUT_S
from cli.operating.partitions import ask_admin
from proto import admin_pb2


def order_balancing(admin: AdminTarget, *, is_paused: bool, out: TextIO) -> None:
    """Send the order, and say what follows from it.

    Raises:
        Failed: The admin refuses, or does not answer.
    """
    request = admin_pb2.SetBalancingRequest(is_paused=is_paused)
    ask_admin(admin, lambda stub: stub.SetBalancing(request, timeout=TIMEOUT_S))
    if is_paused:
        print("balancing is paused; moves that have begun go on (`quorate jobs`)", file=out)
    else:
        print("balancing is resumed", file=out)
