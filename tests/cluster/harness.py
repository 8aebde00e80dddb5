"""Starts, breaks and stops real local clusters.

`LocalCluster` runs `quorate up` as a user would and works from the `cluster.json` that it keeps: every
fault is done with what that file says (pid, argv, env, cwd), as a user's own scripts would do it.
"""

import json
import os
import re
import secrets
import signal
import ssl
import subprocess
import sys
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, ClassVar

from tests.support import serving
from tests.support.waiting import wait_until

ROOT = Path(__file__).resolve().parents[2]
_without_proxy = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def without_cluster_id(metrics: str) -> str:
    """Take the label `cluster_id` out of a page of metrics."""
    return re.sub(r'\{cluster_id="[^"]*"\}|(?<=\{)cluster_id="[^"]*",', "", metrics)


def http_get(url: str, timeout_s: float = 2.0) -> tuple[int, str]:
    """Status and body; status 0 when nothing answers. For https it trusts AWS_CA_BUNDLE, as boto3 does.

    Metrics come without the label `cluster_id`, which all series of a page share, so that tests can spell the rest.
    """
    opener = _without_proxy
    if url.startswith("https:"):
        trust = ssl.create_default_context(cafile=os.environ.get("AWS_CA_BUNDLE"))
        opener = urllib.request.build_opener(
            urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=trust)
        )
    try:
        with opener.open(url, timeout=timeout_s) as response:
            return response.status, without_cluster_id(response.read().decode())
    except urllib.error.HTTPError as error:
        with error:
            return error.code, error.read().decode(errors="replace")
    except OSError:
        return 0, ""


class LocalCluster:
    """A cluster under `data_dir`, from `start` to `stop`.

    `is_local` says that its processes and files are this machine's to reach. `source` is the checkout that
    it runs, with the environment that belongs to it. `environment` has defaults for the variables of all clusters.
    """

    is_local = True
    environment: ClassVar[dict[str, str]] = {
        # Most tests that restart or restore a cluster cannot wait minutes for its deletions.
        "QUORATE_DELETION_PAUSE": "0",
        # A backup that begins by itself would be counted with a test's own, and hold its master keys.
        "QUORATE_BACKUP_INTERVAL": "0",
    }

    def __init__(self, data_dir: Path, *flags: str, source: Path = ROOT) -> None:
        self.data_dir = data_dir
        self.flags = flags
        self._source = source
        self._up: subprocess.Popen[bytes] | None = None
        self._own: dict[str, subprocess.Popen[bytes]] = {}
        self.log_path = data_dir / "up.log"

    # life

    def start(self, timeout_s: float = 60.0) -> None:
        """Run `quorate up` and wait until it says that it is ready."""
        self.data_dir.mkdir(parents=True, exist_ok=True)
        (self.data_dir / "cluster.json").unlink(missing_ok=True)
        if self._source == ROOT:
            self._keep_master_key_apart()
        python = sys.executable if self._source == ROOT else f"{self._source}/.venv/bin/python"
        with self.log_path.open("a+b") as log:
            serving.watch(self, log)
            self._up = subprocess.Popen(
                [
                    python, "-m", "admin", "up", "--data-dir", str(self.data_dir),
                    "--http-port", "0", "--grpc-port", "0", *self.flags,
                ],
                cwd=self._source, stdout=log, stderr=log, stdin=subprocess.DEVNULL,
                start_new_session=True, env={**self.environment, **os.environ},
            )  # fmt: skip

        def ready() -> bool:
            assert self._up is not None
            if self._up.poll() is not None:
                raise AssertionError(f"quorate up ended with {self._up.returncode}:\n{self.log()}")
            return (self.data_dir / "cluster.json").exists() and self.is_ready()

        try:
            wait_until(ready, timeout_s, "cluster ready")
        except BaseException:
            sys.stderr.write(self.log())
            self.stop()
            raise

    def _keep_master_key_apart(self) -> None:
        """Move the master key out of the data directory if the store is elsewhere. `master.key` links to it."""
        words = " ".join((*self.flags, *os.environ, *self.environment)).lower().replace("_", "-")
        own = self.data_dir / "master.key"
        if "backup-store" in words and "master-key" not in words and not own.is_symlink():
            apart = self.data_dir.absolute().with_name(f"{self.data_dir.name}-master.key")
            apart.write_text(own.read_text() if own.exists() else f"{secrets.token_hex(22)}\n")
            own.unlink(missing_ok=True)
            own.symlink_to(apart)

    def stop(self) -> None:
        """Stop everything this object or its `quorate up` started; never leaves a process behind."""
        pids = [p["pid"] for p in self.processes()] if self.cluster_file.exists() else []
        for process in self._own.values():
            if process.poll() is None:
                process.kill()
                process.wait()
        if self._up is not None:
            for pid in pids:
                signal_pid(pid, signal.SIGCONT)
            if self._up.poll() is None:
                self._up.send_signal(signal.SIGTERM)
                try:
                    self._up.wait(20)
                except subprocess.TimeoutExpired:
                    os.killpg(self._up.pid, signal.SIGKILL)
                    self._up.wait()
            for pid in pids:
                signal_pid(pid, signal.SIGKILL, only_ours=True)
            self._up = None
        serving.release(self)

    @property
    def up_process(self) -> "subprocess.Popen[bytes]":
        """The running `quorate up`."""
        assert self._up is not None
        return self._up

    # views

    @property
    def cluster_file(self) -> Path:
        """Where `quorate up` describes the running cluster."""
        return self.data_dir / "cluster.json"

    def description(self) -> dict[str, Any]:
        """The current content of cluster.json."""
        return json.loads(self.cluster_file.read_text())  # type: ignore[no-any-return]

    def processes(self, role: str | None = None) -> list[dict[str, Any]]:
        """Processes by role, as cluster.json lists them."""
        return [p for p in self.description()["processes"] if role in (None, p["role"])]

    def process(self, name: str) -> dict[str, Any]:
        """One process by name."""
        return next(p for p in self.processes() if p["name"] == name)

    @property
    def http(self) -> str:
        """The endpoint for AWS SDKs."""
        return self.description()["http"]  # type: ignore[no-any-return]

    def endpoints(self) -> list[str]:
        """The endpoints of routers that run; those of one machine share one, and take turns by connection."""
        return [self.http]

    @property
    def grpc(self) -> str:
        """host:port of the gRPC endpoint."""
        return self.description()["grpc"]  # type: ignore[no-any-return]

    def is_ready(self) -> bool:
        """Whether the endpoint serves and every process says it is ready."""
        if http_get(self.http + "/readyz")[0] != 200:
            return False
        return all(
            http_get(p["metrics"].removesuffix("/metrics") + "/readyz?exclude=copies")[0] == 200
            for p in self.processes()
        )

    def wait_process_ready(self, name: str, timeout_s: float = 30.0) -> None:
        """Return once the process says that it can do its work. A storage node may still lack copies."""
        url = self.process(name)["metrics"].removesuffix("/metrics") + "/readyz?exclude=copies"
        wait_until(lambda: http_get(url)[0] == 200, timeout_s, f"{name} ready", 0.02)

    def log(self) -> str:
        """The last part of what the cluster printed."""
        return self.log_path.read_text(errors="replace")[-20_000:] if self.log_path.exists() else ""

    def status(self) -> dict[str, Any]:
        """What `quorate status --json` prints. It runs in this process, because tests poll it."""
        from cli.connecting.flags import find_admin
        from cli.main import build_parser
        from cli.operating.status import fetch_status, status_as_dict

        arguments = ["status", "--data-dir", str(self.data_dir)]
        admin, cluster = find_admin(build_parser(command="status").parse_args(arguments))
        return status_as_dict(fetch_status(admin, 30), cluster)

    def resident_bytes(self) -> int:
        """Resident memory of the supervisor and all its processes."""
        pids = [p["pid"] for p in self.processes()] + [self.up_process.pid]
        total = 0
        for pid in pids:
            for line in Path(f"/proc/{pid}/status").read_text().splitlines():
                if line.startswith("VmRSS:"):
                    total += int(line.split()[1]) * 1024
        return total

    # faults

    def kill(self, name: str) -> None:
        """Kill -9."""
        process = self._own.pop(name, None)
        if process is not None:
            process.kill()
            process.wait()
        else:
            pid = self.pid(name)
            signal_pid(pid, signal.SIGKILL)
            wait_until(lambda: not is_alive(pid), 5, f"{name} dead", 0.005)

    def terminate(self, name: str, timeout_s: float = 30.0) -> None:
        """SIGTERM, and wait until it has stopped by itself."""
        pid = self.pid(name)
        signal_pid(pid, signal.SIGTERM)
        wait_until(lambda: not is_alive(pid), timeout_s, f"{name} stopped", 0.005)
        process = self._own.pop(name, None)
        if process is not None:
            assert process.wait() == 0, f"{name} ended with {process.returncode}"

    def pause(self, name: str) -> None:
        """SIGSTOP: the process is there and silent."""
        signal_pid(self.pid(name), signal.SIGSTOP)

    def resume(self, name: str) -> None:
        """SIGCONT."""
        signal_pid(self.pid(name), signal.SIGCONT)

    def restart(self, name: str, *flags: str, prefix: tuple[str, ...] = (), **popen: Any) -> None:
        """Start a dead process again, behind `prefix` and with further `flags`. `popen` goes to `Popen`."""
        entry = self.process(name)
        with self.log_path.open("ab") as log:
            # Linux shares the CPU by session. In ours, the process would get no more than one client's thread.
            self._own[name] = subprocess.Popen(
                [*prefix, *entry["argv"], *flags], env={**self.environment, **os.environ, **entry["env"]},
                cwd=entry["cwd"], start_new_session=True,
                **{"stdout": log, "stderr": log, "stdin": subprocess.DEVNULL, **popen},
            )  # fmt: skip

    def heal(self) -> None:
        """Start again what is dead, for a cluster that goes on afterwards."""

    def pid(self, name: str) -> int:
        """Of the process as it runs now, or ran last."""
        own = self._own.get(name)
        return own.pid if own is not None else int(self.process(name)["pid"])

    def exit_status(self, name: str) -> int:
        """Of a process that `restart` has started, once it has ended."""
        return self._own[name].wait()

    def terms(self) -> dict[int, int]:
        """The highest term that any storage node reports, by group."""
        found: dict[int, int] = {}
        for process in self.processes("storagenode"):
            for line in http_get(process["metrics"])[1].splitlines():
                if line.startswith("quorate_storagenode_raft_term{"):
                    group = int(line.partition('group="')[2].partition('"')[0])
                    term = int(float(line.rpartition(" ")[2]))
                    found[group] = max(found.get(group, 0), term)
        return found

    def leader_of(self, group: int) -> str | None:
        """Name of the storage node whose metrics say that it leads the group."""
        for process in self.processes("storagenode"):
            for line in http_get(process["metrics"])[1].splitlines():
                if line.startswith(
                    f'quorate_storagenode_raft_role{{group="{group}",role="leader"}} 1'
                ):
                    return str(process["name"])
        return None

    # clients

    def client(self, **config: Any) -> Any:
        """A boto3 client with the SDK's defaults unless told otherwise."""
        import boto3
        from botocore.config import Config

        signing = CREDENTIALS | {"region_name": self.region}
        return boto3.client("dynamodb", endpoint_url=self.http, **signing, config=Config(**config))

    @property
    def region(self) -> str:
        """The region that its flags name."""
        flags = list(self.flags)
        return flags[flags.index("--region") + 1] if "--region" in flags else "us-east-1"

    def resource(self) -> Any:
        """A boto3 resource."""
        import boto3

        return boto3.resource("dynamodb", endpoint_url=self.http, **CREDENTIALS)


def data_directory(cluster: LocalCluster, name: str) -> Path:
    """Of a storage node."""
    argv = cluster.process(name)["argv"]
    return Path(argv[argv.index("--data-dir") + 1])


def node_id(cluster: LocalCluster, name: str) -> str:
    """Of the disk that the node runs on; empty while it has none, or does not know."""
    try:
        return str(json.loads((data_directory(cluster, name) / "node.json").read_text())["node_id"])
    except (FileNotFoundError, ValueError):
        return ""


def is_whole(cluster: LocalCluster, lost: set[str]) -> bool:
    """Each partition, the catalog's too, has three replicas on disks that are there, all of them in service."""
    status = cluster.status()
    partitions = [p for t in status["tables"] for p in t["partitions"]] + status["catalog"]
    for partition in partitions:
        replicas = partition["replicas"]
        if len(replicas) != 3 or {r["node_id"] for r in replicas} & lost:
            return False
        if sorted(r["role"] for r in replicas) != ["follower", "follower", "leader"]:
            return False
    return len(partitions) > 1


def are_together(cluster: LocalCluster) -> bool:
    """Whether all partitions of tables are led, each in a shared group."""
    partitions = [each for table in cluster.status()["tables"] for each in table["partitions"]]
    return bool(partitions) and all(each["shared_group"] for each in partitions)


def scrub(cluster: LocalCluster, *arguments: str) -> tuple[int, str]:
    """Exit status and output of `quorate scrub`."""
    done = subprocess.run(
        [sys.executable, "-m", "admin", "scrub", "--data-dir", str(cluster.data_dir), *arguments],
        cwd=ROOT, capture_output=True, text=True, timeout=300, check=False,
    )  # fmt: skip
    return done.returncode, done.stdout + done.stderr


def split_partitions(cluster: LocalCluster, target: str) -> int:
    """How many partitions `quorate split` has split: of a table, or the one with that group."""
    done = subprocess.run(
        [sys.executable, "-m", "admin", "split", "--wait", "--json", "--data-dir", str(cluster.data_dir), target],
        cwd=ROOT, capture_output=True, text=True, timeout=300, check=False,
    )  # fmt: skip
    if "failure" in (answer := json.loads(done.stdout)):
        raise ValueError(answer["failure"])
    return sum(not each["reason"] for each in answer)


CREDENTIALS = {
    "region_name": "us-east-1",
    "aws_access_key_id": "local",
    "aws_secret_access_key": "local",
}


def is_alive(pid: int) -> bool:
    """Whether the process runs (a zombie does not)."""
    try:
        state = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0]
    except (FileNotFoundError, ProcessLookupError):
        return False
    return state != "Z"


def signal_pid(pid: int, number: int, *, only_ours: bool = False) -> None:
    """Signal a process that may be gone already; `only_ours` spares a recycled pid."""
    try:
        if only_ours and b"quorate" not in Path(f"/proc/{pid}/cmdline").read_bytes() + b"":
            command = Path(f"/proc/{pid}/cmdline").read_bytes()
            if not any(word in command for word in (b"storagenode", b"router", b"admin")):
                return
        os.kill(pid, number)
    except (FileNotFoundError, ProcessLookupError):
        return


@contextmanager
def running_cluster(
    data_dir: Path, *flags: str, kind: type[LocalCluster] = LocalCluster
) -> Iterator[LocalCluster]:
    """A started cluster that is stopped whatever happens."""
    cluster = kind(data_dir, *flags)
    cluster.start()
    try:
        yield cluster
    except BaseException:
        sys.stderr.write(cluster.log())
        raise
    finally:
        cluster.stop()
