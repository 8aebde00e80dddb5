"""Memory that a cluster may use, and kills for want of it, as Linux tells them."""

from pathlib import Path

import pytest

from cli.up.memory import MemoryWatch, explain_kill, needed_mb

MB = 1_000_000


def _write(root: Path, name: str, text: str) -> None:
    path = root / name
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


@pytest.fixture
def machine(tmp_path):
    """With 8 GB and no control groups."""
    _write(tmp_path, "proc/meminfo", f"MemFree: 1 kB\nMemTotal:   {8000 * MB // 1024} kB\n")
    _write(tmp_path, "proc/vmstat", "nr_free_pages 1\noom_kill 3\n")
    return tmp_path


def test_the_lowest_limit_counts(machine):
    assert MemoryWatch(machine).limit_mb() == 8000
    _write(machine, "proc/self/cgroup", "0::/user/session\n")
    _write(machine, "sys/fs/cgroup/user/session/memory.max", "max\n")
    assert MemoryWatch(machine).limit_mb() == 8000
    _write(machine, "sys/fs/cgroup/user/memory.max", f"{260 * MB}\n")
    assert MemoryWatch(machine).limit_mb() == 260


def test_a_container_has_its_own_group_at_the_top(machine):
    _write(machine, "proc/self/cgroup", "9:cpu:/\n4:memory,x:/docker/1234\n0::/\n")
    _write(machine, "sys/fs/cgroup/memory/memory.limit_in_bytes", f"{300 * MB}\n")
    assert MemoryWatch(machine).limit_mb() == 300
    _write(machine, "sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n")
    assert MemoryWatch(machine).limit_mb() == 8000


@pytest.mark.parametrize(
    ("group", "file"),
    [
        ("0::/a", "sys/fs/cgroup/a/memory.events"),
        ("4:memory:/a", "sys/fs/cgroup/memory/a/memory.oom_control"),
        ("", "proc/vmstat"),
    ],
)
def test_a_kill_is_seen_once(machine, group, file):
    _write(machine, "proc/self/cgroup", f"{group}\n" if group else "")
    _write(machine, file, "oom 5\noom_kill 3\n")
    watch = MemoryWatch(machine)
    assert not watch.has_killed()
    _write(machine, file, "oom 6\noom_kill 4\n")
    assert watch.has_killed()
    assert not watch.has_killed()


def test_a_killed_process_is_explained_as_far_as_that_can_be_told(machine):
    watch = MemoryWatch(machine)
    assert explain_kill(watch, 400) == "", "somebody's `kill -9`"
    _write(machine, "proc/vmstat", "oom_kill 4\n")
    assert explain_kill(watch, 400) == "memory ran out"
    _write(machine, "proc/meminfo", f"MemTotal: {260 * MB // 1000} kB\n")
    limits = "the cluster may use 266 MB here, and needs about 400 MB"
    assert explain_kill(watch, 400) == f"memory probably ran out: {limits}"
    _write(machine, "proc/vmstat", "oom_kill 5\n")
    assert explain_kill(watch, 400) == f"memory ran out: {limits}"


def test_where_nothing_can_be_read_nothing_is_claimed(tmp_path):
    watch = MemoryWatch(tmp_path)
    assert watch.limit_mb() is None
    assert explain_kill(watch, 400) == ""


def test_more_processes_need_more():
    small = needed_mb(["storagenode", "admin", "router"])
    assert small < needed_mb(["storagenode", "storagenode", "admin", "router"])
