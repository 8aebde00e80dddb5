"""What operators do to storage nodes, and clients who go on meanwhile with the retries of an SDK."""

import os
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from tests.cluster.fault_table import TABLE
from tests.cluster.harness import ROOT, LocalCluster, http_get
from tests.support.ports import free_ports
from tests.support.waiting import wait_until


def quorate(cluster: LocalCluster, *arguments: str) -> tuple[int, str]:
    """Exit status and output of a command."""
    done = subprocess.run(
        [sys.executable, "-m", "admin", *arguments, "--data-dir", str(cluster.data_dir)],
        cwd=ROOT, capture_output=True, text=True, timeout=240, check=False,
    )  # fmt: skip
    return done.returncode, done.stdout + done.stderr


class Writers:
    """Clients that write and read back without pause; whatever fails after the SDK's retries is kept."""

    def __init__(self, cluster: LocalCluster, count: int = 3) -> None:
        self.requests = 0
        self.failures: list[str] = []
        self.slowest_s = 0.0
        self._ends = threading.Event()
        self._threads = [
            threading.Thread(target=self._work, args=(cluster.client(), number))
            for number in range(count)
        ]

    def __enter__(self) -> "Writers":
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._ends.set()
        for thread in self._threads:
            thread.join()

    def _work(self, client: Any, number: int) -> None:
        turn = 0
        while not self._ends.is_set():
            turn += 1
            key = {"pk": {"S": f"w{number}-{turn % 50}"}}
            began = time.monotonic()
            try:
                client.put_item(TableName=TABLE, Item={**key, "v": {"N": str(turn)}})
                found = client.get_item(TableName=TABLE, Key=key, ConsistentRead=True)
                if found["Item"]["v"]["N"] != str(turn):
                    self.failures.append(f"{key}: {found}")
            except Exception as error:  # noqa: BLE001 - each is a finding
                self.failures.append(repr(error))
            self.requests += 2
            self.slowest_s = max(self.slowest_s, time.monotonic() - began)
            time.sleep(0.01)


def start_node(cluster: LocalCluster, name: str, az: str) -> "subprocess.Popen[bytes]":
    """One more storage node, as an operator would start it beside the others."""
    known = cluster.processes("storagenode")[0]["argv"]
    flags = dict(
        zip(known[known.index("--name") :: 2], known[known.index("--name") + 1 :: 2], strict=True)
    )
    flags |= {"--name": name, "--az": az, "--data-dir": str(cluster.data_dir / name)}
    for listener in ("--link-listen", "--grpc-listen", "--metrics-listen"):
        flags[listener] = f"127.0.0.1:{free_ports(1)[0]}"
    command = known[: known.index("--name")] + [text for pair in flags.items() for text in pair]
    with cluster.log_path.open("ab") as log:
        return subprocess.Popen(command, cwd=ROOT, stdout=log, stderr=log)


@contextmanager
def second_router(cluster: LocalCluster) -> Iterator[str]:
    """A router with a port of its own, in another zone."""
    (port,) = free_ports(1)
    (entry,) = cluster.processes("router")
    at = entry["argv"].index("router")
    given = entry["argv"][at + 1 :]
    flags = dict(zip(given[::2], given[1::2], strict=True))
    own = {
        "--name": "router-other",
        "--az": "az2",
        "--http-listen": f"127.0.0.1:{port}",
        "--grpc-listen": "127.0.0.1:0",
        "--metrics-listen": "127.0.0.1:0",
    }
    start = entry["argv"][: at + 1]
    arguments = [text for pair in {**flags, **own}.items() for text in pair]
    with cluster.log_path.open("ab") as log:
        process = subprocess.Popen(
            [*start, *arguments], env={**os.environ, **entry["env"]}, cwd=entry["cwd"],
            stdout=log, stderr=log, stdin=subprocess.DEVNULL,
        )  # fmt: skip
    try:
        url = f"http://127.0.0.1:{port}"
        wait_until(lambda: http_get(url)[0] == 200, 30, "second router ready")
        yield url
    finally:
        process.terminate()
        assert process.wait(30) == 0


@contextmanager
def second_admin(cluster):
    """One more admin, which logs where the others do."""
    entry = cluster.process("admin-0")
    words = [
        *entry["argv"],
        "--name=admin-1",
        "--grpc-listen=127.0.0.1:0",
        "--metrics-listen=127.0.0.1:0",
    ]
    with (
        cluster.log_path.open("ab") as log,
        subprocess.Popen(
            words, env=os.environ | entry["env"], cwd=entry["cwd"], stdout=log, stderr=log
        ) as process,
    ):
        try:
            yield process
        finally:
            process.kill()
