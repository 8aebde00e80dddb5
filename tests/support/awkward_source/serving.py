"""The awkward source over HTTP, for commands in other processes and for SDKs."""

import socket
import ssl
import threading
import zlib
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from cli.certificates.directory import CertificateDirectory


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle(self):
        self.server.connections.add(self.connection)
        with suppress(ConnectionError):  # an outage, or a client that was killed
            super().handle()
        self.server.connections.discard(self.connection)

    def do_CONNECT(self):
        """Open a tunnel that ends in this server, whichever host is asked for."""
        self.server.tunnels.append((self.path, self.headers["proxy-authorization"]))
        self.send_response(200)
        self.end_headers()
        with (
            suppress(OSError),
            self.server.tls.wrap_socket(self.connection.dup(), server_side=True) as inner,
        ):
            _Handler(inner, self.client_address, self.server)
        self.close_connection = True

    def do_POST(self):
        length, service = int(self.headers["content-length"]), self.server.service
        body = self.rfile.read(length)
        if len(body) < length:
            raise ConnectionResetError
        status, data = 404, b"<UnknownOperationException/>"
        if self.path == "/":
            status, data = service.answer(service.call_of(self.headers, body))
        service.clock.wait(threading.Event(), self.server.round_trip_s)
        self.send_response(status)
        self.send_header("content-type", "application/x-amz-json-1.0")
        self.send_header("content-length", str(len(data)))
        self.send_header("x-amz-crc32", str(zlib.crc32(data)))
        self.end_headers()
        self.wfile.write(data)

    def date_time_string(self, timestamp=None):
        return super().date_time_string(self.server.service.clock.now_s())

    def log_message(self, *_):
        """`service.calls` has the requests."""


class _Server(ThreadingHTTPServer):
    request_queue_size = 256  # a follower opens a connection for each of its threads at once


@contextmanager
def serving(service, round_trip_s=0.0, tls=None, tunnels=None):
    """Yield the URL at which the service answers, on a free loopback port."""
    with _Server(("127.0.0.1", 0), _Handler) as server:
        server.service, server.connections = service, set()
        server.round_trip_s, server.tls, server.tunnels = round_trip_s, tls, tunnels
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
            thread.join()
            for connection in list(server.connections):
                with suppress(OSError):
                    connection.shutdown(socket.SHUT_RDWR)


@contextmanager
def behind_proxy(service, folder, hosts, round_trip_s=0.0):
    """Let the service stand in for some hosts behind a proxy, which connects to nothing.

    Yields the variables that lead there, and a list that gets the host and the authorization of each tunnel.
    """
    CertificateDirectory(folder, datetime.now(UTC)).create_cluster(hosts, 1)
    tls, tunnels = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), []
    tls.load_cert_chain(folder / "endpoint/tls.crt", folder / "endpoint/tls.key")
    with serving(service, round_trip_s, tls, tunnels) as url:
        yield {"https_proxy": url, "no_proxy": "", "AWS_CA_BUNDLE": str(folder / "ca.crt")}, tunnels


def loopback_only(host, *arguments, resolve=socket.getaddrinfo, **options):
    """A `socket.getaddrinfo` for clients of `behind_proxy`, so that one that ignores the proxy reaches nobody."""
    assert host == "127.0.0.1", f"a direct connection to {host}"
    return resolve(host, *arguments, **options)
