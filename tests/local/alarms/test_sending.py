"""Webhooks and SNS's protocol on the wire, and the setting that says where they are."""

import ipaddress
import json
import os
import ssl
import time
from argparse import ArgumentTypeError
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from urllib.parse import parse_qsl

import pytest
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from admin.control.alarms.context import ActionFailed
from admin.control.alarms.sending import notify
from catalog.alarms.rows import ActionRow, State
from runtime.bulkheads.threads import MOUNTED_FILES
from runtime.http.pool import PooledHttpClient
from runtime.settings.alarm_topics import Receiver, parse_topics, topics_flag
from tests.local.alarms.receivers import TAKEN, receiving
from tests.local.database import on_loop

TOPIC = "arn:aws:sns:us-east-1:000000000000:ops"
STATE = State("ALARM", "", "", 1, 1)
ACTION = ActionRow(
    "k", "a", "MetricAlarm", TOPIC, STATE, "id-1", "ALARM: a&b", '{"x":"日本 +"}', 1500, 1
)


async def send(entry, action=ACTION):
    await notify(PooledHttpClient(), parse_topics(f"ops={entry}")["ops"], time.time, action)


@on_loop
async def test_a_webhook_gets_a_notification_and_a_repeat_is_marked():
    async with receiving() as receiver:
        url = receiver.url.replace("//", "//me:p%40ss@") + "/hook?a=1,2"
        receiver.answers = [b"HTTP/1.1 100 Continue\r\n\r\n" + TAKEN]
        await send(url)
        await send(url, replace(ACTION, attempts=2))
        first, second = await receiver.posts.get(), await receiver.posts.get()
    assert (first.target, first.headers["authorization"]) == ("/hook?a=1,2", "Basic bWU6cEBzcw==")
    assert first.headers["x-amz-sns-message-type"] == "Notification"
    assert json.loads(first.body) | {"MessageAttributes": None} == {
        "Type": "Notification",
        "MessageId": "id-1",
        "TopicArn": TOPIC,
        "Subject": ACTION.subject,
        "Message": ACTION.message,
        "Timestamp": "1970-01-01T00:00:01.500Z",
        "MessageAttributes": None,
    }
    marks = ("x-amz-sns-message-id", "x-quorate-attempt", "x-quorate-repeat")
    assert [[post.headers[mark] for mark in marks] for post in (first, second)] == [
        ["id-1", "1", "false"],
        ["id-1", "2", "true"],
    ]


@on_loop
async def test_what_is_no_success_is_told_without_the_address():
    async with receiving() as receiver:
        moved = f"HTTP/1.1 307 Moved\r\nlocation: {receiver.url}/else\r\n\r\n".encode()
        for answer, error in (
            (moved, "The receiver answered with status 307."),
            (b"HTTP/1.1 503 No\r\n\r\n" + b"x" * 99_000, "The receiver answered with status 503."),
            (b"SSH-2.0\r\n", "The receiver does not answer in HTTP."),
            (b"", "The receiver hung up without an answer. It may have arrived."),
        ):
            receiver.answers = [answer]
            with pytest.raises(ActionFailed) as failure:
                await send(receiver.url + "/secret")
            assert str(failure.value) == error
        assert receiver.posts.qsize() == 4


@on_loop
async def test_a_publication_is_signed_as_botocore_signs(tmp_path):
    keys, topic = tmp_path / "keys", "arn:aws:sns:eu-west-1:123456789012:pager"
    keys.write_text("[p]\naws_access_key_id=AKID\naws_secret_access_key=s\naws_session_token=t\n")
    async with receiving() as receiver:
        entry = f"sns:{receiver.url},credentials={keys},profile=p,topic={topic}"
        await send(entry)
        post = await receiver.posts.get()
        receiver.answers = [b"HTTP/1.1 404 No\r\n\r\n<Error><Code>NotFound</Code></Error>"]
        with pytest.raises(ActionFailed, match=r"status 404 \(NotFound\)"):
            await send(entry)
    form = dict(parse_qsl(post.body.decode()))
    assert (form["Action"], form["TopicArn"], form["Message"]) == ("Publish", topic, ACTION.message)
    assert form["MessageAttributes.entry.1.Value.StringValue"] == "id-1"
    signed = {
        name: post.headers[name]
        for name in ("host", "content-type", "x-amz-date", "x-amz-security-token")
    }
    request = AWSRequest("POST", receiver.url + post.target, signed, post.body)
    request.context["timestamp"] = signed["x-amz-date"]
    signer = SigV4Auth(Credentials("AKID", "s", "t"), "sns", "eu-west-1")
    text = signer.string_to_sign(request, signer.canonical_request(request))
    assert post.headers["authorization"].endswith(f"Signature={signer.signature(text, request)}")


@on_loop
async def test_credentials_that_hang_fail_the_action_and_do_not_stop_the_loop(
    tmp_path, monkeypatch
):
    monkeypatch.setattr(MOUNTED_FILES, "_timeout_s", 0.05)
    os.mkfifo(keys := tmp_path / "keys")
    with keys.open("r+b", buffering=0):  # its readers wait until this is closed
        async with receiving() as server:
            with pytest.raises(ActionFailed, match="credentials for SNS"):
                await notify(None, Receiver(server.url, credentials=str(keys)), time.time, ACTION)
        keys.unlink()


@on_loop
async def test_a_certificate_must_be_trusted(tmp_path):
    key, name, now = (
        ec.generate_private_key(ec.SECP256R1()),
        x509.Name.from_rfc4514_string("CN=hook"),
        datetime.now(UTC),
    )
    address = x509.SubjectAlternativeName([x509.IPAddress(ipaddress.ip_address("127.0.0.1"))])
    day, pem = timedelta(1), serialization.Encoding.PEM
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1, now - day, now + day)
    certificate = builder.add_extension(address, critical=False).sign(key, hashes.SHA256())
    private = key.private_bytes(
        pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    (both := tmp_path / "hook.pem").write_bytes(certificate.public_bytes(pem) + private)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(both)
    async with receiving(tls) as receiver:
        with pytest.raises(ActionFailed, match="not trusted"):
            await send(receiver.url)
        await send(f"{receiver.url},ca={both}")
        assert receiver.posts.qsize() == 1


def test_the_entries_can_be_in_a_file(tmp_path):
    (file := tmp_path / "topics").write_text(f"a=http://a.test/\n{TOPIC}=http://b.test/\n")
    assert list(parse_topics(topics_flag(f"@{file}"))) == ["a", TOPIC]


@pytest.mark.parametrize(
    "text",
    [
        "https://example.test/secret?a=b",
        "ops=ftp://example.test/secret",
        "ops=http://example.test:70000/secret",
        "ops=http://example..test/secret",
        "ops=http://[::1::2]/secret",
        "ops=http://example.test/secret ops=http://example.test/",
        "ops=http://example.test/secret,topic=x",
        "ops=http://example.test/secret,ca=/nowhere/ca",
        "ops=sns:http://example.test/secret",
        "ops=sns:http://example.test/secret,credentials=/nowhere/keys",
    ],
)
def test_a_bad_setting_is_refused_without_its_url(text):
    with pytest.raises(ArgumentTypeError) as refused:
        topics_flag(text)
    assert "secret" not in str(refused.value)
