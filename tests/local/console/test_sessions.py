"""What somebody can do with a copy of a console session's keys."""

import secrets
import time

import pytest
from botocore.exceptions import ClientError

from catalog.identities.console_sessions import SESSION_S_MAX, console_session
from quorate.client import Credentials
from tests.local.console.calls import call
from tests.support.enforcing import ROOT_KEY, running_with_root_key


@pytest.fixture(scope="module")
def server():
    with running_with_root_key() as running:
        yield running


def test_a_statement_is_described_only_to_a_caller_with_a_key(server):
    def describe(statement, **signing):
        return call(server.http, "DescribeStatement", {"statement": statement}, **signing)

    assert describe("DROP t", key=None)["code"] == "MissingAuthenticationTokenException"
    assert describe("DROP t".ljust(8192), key=server.new_user("parser"))["mistake"]["offset"] == 0
    for wrong in ("DROP t".ljust(8193), 1, "\ud800"):
        assert describe(wrong)["code"] == "ValidationException"


def session_of(server, key):
    now_s = int(time.time()) + call(server.http, "Hello", key=None)["skipped_s"]
    token = f"console:1:{secrets.token_hex(16)}:{now_s + SESSION_S_MAX}:{key.token or ''}"
    return Credentials(key.access_key, console_session(token).secret(key.secret_key), token)


def check_ended(server, copy):
    assert call(server.http, "Overview", key=copy)["code"] == "ExpiredTokenException"
    for service, method in (("dynamodb", "list_tables"), ("iam", "list_users")):
        with pytest.raises(ClientError, match="ExpiredToken"):
            getattr(server.client(service, copy), method)()


def test_a_copy_is_refused_after_the_sign_out_and_cannot_be_renewed(server):
    copy, other = session_of(server, ROOT_KEY), session_of(server, ROOT_KEY)
    assert server.client("iam", copy).list_users(PathPrefix="/none/")["Users"] == []
    sts = server.client("sts", copy)
    with pytest.raises(ClientError, match="console session"):
        sts.get_session_token()
    with pytest.raises(ClientError, match="console session"):
        sts.assume_role(RoleArn="arn:aws:iam::000000000000:role/any", RoleSessionName="copy")
    assert call(server.http, "SignOut", key=copy) == {}
    check_ended(server, copy)
    for token in (None, other.token):
        changed = Credentials(copy.access_key, copy.secret_key, token)
        assert call(server.http, "Overview", key=changed)["code"] == "InvalidSignatureException"
    assert "nodes" in call(server.http, "Overview", key=other)
    assert call(server.http, "SignOut")["code"] == "ValidationException"


def test_a_session_of_temporary_credentials_ends_and_they_stay(server):
    issued = server.client("sts").get_session_token()["Credentials"]
    key = Credentials(issued["AccessKeyId"], issued["SecretAccessKey"], issued["SessionToken"])
    copy = session_of(server, key)
    assert call(server.http, "SignOut", key=copy) == {}
    check_ended(server, copy)
    assert "nodes" in call(server.http, "Overview", key=key)


def test_a_copy_is_refused_after_eight_hours(server):
    copy = session_of(server, ROOT_KEY)
    server.advance_clock(SESSION_S_MAX - 120)
    assert server.client("dynamodb", copy).list_tables()["TableNames"] == []
    server.advance_clock(125)
    check_ended(server, copy)
