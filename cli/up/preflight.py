"""Checks for what would keep a local cluster from starting, before anything is created.

The processes report to the supervisor what only they can detect: see `process_log`.
"""

import os
import shutil
from pathlib import Path
from typing import Final

from cli.up.cluster_file import AlreadyRunning, CannotStart, running_supervisor
from cli.up.held_nodes import held_nodes
from cli.up.ports import check_free
from runtime.settings.addresses import parse_listen
from runtime.settings.listeners import (
    DAX_PORTS,
    VPC_ENDPOINTS,
    dax_ports_of_region,
    load_vpc_endpoints,
    parse_ports,
)

MEGABYTE: Final = 1_000_000
FREE_MB_MIN: Final = 20
"""Minimum free disk space for each new storage node. A node does not start with less than 16 MiB."""


def check_data_dir(data_dir: Path, new_nodes: int) -> None:
    """Check that a cluster can keep its data in a directory. Creates nothing.

    Args:
        data_dir: The data directory; it need not exist.
        new_nodes: How many storage nodes will begin there, if it holds none yet.

    Raises:
        CannotStart: The directory cannot be written, or its disk is full.
        AlreadyRunning: Another supervisor has it.
    """
    there = next(path for path in (data_dir, *data_dir.parents) if path.exists())
    if not there.is_dir():
        raise CannotStart(f"{there} is not a folder; choose another one with --data-dir")
    if not os.access(there, os.R_OK | os.W_OK | os.X_OK):
        raise CannotStart(
            f"cannot write to {there}; make it writable, or choose another folder with --data-dir"
        )
    if there == data_dir and (pid := running_supervisor(data_dir)) is not None:
        raise AlreadyRunning(data_dir, pid)
    free_mb = shutil.disk_usage(there).free // MEGABYTE
    needed_mb = 1 if held_nodes(data_dir) else new_nodes * FREE_MB_MIN
    if free_mb < needed_mb:
        raise CannotStart(
            f"the disk of {there} is full: {free_mb} MB are free, and the cluster needs {needed_mb} MB to start;"
            " make room, or choose another folder with --data-dir"
        )


def check_ports(host: str, http_port: int, grpc_port: int, count: int = 1) -> None:
    """Check that the ports for clients are free; 0 is any. `count` consecutive ports are checked.

    Raises:
        PortTaken: One is not.
    """
    for flag, first in (("--http-port", http_port), ("--grpc-port", grpc_port)):
        for port in range(first, first + count) if first else ():
            check_free(host, port, flag)


def check_further_ports(
    host: str, dax_ports: str | None, vpc_endpoints: str | None, regions: int = 1
) -> None:
    """Check that the ports of these two settings are free. Routers would share them with another cluster's."""
    for place in range(regions):
        for port in parse_ports(dax_ports_of_region(dax_ports or "", place)):
            check_free(host, port, DAX_PORTS.flag)
    for endpoint in load_vpc_endpoints(vpc_endpoints or ""):
        check_free(*parse_listen(endpoint.listen), VPC_ENDPOINTS.flag)
