"""Folders like `deploy/`, in which a test follows the manual's steps for compose."""

import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Self

from tests.chaos.containers import Engine
from tests.containers.compose import (
    COMPOSE_FILE,
    REGIONS_FILE,
    derived,
    free_ports,
    load,
    port_count,
    write,
)
from tests.containers.manual import Shell, blocks_of


class Checkouts:
    """One of the compose files, with an image, a project, ports and a backup folder of its own."""

    def __init__(self, engine: Engine, source: Path, image: str, directory: Path) -> None:
        self._engine, self._source, self._image = engine, source, image
        self._project = f"{image.partition(':')[0]}-manual"
        self._directory = directory / f"manual-{source.stem}"
        self._backups = self._directory / "backups"
        self._backups.mkdir(parents=True)
        content = load(source)
        self._ports = free_ports(port_count(content))
        self._content = derived(content, image, self._ports)
        own = {
            "/srv/quorate-backups": str(self._backups / "quorate"),
            "chown quorate ": f"chown {image} ",
        }
        if source == REGIONS_FILE:
            own["https://127.0.0.1:8001"] = self._endpoint("router-eu")
        self._steps = blocks_of("compose.md", "step", own)

    def _endpoint(self, router: str) -> str:
        published = self._content["services"][router]["ports"][0]
        return f"https://{published.rpartition(':')[0]}"

    @contextmanager
    def _checkout(self, name: str, router: str) -> Iterator[Shell]:
        """Yield a shell in a new folder that is like `deploy/`. Its containers and volumes go in the end."""
        folder = self._directory / name
        folder.mkdir()
        file = write(folder / self._source.name, self._content)
        if self._source != COMPOSE_FILE:
            # For `docker compose build`, which has nothing to build here.
            write(folder / COMPOSE_FILE.name, {"services": {"built": {"image": self._image}}})
        (folder / ".env").write_text(f"COMPOSE_PROJECT_NAME={self._project}\n")
        prelude = f"""
            docker() {{
                if [ "$1" = compose ]; then command {shlex.join(self._engine.compose)} "${{@:2}}"
                else command {self._engine.command} "$@"; fi
            }}
            export AWS_ENDPOINT_URL_DYNAMODB={self._endpoint(router)}
        """
        try:
            with Shell(folder, prelude) as shell:
                yield shell
        finally:
            words = ("--project-name", self._project, "--file", str(file))
            self._engine.run_compose(*words, "down", "--volumes", "--timeout", "10")

    def _follow(self, shell: Shell, *names: str) -> str:
        """Run steps of the page. Returns the last line that they print."""
        return shell.run("".join(self._steps[name] for name in names)).rpartition("\n")[2]

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        """Empty the backup folder, whose files belong to the containers' user, and let everybody remove it."""
        flags = (
            "--rm",
            "--user",
            "0",
            "--volume",
            f"{self._backups}:/backups",
            "--entrypoint",
            "sh",
        )
        script = "find /backups -mindepth 1 -delete && chmod 777 /backups"
        self._engine.run("run", *flags, self._image, "-c", script)
