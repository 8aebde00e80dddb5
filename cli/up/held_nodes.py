"""Which storage nodes a data directory holds from earlier runs: a cluster that left one out would miss its data."""

import re
from pathlib import Path
from typing import Final

from cli.up.local_cluster import DEFAULT_STORAGE_NODES, ZONES
from cli.up.ports import remembered_ports
from cli.up.stretch import stretch_regions
from runtime import system

_NAME: Final = re.compile(r"storage-(.+)-(\d{1,2})")
_CONTENT: Final = ("node.json", "log", "engine")


def held_nodes(data_dir: Path) -> list[tuple[str, str]]:
    """Names and zones of the storage nodes that have data there, in the order in which they were added."""
    found, zones = [], stretch_regions(data_dir) or ZONES
    for folder in system.list_matching(data_dir, "storage-*"):
        name = _NAME.fullmatch(folder.name)
        if name and name[1] in zones and any(system.exists(folder / part) for part in _CONTENT):
            found.append((int(name[2]), name[1], folder.name))
    return [(name, az) for _, az, name in sorted(found)]


def usual_count(data_dir: Path) -> int:
    """Return the default number of storage nodes for `up`: fewer than three if earlier runs had fewer.

    A node whose folder was lost counts: it begins again as a new disk.
    """
    known = sum(name.startswith("storage-") for name in remembered_ports(data_dir, "link"))
    if not held_nodes(data_dir) or not known or stretch_regions(data_dir):
        return DEFAULT_STORAGE_NODES
    return min(known, DEFAULT_STORAGE_NODES)
