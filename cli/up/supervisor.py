"""Runs a local cluster in the foreground: starts every process, watches them, restarts the dead, stops all.

This module handles processes and signals. What the cluster consists of is decided in `local_cluster.py`. The
supervisor is no part of the cluster's workings: it may be slow or stopped and requests go on. It stays small:
nothing here imports gRPC.

On Linux a process of the cluster never outlives its supervisor: the kernel kills it when the supervisor ends,
however that ends. On macOS it outlives a supervisor that is killed with SIGKILL.
"""

import asyncio
import contextlib
import logging
import os
import signal
import socket
import ssl
import subprocess
import sys
from collections import Counter
from collections.abc import Callable
from dataclasses import replace
from typing import TextIO
from urllib.parse import urlsplit

from cli.up.certificates import CLUSTER_CERTS, with_own_certificates
from cli.up.cluster_file import (
    DEAD,
    RUNNING,
    ClusterFile,
    DataDirLock,
    ProcessEntry,
    remove_cluster_file,
    write_cluster_file,
)
from cli.up.copied import settle_identity
from cli.up.data_folder import open_data_folder
from cli.up.held_nodes import held_nodes, usual_count
from cli.up.keys import ROOT_KEY_FILE, master_key_warning, own_master_key, stored_announcement
from cli.up.local_cluster import (
    DEFAULT_STORAGE_NODES,
    ROLE_ADMIN,
    ROLE_ROUTER,
    ROLE_STORAGE,
    ClusterPlan,
    UpOptions,
    plan_cluster,
    process_environment,
)
from cli.up.log_output import pump_lines
from cli.up.memory import MemoryWatch, describe_need, explain_kill, needed_mb
from cli.up.outputs import Outputs
from cli.up.ports import PortBook
from cli.up.preflight import check_data_dir, check_further_ports, check_ports
from cli.up.process_log import EXIT_IS_COPY, HOPELESS, ProcessLog, describe_exit
from runtime import system
from runtime.process.key_files import BadKey, read_access_key
from runtime.process.lifetime import start_again
from runtime.process.listening import STDIN_LISTENS, hold_socket
from runtime.process.logging_setup import print_whole
from runtime.settings.encryption import ENCRYPTION, OFF
from runtime.settings.listeners import DAX_PORTS, VPC_ENDPOINTS
from runtime.settings.tls import CLUSTER_TLS
from runtime.time_bounds import STOP_S

log = logging.getLogger(__name__)

# Delay before the n-th restart in a row; a process that lived for LIVED_S starts again at the front.
RESTART_BACKOFF_S = (0.2, 0.5, 1.0, 2.0, 5.0, 10.0)
LIVED_S = 30.0
# Maximum deaths of one process, or kills for lack of memory, before a cluster that never was ready gives up.
# Long lives count too: a node whose damaged disk is needed exits only after half a minute.
START_ATTEMPTS_MAX = 5
COPIES_WAIT_S = 3.0
READY_POLL_S = 0.1
READY_REPORT_S = 10.0
PROBE_TIMEOUT_S = 2.0
# Interval for retrying to write the cluster's file on a full disk.
PUBLISH_AGAIN_S = 1.0

# Interval for looking whether a cluster with plain links has been asked for certificates.
CERTIFICATES_POLL_S = 0.5

STOP_ORDER = (ROLE_ROUTER, ROLE_ADMIN, ROLE_STORAGE)

EXIT_NO_COMMAND = 127
"""The exit code for a command that cannot be run, as in a shell."""


class _IsCopy(Exception):
    """The storage nodes have found their originals running. All processes are stopped."""


class _NeedsCertificates(Exception):
    """The cluster has begun to enforce while its links were plain. All processes are stopped."""


def restart_delay(deaths_in_a_row: int) -> float:
    """Seconds to wait before starting a process again that died for the n-th time (from 1)."""
    return RESTART_BACKOFF_S[min(deaths_in_a_row, len(RESTART_BACKOFF_S)) - 1]


class SupervisedProcess:
    """One process, started again (unless told otherwise) whenever it dies, until `stop`.

    With `holds_port`, its HTTP port stays open in between (`runtime.process.listening`).
    """

    def __init__(
        self,
        entry: ProcessEntry,
        process_log: ProcessLog,
        restart: bool,
        on_change: Callable[[], None],
        on_death: Callable[["SupervisedProcess", int], None],
        *,
        holds_port: bool,
    ) -> None:
        self.entry = entry
        self._holds_port = holds_port
        self._socket: socket.socket | None = None
        self.log = process_log
        self._restart = restart
        self._on_change = on_change
        self._on_death = on_death
        self._preexec = system.die_with_parent()
        self._process: asyncio.subprocess.Process | None = None
        self._stopping = asyncio.Event()
        self._task: asyncio.Task[None] | None = None

    def start(self) -> None:
        """Start the process and the task that watches it."""
        self._task = asyncio.get_running_loop().create_task(self._watch(), name=self.entry.name)

    async def stop(self, timeout_s: float) -> None:
        """SIGTERM, then SIGKILL for one that is still there after `timeout_s`; returns when it is gone."""
        self._stopping.set()
        if self._task is None:
            return
        self._signal(signal.SIGTERM)
        self._signal(signal.SIGCONT)  # a paused process would not handle it otherwise
        done, _ = await asyncio.wait({self._task}, timeout=timeout_s)
        if not done:
            log.warning(
                "process does not stop, killing it", extra={"process_name": self.entry.name}
            )
            self._signal(signal.SIGKILL)
        await self._task
        if self._socket is not None:
            self._socket.close()

    def kill(self) -> None:
        """SIGKILL at once and no restart."""
        self._stopping.set()
        self._signal(signal.SIGKILL)

    def _signal(self, number: signal.Signals) -> None:
        if self._process is not None and self._process.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                self._process.send_signal(number)

    async def _watch(self) -> None:
        loop, deaths_in_a_row = asyncio.get_running_loop(), 0
        while not self._stopping.is_set():
            started = loop.time()
            code = await self._run_once()
            if self._stopping.is_set():
                break
            deaths_in_a_row = 1 if loop.time() - started > LIVED_S else deaths_in_a_row + 1
            self._on_death(self, code)
            if not self._restart:
                return
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(restart_delay(deaths_in_a_row)):
                    await self._stopping.wait()

    async def _run_once(self) -> int:
        self.log.begin()
        environment = {**os.environ, **self.entry.env, **self.entry.secrets}
        try:
            if self._holds_port:
                self._socket = self._socket or hold_socket(self.entry.address)
                environment[STDIN_LISTENS] = "1"
            process = await asyncio.create_subprocess_exec(
                *self.entry.argv,
                stdin=self._socket.fileno() if self._socket else subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                cwd=self.entry.cwd,
                env=environment,
                # A session of its own: Ctrl-C reaches the supervisor only, which stops things in order.
                start_new_session=True,
                preexec_fn=self._preexec,
            )
        except OSError as error:
            self.log.write_line(f"cannot be started: {error}")
            return EXIT_NO_COMMAND
        self._process = process
        self._become(RUNNING, process.pid)
        if self._stopping.is_set():
            self._signal(signal.SIGTERM)
        assert process.stdout is not None
        pump = asyncio.create_task(pump_lines(process.stdout, "", self.log))
        try:
            code = await process.wait()
        finally:
            self._become(DEAD, process.pid)
            # The pipe ends with the process, unless a stray child of it holds the other end.
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(1.0):
                    await pump
        return code

    def _become(self, state: str, pid: int) -> None:
        self.entry = replace(self.entry, state=state, pid=pid)
        self._on_change()


class Supervisor:
    """A whole local cluster, from `run` to the end of `run`.

    Attributes:
        is_copy: Whether it never was ready because a storage node found its original running.
        needs_certificates: Whether it has stopped only to start again with certificates.
    """

    def __init__(
        self,
        options: UpOptions,
        plan: ClusterPlan,
        outputs: Outputs,
        memory: MemoryWatch,
    ) -> None:
        self._options = options
        self._plan = plan
        self._outputs = outputs
        self._console = outputs.console
        self._memory = memory
        self._killed = 0  # for want of memory, any of them
        self._failed_starts: Counter[str] = Counter()
        self._ready = False
        self.is_copy = False
        self.needs_certificates = False
        self._failed_to_start: str | None = None
        self._publish_again: asyncio.TimerHandle | None = None
        self._stop_requested = asyncio.Event()
        self._stops_asked = 0
        self._processes = [
            SupervisedProcess(
                entry,
                outputs.log_of(entry.name),
                options.restart,
                self._publish,
                self._died,
                # Beside other routers, the socket of a dead one would keep its share of the clients waiting.
                holds_port=options.restart and options.routers == 1 and entry.role == ROLE_ROUTER,
            )
            for entry in plan.processes
        ]

    @property
    def failed_to_start(self) -> str | None:
        """Which process kept the cluster from ever being ready, and why."""
        return self._failed_to_start

    def request_stop(self) -> None:
        """Stop everything in order; asked a second time, kill everything at once."""
        self._stops_asked += 1
        self.needs_certificates = False
        self._console.stopping()
        self._stop_requested.set()
        if self._stops_asked > 1:
            for process in self._processes:
                process.kill()

    async def run(self, on_ready: Callable[[ClusterPlan], None]) -> None:
        """Start all processes, call `on_ready`, watch them until a stop is requested, and stop them."""
        for process in self._processes:
            process.start()
        readiness = asyncio.create_task(self._announce_when_ready(on_ready))
        try:
            await self._stop_requested.wait()
        finally:
            readiness.cancel()
            self._ready = False
            remove_cluster_file(self._options.data_dir)
            await self._stop_all()
            with contextlib.suppress(asyncio.CancelledError):
                await readiness

    async def _stop_all(self) -> None:
        for role in STOP_ORDER:
            group = [process for process in self._processes if process.entry.role == role]
            await asyncio.gather(*(process.stop(STOP_S) for process in group))

    def _publish(self) -> None:
        """Write the cluster's file. If that fails it is retried later, and supervision goes on."""
        if self._publish_again is not None:
            self._publish_again.cancel()
            self._publish_again = None
        if not self._ready:
            return
        entries = [process.entry for process in self._processes]
        cluster = ClusterFile(self._plan.http, self._plan.grpc, os.getpid(), entries)
        try:
            write_cluster_file(self._options.data_dir, cluster)
        except OSError as error:
            log.warning("the cluster's file cannot be written", extra={"reason": str(error)})
            loop = asyncio.get_running_loop()
            self._publish_again = loop.call_later(PUBLISH_AGAIN_S, self._publish)

    def _died(self, process: SupervisedProcess, code: int) -> None:
        name, reason = process.entry.name, describe_exit(code)
        if code == -signal.SIGKILL:
            needed = needed_mb(each.entry.role for each in self._processes)
            cause = explain_kill(self._memory, needed)
            self._killed += bool(cause)
        else:
            cause = process.log.last_words()
        told = {"process_name": name, "reason": reason}
        log.error("process died", extra={**told, "cause": cause} if cause else told)
        self._failed_starts[name] += not self._ready
        is_hopeless = (
            not self._options.restart
            or max(self._failed_starts[name], self._killed) >= START_ATTEMPTS_MAX
            or code in HOPELESS
        )
        # Once the cluster was ready, a dead process is a transient failure, and an operator may repair what keeps
        # it from starting. With --no-restart it is left dead, on purpose.
        if is_hopeless and not self._ready:
            if self._failed_to_start is None:
                self.is_copy = code == EXIT_IS_COPY
                self._failed_to_start = (
                    f"{name} cannot start: {cause}"
                    if cause and code in HOPELESS
                    else f"{name} did not start: {cause or reason}{self._outputs.where_logs_are}"
                )
                self._stop_requested.set()
            return
        if code == -signal.SIGKILL:
            cause = cause.partition(":")[0]  # (the figures were shown at the start)
        again = "; it is started again" if self._options.restart else ""
        self._console.warn(f"{name} ended ({reason}){': ' if cause else ''}{cause}{again}")

    async def _announce_when_ready(self, on_ready: Callable[[ClusterPlan], None]) -> None:
        loop = asyncio.get_running_loop()
        waiting_since = loop.time()
        waiting = {process.entry.name: process.entry.metrics for process in self._processes}
        probe = "/readyz?exclude=copies"  # the cluster serves while a node is being rebuilt
        waiting = {name: url.removesuffix("/metrics") + probe for name, url in waiting.items()}
        if self._plan.http:
            waiting["http endpoint"] = f"{self._plan.http}/readyz"
        while waiting:
            names = list(waiting)
            answers = await asyncio.gather(*(answers_ok(waiting[name]) for name in names))
            for name, ready in zip(names, answers, strict=True):
                if ready:
                    del waiting[name]
            if waiting:
                if loop.time() - waiting_since > READY_REPORT_S:
                    waiting_since = loop.time()
                    log.info("still waiting", extra={"waiting_for": ", ".join(waiting)})
                    self._console.still_waiting(", ".join(waiting))
                await asyncio.sleep(READY_POLL_S)
        await self._await_copies()
        self._ready = True
        self._publish()
        on_ready(self._plan)
        if CLUSTER_TLS.flag not in self._options.passed_on:
            await self._stop_for_certificates()

    async def _stop_for_certificates(self) -> None:
        """Stop the cluster as soon as `close_links` asks for that."""
        while not (self._options.data_dir / CLUSTER_CERTS).exists():  # noqa: ASYNC110
            await asyncio.sleep(CERTIFICATES_POLL_S)
        log.info(
            notice := "the cluster enforces now, and starts again with certificates on its links"
        )
        self._console.warn(notice)
        self.needs_certificates = not self._stops_asked
        self._stop_requested.set()

    async def _await_copies(self) -> None:
        """Give storage nodes a moment to find that they have all their copies, so that `/readyz` agrees."""
        now = asyncio.get_running_loop().time
        end = now() + COPIES_WAIT_S
        for process in self._processes:
            url = process.entry.metrics.removesuffix("/metrics") + "/readyz"
            while now() < end and not await answers_ok(url):  # noqa: ASYNC110
                await asyncio.sleep(READY_POLL_S)


async def answers_ok(url: str) -> bool:
    """Whether a GET of a URL is answered with status 200 in time."""
    parts = urlsplit(url)
    target = f"{parts.path}?{parts.query}" if parts.query else parts.path
    tls = None
    if parts.scheme == "https":
        # The probe asks our own child and sends no secret. The certificate may be for a public name only.
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
    try:
        async with asyncio.timeout(PROBE_TIMEOUT_S):
            reader, writer = await asyncio.open_connection(parts.hostname, parts.port, ssl=tls)
            try:
                writer.write(f"GET {target} HTTP/1.1\r\nHost: {parts.netloc}\r\n\r\n".encode())
                status = await reader.readline()
            finally:
                writer.close()
    except (OSError, TimeoutError, ValueError):
        return False
    return status.split(b" ")[1:2] == [b"200"]


async def _supervise(
    options: UpOptions, plan: ClusterPlan, outputs: Outputs, stdout: TextIO, notice: str = ""
) -> str | None:
    """Print `notice`, and run the cluster until it is stopped; return why it never was ready, if it was not."""
    memory, console = MemoryWatch(), outputs.console
    if notice:
        log.warning("%s", notice)
        console.warn(notice)
    supervisor = Supervisor(options, plan, outputs, memory)
    system.on_stop_signals(supervisor.request_stop, hangup=True)
    needed = needed_mb(entry.role for entry in plan.processes)
    limit = memory.limit_mb()
    if limit is not None and limit < needed:
        log.warning("little memory", extra={"allowed_mb": limit, "needed_mb": needed})
        console.warn(f"little memory: {describe_need(limit, needed)}; it may fail")
    key_file = options.data_dir / ROOT_KEY_FILE
    had_key = key_file.exists()

    def announce(ready: ClusterPlan) -> None:
        if not had_key:
            with contextlib.suppress(BadKey, OSError):  # there is none, or nobody reads
                key = read_access_key(key_file)
                print_whole(stored_announcement(key, key_file, is_terminal=stdout.isatty()), stdout)
        if not options.held_nodes and options.passed_on.get(ENCRYPTION.flag) != OFF:
            log.info("%s", warning := master_key_warning(options.master_key_file))
            console.after_ready(warning)
        if options.stretch_regions:
            console.stretch_ready(options.stretch_regions, outputs.hint)
            return
        log.info("the console is served", extra={"url": f"{ready.http}/console/"})
        console.ready(ready.http, ready.grpc, outputs.hint)

    await supervisor.run(announce)
    if supervisor.is_copy:
        raise _IsCopy
    if supervisor.needs_certificates:
        raise _NeedsCertificates
    return supervisor.failed_to_start


def run_cluster(
    options: UpOptions, stdout: TextIO = sys.stdout, stderr: TextIO = sys.stderr
) -> int:
    """Run a local cluster until SIGINT, SIGTERM or SIGHUP; returns the exit code of the command.

    Raises:
        CannotStart: The data directory cannot be used. Nothing was made then.
        AlreadyRunning: Another supervisor has the data directory.
        PortTaken: A port that was asked for is in use.
        OSError: The data directory cannot be made.
    """
    check_data_dir(options.data_dir, options.storage_nodes or DEFAULT_STORAGE_NODES)
    check_ports(options.host, options.http_port, options.grpc_port)
    check_further_ports(
        options.host,
        options.passed_on.get(DAX_PORTS.flag),
        options.passed_on.get(VPC_ENDPOINTS.flag),
    )
    open_data_folder(options.data_dir)
    lock = DataDirLock(options.data_dir)
    lock.acquire()
    try:
        return _run_locked(options, lock, stdout, stderr)
    except _NeedsCertificates:
        start_again()


def _run_locked(options: UpOptions, lock: DataDirLock, stdout: TextIO, stderr: TextIO) -> int:
    options = replace(
        options,
        storage_nodes=options.storage_nodes or usual_count(options.data_dir),
        held_nodes=held_nodes(options.data_dir),
    )
    outputs = Outputs(options, stdout, stderr)
    ports = PortBook(options.data_dir)
    try:
        remove_cluster_file(options.data_dir)  # of a supervisor that was killed
        if options.makes_master_key:
            options = replace(options, master_key_file=own_master_key(options.data_dir))
        options = with_own_certificates(options)
        environment = process_environment(os.environ.get, coloured=outputs.has_coloured_logs)
        plan = plan_cluster(options, ports.reserve, environment, os.getcwd())
        ports.save()
        outputs.console.starting(_count_roles(plan), options.data_dir)
        failure = _run_with_identity(options, plan, outputs, stdout)
        if failure is None:
            outputs.console.stopped(options.data_dir)
    finally:
        outputs.close()
        ports.close()
        lock.release()
    if failure is None:
        return 0
    print_whole(f"{options.region if options.is_one_region else 'quorate'}: {failure}", stderr)
    return 1


def _run_with_identity(
    options: UpOptions, plan: ClusterPlan, outputs: Outputs, stdout: TextIO
) -> str | None:
    """Run `_supervise`. A copied cluster gets its own identity, at once or when its nodes detect the copy."""
    for is_proven in (False, True):
        notice = settle_identity(options.data_dir, is_proven_copy=is_proven)
        with contextlib.suppress(_IsCopy):
            return asyncio.run(_supervise(options, plan, outputs, stdout, notice))
    return f"{options.data_dir} is a copy of a cluster that runs: see `quorate new-identity`"


def _count_roles(plan: ClusterPlan) -> str:
    """Describe the plan's processes, as in "3 storage nodes, 1 admin and 1 router"."""
    texts = []
    for role, name in (
        (ROLE_STORAGE, "storage node"),
        (ROLE_ADMIN, "admin"),
        (ROLE_ROUTER, "router"),
    ):
        count = sum(entry.role == role for entry in plan.processes)
        if count:
            texts.append(f"{count} {name}{'' if count == 1 else 's'}")
    return f"{', '.join(texts[:-1])} and {texts[-1]}"
