"""Only a request that has begun to leave can take effect later. Real sockets show which ones have."""

import socket
import ssl
import threading
from contextlib import closing, contextmanager, suppress
from datetime import UTC, datetime

import pytest

from cli.base.failures import CommandFailed
from cli.certificates.directory import CertificateDirectory
from cli.client.endpoints import Endpoint
from cli.client.transport import HttpTransport, NotSent, tls_context
from runtime.process.key_files import KeyPair
from tests.support.awkward_source import Clock

ANSWER = b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n{}"


@contextmanager
def server(*scripts):
    """Yield the address of a server that hands its connections to these functions, one each."""

    def serve():
        for script in scripts:
            with listener.accept()[0] as connection, suppress(OSError):
                script(connection)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(60)
        thread = threading.Thread(target=serve, daemon=True)
        thread.start()
        yield f"127.0.0.1:{listener.getsockname()[1]}"
        thread.join()


@contextmanager
def refusing():
    with socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{bound.getsockname()[1]}"


def read(connection):
    data = b""
    while not data.endswith(b"{}") and (part := connection.recv(4096)):
        data += part


def answer(connection):
    read(connection)
    connection.sendall(ANSWER)


def client(url, bundle=""):
    timing = Clock(speed=0).timing()
    return closing(Endpoint(url, "x", KeyPair("a", "b"), threading.Event(), bundle, timing=timing))


def doubts_of(endpoint, text):
    doubts = []
    with pytest.raises(CommandFailed, match=text):
        endpoint.with_retries(0).call("BatchWriteItem", {}, on_doubt=lambda: doubts.append(1))
    return len(doubts)


@pytest.mark.parametrize("scheme", ["http", "https"])
def test_a_refused_connection_leaves_no_doubt(scheme):
    with refusing() as address, client(f"{scheme}://{address}") as endpoint:
        assert doubts_of(endpoint, "Connection refused") == 0


def test_a_failed_look_up_leaves_no_doubt(monkeypatch):
    def fail(*_, **__):
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")

    monkeypatch.setattr(socket, "getaddrinfo", fail)
    with client("http://old.invalid") as endpoint:
        assert doubts_of(endpoint, "Name or service not known") == 0


@pytest.mark.parametrize("script", [lambda _: None, lambda it: it.sendall(ANSWER)])
def test_a_failed_handshake_leaves_no_doubt(script):
    with server(script) as address, client(f"https://{address}") as endpoint:
        assert doubts_of(endpoint, "no answer") == 0


def test_a_proxy_that_makes_no_tunnel_has_sent_nothing():
    def deny(connection):
        connection.recv(4096)
        connection.sendall(b"HTTP/1.1 502 Bad Gateway\r\n\r\n")

    with server(deny) as denying, refusing() as closed:
        for proxy, text in ((denying, "502"), (closed, "the proxy fails: .*refused")):
            transport = HttpTransport("https://old.invalid", tls_context(""), proxy=proxy)
            with closing(transport), pytest.raises(NotSent, match=text):
                transport.post({}, b"{}")


def test_a_new_connection_that_breaks_after_the_request_leaves_a_doubt():
    with server(read) as address, client(f"http://{address}") as endpoint:
        assert doubts_of(endpoint, "no answer") == 1


def test_a_reused_connection_that_breaks_leaves_a_doubt():
    with server(lambda it: (answer(it), read(it))) as address, client(f"http://{address}") as it:
        it.call("ListTables", {})
        assert doubts_of(it, "no answer") == 1


def test_a_strange_certificate_is_an_outage_only_after_an_answer(tmp_path):
    def answering(name):
        CertificateDirectory(tmp_path / name, datetime.now(UTC)).create_cluster(["127.0.0.1"], 1)
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(*(tmp_path / name / f"endpoint/tls.{end}" for end in ("crt", "key")))

        def script(connection):
            with tls.wrap_socket(connection, server_side=True) as inner:
                read(inner)
                inner.sendall(ANSWER.replace(b"OK", b"OK\r\nconnection: close"))

        return script

    right, strange, doubts = answering("right"), answering("strange"), []
    with (
        server(strange, right, strange, right) as address,
        client(f"https://{address}", str(tmp_path / "right/ca.crt")) as endpoint,
    ):
        patient = endpoint.outlasting_outages()
        with pytest.raises(CommandFailed, match="see AWS_CA_BUNDLE"):
            patient.call("ListTables", {})
        for _ in range(2):
            assert patient.call("ListTables", {}, on_doubt=lambda: doubts.append(1)) == {}
    assert not doubts
