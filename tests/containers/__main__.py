"""Build the image, run the compose deployments on a real container engine, use them, break them, take them down.

Those for one and two regions are also deleted and restored from a backup, by the commands of docs/run/compose.md.

Finds docker or podman with compose; without one it says so and does nothing. Everything has a name of its own, so
nothing else on the engine is touched, and everything but the build's cache is removed in the end. Exit status 0:
all of it held.
"""

import argparse
import json
import os
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

import yaml

from tests.chaos.__main__ import end_once
from tests.chaos.__main__ import main as play_chaos
from tests.chaos.containers import ContainerCluster, Engine, find_engine
from tests.cluster.fault_table import create_table, get, put
from tests.cluster.harness import ROOT
from tests.cluster.workload import Answer, WireClient
from tests.containers.compose import (
    COMPOSE_FILE,
    ENDPOINT,
    REGIONS_FILE,
    STRETCH_FILE,
    build_image,
    derived,
    free_ports,
    load,
    port_count,
    with_backups_in_volume,
    write,
)
from tests.containers.inside import ADMINS_SECRETS, Report, beside, step
from tests.containers.regions import Regions
from tests.containers.reinstall import Reinstallation
from tests.containers.stretch import StretchTrial
from tests.containers.switching import check_out, renew_certificates
from tests.containers.upgrading import Earlier
from tests.support.waiting import wait_until
from tests.upgrade.releases import PREVIOUS

UP_S = 180.0
BACK_S = 60.0
QUIET_S = 5.0
CLIENTS = 4
FAULTS = (
    "kill",
    "kill-leader",
    "pause",
    "partition",
    "restart",
    "rolling-restart",
    "zone-loss",
    "blackout",
)


def outlive(cluster: ContainerCluster, key: str, harm: Callable[[], None]) -> str:
    """Put, one after the other, while `harm` is done and until the cluster is whole; then read everything back."""
    client = WireClient(cluster.http, timeout_s=10)
    acknowledged: list[int] = []
    failed = 0
    is_over = threading.Event()

    def put_on() -> None:
        nonlocal failed
        while not is_over.is_set():
            number = len(acknowledged) + failed
            try:
                put(client, f"{key}-{number}", number)
            except (Answer, OSError):
                failed += 1
            else:
                acknowledged.append(number)

    writer = threading.Thread(target=put_on, daemon=True)
    writer.start()
    try:
        wait_until(lambda: len(acknowledged) >= 10, BACK_S, "puts before the fault", 0.05)
        before = len(acknowledged) + failed
        harm()
        tried = len(acknowledged) + failed - before
        wait_until(cluster.is_ready, BACK_S, "the cluster is whole again", 0.1)
        after = len(acknowledged)
        wait_until(lambda: len(acknowledged) >= after + 10, BACK_S, "puts after the fault", 0.05)
    finally:
        is_over.set()
        writer.join(30)
    assert not writer.is_alive(), "a put did not end"
    assert tried > 0, "nothing was put during the fault"
    lost = [number for number in acknowledged if get(client, f"{key}-{number}") != number]
    client.close()
    assert not lost, f"acknowledged and gone: {lost[:10]}"
    return (
        f"{len(acknowledged)} puts acknowledged, none lost, {failed} failed without a retry; "
        f"{tried} of them during the fault"
    )


def crash(cluster: ContainerCluster, name: str) -> None:
    """The process dies by itself, as the engine sees it: its restart policy brings it back."""
    pid = cluster.process(name)["pid"]
    os.kill(pid, signal.SIGKILL)
    wait_until(
        lambda: cluster.is_ready() and cluster.process(name)["pid"] != pid,
        BACK_S,
        f"{name} started again by the engine",
        0.3,
    )


def upgrade(project: "Project", image: str) -> str:
    """With the command that people have, to an image that differs."""
    cluster = project.cluster
    before = {entry["name"]: entry["container"] for entry in cluster.processes()}
    project.use(image)
    project.upgrade()
    after = {entry["name"]: entry["container"] for entry in cluster.processes()}
    assert after.keys() == before.keys()
    assert not set(after.values()) & set(before.values()), "a container is still the old one"
    return f"{len(after)} containers"


def rotate_master_key(project: "Project") -> None:
    """By the documented steps."""

    def accounts() -> list[dict]:
        return json.loads(project.quorate("encryption", "--json"))["keys"]

    (old,) = (each["id"] for each in accounts() if each["is_master_key"])
    project.secrets("run", "quorate", "auth", "new-master-key", "master.key")
    project.secrets("save")
    project.quorate("auth", "rotate-master-key")
    project.quorate("backup", "after-rotation")
    deleted = set()

    def is_removable() -> bool:
        (account,) = (each for each in accounts() if each["id"] == old)
        # The first scheduled backup may be older than the rotation.
        for needs in (each for each in account["needs"] if each["kind"] == "cluster backup"):
            for name in set(needs["names"]) - deleted:
                project.quorate("backups", "--delete", name)
                deleted.add(name)
        return account["can_be_removed"]

    try:
        wait_until(is_removable, UP_S, "the old master key can be removed", 2.0)
    except AssertionError as error:
        error.add_note(project.quorate("encryption"))
        raise
    project.secrets("run", "quorate", "auth", "remove-master-key", "master.key", old)


def try_beside(project: "Project", image: str) -> str:
    """What applications see of a first script and an upgrade to `image`; the digest of a table that is kept."""
    with beside(project.cluster, image) as inside:
        step("boto3 works", lambda: inside.run("smoke.py", ENDPOINT, "fresh", "smoke")[:0])
        step("nobody else gets in", lambda: inside.run("callers.py", "strangers", ENDPOINT))
        for service in ("storage-az1-0", "router-0"):
            project.compose("exec", "-T", service, "quorate", "status")
        inside.run("smoke.py", ENDPOINT, "fill", "kept")
        step("a table is restored", lambda: inside.run("smoke.py", ENDPOINT, "restore", "kept"))
        before = inside.run("smoke.py", ENDPOINT, "digest", "kept")
        inside.run("smoke.py", ENDPOINT, "table", "load")
        report = Report()
        with inside.load(ENDPOINT, "load", CLIENTS) as take:
            time.sleep(QUIET_S)
            report.add("nothing happens", QUIET_S, take())
            began = time.monotonic()
            step("certificates are renewed", lambda: renew_certificates(project, inside, ENDPOINT))
            step("the master key is rotated", lambda: rotate_master_key(project))
            report.add("new certificates and master key", time.monotonic() - began, take())
            began = time.monotonic()
            step("one container after the other is replaced", lambda: upgrade(project, image))
            report.add("upgrade of all containers", time.monotonic() - began, take())
        print(report.render())
        total = report.total()
        assert not total["failed"], "requests failed in spite of the SDK's repeats"
        assert not total["lost"], "acknowledged and gone"
    return before


def try_night(project: "Project", image: str, before: str) -> None:
    """Stop and start everything. This comes last, so that time to live runs during the faults."""

    def pause() -> str:
        project.compose("down")
        project.up()
        with beside(project.cluster, image) as inside:
            after = inside.run("smoke.py", ENDPOINT, "digest", "kept")
        assert after == before, f"{before} became {after}"
        return after

    step("down, and up with all data", pause)


def script(cluster: ContainerCluster, name: str) -> None:
    """One of the scripts that people have, against the containers."""
    words = [str(ROOT / "deploy" / "chaos" / name), "--compose", cluster.project, "--rounds", "1"]
    environment = {**os.environ, "PYTHON": sys.executable}
    done = subprocess.run(words, env=environment, check=False, timeout=300)
    assert done.returncode == 0, f"deploy/chaos/{name} ended with {done.returncode}"


class Project:
    """A compose file of `deploy/` as a project of its own on the engine; it goes when it is left."""

    def __init__(self, engine: Engine, source: Path, image: str, directory: Path) -> None:
        name = f"{image.partition(':')[0]}-{source.stem.replace('.', '-')}"
        self.content = load(source)
        self._ports = free_ports(port_count(self.content))
        self._file = directory / f"{name}.yml"
        self.use(image)
        self.cluster = ContainerCluster(engine, name)
        self._engine = engine
        self.words = ("--project-name", name, "--file", str(self._file))

    def use(self, image: str) -> None:
        """From the next `up` on."""
        self.image = image
        write(self._file, derived(with_backups_in_volume(self.content), image, self._ports))

    def compose(self, *arguments: str) -> str:
        """What compose says to a command for this project."""
        return self._engine.run_compose(*self.words, *arguments, timeout_s=UP_S)

    def secrets(self, *arguments: str) -> str:
        """Run `quorate-secrets`."""
        return self.cluster.secrets(*arguments)

    def quorate(self, *arguments: str) -> str:
        """Run `quorate` in the admin's container."""
        return self.compose("exec", "-T", "admin-0", "quorate", *arguments)

    def upgrade(self) -> None:
        """Run `compose-upgrade`, which replaces the containers that differ from the file."""
        words = [str(ROOT / "deploy" / "compose-upgrade"), *self.words]
        done = subprocess.run(words, capture_output=True, text=True, check=False, timeout=1200)
        assert done.returncode == 0, done.stdout + done.stderr
        self.cluster.start(BACK_S)

    def up(self) -> None:
        """Start what does not run."""
        self.compose("up", "--detach", "--no-build")
        self.cluster.start(UP_S)

    def __enter__(self) -> "Project":
        return self

    def __exit__(self, *_: object) -> None:
        down = ("down", "--volumes", "--timeout", "10")
        step("everything is removed", lambda: self.compose(*down)[:0])


def run(engine: Engine, options: argparse.Namespace, directory: Path) -> int:
    """All of it; returns the exit status."""
    image = f"quorate-test-{os.getpid()}:latest"
    earlier_image = f"{image.partition(':')[0]}:earlier"
    status = 0
    try:
        step("the image is built", lambda: build_image(engine, ROOT, image, options.build_network))
        if options.earlier:
            earlier = check_out(options.earlier, directory)
            build_image(engine, earlier, earlier_image, options.build_network)
            if options.only == "manual":
                with Reinstallation(engine, COMPOSE_FILE, image, directory) as reinstallation:
                    reinstallation.try_upgrade(Earlier(earlier, earlier_image))
                return 0
            source = earlier / COMPOSE_FILE.relative_to(ROOT)
            with Project(engine, source, earlier_image, directory) as project:
                try_earlier(project, image)
            return 0
        if options.only in (None, "manual"):
            with Reinstallation(engine, COMPOSE_FILE, image, directory) as reinstallation:
                reinstallation.try_cluster()
            with Reinstallation(engine, REGIONS_FILE, image, directory) as reinstallation:
                reinstallation.try_regions()
        if options.only in (None, "regions"):
            with Project(engine, REGIONS_FILE, image, directory) as project:
                try_regions(project, directory)
        if options.only in (None, "stretch"):
            with StretchTrial(engine, STRETCH_FILE, image, directory) as trial:
                trial.run()
        if options.only in (None, "functions"):
            with Project(engine, COMPOSE_FILE, image, directory) as project:
                try_functions(project)
        if options.only in (None, "cluster"):
            with Project(engine, COMPOSE_FILE, image, directory) as project:
                next_image = f"{image.partition(':')[0]}:next"
                label = ("build", "--label", "upgrade=1", "--tag", next_image, "-")
                subprocess.run(
                    [engine.command, *label],
                    input=f"FROM {image}\n".encode(),
                    check=True,
                    capture_output=True,
                )
                step("the cluster is up", project.up)
                project.secrets("save")
                kept = try_beside(project, next_image)
                status = try_cluster(project, options)
                try_night(project, next_image, kept)
        return status
    finally:
        images = [image, earlier_image, f"{image.partition(':')[0]}:next"]
        subprocess.run(
            [engine.command, "rmi", "--force", *images], capture_output=True, check=False
        )


def try_earlier(project: Project, image: str) -> None:
    """A cluster of an earlier commit gets today's compose file and `image`."""
    step("the earlier cluster is up", project.up)
    project.content = load(COMPOSE_FILE)
    project.secrets("save")
    try_night(project, image, try_beside(project, image))
    print("verdict: the cluster was upgraded under load, and has all its data")


def try_functions(project: Project) -> None:
    """A function cannot read the keys, and an admin without its runner does not start."""
    step("the cluster is up", project.up)
    text = COMPOSE_FILE.read_text().replace("# QUORATE_FUNCTION_", "QUORATE_FUNCTION_")
    project.content = yaml.safe_load(text)
    project.use(project.image)
    step("compose-upgrade lets zip files run", project.upgrade)
    in_admin = partial(project.compose, "exec", "-T", "admin-0")
    in_admin("ls", *ADMINS_SECRETS)
    said = in_admin("sh", "-c", "unset QUORATE_FUNCTION_RUNNER; ! quorate admin --name other 2>&1")
    assert "--function-runner" in said, said
    with beside(project.cluster, project.image) as inside:
        step("a function cannot read the master key", lambda: inside.try_secrets(ENDPOINT))
        for service in ("functions", "admin-0"):
            project.compose("restart", service)
            step(f"nor after {service} restarts", lambda: inside.try_secrets(ENDPOINT))


def try_regions(project: Project, directory: Path) -> None:
    """Two regions, of which one goes and returns."""
    step("two regions are up", project.up)
    regions = Regions(project.cluster, directory)
    step("a table has replicas in both", regions.replicate)
    step("one region is lost and returns", regions.lose_one)


def try_cluster(project: Project, options: argparse.Namespace) -> int:
    """One region of three zones, broken in many ways; the exit status."""
    cluster = project.cluster

    def replace(name: str) -> None:
        """Another container, perhaps at another address, on the same volume."""
        cluster.engine.run("rm", "--force", cluster.process(name)["container"])
        project.up()

    create_table(cluster)
    first, second, third = (node["name"] for node in cluster.processes("storagenode"))
    step(
        f"{first} is replaced by a new container",
        lambda: outlive(cluster, "replaced", lambda: replace(first)),
    )
    if os.geteuid() == 0 and cluster.process(second)["pid"]:
        step(
            f"{second} crashes and the engine starts it again",
            lambda: outlive(cluster, "crashed", lambda: crash(cluster, second)),
        )

    def cut() -> None:
        with cluster.cut_off(third):
            time.sleep(5.0)

    step(f"{third} loses its network", lambda: outlive(cluster, "cut", cut))
    step("a script of deploy/chaos", lambda: script(cluster, "kill-leader"))
    chaos = ["--compose", cluster.project, "--rounds", str(options.rounds), *FAULTS]
    if options.seed:
        chaos += ["--seed", str(options.seed)]
    status = play_chaos(chaos)
    print("verdict: the deployment held" if not status else f"verdict: chaos ended with {status}")
    return status


def main(argv: list[str]) -> int:
    """Returns the exit status."""
    parser = argparse.ArgumentParser(prog="python -m tests.containers", description=__doc__)
    parser.add_argument("--rounds", type=int, default=1, help="how often each fault (1)")
    parser.add_argument("--seed", type=int, default=0, help="of faults and victims; 0 picks one")
    parser.add_argument(
        "--build-network",
        default="",
        help="network of the build, such as `host` (the engine's own)",
    )
    parser.add_argument(
        "--only",
        choices=("cluster", "regions", "stretch", "manual", "functions"),
        help="one of the three deployments under faults, the manual's way back from deleted volumes, or a function"
        " that tries to read the master key",
    )
    parser.add_argument(
        "--from",
        dest="earlier",
        nargs="?",
        const=PREVIOUS,
        metavar="COMMIT",
        help="instead: found a cluster with that commit, by default the previous release, and upgrade it."
        " With --only manual, it is upgraded under writes and a watch, then restored from a scheduled backup",
    )
    options = parser.parse_args(argv)
    engine = find_engine()
    if isinstance(engine, str):
        print(f"skipped: no container engine here ({engine})")
        return 0
    end_once()
    print(f"engine: {engine.command}, {' '.join(engine.compose)}")
    with tempfile.TemporaryDirectory(prefix="quorate-containers-") as directory:
        return run(engine, options, Path(directory))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
