"""From a span to the collector: its form, the settings, and collectors that fail."""

import argparse
import atexit
import socket
import ssl
from datetime import UTC, datetime
from ipaddress import ip_address
from random import Random

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceResponse
from prometheus_client import CollectorRegistry

from runtime.process.platform import Platform
from runtime.process.tracing_setup import with_tracing
from runtime.settings.tracing import collector as read_flag
from runtime.tracing import exporter as exporting
from runtime.tracing.destination import Destination, destination_of
from runtime.tracing.otlp import CLIENT, SERVER, encode_request
from runtime.tracing.spans import Parent, Tracer, read_traceparent
from tests.local.traces.collector import CLIENT_SPAN, collecting, decode, trace_id, traceparent
from tests.support.waiting import wait_until

BASE, OF_TRACES = "OTEL_EXPORTER_OTLP_ENDPOINT", "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT"
URL = "http://127.0.0.1:4318"


def test_opentelemetry_reads_what_is_written():
    encoded = []
    tracer = Tracer(iter([10.0, 10.5, 10.25, 12.0]).__next__, Random(1), encoded.append)
    values = {"text": "注文" * 3000, "empty": "", "zero": 0, "large": 1 << 62, "below": -300}
    root = tracer.begin("root", SERVER, None, values)
    tracer.begin("child", CLIENT, root.as_parent, {}).end("Unavailable")
    root.end()
    child, seen = decode(encode_request({"service.name": "it"}, encoded))
    assert (seen.name, seen.kind, seen.parent, seen.is_error) == ("root", "SERVER", "", False)
    assert (seen.start_ns, seen.end_ns) == (10 * 10**9, 12 * 10**9)
    assert (seen.attributes, seen.resource) == (values, {"service.name": "it"})
    assert (len(seen.trace), len(seen.id)) == (32, 16)
    assert (child.trace, child.parent, child.kind) == (seen.trace, seen.id, "CLIENT")
    assert (child.is_error, child.attributes) == (True, {"error.type": "Unavailable"})
    assert child.start_ns == child.end_ns, "the clock was set back"


@pytest.mark.parametrize(
    ("header", "is_sampled"),
    [
        (traceparent(7), True),
        (traceparent(7, "03"), True),
        (traceparent(7, "02"), False),
        (f" {traceparent(7)}\t", True),
        (f"cc{traceparent(7)[2:]}-more", True),
    ],
)
def test_a_traceparent_is_read(header, is_sampled):
    parent = Parent(bytes.fromhex(trace_id(7)), bytes.fromhex(CLIENT_SPAN))
    assert read_traceparent(header.encode()) == (parent, is_sampled)


def test_a_malformed_traceparent_is_none():
    good = traceparent(10)
    for header in (
        "", good[:-1], good + "0", good + "-more", good + "\n", good.upper(), "ff" + good[2:], traceparent(0),
        good.replace(CLIENT_SPAN, "0" * 16), good.replace("a", "é"),
    ):  # fmt: skip
        assert read_traceparent(header.encode()) is None, header


@pytest.mark.parametrize(
    ("flag", "variables", "url"),
    [
        ("", {}, None),
        ("off", {BASE: URL}, None),
        ("", {BASE: URL, "OTEL_SDK_DISABLED": "TRUE"}, None),
        ("", {BASE: URL, "OTEL_TRACES_EXPORTER": "none"}, None),
        ("", {BASE: f"{URL}/base/"}, f"{URL}/base/v1/traces"),
        ("", {BASE: URL, OF_TRACES: f"{URL}/exact"}, f"{URL}/exact"),
        (URL, {OF_TRACES: f"{URL}/exact", "OTEL_SDK_DISABLED": "true"}, f"{URL}/v1/traces"),
        (f"{URL}/v1/traces", {}, f"{URL}/v1/traces"),
    ],
)
def test_the_flag_and_then_the_variables_name_the_collector(flag, variables, url):
    found = destination_of(flag, variables)
    assert (found and found.url) == url


def test_the_flag_refuses_what_is_no_collector():
    for text in (
        "127.0.0.1:4318", "ftp://127.0.0.1", "http://", "http://127.0.0.1:99999", "http://[::1", f"{URL}/a b",
        f"{URL}?x", "http://me:hunter2@127.0.0.1",
    ):  # fmt: skip
        with pytest.raises(argparse.ArgumentTypeError, match="expected http://") as refusal:
            read_flag(text)
        assert "hunter2" not in str(refusal.value)


@pytest.mark.parametrize(
    "variables",
    [
        {BASE: "127.0.0.1:4317"},
        {BASE: URL, "OTEL_EXPORTER_OTLP_PROTOCOL": "grpc"},
        {BASE: URL, "OTEL_EXPORTER_OTLP_HEADERS": "key=hunter2%0D%0Aother: 1"},
        {BASE: URL, "OTEL_EXPORTER_OTLP_HEADERS": "hunter2"},
        {BASE: "https://127.0.0.1", "OTEL_EXPORTER_OTLP_CERTIFICATE": "no-such-file"},
    ],
)
def test_a_process_starts_without_traces_if_the_variables_are_unusable(variables, caplog):
    platform = Platform(now=float, wall_clock=float, random_bytes=bytes)
    assert with_tracing(platform, "", "router", "n", "a", variables) is platform
    (record,) = caplog.records
    assert record.levelname == "WARNING"
    assert "hunter2" not in record.reason


class Sender:
    """An exporter with a tracer before it."""

    def __init__(self, destination: Destination) -> None:
        self._registry = CollectorRegistry()
        self.exporter = exporting.Exporter(destination, {"service.name": "it"}, self._registry)
        self._tracer = Tracer(float, Random(1), self.exporter.take)

    def send(self, name: str = "span") -> None:
        self._tracer.begin(name, SERVER, None, {}).end()

    def counts(self) -> tuple[float, ...]:
        names = ("quorate_trace_spans_exported_total", "quorate_trace_spans_dropped_total")
        return tuple(map(self._registry.get_sample_value, names))

    def wait_for(self, exported: int, dropped: int) -> None:
        wait_until(lambda: self.counts() == (exported, dropped), 60, "the spans are counted", 0.005)


@pytest.fixture
def sender(monkeypatch):
    monkeypatch.setattr(exporting, "GATHER_S", 0.0)
    monkeypatch.setattr(exporting, "RETRY_PAUSES_S", (0.0, 0.0))
    monkeypatch.setattr(exporting, "POST_TIMEOUT_S", 200.0)
    made = []

    def make(url: str, **variables: str) -> Sender:
        made.append(Sender(destination_of(url, variables)))
        return made[-1]

    yield make
    for each in made:
        each.exporter.close()


def test_a_post_has_the_operators_headers(sender):
    with collecting() as collector:
        it = sender(collector.url, OTEL_EXPORTER_OTLP_HEADERS="authorization=Basic%20YQ==, b=c")
        it.send()
        it.wait_for(1, 0)
    ((path, headers, _),) = collector.posts
    assert (path, headers["Content-Type"]) == ("/v1/traces", "application/x-protobuf")
    assert (headers["authorization"], headers["b"]) == ("Basic YQ==", "c")


@pytest.mark.parametrize(
    ("statuses", "posts", "is_taken"),
    [([503, 429], 3, True), ([502, 503, 504], 3, False), ([400], 1, False), ([307], 1, False)],
)
def test_only_passing_failures_are_tried_again(sender, caplog, statuses, posts, is_taken):
    with collecting() as collector:
        collector.statuses += statuses
        it = sender(collector.url)
        it.send("first")
        it.wait_for(is_taken, not is_taken)
        assert len(collector.posts) == posts
        it.send("second")
        it.wait_for(is_taken + 1, not is_taken)
    assert [span.name for span in collector.spans] == ["first"] * is_taken + ["second"]
    assert [record.levelname for record in caplog.records].count("WARNING") == 1


def partial_success(rejected: int, message: str) -> bytes:
    told = {"rejected_spans": rejected, "error_message": message}
    return ExportTraceServiceResponse(partial_success=told).SerializeToString()


@pytest.mark.parametrize(
    ("body", "dropped", "reasons"),
    [
        (partial_success(2, "too old"), 2, ["2 of 3 spans rejected: too old"]),
        (partial_success(1 << 40, ""), 3, ["3 of 3 spans rejected: "]),
        (partial_success(0, "only a hint"), 0, []),
        (partial_success(-1, ""), 0, []),
        (b'{"partialSuccess":{}}', 0, []),
        (b"\x08\x01", 0, []),
        (b"\x0a\x05\x0a\x01x\x10\x01", 0, []),
    ],
    ids=["some", "too many", "none", "negative", "JSON", "no message", "other types"],
)
def test_rejected_spans_count_as_dropped_and_are_not_sent_again(
    sender, caplog, monkeypatch, body, dropped, reasons
):
    monkeypatch.setattr(exporting, "GATHER_S", 1000.0)
    monkeypatch.setattr(exporting, "BATCH_SPANS_MAX", 3)
    with collecting() as collector:
        collector.body = body
        it = sender(collector.url)
        for _ in range(3):
            it.send()
        wait_until(lambda: sum(it.counts()) == 3, 60, "the spans are counted", 0.005)
    assert (it.counts(), len(collector.posts)) == ((3 - dropped, dropped), 1)
    assert [record.reason for record in caplog.records] == reasons


@pytest.mark.parametrize(
    ("headers", "pauses"),
    [
        ({"Retry-After": "30"}, [30, 30, 30]),
        ({"Retry-After": "0"}, [1, 2]),
        ({"Retry-After": "9" * 20}, [300, 300, 300]),
        ({"Retry-After": "9" * 5000}, [1, 2]),
        ({"Retry-After": "Wed, 01 Jan 2200 00:00:00 GMT"}, [300, 300, 300]),
        ({"Retry-After": "Sat, 01 Jan 2000 00:00:00 GMT"}, [1, 2]),
        ({"Retry-After": "nan"}, [1, 2]),
    ],
)  # fmt: skip
def test_the_collector_is_left_alone_for_as_long_as_it_asks(sender, monkeypatch, headers, pauses):
    monkeypatch.setattr(exporting, "RETRY_PAUSES_S", (1.0, 2.0))
    with collecting() as collector:
        collector.statuses, collector.headers = [429, 503, 429], headers
        it, waited = sender(collector.url), []
        monkeypatch.setattr(it.exporter._is_closing, "wait", waited.append)
        it.send()
        it.wait_for(0, 1)
    assert waited == pauses


@pytest.mark.parametrize(
    ("variables", "changes", "warnings"),
    [
        ({}, {}, 0),
        (
            {"OTEL_RESOURCE_ATTRIBUTES": "team = a%2Cb=c ,service.name=db,cloud.region=lab,"},
            {"team": "a,b=c", "service.name": "db", "cloud.region": "lab"},
            0,
        ),
        (
            {"OTEL_RESOURCE_ATTRIBUTES": "service.name=db", "OTEL_SERVICE_NAME": "orders"},
            {"service.name": "orders"},
            0,
        ),
        ({"OTEL_RESOURCE_ATTRIBUTES": "team=a,b", "OTEL_SERVICE_NAME": ""}, {}, 1),
        ({"OTEL_RESOURCE_ATTRIBUTES": "t\udcffm=a"}, {}, 1),
    ],
)
def test_opentelemetrys_variables_describe_the_process(
    monkeypatch, caplog, variables, changes, warnings
):
    at_exit = []
    monkeypatch.setattr(atexit, "register", at_exit.append)
    monkeypatch.setattr(exporting, "CLOSE_WAIT_S", 100.0)
    plain = Platform(now=float, wall_clock=float, random_bytes=bytes, registry=CollectorRegistry())
    with collecting() as collector:
        platform = with_tracing(plain, collector.url, "router", "n", "a", variables, "eu-west-1")
        platform.tracer.begin("span", SERVER, None, {}).end()
        at_exit.pop()()
    usual = {
        "service.name": "quorate-router",
        "service.instance.id": "n",
        "cloud.availability_zone": "a",
        "cloud.region": "eu-west-1",
    }
    assert [span.resource for span in collector.spans] == [usual | changes]
    assert [record.levelname for record in caplog.records].count("WARNING") == warnings


def test_spans_for_a_closed_port_are_dropped(sender):
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        it = sender(f"http://127.0.0.1:{closed.getsockname()[1]}")
        it.send()
        it.wait_for(0, 1)


def test_a_collector_that_hangs_fills_the_queue_and_holds_nobody_up(sender, monkeypatch):
    monkeypatch.setattr(exporting, "QUEUED_SPANS_MAX", 20)
    monkeypatch.setattr(exporting, "BATCH_SPANS_MAX", 8)
    with collecting() as collector:
        collector.answers.clear()
        it = sender(collector.url)
        it.send()
        wait_until(lambda: collector.posts, 60, "the first post hangs", 0.005)
        for _ in range(50):
            it.send()
        assert it.counts() == (0, 30)
        collector.answers.set()
        it.wait_for(21, 30)
    assert [len(decode(body)) for _, _, body in collector.posts] == [1, 8, 8, 4]


def test_a_full_batch_does_not_wait(sender, monkeypatch):
    monkeypatch.setattr(exporting, "GATHER_S", 1000.0)
    monkeypatch.setattr(exporting, "BATCH_SPANS_MAX", 50)
    with collecting() as collector:
        it = sender(collector.url)
        for sent in range(50, 500, 50):
            for _ in range(50):
                it.send()
            it.wait_for(sent, 0)
    assert len(collector.posts) == 9


def test_the_last_spans_leave_at_the_end(sender, monkeypatch):
    monkeypatch.setattr(exporting, "GATHER_S", 1000.0)
    monkeypatch.setattr(exporting, "CLOSE_WAIT_S", 100.0)
    with collecting() as collector:
        it = sender(collector.url)
        it.send()
        it.exporter.close()
        assert len(collector.spans) == 1


def test_https_needs_a_trusted_certificate(sender, tmp_path):
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name.from_rfc4514_string("CN=collector")
    since, until = datetime(2000, 1, 1, tzinfo=UTC), datetime(2200, 1, 1, tzinfo=UTC)
    certificate = (
        x509.CertificateBuilder(name, name, key.public_key(), 1, since, until)
        .add_extension(
            x509.SubjectAlternativeName([x509.IPAddress(ip_address("127.0.0.1"))]), False
        )
        .sign(key, hashes.SHA256())
    )
    pem, path = serialization.Encoding.PEM, tmp_path / "collector.pem"
    secret = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    path.write_bytes(certificate.public_bytes(pem) + secret)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(path)
    with collecting(tls) as collector:
        wary, told = (
            sender(collector.url),
            sender(collector.url, OTEL_EXPORTER_OTLP_CERTIFICATE=str(path)),
        )
        wary.send("wary")
        told.send("told")
        wary.wait_for(0, 1)
        told.wait_for(1, 0)
    assert [span.name for span in collector.spans] == ["told"]
