"""What is looked for before a local cluster makes anything."""

import os
import shutil
import socket
from collections import namedtuple

import pytest

from cli.up.cluster_file import AlreadyRunning, DataDirLock
from cli.up.held_nodes import held_nodes, usual_count
from cli.up.local_cluster import UpOptions
from cli.up.ports import PortBook, PortTaken, check_free
from cli.up.preflight import CannotStart, check_data_dir, check_ports
from cli.up.supervisor import run_cluster

HOST = "127.0.0.1"


@pytest.fixture
def taken():
    """A port on which somebody listens."""
    with socket.socket() as server:
        server.bind((HOST, 0))
        server.listen()
        yield server.getsockname()[1]


def test_a_taken_port_names_the_flag_and_nothing_is_made(taken, tmp_path):
    for options, flag in (
        ({"http_port": taken}, "--http-port"),
        ({"grpc_port": taken}, "--grpc-port"),
    ):
        ports = {"http_port": 0, "grpc_port": 0, **options}
        with pytest.raises(PortTaken, match=f"{taken}.*in use; choose another port with {flag}"):
            run_cluster(UpOptions(data_dir=tmp_path / "new" / "data", **ports))
    assert not list(tmp_path.iterdir())


def test_regions_need_ports_that_follow_one_another(monkeypatch):
    looked = []
    monkeypatch.setattr("cli.up.preflight.check_free", lambda *place: looked.append(place))
    check_ports(HOST, 8000, 0, 2)
    assert looked == [(HOST, 8000, "--http-port"), (HOST, 8001, "--http-port")]


def test_ports_end_somewhere():
    with pytest.raises(PortTaken, match="no port 65536; choose a lower one with --grpc-port"):
        check_free(HOST, 65536, "--grpc-port")


def test_a_folder_that_cannot_be_written(tmp_path, monkeypatch):
    data_dir = tmp_path / "a" / "data"
    check_data_dir(data_dir, 3)
    assert not list(tmp_path.iterdir())
    monkeypatch.setattr(os, "access", lambda *_: False)  # (root can write anywhere)
    with pytest.raises(CannotStart, match=f"cannot write to {tmp_path}; .*--data-dir"):
        check_data_dir(data_dir, 3)


def test_a_file_in_the_way(tmp_path):
    (tmp_path / "data").write_text("")
    for data_dir in (tmp_path / "data", tmp_path / "data" / "below"):
        with pytest.raises(CannotStart, match="data is not a folder; choose another one"):
            check_data_dir(data_dir, 3)


def test_a_full_disk(tmp_path, monkeypatch):
    usage = namedtuple("usage", "total used free")
    monkeypatch.setattr(shutil, "disk_usage", lambda _: usage(10**9, 10**9, 20_000_000))
    with pytest.raises(
        CannotStart, match=r"is full: 20 MB are free, and the cluster needs .* make room"
    ):
        check_data_dir(tmp_path, 3)
    # What is there already needs no more.
    (tmp_path / "storage-az1-0" / "log").mkdir(parents=True)
    check_data_dir(tmp_path, 3)


def test_another_supervisor_is_named_before_its_ports(tmp_path, taken):
    lock = DataDirLock(tmp_path)
    lock.acquire()
    with pytest.raises(AlreadyRunning):
        run_cluster(UpOptions(data_dir=tmp_path, http_port=taken))
    lock.release()


def _hold(data_dir, *names):
    for name in names:
        (data_dir / name / "log").mkdir(parents=True, exist_ok=True)


def test_held_nodes_are_those_with_data(tmp_path):
    assert held_nodes(tmp_path / "missing") == []
    _hold(
        tmp_path,
        "storage-az1-1",
        "storage-az2-0",
        "storage-az1-0",
        "storage-az1-0.damaged-1",
        "other",
    )
    (tmp_path / "storage-az3-0").mkdir()
    assert held_nodes(tmp_path) == [
        ("storage-az1-0", "az1"), ("storage-az2-0", "az2"), ("storage-az1-1", "az1")
    ]  # fmt: skip


@pytest.mark.parametrize(
    ("earlier", "left", "count"),
    [
        (0, 0, 3),
        (1, 1, 1),
        (3, 3, 3),
        (3, 2, 3),  # a folder was lost: its node begins again as a new disk
        (4, 4, 3),  # (the fourth is started because it is held)
        (1, 0, 3),  # it was emptied
    ],
)
def test_without_a_number_there_are_as_many_as_ever(tmp_path, earlier, left, count):
    names = ["storage-az1-0", "storage-az2-0", "storage-az3-0", "storage-az1-1"]
    book = PortBook(tmp_path)
    for name in names[:earlier]:
        book.reserve(f"{name}/link", HOST)
        book.reserve(f"{name}/grpc", HOST)
    book.save()
    book.close()
    _hold(tmp_path, *names[:left])
    assert usual_count(tmp_path) == count
