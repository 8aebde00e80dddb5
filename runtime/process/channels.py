"""How processes of a cluster open gRPC channels, and what their servers take. No other module has options of gRPC.

Channels, those of the `quorate` command and to other regions too:

    no proxy      whatever the environment says: a proxy for outside traffic cannot reach our processes
    keepalive     while a call waits and nothing comes, the other end is asked for a sign of life, and a connection
                  that gives none is closed. Nothing else notices that a machine died silently
    reconnecting  at once and then each second; one attempt may take as long as gRPC gives it (20 s). Names are
                  looked up again as often: a pod that comes back has another address
    messages      of up to 64 MB, but for the status of a cluster

Servers let clients ping as often as gRPC's own clients can be told to, also while nothing is asked. (By default
they take one ping in five minutes, and hang up after two more.) They ping as well, so that calls of clients that
are gone end. Servers for clients also ask them to connect anew now and then: a client that kept its connection for
ever would never use a router that was added. Calls in flight go on where they are, however long they take.
"""

from collections.abc import Sequence
from typing import Any, Final, TypeAlias

import grpc

Options: TypeAlias = tuple[tuple[str, Any], ...]

MESSAGE_BYTES_MAX: Final = 64 << 20
"""Maximum message size between processes of a cluster, and to commands."""
CLIENT_MESSAGE_BYTES_MAX: Final = 20 << 20
"""Maximum size of a message to a router, from clients or other regions. The largest request has 16 MB of JSON."""
CLIENT_CALLS_MAX: Final = 4096
"""Maximum number of concurrent calls to a router. More are refused with RESOURCE_EXHAUSTED."""

KEEPALIVE_S: Final = 0.5
"""Silence during a call after which a keepalive ping is sent. It is less than the shortest deadline of a call, or
occasional calls could always end before the ping.
"""
KEEPALIVE_TIMEOUT_S: Final = 10.0
"""Timeout for the answer to a keepalive ping. A batch for another region may be queued before it."""
SERVER_KEEPALIVE_S: Final = 60.0
PING_INTERVAL_S: Final = 0.5
"""Minimum interval between a client's pings. gRPC's own clients wait at least a second, or ten."""
CONNECTION_AGE_S: Final = 120.0
"""Approximate maximum age of a client's connection to a router; gRPC varies it by a tenth."""

OWN_CONNECTION: Final = (("grpc.use_local_subchannel_pool", 1),)
"""Options for a channel that must not share another one's connection, which may be dead or waiting to be made."""
LARGE_ANSWERS: Final = (("grpc.max_receive_message_length", 1 << 30),)
"""Options for calls whose answers have all partitions, with some 400 bytes for each."""
LONG_CALLS: Final = (("grpc.keepalive_time_ms", 330_000),)
"""Options for a command's calls that last minutes, which a short silence of the admin must not end."""


def open_channel(address: str, options: Options = ()) -> grpc.aio.Channel:
    """Open a channel to another process, as `grpc.aio.insecure_channel`. `options` override this module's."""
    return grpc.aio.insecure_channel(address, options=_channel_options(options))


def open_secure_channel(
    address: str, credentials: grpc.ChannelCredentials, options: Options = ()
) -> grpc.aio.Channel:
    """Open a channel to another process over TLS, with the options of `open_channel`."""
    return grpc.aio.secure_channel(address, credentials, options=_channel_options(options))


def open_blocking_channel(
    address: str, options: Options = (), credentials: grpc.ChannelCredentials | None = None
) -> grpc.Channel:
    """Open a channel for commands, which have no event loop; over TLS if there are `credentials`."""
    if credentials is None:
        return grpc.insecure_channel(address, options=_channel_options(options))
    return grpc.secure_channel(address, credentials, options=_channel_options(options))


def expecting_name(name: str) -> Options:
    """Return options for a channel whose server must show a certificate for `name`, whatever its address is."""
    return (("grpc.ssl_target_name_override", name),)


def cluster_server(options: Options = (), interceptors: Sequence[Any] = ()) -> grpc.aio.Server:
    """Create a server for processes of the cluster and for commands. `options` override this module's."""
    ours = {
        "grpc.max_receive_message_length": MESSAGE_BYTES_MAX,
        "grpc.so_reuseport": 0,  # a second process on the port gets an error
    }
    return grpc.aio.server(
        options=_server_options({**ours, **dict(options)}), interceptors=interceptors
    )


def client_server(options: Options = ()) -> grpc.aio.Server:
    """Create a server for clients and other regions. `options` override this module's.

    It may share its port with other processes.
    """
    ours = {
        "grpc.max_receive_message_length": CLIENT_MESSAGE_BYTES_MAX,
        "grpc.so_reuseport": 1,
        "grpc.max_connection_age_ms": _ms(CONNECTION_AGE_S),
        # gRPC cancels calls that wait for a busy loop, by default from 1,000 on. No client backs off from that.
        "grpc.server.max_pending_requests": CLIENT_CALLS_MAX,
        "grpc.server.max_pending_requests_hard_limit": 2 * CLIENT_CALLS_MAX,
    }
    return grpc.aio.server(
        options=_server_options({**ours, **dict(options)}),
        maximum_concurrent_rpcs=CLIENT_CALLS_MAX,
    )


def _channel_options(options: Options) -> list[tuple[str, Any]]:
    ours = {
        "grpc.enable_http_proxy": 0,
        "grpc.max_receive_message_length": MESSAGE_BYTES_MAX,
        "grpc.keepalive_time_ms": _ms(KEEPALIVE_S),
        "grpc.keepalive_timeout_ms": _ms(KEEPALIVE_TIMEOUT_S),
        # gRPC has one ping on its way at a time, also to measure: a lost one would hold up ours for a minute.
        "grpc.http2.ping_timeout_ms": _ms(KEEPALIVE_TIMEOUT_S),
        "grpc.initial_reconnect_backoff_ms": 100,
        "grpc.max_reconnect_backoff_ms": 1_000,
        "grpc.dns_min_time_between_resolutions_ms": 1_000,
    }
    return list({**ours, **dict(options)}.items())


def _server_options(options: dict[str, Any]) -> list[tuple[str, Any]]:
    ours = {
        "grpc.keepalive_time_ms": _ms(SERVER_KEEPALIVE_S),
        "grpc.keepalive_permit_without_calls": 1,
        "grpc.http2.min_ping_interval_without_data_ms": _ms(PING_INTERVAL_S),
    }
    return list({**ours, **options}.items())


def _ms(seconds: float) -> int:
    return int(seconds * 1000)
