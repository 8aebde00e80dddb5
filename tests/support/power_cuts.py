"""A model of power cuts under a real folder. It learns of each sync, and keeps no more than POSIX promises.

A file has the content of its last sync, and a folder the names of its last sync. A cut is also modelled the other
way round, as some file systems allow: all names and lengths last, and unsynced bytes are zeros.

`in_this_process` sees the syncs of Python code. `in_children` sees those of C too, through `LD_PRELOAD`.
"""

import os
import socketserver
import stat
import subprocess
import tempfile
import threading
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from unittest import mock

_SHIM = r"""
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

static int report(int fd) {
    struct stat found;
    struct sockaddr_un model = {AF_UNIX};
    strcpy(model.sun_path, getenv("POWER_CUTS_SOCKET"));
    int link = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    char done;
    if (fstat(fd, &found) || connect(link, (struct sockaddr *)&model, sizeof model)) abort();
    if (write(link, &found.st_ino, 8) != 8) abort();
    while (read(link, &done, 1) < 0) {}
    return close(link);
}

int fsync(int fd) { return report(fd); }
int fdatasync(int fd) { return report(fd); }
"""


class Disk:
    """What lies in `root` at first is durable. A state maps relative paths to bytes, a link's text, or None.

    Attributes:
        cuts: If wanted, each state that a cut before or after a sync could have left.
    """

    def __init__(self, root: Path, pins: ExitStack, keeps_cuts: bool):
        self._root, self._pins, self._keeps_cuts = root, pins, keeps_cuts
        self._synced = {}  # by inode: bytes, or a folder's entries
        self._pinned = set()
        self._lock = threading.Lock()
        self.cuts = []
        for path in (root, *root.rglob("*")):
            if not path.is_symlink():
                self._store(path)

    def note_sync(self, inode):
        with self._lock:
            self._note_cuts()
            for path in self._paths():
                with suppress(FileNotFoundError):
                    if path.lstat().st_ino == inode:
                        self._store(path)
            self._note_cuts()

    def cut(self):
        """Return the state with only what was synced."""
        with self._lock:
            return dict(self._below(self._root.stat().st_ino, ""))

    def _paths(self):
        yield self._root
        for folder, folders, files in os.walk(self._root):
            yield from (Path(folder, name) for name in (*folders, *files))

    def _store(self, path):
        inode = self._pin(path)
        if not path.is_dir():
            self._synced[inode] = path.read_bytes()
            return
        entries = {}
        for each in path.iterdir():
            with suppress(FileNotFoundError):
                is_link = each.is_symlink()
                entries[each.name] = (
                    os.readlink(each) if is_link else (self._pin(each), each.is_dir())
                )
        self._synced[inode] = entries

    def _pin(self, path):
        """Keep a file open, so that no other gets its inode."""
        descriptor = os.open(path, os.O_RDONLY)
        inode = os.fstat(descriptor).st_ino
        if inode in self._pinned:
            os.close(descriptor)
        else:
            self._pinned.add(inode)
            self._pins.callback(os.close, descriptor)
        return inode

    def _below(self, folder, prefix):
        for name, entry in self._synced.get(folder, {}).items():
            if isinstance(entry, str):
                yield prefix + name, entry
            elif entry[1]:
                yield prefix + name, None
                yield from self._below(entry[0], f"{prefix}{name}/")
            else:
                yield prefix + name, self._synced.get(entry[0], b"")

    def _with_all_names(self):
        for path in list(self._paths())[1:]:
            with suppress(FileNotFoundError):
                found, name = path.lstat(), path.relative_to(self._root).as_posix()
                if stat.S_ISREG(found.st_mode):
                    content = self._synced.get(found.st_ino, b"")
                    yield name, content[: found.st_size].ljust(found.st_size, b"\0")
                else:
                    yield name, os.readlink(path) if path.is_symlink() else None

    def _note_cuts(self):
        if self._keeps_cuts:
            for state in (self._below(self._root.stat().st_ino, ""), self._with_all_names()):
                if (state := dict(state)) not in self.cuts:
                    self.cuts.append(state)


def restored(state, parent: Path) -> Path:
    """Return a new folder that holds a state."""
    root = Path(tempfile.mkdtemp(dir=parent))
    for name, entry in sorted(state.items()):
        if entry is None:
            (root / name).mkdir()
        elif isinstance(entry, str):
            (root / name).symlink_to(entry)
        else:
            (root / name).write_bytes(entry)
    return root


@contextmanager
def in_this_process(root: Path):
    """Yield the `Disk` under a folder. No sync reaches the real disk meanwhile."""
    with ExitStack() as stack:
        disk = Disk(root, stack, keeps_cuts=True)
        for name in ("sync_file", "sync_data"):
            stack.enter_context(
                mock.patch(
                    f"runtime.system.{name}", lambda file: disk.note_sync(os.fstat(file).st_ino)
                )
            )
        yield disk


@contextmanager
def in_children(root: Path, *, keeps_cuts: bool):
    """Yield the `Disk` under a folder, for the processes that start and end meanwhile. It needs `cc`."""
    with ExitStack() as stack:
        disk = Disk(root, stack, keeps_cuts)
        scratch = stack.enter_context(tempfile.TemporaryDirectory())
        build = ["cc", "-shared", "-fPIC", "-x", "c", "-o", f"{scratch}/shim.so", "-"]
        subprocess.run(build, input=_SHIM, text=True, check=True)

        class Sync(socketserver.BaseRequestHandler):
            def handle(self):
                disk.note_sync(int.from_bytes(self.request.recv(8), "little"))

        server = stack.enter_context(socketserver.UnixStreamServer(f"{scratch}/socket", Sync))
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        stack.callback(server.shutdown)
        variables = {"LD_PRELOAD": f"{scratch}/shim.so", "POWER_CUTS_SOCKET": f"{scratch}/socket"}
        stack.enter_context(mock.patch.dict(os.environ, variables))
        yield disk
