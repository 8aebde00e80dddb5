"""Mutual TLS between the processes of a cluster: links, gRPC channels and gRPC servers, with roles checked.

    mode      accepts          connects with
    allow     TLS and plain    plain
    prefer    TLS and plain    TLS
    require   TLS              TLS

Processes in neighbouring modes work together, and `allow` works with processes that have no TLS. A connection
never falls back from TLS to plain.
"""

import asyncio
import inspect
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import aclosing
from pathlib import Path
from typing import Any, Final

import grpc

from runtime.process import channels
from runtime.process.tls.connections import Connections
from runtime.process.tls.folder import CertificateFolder, peer_roles
from runtime.process.tls.grpc_ports import original_peer
from runtime.process.tls.ports import TlsPorts
from runtime.process.tls.renewing_channel import RenewingChannel
from runtime.process.tls.roles import (
    OPERATOR,
    allowed_callers,
    folder_for,
    hello_roles,
    role_name,
    roles_of,
)
from runtime.process.tls.transport import TlsTransport
from runtime.settings.setting import ADMIN, ROUTER, STORAGE
from runtime.settings.tls import TLS_ALLOW, TLS_REQUIRE

_CALL_KINDS: Final = ("unary_unary", "unary_stream", "stream_unary", "stream_stream")


class ClusterTls(TlsPorts):
    """One process's side of mutual TLS. Processes connect to storage nodes, and routers also to admins."""

    def __init__(self, path: Path, role: str, mode: str) -> None:
        """Read the folder of `--cluster-tls` for a process of this role. Raises `BadCertificates`."""
        folder = CertificateFolder(folder_for(path, role), roles=(role,))
        super().__init__(folder, mode, are_shared=False)
        self._role = role
        self._connects_plainly = mode == TLS_ALLOW

    def accept_link(self, link: asyncio.BaseProtocol) -> asyncio.BaseProtocol:
        """Put TLS around a link that a peer began."""
        return TlsTransport(
            link,
            self.folder.current().server,
            self.connections,
            allows_plain=self.allows_plain,
            admit=lambda session: hello_roles(peer_roles(session)),
        )

    def dial_link(self, link: asyncio.BaseProtocol) -> asyncio.BaseProtocol:
        """Put TLS around a link to a storage node."""
        if self._connects_plainly:
            return link
        return TlsTransport(
            link,
            self.folder.current().client,
            self.connections,
            is_server=False,
            admit=lambda session: peer_roles(session) & {STORAGE},
        )

    def open_channel(self, address: str, options: channels.Options = ()) -> Any:
        """Open a gRPC channel to a storage node unless the options expect another name."""
        if self._connects_plainly:
            return channels.open_channel(address, options)
        return RenewingChannel(self.folder, address, (*_expecting(STORAGE), *options))

    def grpc_server(
        self, options: channels.Options = (), interceptors: Sequence[Any] = ()
    ) -> grpc.aio.Server:
        """Create the cluster's gRPC server. A call by a role that may not make it gets PERMISSION_DENIED."""
        return channels.cluster_server(options, (_CheckFirst(self._check_role), *interceptors))

    async def _check_role(self, method: str, context: Any) -> None:
        proof = context.auth_context()
        if self.allows_plain and b"ssl" not in proof.get("transport_security_type", ()):
            return
        allowed = allowed_callers(self._role, method)
        names = (name.decode("latin-1") for name in proof.get("peer_dns", ()))
        if allowed.isdisjoint(roles_of(names)):
            reason = f"{method} needs a certificate of the role {' or '.join(sorted(allowed))}"
            self.connections.refuse(original_peer(context.peer()) or "?", reason)
            await context.abort(grpc.StatusCode.PERMISSION_DENIED, reason)


class StretchTls(ClusterTls):
    """A region's side of mutual TLS with the stretch cluster, to which its routers and admins both are routers."""

    def __init__(self, path: Path) -> None:
        """Read the folder of `--stretch-tls`. Raises `BadCertificates`."""
        super().__init__(path, ROUTER, TLS_REQUIRE)
        self.connections = Connections(
            f"the peer is the stretch cluster: {self.folder.path} (--stretch-tls) must have its CA, and a "
            "router's certificate from that CA"
        )


def open_operator_channel(path: Path, address: str, options: channels.Options = ()) -> grpc.Channel:
    """A command's channel to an admin, with an operator's or admin's certificate. Raises `BadCertificates`."""
    folder = CertificateFolder(folder_for(path, OPERATOR), roles=(OPERATOR, ADMIN))
    return channels.open_blocking_channel(
        address, (*options, *_expecting(ADMIN)), folder.current().channel_credentials()
    )


def _expecting(role: str) -> channels.Options:
    return channels.expecting_name(role_name(role))


class _CheckFirst(grpc.aio.ServerInterceptor):  # type: ignore[misc]  # gRPC has no types
    """Runs a check with the method and context of every call before its handler."""

    def __init__(self, check: Callable[[str, Any], Awaitable[None]]) -> None:
        self._check = check

    async def intercept_service(self, continuation: Any, details: Any) -> Any:
        handler = await continuation(details)
        if handler is None:
            return None
        kind = next(kind for kind in _CALL_KINDS if getattr(handler, kind) is not None)
        serve = getattr(handler, kind)

        async def answer(request: Any, context: Any) -> Any:
            await self._check(details.method, context)
            return await serve(request, context)

        async def stream(request: Any, context: Any) -> AsyncIterator[Any]:
            await self._check(details.method, context)
            async with aclosing(serve(request, context)) as messages:
                async for message in messages:
                    yield message

        return getattr(grpc, f"{kind}_rpc_method_handler")(
            stream if inspect.isasyncgenfunction(serve) else answer,
            handler.request_deserializer,
            handler.response_serializer,
        )
