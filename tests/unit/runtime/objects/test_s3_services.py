"""The S3 store where services differ: keys that expire, Object Lock, regions, addresses, ranges and deletes."""

import ssl
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from runtime.objects import s3, s3_listing
from runtime.objects.s3_service import read_service
from runtime.objects.store import (
    Bucket,
    NoSuchObject,
    ObjectChanged,
    StoreRefused,
    StoreUnavailable,
)
from runtime.process.stores import open_buckets
from tests.contracts.object_stores import chunks, keys, read
from tests.local.database import on_loop
from tests.unit.runtime.objects.stand_in import refusal, stand_in
from tests.unit.runtime.objects.test_s3 import OWN, scripted

EXPIRED = refusal(400, "ExpiredToken")
PARTS = [bytes([number]) * 10 for number in range(8)]


@pytest.fixture
def server(monkeypatch):
    monkeypatch.setattr(s3, "RETRIES_MAX", 0)
    monkeypatch.setattr(s3, "PART_BYTES", 10)
    monkeypatch.setattr(s3, "RANGE_BYTES", 10)
    monkeypatch.setattr(s3_listing, "PAGE_OBJECTS", 2)
    with stand_in() as started:
        yield started


def bucket_of(server, key=OWN, **variables):
    variables = {"AWS_ENDPOINT_URL_S3": server.url, **key, **variables}
    return open_buckets("s3", "", variables).open(Bucket("data"))


# --- keys that expire ---


class Keys:
    """A file of credentials, and the one key that the server takes."""

    def __init__(self, server, folder):
        self.file, self.number = folder / "credentials", 0
        self.variables = {"QUORATE_S3_CREDENTIALS_FILE": str(self.file)}
        self.renew()
        server.rule = self.check

    def renew(self):
        self.number += 1
        key = (
            f"aws_access_key_id = K{self.number}\naws_secret_access_key = s\naws_session_token = t"
        )
        self.file.write_text(f"[default]\n{key}\n")

    def check(self, request):
        return None if request.key_id == f"K{self.number}" else EXPIRED


@on_loop
async def test_a_renewed_key_signs_the_next_request(server, tmp_path):
    key = Keys(server, tmp_path)
    store = bucket_of(server, key.variables)
    await store.put("k", b"1")
    key.renew()
    assert await store.get("k") == b"1"
    assert [request.key_id for request in server.seen] == ["K1", "K2"]


@on_loop
async def test_an_upload_outlasts_its_key(server, tmp_path):
    key = Keys(server, tmp_path)

    def renew_after_the_start(request):
        answer = key.check(request)
        if "uploads" in request.query:
            key.renew()
        return answer

    server.rule = renew_after_the_start
    await bucket_of(server, key.variables).upload("k", chunks(*PARTS))
    assert server.content == {"k": b"".join(PARTS)}


@on_loop
async def test_a_request_that_a_renewal_overtakes_is_repeated(server, tmp_path):
    key = Keys(server, tmp_path)

    def revoke_often(request):
        # It takes two requests in a row to end a listing.
        if len(server.seen) % (3 if "list-type" in request.query else 2) == 1:
            key.renew()
            return refusal(403, "InvalidAccessKeyId")
        return None

    server.rule = revoke_often
    store, names = bucket_of(server, key.variables), list("abcdefghijklm")
    server.content |= dict.fromkeys(names, b"1")
    await store.put("a", b"a" * 10)
    assert await store.get("a") == await read(store, "a") == b"a" * 10
    assert await keys(store) == names
    await store.delete(names)
    assert not server.content


@on_loop
async def test_an_expired_key_is_an_outage_only_if_it_can_be_renewed(server, tmp_path):
    key = Keys(server, tmp_path)
    store = bucket_of(server, key.variables)
    key.number += 1
    with pytest.raises(StoreUnavailable, match="ExpiredToken: the credentials have expired"):
        await store.put("k", b"1")
    key.renew()
    await store.put("k", b"1")
    with pytest.raises(StoreRefused, match="QUORATE_S3_CREDENTIALS_FILE"):
        await bucket_of(server).put("k", b"1")


@on_loop
async def test_the_last_key_serves_while_its_file_is_rewritten(server, tmp_path):
    key = Keys(server, tmp_path)
    store = bucket_of(server, key.variables)
    await store.put("k", b"1")
    for spoil in (lambda: key.file.write_text("[defau"), key.file.unlink):
        spoil()
        assert await store.get("k") == b"1"
    server.rule = lambda _: refusal(403, "AccessDenied")
    with pytest.raises(StoreRefused, match="403 AccessDenied"):
        await store.get("k")
    assert len(server.seen) == 4


# --- checksums ---


def object_lock(request):
    if request.command != "PUT" or "x-amz-checksum-sha256" in request.headers:
        return None
    text = "Content-MD5 OR x-amz-checksum- HTTP header is required for Put Object requests"
    return refusal(400, "InvalidRequest", f"<Message>{text} with Object Lock parameters</Message>")


@on_loop
async def test_a_bucket_with_object_lock_gets_checksums(server):
    server.rule = object_lock
    store = bucket_of(server)
    await store.put("a", b"1")
    await store.put("b", b"2")
    assert (server.content, len(server.seen)) == ({"a": b"1", "b": b"2"}, 3)

    store = bucket_of(server)
    with pytest.raises(StoreUnavailable):  # a stream cannot be repeated, but its job can
        await store.upload("c", chunks(*PARTS))
    await store.upload("c", chunks(*PARTS))
    await bucket_of(server, QUORATE_S3_CHECKSUM_ALGORITHM="SHA256").upload("d", chunks(*PARTS))
    assert server.content["c"] == server.content["d"] == b"".join(PARTS)


@pytest.mark.parametrize("code", ["BadDigest", "XAmzContentSHA256Mismatch"])
@on_loop
async def test_an_upload_that_is_damaged_on_its_way_may_be_repeated(server, code):
    server.rule = lambda _: refusal(400, code)
    with pytest.raises(StoreUnavailable, match=f"400 {code}"):
        await bucket_of(server).put("k", b"1")


# --- addresses and regions ---


@pytest.mark.parametrize(
    "variable", ["QUORATE_S3_VIRTUAL_HOSTED_STYLE_REQUEST", "AWS_VIRTUAL_HOSTED_STYLE_REQUEST"]
)
@on_loop
async def test_virtual_hosted_style(server, monkeypatch, variable):
    # No name below localhost resolves everywhere, so the stand-in is reached as a proxy.
    for name, text in {"http_proxy": server.url, "no_proxy": "", "all_proxy": ""}.items():
        monkeypatch.setenv(name, text)
        monkeypatch.setenv(name.upper(), text)
    forbidden = refusal(403, "SecondLevelDomainForbidden")
    server.rule = lambda request: forbidden if request.headers["host"] == "s3.invalid" else None
    endpoint = {"AWS_ENDPOINT_URL_S3": "http://s3.invalid"}
    with pytest.raises(StoreRefused, match="set QUORATE_S3_VIRTUAL_HOSTED_STYLE_REQUEST=true"):
        await bucket_of(server, **endpoint).put("k", b"1")
    store = bucket_of(server, **endpoint, **{variable: "true"})
    await store.put("k", b"1")
    assert server.seen[-1].path == "http://data.s3.invalid/k"
    assert await keys(store) == ["k"]


@pytest.mark.parametrize(
    ("endpoint", "bucket"),
    [("https://s3.invalid", "a.b.c"), ("https://s3.invalid", "A_b"), ("http://10.0.0.1", "data")],
)
def test_what_makes_no_host_name_stays_in_path_style(endpoint, bucket):
    style = {"QUORATE_S3_VIRTUAL_HOSTED_STYLE_REQUEST": "1", "AWS_ENDPOINT_URL_S3": endpoint}
    assert read_service(OWN | style).virtual_host_url(bucket) is None


@pytest.mark.parametrize(
    "answer",
    [
        refusal(301, "PermanentRedirect", headers={"x-amz-bucket-region": "eu-north-1"}),
        refusal(
            400, "IllegalLocationConstraintException", "", {"x-amz-bucket-region": "eu-north-1"}
        ),
        refusal(400, "AuthorizationHeaderMalformed", "<Region>eu-north-1</Region>"),
    ],
)
@on_loop
async def test_each_bucket_is_asked_in_its_own_region(server, answer):
    def rule(request):
        region = "eu-north-1" if request.path.startswith("/data") else "us-east-1"
        return None if request.region == region else answer

    server.rule, server.content["k"] = rule, b"1"
    buckets = open_buckets("s3", "", OWN | {"AWS_ENDPOINT_URL_S3": server.url})
    assert await keys(buckets.open(Bucket("data"))) == ["k"]
    server.seen.clear()
    await buckets.open(Bucket("data", sse_algorithm="AES256")).put("k", b"2")
    await buckets.open(Bucket("near")).put("k", b"2")
    assert [request.region for request in server.seen] == ["eu-north-1", "us-east-1"]


@pytest.mark.parametrize("region", ["", "us-east-1", "eu-north-1", "example.com/"])
@on_loop
async def test_a_region_that_does_not_help_is_a_refusal(server, region):
    server.rule = lambda _: refusal(301, "PermanentRedirect", "", {"x-amz-bucket-region": region})
    with pytest.raises(StoreRefused, match="another region"):
        await bucket_of(server).get("k")
    assert {request.region for request in server.seen} <= {"", "us-east-1", "eu-north-1"}


def test_only_the_endpoint_of_aws_follows_the_region():
    assert (
        read_service(OWN).in_region("eu-north-1").endpoint == "https://s3.eu-north-1.amazonaws.com"
    )
    service = read_service(OWN | {"AWS_ENDPOINT_URL_S3": "https://s3.invalid"})
    assert service.in_region("eu-north-1").endpoint == "https://s3.invalid"


@pytest.mark.parametrize("name", ["CHECKSUM_ALGORITHM", "DISABLE_BULK_DELETE"])
def test_a_wrong_value_of_a_setting_is_named(name):
    with pytest.raises(StoreRefused, match=f"QUORATE_S3_{name} must be"):
        read_service(OWN | {f"QUORATE_S3_{name}": "maybe"})


# --- certificates ---


def self_signed(file, *, is_ca=False, address="127.0.0.1", days=1):
    key, now = ec.generate_private_key(ec.SECP256R1()), datetime.now(UTC)
    name = x509.Name.from_rfc4514_string("CN=s3")
    certificate = (
        x509.CertificateBuilder(
            name, name, key.public_key(), 1, now - timedelta(9), now + timedelta(days)
        )
        .add_extension(x509.BasicConstraints(is_ca, None), True)
        .add_extension(x509.SubjectAlternativeName([x509.IPAddress(ip_address(address))]), False)
        .sign(key, hashes.SHA256())
    )
    pem, unencrypted = serialization.Encoding.PEM, serialization.NoEncryption()
    file.write_bytes(certificate.public_bytes(pem))
    key_file = file.with_suffix(".key")
    key_file.write_bytes(key.private_bytes(pem, serialization.PrivateFormat.PKCS8, unencrypted))
    return file, key_file


@pytest.mark.parametrize(
    ("flaw", "said"),
    [
        ({"is_ca": True}, "CA:FALSE"),
        ({"address": "127.0.0.2"}, "for another host name"),
        ({"days": -1}, "has expired"),
    ],
)
@on_loop
async def test_a_flaw_of_the_certificate_is_named_and_can_be_corrected(
    tmp_path, monkeypatch, flaw, said
):
    monkeypatch.setattr(s3, "RETRIES_MAX", 0)
    tls, file = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), tmp_path / "s3.pem"
    tls.load_cert_chain(*self_signed(file, **flaw))
    with scripted(tls) as server:
        store = bucket_of(server, AWS_CA_BUNDLE=str(file))
        with pytest.raises(StoreUnavailable, match=said):
            await store.put("k", b"1")
        tls.load_cert_chain(*self_signed(file))
        await store.put("k", b"1")


# --- listings, ranges and deletes ---


@pytest.mark.parametrize("is_limited", [True, False])
@on_loop
async def test_a_prefix_that_cannot_be_listed_without_its_slash_says_so(server, is_limited):
    def only_orders(request):
        is_allowed = request.query.get("prefix", "").startswith("orders")
        return None if is_allowed else refusal(403, "AccessDenied")

    server.content["orders/1"] = b"1"
    if is_limited:
        server.rule = only_orders
    else:
        server.content["zz//x"] = b"1"
    store = bucket_of(server)
    with pytest.raises(StoreRefused, match="give the prefix 'orders/'"):
        await keys(store, "orders")
    assert await keys(store, "orders/") == ["orders/1"]


@on_loop
async def test_a_service_may_ignore_ranges(server):
    data = b"".join(PARTS)
    server.rule = lambda request: request.headers.__delitem__("range")
    server.content |= {"k": data, "empty": b""}
    store = bucket_of(server)
    for start in (0, 1, 35, 80, 99):
        assert await read(store, "k", "1", start) == data[start:]
    assert max([len(chunk) async for chunk in store.read("k")]) == s3.RANGE_BYTES
    assert await read(store, "empty") == b""
    with pytest.raises(ObjectChanged):
        await read(store, "k", "other")
    with pytest.raises(NoSuchObject):
        await read(store, "missing")


@pytest.mark.parametrize(
    ("answer", "variables", "bulk_requests"),
    [
        (refusal(501, "NotImplemented"), {}, 1),
        (refusal(405, "MethodNotAllowed"), {}, 1),
        (refusal(400, "MalformedXML"), {}, 1),
        (refusal(403, "AccessDenied"), {"QUORATE_S3_DISABLE_BULK_DELETE": "true"}, 0),
    ],
)
@on_loop
async def test_a_service_without_delete_objects(server, answer, variables, bulk_requests):
    server.rule = lambda request: answer if "delete" in request.query else None
    server.content |= dict.fromkeys("abcd", b"1")
    store = bucket_of(server, **variables)
    await store.delete(["missing", "a", "b"])
    await store.delete(["c"])
    assert list(server.content) == ["d"]
    assert [request.command for request in server.seen].count("POST") == bulk_requests
    server.rule = lambda _: refusal(403, "AccessDenied")
    with pytest.raises(StoreRefused, match="403 AccessDenied"):
        await store.delete(["d", "e"])
