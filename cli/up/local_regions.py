"""`quorate up --regions`: several local clusters, each a region with data, ports and a supervisor of its own.

Every region runs as `quorate up` by itself would run it, in a folder of the data directory that has its name; so
all other commands work on it with `--data-dir DIR/REGION`. Here they are only started and stopped together.
Three regions or more also get a stretch cluster, which runs likewise in `DIR/stretch` (`stretch.py`).
"""

import contextlib
import os
import secrets
import signal
import subprocess
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from types import FrameType
from typing import Final, TextIO

from catalog.stretch import MEMBERS
from cli.up.certificates import cluster_certificates, has_checked_callers, provide_for_regions
from cli.up.cluster_file import (
    CLUSTER_FILE,
    DataDirLock,
    remove_cluster_file,
    running_supervisor,
)
from cli.up.console import shown_path
from cli.up.data_folder import open_data_folder
from cli.up.keys import ROOT_KEY_FILE, share_master_key, stored_announcement
from cli.up.local_cluster import (
    LOOPBACK,
    STRETCH,
    default_start,
    process_environment,
    reachable_host,
)
from cli.up.log_output import LOG_FILE
from cli.up.ports import PortBook, remembered_ports
from cli.up.preflight import check_data_dir, check_further_ports, check_ports
from cli.up.stretch import reserve_links, store_regions
from runtime import durable, system
from runtime.process.key_files import new_access_key
from runtime.process.logging_setup import print_whole
from runtime.settings.addresses import format_address
from runtime.settings.listeners import dax_ports_of_region

POLL_S: Final = 0.3
"""Interval for polling whether all regions are ready, or one has failed to start."""


def region_arguments(
    arguments: Sequence[str],
    data_dir: Path,
    host: str,
    ports: dict[str, tuple[int, int]],
    region_listens: Mapping[str, str] | None = None,
    dax_ports: str = "",
) -> dict[str, list[str]]:
    """The arguments of `quorate` for each region.

    Args:
        arguments: The arguments of the whole command; of a flag that is given twice the last one counts.
        data_dir: Where they all keep everything.
        host: Where clients connect.
        ports: HTTP and gRPC port of each region, by its name.
        region_listens: Where the regions reach one another, if not at their gRPC ports.
        dax_ports: The first region's `--dax-ports`.
    """
    reachable = reachable_host(host)
    addresses = region_listens or {
        region: format_address(reachable, grpc) for region, (_, grpc) in ports.items()
    }
    endpoints = ",".join(f"{region}={address}" for region, address in addresses.items())
    return {
        region: [
            *arguments,
            "--regions=",  # (none of its own: it is one of several)
            f"--region={region}",
            f"--region-endpoints={endpoints}",
            f"--data-dir={data_dir / region}",
            f"--http-port={http}",
            f"--grpc-port={grpc}",
            *([f"--region-listen={region_listens[region]}"] if region_listens else []),
            *([f"--dax-ports={dax_ports_of_region(dax_ports, place)}"] if dax_ports else []),
        ]
        for place, (region, (http, grpc)) in enumerate(ports.items())
    }


def stretch_arguments(arguments: Sequence[str], data_dir: Path) -> list[str]:
    """The arguments of `quorate` for the stretch cluster. The sizes in `arguments` are meant for the regions."""
    return [
        *arguments,
        "--regions=",
        f"--data-dir={data_dir / STRETCH}",
        f"--storage-nodes={MEMBERS}",
    ]


def last_uses(arguments: Sequence[str]) -> list[str]:
    """Return the arguments of `up` with only the last use of each flag, so that a region warns of no repetition."""
    uses: dict[str, list[str]] = {}
    words = uses[""] = []
    for word in arguments:
        if word.startswith("--"):
            words = uses[word.partition("=")[0]] = []
        words.append(word)
    return [word for words in uses.values() for word in words]


class Regions:
    """The regions' clusters and their stretch cluster, which are started and stopped together."""

    def __init__(self, names: Sequence[str], data_dir: Path, out: TextIO, err: TextIO) -> None:
        self._names = names
        self._data_dir = data_dir
        self._out = out
        self._terminal = err.fileno() if err.isatty() else None
        self._processes: list[subprocess.Popen[bytes]] = []
        self._is_stopping = False

    def step(self, text: str, start: str = "") -> None:
        """Print a line about a step that begins or is done. Safe to call from a signal handler."""
        if self._terminal is not None:
            with contextlib.suppress(OSError):
                os.write(self._terminal, f"{start}quorate: {text}\n".encode())

    def start(self, argv: Mapping[str, Sequence[str]], where: Mapping[str, str]) -> None:
        """Start each cluster with its arguments; `where` says where the regions serve."""
        what = f"{len(where)} regions{' and their stretch cluster' * (len(argv) > len(where))}"
        self.step(f"starting {what}; data is in {shown_path(self._data_dir)}")
        for number in system.stop_signals(hangup=True):
            signal.signal(number, self._on_signal)
        environment = {**os.environ, **process_environment(os.environ.get, coloured=False)}
        for region, arguments in argv.items():
            if self._is_stopping:
                break
            # (A person is told when the region is ready.)
            if self._terminal is None and region in where:
                print_whole(f"quorate: region {region} at {where[region]}", self._out)
            if running_supervisor(self._data_dir / region) is None:
                remove_cluster_file(self._data_dir / region)  # of one that was killed
            process = subprocess.Popen(
                [*default_start(), *last_uses(arguments)],
                env=environment,
                start_new_session=True,  # Ctrl-C reaches this process, which passes it on
                preexec_fn=system.die_with_parent(),
            )
            self._processes.append(process)
            if self._is_stopping:  # it was asked for while the process was made
                process.send_signal(signal.SIGTERM)

    def _on_signal(self, number: int, frame: FrameType | None) -> None:
        del number, frame
        if not self._is_stopping:
            self.step("stopping", "\r")  # over the ^C that the terminal shows
        self._stop()

    def _stop(self) -> None:
        self._is_stopping = True
        for process in self._processes:
            if process.poll() is None:
                process.send_signal(signal.SIGTERM)

    def wait(self, hint: str) -> int:
        """The highest exit code, when all have ended; one that could not start ends the others too.

        Args:
            hint: What else to know once all are ready.
        """
        files = [self._data_dir / region / CLUSTER_FILE for region in self._names]
        while running := [process for process in self._processes if process.poll() is None]:
            with contextlib.suppress(subprocess.TimeoutExpired):
                running[0].wait(POLL_S)
            if files and all(file.exists() for file in files):
                files = []
                self.step(hint)
            if not self._is_stopping and any((each.poll() or 0) > 0 for each in self._processes):
                self._stop()
        code = max((process.returncode for process in self._processes), default=0)
        if code <= 0:
            self.step(f"stopped; data is in {shown_path(self._data_dir)}")
        return code


def _shared_root_key(data_dir: Path, is_due: bool, out: TextIO) -> list[str]:
    """Return the arguments that give all regions one root key, which is generated first if `is_due`."""
    path = data_dir / ROOT_KEY_FILE
    if is_due:
        key = new_access_key(secrets.token_bytes)
        if durable.write_file(path, key.as_file(), replace=False):
            print_whole(stored_announcement(key, path, is_terminal=out.isatty()), out)
    return [f"--root-key-file={path}"] if path.exists() else []


def run_regions(
    regions: Sequence[str],
    arguments: Sequence[str],
    data_dir: Path,
    host: str,
    http_port: int,
    grpc_port: int,
    *,
    stretch_regions: Sequence[str] = (),
    shared_store: Sequence[str] = (),
    dax_ports: str = "",
    has_urls: bool = False,
    logs_are_files: bool = False,
    checks_callers: bool = False,
    has_root_key: bool = False,
    has_master_key: bool = False,
    has_tls: bool = False,
    has_cluster_tls: bool = False,
    out: TextIO = sys.stdout,
    err: TextIO = sys.stderr,
) -> int:
    """Run local clusters until SIGINT or SIGTERM, or until all have ended; the highest of their exit codes.

    Args:
        regions: The regions' names.
        arguments: See `region_arguments`.
        data_dir: See `region_arguments`.
        host: See `region_arguments`.
        http_port: The first region's HTTP port; the others have the next ones. 0: free ones are chosen, once.
        grpc_port: The first region's gRPC port, chosen as `http_port` is.
        stretch_regions: The regions of the stretch cluster, if one is to run.
        shared_store: The arguments that give the regions one backup store. The stretch cluster does not get them.
        dax_ports: See `region_arguments`.
        has_urls: Whether the operator gives `--region-urls`. Otherwise the regions name one another's ports.
        logs_are_files: Each region keeps its log in its data directory.
        checks_callers: Whether the mode is `report` or `enforce`. The regions then get loopback ports of their own
            for one another, and keep them in later runs.
        has_root_key: Whether the operator gives a root key. Otherwise the regions share a generated one.
        has_master_key: Likewise for the master key.
        has_tls: Whether the ports for clients have TLS. The regions then need ports of their own too.
        has_cluster_tls: Whether the operator gives the certificates for the links inside each cluster.
        out: Says where the regions are.
        err: Says what is being done, if it is a terminal.

    Raises:
        CannotStart: The data directory cannot be used. Nothing was made then.
        AlreadyRunning: Another supervisor has the data directory.
        PortTaken: A port that was asked for is in use.
        OSError: The data directory cannot be made.
    """
    check_data_dir(data_dir, 0)
    check_ports(host, http_port, grpc_port, len(regions))
    check_further_ports(host, dax_ports, None, len(regions))
    open_data_folder(data_dir, regions)
    lock = DataDirLock(data_dir)
    lock.acquire()
    with contextlib.ExitStack() as stack:
        stack.callback(lock.release)
        book = stack.enter_context(contextlib.closing(PortBook(data_dir)))
        ports = {
            region: (
                book.reserve(f"{region}/http", host, http_port and http_port + place, shared=True),
                book.reserve(f"{region}/grpc", host, grpc_port and grpc_port + place, shared=True),
            )
            for place, region in enumerate(regions)
        }
        has_checked = bool(remembered_ports(data_dir, "region"))
        # A port that is remembered as "region" also says that the root key has been made.
        use = "region" if checks_callers or has_checked else "replication"
        folders = [data_dir / name for name in (*regions, *[STRETCH] * bool(stretch_regions))]
        is_closed = (
            checks_callers or has_root_key or any(map(has_checked_callers, (data_dir, *folders)))
        )
        region_listens = {
            region: format_address(LOOPBACK, book.reserve(f"{region}/{use}", LOOPBACK, shared=True))
            for region in regions
            if is_closed or has_checked or has_tls
        }
        if not has_root_key:
            has_own = any((data_dir / region / ROOT_KEY_FILE).exists() for region in regions)
            is_due = checks_callers and not has_checked and not has_own
            arguments = [*arguments, *_shared_root_key(data_dir, is_due, out)]
        if not has_master_key:
            share_master_key([data_dir / region for region in regions])
        book.save()
        argv = {}
        if stretch_regions:
            store_regions(data_dir / STRETCH, stretch_regions)
            check_data_dir(data_dir / STRETCH, 0)  # one that runs must keep its ports
            stack.enter_context(reserve_links(data_dir / STRETCH))
            argv[STRETCH] = stretch_arguments(arguments, data_dir)
        if is_closed:  # before any cluster starts, since each needs those of the others
            provide_for_regions(data_dir, regions)
            for folder in () if has_cluster_tls else folders:
                cluster_certificates(folder)
        arguments = [*arguments, *shared_store]
        # Each region reserves its own ports again. If they were free until then, a region that starts faster could
        # get one of them by chance, for one of its nodes.
        book.lend()
        scheme = "https" if has_tls else "http"
        urls = {
            region: f"{scheme}://{format_address(reachable_host(host), http)}"
            for region, (http, _) in ports.items()
        }
        if not has_urls:
            arguments = [*arguments, f"--region-urls={','.join(map('='.join, urls.items()))}"]
        where = {region: f"{urls[region]}, gRPC port {grpc}" for region, (_, grpc) in ports.items()}
        argv |= region_arguments(arguments, data_dir, host, ports, region_listens, dax_ports)
        running = Regions(list(argv), data_dir, out, err)
        running.start(argv, where)
        logs = f"; their logs are {shown_path(data_dir)}/*/{LOG_FILE}" if logs_are_files else ""
        return running.wait(f"Ctrl-C stops them{logs}")
