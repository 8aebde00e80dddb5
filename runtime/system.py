"""The calls that differ between operating systems. A lint rule keeps them out of all other modules.

Linux has everything. macOS runs clusters for development. Windows runs `quorate local` in memory, and `try_lock`
refuses it a data directory. Functions look for the names that they need, so tests reach the other systems' branches
by taking names away (`tests/support/other_systems/`).

A storage node imports this module before it locks its directory, so slow imports stand inside the functions.
"""

import contextlib
import errno
import importlib
import os
import select
import signal
import socket
import struct
import threading
import time
from collections.abc import Callable, Coroutine, Iterator
from fnmatch import fnmatchcase
from functools import partial
from pathlib import Path
from typing import Any, Final, TypeVar

T = TypeVar("T")


def _optional(module: str) -> Any:
    """Import a module that not every system has; None if this one lacks it."""
    try:
        return importlib.import_module(module)
    except ModuleNotFoundError as error:
        if error.name != module:
            raise
        return None


_fcntl: Final = _optional("fcntl")
_resource: Final = _optional("resource")
_winapi: Final = _optional("_winapi")
_IS_LINUX: Final = hasattr(os, "uname") and os.uname().sysname == "Linux"


# --- the clock ---


def _boot_clock() -> Callable[[], float]:
    # On macOS, CLOCK_MONOTONIC_RAW counts sleep and `time.monotonic` does not. Linux has that name too, for a clock
    # that does not, so the order matters.
    for name in ("CLOCK_BOOTTIME", "CLOCK_MONOTONIC_RAW"):
        if hasattr(time, name):
            return partial(time.clock_gettime, getattr(time, name))
    return time.monotonic  # Windows, where no storage node has peers


boot_clock: Final = _boot_clock()
"""Monotonic seconds that go on while the machine sleeps, as leases need them."""

_TIMEX_BYTES: Final = 512
"""More than a `struct timex` has on any architecture."""
_TIME_ERROR: Final = 5


def is_clock_synchronised() -> bool | None:
    """Whether the kernel says that NTP or the like keeps its clock right. Only Linux tells; else None.

    This is for commands. The sandbox of a systemd service may end a process that makes the call.
    """
    if (adjtimex := _c_function("adjtimex")) is None:
        return None
    import ctypes

    state: int = adjtimex(
        ctypes.create_string_buffer(_TIMEX_BYTES)
    )  # with no mode set, it only reads
    return None if state < 0 else state != _TIME_ERROR


# --- files ---

PIPE_ATOMIC_BYTES: Final[int] = getattr(select, "PIPE_BUF", 512)
"""A write of at most this size is not mixed with other writes to the same pipe."""

_F_FULLFSYNC: Final[int | None] = getattr(_fcntl, "F_FULLFSYNC", None)
_NOT_SUPPORTED: Final = frozenset((errno.ENOTSUP, errno.EOPNOTSUPP, errno.ENOTTY, errno.EINVAL))


_serving_threads: Final[set[int]] = set()


def set_serving(is_serving: bool) -> None:
    """Say whether this thread's loop serves. A loop that serves never syncs, since all its requests would wait.

    It gives that to a thread, and takes no lock that a thread holds across a sync. A sync that it makes anyway
    is done, and logged as the bug that it is.
    """
    (_serving_threads.add if is_serving else _serving_threads.discard)(threading.get_ident())


def _check_off_loop() -> None:
    if threading.get_ident() in _serving_threads:
        import logging
        import traceback

        callers = " > ".join(frame.name for frame in traceback.extract_stack(limit=10)[:-1])
        logging.getLogger(__name__).error("a sync on the serving loop: %s", callers)


def sync_file(descriptor: int) -> None:
    """Make a file's content and metadata survive a power cut. Raises `OSError`."""
    _check_off_loop()
    if _F_FULLFSYNC is not None:
        # The fsync of macOS leaves the data in the drive's cache.
        try:
            _fcntl.fcntl(descriptor, _F_FULLFSYNC)
            return
        except OSError as error:
            # Network file systems have only fsync. After any other error, its success would hide lost data.
            if error.errno not in _NOT_SUPPORTED:
                raise
    os.fsync(descriptor)


def sync_data(descriptor: int) -> None:
    """Sync a file as `sync_file` does, but possibly without metadata that reading does not need, such as times."""
    if _F_FULLFSYNC is None and hasattr(os, "fdatasync"):
        _check_off_loop()
        os.fdatasync(descriptor)
    else:
        sync_file(descriptor)


def sync_directory(path: Path) -> None:
    """Make the names in a directory survive a power cut. It does nothing on Windows, which opens no directory."""
    if not hasattr(os, "O_DIRECTORY"):
        return
    descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    try:
        sync_file(descriptor)
    except OSError as error:
        if error.errno != errno.EINVAL:  # some network file systems cannot, and need not
            raise
    finally:
        os.close(descriptor)


def try_symlink(path: Path, destination: str) -> bool:
    """Make a symbolic link. Returns False on Windows, and on a file system that has none, such as FAT."""
    if not hasattr(os, "O_DIRECTORY"):
        return False
    try:
        path.symlink_to(destination)
    except OSError as error:
        if error.errno not in (errno.EPERM, errno.ENOSYS, *_NOT_SUPPORTED):
            raise
        return False
    return True


def list_files(directory: Path, suffix: str) -> list[Path]:
    """Return a directory's entries with this suffix, sorted; none if it does not exist.

    Newer Pythons' `Path.glob` hides every error, so a lack of descriptors would look like lost files.
    """
    try:
        return sorted(path for path in directory.iterdir() if path.suffix == suffix)
    except FileNotFoundError:
        return []


def list_matching(directory: Path, pattern: str, holding: str = "") -> list[Path]:
    """Return a directory's entries that fit a shell's pattern, sorted; none if it does not exist.

    With `holding`, only the folders that have an entry of that name. A folder that cannot be read raises `OSError`,
    except for the `lost+found` at the root of a volume, which is left out.
    """
    try:
        names = sorted(name for name in os.listdir(directory) if name != "lost+found")
    except (FileNotFoundError, NotADirectoryError):
        return []
    found = (directory / name for name in names if fnmatchcase(name, pattern))
    return [path for path in found if not holding or exists(path / holding)]


def exists(path: Path) -> bool:
    """Whether a file or folder exists. If that is unknown it raises `OSError`, where Python 3.14 says no."""
    try:
        path.stat()
    except (FileNotFoundError, NotADirectoryError):
        return False
    return True


def allocate(descriptor: int, offset: int, length: int) -> None:
    """Extend a file with zeros to the end of a range.

    Only Linux also reserves the space on the disk, and not with every file system. ZFS only checks for room.
    """
    if hasattr(os, "posix_fallocate"):
        try:
            os.posix_fallocate(descriptor, offset, length)
            return
        except OSError as error:
            # glibc writes zeros where a file system lacks the call, but musl passes the refusal on.
            if error.errno not in _NOT_SUPPORTED:
                raise
    if os.fstat(descriptor).st_size < offset + length:
        os.ftruncate(descriptor, offset + length)


def write_at(descriptor: int, data: bytes | memoryview, offset: int) -> int:
    """Write at an offset and return how many bytes were written. It is for data directories, so not for Windows."""
    return os.pwrite(descriptor, data, offset)


def read_at(descriptor: int, length: int, offset: int) -> bytes:
    """Read at an offset. It is for data directories, so not for Windows."""
    return os.pread(descriptor, length, offset)


def read_cached(descriptor: int, length: int, offset: int) -> bytes | None:
    """Read as `read_at` does, but return None instead of waiting for the disk, where the system can tell."""
    if hasattr(os, "RWF_NOWAIT"):
        buffer = bytearray(length)
        try:
            is_whole = os.preadv(descriptor, [buffer], offset, os.RWF_NOWAIT) == length
        except BlockingIOError:
            return None
        except OSError as error:
            if error.errno not in _NOT_SUPPORTED:
                raise
        else:
            return bytes(buffer) if is_whole else None
    return read_at(descriptor, length, offset)


def refuses_cached_reads(descriptor: int) -> bool:
    """Whether the system could tell that a read would wait, but not for this file. Then `read_cached` waits.

    On Linux that is so with overlayfs and tmpfs, among others.
    """
    if hasattr(os, "RWF_NOWAIT"):
        try:
            os.preadv(descriptor, [bytearray(1)], 0, os.RWF_NOWAIT)
        except OSError as error:
            return error.errno in _NOT_SUPPORTED
    return False


def copy_owner(source: os.stat_result, descriptor: int) -> None:
    """Give a file the user and group of another. Windows has neither, so there it does nothing."""
    if hasattr(os, "fchown"):
        os.fchown(descriptor, source.st_uid, source.st_gid)


def drop_cached_pages(descriptor: int) -> None:
    """Have the next reads of a file come from the disk. Only Linux can be asked for that."""
    if hasattr(os, "posix_fadvise"):
        os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_DONTNEED)


def disable_read_ahead(descriptor: int) -> None:
    """Have reads through this descriptor bring no more into the page cache than they ask for. Only Linux can."""
    if hasattr(os, "posix_fadvise"):
        os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_RANDOM)


def prefetch(descriptor: int, length: int, offset: int) -> None:
    """Have a part of a file read into the page cache, without waiting for it. Only Linux can be asked for that."""
    if hasattr(os, "posix_fadvise"):
        os.posix_fadvise(descriptor, offset, length, os.POSIX_FADV_WILLNEED)


def blocks_read() -> int:
    """Count the blocks that disks have read for the calling thread. Only Linux tells; elsewhere this is 0."""
    if not hasattr(_resource, "RUSAGE_THREAD"):
        return 0
    blocks: int = _resource.getrusage(_resource.RUSAGE_THREAD).ru_inblock
    return blocks


# --- locks; each lasts until its file is closed or the process ends ---


def try_lock(descriptor: int, *, shared: bool = False) -> bool:
    """Lock a data directory's lock file, unless another holds it.

    Raises:
        OSError: The system is Windows.
    """
    if _fcntl is None:
        raise OSError("a data directory needs Linux or macOS; on Windows, use WSL")
    try:
        _fcntl.flock(descriptor, (_fcntl.LOCK_SH if shared else _fcntl.LOCK_EX) | _fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


def wait_for_lock(descriptor: int) -> None:
    """Lock a file that the processes of a cluster share. Windows runs no cluster, so there it does nothing."""
    if _fcntl is not None:
        _fcntl.flock(descriptor, _fcntl.LOCK_EX)


@contextlib.contextmanager
def locked_directory(path: Path) -> Iterator[None]:
    """Hold a lock on a directory, which outlasts the replacement of its files. On Windows there is none."""
    with contextlib.ExitStack() as stack:
        if hasattr(os, "O_DIRECTORY"):
            descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
            stack.callback(os.close, descriptor)
            wait_for_lock(descriptor)
        yield


# --- sockets ---

CAN_RESERVE_PORTS: Final = _IS_LINUX
"""Whether a server can listen on a port to which another process keeps a socket bound that does not listen."""
CAN_SHARE_PORTS: Final = hasattr(socket, "SO_REUSEPORT")
"""Whether several processes can listen on one port. Only Linux spreads the connections among them."""
_LAST_DATA_MS: Final = struct.Struct("52xI")  # Linux's `tcp_info`, up to `tcpi_last_data_recv`


def reuse_address(listener: socket.socket) -> None:
    """Let a socket bind a port on which connections of an earlier process linger."""
    # Windows allows that anyway. There the option would let the socket take a port on which another listens.
    if not hasattr(socket, "SO_EXCLUSIVEADDRUSE"):
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)


def share_port(listener: socket.socket) -> None:
    """Let other processes of this user bind the socket's port too, if `CAN_SHARE_PORTS`."""
    if CAN_SHARE_PORTS:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)


def has_peer_closed(connection: socket.socket) -> bool:
    """Whether the peer has closed or reset a connection, even if bytes before that are unread. Only Linux tells."""
    if not _IS_LINUX or (descriptor := connection.fileno()) < 0:
        return False
    poll = select.poll()
    poll.register(descriptor, select.POLLRDHUP)
    return bool(poll.poll(0))


def seconds_since_data(connection: socket.socket) -> float:
    """How long ago the kernel last received data on a TCP connection. Only Linux tells; elsewhere this is 0."""
    if _IS_LINUX:
        with contextlib.suppress(OSError, struct.error):
            info = connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _LAST_DATA_MS.size)
            return float(_LAST_DATA_MS.unpack(info)[0] / 1000)
    return 0.0


def unix_socket() -> socket.socket:
    """Return a new stream socket whose address is a path. Raises `OSError` on Windows."""
    if not hasattr(socket, "AF_UNIX"):
        raise OSError("this system has no Unix sockets")
    return socket.socket(socket.AF_UNIX)


# --- the event loop and signals ---


def write_whole(descriptor: int, data: bytes) -> None:
    """Write all of `data`, also to a pipe that another program has made non-blocking. Raises `OSError`."""
    while data:
        try:
            data = data[os.write(descriptor, data) :]
        except BlockingIOError:
            select.select([], [descriptor], [])


def run_loop(main: Coroutine[Any, Any, T]) -> T:
    """Run a process's main coroutine on uvloop, or on asyncio's own loop where there is no uvloop (Windows)."""
    result: T = (_optional("uvloop") or importlib.import_module("asyncio")).run(main)
    return result


def stop_signals(*, hangup: bool = False) -> list[signal.Signals]:
    """The signals that ask a process to stop. With `hangup`, also the one for a terminal that has closed."""
    names = ("SIGTERM", "SIGINT", "SIGBREAK", *(["SIGHUP"] if hangup else []))
    return [getattr(signal, name) for name in names if hasattr(signal, name)]


def on_stop_signals(callback: Callable[[], object], *, hangup: bool = False) -> None:
    """Call back on the running loop at each of `stop_signals`. Call it in the main thread."""
    import asyncio

    loop = asyncio.get_running_loop()

    def hand_over(*_: object) -> None:
        with contextlib.suppress(RuntimeError):  # the loop is closed, and the process is ending
            loop.call_soon_threadsafe(callback)

    for number in stop_signals(hangup=hangup):
        try:
            loop.add_signal_handler(number, callback)
        except NotImplementedError:  # Windows
            signal.signal(number, hand_over)


# --- other processes ---

_PR_SET_PDEATHSIG: Final = 1
_PR_SET_CHILD_SUBREAPER: Final = 36


def watch_process(pid: int) -> Callable[[], bool]:
    """Return a function that tells whether a process still runs."""
    if _winapi is not None:
        # On Windows, signal 0 is Ctrl-C, and a process keeps the id of its parent when that has ended.
        try:
            handle = _winapi.OpenProcess(_winapi.SYNCHRONIZE, False, pid)
        except OSError as error:
            exists = isinstance(error, PermissionError)
            return lambda: exists
        return lambda: bool(_winapi.WaitForSingleObject(handle, 0) == _winapi.WAIT_TIMEOUT)
    if os.getppid() == pid:
        return lambda: os.getppid() == pid  # this shows its end before anybody has waited for it
    return partial(_exists, pid)


def _exists(pid: int) -> bool:
    try:
        os.kill(pid, 0)
    except OSError as error:
        return not isinstance(error, ProcessLookupError)
    return True


def die_with_parent() -> Callable[[], None] | None:
    """Return a `preexec_fn` by which a child is killed when this process ends. Only Linux has one."""
    prctl = _c_function("prctl")
    if prctl is None:
        return None
    parent = os.getpid()

    def ask_kernel() -> None:
        prctl(_PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
        if os.getppid() != parent:  # it ended before we asked
            os._exit(1)

    return ask_kernel


def adopt_orphans() -> bool:
    """Become the parent of every descendant whose own parent ends. Returns False where that is not possible."""
    prctl = _c_function("prctl")
    return prctl is not None and prctl(_PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) == 0


def _c_function(name: str) -> Any:
    """A function of Linux's C library; None on other systems, and if the library lacks it."""
    if not _IS_LINUX:
        return None
    import ctypes

    try:
        return getattr(ctypes.CDLL(None), name, None)
    except OSError:
        return None


# --- limits, memory and scheduling ---

OPEN_FILES_WANTED: Final = 16_384
"""The limit on open files that a process requests. It is more than a router has connections."""
MEMORY_ASSUMED_BYTES: Final = 4 << 30
"""Stands for the machine's memory on Windows, where Python does not tell it."""

# macOS may refuse more, although it reports no hard limit.
_MACOS_OPEN_MAX: Final = 10_240
# Size from which each allocation is mapped separately, and returned to the system when it is freed. glibc's own
# threshold grows up to 32 MB with what is freed, and smaller allocations stay in the heap. A page of 1 MB is below
# this size, because it is copied several times, and mapping each copy anew would cost more than all other work.
_MAPPED_FROM_BYTES: Final = 2 << 20
# Maximum free bytes at the end of the heap before they are returned to the system: the copies of a few pages.
_KEPT_BYTES: Final = 16 << 20
_M_TRIM_THRESHOLD, _M_MMAP_THRESHOLD = -1, -3
# A trim takes about 0.3 ms for each MB that it returns, and pages that are needed again must be faulted in.
_TRIM_INTERVAL_S: Final = 30.0


def allow_open_files(wanted: int = OPEN_FILES_WANTED) -> None:
    """Raise this process's limit to `wanted`, or as far as the system lets it. It is never lowered.

    Systems give 1024 to whoever does not ask (systemd's soft limit, and so that of containers), macOS 256: a router
    would take no more connections than that, its probes among them. Windows has no such limit on sockets.
    """
    if _resource is None:
        return
    soft, hard = _resource.getrlimit(_resource.RLIMIT_NOFILE)
    if hard != _resource.RLIM_INFINITY:
        wanted = min(hard, wanted)
    for limit in (wanted, min(wanted, _MACOS_OPEN_MAX)):
        with contextlib.suppress(ValueError, OSError):
            if soft != _resource.RLIM_INFINITY and soft < limit:
                _resource.setrlimit(_resource.RLIMIT_NOFILE, (limit, hard))
            return


def forbid_core_dumps() -> None:
    """Keep the memory of this process and its children out of core dumps. Windows has no such limit."""
    if _resource is not None:
        _resource.setrlimit(_resource.RLIMIT_CORE, (0, 0))
    if _IS_LINUX:
        # Linux ignores the limit if it hands dumps to a program, such as apport. They then hold no memory.
        with contextlib.suppress(OSError):
            Path("/proc/self/coredump_filter").write_bytes(b"0")


def open_files_limits() -> tuple[int | None, int | None]:
    """This process's soft and hard limit on open files; None where there is none."""
    if _resource is None:
        return None, None
    limits = _resource.getrlimit(_resource.RLIMIT_NOFILE)
    soft, hard = (None if each == _resource.RLIM_INFINITY else each for each in limits)
    return soft, hard


def open_files() -> int | None:
    """How many files and sockets this process has open; None on Windows, and if it cannot open one more."""
    try:
        return len(os.listdir("/dev/fd"))
    except OSError:
        return None


def close_on_exec() -> None:
    """Let `execv` close every descriptor above 2, also those that a library has opened without `O_CLOEXEC`.

    Closing them at once would free their numbers while other threads still write to them.
    """
    for descriptor in map(int, os.listdir("/dev/fd")):
        if descriptor > 2:
            with contextlib.suppress(OSError):  # closed meanwhile, as the listing's own is
                os.set_inheritable(descriptor, False)


def boot_id() -> str:
    """A text that all processes under one running kernel share, also in containers. Only Linux has one."""
    try:
        return Path("/proc/sys/kernel/random/boot_id").read_text().strip()
    except OSError:
        return ""


def memory_bytes() -> int:
    """The machine's physical memory."""
    if not hasattr(os, "sysconf"):
        return MEMORY_ASSUMED_BYTES
    return os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")


def usable_cores() -> int:
    """The cores that this thread may run on. Only Linux tells if those are fewer than the machine's."""
    if hasattr(os, "sched_getaffinity"):
        return len(os.sched_getaffinity(0))
    return os.cpu_count() or 1


def lacks_x86_64_v2(description: Path = Path("/proc/cpuinfo")) -> bool:
    """Whether this is an x86 processor without the instructions of the level x86-64-v2. Only Linux tells."""
    with contextlib.suppress(OSError), description.open() as lines:
        for line in lines:
            if line.startswith("flags"):  # other architectures have no such line
                return not {"ssse3", "sse4_1", "sse4_2", "popcnt"} <= set(line.split())
    return False


def give_back_freed_memory(from_bytes: int = _MAPPED_FROM_BYTES) -> None:
    """Have freed pieces of memory given back to the system from this size on, and smaller ones kept for reuse.

    Only glibc offers that.
    """
    if (mallopt := _c_function("mallopt")) is not None:
        mallopt(_M_MMAP_THRESHOLD, from_bytes)
        mallopt(_M_TRIM_THRESHOLD, _KEPT_BYTES)


def keep_heap_trimmed(interval_s: float = _TRIM_INTERVAL_S) -> None:
    """Start a thread that returns the free pages inside the heap to the system. Only glibc needs and offers that.

    By itself glibc only shortens the heap, which one block in use prevents. A process would stay as large as it was
    in its worst burst, and so grow with every fault that is worse than those before.
    """
    if (trim := _c_function("malloc_trim")) is None:
        return
    import ctypes

    def run() -> None:
        while True:
            time.sleep(interval_s)
            trim(ctypes.c_size_t(0))

    threading.Thread(target=run, name="heap-trimmer", daemon=True).start()


def scheduler_times() -> tuple[float, float]:
    """Return the seconds that this thread has run, and those it has waited for a core. Only Linux tells; else 0."""
    try:
        ran_ns, waited_ns, _ = Path("/proc/thread-self/schedstat").read_bytes().split()
        return int(ran_ns) / 1e9, int(waited_ns) / 1e9
    except (OSError, ValueError):
        return 0.0, 0.0


def schedule_as_batch() -> None:
    """On Linux, let this process and its later threads interrupt nobody when they wake. Raises `OSError`."""
    if hasattr(os, "SCHED_BATCH"):
        os.sched_setscheduler(0, os.SCHED_BATCH, os.sched_param(0))
