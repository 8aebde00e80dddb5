"""What a local cluster consists of: a pure function from options and ports to processes and command lines."""

import os
import sys
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, Protocol

from cli.up.cluster_file import ProcessEntry
from cli.up.keys import ROOT_KEY_FILE
from runtime.process.all_settings import SETTINGS
from runtime.settings.addresses import format_address
from runtime.settings.audit import AUDIT, FILE_PREFIX
from runtime.settings.setting import ADMIN, ROUTER, STORAGE
from runtime.settings.stretch import STRETCH_REGIONS
from runtime.settings.tls import TLS, TLS_PROXY
from runtime.settings.triggers import FUNCTION_CODE, FUNCTION_ENDPOINT

LOOPBACK = "127.0.0.1"
ZONES = ("az1", "az2", "az3")
STRETCH: Final = "stretch"
"""The stretch cluster's folder beside those of the regions, and the `--region` of its admins."""
DEFAULT_STORAGE_NODES = 3
STORAGE_NODES_MAX = 99
ROUTERS_MAX = 64

ROLE_STORAGE, ROLE_ROUTER, ROLE_ADMIN = STORAGE, ROUTER, ADMIN

AUDIT_FILE: Final = "audit.jsonl"

_SETTINGS: Final = {each.flag: each for each in SETTINGS}
_ROLES: Final = {
    handed.flag: frozenset(r for each in SETTINGS if each.flag == handed.flag for r in each.of)
    for handed in SETTINGS
}
PASSED_ON: Final = {each.flag: _ROLES[each.flag] for each in SETTINGS if each.is_in_up}
"""Flags of processes that `quorate up` hands on to those roles, when it is given them."""


@dataclass(frozen=True, slots=True)
class UpOptions:
    """What `quorate up` was asked for; ports of 0 are chosen.

    With 0 `storage_nodes` there are as many as the data directory is used to. `held_nodes` are names and zones of
    those that it has already: they are started in any case. `is_one_region` says that several regions were started
    together, of which this is one. `passed_on` are flags of processes with their values. Those that came in
    `variables` go on as variables, and so do secret ones: every user of the machine can read a command line.
    `makes_master_key` says that the operator gives none, so the data directory keeps one. With `region_listen`,
    other regions have a port of their own. Only the stretch cluster has `stretch_regions`, which are its zones.
    `checks_callers` says that the flags ask for signatures or give a root key, and `inherits_region_tls` that a
    variable gives the processes `--region-tls`.
    """

    data_dir: Path
    http_port: int = 8000
    grpc_port: int = 50051
    storage_nodes: int = DEFAULT_STORAGE_NODES
    held_nodes: Sequence[tuple[str, str]] = ()
    routers: int = 1
    restart: bool = True
    region: str = "us-east-1"
    account_id: str = "000000000000"
    insecure: bool = False
    tls_proxy: bool = False
    checks_callers: bool = False
    inherits_region_tls: bool = False
    log_format: str = "auto"
    is_verbose: bool = False
    is_one_region: bool = False
    fsync: bool = True
    host: str = LOOPBACK
    passed_on: Mapping[str, str] = field(default_factory=dict)
    variables: Collection[str] = ()
    master_key_file: Path | None = None
    makes_master_key: bool = False
    root_key_file: Path | None = None
    region_listen: str | None = None
    stretch_regions: Sequence[str] = ()

    @property
    def node_names(self) -> list[tuple[str, str]]:
        """Names and zones of its storage nodes."""
        return storage_names(self.storage_nodes, self.held_nodes, self.stretch_regions or ZONES)


class ReservePort(Protocol):
    """How the plan gets a port number; `cli.up.ports.PortBook.reserve`."""

    def __call__(self, name: str, host: str, wanted: int = 0, *, shared: bool = False) -> int:
        """A port for the use `name`."""


@dataclass(frozen=True, slots=True)
class ClusterPlan:
    """The endpoints for clients and every process, in starting order, none of them running yet.

    The stretch cluster has no routers, so its endpoints are empty.
    """

    http: str
    grpc: str
    processes: list[ProcessEntry]


def plan_cluster(
    options: UpOptions,
    reserve: ReservePort,
    environment: dict[str, str],
    cwd: str,
    python: Sequence[str] | None = None,
) -> ClusterPlan:
    """Lay out the cluster: storage nodes round robin over three zones, routers likewise, one admin.

    The stretch cluster has regions for zones, an admin in each, and no routers.
    Only the two endpoints for clients listen on `options.host`; everything between processes stays on loopback.

    Args:
        options: As given by the user.
        reserve: Gives port numbers.
        environment: Variables for every process.
        cwd: Their working directory.
        python: How a process of ours is started, before its role and flags.
    """
    start = [*(python if python is not None else default_start())]
    log_format = "json" if options.log_format == "json" else "text"

    def entry(
        name: str, role: str, az: str, address: str, grpc: str, flags: list[str]
    ) -> ProcessEntry:
        metrics = format_address(LOOPBACK, reserve(f"{name}/metrics", LOOPBACK))
        common = ["--name", name, "--metrics-listen", metrics, "--log-format", log_format]
        variables, secrets = dict(environment), {}
        for flag, value in options.passed_on.items():
            setting = _SETTINGS[flag]
            if role not in _ROLES[flag]:
                continue
            if setting.is_secret:
                secrets[setting.variable] = value
            elif setting.variable in options.variables:
                variables[setting.variable] = value
            else:
                common += [flag, value]
        return ProcessEntry(
            name=name,
            role=role,
            az=az,
            pid=0,
            address=address,
            metrics=f"http://{metrics}/metrics",
            grpc=grpc,
            argv=[*start, role, *common, *flags],
            env=variables,
            secrets=secrets,
            cwd=cwd,
        )

    # The ports that people type come first: their failure is the one worth reporting.
    http_port = grpc_port = 0
    if not options.stretch_regions:
        http_port = reserve("http", options.host, options.http_port, shared=True)
        grpc_port = reserve("grpc", options.host, options.grpc_port, shared=True)

    names = options.node_names
    links = {name: format_address(LOOPBACK, reserve(f"{name}/link", LOOPBACK)) for name, _ in names}
    initial_cluster = ",".join(f"{name}@{az}={links[name]}" for name, az in names)
    catalog = ",".join(links.values())
    processes = []
    master_key = (
        ["--master-key-file", str(options.master_key_file)] if options.master_key_file else []
    )
    for name, az in names:
        grpc = format_address(LOOPBACK, reserve(f"{name}/grpc", LOOPBACK))
        flags = ["--az", az, "--data-dir", str(options.data_dir / name)]
        flags += [
            "--link-listen",
            links[name],
            "--grpc-listen",
            grpc,
            "--initial-cluster",
            initial_cluster,
            *master_key,
        ]
        flags += [] if options.fsync else ["--no-fsync"]
        processes.append(entry(name, ROLE_STORAGE, az, links[name], grpc, flags))

    identity = [
        "--catalog",
        catalog,
        "--region",
        options.region,
        "--account-id",
        options.account_id,
        *master_key,
    ]
    if AUDIT.flag not in options.passed_on:
        identity += [AUDIT.flag, f"{FILE_PREFIX}{options.data_dir / AUDIT_FILE}"]
    root_key = ["--root-key-output", str(options.data_dir / ROOT_KEY_FILE)]
    if options.root_key_file is not None:
        root_key += ["--root-key-file", str(options.root_key_file)]

    def admin(name: str, az: str, flags: list[str]) -> ProcessEntry:
        grpc = format_address(LOOPBACK, reserve(f"{name}/grpc", LOOPBACK))
        flags = ["--grpc-listen", grpc, *root_key, *flags, *identity]
        return entry(name, ROLE_ADMIN, az, grpc, grpc, flags)

    if regions := options.stretch_regions:
        flags = [STRETCH_REGIONS.flag, ",".join(regions)]
        return ClusterPlan("", "", processes + [admin(f"admin-{az}", az, flags) for az in regions])

    reachable = reachable_host(options.host)
    scheme = "https" if TLS.flag in options.passed_on else "http"
    endpoint = f"{scheme}://{format_address(reachable, http_port)}"
    functions = (
        [FUNCTION_ENDPOINT.flag, endpoint] if FUNCTION_CODE.flag in options.passed_on else []
    )
    processes.append(admin("admin-0", ZONES[0], functions))

    http = format_address(options.host, http_port)
    grpc = format_address(options.host, grpc_port)
    for number in range(options.routers):
        az = ZONES[number % len(ZONES)]
        flags = ["--az", az, "--http-listen", http, "--grpc-listen", grpc, *identity]
        flags += ["--insecure"] if options.insecure else []
        flags += [TLS_PROXY.flag] if options.tls_proxy else []
        flags += ["--region-listen", options.region_listen] if options.region_listen else []
        processes.append(entry(f"router-{number}", ROLE_ROUTER, az, http, grpc, flags))
    return ClusterPlan(
        http=endpoint,
        grpc=format_address(reachable, grpc_port),
        processes=processes,
    )


def storage_names(
    count: int, held: Sequence[tuple[str, str]] = (), zones: Sequence[str] = ZONES
) -> list[tuple[str, str]]:
    """Names and zones of the storage nodes: storage-az1-0, storage-az2-0, storage-az3-0, storage-az1-1, ...

    Args:
        count: How many nodes there are to be.
        held: The nodes that must be among them.
        zones: The zones that they are spread over.
    """
    places = (divmod(number, len(zones)) for number in range(count))
    names = [(f"storage-{zones[zone]}-{round_}", zones[zone]) for round_, zone in places]
    return names + [node for node in held if node not in names]


def reachable_host(host: str) -> str:
    """The address at which this machine reaches a socket that is bound to `host`."""
    return {"0.0.0.0": LOOPBACK, "::": "::1"}.get(host, host)


def default_start() -> list[str]:
    """This interpreter and the `quorate` command; the working directory must not shadow our packages (-P)."""
    return [sys.executable, "-P", "-m", "admin"]


def process_environment(
    inherited: Callable[[str], str | None], *, coloured: bool
) -> dict[str, str]:
    """Variables that the supervisor sets for its processes.

    Args:
        inherited: Looks a variable of the supervisor up.
        coloured: Whether the logs end on a terminal.
    """
    packages = str(Path(__file__).resolve().parents[2])
    others = inherited("PYTHONPATH")
    environment = {"PYTHONPATH": packages if not others else f"{packages}{os.pathsep}{others}"}
    if coloured:
        environment["FORCE_COLOR"] = "1"
    if inherited("MALLOC_ARENA_MAX") is None:
        # A few threads that rarely allocate need no heap of their own each: some MB per process.
        environment["MALLOC_ARENA_MAX"] = "2"
    return environment
