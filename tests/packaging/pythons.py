"""Install Quorate on each Python without a compiler, from a wheel and from a git URL, and use it.

`make pythons` runs this. Both installations serve the pytest fixtures and the gRPC client. The one from the git URL
also runs the corpus on `quorate local`, then `quorate up`, then the client with the oldest grpcio and protobuf that
are allowed. The git URL is that of the source tree, with its last commit. Exit status 0: all of it held.
"""

import argparse
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.cluster.harness import ROOT
from tests.local.process import INSTALLED_VARIABLE
from tests.packaging.installation import (
    CLIENT_WORKS,
    Command,
    Environment,
    build,
    copy_source,
    do_main_job,
    make_project,
    plain_environment,
)
from tests.packaging.requirements import PYTHONS, bindings, oldest_allowed
from tests.support.tools import INSTALLED

PROGRAMS = ("git", "git-upload-pack", "sh", "uname")
"""All that the installations find on their PATH."""
BRIEF_CORPUS = "test_corpus and (get_item/ or delete_item/ or imports/ or backups/)"
"""Reads, writes and what uses zstd and SQLite, as an expression for pytest's `-k`."""
USERS_TEST = Path(__file__).with_name("test_as_user.py")


def interpreter(version: str, folder: Path) -> str:
    """The Python in `folder / version`, which is fetched from conda-forge unless it is there."""
    python = folder / version / "bin" / "python"
    if not python.exists():
        create = ["micromamba", "create", "--quiet", "--yes", "--channel", "conda-forge"]
        subprocess.run([*create, "--prefix", folder / version, f"python={version}"], check=True)
    return str(python)


def without_compiler(folder: Path) -> dict[str, str]:
    """Variables under which no compiler is found, and pip has no wheel that it built earlier."""
    folder.mkdir()
    for name in PROGRAMS:
        (folder / name).symlink_to(shutil.which(name))
    return plain_environment(PATH=str(folder), CC="no-cc", CXX="no-c++", PIP_NO_CACHE_DIR="1")


@contextmanager
def step(title: str) -> Iterator[None]:
    """Print a line for the work within, with the time that it took."""
    begun = time.monotonic()
    print(f"{title} ... ", end="", flush=True)
    yield
    print(f"{time.monotonic() - begun:.0f} s", flush=True)


def run_pytest(python: str, *arguments: str, cwd: Path, variables: dict[str, str]) -> None:
    """Run pytest, and print its last line; or all of them, if it fails."""
    command = [python, "-m", "pytest", "-q", *arguments]
    done = subprocess.run(
        command, cwd=cwd, env=variables, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
    print(done.stdout.splitlines()[-1].partition(" in ")[0], end=", ", flush=True)


def install_and_use(environment: Environment, source: str) -> None:
    """Install, and run a test that a user might write, with warnings as errors."""
    environment.pip("install", source, "pytest", "boto3")
    environment.pip("check")
    project = make_project(environment.folder / "project")
    shutil.copy(USERS_TEST, project)
    run_pytest(environment.python, "-Werror", cwd=project, variables=environment.variables)


def check_up(environment: Environment, *, has_plyvel: bool) -> None:
    """A cluster does its job, or without plyvel says what is missing."""
    quorate, project = environment.quorate, environment.folder / "project"
    if has_plyvel:
        do_main_job(Command([quorate, "up"], [quorate], environment.variables), project)
        return
    done = subprocess.run(
        [quorate, "up"], cwd=project, env=environment.variables, capture_output=True, text=True, check=False
    )  # fmt: skip
    (line,) = done.stderr.splitlines()
    assert done.returncode != 0
    assert f"{environment.python} -m pip install plyvel==" in line
    print("says how to get plyvel", end=", ")


def check(version: str, python: str, wheel: Path, folder: Path, *, is_brief: bool) -> None:
    """Everything for one Python, in an empty folder."""
    variables = without_compiler(folder / "bin")
    with step(f"{version}: from the wheel; fixtures and gRPC"):
        install_and_use(Environment(folder / "wheel", python, variables), str(wheel))
    with step(f"{version}: from the git URL; fixtures and gRPC"):
        environment = Environment(folder / "git", python, variables)
        install_and_use(environment, f"git+file://{ROOT}")
    with step(f"{version}: {'a part of ' if is_brief else ''}the corpus on quorate local"):
        installed = plain_environment(**{INSTALLED_VARIABLE: environment.quorate})
        chosen = BRIEF_CORPUS if is_brief else "not test_strong_tables.py"
        corpus = ("tests/conformance", "--local", "-k", chosen)
        run_pytest(sys.executable, *corpus, cwd=ROOT, variables=installed)
    with step(f"{version}: quorate up"):
        check_up(environment, has_plyvel=bool(bindings(version)))
    oldest = [f"{name}=={oldest_allowed(name, version)}" for name in ("grpcio", "protobuf")]
    with step(f"{version}: the client with {' and '.join(oldest)}"):
        environment.pip("install", *oldest)
        environment.run(CLIENT_WORKS)


def main() -> int:
    """Try each Python; returns the exit code."""
    parser = argparse.ArgumentParser(prog="python -m tests.packaging.pythons", description=__doc__)
    parser.add_argument("versions", nargs="*", help=f"({' '.join(PYTHONS)})")
    parser.add_argument(
        "--interpreters",
        type=Path,
        default=INSTALLED / "pythons",
        metavar="DIR",
        help="holds 3.NN/bin/python; micromamba fetches those that are missing (%(default)s)",
    )
    parser.add_argument(
        "--brief",
        action="store_true",
        help="run only a part of the corpus, and by default on only the oldest and the newest Python",
    )
    flags = parser.parse_args()
    if unknown := set(flags.versions) - set(PYTHONS):
        parser.error(f"pyproject.toml does not allow Python {min(unknown)}")
    with tempfile.TemporaryDirectory(prefix="quorate-pythons-") as name:
        with step("building the wheel"):
            build(copy_source(Path(name) / "source"), Path(name), "--wheel")
        (wheel,) = Path(name).glob("*.whl")
        for version in flags.versions or ((PYTHONS[0], PYTHONS[-1]) if flags.brief else PYTHONS):
            python = interpreter(version, flags.interpreters.resolve())
            with tempfile.TemporaryDirectory(dir=name) as folder:
                check(version, python, wheel, Path(folder), is_brief=flags.brief)
    return 0


if __name__ == "__main__":
    sys.exit(main())
