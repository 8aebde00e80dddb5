"""Install what is handed out as users do, beside packages that use the name `proto` too; use it, then remove it.

`make packages` runs this on what `make dist` has built. It takes some minutes and needs the package index. The git
URL is that of the source tree, with its last commit. Exit status 0: all of it held.
"""

import argparse
import os
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from tests.cluster.harness import ROOT
from tests.packaging.installation import (
    CLIENT_WORKS,
    Command,
    Environment,
    do_main_job,
    make_project,
    plain_environment,
)
from tests.packaging.requirements import oldest_allowed

NEIGHBOURS = ("proto-plus", "google-cloud-storage")
NEIGHBOURS_WORK = """
import proto
from google.cloud import storage
class Song(proto.Message):
    title = proto.Field(proto.STRING, number=1)
assert Song.deserialize(Song.serialize(Song(title="Sinnerman"))).title == "Sinnerman"
"""


def check_whole(environment: Environment, install: Callable[[], None]) -> None:
    """Install, do the main job in a project that has our names, remove, and look at what is left."""
    install()
    environment.pip("check")
    environment.run(NEIGHBOURS_WORK)
    project = make_project(environment.folder / "project")
    command = environment.quorate
    variables = plain_environment(PYTHONPATH=str(project))
    do_main_job(Command([command, "up"], [command], variables), project)
    environment.pip("uninstall", "--yes", "quorate")
    left = {name for name in environment.files() if "quorate" in name or "dynamodb_pb2" in name}
    assert not left, f"left behind: {sorted(left)}"
    assert not Path(command).exists()
    environment.run(NEIGHBOURS_WORK)


def check_image(engine: str, image: str, folder: Path) -> None:
    """The main job by a cluster within one container, whose ports are those of this machine."""
    name = f"quorate-packages-{os.getpid()}"
    run = [engine, "run", "--rm", "--name", name, "--network", "host", image, "up"]
    where = ("--data-dir", "/data/cluster")
    command = Command(run, [engine, "exec", name, "quorate"], os.environ)
    folder.mkdir()
    do_main_job(command, folder, *where)


def main() -> int:
    """Try each way to install; returns the exit code."""
    parser = argparse.ArgumentParser(prog="python -m tests.packaging", description=__doc__)
    parser.add_argument("--python", default=sys.executable, help="interpreter to install with")
    parser.add_argument(
        "--image", nargs=2, metavar=("ENGINE", "NAME"), help="run this image with docker or podman"
    )
    flags = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="quorate-packages-") as name:
        folder = Path(name)
        (wheel,), (source,) = (list((ROOT / "dist").glob(end)) for end in ("*.whl", "*.tar.gz"))

        def wheel_first(environment: Environment) -> None:
            def install() -> None:
                environment.pip("install", str(wheel))
                environment.pip("install", *NEIGHBOURS)

            check_whole(environment, install)

        def source_last(environment: Environment) -> None:
            def install() -> None:
                environment.pip("install", *NEIGHBOURS)
                environment.pip("install", str(source))

            check_whole(environment, install)

        def git_url(environment: Environment) -> None:
            def install() -> None:
                environment.pip("install", f"git+file://{ROOT}", *NEIGHBOURS)

            check_whole(environment, install)

        def client_alone(environment: Environment) -> None:
            version = environment.packages.parent.name.removeprefix("python")
            oldest = (f"{name}=={oldest_allowed(name, version)}" for name in ("grpcio", "protobuf"))
            environment.pip("install", *oldest)
            environment.pip("install", "--no-deps", str(wheel))
            environment.run(CLIENT_WORKS)

        for way in (wheel_first, source_last, git_url, client_alone):
            begun = time.monotonic()
            way(Environment(folder / way.__name__, flags.python))
            print(f"{way.__name__.replace('_', ' ')}: {time.monotonic() - begun:.0f} s", flush=True)
        if flags.image:
            begun = time.monotonic()
            check_image(*flags.image, folder / "image")
            print(f"image: {time.monotonic() - begun:.0f} s")
    return 0


if __name__ == "__main__":
    sys.exit(main())
