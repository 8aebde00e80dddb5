"""`DIR/cluster.json`: what a running local cluster consists of, for tools and people.

The file exists while the cluster that `quorate up` started is ready, and is replaced as a whole: a reader sees
one state or the next, never half of one. `DIR/lock` says who runs the cluster, ready or not.
"""

import json
import os
import time
from dataclasses import asdict, dataclass, field
from itertools import dropwhile
from pathlib import Path
from typing import Any

from runtime import durable, system
from runtime.settings.flags import ENVIRONMENT_PREFIX

CLUSTER_FILE = "cluster.json"
LOCK_FILE = "lock"

RUNNING, DEAD = "running", "dead"


class ClusterFileError(Exception):
    """There is no cluster file, or it is not one; the message is for the user."""


class NoCluster(ClusterFileError):
    """No cluster is ready on the directory."""


class CannotStart(Exception):
    """The cluster cannot start, and will not until somebody does what the message says."""


class AlreadyRunning(Exception):
    """Another supervisor runs on this data directory."""

    def __init__(self, data_dir: Path, pid: int | None) -> None:
        super().__init__(
            f"a cluster already runs on {data_dir} (supervisor pid {pid or 'unknown'}); `quorate down` stops it"
        )
        self.pid = pid


@dataclass(frozen=True, slots=True)
class ProcessEntry:
    """One process: enough to kill, pause and start it again.

    Attributes:
        name: Unique in the cluster, as in `storage-az1-0`.
        role: storagenode, router or admin.
        az: Zone.
        pid: The id of the process, or of the last one while `state` is dead.
        state: running, or dead (0 stands for a pid while it never ran).
        address: Where it serves: the framed link (storagenode), HTTP (router), gRPC (admin).
        metrics: URL of `/metrics`; `/healthz` and `/readyz` are beside it.
        grpc: Its gRPC address.
        argv: Command line.
        env: Variables that were set on top of the supervisor's own.
        secrets: Further variables, which the cluster's file does not have.
        cwd: Working directory.
    """

    name: str
    role: str
    az: str
    pid: int
    address: str
    metrics: str
    grpc: str
    argv: list[str] = field(default_factory=list)
    env: dict[str, str] = field(default_factory=dict)
    cwd: str = ""
    state: str = DEAD
    secrets: dict[str, str] = field(default_factory=dict, repr=False)

    def flags(self) -> list[str]:
        """Return the settings that it was given, as flags, whether they are in `argv` or in `env`."""
        words = []
        for name, value in self.env.items():
            if name.startswith(ENVIRONMENT_PREFIX):
                flag = name.removeprefix(ENVIRONMENT_PREFIX).lower().replace("_", "-")
                words += [f"--{flag}", value]
        return [*dropwhile(lambda word: not word.startswith("--"), self.argv), *words]


@dataclass(frozen=True, slots=True)
class ClusterFile:
    """The whole file: the endpoints for clients, the supervisor's pid, all processes.

    The endpoints of the stretch cluster are empty.
    """

    http: str
    grpc: str
    supervisor: int
    processes: list[ProcessEntry]

    def first(self, role: str) -> ProcessEntry | None:
        """The first process of a role; one that runs, if any does."""
        entries = [entry for entry in self.processes if entry.role == role]
        return min(entries, key=lambda entry: entry.state != RUNNING, default=None)

    def endpoint(self) -> str:
        """The URL of DynamoDB's API. Raises `ClusterFileError` for the stretch cluster."""
        if not self.http:
            raise ClusterFileError(
                "the stretch cluster has no routers: its tables are served by the regions, so give --data-dir "
                "the folder of one of them"
            )
        return self.http


def write_cluster_file(data_dir: Path, cluster: ClusterFile) -> None:
    """Replace the file atomically."""
    content = asdict(cluster)
    for process in content["processes"]:
        del process["secrets"]
    text = json.dumps(content, indent=2) + "\n"
    durable.write_file(data_dir / CLUSTER_FILE, text, draft=f".{CLUSTER_FILE}.new")


def read_cluster_file(data_dir: Path) -> ClusterFile:
    """The file's content; members that this version does not know are ignored.

    Raises:
        NoCluster: There is no such file.
        ClusterFileError: The file is damaged, there are several, or the cluster is still starting.
    """
    path = data_dir / CLUSTER_FILE
    try:
        raw = json.loads(path.read_text(encoding="utf-8"))
        return ClusterFile(
            http=str(raw["http"]),
            grpc=str(raw["grpc"]),
            supervisor=int(raw["supervisor"]),
            processes=[_entry(process) for process in raw["processes"]],
        )
    except FileNotFoundError:
        regions = sorted(found.parent for found in data_dir.glob(f"*/{CLUSTER_FILE}"))
        if regions:
            names = ", ".join(region.name for region in regions)
            raise ClusterFileError(
                f"several regions run on {data_dir} ({names}): choose one, as with --data-dir {regions[0]}"
            ) from None
        if running_supervisor(data_dir) is not None:
            raise ClusterFileError(f"the cluster on {data_dir} is not ready yet") from None
        raise NoCluster(
            f"no cluster runs on {data_dir}: start one with `quorate up`, or name one elsewhere with --admin"
        ) from None
    except (OSError, ValueError, KeyError, TypeError) as error:
        raise ClusterFileError(f"{path} cannot be read: {error!r}") from error


def _entry(raw: dict[str, Any]) -> ProcessEntry:
    return ProcessEntry(
        name=str(raw["name"]),
        role=str(raw["role"]),
        az=str(raw["az"]),
        pid=int(raw["pid"]),
        address=str(raw["address"]),
        metrics=str(raw["metrics"]),
        grpc=str(raw.get("grpc", "")),
        argv=[str(word) for word in raw["argv"]],
        env={str(name): str(value) for name, value in raw["env"].items()},
        cwd=str(raw["cwd"]),
        state=str(raw.get("state", RUNNING)),
    )


def remove_cluster_file(data_dir: Path) -> None:
    """Remove the file, which marks the cluster as not ready. Idempotent."""
    (data_dir / CLUSTER_FILE).unlink(missing_ok=True)


class DataDirLock:
    """Held by the one supervisor of a data directory; the kernel lets go of it when that process ends."""

    def __init__(self, data_dir: Path) -> None:
        self._data_dir = data_dir
        self._descriptor: int | None = None

    def acquire(self) -> None:
        """Take the lock and write our pid into it.

        Raises:
            AlreadyRunning: Another process has it.
        """
        descriptor = os.open(self._data_dir / LOCK_FILE, os.O_RDWR | os.O_CREAT, 0o644)
        # `running_supervisor` holds the lock for a moment to check it, so retry before giving up.
        for pause_s in (0.02, 0.05, 0.1, 0.0):
            if system.try_lock(descriptor):
                break
            time.sleep(pause_s)
        else:
            pid = _read_pid(descriptor)
            os.close(descriptor)
            raise AlreadyRunning(self._data_dir, pid)
        os.ftruncate(descriptor, 0)
        os.write(descriptor, f"{os.getpid()}\n".encode())
        self._descriptor = descriptor

    def release(self) -> None:
        """Give the lock back. Idempotent."""
        if self._descriptor is not None:
            os.close(self._descriptor)
            self._descriptor = None


def running_supervisor(data_dir: Path) -> int | None:
    """Pid of the supervisor that holds the directory's lock; None when nobody does.

    Takes the lock for a moment, shared, so concurrent checks do not see each other.
    """
    try:
        descriptor = os.open(data_dir / LOCK_FILE, os.O_RDONLY)
    except (FileNotFoundError, NotADirectoryError):
        return None
    try:
        return None if system.try_lock(descriptor, shared=True) else _read_pid(descriptor)
    finally:
        os.close(descriptor)


def _read_pid(descriptor: int) -> int | None:
    text = os.read(descriptor, 32).strip()
    return int(text) if text.isdigit() else None
