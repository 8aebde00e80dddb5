"""What storage nodes use of their machine, as Linux counts it: CPU, writes to disk, memory and space."""

import asyncio
import contextlib
import mmap
import os
import time
from dataclasses import astuple, dataclass
from pathlib import Path

from tests.bench.frame import cpu_seconds
from tests.cluster.harness import LocalCluster, data_directory

RESTING_CORES = 0.08
"""A storage node that uses less has no background work."""
RESTING_POLL_S = 0.5
LOCKED_SHARE = 0.6
MAP_LOCKED = 0x2000  # Linux's; the module mmap lacks it


@dataclass(frozen=True)
class Usage:
    """Counters of all storage nodes together; two of them are subtracted.

    `stolen_s` is the CPU time that the host of a virtual machine has withheld from all of it.
    """

    seconds: float = 0.0
    cpu_s: float = 0.0
    written_bytes: int = 0
    read_bytes: int = 0
    stolen_s: float = 0.0

    def __add__(self, other: "Usage") -> "Usage":
        return Usage(*(a + b for a, b in zip(astuple(self), astuple(other), strict=True)))

    def __sub__(self, other: "Usage") -> "Usage":
        return Usage(*(a - b for a, b in zip(astuple(self), astuple(other), strict=True)))


class Meters:
    """Reads the figures of storage nodes.

    Attributes:
        directories: The data directory of each node, by its process id.
    """

    def __init__(self, directories: dict[int, Path]) -> None:
        self.directories = directories

    @classmethod
    def of(cls, cluster: LocalCluster, name: str = "") -> "Meters":
        """Return the meters of the named storage node, or of all that `quorate up` runs."""
        names = [name] if name else [each["name"] for each in cluster.processes("storagenode")]
        return cls({cluster.pid(each): data_directory(cluster, each) for each in names})

    def usage(self) -> Usage:
        """Return the counters as they are now. Reads that the page cache served are not among them."""
        return Usage(
            time.monotonic(),
            cpu_seconds(list(self.directories)),
            sum(self._fields("io", "write_bytes")),
            sum(self._fields("io", "read_bytes")),
            int(Path("/proc/stat").read_text().split()[8]) / os.sysconf("SC_CLK_TCK"),
        )

    def memory_mb(self, kind: str = "VmRSS") -> float:
        """Return the most that one node has: VmRSS is resident, VmHWM its peak, RssAnon without mapped files."""
        return max(self._fields("status", kind)) * 1024 / 1e6

    def _fields(self, file: str, name: str) -> list[int]:
        texts = (Path(f"/proc/{pid}/{file}").read_text() for pid in self.directories)
        return [int(text.partition(f"\n{name}:")[2].split()[0]) for text in texts]

    async def data_bytes(self) -> int:
        """Return the space that all nodes take, without their Raft logs, whose size has a limit of its own."""
        return await asyncio.to_thread(self._data_bytes)

    def _data_bytes(self) -> int:
        total = 0
        for pid, directory in self.directories.items():
            total += space_bytes(directory) - space_bytes(directory / "log")
            # A deleted file keeps its space until it is closed.
            for entry in os.scandir(f"/proc/{pid}/fd"):
                with contextlib.suppress(FileNotFoundError):
                    target = os.readlink(entry)
                    if target.startswith(f"{directory}/") and target.endswith(" (deleted)"):
                        total += entry.stat().st_blocks * 512
        return total

    def hold_in_page_cache(self) -> contextlib.ExitStack:
        """Read all files of the engines, and lock them in memory until the result is closed.

        Some systems drop idle pages within seconds. Files beyond `ulimit -l` or `LOCKED_SHARE` of the memory
        are only read; the bytes that gets then take from disk are reported.
        """
        held, buffer = contextlib.ExitStack(), bytearray(1 << 20)
        left = LOCKED_SHARE * os.sysconf("SC_PHYS_PAGES") * mmap.PAGESIZE
        for directory in self.directories.values():
            engine = directory / "engine"
            for path in (*engine.glob("*.ldb"), *engine.rglob("*.blob")):
                with contextlib.suppress(OSError), path.open("rb", buffering=0) as file:
                    while file.readinto(buffer):
                        pass
                    if 0 < file.tell() <= left:
                        left -= file.tell()
                        flags = mmap.MAP_SHARED | MAP_LOCKED
                        held.enter_context(mmap.mmap(file.fileno(), 0, flags, mmap.PROT_READ))
        return held

    def log_bytes(self) -> int:
        """Return the space of all Raft logs."""
        return sum(space_bytes(directory / "log") for directory in self.directories.values())

    async def rest(self, limit_s: float) -> bool:
        """Wait until the nodes have no background work. Return whether that was within the limit."""
        deadline = time.monotonic() + limit_s
        while time.monotonic() < deadline:
            before = self.usage()
            await asyncio.sleep(RESTING_POLL_S)
            used = self.usage() - before
            if used.cpu_s / used.seconds < RESTING_CORES * len(self.directories):
                return True
        return False


def space_bytes(directory: Path) -> int:
    """Return the space of the files under a directory, in which files may come and go meanwhile."""
    blocks = {}  # by inode: the engine gives its tables second names
    for folder, _, names in os.walk(directory):
        for name in names:
            with contextlib.suppress(FileNotFoundError):
                status = os.stat(f"{folder}/{name}")
                blocks[status.st_ino] = status.st_blocks
    return sum(blocks.values()) * 512
