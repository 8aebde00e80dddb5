"""What the S3 store reads from variables, what it sends, and what it makes of a scripted server's refusals."""

import asyncio
import socket
import ssl
import threading
import traceback
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from cli.certificates.issuing import host_name, issue, new_authority
from runtime.objects import s3
from runtime.objects.s3_service import S3Key, read_service
from runtime.objects.store import Bucket, NoSuchBucket, NoSuchObject, StoreRefused, StoreUnavailable
from runtime.process.stores import open_buckets, open_store
from tests.contracts.object_stores import keys
from tests.local.database import on_loop

AWS = {"AWS_ACCESS_KEY_ID": "AWSID", "AWS_SECRET_ACCESS_KEY": "s", "AWS_SESSION_TOKEN": "AWSTOKEN"}
OWN = {"QUORATE_S3_ACCESS_KEY_ID": "OWNID", "QUORATE_S3_SECRET_ACCESS_KEY": "OWNSECRET"}


class Handler(BaseHTTPRequestHandler):
    def answer(self):
        self.rfile.read(int(self.headers.get("content-length", 0)))
        self.server.seen.append(self)
        status, code = self.server.script.pop(0) if self.server.script else (200, "")
        # S3 repeats the request in its refusals.
        body = (
            f"<Error><Code>{code}</Code><Message>{self.headers}</Message></Error>" if code else ""
        )
        body = b"<ListBucketResult/>" if status == 200 else body.encode()
        self.send_response(status)
        self.send_header("etag", '"1"')
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_PUT = answer  # noqa: N815

    def log_message(self, *_):
        pass


@contextmanager
def scripted(tls=None):
    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        server.seen, server.script = [], []
        server.url = f"{'https' if tls else 'http'}://127.0.0.1:{server.server_port}"
        if tls:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield server
        finally:
            server.shutdown()
            thread.join()


@pytest.fixture
def server():
    with scripted() as started:
        yield started


def test_our_variables_win_over_those_that_may_be_meant_for_quorate(tmp_path):
    file = tmp_path / ".aws/credentials"
    file.parent.mkdir()
    file.write_text(
        "".join(
            f"[{name}]\naws_access_key_id = {name}\naws_secret_access_key = s\n"
            for name in ("default", "other")
        )
    )
    home = {"HOME": str(tmp_path)}
    assert read_service(AWS | OWN).key == S3Key("OWNID", "OWNSECRET")
    assert read_service(AWS | home).key == S3Key("AWSID", "s", "AWSTOKEN")
    for variables, key_id in (
        (home, "default"),
        (home | {"AWS_PROFILE": "other"}, "other"),
        (home | {"AWS_DEFAULT_PROFILE": "other"}, "other"),
        (home | {"AWS_DEFAULT_PROFILE": "other", "AWS_PROFILE": "default"}, "default"),
        (home | AWS | {"QUORATE_S3_PROFILE": "other"}, "other"),
        (AWS | {"QUORATE_S3_CREDENTIALS_FILE": str(file)}, "default"),
    ):
        assert read_service(variables).key.read().key_id == key_id
    service = read_service(AWS | {"AWS_REGION": "local", "QUORATE_S3_REGION": "eu-west-1"})
    assert service.endpoint == "https://s3.eu-west-1.amazonaws.com"
    assert "AWS" not in repr(service)


@pytest.mark.parametrize(
    ("variables", "said"),
    [
        ({}, "no credentials"),
        (AWS | {"QUORATE_S3_ACCESS_KEY_ID": "hunter2"}, "set both"),
        (AWS | {"AWS_SESSION_TOKEN": "hunter2\nx"}, "foreign character"),
        (AWS | {"AWS_ENDPOINT_URL": "http://127.0.0.1:8000"}, "set AWS_ENDPOINT_URL_S3"),
        (AWS | {"AWS_ENDPOINT_URL_S3": "localhost:9000"}, "must be http"),
        (AWS | {"AWS_ENDPOINT_URL_S3": "http://me:hunter2@localhost"}, "must be http"),
        (AWS | {"AWS_CA_BUNDLE": "/no/such/file"}, "/no/such/file"),
        (
            OWN | {"QUORATE_S3_CA_BUNDLE": "ca.crt", "AWS_ENDPOINT_URL_S3": "http://s3"},
            "asks for TLS",
        ),
    ],
)
def test_wrong_variables_are_named_and_not_repeated(variables, said):
    with pytest.raises(StoreRefused, match=said) as refusal:
        read_service(variables)
    assert "hunter2" not in str(refusal.value)


@on_loop
async def test_requests_go_to_s3_alone_with_its_key_alone(server, monkeypatch):
    with scripted() as other:
        variables = AWS | OWN | {"AWS_ENDPOINT_URL_S3": server.url, "AWS_ENDPOINT_URL": other.url}
        proxy = {"HTTP_PROXY": other.url, "http_proxy": other.url, "NO_PROXY": "", "no_proxy": ""}
        for name, text in (variables | proxy).items():
            monkeypatch.setenv(name, text)
        await open_store("s3://data/in/here", variables).put("k", b"1")
    (request,) = server.seen
    assert (request.path, other.seen) == ("/data/in/here/k", [])
    assert "Credential=OWNID/" in request.headers["authorization"]
    assert {name for name in request.headers if "amz" in name} == {
        "x-amz-date",
        "x-amz-content-sha256",
    }


@on_loop
async def test_owner_and_encryption_are_sent_as_asked_and_signed(server):
    buckets = open_buckets("s3", "", OWN | {"AWS_ENDPOINT_URL_S3": server.url})
    store = buckets.open(Bucket("data", "123456789012", "KMS", "alias/k"))
    await store.put("k", b"1")
    await store.get("k")
    await keys(store)
    put, get, *_ = (request.headers for request in server.seen)
    assert (
        put["x-amz-expected-bucket-owner"] == get["x-amz-expected-bucket-owner"] == "123456789012"
    )
    assert put["x-amz-server-side-encryption"] == "aws:kms"
    assert put["x-amz-server-side-encryption-aws-kms-key-id"] == "alias/k"
    assert "x-amz-server-side-encryption" not in get
    for request in server.seen:
        assert all(
            name in request.headers["authorization"] for name in request.headers if "amz" in name
        )


@on_loop
async def test_refusals_are_told_apart_and_hold_no_credentials(server, monkeypatch):
    monkeypatch.setattr(s3, "RETRIES_MAX", 0)
    store = open_store("s3://data", AWS | {"AWS_ENDPOINT_URL_S3": server.url})
    for status, code, kind in (
        (404, "NoSuchKey", NoSuchObject),
        (404, "NoSuchBucket", NoSuchBucket),
        (404, "", StoreUnavailable),
        (503, "SlowDown", StoreUnavailable),
        (403, "SignatureDoesNotMatch", StoreRefused),
        (301, "PermanentRedirect", StoreRefused),
    ):
        server.script = [(status, code)]
        with pytest.raises(kind) as refusal:
            await store.get("k")
        shown = "".join(traceback.format_exception(refusal.value))
        assert not any(text in shown for text in ("AWSID", "AWSTOKEN", "Signature="))


@on_loop
async def test_a_key_is_not_taken_for_the_answer(server, monkeypatch):
    monkeypatch.setattr(s3, "RETRIES_MAX", 0)
    store = open_store("s3://data", OWN | {"AWS_ENDPOINT_URL_S3": server.url})
    names = (
        "status code: 500/x",
        "<Code>SlowDown</Code>",
        'a"/NotPartial',
        "without LOCATION",
        "4",
    )
    for key in names:
        server.script = [(403, "AccessDenied"), (404, "NoSuchKey"), (503, "SlowDown")]
        with pytest.raises(StoreRefused, match=r"answers 403 AccessDenied$"):
            await store.get(key)
        with pytest.raises(NoSuchObject):
            await store.get(key)
        with pytest.raises(StoreUnavailable, match=r"answers 503 SlowDown$"):
            await store.put(key, b"1")


@on_loop
async def test_a_request_is_repeated_a_few_times(server, monkeypatch):
    monkeypatch.setattr(s3, "RETRIES_MAX", 1)
    store = open_store("s3://data", OWN | {"AWS_ENDPOINT_URL_S3": server.url})
    server.script = [(500, "InternalError")] * 3
    with pytest.raises(StoreUnavailable, match="500 InternalError"):
        await store.put("k", b"1")
    await store.put("k", b"1")
    assert len(server.seen) == 4


@on_loop
async def test_a_service_that_hangs_takes_no_thread_of_the_loop_and_is_unavailable(monkeypatch):
    monkeypatch.setattr(s3, "RETRIES_MAX", 0)
    monkeypatch.setattr(s3, "REQUEST_TIMEOUT", timedelta(seconds=0.5))
    await asyncio.get_running_loop().shutdown_default_executor()  # any use of it now fails
    with socket.create_server(("127.0.0.1", 0)) as silent:
        url = f"http://127.0.0.1:{silent.getsockname()[1]}"
        store = open_store("s3://data", OWN | {"AWS_ENDPOINT_URL_S3": url})
        calls = store.put("k", b"1"), store.get("k"), keys(store)
        outcomes = await asyncio.wait_for(asyncio.gather(*calls, return_exceptions=True), 30)
        silent.setblocking(False)
        for outcome in outcomes:
            assert isinstance(outcome, StoreUnavailable)
            silent.accept()[0].close()


@on_loop
async def test_a_private_authority_is_trusted_if_the_bundle_has_it(tmp_path, monkeypatch):
    monkeypatch.setattr(s3, "RETRIES_MAX", 0)
    now = datetime.now(UTC)
    authority = new_authority(now)
    own = issue(authority, "s3", [host_name("127.0.0.1")], now, 1)
    (tmp_path / "ca.pem").write_bytes(authority.certificate_pem())
    (tmp_path / "s3.pem").write_bytes(own.certificate_pem() + own.key_pem())
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(tmp_path / "s3.pem")
    with scripted(tls) as server:
        variables = OWN | {"AWS_ENDPOINT_URL_S3": server.url}
        with pytest.raises(StoreUnavailable, match="certificate is not trusted"):
            await open_store("s3://data", variables).put("k", b"1")
        variables["AWS_CA_BUNDLE"] = str(tmp_path / "ca.pem")
        await open_store("s3://data", variables).put("k", b"1")
    assert len(server.seen) == 1


@on_loop
async def test_no_request_is_made_for_the_archive(server):
    variables = OWN | {"AWS_ENDPOINT_URL_S3": server.url}
    for archive, key in (("s3://data", "k"), ("s3://data/a", "a/k"), ("s3://data/a", "b/../a/k")):
        store = open_buckets("s3", archive, variables).open(Bucket("Data"))
        for call in (store.get(key), store.put(key, b""), store.delete([key]), keys(store, key)):
            with pytest.raises(StoreRefused):
                await call
    assert not server.seen
