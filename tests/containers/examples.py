"""Builds the image and runs the examples of docs/examples/containers, each in a copy of that folder.

An example whose tools or libraries cannot be had is reported as skipped, with the reason.
"""

import argparse
import contextlib
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from functools import cached_property
from pathlib import Path

import yaml

from quorate.testing import Database
from tests import NO_AWS_ACCOUNT
from tests.chaos.containers import Engine, find_engine
from tests.cluster.harness import ROOT
from tests.containers.compose import DOCKERFILE, free_ports

EXAMPLES = ROOT / "docs" / "examples" / "containers"
NAMES = ("plain", "compose", "python", "javascript", "java", "workflow", "actionlint")
COMMAND_TIMEOUT_S = 900
HEALTHY_TIMEOUT_S = 120


class Skipped(Exception):
    """This machine lacks something that the example needs."""


class Failed(Exception):
    """A command failed; the message has its output."""


class Examples:
    """One method for each of `NAMES`. Closing `stack` removes what they left."""

    def __init__(self, options: argparse.Namespace, stack: contextlib.ExitStack) -> None:
        self._options = options
        self._stack = stack
        self._name = f"quorate-examples-{os.getpid()}"
        temporary = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix=self._name)))
        self._folder = shutil.copytree(EXAMPLES, temporary / "examples")

    def run(self, *words: object, cwd: str = "", **variables: str) -> str:
        """The output of a command. What it leaves in the background is killed."""
        command = [str(word) for word in words]
        if shutil.which(command[0]) is None:
            raise Skipped(f"{command[0]} is not installed")
        inherited = {k: v for k, v in os.environ.items() if not k.startswith(("QUORATE_", "AWS_"))}
        with (
            tempfile.TemporaryFile("w+") as log,
            subprocess.Popen(
                command,
                cwd=self._folder / cwd,
                env=inherited | NO_AWS_ACCOUNT | variables,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            ) as process,
        ):
            try:
                status = process.wait(COMMAND_TIMEOUT_S)
            finally:
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
            log.seek(0)
            if status:
                raise Failed(f"{' '.join(command)}: exit {status}\n{log.read()[-4000:]}")
            return log.read().strip()

    @cached_property
    def engine(self) -> Engine:
        found = find_engine()
        if isinstance(found, str):
            raise Skipped(found)
        return found

    def docker(self, *words: object) -> str:
        return self.run(self.engine.command, *words)

    @cached_property
    def image(self) -> str:
        if self._options.image:
            self.docker("image", "inspect", self._options.image)
            return self._options.image
        network = [f"--network={name}"] if (name := self._options.build_network) else []
        self.docker("build", *network, "-f", DOCKERFILE, "-t", self._name, ROOT)
        self._stack.callback(self.docker, "rmi", self._name)
        return self._name

    def virtual_environment(self, name: str) -> Path:
        self.run(sys.executable, "-m", "venv", name)
        return self._folder / name / "bin"

    @contextlib.contextmanager
    def healthy(self, port: int) -> Iterator[Database]:
        """Start the container, wait for the image's own health check, and stop it in order afterwards."""
        self.docker("start", self._name)
        deadline = time.monotonic() + HEALTHY_TIMEOUT_S
        while self.docker("inspect", "-f", "{{.State.Health.Status}}", self._name) != "healthy":
            assert time.monotonic() < deadline, self.docker("logs", self._name)
            time.sleep(0.5)
        with contextlib.closing(Database(f"http://{self.docker('port', self._name, port)}")) as db:
            yield db
        self.docker("stop", self._name)
        assert self.docker("wait", self._name) == "0"

    def plain(self) -> None:
        """`docker run IMAGE local` keeps nothing over a restart; with a data directory it does."""
        durable = ["local", "--http-port=4566", "--data-dir=/data"]
        for port, words, kept in (
            (8000, [self.image, "local"], []),
            (4566, ["--init", "--read-only", self.image, *durable], ["orders"]),
        ):
            self.docker("create", "--name", self._name, "-p", f"127.0.0.1::{port}", *words)
            try:
                with self.healthy(port) as db:
                    db.create_table(TableName="orders")
                with self.healthy(port) as db:
                    assert db.client().list_tables()["TableNames"] == kept
            finally:
                self.docker("rm", "--force", "--volumes", self._name)

    def compose(self) -> None:
        command = [*self.engine.compose, "-p", self._name, "-f", "compose.yml"]
        variables = {"QUORATE_IMAGE": self.image, "DYNAMODB_PORT": str(*free_ports(1))}
        try:
            assert "Ada Lovelace" in self.run(*command, "run", "--rm", "-T", "app", **variables)
        finally:
            self.run(*command, "down", "--volumes", **variables)

    def python(self) -> None:
        image, programs = self.image, self.virtual_environment("python-venv")
        self.run(programs / "pip", "install", "-r", "requirements.txt", cwd="python")
        self.run(programs / "pytest", cwd="python", QUORATE_IMAGE=image)

    def javascript(self) -> None:
        image = self.image
        self.run("npm", "install", "--ignore-scripts", "--no-audit", cwd="javascript")
        assert "pass 2" in self.run("npm", "test", cwd="javascript", QUORATE_IMAGE=image)

    def java(self) -> None:
        try:
            output = self.run("mvn", "--batch-mode", "test", cwd="java", QUORATE_IMAGE=self.image)
        except Failed as failure:
            if "Could not transfer artifact" in str(failure) or "offline mode" in str(failure):
                raise Skipped("Maven cannot reach a repository") from failure
            raise
        assert "Tests run: 2" in output

    def workflow(self) -> None:
        """The workflow's shell steps, on this checkout's last commit and a free port."""
        job = yaml.safe_load((EXAMPLES / "github-actions.yml").read_text())["jobs"]["test"]
        (port,) = free_ports(1)
        variables = job["env"] | {
            "PATH": f"{self.virtual_environment('workflow-venv')}:{os.environ['PATH']}",
            "QUORATE_REPOSITORY": ROOT.as_uri(),
            "QUORATE_HTTP_PORT": str(port),
            "QUORATE_GRPC_PORT": "0",
            "AWS_ENDPOINT_URL_DYNAMODB": f"http://127.0.0.1:{port}",
        }
        script = "\n".join(step["run"] for step in job["steps"] if "run" in step)
        self.run("bash", "-ec", script, **variables)

    def actionlint(self) -> None:
        self.run("actionlint", "github-actions.yml")


def main() -> int:
    """Print a line for each example; returns 1 if one failed."""
    parser = argparse.ArgumentParser(description=__doc__, allow_abbrev=False)
    parser.add_argument("--only", nargs="+", choices=NAMES, default=NAMES)
    parser.add_argument("--image", help="use this image, and build none")
    parser.add_argument("--build-network", help="network of the build, such as `host`")
    options = parser.parse_args()
    counts = {"passed": 0, "failed": 0, "skipped": 0}
    with contextlib.ExitStack() as stack:
        examples = Examples(options, stack)
        for name in options.only:
            outcome, reason = "passed", ""
            try:
                getattr(examples, name)()
            except (Skipped, Failed, subprocess.TimeoutExpired) as error:
                outcome = "skipped" if isinstance(error, Skipped) else "failed"
                reason = f": {error}"
            counts[outcome] += 1
            print(f"{name}: {outcome}{reason}", flush=True)
    print(", ".join(f"{count} {outcome}" for outcome, count in counts.items()))
    return int(counts["failed"] > 0)


if __name__ == "__main__":
    sys.exit(main())
