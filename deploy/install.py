"""Install Quorate from this source tree into a virtual environment, and say how far it is. `make` runs it.

    python3 deploy/install.py .venv             # what the cluster needs
    python3 deploy/install.py .venv --test      # and what `make test` needs
    python3 deploy/install.py .venv --tools     # and what its developers use
    python3 deploy/install.py .venv --extra sql # and an extra of the package

The environment is made if it is not there, with the Python that runs this. The cluster's code is not copied: what
is changed in the tree is changed in the environment.
"""

import argparse
import os
import re
import subprocess
import sys
import time
from pathlib import Path

from choose_python import versions, versions_text

ROOT = Path(__file__).resolve().parent.parent
LINES_SHOWN = 15
HAS_PLYVEL = "from runtime.process.leveldb_binding import plyvel; plyvel()"
TEST_TOOLS = ("amazon.ion", "boto", "hypothesis", "opentelemetry-proto", "pytest")
"""How those requirements of the extra `dev` begin that `make test` needs."""


class StepFailed(Exception):
    """A command of the installation failed; its text says how."""


def run(title: str, command: "list[str]") -> None:
    """Run a command behind a line of its own, which ends with the time that it took.

    On a terminal the line also shows what pip fetches.
    """
    begun = time.monotonic()  # noqa: TID251
    print(f"{title} ... ", end="", flush=True)  # noqa: T201
    environment = {**os.environ, "PIP_DISABLE_PIP_VERSION_CHECK": "1"}
    lines = []
    with subprocess.Popen(
        command,
        cwd=ROOT,
        env=environment,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    ) as process:
        assert process.stdout
        for line in process.stdout:
            lines.append(line)
            fetched = re.match(r"\s*(?:Downloading|Using cached) (?:\S*/)?(\w+)-\S+ (\(.*\))", line)
            if fetched and sys.stdout.isatty():
                print(f"\r\033[K{title} ... {fetched[1]} {fetched[2]} ", end="", flush=True)  # noqa: T201
    again = f"\r\033[K{title} ... " if sys.stdout.isatty() else ""
    if process.returncode:
        print(f"{again}failed")  # noqa: T201
        raise StepFailed("".join(lines))
    print(f"{again}{time.monotonic() - begun:.0f} s", flush=True)  # noqa: T201, TID251


def install(venv: Path, *, tools: bool, test: bool = False, extra: "str | None" = None) -> None:
    """Make the environment, if need be, and bring it to what pyproject.toml says."""
    import tomllib  # its absence is an older Python's, which was refused before

    python = venv / "bin" / "python"
    if not python.exists():
        title = f"making {venv} with Python {sys.version.split()[0]}"
        run(title, [sys.executable, "-m", "venv", str(venv)])
    project = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))
    wanted = [*project["build-system"]["requires"], *project["project"]["dependencies"]]
    # The generator keeps protobuf at what other packages of gRPC's same release want. pip finds that out by
    # fetching one release after the other.
    pins = [name.partition("==")[2] for name in wanted if name.startswith("grpcio-tools==")]
    names = (re.match(r"grpcio-[a-z-]+", name) for name in project["project"]["dependencies"])
    wanted += [f"{name[0]}=={pin}" for name in names if name for pin in pins]
    extras = project["project"]["optional-dependencies"]
    if tools:
        wanted += extras["dev"]
    pip = [str(python), "-m", "pip", "install", "--progress-bar", "off"]
    if test:
        needed = [each for each in extras["dev"] if each.startswith(TEST_TOOLS)]
        run("installing what the quick tests need", [*pip, *wanted, *needed])
        return
    if extra:
        run(f"installing the extra {extra}", [*pip, *wanted, *extras[extra]])
        return
    title = "developers' tools" if tools else "packages that Quorate needs"
    run(f"installing {title}", [*pip, *wanted])
    if not tools:
        # The generator is in the environment already: pip need not fetch and unpack it for itself.
        here = ["--no-deps", "--no-build-isolation", "--editable", "."]
        run("installing Quorate", [*pip, *here])
        compile_plyvel(python, [*pip, *extras["plyvel"]])


def compile_plyvel(python: Path, command: "list[str]") -> None:
    """Run `command` if no wheel has brought plyvel. A failure is no error: `quorate local` works without it."""
    look = [str(python), "-c", HAS_PLYVEL]
    if subprocess.run(look, cwd=ROOT, capture_output=True, check=False).returncode == 0:
        return
    try:
        run("compiling plyvel, which has no wheel for this Python and machine", command)
    except StepFailed:
        print("going on without it: `quorate up` says how to get it")  # noqa: T201


def main() -> int:
    """Install; returns the exit code."""
    parser = argparse.ArgumentParser(description="Install Quorate into a virtual environment.")
    parser.add_argument("venv", type=Path)
    parser.add_argument("--tools", action="store_true", help="also what developers use")
    parser.add_argument("--test", action="store_true", help="add what `make test` needs")
    parser.add_argument("--extra", help="add an extra to an environment that has Quorate")
    flags = parser.parse_args()
    if sys.version_info[:2] not in versions():
        found = f"{sys.version_info[0]}.{sys.version_info[1]} ({sys.executable})"
        print(  # noqa: T201
            f"Quorate needs Python {versions_text()}, and this is {found}: set PYTHON="
            " to another one, and remove the environment if it is there",
            file=sys.stderr,
        )
        return 1
    try:
        install(flags.venv, tools=flags.tools, test=flags.test, extra=flags.extra)
    except StepFailed as failure:
        text = str(failure)
        print("".join(text.splitlines(keepends=True)[-LINES_SHOWN:]), end="", file=sys.stderr)  # noqa: T201
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
