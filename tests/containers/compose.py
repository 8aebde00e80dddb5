"""The project's compose file as a test runs it: an image, ports and a project of its own."""

import json
import re
import socket
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import yaml

from tests.chaos.containers import Engine
from tests.cluster.harness import ROOT

COMPOSE_FILE = ROOT / "deploy" / "docker-compose.yml"
REGIONS_FILE = ROOT / "deploy" / "docker-compose.regions.yml"
STRETCH_FILE = ROOT / "deploy" / "docker-compose.stretch.yml"
IMAGE = "quorate"
DOCKERFILE = ROOT / "deploy" / "Dockerfile"
BUILD_S = 900.0
ENDPOINT = "https://router:8000"
"""The name that either router has in their network."""


def build_image(engine: Engine, source: Path, image: str, network: str) -> None:
    """Build the image of a checkout, in `network` unless that is empty."""
    words = ["build", "--file", str(source / DOCKERFILE.relative_to(ROOT)), "--tag", image]
    words += ["--network", network] if network else []
    engine.run(*words, str(source), timeout_s=BUILD_S)


def free_ports(count: int) -> list[int]:
    """Ports of loopback that nobody listens on."""
    probes = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    ports = [probe.getsockname()[1] for probe in probes]
    for probe in probes:
        probe.close()
    return ports


def mount_of(volume: str) -> list[str]:
    """Return source, path and mode of an entry of `volumes`. A variable gives its default, or `$NAME`."""
    volume = re.sub(r"\$\{(\w+):\?.*?\}", r"$\1", volume)
    return re.sub(r"\$\{\w+:-(.*?)\}", r"\1", volume).split(":")


def derived(source: Mapping[str, Any], image: str, ports: list[int]) -> dict[str, Any]:
    """The deployment with nothing changed but what would meet somebody else's: name, image, published ports.

    Args:
        source: The compose file.
        image: What runs instead of a build.
        ports: Free ones, as many as the processes publish. (Prometheus and other foreign images are left out: they
            are no part of what is tested, and a machine may not reach their registry.)
    """
    left = list(ports)
    services: dict[str, Any] = {}
    for name, service in source["services"].items():
        if service["image"] != IMAGE:
            continue
        own = {key: value for key, value in service.items() if key != "build"}
        own["image"] = image
        if "ports" in own:
            own["ports"] = [
                f"127.0.0.1:{left.pop()}:{published.rpartition(':')[2]}"
                for published in own["ports"]
            ]
        services[name] = own
    used = {mount_of(volume)[0] for own in services.values() for volume in own.get("volumes", ())}
    return {
        "services": services,
        "networks": source["networks"],
        "volumes": {name: {} for name in source["volumes"] if name in used},
    }


def with_backups_in_volume(source: Mapping[str, Any]) -> dict[str, Any]:
    """A compose file for a trial that needs no backup after its end. It leaves nothing on the machine."""
    text = re.sub(r"\$\{BACKUP_FOLDER:\?.*?\}", "backups", json.dumps(source))
    content: dict[str, Any] = json.loads(text)
    content["volumes"].setdefault("backups", {})
    return content


def port_count(source: Mapping[str, Any]) -> int:
    """How many ports `derived` needs."""
    return sum(len(s.get("ports", ())) for s in source["services"].values() if s["image"] == IMAGE)


def load(path: Path = COMPOSE_FILE) -> dict[str, Any]:
    """A compose file."""
    return yaml.safe_load(path.read_text())  # type: ignore[no-any-return]


def write(path: Path, content: Mapping[str, Any]) -> Path:
    """Store a compose file."""
    path.write_text(yaml.safe_dump(dict(content), sort_keys=False))
    return path
