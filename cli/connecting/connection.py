"""How a command reaches an admin: its address, the key that signs, and the certificate."""

import argparse
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from cli.connecting.admin_list import AdminList
from cli.up.cluster_file import ClusterFileError, ProcessEntry
from runtime.process.key_files import BadKey
from runtime.settings import access as access_settings
from runtime.settings.general import REGION

if TYPE_CHECKING:  # `quorate up` and `quorate down` start faster without these
    from cli.connecting.credentials import Credentials
    from datamodel.signatures.signing import AccessKey

KEY_ADVICE: Final = (
    "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or pass --credentials FILE or --profile NAME"
)
_ROOT_FILES: Final = (access_settings.ROOT_KEY_OUTPUT, access_settings.ROOT_KEY_FILE)
"""In the order of their precedence: a generated key has replaced any that was given."""
_ANY_REGION: Final = "*"


@dataclass(frozen=True, slots=True)
class AdminTarget:
    """The address of an admin process, and the credentials to present to it. As text it is the address.

    Attributes:
        address: `host:port` of its gRPC server, or the admins of which one is chosen for each stub.
        credentials: Sign the calls, if there are any.
        key_source: Where they were found, or why there are none, for messages.
        certificates: The folder of `--cluster-tls`, if the admin wants mutual TLS.
    """

    address: str | AdminList
    credentials: "Credentials | None" = None
    key_source: str = ""
    certificates: Path | None = None

    def __str__(self) -> str:
        return str(self.address)

    def listed(self) -> Sequence[str]:
        """Return all addresses that may be called."""
        return [self.address] if isinstance(self.address, str) else self.address.addresses

    def choose(self) -> str:
        """Return the address to call now. Raises as `AdminList.choose`."""
        if isinstance(self.address, str):
            return self.address
        return self.address.choose(partial(_open_channel, self))


class NotAdmitted(Exception):
    """The admin has refused the command's key or certificate."""


@contextmanager
def admin_stub(
    admin: AdminTarget, options: tuple[tuple[str, Any], ...] = (), stub: Any = None
) -> Iterator[Any]:
    """Yield a stub of the admin service, or of the class `stub`. `options` are gRPC's channel options.

    Raises:
        NotAdmitted: A call in the block was refused for who makes it.
        ClusterFileError: The certificates cannot be used.
        DifferentClusters: The admins of a list are not those of one cluster.
        grpc.RpcError: A call failed for another reason.
    """
    import grpc  # `quorate up` and `quorate down` start faster without these

    from proto.admin_pb2_grpc import AdminServiceStub

    with _open_channel(admin, admin.choose(), options) as channel:
        if admin.credentials is not None:
            channel = _SignedChannel(channel, admin.credentials)
        try:
            yield (stub or AdminServiceStub)(channel)
        except grpc.RpcError as error:
            if error.code() in (grpc.StatusCode.PERMISSION_DENIED, grpc.StatusCode.UNAUTHENTICATED):
                hint = f"signed with the key from {admin.key_source}"
                if admin.credentials is None:
                    hint = "; ".join(filter(None, (admin.key_source, KEY_ADVICE)))
                raise NotAdmitted(f"{error.details()} ({hint})") from None
            raise


class _SignedChannel:
    """A channel whose stubs sign their calls. An interceptor would not see the bytes that are sent."""

    def __init__(self, channel: Any, credentials: "Credentials") -> None:
        self._credentials = credentials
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
            key = current_key(self._credentials)
            signed = sign_post(
                path, {}, message, key, region=_ANY_REGION, service="dynamodb", now_s=now_s
            )
            return send(message, metadata=tuple(signed.items()), **call_options)

        return call


def _open_channel(
    admin: AdminTarget, address: str, options: tuple[tuple[str, Any], ...] = ()
) -> Any:
    if admin.certificates is None:
        from runtime.process.channels import open_blocking_channel

        return open_blocking_channel(address, options)
    from runtime.process.tls.cluster import open_operator_channel

    try:
        return open_operator_channel(admin.certificates, address, options)
    except OSError as error:
        raise ClusterFileError(str(error)) from None


def flag_value(process: ProcessEntry | None, flag: str) -> str | None:
    """Return the value that a process of a local cluster was given for a flag."""
    words = [] if process is None else process.flags()
    return words[words.index(flag) + 1] if flag in words[:-1] else None


def root_key_files(environment: Mapping[str, str], admin: ProcessEntry | None) -> list[str]:
    """Return the files that may have the root key of the local cluster's `admin`, or of this environment."""
    named = (
        flag_value(admin, each.flag) or environment.get(each.variable, "").strip()
        for each in _ROOT_FILES
    )
    return list(filter(None, named))


def find_key(
    flags: argparse.Namespace, environment: Mapping[str, str], admin: ProcessEntry | None
) -> "tuple[Credentials | None, str]":
    """Return what `credentials.Profiles.search` finds for an admin, and its origin; or None, and the reason.

    With both `--credentials` and `--profile`, the file is the admin's and the profile the endpoint's.

    Raises:
        BadKey: What one of these flags names cannot be used.
    """
    from cli.connecting.credentials import NoKey, Profiles, region_of, variables_of
    from runtime.objects.store import StoreRefused

    profile = None if flags.credentials else vars(flags).get("profile")
    profiles = Profiles(given := variables_of(environment))
    region = vars(flags).get("region") or flag_value(admin, REGION.flag) or region_of(given)
    try:
        found = profiles.search(
            "",
            profile,
            region or profiles.region(profile) or REGION.default,
            is_aws=False,
            file=flags.credentials,
            root_files=root_key_files(environment, admin),
        )
    except NoKey as error:
        return None, str(error)
    except StoreRefused as error:
        raise BadKey(str(error)) from None
    return found, found.origin


def current_key(credentials: "Credentials") -> "AccessKey":
    """Return the key to sign with now; a role's is renewed before it expires. Raises `NotAdmitted`."""
    from runtime.objects.store import StoreRefused

    try:
        return credentials.key(time.monotonic())  # noqa: TID251
    except StoreRefused as error:
        raise NotAdmitted(str(error)) from None


def key_variables(
    flags: argparse.Namespace, admin: AdminTarget, environment: Mapping[str, str]
) -> list[str]:
    """Return the variables that have led `find_key` to the admin's key."""
    source = admin.key_source
    names = [source, *(e.variable for e in _ROOT_FILES if environment.get(e.variable) == source)]
    if admin.credentials is not None and admin.credentials.is_renewable:  # it is a profile's
        names.append("AWS_SHARED_CREDENTIALS_FILE")
        if not vars(flags).get("profile"):
            names.append("AWS_PROFILE" if environment.get("AWS_PROFILE") else "AWS_DEFAULT_PROFILE")
    return [name for name in names if environment.get(name)]
