"""Which of the URLs that an admin tells become a command's endpoint."""

import json
import socket
import ssl
import threading
from concurrent import futures
from contextlib import ExitStack
from http.server import BaseHTTPRequestHandler, HTTPServer

import grpc
import pytest

from cli.base.failures import CommandFailed
from cli.client import discovery
from cli.connecting.connection import AdminTarget
from cli.main import main
from proto import admin_pb2, admin_pb2_grpc
from runtime.process.tls.folder import CertificateFolder


class Servers:
    """Admins and routers on loopback that say what a test wants."""

    def __init__(self, stack, certs):
        self.stack, self.certs, self.requests = stack, certs, []

    def router(self, cluster_id="ours", certificate=None):
        requests = self.requests

        class Handler(BaseHTTPRequestHandler):
            def do_POST(self):
                requests.append((self.path, self.headers["authorization"]))
                self.rfile.read(int(self.headers["content-length"]))
                self.send_response(200)
                self.end_headers()
                self.wfile.write(json.dumps({"cluster_id": cluster_id}).encode())

        server = self.stack.enter_context(HTTPServer(("127.0.0.1", 0), Handler))
        if certificate:
            tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            tls.load_cert_chain(certificate / "tls.crt", certificate / "tls.key")
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        self.stack.callback(server.shutdown)
        return f"http{'s' * bool(certificate)}://127.0.0.1:{server.server_port}"

    def dead_router(self, *, is_silent=False):
        held = self.stack.enter_context(socket.socket())
        held.bind(("127.0.0.1", 0))
        if is_silent:
            held.listen()
        return f"http://127.0.0.1:{held.getsockname()[1]}"

    def admin(self, *urls, has_tls=False):
        class Admin(admin_pb2_grpc.DiscoveryServicer):
            def Endpoints(self, request, context):  # noqa: N802  # named by the schema
                return admin_pb2.EndpointsResponse(
                    cluster_id="ours", region="eu-west-1", account_id="123456789012", urls=urls
                )

        server = grpc.server(futures.ThreadPoolExecutor(1))
        admin_pb2_grpc.add_DiscoveryServicer_to_server(Admin(), server)
        if has_tls:
            credentials = CertificateFolder(self.certs / "admin").server_credentials()
            port = server.add_secure_port("127.0.0.1:0", credentials)
        else:
            port = server.add_insecure_port("127.0.0.1:0")
        server.start()
        self.stack.callback(lambda: server.stop(None).wait())
        return AdminTarget(f"127.0.0.1:{port}", certificates=self.certs if has_tls else None)


@pytest.fixture
def servers(tmp_path):
    assert main(["certs", "create", str(tmp_path / "certs")]) == 0
    with ExitStack() as stack:
        yield Servers(stack, tmp_path / "certs")


def _discover(admin, bundle=""):
    return discovery.discover(admin, bundle, "--endpoint-url URL")


def test_dead_silent_and_foreign_routers_are_passed_over(servers, monkeypatch):
    # With this timeout the test would not end if the silent one were awaited.
    monkeypatch.setattr(discovery, "ROUTER_TIMEOUT_S", 3600)
    bad = servers.dead_router(), servers.dead_router(is_silent=True), servers.router("theirs")
    good = servers.router()
    assert _discover(servers.admin(*bad, good)) == (good, "eu-west-1", "123456789012", "")
    assert set(servers.requests) == {("/console/api/Hello", None)}
    with pytest.raises(CommandFailed, match=r"belongs to another cluster.*give --endpoint-url URL"):
        _discover(servers.admin(bad[2]))


def test_the_certificate_must_verify_under_the_cluster_s_ca_or_the_user_s(servers, tmp_path):
    own = servers.router(certificate=servers.certs / "endpoint")
    found = _discover(servers.admin(own, has_tls=True))
    assert (found.url, found.ca_bundle) == (own, str(servers.certs / "operator/ca.crt"))

    assert main(["certs", "create", str(tmp_path / "other")]) == 0
    admin = servers.admin(servers.router(certificate=tmp_path / "other/endpoint"), has_tls=True)
    with pytest.raises(CommandFailed, match="see AWS_CA_BUNDLE"):
        _discover(admin)
    bundle = str(tmp_path / "other/ca.crt")
    assert _discover(admin, bundle).ca_bundle == bundle

    of_another_name = servers.router(certificate=servers.certs / "router")
    with pytest.raises(CommandFailed, match="mismatch"):
        _discover(servers.admin(of_another_name, has_tls=True))


def test_an_admin_without_tls_is_heeded_only_within_this_machine(servers, monkeypatch):
    url = servers.router()
    # Loopback plays the network: only the name `localhost` counts as this machine.
    monkeypatch.setattr(discovery, "is_loopback", "localhost".__eq__)
    plain = servers.admin(url)
    with pytest.raises(CommandFailed, match="not trusted to say where your key goes"):
        _discover(plain)
    with pytest.raises(CommandFailed, match=f"not trusted to send your key to {url}"):
        _discover(AdminTarget(plain.address.replace("127.0.0.1", "localhost")))
    assert not servers.requests
    assert _discover(servers.admin(url, has_tls=True)).url == url


def test_an_admin_that_tells_nothing_leaves_a_next_step(servers):
    with pytest.raises(CommandFailed, match=r"finds no router.*give --endpoint-url"):
        _discover(servers.admin())
