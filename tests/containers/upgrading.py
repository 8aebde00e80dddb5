"""What compose and the chart share when an earlier commit is upgraded and restored from a scheduled backup."""

import json
import time
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from tests.containers.inside import Inside, Report, step
from tests.support.waiting import wait_until

SCHEDULE = {"QUORATE_BACKUP_INTERVAL": "60", "QUORATE_BACKUP_RETENTION_DAYS": "1"}
BACKUP_S = 600.0
CLIENTS = 2
LOADED, WATCHED = "load", "counters"


class Earlier(NamedTuple):
    """The files and the image of the commit that founds the cluster."""

    source: Path
    image: str


def digests(inside: Inside, endpoint: str) -> list[str]:
    """Return a digest of each table that was written during the upgrade."""
    return [inside.run("smoke.py", endpoint, "digest", table) for table in (LOADED, WATCHED)]


def upgrade_under_writes(inside: Inside, endpoint: str, upgrade: Callable[[], object]) -> None:
    """Call `upgrade` while clients write and watch. No request may fail, and no write or record be lost."""
    report = Report()
    inside.run("smoke.py", endpoint, "table", LOADED)
    with inside.watch(endpoint, WATCHED), inside.load(endpoint, LOADED, CLIENTS) as take:
        began = time.monotonic()
        step("the manual: upgraded", upgrade)
        report.add("upgrade", time.monotonic() - began, take())
    print(report.render())
    assert not report.total()["failed"], "requests failed in spite of the SDK's repeats"
    assert not report.total()["lost"], "acknowledged and gone"


def next_scheduled_backup(quorate: Callable[..., str]) -> str:
    """Wait for a backup that the schedule begins from now on, verify it, and return its name."""

    def statuses() -> dict[str, str]:
        listing = json.loads(quorate("backups", "--json"))
        return {each["name"]: each["status"] for each in listing.get("cluster_backups", ())}

    def finished() -> list[str]:
        return [n for n, status in statuses().items() if status == "AVAILABLE" and n not in before]

    before = statuses()
    name, *_ = wait_until(finished, BACKUP_S, "a new scheduled backup", 10.0)
    assert name.startswith("scheduled-"), name
    step(f"{name} is verified", lambda: quorate("backups", "verify", name)[:0])
    return name
