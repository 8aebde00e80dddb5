"""Programs that run beside a cluster, in a container of an image that has Python and nothing else.

What they need of this environment (boto3, and the programs themselves) is sent as an archive by the same channel
that commands go through, so no registry, no volume and no other image is wanted.
"""

import importlib
import io
import json
import subprocess
import tarfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from tests.chaos.containers import ContainerCluster
from tests.containers.load import Figures, nothing
from tests.support.waiting import wait_until

FOLDER = "/tmp/clients"
PACKAGES = ("boto3", "botocore", "jmespath", "dateutil", "six", "urllib3", "s3transfer")
SERVICES = ("dax", "dynamodb", "iam", "lambda", "sts")
PROGRAMS = ("callers.py", "function_client.py", "load.py", "smoke.py", "watching_client.py")
START = f'cd {FOLDER} && . ./access.sh && AWS_EC2_METADATA_DISABLED=true exec python "$@"'
ADMINS_CA = "/secrets/process/ca.crt"
ADMINS_SECRETS = (
    "/secrets/process/master.key",
    "/secrets/process/tls.key",
    "/secrets/operator/root.key",
)
COMMAND_S = 300.0
UNPACK = (
    "import sys, tarfile; tarfile.open(fileobj=sys.stdin.buffer, mode='r|').extractall(sys.argv[1])"
)


def _is_needed(path: Path) -> bool:
    """Of botocore's models of services (most of its size), only those that the programs call."""
    if "__pycache__" in path.parts:
        return False
    where = path.parts
    if "data" not in where or "botocore" not in where:
        return True
    below = where[where.index("data") + 1 :]
    return len(below) == 1 or below[0] in SERVICES


def archive() -> bytes:
    """All that the programs import, and the programs."""
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as tar:
        for name in PACKAGES:
            file = Path(str(importlib.import_module(name).__file__))
            root = file.parent if file.name == "__init__.py" else file
            files = [root] if root.is_file() else sorted(filter(Path.is_file, root.rglob("*")))
            for path in filter(_is_needed, files):
                tar.add(path, str(path.relative_to(root.parent)))
        for name in PROGRAMS:
            tar.add(Path(__file__).with_name(name), name)
    return buffer.getvalue()


class Inside:
    """A container that runs, and the words that bring a command into it, stdin included."""

    def __init__(self, door: Sequence[str]) -> None:
        """Copy the programs and their dependencies into the container.

        Args:
            door: The command prefix, such as `docker exec -i CONTAINER` or `kubectl exec -i POD --`.
        """
        self._door = [*door]
        self._unpack(archive())
        self._python = [*door, "sh", "-c", START, "sh"]
        self.sign_in("")

    def _unpack(self, content: bytes) -> None:
        words = [*self._door, "python", "-c", UNPACK, FOLDER]
        subprocess.run(words, input=content, check=True, timeout=COMMAND_S)

    def copy(self, *paths: Path) -> None:
        """Put further programs and packages beside `PROGRAMS`."""
        buffer = io.BytesIO()
        with tarfile.open(fileobj=buffer, mode="w") as tar:
            for path in paths:
                tar.add(path, path.name)
        self._unpack(buffer.getvalue())

    def start(self, program: str, *arguments: str) -> None:
        """Start a program that runs until the container ends."""
        words = [*self._door, "sh", "-c", f"({START}) </dev/null >/dev/null 2>&1 &", "sh"]
        subprocess.run([*words, program, *arguments], input=b"", check=True, timeout=COMMAND_S)

    def sign_in(self, exports: str) -> None:
        """Start later programs with what `quorate-secrets env` has printed."""
        words = [*self._door, "sh", "-c", f"cat >{FOLDER}/access.sh"]
        subprocess.run(words, input=f"{exports}\n", text=True, check=True, timeout=COMMAND_S)

    def run(self, program: str, *arguments: str) -> str:
        """What one of `PROGRAMS` says, when it has ended well."""
        words = [*self._python, program, *arguments]
        done = subprocess.run(
            words, capture_output=True, text=True, timeout=COMMAND_S, check=False
        )  # fmt: skip
        assert done.returncode == 0, f"{program}: {done.stdout}{done.stderr}"
        return done.stdout.strip()

    def try_secrets(self, endpoint: str) -> str:
        """Have a function try to read the admin's secrets, which it must not get."""
        return self.run("function_client.py", endpoint, ADMINS_CA, *ADMINS_SECRETS)

    @contextmanager
    def load(self, endpoint: str, table: str, clients: int) -> Iterator[Callable[[], Figures]]:
        """Clients that are at it meanwhile, from the first answer on; what it gives returns their figures since it
        was last called.
        """
        words = [*self._python, "load.py", endpoint, table, str(clients)]
        with subprocess.Popen(
            words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        ) as process:
            assert process.stdin is not None
            assert process.stdout is not None

            def take() -> Figures:
                assert process.stdin is not None
                assert process.stdout is not None
                process.stdin.write("\n")
                process.stdin.flush()
                found: Figures = json.loads(process.stdout.readline())
                return found

            try:
                wait_until(lambda: take()["requests"], COMMAND_S, "the first answer", 0.2)
                yield take
            finally:
                process.stdin.close()
                process.wait(60)

    @contextmanager
    def watch(self, endpoint: str, table: str) -> Iterator[None]:
        """Count in a new table and watch it meanwhile, from the first record on. Fails if the watch misses one."""
        words = [*self._python, "watching_client.py", endpoint, table]
        with subprocess.Popen(
            words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        ) as process:
            try:
                assert process.stdout is not None
                assert process.stdout.readline(), "the watch did not begin"
                yield
                print(process.communicate(timeout=COMMAND_S)[0], end="")
                assert process.returncode == 0, "the watch or its writer has failed"
            finally:
                process.kill()


@contextmanager
def beside(cluster: ContainerCluster, image: str) -> Iterator[Inside]:
    """Start a container in the cluster's network, where applications would be."""
    engine, network = cluster.engine, cluster.processes()[0]["networks"][0]
    flags = ("--rm", "--detach", "--network", network, "--no-healthcheck", "--entrypoint", "sleep")
    container = engine.run("run", *flags, image, "infinity").strip()
    try:
        inside = Inside([engine.command, "exec", "--interactive", container])
        if cluster.access is not None:
            inside.sign_in(cluster.secrets("env"))
        yield inside
    finally:
        engine.run("rm", "--force", "--volumes", container)


def say(took_s: float, what: str, note: object = "") -> None:
    """Print how a step went. A note that is no text is left out."""
    said = f": {note}" if isinstance(note, str) and note else ""
    print(f"{took_s:6.1f} s  {what}{said}", flush=True)


def step(what: str, work: Callable[[], object]) -> None:
    """Do one thing, and say how it went."""
    began = time.monotonic()
    said = work()
    say(time.monotonic() - began, what, said)


class Report:
    """The table of what clients met in each step."""

    def __init__(self) -> None:
        self.steps: list[tuple[str, float, Figures]] = []

    def add(self, what: str, took_s: float, figures: Figures) -> None:
        """Remember a step, and say what went wrong in it."""
        self.steps.append((what, took_s, figures))
        for error, count in figures["errors"].items():
            print(f"          {count} x {error[:300]}", flush=True)

    def total(self) -> Figures:
        """Over all steps."""
        total = nothing()
        for _, _, figures in self.steps:
            total["requests"] += figures["requests"]
            total["repeated"] += figures["repeated"]
            total["repeats"] = max(total["repeats"], figures["repeats"])
            total["failed"] += figures["failed"]
            total["lost"] += figures["lost"]
            total["longest_s"] = max(total["longest_s"], figures["longest_s"])
        return total

    def render(self) -> str:
        """For people."""
        heads = (
            ("took", 7),
            ("requests", 9),
            ("repeated", 9),
            ("at most", 8),
            ("failed", 7),
            ("lost", 5),
        )
        lines = [
            f"{'step':44} "
            + " ".join(f"{head:>{width}}" for head, width in (*heads, ("longest", 9)))
        ]
        for what, took_s, figures in [*self.steps, ("all", 0.0, self.total())]:
            took = f"{took_s:.0f} s" if took_s else ""
            lines.append(
                f"{what:44} {took:>7} {figures['requests']:9} {figures['repeated']:9} {figures['repeats']:8}"
                f" {figures['failed']:7} {figures['lost']:5} {figures['longest_s']:7.2f} s"
            )
        return "\n".join(lines)
