"""Which answers of outside key services stop a table, and which are outages that it survives."""

import json
from contextlib import asynccontextmanager, closing

import pytest

from runtime.encryption.key_service import KeyRefused, KeyServiceAway
from runtime.encryption.outside import AwsKms, JsonClient, VaultTransit
from runtime.http.client import HttpResponse
from runtime.http.pool import PooledHttpClient
from runtime.process.key_files import KeyPair
from tests.local.database import on_loop
from tests.simulation.clusters.fake_http import FakeHttpClient, FakeServer, Step
from tests.support.servers.key_servers import Vault
from tests.support.servers.s3_servers import running

KEY = "vault/orders"


def answering(*answers):
    """Return a client whose server gives these statuses and bodies, one after the other."""
    server = FakeServer()
    server.script.extend(
        Step(HttpResponse(status, json.dumps(body).encode())) for status, body in answers
    )
    return JsonClient(FakeHttpClient({("keys.test", 80): server}), None, float)


@asynccontextmanager
async def transit_of(vault):
    with closing(PooledHttpClient()) as http:
        url = f"{vault.endpoint}/v1/transit"
        yield VaultTransit(JsonClient(http, None, float), url, vault.folder / "token", str)


@pytest.mark.needs("vault")
@on_loop
async def test_vault_withdraws_a_key_from_a_token_with_only_the_documented_permissions(tmp_path):
    with running(Vault(tmp_path)) as vault:
        vault.new_key()
        async with transit_of(vault) as transit:
            _, secret, wrapped = await transit.generate(KEY, {})
            vault.allow("other")
            with pytest.raises(KeyRefused, match="access denied"):
                await transit.unwrap(KEY, wrapped, {})
            vault.allow("*")
            vault.call("auth/token/revoke", token=vault.token)
            with pytest.raises(KeyServiceAway, match="expired or was revoked"):
                await transit.unwrap(KEY, wrapped, {})
            vault.renew_token()
            assert await transit.unwrap(KEY, wrapped, {}) == secret
            vault.call("sys/mounts/transit", "DELETE")
            with pytest.raises(KeyRefused, match="no handler for route"):
                await transit.unwrap(KEY, wrapped, {})
            vault.call("sys/seal")
            with pytest.raises(KeyServiceAway, match="Vault is sealed"):
                await transit.unwrap(KEY, wrapped, {})


BARE = 403, {"errors": ["permission denied"]}
LISTED = 403, {"errors": ["1 error occurred:\n\t* permission denied\n\n"]}


@pytest.mark.parametrize(
    ("answers", "error", "text"),
    [
        # OpenBao, as in `CheckToken` of its source. Outside its namespace a token cannot look itself up.
        ((LISTED, BARE), KeyRefused, "access denied"),
        ((BARE, BARE), KeyServiceAway, "the token is not valid"),
        ((BARE, (200, {})), KeyRefused, "access denied"),
        # A gateway in front of the server.
        (((404, {"message": "no Route matched"}),), KeyServiceAway, "status 404"),
        (((403, {"message": "Forbidden"}),), KeyServiceAway, "status 403"),
    ],
)
@on_loop
async def test_the_answers_of_a_transit_engine_in_a_namespace(tmp_path, answers, error, text):
    (token := tmp_path / "token").write_text("s.token")
    transit = VaultTransit(answering(*answers), "http://keys.test/v1/admin/transit", token, str)
    with pytest.raises(error, match=text):
        await transit.unwrap(KEY, b"wrapped", {})


@pytest.mark.parametrize(
    ("message", "error"),
    [
        # The messages are those of KMS's guide.
        ("AWS KMS cannot communicate with the external key store proxy.", KeyServiceAway),
        (
            "The external key store proxy did not respond to the request in the time allotted.",
            KeyServiceAway,
        ),
        (
            "The external key store proxy rejected the request due to a very high request rate.",
            KeyServiceAway,
        ),
        (
            "The external key store proxy rejected the request because it could not authenticate AWS KMS.",
            KeyServiceAway,
        ),
        (
            "The external key store proxy rejected the request because the specified ciphertext",
            KeyRefused,
        ),
        ("arn:aws:kms:us-east-1:000000000000:key/1 is pending deletion.", KeyRefused),
    ],
)
@on_loop
async def test_an_invalid_state_in_kms_is_judged_by_its_message(tmp_path, message, error):
    (credentials := tmp_path / "credentials").write_text(KeyPair("id", "secret").as_file())
    client = answering((400, {"__type": "KMSInvalidStateException", "message": message}))
    with pytest.raises(error, match=message):
        await AwsKms(client, "http://keys.test", "us-east-1", credentials).unwrap("1", b"", {})
