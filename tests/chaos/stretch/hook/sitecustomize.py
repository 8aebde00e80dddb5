"""Python imports this at its start. It puts a storage node, router or admin into its region.

The process then connects to other regions through the proxy (`../proxy.py`), and has its region's wrong clock.
`STRETCH_PROXY` is the proxy's control socket, and `STRETCH_CLOCKS` has each region's offset in seconds, as JSON.
A process that has read the wrong clock leaves a file beside that socket.
"""

import functools
import json
import os
import socket
import sys
import time

LOOPBACK = "127.0.0.1"


def own_region(regions):
    """Return the region of this process; None for a supervisor or a command."""
    words = sys.orig_argv
    if not {"storagenode", "router", "admin"} & set(words[4:5]):  # python -P -m admin ROLE
        return None
    # A process of the stretch cluster has the region in its name. Others have it as `--region`, or in their folder.
    flags = ("--name", "--region", "--data-dir")
    values = [os.path.join(*words[words.index(f) + 1].split("/")[-2:]) for f in flags if f in words]
    return next(region for value in values for region in regions if region in value)


@functools.cache
def port_for(region, port):
    """Return the port at which this region reaches another port."""
    with socket.socket(socket.AF_UNIX) as control:
        control.connect(os.environ["STRETCH_PROXY"])
        control.sendall(json.dumps(["route", region, port]).encode() + b"\n")
        return json.loads(control.recv(64))


def use_proxy(region):
    """Lead links and gRPC channels to other regions through the proxy."""
    import grpc
    import uvloop

    create_connection, insecure_channel = uvloop.Loop.create_connection, grpc.aio.insecure_channel

    def connect(loop, protocol, host=None, port=None, **named):
        if host == LOOPBACK:
            port = port_for(region, port)
        return create_connection(loop, protocol, host, port, **named)

    def open_channel(address, **named):
        host, _, port = address.rpartition(":")
        if host == LOOPBACK:
            address = f"{host}:{port_for(region, int(port))}"
        return insecure_channel(address, **named)

    uvloop.Loop.create_connection = connect
    grpc.aio.insecure_channel = open_channel


def set_clock(offset_s):
    """Give `main.py`, where a process gets its wall clock, a wrong one.

    Others keep the true time: gRPC compares the deadlines that it computes with the kernel's clock.
    """
    true_time = time.time

    @functools.cache
    def leave_proof():
        with open(f"{os.environ['STRETCH_PROXY']}.clock-{os.getpid()}", "wb"):
            pass

    def wrong_time():
        leave_proof()
        return true_time() + offset_s

    def clock(_):
        is_main = sys._getframe(1).f_globals.get("__name__", "").endswith(".main")
        return wrong_time if is_main else true_time

    time.__class__ = type("module", (type(time),), {"time": property(clock)})


CLOCKS = json.loads(os.environ["STRETCH_CLOCKS"])
if REGION := own_region(CLOCKS):
    use_proxy(REGION)
    set_clock(CLOCKS[REGION])
