"""Builds, environments to install them into, and the work that an installed `quorate` command must do anywhere."""

import os
import shutil
import subprocess
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from tests.cluster.harness import ROOT, http_get
from tests.docs.examples import blocks_of
from tests.support.waiting import wait_until

README_ENDPOINT = "http://127.0.0.1:8000"
# Names that a project's own folders may have, and that the cluster's packages have too.
TAKEN = (
    "admin",
    "catalog",
    "cli",
    "datamodel",
    "proto",
    "raft",
    "router",
    "runtime",
    "services",
    "storagenode",
)
CLIENT_WORKS = """
import sys
from quorate import client, dynamodb_pb2, dynamodb_pb2_grpc
import grpc
channel = grpc.insecure_channel("127.0.0.1:1", options=client.CHANNEL_OPTIONS)
dynamodb = dynamodb_pb2_grpc.DynamoDBStub(channel)
try:
    dynamodb.ListTables(dynamodb_pb2.ListTablesRequest(), timeout=5)
except grpc.RpcError as error:
    assert client.error_detail(error) is None
"""


def _not_source(folder: str, names: list[str]) -> list[str]:
    generated = "_pb2" if Path(folder).name in ("proto", "quorate") else "__pycache__"
    return [name for name in names if generated in name or name == "__pycache__"]


def copy_source(target: Path) -> Path:
    """What an installation needs of the source tree, without anything generated."""
    lines = (ROOT / ".dockerignore").read_text().splitlines()
    target.mkdir()
    for name in (line[1:] for line in lines if line.startswith("!")):
        if (ROOT / name).is_dir():
            shutil.copytree(ROOT / name, target / name, ignore=_not_source)
        else:
            shutil.copy(ROOT / name, target)
    return target


def build(source: Path, output: Path, *what: str) -> None:
    """Run the build with the tools of this environment; `what` is `--wheel`, `--sdist` or nothing for both."""
    command = [sys.executable, "-m", "build", "--no-isolation", "--outdir", str(output), *what, "."]
    done = subprocess.run(command, cwd=source, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


class Environment:
    """A virtual environment of its own, outside of the source tree."""

    def __init__(self, folder: Path, python: str, variables: dict[str, str] | None = None) -> None:
        self.folder = folder
        self.variables = variables or plain_environment()
        self.python = str(folder / "bin" / "python")
        self.quorate = str(folder / "bin" / "quorate")
        subprocess.run([python, "-m", "venv", str(folder)], check=True)
        (self.packages,) = folder.glob("lib/python*/site-packages")

    def pip(self, *arguments: str) -> None:
        """Run pip; its output is shown when it fails."""
        command = [self.python, "-m", "pip", *arguments]
        done = subprocess.run(
            command,
            capture_output=True,
            text=True,
            check=False,
            cwd=self.folder,
            env=self.variables,
        )
        assert done.returncode == 0, (
            f"pip {' '.join(arguments)}:\n{done.stdout[-5000:]}{done.stderr}"
        )

    def run(self, code: str) -> None:
        """Run code, in a folder that has none of ours."""
        command = [self.python, "-c", code]
        subprocess.run(command, cwd=self.folder, env=self.variables, check=True)

    def files(self) -> set[str]:
        """What lies in site-packages that Python has not made itself."""
        paths = (path.relative_to(self.packages) for path in self.packages.rglob("*"))
        return {str(path) for path in paths if "__pycache__" not in path.parts}


def make_project(folder: Path) -> Path:
    """Somebody's project, whose modules have the names of ours and must not be run."""
    for name in TAKEN:
        (folder / name).mkdir(parents=True)
        (folder / name / "__init__.py").write_text(f"raise SystemExit('the project has {name}')\n")
    return folder


@dataclass(frozen=True)
class Command:
    """The `quorate` command of some installation.

    Attributes:
        up: How a cluster is started, before `up`'s flags.
        ask: How everything else is called, before the command's name.
        environment: Its variables.
    """

    up: Sequence[str]
    ask: Sequence[str]
    environment: Mapping[str, str]


def do_main_job(quorate: Command, project: Path, *flags: str) -> None:
    """From within the project: start a cluster, run the README's example, look at it, stop it.

    Args:
        quorate: The command.
        project: The working directory.
        flags: For each call, where the cluster is.
    """

    def ask(name: str) -> str | None:
        command = [*quorate.ask, name, *flags]
        done = subprocess.run(
            command, cwd=project, env=quorate.environment, capture_output=True, text=True, check=False
        )  # fmt: skip
        return done.stdout if done.returncode == 0 else None

    def endpoint() -> str | None:
        assert up.poll() is None, log.read_text()
        words = (ask("status") or "").split()
        return next((word for word in words if word.startswith("http://")), None)

    log = project / "up.log"
    start = [*quorate.up, "--http-port", "0", "--grpc-port", "0", *flags]
    with log.open("wb") as output:
        up = subprocess.Popen(
            start, cwd=project, env=quorate.environment, stdout=output, stderr=output
        )
    try:
        http = wait_until(endpoint, 120, "cluster described", 0.5)
        assert http is not None
        wait_until(lambda: http_get(f"{http}/readyz")[0] == 200, 60, "cluster ready")
        run_readme_example(http)
        assert ask("down") is not None
        assert up.wait(30) == 0, log.read_text()
    finally:
        if up.poll() is None:
            up.terminate()
            up.wait(30)


def run_readme_example(endpoint: str) -> None:
    """Run the README's example for boto3 as printed, but for its endpoint, and check what it prints."""
    (code,) = (each.text for each in blocks_of(ROOT / "README.md") if each.language == "python")
    assert README_ENDPOINT in code
    command = [sys.executable, "-c", code.replace(README_ENDPOINT, endpoint)]
    printed = subprocess.check_output(command, env=plain_environment(), text=True, timeout=120)
    assert printed.splitlines() == ["3 35 True", "4 40 False"]


def plain_environment(**added: str) -> dict[str, str]:
    """This process's variables without those that change what Python imports."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith("PYTHON")}
    return {**kept, **added}
