"""How much memory and CPU this process may have, by its control groups and its CPU affinity."""

from collections.abc import Iterator
from pathlib import Path

from runtime import system

CGROUPS = Path("/sys/fs/cgroup")
OWN_CGROUPS = Path("/proc/self/cgroup")


def memory_limit(cgroups: Path = CGROUPS, own: Path = OWN_CGROUPS) -> int:
    """Bytes that this process may use together with others in its container or service; else the machine's.

    Args:
        cgroups: Where the system shows control groups, of version 1 or 2.
        own: Where it names those of this process.
    """
    limits = _numbers(_groups(cgroups, own, "memory"), ("memory.max",), ("memory.limit_in_bytes",))
    return min([system.memory_bytes(), *(size for (size,) in limits)])


def cpu_limit(cgroups: Path = CGROUPS, own: Path = OWN_CGROUPS) -> float:
    """Cores that this process may use, in the sense of `memory_limit`. They can change while it runs.

    A process that is pinned to its own cores may have no quota, as on Kubernetes.
    """
    limits = _numbers(
        _groups(cgroups, own, "cpu"), ("cpu.max",), ("cpu.cfs_quota_us", "cpu.cfs_period_us")
    )
    return min([system.usable_cores(), *(quota / period for quota, period in limits)])


def _groups(cgroups: Path, own: Path, controller: str) -> set[tuple[Path, int]]:
    """Return this process's control groups and those above them, each with its version.

    Which ones a container sees depends on how it was made.
    """
    roots = {1: cgroups / controller, 2: cgroups}
    paths = [(1, "/"), (2, "/")]
    for line in _text(own).splitlines():  # number:controllers:path
        _, controllers, path = line.split(":", 2)
        if not controllers:
            paths.append((2, path))
        elif controller in controllers.split(","):
            paths.append((1, path))
    return {
        (group, version)
        for version, path in paths
        for group in (roots[version] / path.strip("/") / "file").parents
        if group.is_relative_to(roots[version])
    }


def _numbers(
    groups: set[tuple[Path, int]], files_2: tuple[str, ...], files_1: tuple[str, ...]
) -> Iterator[list[int]]:
    """Yield the numbers in the files of each group that has a limit. Others have `max` or -1 there."""
    for group, version in groups:
        names = files_2 if version == 2 else files_1
        words = [word for name in names for word in _text(group / name).split()]
        if len(words) >= len(names) and all(map(str.isdecimal, words)):
            yield list(map(int, words))


def _text(path: Path) -> str:
    try:
        return path.read_text("utf-8", "surrogateescape")
    except OSError:
        return ""  # another version, or not to be seen from here
