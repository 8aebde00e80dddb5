"""Faults for `quorate doctor` to find, planted beneath real processes that know nothing of them."""

import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path

from cli.certificates.issuing import host_name, issue, new_authority
from tests.cluster.harness import LocalCluster
from tests.support.authorities import write_folder

BAD_MACHINE = r"""
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

static long setting(const char *name) { return getenv(name) ? atol(getenv(name)) : 0; }

int fdatasync(int fd) {
    usleep(1000 * setting("SYNC_DELAY_MS"));
    return ((int (*)(int))dlsym(RTLD_NEXT, "fdatasync"))(fd);
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    static int (*real)(clockid_t, struct timespec *);
    if (!real) real = dlsym(RTLD_NEXT, "clock_gettime");
    int result = real(clock, time);
    if (clock == CLOCK_REALTIME) time->tv_sec += setting("CLOCK_AHEAD_S");
    return result;
}
"""


def bad_machine(folder: Path) -> dict[str, str]:
    """Build a library that heeds `SYNC_DELAY_MS` and `CLOCK_AHEAD_S`, and return the variable that loads it."""
    library = folder / "bad_machine.so"
    build = ["cc", "-shared", "-fPIC", "-x", "c", "-o", str(library), "-", "-ldl"]
    subprocess.run(build, input=BAD_MACHINE, text=True, check=True)
    return {"LD_PRELOAD": str(library)}


def flag_of(cluster: LocalCluster, name: str, flag: str) -> str:
    """Return the value of a process's flag."""
    argv = cluster.process(name)["argv"]
    return argv[argv.index(flag) + 1]


@contextmanager
def started_like(cluster: LocalCluster, name: str, *flags: str, **variables: str) -> Iterator[None]:
    """Run a process with the flags of one of the cluster's, and with further ones, which win."""
    entry = cluster.process(name)
    with cluster.log_path.open("ab") as log:
        process = subprocess.Popen(
            [*entry["argv"], *flags], env={**os.environ, **entry["env"], **variables}, cwd=entry["cwd"],
            stdout=log, stderr=log, stdin=subprocess.DEVNULL,
        )  # fmt: skip
    try:
        yield
    finally:
        process.kill()
        process.wait()


def age_certificate(folder: Path, days_left: int) -> None:
    """Put a certificate for clients into a folder, whose year is nearly over."""
    now = datetime.now(UTC)
    authority = new_authority(now - timedelta(365))
    old = issue(authority, "old", [host_name("127.0.0.1")], now - timedelta(365 - days_left), 365)
    write_folder(folder, [old], [authority])


@contextmanager
def long_cable(listen: str, target: str, delay_s: float) -> Iterator[None]:
    """Pass connections on, and deliver everything late by `delay_s`, in each direction."""
    program = Path(__file__).with_name("long_cable.py")
    with subprocess.Popen([sys.executable, program, listen, target, str(delay_s)]) as process:
        try:
            yield
        finally:
            process.kill()
