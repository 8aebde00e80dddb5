"""Reserved and remembered ports."""

import json
import socket
from contextlib import closing

import pytest

from cli.up import ports
from cli.up.ports import PortBook, PortTaken
from tests.support.ports import free_ports

HOST = "127.0.0.1"


def _listen(port: int, *options: int) -> socket.socket:
    server = socket.socket()
    for option in options:
        server.setsockopt(socket.SOL_SOCKET, option, 1)
    server.bind((HOST, port))
    server.listen()
    return server


@pytest.fixture
def book(tmp_path):
    book = PortBook(tmp_path)
    yield book
    book.close()


def test_ports_are_remembered(tmp_path):
    first = PortBook(tmp_path)
    chosen = [first.reserve(name, HOST) for name in ("a", "b")]
    assert len(set(chosen)) == 2
    first.save()
    first.close()
    second = PortBook(tmp_path)
    assert [second.reserve(name, HOST) for name in ("a", "b")] == chosen
    second.close()


def test_what_an_earlier_cluster_used_is_not_forgotten(tmp_path, book):
    (tmp_path / "ports.json").write_text('{"old": 4711}')
    book = PortBook(tmp_path)
    book.reserve("new", HOST)
    book.save()
    book.close()
    assert json.loads((tmp_path / "ports.json").read_text())["old"] == 4711


@pytest.mark.parametrize("text", ["", "[1]", '{"a": "x"}', '{"a": 0}', '{"a": 70000}'])
def test_a_damaged_file_means_new_ports(tmp_path, text):
    (tmp_path / "ports.json").write_text(text)
    book = PortBook(tmp_path)
    assert 0 < book.reserve("a", HOST) <= 65535
    book.close()


def test_servers_bind_beside_the_reservation(book):
    port = book.reserve("link", HOST)
    with _listen(port, socket.SO_REUSEADDR), socket.create_connection((HOST, port)):
        pass


def test_routers_share_a_port(book):
    port = book.reserve("http", HOST, shared=True)
    with _listen(port, socket.SO_REUSEPORT), _listen(port, socket.SO_REUSEPORT):
        pass


def test_a_reserved_port_is_never_given_to_somebody_else(book):
    port = book.reserve("link", HOST)
    with socket.socket() as other, pytest.raises(OSError, match="in use"):
        other.bind((HOST, port))


def test_a_lent_port_stays_reserved_until_another_book_takes_it(tmp_path, book):
    port = book.reserve("http", HOST, shared=True)
    other = PortBook(tmp_path, is_temporary=True)
    with pytest.raises(PortTaken):
        other.reserve("http", HOST, port, shared=True)
    book.lend()
    with socket.socket() as stranger, pytest.raises(OSError, match="in use"):
        stranger.bind((HOST, port))
    assert other.reserve("http", HOST, port, shared=True) == port
    with _listen(port, socket.SO_REUSEPORT), socket.create_connection((HOST, port)):
        other.close()


def test_a_region_that_restarts_alone_gets_its_lent_port_again(tmp_path, book):
    port = book.reserve("http", HOST, shared=True)
    book.lend()
    (tmp_path / "ports.json").write_text(json.dumps({"http": port}))
    with closing(PortBook(tmp_path)) as region:
        assert region.reserve("http", HOST, shared=True) == port


def test_a_port_that_was_asked_for_and_is_taken_is_an_error(book):
    with (
        _listen(0, socket.SO_REUSEADDR) as server,
        pytest.raises(PortTaken, match=r"in use; choose another port with --http-port"),
    ):
        book.reserve("http", HOST, server.getsockname()[1], shared=True)


def test_another_clusters_shared_port_is_taken_too(book):
    with (
        _listen(0, socket.SO_REUSEPORT, socket.SO_REUSEADDR) as server,
        pytest.raises(PortTaken, match="in use"),
    ):
        book.reserve("http", HOST, server.getsockname()[1], shared=True)


def test_a_remembered_port_that_is_taken_is_replaced(tmp_path, caplog):
    with _listen(0) as server:
        port = server.getsockname()[1]
        (tmp_path / "ports.json").write_text(json.dumps({"a": port}))
        book = PortBook(tmp_path)
        assert book.reserve("a", HOST) != port
        book.close()
    assert "remembered port is taken" in caplog.text


@pytest.mark.parametrize("is_the_same_book", [False, True])
def test_a_remembered_port_that_is_reserved_for_a_process_that_starts_is_replaced(
    tmp_path, book, is_the_same_book
):
    port = book.reserve("a", HOST)
    if is_the_same_book:
        book.close()
    (tmp_path / "ports.json").write_text(json.dumps({"a": port, "b": port}))
    with closing(PortBook(tmp_path)) as restarted:
        if is_the_same_book:
            port = restarted.reserve("a", HOST)
        assert restarted.reserve("b", HOST) != port


def test_new_processes_leave_the_others_their_ports(tmp_path, monkeypatch):
    old, other = free_ports(2)
    (tmp_path / "ports.json").write_text(json.dumps({"old": old}))
    offered = iter([old, other])
    hold = ports._hold
    monkeypatch.setattr(
        ports, "_hold", lambda host, port, **_: hold(host, port or next(offered), shared=False)
    )
    monkeypatch.setattr(PortBook, "_lock", lambda *_: True)  # `free_ports` has the locks
    with closing(PortBook(tmp_path)) as book:
        assert [book.reserve("new", HOST), book.reserve("old", HOST)] == [other, old]


def test_an_address_that_is_not_ours(book):
    with pytest.raises(PortTaken, match="cannot listen on 192"):
        book.reserve("http", "192.0.2.1")
