"""How much memory a local cluster may use, and whether the kernel has killed processes for want of it.

Linux counts such kills for each control group and for the whole machine. Where nothing can be read nothing is
claimed.
"""

from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Final

from cli.up.local_cluster import ROLE_ADMIN, ROLE_ROUTER, ROLE_STORAGE

MEGABYTE: Final = 1_000_000
NEEDED_MB: Final[Mapping[str, int]] = {ROLE_STORAGE: 100, ROLE_ROUTER: 45, ROLE_ADMIN: 40}
"""Memory of one process after some work, by role (`python -m tests.bench.resources.footprint --puts 80000`)."""
SUPERVISOR_MB: Final = 20

_UNLIMITED: Final = 1 << 60
"""Limit above which memory counts as unlimited. Version 1 control groups report a huge number for "max"."""


def needed_mb(roles: Iterable[str]) -> int:
    """Megabytes that a cluster of such processes needs, its supervisor included, for ordinary work."""
    return SUPERVISOR_MB + sum(NEEDED_MB[role] for role in roles)


class MemoryWatch:
    """What the kernel says of the memory that this process and its children have."""

    def __init__(self, root: Path = Path("/")) -> None:
        """Read the kernel's present counters.

        Args:
            root: Where `/proc` and `/sys` are.
        """
        self._root = root
        self._groups = list(_memory_groups(root))
        self._kills = self._read_kills()

    def limit_mb(self) -> int | None:
        """Megabytes that all processes may use together; None where that cannot be read."""
        found = [
            int(text)
            for group in self._groups
            for name in ("memory.max", "memory.limit_in_bytes")
            if (text := _read(group / name).strip()).isdigit()
        ]
        machine = _value(_read(self._root / "proc/meminfo"), "MemTotal:")
        found += [machine * 1024] if machine else []
        limits = [limit for limit in found if limit < _UNLIMITED]
        return min(limits) // MEGABYTE if limits else None

    def has_killed(self) -> bool:
        """Whether the kernel has killed a process for want of memory since this was asked last."""
        before, self._kills = self._kills, self._read_kills()
        return self._kills > before

    def _read_kills(self) -> int:
        files = [
            group / name
            for group in self._groups
            for name in ("memory.events", "memory.oom_control")
        ]
        return sum(_value(_read(file), "oom_kill") for file in [*files, self._root / "proc/vmstat"])


def explain_kill(watch: MemoryWatch, needed: int) -> str:
    """Why a process was killed with SIGKILL, as far as that can be told, and what to do; empty if it cannot.

    Args:
        watch: Asked now.
        needed: Megabytes that the cluster needs.
    """
    limit = watch.limit_mb()
    is_short = limit is not None and limit < needed
    if watch.has_killed():
        cause = "memory ran out"
    elif is_short:
        cause = "memory probably ran out"
    else:
        return ""
    return f"{cause}: {describe_need(limit, needed)}" if limit is not None and is_short else cause


def describe_need(limit: int, needed: int) -> str:
    """A sentence that says how much memory there is, and how much is needed, in megabytes."""
    return f"the cluster may use {limit} MB here, and needs about {needed} MB"


def _memory_groups(root: Path) -> Iterator[Path]:
    """The folders of this process's control group and of those around it."""
    for line in _read(root / "proc/self/cgroup").splitlines():
        _, controllers, path = line.split(":", 2)
        if controllers and "memory" not in controllers.split(","):
            continue
        top = root / "sys/fs/cgroup" / ("memory" if controllers else "")
        folder = top / path.lstrip("/")
        # (In a container the path can be that of the machine outside: the top is ours then.)
        yield from [each for each in (folder, *folder.parents) if each.is_relative_to(top)]


def _read(path: Path) -> str:
    try:
        return path.read_text(encoding="ascii", errors="replace")
    except OSError:
        return ""


def _value(text: str, name: str) -> int:
    """The number behind a name at the beginning of a line; 0 without one."""
    for line in text.splitlines():
        words = line.split()
        if len(words) > 1 and words[0] == name and words[1].isdigit():
            return int(words[1])
    return 0
