"""Follows docs/run/compose.md: install, write, back up, delete the volumes, install again, restore, read.

The second installation is another checkout and another shell. It gets only the saved secrets and the backup folder.
"""

import shlex
import shutil
from pathlib import Path

from tests.chaos.containers import ContainerCluster
from tests.cluster.harness import ROOT
from tests.containers.checkouts import Checkouts
from tests.containers.compose import COMPOSE_FILE, ENDPOINT, derived, load, write
from tests.containers.inside import beside, step
from tests.containers.manual import REMINDER, SAVED_COPY, Shell
from tests.containers.master_key import change_master_key, master_key_id
from tests.containers.upgrading import (
    SCHEDULE,
    Earlier,
    digests,
    next_scheduled_backup,
    upgrade_under_writes,
)
from tests.support.waiting import wait_until

READY_S = 120.0
IN_ADMIN = "docker compose exec -T admin-0"
REGIONS = {"us-east-1": "router-us", "eu-west-1": "router-eu"}


class Reinstallation(Checkouts):
    """The page's steps with the file for one region, or with that for two."""

    def _use(self, shell: Shell, action: str, region: str, router: str) -> str:
        notes = self._directory / f"{region}.json"
        return shell.application(action, self._endpoint(router), region, str(notes))

    def _check_nothing_is_left(self) -> None:
        assert self._project not in self._engine.run("volume", "ls", "--quiet")

    def try_cluster(self) -> None:
        """Follow the page with one region."""
        site = "us-east-1", "router-0"
        with self._checkout("first", "router-0") as first:
            assert "name a folder for backups" in first.refusal("docker compose up --detach")
            step("the manual: installed", lambda: self._follow(first, "prepare", "start"))
            assert REMINDER in first.run("docker compose logs secrets")
            assert REMINDER in first.run(self._steps["connect"])
            assert REMINDER in first.refusal(self._steps["backup"])
            assert REMINDER not in first.run(self._steps["save"] + self._steps["connect"])
            status = first.run("docker compose exec -T admin-0 quorate status")
            assert "encrypted under the master key" in status, status
            key_id = change_master_key(first, "compose", IN_ADMIN)
            step("the manual: written", lambda: self._use(first, "write", *site))
            step("the manual: the secrets are lost and loaded", lambda: self._lose_secrets(first))
            step("the manual: backed up", lambda: self._follow(first, "backup"))
            step("the manual: the volumes are deleted", lambda: self._follow(first, "delete"))
            self._check_nothing_is_left()
        with self._checkout("second", "router-0") as second:
            shutil.copy(first.folder / SAVED_COPY, second.folder)
            step("the manual: restored", lambda: self._follow(second, "prepare", "restore"))
            assert REMINDER not in second.run(self._steps["connect"])
            step("the manual: read", lambda: self._use(second, "read", *site))
            assert master_key_id(second, IN_ADMIN) == key_id

    def _lose_secrets(self, shell: Shell) -> None:
        """Data without its secrets gets no new ones, so the saved copy can still be loaded."""
        shell.run("docker compose down")
        volumes = self._engine.run("volume", "ls", "--quiet").split()
        lost = [each for each in volumes if each.startswith(f"{self._project}_secrets-")]
        self._engine.run("volume", "rm", *lost)
        shell.run("docker compose up --detach secrets")
        wait_until(
            lambda: "no secrets" in shell.run("docker compose logs secrets"),
            READY_S,
            "a refusal",
            1.0,
        )
        shell.run(self._steps["restore"].partition("\n")[0])
        shell.run("until docker compose exec -T secrets test -e /tmp/ready; do sleep 1; done")
        self._follow(shell, "start")

    def _use_commit(self, shell: Shell, source: Path, image: str) -> None:
        """Give a checkout the compose file of a commit, with the schedule of backups switched on."""
        content = load(source / COMPOSE_FILE.relative_to(ROOT))
        admin = content["services"]["admin-0"]
        admin["environment"] = admin["environment"] | SCHEDULE
        write(shell.folder / COMPOSE_FILE.name, derived(content, image, self._ports))

    def _ready_cluster(self) -> ContainerCluster:
        cluster = ContainerCluster(self._engine, self._project)
        cluster.start(READY_S)
        return cluster

    def _images(self) -> set[str]:
        containers = [each["container"] for each in self._ready_cluster().processes()]
        return set(self._engine.run("inspect", "--format={{.Config.Image}}", *containers).split())

    def try_upgrade(self, earlier: Earlier) -> None:
        """Follow the page with an earlier commit, upgrade that, and restore a backup that the schedule has made."""
        site = "us-east-1", "router-0"
        with self._checkout("first", "router-0") as first:

            def quorate(*words: str) -> str:
                return first.run(f"docker compose exec -T admin-0 quorate {shlex.join(words)}")

            self._use_commit(first, *earlier)
            step(
                "the manual: installed",
                lambda: self._follow(first, "prepare", "start", "save", "connect")[:0],
            )
            assert self._images() == {earlier.image}
            step("the manual: written", lambda: self._use(first, "write", *site))
            with beside(self._ready_cluster(), earlier.image) as inside:
                self._use_commit(first, ROOT, self._image)
                shutil.copy(ROOT / "deploy" / "compose-upgrade", first.folder)
                upgrade_under_writes(inside, ENDPOINT, lambda: first.run("./compose-upgrade")[:0])
                written = digests(inside, ENDPOINT)
            assert self._images() == {self._image}
            backup = next_scheduled_backup(quorate)
            step("the manual: the volumes are deleted", lambda: self._follow(first, "delete"))
            self._check_nothing_is_left()
        self._steps["restore"] = self._steps["restore"].replace("nightly", backup)
        with self._checkout("second", "router-0") as second:
            self._use_commit(second, ROOT, self._image)
            shutil.copy(first.folder / SAVED_COPY, second.folder)
            step(
                "the manual: restored",
                lambda: self._follow(second, "prepare", "restore", "connect")[:0],
            )
            step("the manual: read", lambda: self._use(second, "read", *site))
            with beside(self._ready_cluster(), self._image) as inside:
                assert digests(inside, ENDPOINT) == written
        print(f"verdict: upgraded, and restored with what was written meanwhile: {written}")

    def try_regions(self) -> None:
        """Follow the page with two regions."""

        def use(shell: Shell, action: str) -> str:
            return "; ".join(self._use(shell, action, *site) for site in REGIONS.items())

        with self._checkout("first", "router-us") as first:
            step("the manual: two regions", lambda: self._follow(first, "prepare", "start-regions"))
            step("the manual: written", lambda: use(first, "write"))
            step("the manual: backed up", lambda: self._follow(first, "backup-regions"))
            first.run("regions down --volumes")
            self._check_nothing_is_left()
        with self._checkout("second", "router-us") as second:
            shutil.copy(first.folder / SAVED_COPY, second.folder)
            step("the manual: restored", lambda: self._follow(second, "prepare", "restore-regions"))
            step("the manual: read", lambda: use(second, "read"))
