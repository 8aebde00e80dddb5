"""AssumeRoleWithWebIdentity against an issuer on loopback, and the cache of issuers' keys."""

import asyncio
import json
import socket
import time
from argparse import ArgumentTypeError
from collections.abc import Iterator
from pathlib import Path
from secrets import token_hex
from typing import Any
from uuid import uuid4

import jwt
import pytest

from datamodel.api.query_errors import Throttling
from router.services.sts import discovery
from router.services.sts.discovery import DOCUMENT_BYTES_MAX, FetchFailed, fetch_keys
from router.services.sts.errors import IssuerUnreachable
from router.services.sts.issuer_keys import FRESH_S, STALE_S_MAX, WAITING_MAX, IssuerKeys
from router.services.sts.web_tokens import WebToken
from runtime.http.pool import PooledHttpClient
from runtime.settings.oidc_issuers import KeySource, issuers_flag
from tests.support.enforcing import Server, running_with_root_key
from tests.support.servers.oidc_issuer import DISCOVERY, KEYS, SUBJECT, Issuer, running_issuer
from tests.support.sessions import (
    IAM,
    allow,
    assume,
    document,
    failure,
    key_of,
    new_role,
    profile_session,
    trust,
)

ROLE = f"{IAM}:role/orders"
ACTION = "sts:AssumeRoleWithWebIdentity"
AWS = "https://aws.amazon.com"
DENIED = f"AccessDenied: Not authorized to perform {ACTION}"


@pytest.fixture(scope="module")
def issuer(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Issuer]:
    with running_issuer(tmp_path_factory.mktemp("issuer")) as running:
        yield running


@pytest.fixture(scope="module")
def server(issuer: Issuer) -> Iterator[Server]:
    keys = issuer.ca_file.with_name("keys.json")
    keys.write_text(json.dumps(issuer.documents[KEYS]))
    sources = (
        f"{issuer.url},ca={issuer.ca_file},token={issuer.token_file} {issuer.url}/file,keys={keys}"
    )
    with running_with_root_key("--oidc-issuers", sources) as running:
        for path in ("", "/file", "/untrusted"):
            running.client("iam").create_open_id_connect_provider(
                Url=issuer.url + path, ClientIDList=["quorate"]
            )
        claims = {f"{issuer.name}:sub": SUBJECT, f"{issuer.name}:aud": "quorate"}
        trusted = trust(f"{IAM}:oidc-provider/{issuer.name}", ACTION, StringEquals=claims)
        new_role(running, "orders", trusted, allow("dynamodb:ListTables", StringEquals=claims))
        yield running


def exchange(server: Server, token: str, role: str = ROLE) -> Any:
    return server.client("sts").assume_role_with_web_identity(
        RoleArn=role, RoleSessionName="pod", WebIdentityToken=token
    )


def test_a_service_account_comes_in_by_its_token_file(
    server: Server, issuer: Issuer, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "token").write_text(issuer.token() + "\n")
    config = f"[profile app]\nrole_arn={ROLE}\nweb_identity_token_file={tmp_path}/token\n"
    session = profile_session(server, tmp_path, monkeypatch, config)
    dynamodb = session.client("dynamodb", endpoint_url=server.http)
    assert dynamodb.list_tables()["TableNames"] == []
    assert "assumed-role/orders/" in failure(dynamodb.describe_limits)


def test_a_new_key_and_a_new_bearer_token_need_no_restart(server: Server, issuer: Issuer) -> None:
    answer = exchange(server, issuer.token())
    assert (answer["SubjectFromWebIdentityToken"], answer["Audience"]) == (SUBJECT, "quorate")
    issuer.token_file.write_text("second-bearer-token")
    issuer.add_key("second", "ES256")
    issuer.requests.clear()
    for key_id in ("second", "first", "second"):
        assert exchange(server, issuer.token(key_id))["Provider"] == issuer.url
    assert issuer.requests == [DISCOVERY, KEYS]


@pytest.mark.parametrize(
    ("claims", "expected"),
    [
        ({"sub": "system:serviceaccount:shop:other"}, DENIED),
        ({"aud": "other"}, "InvalidIdentityToken: Incorrect token audience"),
        ({"azp": "other"}, "InvalidIdentityToken: Incorrect token audience"),
        ({"exp": 1}, "ExpiredTokenException: Token expired"),
        ({"exp": None}, "InvalidIdentityToken"),
        ({"exp": float("nan")}, "InvalidIdentityToken"),
        ({"nbf": 1 << 40}, "InvalidIdentityToken"),
        ({f"{AWS}/roles": [f"{ROLE}2"]}, "InvalidIdentityToken"),
        ({f"{AWS}/role_session_name": "other"}, "ValidationError"),
        ({f"{AWS}/source_identity": "a b"}, "InvalidIdentityToken"),
        ({f"{AWS}/tags": {"principal_tags": {"a": ["b"]}}}, DENIED),
    ],
)
def test_wrong_claims(
    server: Server, issuer: Issuer, claims: dict[str, Any], expected: str
) -> None:
    assert failure(exchange, server, issuer.token(**claims)).startswith(expected)


def test_only_the_issuers_signature_counts(server: Server, issuer: Issuer) -> None:
    content, signature = issuer.token().rsplit(".", 1)[0], issuer.token(sub="x").split(".")[2]
    secret = jwt.PyJWK({"kty": "oct", "k": "s" * 44}, "HS256")
    for token in (
        f"{content}.{signature}",
        f"{content}.",
        jwt.encode(issuer.claims(), None, "none"),
        jwt.encode(issuer.claims(), secret, "HS256", headers={"kid": "first"}),
        "not a tökén",
    ):
        message = failure(exchange, server, token)
        assert message.startswith("InvalidIdentityToken")
        assert token not in message


def test_unregistered_and_untrusted_issuers_get_no_request(server: Server, issuer: Issuer) -> None:
    issuer.requests.clear()
    for url in (f"{issuer.url}/other", f"{issuer.url}/FILE", issuer.name):
        assert "No OpenIDConnect provider" in failure(exchange, server, issuer.token(iss=url))
    untrusted = issuer.token(iss=f"{issuer.url}/untrusted")
    assert failure(exchange, server, untrusted).startswith("IDPCommunicationError")
    assert issuer.requests == []


def test_a_key_file_and_the_claims_that_shape_a_session(server: Server, issuer: Issuer) -> None:
    name = f"{issuer.name}/file"
    trusted = trust(
        f"{IAM}:oidc-provider/{name}",
        ACTION,
        "sts:TagSession",
        StringLike={f"{name}:sub": "*:shop:*"},
    )
    rights = allow("iam:ListRoles", StringEquals={"aws:PrincipalTag/team": "blue"})
    role = new_role(server, "tagged", trusted, rights)
    issuer.requests.clear()
    assert failure(exchange, server, issuer.token(iss=f"https://{name}")) == DENIED
    claims = {f"{AWS}/tags": {"principal_tags": {"team": ["blue"]}}, f"{AWS}/session_duration": 900}
    answer = exchange(server, issuer.token(iss=f"https://{name}", **claims), role)
    assert answer["Credentials"]["Expiration"].timestamp() <= time.time() + 900
    assert server.client("iam", key_of(answer)).list_roles()["Roles"]
    assert issuer.requests == []


def test_bad_answers_fail_the_fetch(issuer: Issuer, monkeypatch: pytest.MonkeyPatch) -> None:
    source, good = (
        KeySource(ca=issuer.ca_file, token=issuer.token_file),
        issuer.documents[DISCOVERY],
    )
    with pytest.raises(FetchFailed, match="status 401"):
        asyncio.run(fetch_keys(issuer.url, KeySource(ca=issuer.ca_file), PooledHttpClient()))
    for change, reason in (
        ({"issuer": f"{issuer.url}/other"}, "is that of"),
        ({"jwks_uri": f"http://{issuer.name}{KEYS}"}, "not an https"),
        ({"jwks_uri": f"{issuer.url}/null"}, "Expected `object`"),
        ({"padding": "x" * DOCUMENT_BYTES_MAX}, "too large"),
    ):
        monkeypatch.setitem(issuer.documents, DISCOVERY, good | change)
        with pytest.raises(FetchFailed, match=reason):
            asyncio.run(fetch_keys(issuer.url, source, PooledHttpClient()))
    monkeypatch.setattr(discovery, "FETCH_TIMEOUT_S", 0.05)
    with (
        socket.create_server(("127.0.0.1", 0)) as silent,
        pytest.raises(FetchFailed, match="Timeout"),
    ):
        asyncio.run(
            fetch_keys(f"https://127.0.0.1:{silent.getsockname()[1]}", source, PooledHttpClient())
        )


def test_the_cache_shares_fetches_drops_withdrawn_keys_and_outlasts_an_outage() -> None:
    now, answers = [0.0], [[{"kid": "a"}], [{"kid": "b"}]]

    async def fetch(*_: object) -> Any:
        if not answers:
            raise FetchFailed("down")
        return answers.pop(0)

    async def scenario() -> None:
        find = IssuerKeys({}, lambda: now[0], fetch).find
        calls = [find("issuer", "a") for _ in range(WAITING_MAX + 1)]
        *found, last = await asyncio.gather(*calls, return_exceptions=True)
        assert found == [[{"kid": "a"}]] * WAITING_MAX
        assert isinstance(last, Throttling)
        now[0] += FRESH_S
        assert await find("issuer", "a") == []
        now[0] += FRESH_S
        assert await find("issuer", "b") == [{"kid": "b"}]
        now[0] += STALE_S_MAX
        with pytest.raises(IssuerUnreachable):
            await find("issuer", "b")

    asyncio.run(scenario())


@pytest.mark.parametrize(
    "text",
    [
        "http://a,ca={}",
        "https://a",
        "https://a,token={}",
        "https://a,ca={}.absent",
        "https://a,key={}",
    ],
)
def test_a_wrong_setting_stops_the_start(text: str) -> None:
    with pytest.raises(ArgumentTypeError):
        issuers_flag(text.format(__file__))


def session_of(server: Server, issuer: Issuer, role: str, **claims: Any) -> Any:
    return server.client("iam", key_of(exchange(server, issuer.token(**claims), role)))


def test_flat_tags_count_like_nested_ones(server: Server, issuer: Issuer) -> None:
    trusted = trust(f"{IAM}:oidc-provider/{issuer.name}", ACTION, "sts:TagSession")
    deny = allow("iam:ListRoles", StringEquals={"aws:PrincipalTag/team": "red"})
    role = new_role(server, "flat", trusted, allow("iam:ListRoles"), deny | {"Effect": "Deny"})
    team, transitive = f"{AWS}/tags/principal_tags/team", f"{AWS}/tags/transitive_tag_keys"
    red = session_of(server, issuer, role, **{team: "red"})
    assert "explicit deny" in failure(red.list_roles)
    assert session_of(server, issuer, role, **{team: "blue"}).list_roles()["Roles"]
    assert failure(exchange, server, issuer.token(**{team: "blue"})) == DENIED, "no sts:TagSession"

    chained = trust(role, "sts:AssumeRole", "sts:TagSession")
    second = new_role(server, "second", chained, allow("iam:ListRoles"), deny | {"Effect": "Deny"})
    first = key_of(exchange(server, issuer.token(**{team: "red", transitive: ["team"]}), role))
    assert "explicit deny" in failure(
        server.client("iam", assume(server, first, second)).list_roles
    )

    for claims, code in (
        ({team: ["red", "blue"]}, "InvalidIdentityToken"),
        ({team: 7}, "InvalidIdentityToken"),
        ({f"{AWS}/tags/principal_tags/": "red"}, "InvalidIdentityToken"),
        ({team: "red", transitive: {"team": 1}}, "InvalidIdentityToken"),
        (
            {team: "red", f"{AWS}/tags": {"principal_tags": {"team": ["blue"]}}},
            "InvalidParameterValue",
        ),
    ):
        assert failure(exchange, server, issuer.token(**claims), role).startswith(code)


@pytest.mark.parametrize(
    ("claims", "operator", "key", "value"),
    [
        ({"email": "eve@example.com"}, "StringEquals", "email", "eve@example.com"),
        ({"email": "eve@example.com", "EMAIL": "x"}, "StringLike", "Email", "eve@*"),
        ({"repository": "shop/fork"}, "StringEquals", "repository", "shop/fork"),
        ({"ref_protected": False}, "Bool", "ref_protected", "false"),
        ({"groups": ["staff", "guests"]}, "ForAnyValue:StringEquals", "groups", "guests"),
        (
            {"oidc.circleci.com/project-id": "p"},
            "StringEquals",
            "oidc.circleci.com/project-id",
            "p",
        ),
        ({"google": {"organization_number": 7}}, "NumericEquals", "google/organization_number", 7),
        ({"google:organization_number": 7}, "NumericEquals", "google/organization_number", 7),
    ],
)
def test_a_trust_policy_sees_every_claim(
    server: Server, issuer: Issuer, claims: dict[str, Any], operator: str, key: str, value: Any
) -> None:
    provider, iam = f"{IAM}:oidc-provider/{issuer.name}", server.client("iam")
    matching = trust(provider, ACTION, **{operator: {f"{issuer.name}:{key}": value}})
    role = new_role(server, name := f"claims-{uuid4()}", matching)
    assert failure(exchange, server, issuer.token(), role) == DENIED
    assert exchange(server, issuer.token(**claims), role)["Credentials"]
    denying = document(trust(provider, ACTION), matching | {"Effect": "Deny"})
    iam.update_assume_role_policy(RoleName=name, PolicyDocument=denying)
    assert failure(exchange, server, issuer.token(**claims), role) == DENIED
    assert exchange(server, issuer.token(), role)["Credentials"]


def test_further_claims_replace_no_key_and_stay_out_of_the_session(
    server: Server, issuer: Issuer
) -> None:
    assert failure(exchange, server, issuer.token(sub="other", SUB=SUBJECT)) == DENIED
    plain, large = (exchange(server, issuer.token(note=text)) for text in ("", token_hex(4000)))
    assert large["PackedPolicySize"] <= plain["PackedPolicySize"] + 1
    token = WebToken(issuer.token(sourceip="192.0.2.1"))
    assert token.claim_keys("example.com")["example.com:sourceip"] == "192.0.2.1"
    assert token.claim_keys("aws") == {}


def test_a_token_counts_for_five_minutes_after_its_end(server: Server, issuer: Issuer) -> None:
    now = int(time.time())
    assert exchange(server, issuer.token(iat=now - 900, exp=now - 240))["Credentials"]
    late = issuer.token(iat=now - 900, exp=now - 301)
    assert failure(exchange, server, late).startswith("ExpiredTokenException")
