"""Which key signs for a side of a copy, and what happens when it expires. STS and single sign-on are stand-ins."""

import hashlib
import io
import json
import math
import os
import sys
import threading
from argparse import Namespace
from contextlib import closing
from datetime import UTC, datetime, timedelta
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from urllib.parse import parse_qsl

import certifi
import pytest

from cli.base.failures import CommandFailed
from cli.client.choosing import announce_writes, endpoint_of
from cli.connecting.credentials import Profiles, key_for_exports, variables_of
from cli.connecting.sdk_chain import SdkChain
from datamodel.errors import InvalidSignatureError, UnrecognizedClientError
from runtime.objects.store import StoreRefused
from tests.support.awkward_source import FRIENDLY, AwkwardSource, Clock
from tests.support.awkward_source.serving import behind_proxy, loopback_only, serving

ROLE = "arn:aws:iam::111122223333:role/mover"
CONFIG = f"""
[profile role]
role_arn = {ROLE}
source_profile = plain
region = eu-north-1
[profile signed-on]
sso_session = shop
sso_account_id = 111122223333
sso_role_name = mover
[sso-session shop]
sso_start_url = https://shop.invalid/start
sso_region = eu-west-1
"""


class _Issuer(BaseHTTPRequestHandler):
    """STS, the portal of single sign-on, and a container's agent. Its keys are ASIA1, ASIA2 and so on."""

    def do_POST(self):
        asked = dict(parse_qsl(self.rfile.read(int(self.headers["content-length"])).decode()))
        key_id, until = self._issue(asked | {"signed": self.headers.get("authorization", "")})
        action = asked["Action"]
        self._answer(
            f"<{action}Response><{action}Result><Credentials><AccessKeyId>{key_id}</AccessKeyId>"
            "<SecretAccessKey>secret</SecretAccessKey><SessionToken>token</SessionToken>"
            f"<Expiration>{until.isoformat()}</Expiration></Credentials></{action}Result></{action}Response>"
        )

    def do_GET(self):
        if self.path == "/container":
            key_id, until = self._issue({})
            key = {"AccessKeyId": key_id, "SecretAccessKey": "secret", "Token": "token"}
            self._answer(json.dumps(key | {"Expiration": until.isoformat()}))
            return
        key_id, until = self._issue({"bearer": self.headers["x-amz-sso_bearer_token"]})
        key = {"accessKeyId": key_id, "secretAccessKey": "secret", "sessionToken": "token"}
        expiration = {"expiration": int(until.timestamp() * 1000)}
        self._answer(json.dumps({"roleCredentials": key | expiration}))

    def _issue(self, asked):
        self.server.asked.append(asked)
        return f"ASIA{len(self.server.asked)}", datetime.now(UTC) + self.server.lifetime

    def _answer(self, text):
        self.send_response(200)
        self.send_header("content-length", str(len(text)))
        self.end_headers()
        self.wfile.write(text.encode())

    def log_message(self, *_):
        """`server.asked` has the requests."""


@pytest.fixture
def issuer():
    with HTTPServer(("127.0.0.1", 0), _Issuer) as server:
        server.asked, server.lifetime = [], timedelta(hours=1)
        thread = threading.Thread(target=server.serve_forever, args=(0.002,))
        thread.start()
        yield server
        server.shutdown()
        thread.join()


@pytest.fixture(autouse=True)
def home(monkeypatch, tmp_path, issuer):
    """A home with AWS's two files. botocore can reach nothing but the stand-ins."""
    for name in [name for name in os.environ if name.startswith(("AWS_", "QUORATE_"))]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    monkeypatch.setenv("no_proxy", "*")
    for service in ("STS", "SSO", "SSO_OIDC"):
        monkeypatch.setenv(f"AWS_ENDPOINT_URL_{service}", f"http://127.0.0.1:{issuer.server_port}")
    # botocore fixes this folder when it is imported.
    for provider in ("tokens.SSOTokenProvider", "credentials.SSOProvider"):
        monkeypatch.setattr(f"botocore.{provider}._SSO_TOKEN_CACHE_DIR", str(tmp_path / "sso"))
    (tmp_path / "sso").mkdir()
    (tmp_path / ".aws").mkdir()
    (tmp_path / ".aws/config").write_text(CONFIG)
    write_keys(tmp_path, plain="AKIAPLAIN")
    return tmp_path


@pytest.fixture
def aws():
    return AwkwardSource(0, FRIENDLY, Clock(speed=0))


@pytest.fixture
def without_sdk(monkeypatch):
    """Fail if the SDK is loaded, which would slow the start."""
    monkeypatch.setitem(sys.modules, "cli.connecting.sdk_chain", None)


def write_keys(home, **key_ids):
    (home / ".aws/credentials").write_text(
        "".join(
            f"[{name}]\naws_access_key_id = {key_id}\naws_secret_access_key = secret\n"
            for name, key_id in key_ids.items()
        )
    )


def sign_on(home, token, hours):
    """Do what `aws sso login` does."""
    until = (datetime.now(UTC) + timedelta(hours=hours)).isoformat()
    file = home / "sso" / f"{hashlib.sha1(b'shop').hexdigest()}.json"
    file.write_text(json.dumps({"accessToken": token, "expiresAt": until}))


def set_key(monkeypatch, prefix, key_id):
    monkeypatch.setenv(f"{prefix}ACCESS_KEY_ID", key_id)
    monkeypatch.setenv(f"{prefix}SECRET_ACCESS_KEY", "secret")


def client_of(aws, profile=None, *, side="from", is_aws=True):
    """A client of the awkward source with the key that a side would take."""
    key = Profiles(dict(os.environ)).of_side(side, profile, "eu-west-1", is_aws=is_aws)
    return aws.endpoint(key=key)


def signer(aws, client):
    client.call("ListTables", {})
    return aws.calls[-1].key_id


def opened(profile=None, region=None):
    """The side `aws`, which is not called."""
    return endpoint_of("from", "aws", region, profile, os.environ, threading.Event())


@pytest.mark.usefixtures("without_sdk")
def test_plain_keys_are_taken_in_their_order_without_the_sdk(aws, home, monkeypatch):
    assert signer(aws, client_of(aws, is_aws=False)) == "test"
    write_keys(home, default="AKIADEFAULT", usual="AKIAUSUAL", plain="AKIAPLAIN")
    assert signer(aws, client_of(aws)) == "AKIADEFAULT"
    monkeypatch.setenv("AWS_PROFILE", "usual")
    assert signer(aws, client_of(aws)) == signer(aws, client_of(aws, is_aws=False)) == "AKIAUSUAL"
    set_key(monkeypatch, "AWS_", "AKIABOTH")
    set_key(monkeypatch, "QUORATE_FROM_", "AKIAFROM")
    assert signer(aws, client_of(aws, side="to")) == "AKIABOTH"
    assert signer(aws, client_of(aws)) == "AKIAFROM"
    assert signer(aws, client_of(aws, "plain")) == "AKIAPLAIN"


@pytest.mark.usefixtures("without_sdk")
@pytest.mark.parametrize(
    ("profile", "sts"),
    [("signed-on", None), ("chained", None), ("role", ""), ("role", "https://sts.amazonaws.com")],
)
def test_a_variable_starts_no_chain_that_leads_to_aws_for_an_emulator(
    aws, home, monkeypatch, profile, sts
):
    chained = f"[profile chained]\nrole_arn = {ROLE}\nsource_profile = signed-on\n"
    (home / ".aws/config").write_text(CONFIG + chained)
    monkeypatch.setenv("AWS_PROFILE", profile)
    if sts is not None:
        monkeypatch.setenv("AWS_ENDPOINT_URL_STS", sts)
    found = Profiles(variables_of(os.environ)).of_side("to", None, "eu-west-1", is_aws=False)
    assert signer(aws, aws.endpoint(key=found)) == "test"
    assert f"the profile {profile}: it may be meant for AWS" in found.origin


def test_a_role_of_another_sts_is_assumed_by_flag_and_by_variable(aws, monkeypatch):
    assert signer(aws, client_of(aws, "role", is_aws=False)) == "ASIA1"
    monkeypatch.setenv("AWS_PROFILE", "role")
    assert signer(aws, client_of(aws, is_aws=False)) == "ASIA2"


def test_the_region_is_the_flags_the_variables_or_the_profiles(home, monkeypatch):
    with pytest.raises(CommandFailed, match="--from-region"):
        opened("plain")
    (home / ".aws/config").write_text("[profile plain]\nregion = cn-north-1\n")
    assert opened("plain").url == "https://dynamodb.cn-north-1.amazonaws.com.cn"
    monkeypatch.setenv("AWS_REGION", "eu-west-2")
    assert opened("plain").region == "eu-west-2"
    assert opened("plain", "eu-west-3").region == "eu-west-3"


def test_a_role_wins_over_the_plain_key_of_its_profile(aws, home):
    write_keys(home, plain="AKIAPLAIN", role="AKIAROLE")
    assert signer(aws, client_of(aws, "role")) == "ASIA1"


def test_a_role_is_assumed_and_renewed_before_and_after_it_expires(aws, issuer, monkeypatch):
    set_key(monkeypatch, "AWS_", "AKIATARGET")
    issuer.lifetime = timedelta(minutes=1)
    client = client_of(aws, "role")
    assert issuer.asked[0]["RoleArn"] == ROLE
    assert "Credential=AKIAPLAIN/" in issuer.asked[0]["signed"]
    issuer.lifetime = timedelta(hours=1)
    assert [signer(aws, client) for _ in range(3)] == ["ASIA2"] * 3
    aws.expired_keys.add("ASIA2")
    assert signer(aws, client.with_retries(60)) == "ASIA3"
    assert signer(aws, client) == "ASIA3"


def test_a_sign_on_that_ends_is_waited_for_until_the_user_signs_on_again(aws, home, issuer):
    sign_on(home, "first", hours=8)
    reasons = []

    def on_wait(reason, paused_s):
        reasons.append(reason)
        if paused_s > 8:
            sign_on(home, "second", hours=8)

    client = client_of(aws, "signed-on").with_retries(math.inf, on_wait)
    assert signer(aws, client) == "ASIA1"
    sign_on(home, "first", hours=-1)
    aws.expired_keys.add("ASIA1")
    assert signer(aws, client) == "ASIA2"
    assert issuer.asked == [{"bearer": "first"}, {"bearer": "second"}]
    assert "the profile signed-on" in reasons[-1]
    assert "expired" in reasons[-1]
    assert "aws sso login" in reasons[-1]


def test_a_pod_signs_with_its_web_identity_and_a_profile_with_its_process(
    aws, home, issuer, monkeypatch
):
    (home / "token").write_text("of-the-pod")
    monkeypatch.setenv("AWS_WEB_IDENTITY_TOKEN_FILE", str(home / "token"))
    monkeypatch.setenv("AWS_ROLE_ARN", ROLE)
    assert signer(aws, client_of(aws)) == "ASIA1"
    assert issuer.asked[0]["WebIdentityToken"] == "of-the-pod"
    key = {"Version": 1, "AccessKeyId": "AKIAPROCESS", "SecretAccessKey": "secret"}
    (home / "key.py").write_text(f"print({json.dumps(key)!r})")
    command = f"{sys.executable} -S {home / 'key.py'}"
    (home / ".aws/config").write_text(f"[profile made]\ncredential_process = {command}\n")
    assert signer(aws, client_of(aws, "made")) == "AKIAPROCESS"


def test_a_key_in_the_file_is_waited_for_when_it_expires_and_not_when_it_is_revoked(aws, home):
    def on_wait(_reason, paused_s):
        if paused_s > 3600:
            write_keys(home, plain="AKIANEW")
        elif 60 < paused_s < 70:
            (home / ".aws/credentials").write_text("[plain]\naws_acc")  # half written

    client = client_of(aws, "plain")
    assert signer(aws, client) == "AKIAPLAIN"
    aws.expired_keys.add("AKIAPLAIN")
    with pytest.raises(CommandFailed, match=r"is expired\. Renew the profile plain"):
        signer(aws, client)
    assert signer(aws, client.with_retries(math.inf, on_wait)) == "AKIANEW"
    aws.clock.advance(60)
    write_keys(home, plain="AKIAROTATED")
    refusal = aws.refuse("ListTables", UnrecognizedClientError("The token is invalid"), times=1)
    assert signer(aws, client) == "AKIAROTATED"
    refusal.times = math.inf
    with pytest.raises(CommandFailed, match="UnrecognizedClientException"):
        signer(aws, client.with_retries(math.inf))


def test_a_key_that_cannot_be_renewed_or_never_worked_fails_at_once(aws, monkeypatch):
    set_key(monkeypatch, "QUORATE_FROM_", "ASIAFROM")
    client = client_of(aws).with_retries(math.inf)
    assert signer(aws, client) == "ASIAFROM"
    aws.expired_keys |= {"ASIAFROM", "AKIAPLAIN"}
    with pytest.raises(CommandFailed, match="Renew QUORATE_FROM_ACCESS_KEY_ID and run the command"):
        signer(aws, client)
    with pytest.raises(CommandFailed, match="Renew the profile plain and run the command"):
        signer(aws, client_of(aws, "plain").with_retries(math.inf))
    assert aws.clock.monotonic_s() == 0


@pytest.mark.parametrize(
    ("profile", "config", "cause"),
    [
        (None, "", "no key for AWS: give --from-profile.*finds no credentials"),
        ("typo", CONFIG, "nor can that profile be read"),
        ("signed-on", CONFIG, "the profile signed-on: .*SSO Token.*aws sso login"),
        ("x", f"[profile x]\nrole_arn = {ROLE}\nsource_profile = y\n", 'source_profile "y"'),
        ("x", "[profile x]\ncredential_process = /no/such/program\n", "No such file"),
        ("x", "[profile x]\naws_access_key_id = a ü\naws_secret_access_key = hush\n", "a blank"),
    ],
)
def test_a_profile_that_gives_no_key_is_refused_by_its_cause(home, profile, config, cause):
    (home / ".aws/config").write_text(config, encoding="utf-8")
    with pytest.raises(CommandFailed, match=cause) as caught:
        opened(profile, "eu-west-1")
    assert "hush" not in str(caught.value)


def test_the_address_of_the_applications_quorate_gets_no_token_of_aws(home, monkeypatch):
    for service in ("STS", "SSO", "SSO_OIDC"):
        monkeypatch.delenv(f"AWS_ENDPOINT_URL_{service}")
    monkeypatch.setenv("AWS_ENDPOINT_URL", "http://127.0.0.1:1")
    files = (str(home / ".aws/credentials"), str(home / ".aws/config"))
    urls = [
        SdkChain("plain", files, "eu-west-1", os.environ, is_aws=is_aws)
        .session()
        .create_client("sts")  # which is not called
        .meta.endpoint_url
        for is_aws in (True, False)
    ]
    assert urls == ["https://sts.eu-west-1.amazonaws.com", "http://127.0.0.1:1"]


def test_a_bucket_of_exports_takes_the_sdks_key_only_where_a_store_finds_none(issuer):
    def key_of(**variables):
        return key_for_exports(dict(os.environ) | variables, lambda: 0.0)

    assert key_of(QUORATE_S3_PROFILE="plain") is None
    assert key_of(QUORATE_S3_PROFILE="role", QUORATE_S3_ACCESS_KEY_ID="AKIAOWN") is None
    assert key_of(AWS_ACCESS_KEY_ID="AKIABOTH") is None
    assert not issuer.asked
    issuer.lifetime = timedelta(minutes=1)
    key = key_of(QUORATE_S3_PROFILE="role", AWS_ACCESS_KEY_ID="AKIABOTH")
    assert (key.read().key_id, key.renewal_count) == (f"ASIA{len(issuer.asked)}", 1)


def test_the_role_of_a_container_signs_only_for_aws(aws, home, issuer, monkeypatch):
    agent = f"http://127.0.0.1:{issuer.server_port}/container"
    monkeypatch.setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", agent)
    (home / ".aws/config").write_text("[default]\nregion = eu-west-1\n")
    assert signer(aws, client_of(aws, is_aws=False)) == "test"
    with pytest.raises(StoreRefused, match="finds no credentials"):
        client_of(aws, "default", is_aws=False)
    assert not issuer.asked
    assert signer(aws, client_of(aws)) == "ASIA1"


def test_the_sdk_trusts_the_usual_authorities_beside_the_other_sides(home):
    (home / "ours.pem").write_text("the authority of a cluster")
    given = {"AWS_CA_BUNDLE": str(home / "ours.pem")}
    chain = SdkChain("plain", ("", ""), "eu-west-1", given, is_aws=True)
    file = Path(chain.session().get_config_variable("ca_bundle"))
    assert file.read_bytes().startswith(b"the authority of a cluster\n")
    assert file.read_bytes().count(b"BEGIN CERTIFICATE") > 50
    del chain
    assert not file.exists()


def test_the_variable_of_the_default_profile_counts_and_is_named(home, monkeypatch):
    write_keys(home, default="AKIADEFAULT", staging="AKIASTAGING", plain="AKIAPLAIN")
    (home / ".aws/config").write_text(
        "[default]\nregion = us-east-2\n[profile staging]\nregion = eu-west-2\n"
    )
    monkeypatch.setenv("AWS_DEFAULT_PROFILE", "staging")
    announce_writes(opened(), Namespace(variables=["QUORATE_YES"]), err := io.StringIO())
    assert err.getvalue() == (
        "quorate: writing to https://dynamodb.eu-west-2.amazonaws.com (eu-west-2) as ...GING (the profile staging);"
        " variables: AWS_DEFAULT_PROFILE, QUORATE_YES\n"
    )
    monkeypatch.setenv("AWS_PROFILE", "plain")
    assert opened(region="eu-west-1").key().key_id == "AKIAPLAIN"


USUAL = "dynamodb.us-east-2.amazonaws.com"
FIPS = "dynamodb-fips.us-east-2.amazonaws.com"
LINK = "vpce-1a2b.streams.dynamodb.us-east-2.vpce.amazonaws.com"


@pytest.mark.parametrize(
    ("variables", "config", "hosts"),
    [
        ({"AWS_USE_FIPS_ENDPOINT": "true"}, "", (FIPS, f"streams.{FIPS}")),
        ({}, "use_fips_endpoint = true", (FIPS, f"streams.{FIPS}")),
        (
            {"AWS_USE_DUALSTACK_ENDPOINT": "true"},
            "",
            ("dynamodb.us-east-2.api.aws", "streams-dynamodb.us-east-2.api.aws"),
        ),
        ({"AWS_ENDPOINT_URL_DYNAMODB_STREAMS": f"https://{LINK}"}, "", (USUAL, LINK)),
        (
            {},
            f"services = s\n[services s]\ndynamodb_streams =\n  endpoint_url = https://{LINK}",
            (USUAL, LINK),
        ),
        ({"AWS_ENDPOINT_URL": "https://quorate.invalid"}, "", (USUAL, f"streams.{USUAL}")),
        ({"AWS_ENDPOINT_URL": f"https://{FIPS}"}, "", (FIPS, f"streams.{FIPS}")),
    ],
)
def test_the_sdk_chooses_the_hosts_of_aws(home, monkeypatch, variables, config, hosts):
    (home / ".aws/config").write_text(f"[profile plain]\n{config}\n")
    for name, text in variables.items():
        monkeypatch.setenv(name, text)
    endpoint = opened("plain", "us-east-2")
    assert [endpoint.url, endpoint.streams().url] == [f"https://{host}" for host in hosts]


KMS_LINK = "vpce-1a2b.kms.us-east-2.vpce.amazonaws.com"


@pytest.mark.parametrize(
    ("variables", "config", "host"),
    [
        ({}, "", "kms.us-east-2.amazonaws.com"),
        ({"AWS_USE_FIPS_ENDPOINT": "true"}, "", "kms-fips.us-east-2.amazonaws.com"),
        ({}, "use_dualstack_endpoint = true", "kms.us-east-2.api.aws"),
        ({"AWS_ENDPOINT_URL_KMS": f"https://{KMS_LINK}"}, "", KMS_LINK),
        ({}, f"services = s\n[services s]\nkms =\n  endpoint_url = https://{KMS_LINK}", KMS_LINK),
        ({"AWS_ENDPOINT_URL": "https://quorate.invalid"}, "", "kms.us-east-2.amazonaws.com"),
        ({"AWS_ENDPOINT_URL": f"https://{FIPS}"}, "", "kms.us-east-2.amazonaws.com"),
    ],
)
def test_the_sdk_chooses_the_host_of_kms_too(home, monkeypatch, variables, config, host):
    (home / ".aws/config").write_text(f"[profile plain]\n{config}\n")
    for name, text in variables.items():
        monkeypatch.setenv(name, text)
    assert opened("plain", "us-east-2").service("kms", "TrentService").url == f"https://{host}"


def test_the_sdk_chooses_the_host_of_auto_scaling_too(home, monkeypatch):
    url = "https://vpce-1a2b.application-autoscaling.us-east-2.vpce.amazonaws.com"
    monkeypatch.setenv("AWS_ENDPOINT_URL_APPLICATION_AUTO_SCALING", url)
    assert opened("plain", "us-east-2").service("application-autoscaling", "Any").url == url


def test_the_authority_of_requests_counts_unless_aws_has_its_own(aws, home, monkeypatch):
    monkeypatch.setattr("socket.getaddrinfo", loopback_only)
    with behind_proxy(aws, home / "certs", [USUAL]) as (variables, _):
        monkeypatch.setenv("https_proxy", variables["https_proxy"])
        monkeypatch.setenv("no_proxy", "")
        monkeypatch.setenv("REQUESTS_CA_BUNDLE", variables["AWS_CA_BUNDLE"])
        assert signer(aws, opened("plain", "us-east-2")) == "AKIAPLAIN"
        for name, path in (("AWS_CA_BUNDLE", certifi.where()), ("REQUESTS_CA_BUNDLE", home)):
            with monkeypatch.context() as changed:
                changed.setenv(name, str(path))
                with pytest.raises(CommandFailed, match="see AWS_CA_BUNDLE"):
                    signer(aws, opened("plain", "us-east-2"))


def test_only_aws_is_reached_through_the_proxy_and_with_the_profiles_authority(
    aws, home, monkeypatch
):
    monkeypatch.setattr("socket.getaddrinfo", loopback_only)
    arn = aws.create_table("orders").described()["LatestStreamArn"]
    with (
        behind_proxy(aws, home / "certs", [USUAL, LINK]) as (variables, tunnels),
        serving(aws) as url,
    ):
        monkeypatch.setenv("https_proxy", variables["https_proxy"].replace("//", "//me:p%40ss@"))
        monkeypatch.setenv("no_proxy", "")
        monkeypatch.setenv("AWS_ENDPOINT_URL_DYNAMODB_STREAMS", f"https://{LINK}")
        with pytest.raises(CommandFailed, match="see AWS_CA_BUNDLE"):
            signer(aws, opened("plain", "us-east-2"))
        (home / ".aws/config").write_text(
            f"[profile plain]\nca_bundle = {variables['AWS_CA_BUNDLE']}\n"
        )
        for place in ("aws", url):
            with closing(
                endpoint_of("", place, "us-east-2", "plain", os.environ, threading.Event())
            ) as endpoint:
                assert [signer(aws, endpoint) for _ in range(3)] == ["AKIAPLAIN"] * 3
                endpoint.streams().call("DescribeStream", {"StreamArn": arn})
        assert tunnels == [(f"{host}:443", "Basic bWU6cEBzcw==") for host in (USUAL, USUAL, LINK)]


@pytest.mark.parametrize(
    ("flag", "variables", "expected"),
    [
        ("old", {}, ("AKIAOLD", "eu-west-3", "old")),
        ("old", {"AWS_PROFILE": "new"}, ("AKIAOLD", "eu-west-3", "old")),
        (
            "old",
            {"AWS_REGION": "eu-north-1", "AWS_CA_BUNDLE": "new"},
            ("AKIAOLD", "eu-west-3", "old"),
        ),
        (
            "plain",
            {"AWS_REGION": "eu-north-1", "AWS_CA_BUNDLE": "new"},
            ("AKIAPLAIN", "eu-north-1", "new"),
        ),
        ("plain", {"AWS_PROFILE": "new"}, ("AKIAPLAIN", "us-east-1", "")),
        (None, {"AWS_PROFILE": "old"}, ("AKIAOLD", "eu-west-3", "old")),
        (None, {}, ("AKIADEFAULT", "ap-south-1", "default")),
        (
            None,
            {"AWS_REGION": "eu-north-1", "AWS_CA_BUNDLE": "new"},
            ("AKIADEFAULT", "eu-north-1", "new"),
        ),
        # A profile that gives no key may be meant for the other side.
        (None, {"AWS_PROFILE": "keyless"}, ("test", "us-east-1", "")),
        (
            None,
            {"QUORATE_FROM_ACCESS_KEY_ID": "AKIAFROM", "QUORATE_FROM_SECRET_ACCESS_KEY": "secret"},
            ("AKIAFROM", "us-east-1", ""),
        ),
    ],
)
@pytest.mark.usefixtures("without_sdk")
def test_a_url_gets_key_region_and_authority_from_one_profile(aws, home, flag, variables, expected):
    write_keys(home, default="AKIADEFAULT", old="AKIAOLD", new="AKIANEW", plain="AKIAPLAIN")
    regions = {
        "default": "ap-south-1",
        "old": "eu-west-3",
        "new": "us-west-1",
        "keyless": "us-west-2",
    }
    (home / ".aws/config").write_text(
        "".join(
            f"[profile {name}]\nregion = {region}\nca_bundle = {name}\n"
            for name, region in regions.items()
        )
    )
    given = {"HOME": str(home), **variables}
    with (
        serving(aws) as url,
        closing(endpoint_of("from", url, None, flag, given, threading.Event())) as endpoint,
    ):
        assert (signer(aws, endpoint), endpoint.region, endpoint.ca_bundle) == expected


def test_a_signature_for_another_region_is_not_blamed_on_the_key(aws):
    aws.refuse(
        "ListTables", InvalidSignatureError("Credential should be scoped to a valid region.")
    )
    with pytest.raises(
        CommandFailed, match=r"region\. \(signed for us-east-1: name the server's region"
    ):
        signer(aws, aws.endpoint())
