"""How a command reaches an admin: its address, the key that signs, and the certificate.

Keys come only from flags, variables and files. No metadata service or credential process is ever asked.
"""

import argparse
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any, Final

from cli.local.cluster_file import ClusterFileError, ProcessEntry
from runtime.process.key_files import BadKey, KeyPair, read_access_key
from runtime.settings import access as access_settings

_ANY_REGION: Final = "*"


@dataclass(frozen=True, slots=True)
class AdminTarget:
    """The address of an admin process, and the credentials to present to it. As text it is the address.

    Attributes:
        address: `host:port` of its gRPC server.
        key: Signs the calls, if there is one.
        key_source: Where the key was found, for messages.
        certificates: The folder of `--cluster-tls`, if the admin wants mutual TLS.
    """

    address: str
    key: KeyPair | None = None
    key_source: str = ""
    certificates: Path | None = None

    def __str__(self) -> str:
        return self.address


class NotAdmitted(Exception):
    """The admin has refused the command's key or certificate."""


@contextmanager
def admin_stub(admin: AdminTarget, options: tuple[tuple[str, Any], ...] = ()) -> Iterator[Any]:
    """Yield a stub of the admin service. `options` are gRPC's channel options.

    Raises:
        NotAdmitted: A call in the block was refused for who makes it.
        ClusterFileError: The certificates cannot be used.
        grpc.RpcError: A call failed for another reason.
    """
    import grpc  # `quorate up` and `quorate down` start faster without these

    from proto.admin_pb2_grpc import AdminServiceStub

    with _open_channel(admin, options) as channel:
        if (key := admin.key) is not None:
            channel = _SignedChannel(channel, key)
        try:
            yield AdminServiceStub(channel)  # type: ignore[no-untyped-call]
        except grpc.RpcError as error:
            if error.code() is grpc.StatusCode.PERMISSION_DENIED:
                raise NotAdmitted(error.details()) from None
            if error.code() is grpc.StatusCode.UNAUTHENTICATED:
                hint = f"signed with the key from {admin.key_source}"
                if key is None:
                    hint = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or pass --credentials FILE"
                raise NotAdmitted(f"{error.details()} ({hint})") from None
            raise


class _SignedChannel:
    """A channel whose stubs sign their calls. An interceptor would not see the bytes that are sent."""

    def __init__(self, channel: Any, key: KeyPair) -> None:
        self._key = key
        self.unary_unary = partial(self._method, channel.unary_unary)
        self.unary_stream = partial(self._method, channel.unary_stream)

    def _method(
        self, make: Any, path: str, request_serializer: Callable[[Any], bytes], **options: Any
    ) -> Callable[..., Any]:
        from datamodel.signatures.signing import sign_post

        send = make(path, **options)

        def call(request: Any, **call_options: Any) -> Any:
            message = request_serializer(request)
            now_s = time.time()  # noqa: TID251
            signed = sign_post(
                path, {}, message, self._key, region=_ANY_REGION, service="dynamodb", now_s=now_s
            )
            return send(message, metadata=tuple(signed.items()), **call_options)

        return call


def _open_channel(admin: AdminTarget, options: tuple[tuple[str, Any], ...]) -> Any:
    if admin.certificates is None:
        from runtime.process.channels import open_blocking_channel

        return open_blocking_channel(admin.address, options)
    from runtime.process.tls.cluster import open_operator_channel

    try:
        return open_operator_channel(admin.certificates, admin.address, options)
    except OSError as error:
        raise ClusterFileError(str(error)) from None


def flag_value(process: ProcessEntry | None, flag: str) -> str | None:
    """Return the value that a process of a local cluster was given for a flag."""
    words = [] if process is None else process.flags()
    return words[words.index(flag) + 1] if flag in words[:-1] else None


def find_key(
    flags: argparse.Namespace, environment: Mapping[str, str], admin: ProcessEntry | None
) -> tuple[KeyPair | None, str]:
    """Return the key to sign with, if there is one, and where it was found.

    `--credentials` takes precedence, then AWS's variables, then the root key of the local cluster's `admin` or of
    this environment, then AWS's credentials file if a variable names the file or a profile.

    Raises:
        BadKey: The file of `--credentials` cannot be used. Other sources are skipped, since an open cluster needs
            none.
    """
    if flags.credentials is not None:
        key = read_access_key(flags.credentials)
        if not _is_sendable(key):
            raise BadKey(f"{flags.credentials}: the key has characters that no key has")
        return key, str(flags.credentials)
    return next((each for each in _keys(environment, admin) if _is_sendable(each[0])), (None, ""))


def key_variables(source: str, environment: Mapping[str, str]) -> list[str]:
    """Return the variables that have led `find_key` to the key from `source`."""
    files = (access_settings.ROOT_KEY_OUTPUT.variable, access_settings.ROOT_KEY_FILE.variable)
    names = [source, *(name for name in files if environment.get(name) == source)]
    if source == str(_shared_file(environment)):
        profile = "AWS_PROFILE" if environment.get("AWS_PROFILE") else "AWS_DEFAULT_PROFILE"
        names += [profile, "AWS_SHARED_CREDENTIALS_FILE"]
    return [name for name in names if environment.get(name)]


def _shared_file(environment: Mapping[str, str]) -> Path:
    shared = environment.get("AWS_SHARED_CREDENTIALS_FILE", "").strip()
    return Path(shared) if shared else Path(environment.get("HOME", ""), ".aws", "credentials")


def _is_sendable(key: KeyPair) -> bool:
    text = key.key_id + key.secret + (key.token or "")
    return bool(key.key_id and key.secret) and text.isascii() and text.isprintable()


def _keys(
    environment: Mapping[str, str], admin: ProcessEntry | None
) -> Iterator[tuple[KeyPair, str]]:
    def variable(name: str) -> str:
        return environment.get(name, "").strip()

    def pair(prefix: str, token: str = "") -> tuple[KeyPair, str]:
        name, secret = f"{prefix}_ACCESS_KEY_ID", variable(f"{prefix}_SECRET_ACCESS_KEY")
        return KeyPair(variable(name), secret, token or None), name

    yield pair("AWS", variable("AWS_SESSION_TOKEN"))
    # A generated key has replaced any that was given.
    for setting in (access_settings.ROOT_KEY_OUTPUT, access_settings.ROOT_KEY_FILE):
        if path := flag_value(admin, setting.flag) or variable(setting.variable):
            with suppress(BadKey):
                yield read_access_key(Path(path)), path
    yield pair("QUORATE_ROOT")
    profile = variable("AWS_PROFILE") or variable("AWS_DEFAULT_PROFILE")
    if profile or variable("AWS_SHARED_CREDENTIALS_FILE"):
        file = _shared_file(environment)
        with suppress(BadKey):
            yield read_access_key(file, profile or "default"), str(file)
