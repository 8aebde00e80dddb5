"""Certificates that `quorate certs` did not make: intermediate CAs, other types of keys, short lifetimes."""

import asyncio
import json
import ssl
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
import uvloop
from cryptography.hazmat.primitives.asymmetric import ec, ed448, ed25519, rsa
from prometheus_client import CollectorRegistry

from admin.control.alarms.context import ActionFailed
from cli.base.failures import CommandFailed
from cli.client.endpoints import Endpoint
from router.services.sts.discovery import FetchFailed, fetch_keys
from runtime.http.pool import PooledHttpClient
from runtime.process.key_files import KeyPair
from runtime.process.region_tls import RegionTls
from runtime.process.tls.cluster import ClusterTls
from runtime.process.tls.folder import BadCertificates
from runtime.process.tls.monitor import TlsMonitor
from runtime.process.tls.ports import EndpointTls
from runtime.settings.oidc_issuers import KeySource
from runtime.tracing import exporter
from runtime.tracing.destination import Destination
from tests.cluster.harness import ROOT
from tests.local.alarms.test_sending import send
from tests.local.traces.test_export import Sender
from tests.support.authorities import certify, write_folder
from tests.support.waiting import wait_until
from tests.unit.tls.test_cluster import Code, ask, channel_showing, link_works, serving, showing

COMPANY = certify(None, "company")
OURS, THEIRS = certify(COMPANY, "ours"), certify(COMPANY, "theirs")
DAY_S = 86_400
WIDE_TRUST = "ca.crt trusts a CA above the one that issued tls.crt"


def member(path, role, issuer=OURS, trusted=(OURS,), **options):
    return write_folder(path, [certify(issuer, role, role=role, **options), issuer], trusted)


def watched(folder, clock=time.time):
    monitor = TlsMonitor({"cluster": ClusterTls(folder, "router", "require")}, clock)
    registry = CollectorRegistry()
    registry.register(monitor)
    return monitor, lambda name, **labels: registry.get_sample_value(
        f"quorate_tls_{name}", {"use": "cluster", **labels}
    )


async def call(node, folder):
    async with serving(node) as address, channel_showing(folder, address) as channel:
        return await ask(channel)


def test_an_intermediate_ca_admits_its_own_cluster_and_no_other(tmp_path, caplog):
    node = ClusterTls(member(tmp_path / "node", "storagenode"), "storagenode", "require")
    admin = member(tmp_path / "admin", "admin")
    assert WIDE_TRUST not in caplog.messages
    stranger = member(tmp_path / "stranger", "admin", THEIRS, [COMPANY])
    assert link_works(node.accept_link, ClusterTls(admin, "admin", "require").dial_link, "admin")
    assert not link_works(node.accept_link, showing(stranger), "admin")
    assert uvloop.run(call(node, admin)) is Code.OK
    assert uvloop.run(call(node, stranger)) is Code.UNAVAILABLE


@pytest.mark.parametrize("trusted", [[COMPANY], [OURS, COMPANY]])
def test_trusting_the_root_above_the_clusters_ca_is_a_warning(tmp_path, caplog, trusted):
    folder = member(tmp_path, "router", trusted=trusted)
    EndpointTls(folder, "require")
    assert caplog.messages == []
    ClusterTls(folder, "router", "require")
    RegionTls(folder)
    assert [(each.message, each.authority) for each in caplog.records] == [
        (WIDE_TRUST, "CN=company")
    ] * 2


def test_the_metrics_of_a_rotation_name_the_intermediate_ca(tmp_path):
    _, value = watched(member(tmp_path, "router", trusted=[OURS, THEIRS]))
    assert value("trusted_authorities", issuer="CN=ours") == 2
    assert value("certificate_remaining_seconds", certificate="authority") > 364 * DAY_S


class _Answers(BaseHTTPRequestHandler):
    def do_GET(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        url = self.server.url
        body = json.dumps({"issuer": url, "jwks_uri": url, "keys": []}).encode()
        body = b"" if self.path == "/v1/traces" else body
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_POST(self):
        self.do_GET()

    def log_message(self, *_):
        pass


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    """An HTTPS server with a certificate from `OURS`. Its answer satisfies each client below."""
    folder = member(tmp_path_factory.mktemp("server"), "router")
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(folder / "tls.crt", folder / "tls.key")
    with ThreadingHTTPServer(("127.0.0.1", 0), _Answers) as running:
        running.socket = tls.wrap_socket(running.socket, server_side=True)
        running.url = f"https://127.0.0.1:{running.server_port}"
        threading.Thread(target=running.serve_forever, args=(0.05,), daemon=True).start()
        yield running
        running.shutdown()


def fetch_issuer_keys(server, ca, _):
    asyncio.run(fetch_keys(server.url, KeySource(ca=ca), PooledHttpClient()))


def notify_webhook(server, ca, _):
    asyncio.run(send(f"{server.url},ca={ca}"))


def export_span(server, ca, monkeypatch):
    monkeypatch.setattr(exporter, "RETRY_PAUSES_S", ())
    sender = Sender(Destination(f"{server.url}/v1/traces", authority_file=str(ca)))
    sender.send()
    sender.exporter.close()
    wait_until(lambda: sum(sender.counts()), 60, "the span is counted", 0.005)
    if sender.counts() != (1, 0):
        raise ConnectionError("the span was dropped")


def copy_tables(server, ca, _):
    endpoint = Endpoint(server.url, "us-east-1", KeyPair("a", "b"), threading.Event(), str(ca))
    endpoint.call("ListTables", {})
    endpoint.close()


def call_kubernetes(server, ca, monkeypatch):
    monkeypatch.syspath_prepend(ROOT / "deploy" / "image")
    from deployment_secrets import kubernetes

    for name in ("namespace", "token"):
        ca.with_name(name).write_text(name)
    monkeypatch.setattr(kubernetes, "SERVICE_ACCOUNT", ca.parent)
    kubernetes.call_api("127.0.0.1", server.server_port, "GET", "secrets")


@pytest.mark.parametrize(
    ("client", "refusal"),
    [
        (fetch_issuer_keys, FetchFailed),
        (notify_webhook, ActionFailed),
        (export_span, ConnectionError),
        (copy_tables, CommandFailed),
        (call_kubernetes, ssl.SSLCertVerificationError),
    ],
)
def test_every_https_client_can_trust_an_intermediate_ca(
    server, tmp_path, monkeypatch, client, refusal
):
    client(server, member(tmp_path / "ours", "router") / "ca.crt", monkeypatch)
    other = member(tmp_path / "theirs", "router", trusted=[THEIRS]) / "ca.crt"
    with pytest.raises(refusal):
        client(server, other, monkeypatch)


@pytest.mark.parametrize(
    "new_key",
    [
        ed25519.Ed25519PrivateKey.generate,
        ed448.Ed448PrivateKey.generate,
        lambda: ec.generate_private_key(ec.SECP521R1()),
    ],
    ids=["Ed25519", "Ed448", "P-521"],
)
def test_a_key_that_grpc_cannot_use_stops_a_start_and_replaces_no_other(tmp_path, new_key):
    folder = ClusterTls(member(tmp_path, "router"), "router", "require").folder
    good = folder.current()
    member(tmp_path, "router", key=new_key())
    assert folder.current() is good
    for start in (
        lambda: ClusterTls(tmp_path, "router", "require"),
        lambda: EndpointTls(tmp_path, "require"),
        lambda: RegionTls(tmp_path),
    ):
        with pytest.raises(BadCertificates, match="RSA, or ECDSA on P-256 or P-384"):
            start()


@pytest.mark.parametrize(
    "new_key",
    [
        lambda: rsa.generate_private_key(65537, 2048),
        lambda: ec.generate_private_key(ec.SECP384R1()),
    ],
    ids=["RSA", "P-384"],
)
def test_the_other_accepted_keys_work_with_grpc(tmp_path, new_key):
    key = new_key()
    node = ClusterTls(member(tmp_path / "node", "storagenode", key=key), "storagenode", "require")
    assert uvloop.run(call(node, member(tmp_path / "admin", "admin", key=key))) is Code.OK


@pytest.mark.parametrize(("days", "warned_days"), [(6, 1.5), (45, 11.25), (90, 21), (300, 21)])
def test_a_certificate_that_is_renewed_in_time_causes_no_warning(
    tmp_path, caplog, days, warned_days
):
    ends = time.time() + days * DAY_S
    now = ends - warned_days * DAY_S - 600
    monitor, value = watched(member(tmp_path, "router", days=days), lambda: now)
    monitor.check()
    assert caplog.messages == []
    now += 1200
    monitor.check()
    assert caplog.messages == ["certificate expires soon"]
    assert value("certificate_lifetime_seconds", certificate="own") == days * DAY_S
