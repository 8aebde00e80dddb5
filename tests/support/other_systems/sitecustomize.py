"""Python imports this at its start, and it takes away the names that `PRETENDED_SYSTEM` lacks.

Missing modules are missing for everybody. Names within modules change only for the code of this repository: the
standard library and other packages go by `sys.platform`, and the kernel below them is still Linux.
"""

import asyncio
import contextlib
import fcntl
import os
import select
import selectors
import signal
import socket
import stat
import subprocess
import sys
import time
import types
import warnings
from pathlib import Path

ROOT = f"{Path(__file__).resolve().parents[3]}/"
MISSING = object()
F_FULLFSYNC = 51

LINUX_ONLY = {
    os: "fdatasync posix_fallocate posix_fadvise POSIX_FADV_DONTNEED SCHED_BATCH sched_setscheduler"
    " sched_getaffinity sched_param O_DIRECT O_TMPFILE O_PATH pipe2 eventfd memfd_create pidfd_open getxattr",
    time: "CLOCK_BOOTTIME CLOCK_TAI",
    select: "epoll",
    socket: "TCP_USER_TIMEOUT TCP_KEEPIDLE TCP_QUICKACK TCP_CORK SO_PEERCRED MSG_MORE",
}
UNIX_ONLY = {
    os: "pread pwrite preadv pwritev readv writev fchmod fchown chown statvfs fstatvfs sysconf uname fork"
    " killpg setsid getpgid getuid geteuid getgid getloadavg nice mkfifo sendfile sync lockf wait WNOHANG"
    " set_blocking O_DIRECTORY O_CLOEXEC O_NOFOLLOW O_NONBLOCK O_SYNC",
    time: "clock_gettime clock_gettime_ns CLOCK_MONOTONIC CLOCK_MONOTONIC_RAW tzset",
    select: "poll PIPE_BUF",
    signal: "SIGHUP SIGKILL SIGCONT SIGSTOP SIGQUIT SIGPIPE SIGCHLD SIGALRM SIGUSR1 SIGUSR2 SIGBUS"
    " alarm setitimer pthread_kill pthread_sigmask",
    socket: "AF_UNIX SO_REUSEPORT TCP_NOTSENT_LOWAT MSG_DONTWAIT MSG_NOSIGNAL",
}
UNIX_MODULES = ("fcntl", "resource", "pwd", "grp", "termios", "uvloop", "plyvel", "plyvel_next")


def is_ours(frame):
    name = frame.f_code.co_filename
    return name.startswith(ROOT) and "site-packages" not in name and name != __file__


def change(module, **names):
    """Let our code find other values under these names of a module, or none."""

    def attribute(name, ours):
        def get(self):
            value = ours if is_ours(sys._getframe(1)) else vars(self).get(name, MISSING)
            if value is MISSING:
                raise AttributeError(f"module {self.__name__!r} has no attribute {name!r}")
            return value

        return property(get, lambda self, value: vars(self).update({name: value}))

    attributes = {name: attribute(name, value) for name, value in names.items()}
    module.__class__ = type("module", (type(module),), attributes)


def take_away(names_by_module):
    for module, names in names_by_module.items():
        change(module, **dict.fromkeys(names.split(), MISSING))


def record(line):
    with open(os.environ["PRETENDED_RECORD"], "a", encoding="utf-8") as file:
        file.write(f"{line}\n")


def become_macos():
    def path_of(descriptor):
        return os.readlink(f"/proc/self/fd/{descriptor}")

    def control(descriptor, command, *rest):
        if command != F_FULLFSYNC:
            return fcntl.fcntl(descriptor, command, *rest)
        record(f"F_FULLFSYNC {path_of(descriptor)}")
        return os.fsync(descriptor)

    def fsync(descriptor):
        record(f"fsync {path_of(descriptor)}")
        os.fsync(descriptor)

    clocks = set()

    def clock_gettime(clock):
        if clock not in clocks:
            clocks.add(clock)
            record(f"clock {clock}")
        return time.clock_gettime(clock)

    take_away(LINUX_ONLY)
    change(fcntl, F_FULLFSYNC=F_FULLFSYNC, fcntl=control)
    change(os, fsync=fsync, uname=lambda: os.uname_result(("Darwin", *os.uname()[1:])))
    change(time, clock_gettime=clock_gettime)


def refuse(error):
    def call(*_, **__):
        raise error

    return call


def become_windows():
    take_away(LINUX_ONLY)
    take_away(UNIX_ONLY)
    sys.modules.update(dict.fromkeys(UNIX_MODULES))
    change(socket, SO_EXCLUSIVEADDRUSE=-5)
    change(time, monotonic=lambda: time.monotonic() // (1 / 64) / 64)  # before Python 3.13
    for name in ("add_signal_handler", "add_reader", "add_writer"):
        setattr(asyncio.SelectorEventLoop, name, refuse(NotImplementedError()))
    windows_files()
    windows_processes()


def windows_files():
    def open_file(path, *rest, **named):
        if os.path.isdir(path):
            raise PermissionError(f"cannot open the directory {path}")
        return os.open(path, *rest, **named)

    def replace(source, target):
        for link in Path("/proc/self/fd").iterdir():
            with contextlib.suppress(FileNotFoundError):
                if os.readlink(link) == os.path.realpath(source):
                    raise PermissionError(f"cannot rename the open file {source}")
        os.replace(source, target)

    def utime(path, *rest, **named):
        os.utime(os.fspath(path), *rest, **named)  # not by a descriptor

    class SocketSelector(selectors.SelectSelector):
        def register(self, file, *rest):
            if not stat.S_ISSOCK(os.fstat(file.fileno()).st_mode):
                raise OSError("select takes only sockets")
            return super().register(file, *rest)

    change(os, open=open_file, replace=replace, utime=utime)
    change(selectors, DefaultSelector=SocketSelector)
    sys.stdout.reconfigure(encoding="cp1252", newline="\r\n")
    warnings.simplefilter("ignore", EncodingWarning)
    packages = (
        r"(admin|catalog|cli|datamodel|proto|quorate|raft|router|runtime|services|storagenode)\b"
    )
    warnings.filterwarnings("error", category=EncodingWarning, module=packages)


def windows_processes():
    new_group, timed_out = 0x200, 258

    class Popen(subprocess.Popen):
        def __init__(self, *arguments, creationflags=0, start_new_session=False, **named):
            if {"preexec_fn", "pass_fds", "process_group"} & named.keys():
                raise ValueError("not supported on Windows")
            super().__init__(*arguments, start_new_session=creationflags == new_group, **named)

        def terminate(self):
            self.kill()

    def open_process(_access, _inherit, pid):
        return os.pidfd_open(pid)

    def wait(handle, timeout_ms):
        has_ended = select.select([handle], [], [], timeout_ms / 1000)[0]
        return 0 if has_ended else timed_out

    winapi = sys.modules["_winapi"] = types.ModuleType("_winapi")
    change(
        winapi,
        SYNCHRONIZE=0x100000,
        WAIT_TIMEOUT=timed_out,
        OpenProcess=open_process,
        WaitForSingleObject=wait,
    )
    change(subprocess, Popen=Popen, CREATE_NEW_PROCESS_GROUP=new_group)
    parent = os.getppid()
    change(os, getppid=lambda: parent, kill=refuse(AssertionError("this ends the process")))


{"macos": become_macos, "windows": become_windows}[os.environ["PRETENDED_SYSTEM"]]()
