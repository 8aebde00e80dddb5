"""The key services outside the cluster: AWS's KMS protocol, and the transit engine of Vault and OpenBao.

Credentials are read from their files for each call, so that others can renew them.
"""

import re
import ssl
from base64 import b64decode, b64encode
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

import msgspec

from datamodel.signatures.signing import AccessKey
from runtime.access.secret_cipher import KEY_SIZE
from runtime.bulkheads.threads import MOUNTED_FILES
from runtime.encryption.key_service import DENIED, Context, KeyRefused, KeyServiceAway
from runtime.http.aws_client import AwsCall, AwsClient, json_call
from runtime.http.client import BadAnswer, HttpClient, HttpRequest, HttpResponse
from runtime.objects.credentials import decode_text, plain_value
from runtime.objects.s3_service import key_of_profile
from runtime.objects.store import StoreRefused
from runtime.trust import https_context

TIMEOUT_S: Final = 3.0
"""Timeout of one call to a key service. It is short, because CreateTable and UpdateTable wait for several calls.
A timeout only counts as an outage, and locks no table."""
ANSWER_BYTES_MAX: Final = 64 << 10
"""Maximum size of an answer. A real one has a wrapped key of a few kilobytes at most."""
MESSAGE_LENGTH_MAX: Final = 500
"""Characters of a service's error message that are kept. The text goes into catalog rows, logs and
clients' errors."""

VAULT_KEY: Final = re.compile(r"(?:arn:aws:kms:[^:]*:[^:]*:key/)?vault/(\w[\w.-]*)", re.ASCII)
"""How a request names a key of the transit engine."""

_KMS_REFUSALS: Final = frozenset(
    {
        DENIED,
        "DisabledException",
        "IncorrectKeyException",
        "InvalidArnException",
        "InvalidCiphertextException",
        "InvalidKeyUsageException",
        "KMSInvalidStateException",
        "NotFoundException",
    }
)
_KEY_STORE_AWAY: Final = re.compile(
    "cannot communicate|did not respond|retry the request|transient|very high request rate"
    "|cannot interpret the response|could not authenticate|TLS ",
    re.IGNORECASE,
)
"""KMS reports every failure of a custom key store as `KMSInvalidStateException`, and only the message tells an
outage from a withdrawn key. These words are from "Troubleshooting external key stores" in KMS's guide."""

_POLICY_DENIES: Final = re.compile(r"\d+ errors? occurred:(?!.*invalid token)")
"""Vault answers 403 both to a token that is not valid and to one whose policy denies a path. Only the check of
policies gives a list of errors, except that Vault 1.17 and later also list "invalid token"."""


class JsonClient:
    """Sends JSON to key services, and returns the status and the decoded body of each answer."""

    def __init__(
        self, http: HttpClient, ca_file: Path | None, wall_clock: Callable[[], float]
    ) -> None:
        self._http, self._aws = http, AwsClient(http, wall_clock)
        self._ca_file = ca_file
        self._tls: ssl.SSLContext | None = None

    async def send(
        self, url: str, headers: Mapping[str, str], body: bytes = b""
    ) -> tuple[int, Any]:
        """Send a POST, or without a body a GET."""
        request = replace(
            await self._request_to(url),
            method="POST" if body else "GET",
            headers=headers,
            body=body,
        )
        return _decoded(await self._http.send(request))

    async def send_signed(
        self, url: str, call: AwsCall, region: str, key: AccessKey
    ) -> tuple[int, Any]:
        """Send a call of AWS's protocol."""
        return _decoded(await self._aws.send(call, await self._request_to(url), region, key))

    async def _request_to(self, url: str) -> HttpRequest:
        if self._tls is None and self._ca_file is not None:
            self._tls = await MOUNTED_FILES.run(https_context, self._ca_file)
        return HttpRequest(
            method="POST",
            url=url,
            timeout_s=TIMEOUT_S,
            answer_bytes_max=ANSWER_BYTES_MAX,
            tls=self._tls,
        )


def _decoded(answer: HttpResponse) -> tuple[int, Any]:
    try:
        return answer.status, msgspec.json.decode(answer.body)
    except msgspec.DecodeError:
        raise BadAnswer(f"status {answer.status} without JSON") from None


class AwsKms:
    """A `KeyService` that calls GenerateDataKey, Decrypt and Encrypt."""

    def __init__(self, client: JsonClient, url: str, region: str, credentials: Path) -> None:
        self._client, self._url, self._region = client, url, region
        self._credentials = credentials

    async def generate(self, key: str, context: Context) -> tuple[str, bytes, bytes]:
        """See `KeyService`."""
        with _outages(self._url):
            answer = await self._call("GenerateDataKey", key, context, KeySpec="AES_256")
            return (
                str(answer["KeyId"]),
                _secret(answer["Plaintext"]),
                b64decode(answer["CiphertextBlob"]),
            )

    async def unwrap(self, arn: str, wrapped: bytes, context: Context) -> bytes:
        """See `KeyService`."""
        with _outages(self._url):
            return _secret(
                (await self._call("Decrypt", arn, context, CiphertextBlob=wrapped))["Plaintext"]
            )

    async def wrap(self, arn: str, secret: bytes, context: Context) -> bytes:
        """See `KeyService`."""
        with _outages(self._url):
            return b64decode(
                (await self._call("Encrypt", arn, context, Plaintext=secret))["CiphertextBlob"]
            )

    async def _call(self, operation: str, key: str, context: Context, **members: object) -> Any:
        call = json_call("kms", operation, {"KeyId": key, "EncryptionContext": context, **members})
        signer = await MOUNTED_FILES.run(key_of_profile, str(self._credentials), "default")
        status, answer = await self._client.send_signed(f"{self._url}/", call, self._region, signer)
        if status == 200:
            return answer
        code = _short(answer.get("__type", "")).rpartition("#")[2]
        message = _short(answer.get("message") or answer.get("Message") or "")
        if code == "KMSInvalidStateException" and _KEY_STORE_AWAY.search(message):
            raise BadAnswer(f"{code}: {message}")
        if status < 500 and code in _KMS_REFUSALS:
            raise KeyRefused(code, message)
        # Not its message: that of a wrong signature repeats the session token.
        raise BadAnswer(f"status {status} {code}")


class VaultTransit:
    """A `KeyService` on a transit engine. `arn_of` gives its keys ARNs, which clients such as Terraform demand."""

    def __init__(
        self, client: JsonClient, url: str, token_file: Path, arn_of: Callable[[str], str]
    ) -> None:
        self._client, self._url, self._token_file, self._arn_of = client, url, token_file, arn_of

    async def generate(self, key: str, context: Context) -> tuple[str, bytes, bytes]:
        """See `KeyService`."""
        with _outages(self._url):
            data = await self._call("datakey/plaintext", key, context, bits=8 * KEY_SIZE)
            return (
                self._arn_of(f"vault/{_name(key)}"),
                _secret(data["plaintext"]),
                data["ciphertext"].encode(),
            )

    async def unwrap(self, arn: str, wrapped: bytes, context: Context) -> bytes:
        """See `KeyService`."""
        with _outages(self._url):
            return _secret(
                (await self._call("decrypt", arn, context, ciphertext=wrapped.decode()))[
                    "plaintext"
                ]
            )

    async def wrap(self, arn: str, secret: bytes, context: Context) -> bytes:
        """See `KeyService`."""
        with _outages(self._url):
            return str(
                (await self._call("encrypt", arn, context, plaintext=secret))["ciphertext"]
            ).encode()

    async def _call(self, operation: str, key: str, context: Context, **members: object) -> Any:
        token = await MOUNTED_FILES.run(read_token, self._token_file)
        headers = {"x-vault-token": token, "content-type": "application/json"}
        # Only a key that was made with `derived` uses the context.
        members["context"] = b64encode(msgspec.json.encode(sorted(context.items()))).decode()
        url = f"{self._url}/{operation}/{_name(key)}"
        status, answer = await self._client.send(url, headers, msgspec.json.encode(members))
        if status == 200:
            return answer["data"]
        errors = _short(" ".join(answer.get("errors", ())))
        reason = f"vault/{_name(key)}: {errors}"
        if status == 400:
            raise KeyRefused(
                "NotFoundException" if "not found" in errors else "KMSInvalidStateException", reason
            )
        # The engine was disabled, which destroys its keys, or moved. A proxy's 404 has other words.
        if status == 404 and ("no handler for route" in errors or "unsupported path" in errors):
            raise KeyRefused("NotFoundException", reason)
        if status == 403 and "permission denied" in errors:
            if _POLICY_DENIES.match(errors) or await self._is_valid(headers):
                raise KeyRefused(DENIED, reason)
            reason = "the token is not valid: it has expired or was revoked"
        raise BadAnswer(f"status {status}: {reason}")

    async def _is_valid(self, headers: Mapping[str, str]) -> bool:
        """Return whether the token can look itself up, in case a server words its denials in another way.

        False proves nothing: the call needs a permission, and it goes to the root namespace.
        """
        url = f"{self._url.partition('/v1/')[0]}/v1/auth/token/lookup-self"
        return (await self._client.send(url, headers))[0] == 200


def read_token(file: Path) -> str:
    """Return the token in the file of `--vault-token-file`. Raises `StoreRefused`."""
    try:
        lines = [line.strip() for line in decode_text(file.read_bytes()).split("\n")]
        tokens = [plain_value(line) for line in lines if line and not line.startswith("#")]
    except OSError as error:
        raise StoreRefused(f"{file}: {error.strerror}") from None
    except ValueError as error:
        raise StoreRefused(f"{file}: {error}") from None
    if len(tokens) != 1 or not re.fullmatch(r"[!-~]+", tokens[0]):
        raise StoreRefused(f"{file}: expected one line with a token and nothing else")
    return tokens[0]


def _name(key: str) -> str:
    if (found := VAULT_KEY.fullmatch(key)) is None:
        raise KeyRefused("NotFoundException", f"Invalid keyId '{key}'")
    return found[1]


def _secret(text: str) -> bytes:
    if len(secret := b64decode(text)) != KEY_SIZE:
        raise BadAnswer("a key of another length")
    return secret


def _short(text: object) -> str:
    return " ".join(str(text).split())[:MESSAGE_LENGTH_MAX]


@contextmanager
def _outages(url: str) -> Iterator[None]:
    try:
        yield
    except (OSError, BadAnswer, StoreRefused) as error:
        raise KeyServiceAway(f"{url}: {str(error) or 'no answer'}") from None
    except (ValueError, LookupError, TypeError, AttributeError):
        raise KeyServiceAway(f"{url}: its answer is malformed") from None
