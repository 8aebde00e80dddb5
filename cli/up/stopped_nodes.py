"""Runs only the storage nodes of a stopped local cluster, for `quorate recover`.

The flags of `quorate up` are not known here, and a default could destroy data: it may be a shorter retention, or a
newer format. So these nodes run in a `--recovery-mode`, in which they do nothing that depends on a flag.
"""

import os
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from itertools import chain
from pathlib import Path
from typing import IO, Final

from cli.up.certificates import with_own_certificates
from cli.up.cluster_file import ClusterFileError, DataDirLock, ProcessEntry
from cli.up.copied import settle_identity
from cli.up.held_nodes import held_nodes
from cli.up.keys import MASTER_KEY_FILE
from cli.up.local_cluster import ROLE_STORAGE, UpOptions, plan_cluster, process_environment
from cli.up.ports import PortBook
from cli.up.stretch import stretch_regions
from runtime.settings import access as access_settings
from runtime.settings.general import KEEP_DAMAGED, RECOVER, RECOVERY_MODE, SURVEY
from runtime.settings.tls import CLUSTER_TLS

LISTENING: Final = b"storage node listening"
POLL_S: Final = 0.05
STOP_TIMEOUT_S: Final = 60.0
EXIT_DISK: Final = os.EX_IOERR
"""The exit status of a storage node whose data is damaged."""


@contextmanager
def storage_nodes_of(
    data_dir: Path, master_key_file: Path | None, *, may_change: bool
) -> Iterator[list[str]]:
    """Run the storage nodes that have data there, on loopback; yield the flags that reach them once all listen.

    Args:
        data_dir: The directory of `quorate up`.
        master_key_file: None for the variable, or else the directory's own file.
        may_change: Whether the nodes replicate. Otherwise each runs alone, on a port that no other cluster
            knows, and a copied directory keeps its identity.

    Raises:
        AlreadyRunning: A cluster runs on the directory.
        ClusterFileError: It has no data of a storage node, or a node does not start.
    """
    data_dir = data_dir.resolve()
    held = held_nodes(data_dir)
    if not held:
        raise ClusterFileError(f"{data_dir} holds no data of a storage node")
    lock = DataDirLock(data_dir)
    lock.acquire()
    with ExitStack() as stack:
        stack.callback(lock.release)
        ports = stack.enter_context(closing(PortBook(data_dir, is_temporary=not may_change)))
        if may_change:
            settle_identity(data_dir, is_proven_copy=False)  # a copy must not meet its original
        options = UpOptions(
            data_dir,
            0,
            0,
            storage_nodes=0,
            held_nodes=held,
            master_key_file=master_key_file or _own_master_key(data_dir),
            stretch_regions=stretch_regions(data_dir),
        )
        if CLUSTER_TLS.variable not in os.environ:
            options = with_own_certificates(options)
        environment = process_environment(os.environ.get, coloured=False)
        plan = plan_cluster(options, ports.reserve, environment, os.getcwd())
        ports.save()
        entries = [entry for entry in plan.processes if entry.role == ROLE_STORAGE]
        flags = [KEEP_DAMAGED.flag, RECOVERY_MODE.flag, RECOVER if may_change else SURVEY]
        started = [stack.enter_context(_running(entry, flags)) for entry in entries]
        for entry, (process, output) in zip(entries, started, strict=True):
            _wait_until_listening(entry, process, output)
        catalog = ",".join(entry.address for entry in entries)
        yield ["--catalog", catalog, *chain(*options.passed_on.items())]


def _own_master_key(data_dir: Path) -> Path | None:
    """Return the directory's master key file, unless it has none or the nodes inherit a variable."""
    is_given = any(
        each.variable in os.environ
        for each in (access_settings.MASTER_KEY, access_settings.MASTER_KEY_FILE)
    )
    return (
        None
        if is_given or not (data_dir / MASTER_KEY_FILE).exists()
        else data_dir / MASTER_KEY_FILE
    )


@contextmanager
def _running(
    entry: ProcessEntry, flags: list[str]
) -> Iterator[tuple["subprocess.Popen[bytes]", IO[bytes]]]:
    with tempfile.NamedTemporaryFile() as output:
        process = subprocess.Popen(
            [*entry.argv, *flags],
            env={**os.environ, **entry.env},
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
        )
        try:
            yield process, output
        finally:
            process.terminate()
            try:
                process.wait(STOP_TIMEOUT_S)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()


def _wait_until_listening(
    entry: ProcessEntry, process: "subprocess.Popen[bytes]", output: IO[bytes]
) -> None:
    while True:
        has_ended = process.poll() is not None
        text = Path(output.name).read_bytes()
        if LISTENING in text:
            return
        if has_ended:
            last = text.decode(errors="replace").strip().rpartition("\n")[2]
            # Any other status has its cause outside the folder, such as a missing master key.
            advice = "; move its folder away if it is lost" * (process.returncode == EXIT_DISK)
            raise ClusterFileError(f"{entry.name} does not start{advice}. It said: {last}")
        time.sleep(POLL_S)
