"""The awkward source over HTTP, for commands in other processes and for SDKs."""

import socket
import threading
import zlib
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle(self):
        self.server.connections.add(self.connection)
        with suppress(ConnectionError):  # an outage, or a client that was killed
            super().handle()
        self.server.connections.discard(self.connection)

    def do_POST(self):
        length, service = int(self.headers["content-length"]), self.server.service
        body = self.rfile.read(length)
        if len(body) < length:
            raise ConnectionResetError
        status, data = 404, b"<UnknownOperationException/>"
        if self.path == "/":
            status, data = service.answer(service.call_of(self.headers, body))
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
def serving(service):
    """Yield the URL at which the service answers, on a free loopback port."""
    with _Server(("127.0.0.1", 0), _Handler) as server:
        server.service, server.connections = service, set()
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
