"""Limits of a process: memory and CPU as control groups have it, open files."""

import os
import resource
import subprocess
import sys

import pytest

from router.main import bodies_budget, bodies_bytes_max
from runtime.process.limits import cpu_limit, memory_limit

MACHINE = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")
CORES = len(os.sched_getaffinity(0))
MIB = 1 << 20


def write(path, text):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


@pytest.mark.parametrize(
    ("files", "own", "limit"),
    [
        ({}, None, MACHINE),
        ({"memory.max": "max\n"}, "0::/\n", MACHINE),
        # A container that sees its own group as the root.
        ({"memory.max": f"{512 * MIB}\n"}, "0::/\n", 512 * MIB),
        # A service of the machine: the limit of what it is in counts too.
        (
            {"a.slice/memory.max": f"{300 * MIB}\n", "a.slice/b.service/memory.max": "max\n"},
            "0::/a.slice/b.service\n",
            300 * MIB,
        ),
        (
            {"memory/memory.limit_in_bytes": f"{256 * MIB}\n"},
            "4:memory:/docker/x\n0::/\n",
            256 * MIB,
        ),
        ({"memory/a/memory.limit_in_bytes": f"{128 * MIB}\n"}, "4:cpu,memory:/a/b\n", 128 * MIB),
        ({"memory/memory.limit_in_bytes": f"{(1 << 63) - 4096}\n"}, "4:memory:/\n", MACHINE),
        # A path that is the machine's, seen from within.
        ({"memory.max": f"{64 * MIB}\n"}, "0::/../../x\n", 64 * MIB),
    ],
)
def test_the_memory_of_a_container(tmp_path, files, own, limit):
    for name, text in files.items():
        write(tmp_path / "groups" / name, text)
    if own is not None:
        write(tmp_path / "own", own)
    assert memory_limit(tmp_path / "groups", tmp_path / "own") == limit


@pytest.mark.parametrize(
    ("files", "own", "cores"),
    [
        ({}, "", CORES),
        ({"cpu.max": "max 100000\n"}, "0::/\n", CORES),
        ({"cpu.max": "50000 100000\n"}, "0::/\n", 0.5),
        ({"cpu.max": "900000000 100000\n"}, "0::/\n", CORES),
        ({"a/cpu.max": "25000 100000\n", "a/b/cpu.max": "50000 100000\n"}, "0::/a/b\n", 0.25),
        (
            {"cpu/a/cpu.cfs_quota_us": "8000\n", "cpu/a/cpu.cfs_period_us": "20000\n"},
            "3:cpuset:/b\n2:cpu,cpuacct:/a\n",
            0.4,
        ),
        (
            {"cpu/cpu.cfs_quota_us": "-1\n", "cpu/cpu.cfs_period_us": "100000\n"},
            "1:cpu:/\n",
            CORES,
        ),
    ],
)
def test_the_cores_of_a_container(tmp_path, files, own, cores):
    for name, text in files.items():
        write(tmp_path / "groups" / name, text)
    write(tmp_path / "own", own)
    assert cpu_limit(tmp_path / "groups", tmp_path / "own") == cores


def test_a_pinned_process_has_only_its_own_cores(tmp_path, monkeypatch):
    monkeypatch.setattr(os, "cpu_count", lambda: 64)
    cores = os.sched_getaffinity(0)
    os.sched_setaffinity(0, [min(cores)])
    try:
        assert cpu_limit(tmp_path, tmp_path / "own") == 1
    finally:
        os.sched_setaffinity(0, cores)


def test_bodies_take_a_part_of_it():
    assert bodies_bytes_max(512 * MIB) == 64 * MIB
    assert bodies_bytes_max(64 << 30) == 256 * MIB
    assert bodies_bytes_max(64 * MIB) == 32 * MIB
    assert bodies_budget(64 << 30) == 32 * MIB
    assert bodies_budget(200 * MIB) == 25 * MIB
    assert bodies_budget(64 * MIB) == 16 * MIB


def test_open_files_are_as_many_as_the_system_allows():
    program = """
import resource
from runtime.system import allow_open_files
resource.setrlimit(resource.RLIMIT_NOFILE, (100, 600))
allow_open_files(500)
print(resource.getrlimit(resource.RLIMIT_NOFILE)[0])
allow_open_files(5000)
print(resource.getrlimit(resource.RLIMIT_NOFILE)[0])
allow_open_files(50)
print(resource.getrlimit(resource.RLIMIT_NOFILE)[0])
"""
    assert resource.getrlimit(resource.RLIMIT_NOFILE)[1] >= 600
    done = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, check=True
    )
    assert done.stdout.split() == ["500", "600", "600"]
