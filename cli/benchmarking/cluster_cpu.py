"""Measures the CPU that a Quorate cluster spends on a run, from the metrics of its processes."""

import argparse
import re
from collections.abc import Mapping, Sequence
from contextlib import closing
from http.client import HTTPConnection, HTTPException
from typing import Final, NamedTuple
from urllib.parse import urlsplit

from cli.benchmarking.sizing import ZONES
from cli.connecting.connection import NotAdmitted
from cli.connecting.flags import find_admin, named_admin
from cli.up.cluster_file import ClusterFileError, read_cluster_file
from runtime.process.key_files import BadKey

_METRICS_BYTES_MAX: Final = 64 << 20
"""Several times the metrics of a storage node with thousands of replicas."""
_SAMPLE: Final = rb"(?:\{.*\})? ([0-9]+(?:\.[0-9]+)?(?:e[+-]?[0-9]{1,2})?)$"
_CPU: Final = re.compile(rb"^process_cpu_seconds_total" + _SAMPLE, re.MULTILINE)
_STARTED: Final = re.compile(rb"^process_start_time_seconds" + _SAMPLE, re.MULTILINE)
_CALLS: Final = re.compile(rb"^quorate_router_requests_total" + _SAMPLE, re.MULTILINE)
CPU_S_MIN: Final = 0.5
"""The least CPU time that is a measurement. The system counts each process's in steps of 10 ms."""


class NotMeasured(Exception):
    """The cluster's CPU is not known. The message says why, as a clause."""


class Reading(NamedTuple):
    """The counters of one process; `calls` are those that it has answered as a router."""

    started_s: float
    cpu_s: float
    calls: float
    is_storage_node: bool


class Usage(NamedTuple):
    """What a cluster has spent between two readings, and how many storage nodes it has."""

    cpu_s: float
    storage_nodes: int


def find_processes(flags: argparse.Namespace, environment: Mapping[str, str]) -> list[str]:
    """Return the addresses of the metrics that the flags lead to. Raises `NotMeasured`."""
    if flags.cpu_from:
        nodes = _storage_nodes(flags, environment) if flags.admin else []
        return list(dict.fromkeys([*flags.cpu_from, *nodes]))
    if flags.endpoint_url or named_admin(flags):
        raise NotMeasured("--cpu-from names no processes of a Quorate cluster")
    try:
        processes = read_cluster_file(flags.data_dir).processes
    except ClusterFileError as error:
        raise NotMeasured(str(error)) from None
    return [urlsplit(each.metrics).netloc for each in processes if each.metrics]


def _storage_nodes(flags: argparse.Namespace, environment: Mapping[str, str]) -> list[str]:
    import grpc  # slow to import, and needed by nothing else here

    from cli.operating.status import fetch_status

    try:
        nodes = fetch_status(find_admin(flags, environment)[0]).nodes
    except grpc.RpcError as error:
        raise NotMeasured(
            f"the admin at {flags.admin} does not answer ({error.code().name})"
        ) from None
    except (BadKey, NotAdmitted, ClusterFileError) as error:
        raise NotMeasured(f"the admin does not list its storage nodes: {error}") from None
    return [node.metrics_address for node in nodes if node.is_reachable]


def read_processes(addresses: Sequence[str], timeout_s: float) -> dict[str, Reading]:
    """Return the counters of each process, by its address. Raises `NotMeasured`."""
    readings = {}
    for address in addresses:
        try:
            with closing(HTTPConnection(address, timeout=timeout_s)) as connection:
                connection.request("GET", "/metrics")
                text = connection.getresponse().read(_METRICS_BYTES_MAX)
        except (OSError, HTTPException, UnicodeError) as error:
            raise NotMeasured(f"the metrics at {address} cannot be read ({error!r})") from None
        cpu, started = _CPU.search(text), _STARTED.search(text)
        if not (cpu and started):
            raise NotMeasured(f"{address} shows no process_cpu_seconds_total")
        calls = sum(map(float, _CALLS.findall(text)))
        is_storage_node = b"\nquorate_storagenode_" in text
        readings[address] = Reading(float(started[1]), float(cpu[1]), calls, is_storage_node)
    return readings


def usage_between(
    before: Mapping[str, Reading], after: Mapping[str, Reading], served: int
) -> Usage:
    """Return what the processes have spent on a run with `served` requests. Pure.

    Raises:
        NotMeasured: The figure would mislead.
    """
    for address, reading in after.items():
        if reading.started_s != before[address].started_s:
            raise NotMeasured(f"the process at {address} has restarted")
    calls = sum(after[each].calls - before[each].calls for each in after)
    if calls < served:
        raise NotMeasured(
            f"the routers that were read answered only {calls:,.0f} of {served:,} requests"
        )
    storage_nodes = sum(each.is_storage_node for each in after.values())
    if storage_nodes < ZONES:
        raise NotMeasured(f"a write takes {ZONES} storage nodes, and {storage_nodes} were read")
    cpu_s = sum(after[each].cpu_s - before[each].cpu_s for each in after)
    if cpu_s < CPU_S_MIN or not served:
        raise NotMeasured("the run was too small to measure the cluster's CPU")
    return Usage(cpu_s, storage_nodes)
