"""What the audit trail says of calls that last: watches, followed streams, pipelines and streams of pages."""

import json
import uuid
from contextlib import contextmanager

import grpc
import pytest

from proto import dynamodb_pb2 as db
from proto.dynamodb_pb2_grpc import DynamoDBStub
from quorate.client import Credentials, bearer_token
from tests.conformance.tables import create_request
from tests.local.access.audit.test_events import Audited
from tests.local.database import STREAM
from tests.local.grpc_api.test_tokens import ALLOW_ALL, pipeline, refusal
from tests.support.enforcing import running_with_root_key
from tests.support.waiting import wait_until

SHORT_LIFE_S = 5
EXPIRED, REVOKED = "InvalidSignatureException", "UnrecognizedClientException"


class User:
    """A new user, who may do everything with tables."""

    def __init__(self, audited):
        self.audited, self.name, self.seen = audited, f"user-{uuid.uuid4().hex}", []
        self.key = audited.server.new_user(self.name, ALLOW_ALL)
        self.iam = audited.server.client("iam")

    def token(self, life_s=900, secret=None):
        key = Credentials(self.key.access_key, secret or self.key.secret_key)
        cluster_id = self.audited.stub.Hello(db.HelloRequest()).cluster_id
        return [("authorization", f"Bearer {bearer_token(key, cluster_id, expires_in=life_s)}")]

    def revoke(self):
        self.iam.delete_access_key(UserName=self.name, AccessKeyId=self.key.access_key)

    def trail(self):
        """Return the user, the error and the extent of the refusal of each event that names this key."""
        self.audited.events()  # waits until all earlier events are written
        lines = self.audited.file.read_text().split("\n")[:-1]
        self.seen = [
            each
            for each in map(json.loads, lines)
            if each["userIdentity"].get("accessKeyId") == self.key.access_key
        ]
        return [
            (
                each["userIdentity"].get("userName"),
                each.get("errorCode"),
                each["additionalEventData"].get("refused"),
            )
            for each in self.seen
        ]


@contextmanager
def serving(directory, mode):
    file = directory / "audit.jsonl"
    with (
        running_with_root_key(f"--audit=file:{file}", "--audit-items=orders", mode=mode) as server,
        # A fixed window, so that the router cannot send many pages ahead.
        grpc.insecure_channel(server.grpc, [("grpc.http2.bdp_probe", 0)]) as channel,
    ):
        audited = Audited(server, file)
        audited.stub, audited.arns = DynamoDBStub(channel), {}
        for name in ("orders", "other"):
            made = audited.dynamodb.create_table(**create_request(name, "S", **STREAM))
            audited.arns[name] = made["TableDescription"]["LatestStreamArn"]
            audited.dynamodb.put_item(TableName=name, Item={"pk": {"S": "a"}})
        yield audited


@pytest.fixture(scope="module")
def audited(tmp_path_factory):
    with serving(tmp_path_factory.mktemp("trail"), "enforce") as running:
        yield running


def reading(audited, method, table, token):
    """Return a call that has given a record."""
    request = getattr(db, f"{method}Request")(stream_arn=audited.arns[table], start="TRIM_HORIZON")
    call = getattr(audited.stub, method)(request, 60, token)
    assert any(each.records for each in call)
    return call


@pytest.mark.parametrize("end", [EXPIRED, REVOKED, "AccessDenied"])
def test_a_reader_of_a_stream_is_named_at_once_and_again_when_it_is_refused(audited, end):
    user = User(audited)
    token = user.token(SHORT_LIFE_S if end == EXPIRED else 900)
    calls = [reading(audited, method, "orders", token) for method in ("Watch", "FollowStream")]
    admitted = [(user.name, None, None)] * 2
    assert user.trail()[:2] == admitted
    if end == REVOKED:
        user.revoke()
    elif end != EXPIRED:
        user.iam.delete_user_policy(UserName=user.name, PolicyName="inline")
    for call in calls:
        assert end in refusal(list, call)
    assert user.trail() == admitted + [(user.name, end, "partly")] * 2
    assert {each["requestParameters"]["tableName"] for each in user.seen} == {
        audited.arns["orders"]
    }
    assert len({each["requestID"] for each in user.seen}) == 2


def test_a_watch_of_a_table_that_is_not_selected_shows_only_its_refusal(audited):
    user = User(audited)
    call = reading(audited, "Watch", "other", user.token())
    user.revoke()
    assert REVOKED in refusal(list, call)
    assert user.trail() == [(user.name, REVOKED, "partly")]


def test_a_watch_that_was_never_served_is_refused_wholly(audited):
    user = User(audited)
    refusal(reading, audited, "Watch", "orders", user.token(secret="wrong"))
    user.iam.delete_user_policy(UserName=user.name, PolicyName="inline")
    refusal(reading, audited, "Watch", "orders", user.token())
    assert user.trail() == [
        (None, "InvalidSignatureException", "wholly"),
        (user.name, "AccessDenied", "wholly"),
    ]


def test_the_mode_report_names_the_user_once_while_the_watch_goes_on(tmp_path):
    with serving(tmp_path, "report") as audited:
        user = User(audited)
        call = reading(audited, "Watch", "orders", user.token())
        user.revoke()
        wait_until(lambda: len(user.trail()) > 1, 60, "the report", 0.1)
        audited.dynamodb.put_item(TableName="orders", Item={"pk": {"S": "b"}})
        assert any(each.records for each in call)
        assert user.trail() == [(user.name, None, None)] * 2
        assert user.seen[1]["additionalEventData"]["wouldBeRefused"]["errorCode"] == REVOKED


def test_an_idle_pipeline_outlives_its_token_without_an_event(audited):
    user = User(audited)
    token = user.token(SHORT_LIFE_S)
    with pipeline(audited.stub, token) as (_, answers):
        next(answers)
        assert "Signature expired" in refusal(list, answers)
    assert user.trail() == []
    with pipeline(audited.stub, token) as (_, answers):
        assert "Signature expired" in refusal(next, answers)
    assert user.trail() == [(None, EXPIRED, "wholly")]


def test_a_pipeline_that_loses_its_key_names_its_user(audited):
    user = User(audited)
    with pipeline(audited.stub, user.token()) as (_, answers):
        next(answers)
        user.revoke()
        assert REVOKED in refusal(list, answers)
    assert user.trail() == [(user.name, REVOKED, "partly")]


def test_a_refused_page_names_the_user_of_the_earlier_ones(audited):
    audited.dynamodb.create_table(**create_request("large", "S"))
    for number in range(30):
        item = {"pk": {"S": str(number)}, "text": {"S": "x" * 390_000}}
        audited.dynamodb.put_item(TableName="large", Item=item)
    user = User(audited)
    pages = audited.stub.ScanPages(db.ScanRequest(table_name="large", limit=1), 60, user.token())
    next(pages)
    user.revoke()
    assert REVOKED in refusal(list, pages)
    assert user.trail() == [(user.name, REVOKED, "wholly")]
