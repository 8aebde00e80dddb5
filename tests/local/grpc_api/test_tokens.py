"""A bearer token stands for its key at one cluster, for its life, and for nothing else."""

import json
import os
import subprocess
import sys
import time
import uuid
from base64 import urlsafe_b64decode, urlsafe_b64encode
from contextlib import contextmanager
from queue import SimpleQueue
from unittest import mock

import grpc
import pytest

from cli.access.auth_parser import TOKEN_LIFE_S_MAX
from datamodel.errors import MissingAuthenticationTokenError
from datamodel.signatures.bearer_tokens import LIFE_S_MAX, PATH, PREFIX
from proto import dynamodb_pb2 as db
from proto.dynamodb_pb2_grpc import DynamoDBStub
from quorate.client import Credentials, bearer_token, error_detail, signature_metadata
from router.transports.grpc_calls.context import GrpcCall
from tests.support.enforcing import ROOT_KEY, running_with_root_key

LIST = db.ListTablesRequest()
ALLOW_ALL = {"Effect": "Allow", "Action": "dynamodb:*", "Resource": "*"}


def refusal(call, *arguments, **options):
    with pytest.raises(grpc.RpcError) as caught:
        call(*arguments, **options)
    detail = error_detail(caught.value)
    return f"{detail.code}: {detail.message}"


def headers_of(metadata):
    return json.loads(urlsafe_b64decode(metadata[0][1].partition(".")[2] + "=="))


def packed(headers):
    return [
        (
            "authorization",
            f"Bearer {PREFIX}{urlsafe_b64encode(json.dumps(headers).encode()).decode()}",
        )
    ]


@contextmanager
def pipeline(stub, metadata):
    requests = SimpleQueue()
    try:
        yield requests.put, stub.Pipeline(iter(requests.get, None), 30, metadata)
    finally:
        requests.put(None)


def test_a_token_counts_for_its_life_and_no_longer(stub, bearer):
    stub.ListTables(LIST, metadata=bearer(expires_in=LIFE_S_MAX, now=time.time() - LIFE_S_MAX + 60))
    for options, text in (
        ({"expires_in": 60, "now": time.time() - 62}, "Signature expired"),
        ({"now": time.time() + 400}, "not yet current"),
        ({"expires_in": LIFE_S_MAX + 1}, "must expire"),
        ({"expires_in": 0}, "must expire"),
        ({"cluster_id": "another"}, "another cluster"),
        ({"cluster_id": ""}, "another cluster"),
        ({"region": "eu-west-1"}, "valid region"),
        ({"key": Credentials(ROOT_KEY.access_key, "wrong")}, "InvalidSignature"),
    ):
        assert text in refusal(stub.ListTables, LIST, metadata=bearer(**options))


def test_no_part_of_a_token_can_be_altered(stub, bearer):
    sound = headers_of(bearer())
    stub.ListTables(LIST, metadata=packed(sound))
    for other in (bearer(expires_in=1), bearer(cluster_id="another"), bearer(now=time.time() - 9)):
        altered = sound | {"authorization": headers_of(other)["authorization"]}
        assert "InvalidSignature" in refusal(stub.ListTables, LIST, metadata=packed(altered))
    unsigned = sound | dict(signature_metadata(PATH, b"", ROOT_KEY))
    for metadata in (packed(unsigned), packed([]), packed({}), [("authorization", "Bearer x")]):
        reason = "malformed" if PREFIX in metadata[0][1] else "Missing Authentication Token"
        assert reason in refusal(stub.ListTables, LIST, metadata=metadata)


def test_a_token_is_no_signature_and_a_signature_opens_no_pipeline(stub, bearer):
    assert "InvalidSignature" in refusal(
        stub.ListTables, LIST, metadata=[*headers_of(bearer()).items()]
    )
    for metadata in ((), signature_metadata(f"{PATH}/Pipeline", b"", ROOT_KEY)):
        with pipeline(stub, metadata) as (_, answers):
            assert "needs a bearer token" in refusal(next, answers)


def test_a_session_gives_a_token(enforcing, stub, bearer):
    key = enforcing.new_user("token-session", ALLOW_ALL)
    got = enforcing.client("sts", key).get_session_token()["Credentials"]
    metadata = bearer(Credentials(got["AccessKeyId"], got["SecretAccessKey"], got["SessionToken"]))
    stub.ListTables(LIST, metadata=metadata)
    bare = {k: v for k, v in headers_of(metadata).items() if k != "x-amz-security-token"}
    assert "UnrecognizedClient" in refusal(stub.ListTables, LIST, metadata=packed(bare))


@pytest.mark.parametrize("end", ["Signature expired", "UnrecognizedClient", "AccessDenied"])
def test_idle_streams_end_with_the_token_the_key_or_the_permission(
    enforcing, client, table, stub, bearer, end
):
    name, iam = f"token-{uuid.uuid4().hex}", enforcing.client("iam")
    key = enforcing.new_user(name, ALLOW_ALL)
    arn = client.describe_table(TableName=table)["Table"]["LatestStreamArn"]
    metadata = bearer(key, expires_in=4 if "expired" in end else 900)
    watch = stub.Watch(db.WatchRequest(stream_arn=arn), 30, metadata)
    follow = stub.FollowStream(db.FollowStreamRequest(stream_arn=arn, start="LATEST"), 30, metadata)
    with pipeline(stub, metadata) as (send, answers):
        for each in (watch, follow, answers):
            next(each)
        if end == "AccessDenied":
            iam.delete_user_policy(UserName=name, PolicyName="inline")
            send(db.PipelineRequest(calls=[{"operation": "ListTables"}]))
            assert end in next(answers).answers[0].error.code
        else:
            if end == "UnrecognizedClient":
                iam.delete_access_key(UserName=name, AccessKeyId=key.access_key)
            assert end in refusal(list, answers)
    assert end in refusal(list, watch)
    assert end in refusal(list, follow)
    assert end in refusal(stub.ListTables, LIST, metadata=metadata)


def test_watches_that_share_a_reader_keep_their_own_permissions(
    enforcing, client, table, stub, bearer
):
    name = f"token-{uuid.uuid4().hex}"
    arn = client.describe_table(TableName=table)["Table"]["LatestStreamArn"]
    watches = []
    for key in (enforcing.new_user(name, ALLOW_ALL), ROOT_KEY):
        watches.append(stub.Watch(db.WatchRequest(stream_arn=arn), 30, bearer(key)))
        next(watches[-1])
    first, second = ((record for each in watch for record in each.records) for watch in watches)
    enforcing.client("iam").delete_user_policy(UserName=name, PolicyName="inline")
    client.put_item(TableName=table, Item={"pk": 1, "sk": 1})
    assert "AccessDenied" in refusal(next, first)
    client.put_item(TableName=table, Item={"pk": 1, "sk": 2})
    assert [next(second).dynamodb.keys.attributes["sk"].n for _ in range(2)] == ["1", "2"]


@pytest.mark.parametrize(
    ("peer", "security", "is_taken"),
    [
        ("ipv4:127.0.0.1:9", [], True),
        ("ipv6:%5B::1%5D:9", [], True),
        ("ipv4:192.0.2.1:9", [b"ssl"], True),
        ("ipv4:192.0.2.1:9", [b"insecure"], False),
        ("ipv6:%5B::ffff:192.0.2.1%5D:9", [], False),
    ],
)
def test_a_token_needs_tls_or_loopback(peer, security, is_taken):
    rpc = mock.Mock(
        peer=lambda: peer,
        auth_context=lambda: {"transport_security_type": security},
        invocation_metadata=lambda: [("authorization", f"bearer {bearer_token(ROOT_KEY, 'c')}")],
    )
    call = GrpcCall(rpc, "GetItem", b"", time.time)
    if is_taken:
        assert call.signed_request().cluster_id == "c"
    else:
        with pytest.raises(MissingAuthenticationTokenError, match="only over TLS"):
            call.signed_request()


def test_the_commands_token_serves_one_cluster_and_stays_out_of_its_audit_trail(stub, tmp_path):
    trail = tmp_path / "audit.jsonl"
    key = {"AWS_ACCESS_KEY_ID": ROOT_KEY.access_key, "AWS_SECRET_ACCESS_KEY": ROOT_KEY.secret_key}
    with (
        running_with_root_key("--audit", f"file:{trail}") as server,
        grpc.insecure_channel(server.grpc) as channel,
    ):
        command = [
            sys.executable,
            "-m",
            "quorate",
            "auth",
            "token",
            "--plaintext",
            "--router",
            server.grpc,
        ]
        token = subprocess.check_output(command, env=os.environ | key, text=True).strip()
        own, metadata = DynamoDBStub(channel), [("authorization", f"Bearer {token}")]
        own.ListTables(LIST, metadata=metadata)
        assert "another cluster" in refusal(stub.ListTables, LIST, metadata=metadata)
        assert token[20:60] not in refusal(
            own.ListTables, LIST, metadata=[("authorization", token)]
        )
        with pipeline(own, packed(headers_of(metadata) | {"x-amz-expires": "901"})) as (_, answers):
            assert "InvalidSignature" in refusal(next, answers)
    logged = trail.read_text()
    assert [json.loads(line)["eventName"] for line in logged.splitlines()][-3:] == [
        "ListTables",
        "ListTables",
        "Pipeline",
    ]
    assert token[20:60] not in logged
    assert headers_of(metadata)["authorization"][-64:] not in logged


def test_the_command_offers_the_longest_life_that_routers_accept():
    assert TOKEN_LIFE_S_MAX == LIFE_S_MAX
