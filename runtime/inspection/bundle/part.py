"""A process's part of a support bundle: how it is made, and how it is read."""

import argparse
import asyncio
import platform as machine
import sys
import zlib
from collections.abc import Iterable, Mapping
from typing import Final

from msgspec import DecodeError, Struct, json

from proto.wire.releases import RELEASE
from runtime.inspection.bundle.log_lines import RecentLines
from runtime.inspection.bundle.metrics import allowed_samples
from runtime.inspection.bundle.settings import shown_settings
from runtime.inspection.bundle.stacks import stack_lines
from runtime.inspection.bundle.wording import Wording, as_json, loaded_literals
from runtime.process.exposition import exposition
from runtime.process.observability import PIECE_BYTES
from runtime.process.platform import Platform
from runtime.time_slice import TimeSlice

TOPIC: Final = "bundle"
LOG, METRICS, SETTINGS, STACKS = "log.jsonl", "metrics.txt", "settings.json", "stacks.txt"
FILES: Final = (LOG, METRICS, SETTINGS, STACKS)
FILE_LENGTH_MAX: Final = 2 << 20
"""Characters of one file. All recent log lines fit, unless most of them have long tracebacks."""
PART_BYTES_MAX: Final = 32 << 20
"""What a reader unpacks of one part: four full files, in the longest encoding of JSON that they can need."""
LIBRARIES: Final = (
    "cryptography", "google.protobuf", "grpc", "httptools", "msgspec", "numpy", "obstore", "plyvel", "uvloop",
    "zlib_ng",
)  # fmt: skip
"""The libraries with native code, whose builds differ between machines."""


class Part(Struct):
    """What one process contributes. It travels as compressed JSON, and readers ignore fields that they do not know.

    Attributes:
        versions: Of Quorate, Python, the system and the libraries that the process has loaded.
        files: Texts by file name.
        omissions: Sentences on what the files lack.
    """

    versions: dict[str, str]
    files: dict[str, str]
    omissions: list[str]


def read_part(packed: bytes) -> Part:
    """Unpack a process's answer. Raises `ValueError` if it is damaged or too large."""
    try:
        return json.decode(zlib.decompressobj().decompress(packed, PART_BYTES_MAX), type=Part)
    except (zlib.error, DecodeError):
        raise ValueError("its answer cannot be read") from None


class PartMaker:
    """Makes the part of this process, in turns as short as those of a scrape of `/metrics`."""

    def __init__(
        self,
        platform: Platform,
        flags: argparse.Namespace,
        role: str,
        environment: Mapping[str, str],
        lines: RecentLines,
    ) -> None:
        self._platform = platform
        self._flags = flags
        self._role = role
        self._environment = environment
        self._lines = lines

    async def answer(self, _question: bytes) -> bytes:
        """Return the packed `Part`. This is the inspector's topic `TOPIC`."""
        omissions: list[str] = []
        # Stacks come first, before the rest of this work changes what threads are doing.
        stacks = await self._gather(STACKS, stack_lines(), omissions)
        samples = allowed_samples(exposition(self._platform.registry), omissions)
        metrics = await self._gather(METRICS, samples, omissions)
        wording = Wording()
        for literals in loaded_literals():
            wording.learn(literals)
            await asyncio.sleep(0)
        log = await self._gather(LOG, self._lines.as_json_lines(wording), omissions)
        if self._lines.forgotten:
            omissions.append(f"{LOG} lacks {self._lines.forgotten} older lines")
        settings = shown_settings(self._flags, self._role, self._environment)
        files = {
            LOG: "".join(reversed(log)),
            METRICS: "".join(metrics),
            SETTINGS: as_json(settings, indent=2) + "\n",
            STACKS: "".join(stacks),
        }
        encoded = json.encode(Part(versions(), files, omissions))
        # In pieces on the loop, and not in a thread: the threads may all be waiting for a disk that hangs.
        packer, packed = zlib.compressobj(1), []
        for start in range(0, len(encoded), PIECE_BYTES):
            packed.append(packer.compress(encoded[start : start + PIECE_BYTES]))
            await asyncio.sleep(0)
        return b"".join((*packed, packer.flush()))

    async def _gather(self, name: str, pieces: Iterable[str], omissions: list[str]) -> list[str]:
        """Return the pieces of a file, as many as fit."""
        kept, length, time_slice = [], 0, TimeSlice(self._platform.now)
        for piece in pieces:
            length += len(piece)
            if length > FILE_LENGTH_MAX:
                omissions.append(f"{name} is cut at {FILE_LENGTH_MAX >> 20} MB")
                break
            if piece:
                kept.append(piece)
            await time_slice.give_way()
        return kept


def versions() -> dict[str, str]:
    """Return the versions of what runs in this process."""
    found = {
        "quorate": RELEASE,
        "python": f"{machine.python_implementation()} {machine.python_version()}",
        "system": f"{machine.system()} {machine.release()} {machine.machine()}",
    }
    for name in LIBRARIES:
        if version := getattr(sys.modules.get(name), "__version__", None):
            found[name] = str(version)
    return found
