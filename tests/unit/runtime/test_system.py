"""Branches for other systems that a whole process with their names does not reach."""

import errno
import os
import resource
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest

from cli.up.ports import PortBook
from runtime import system
from storagenode.data_directory import DataDirectory
from tests.support import serving


@pytest.fixture
def descriptor(tmp_path):
    with (tmp_path / "file").open("w+b") as file:
        yield file.fileno()


def full_sync_fails(monkeypatch, number):
    """Returns the list of descriptors that get a plain fsync."""

    def control(*_):
        raise OSError(number, os.strerror(number))

    synced = []
    monkeypatch.setattr(system, "_F_FULLFSYNC", 51)
    monkeypatch.setattr(system, "_fcntl", SimpleNamespace(fcntl=control))
    monkeypatch.setattr(os, "fsync", synced.append)
    return synced


@pytest.mark.parametrize("sync", [system.sync_file, system.sync_data])
def test_only_a_sync_on_the_thread_of_a_serving_loop_fails_tests(descriptor, caplog, sync):
    sync(descriptor)
    system.set_serving(True)
    try:
        with ThreadPoolExecutor(1) as thread:
            thread.submit(sync, descriptor).result()
        assert not caplog.messages
        sync(descriptor)
    finally:
        system.set_serving(False)
    sync(descriptor)
    (message,) = caplog.messages
    assert message.startswith(serving.SYNC_ALARM)
    assert "test_only_a_sync" in message


def test_a_file_system_without_full_sync_gets_fsync(monkeypatch, descriptor):
    synced = full_sync_fails(monkeypatch, errno.ENOTSUP)
    system.sync_data(descriptor)
    assert synced == [descriptor]


@pytest.mark.parametrize("number", [errno.EIO, errno.ENOSPC])
def test_a_full_sync_that_fails_is_not_covered_by_fsync(monkeypatch, descriptor, number):
    synced = full_sync_fails(monkeypatch, number)
    with pytest.raises(OSError, match=os.strerror(number)):
        system.sync_data(descriptor)
    assert synced == []


def test_allocation_without_fallocate_adds_zeros_and_cuts_nothing(monkeypatch, descriptor):
    monkeypatch.delattr(os, "posix_fallocate")
    system.write_at(descriptor, b"abcdef", 0)
    system.allocate(descriptor, 0, 3)
    system.allocate(descriptor, 6, 4)
    assert os.pread(descriptor, 100, 0) == b"abcdef\0\0\0\0"


def test_a_file_system_that_cannot_reserve_space_still_gets_the_zeros(monkeypatch, descriptor):
    def refuse(*_):
        raise OSError(errno.EOPNOTSUPP, "not supported")

    monkeypatch.setattr(os, "posix_fallocate", refuse)
    system.allocate(descriptor, 0, 4096)
    assert os.fstat(descriptor).st_size == 4096


@pytest.mark.parametrize(
    ("description", "lacks"),
    [
        ("model name\t: Common KVM processor\nflags\t\t: fpu sse sse2 pni cx16\n", True),
        ("flags\t\t: fpu sse sse2 pni ssse3 cx16 sse4_1 sse4_2 popcnt\n", False),
        ("Features\t: fp asimd\n", False),
    ],
)
def test_an_old_x86_processor_is_recognised(tmp_path, description, lacks):
    (tmp_path / "cpuinfo").write_text(description)
    assert system.lacks_x86_64_v2(tmp_path / "cpuinfo") == lacks


def test_on_linux_the_boot_clock_is_the_one_that_counts_sleep():
    assert system.boot_clock.args == (time.CLOCK_BOOTTIME,)


def test_a_limit_of_open_files_that_macos_refuses_is_lowered(monkeypatch):
    limits = [(256, resource.RLIM_INFINITY)]

    def set_limit(_, wanted):
        if wanted[0] > 10_240:
            raise ValueError("current limit exceeds maximum limit")
        limits.append(wanted)

    monkeypatch.setattr(resource, "getrlimit", lambda _: limits[-1])
    monkeypatch.setattr(resource, "setrlimit", set_limit)
    system.allow_open_files()
    assert limits[-1] == (10_240, resource.RLIM_INFINITY)


@pytest.mark.parametrize("can_reserve", [True, False])
def test_ports_stay_bound_only_where_a_server_can_bind_them_too(monkeypatch, tmp_path, can_reserve):
    monkeypatch.setattr(system, "CAN_RESERVE_PORTS", can_reserve)
    book = PortBook(tmp_path)
    port = book.reserve("link", "127.0.0.1")
    book.save()
    with socket.socket() as server:  # without options, as strict as macOS is with SO_REUSEADDR
        try:
            server.bind(("127.0.0.1", port))
        except OSError:
            is_held = True
        else:
            is_held = False
    book.close()
    assert is_held == can_reserve


def test_without_locks_a_data_directory_is_refused(monkeypatch, tmp_path):
    monkeypatch.setattr(system, "_fcntl", None)
    with pytest.raises(OSError, match="needs Linux or macOS"):
        DataDirectory(tmp_path)
