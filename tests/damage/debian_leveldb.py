"""plyvel compiled against Debian's LevelDB, which has assertions, and damage on which that library aborts."""

import os
import shutil
import subprocess
import sysconfig
from pathlib import Path

from storagenode.engines.engine import DATA
from storagenode.engines.leveldb.engine import LevelEngine
from tests.damage import harm
from tests.support.tools import INSTALLED

SOURCE = INSTALLED / "plyvel-1.5.1" / "plyvel"
VALUE_BYTES = 5000
"""More than a block holds, so each entry has a block of its own, and all blocks have one size."""


def build(folder: Path) -> str:
    """Compile plyvel for this Python into a folder; returns the PYTHONPATH that makes a process use it."""
    assert SOURCE.is_dir(), "plyvel's source is missing: .ci/install-tools installs it"
    package = shutil.copytree(SOURCE, folder / "plyvel")
    headers = [f"-I{sysconfig.get_path('include')}", f"-I{package}"]
    files = [*package.glob("*.cpp"), "-lleveldb", "-o", package / "_plyvel.so"]
    subprocess.run(["g++", "-w", "-shared", "-fPIC", *headers, *files], check=True)
    return os.pathsep.join(filter(None, (str(folder), os.environ.get("PYTHONPATH"))))


def swap_blocks(directory: Path) -> None:
    """Two blocks of a table change places. LevelDB aborts in the compaction that follows the next opening."""
    engine = LevelEngine(directory)

    def write() -> None:
        engine.write([(DATA + b"swapped%d" % n, b"v" * VALUE_BYTES) for n in range(4)])

    # The opening turns the log into a fourth table of level 0, which makes a compaction due.
    while True:
        write()
        engine.make_durable()
        engine.finish_compactions()
        if engine.backlog().files == 3:
            break
    write()
    engine.close()
    table = max(directory.glob("*.ldb"))
    data = table.read_bytes()
    size = data.index(b"swapped1") - data.index(b"swapped0")
    harm.overwrite(size, data[2 * size : 3 * size] + data[size : 2 * size], "swapped").do(table)
