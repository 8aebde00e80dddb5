"""Follows docs/run/compose.md: install, write, back up, delete the volumes, install again, restore, read.

The second installation is another checkout and another shell. It gets only the saved secrets and the backup folder.
"""

import shutil

from tests.containers.checkouts import Checkouts
from tests.containers.inside import step
from tests.containers.manual import REMINDER, SAVED_COPY, Shell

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
            step("the manual: installed", lambda: self._follow(first, "prepare", "start"))
            assert REMINDER in first.run("docker compose logs secrets")
            assert REMINDER in first.run(self._steps["connect"])
            assert REMINDER not in first.run(self._steps["save"] + self._steps["connect"])
            status = first.run("docker compose exec -T admin-0 quorate status")
            assert "encrypted under the master key" in status, status
            step("the manual: written", lambda: self._use(first, "write", *site))
            step("the manual: backed up", lambda: self._follow(first, "backup"))
            step("the manual: the volumes are deleted", lambda: self._follow(first, "delete"))
            self._check_nothing_is_left()
        with self._checkout("second", "router-0") as second:
            shutil.copy(first.folder / SAVED_COPY, second.folder)
            step("the manual: restored", lambda: self._follow(second, "prepare", "restore"))
            assert REMINDER not in second.run(self._steps["connect"])
            step("the manual: read", lambda: self._use(second, "read", *site))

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
