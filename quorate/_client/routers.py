"""The routers that a client knows, and how it signs in at one."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import ip_address
from typing import Any, Final

import grpc

from quorate import __version__
from quorate._client.greenlets import prepare_for_gevent
from quorate._signing import bearer_token, signature_metadata
from quorate.dynamodb_pb2 import ErrorDetail

TOKEN_LIFE_S: Final = 900
RENEWAL_S: Final = 300.0
"""The age at which a stream is replaced. It allows for a clock that is five minutes off, and comes well before
botocore's sessions expire. New routers behind a load balancer get their share then."""

_OPTIONS: Final = (
    ("grpc.max_receive_message_length", -1),  # as JSON, 16 MB of items can be much more
    ("grpc.primary_user_agent", f"quorate/{__version__}"),
    ("grpc.use_local_subchannel_pool", 1),  # a new channel must not inherit a dead connection
    # A router that hangs, or whose machine has died, closes no connection.
    ("grpc.keepalive_time_ms", 5_000),
    ("grpc.keepalive_timeout_ms", 5_000),
    ("grpc.http2.ping_timeout_ms", 5_000),
    ("grpc.http2.max_pings_without_data", 0),
)


def error_detail(error: Any) -> ErrorDetail | None:
    """DynamoDB's exception behind a failed call: its name in `code`, its text in `message`, and what else it tells.

    Args:
        error: The `grpc.RpcError` that the call raised.

    Returns:
        None where the service did not answer, and the status is all there is: the connection failed, time ran out.
    """
    for key, value in error.trailing_metadata() or ():
        if key == "quorate-error-bin":
            return ErrorDetail.FromString(value)
    return None


@dataclass
class Routers:
    """The routers of one cluster. `clients.BaseClient` describes the other attributes.

    Attributes:
        cluster_id: The cluster that gets the requests; empty until a router has answered.
    """

    addresses: Sequence[str]
    credentials: Any
    tls: grpc.ChannelCredentials | None
    region: str
    cluster_id: str = ""

    def __post_init__(self) -> None:
        if not self.addresses or any("://" in each for each in self.addresses):
            raise ValueError("give at least one router's gRPC address, as host:port")
        if self.credentials and self.tls is None and not all(map(_is_loopback, self.addresses)):
            raise ValueError("credentials need `tls`, unless all routers have loopback addresses")

    def address(self, turn: int) -> str:
        """Return the address of the router whose turn it is."""
        return self.addresses[turn % len(self.addresses)]

    def choose_cluster(self, told: Mapping[str, str]) -> None:
        """Take the cluster that the routers have `told`, by their addresses.

        Another one takes the first one's place only if all routers name it, as after a restore.

        Raises:
            ValueError: The first answers name several clusters.
        """
        named = set(told.values())
        if len(named) > 1 and not self.cluster_id:
            listed = ", ".join(f"{address} of {each}" for address, each in sorted(told.items()))
            raise ValueError(f"give the routers of one cluster, not {listed}")
        if len(named) == 1 and (not self.cluster_id or told.keys() == set(self.addresses)):
            (self.cluster_id,) = named

    def open_channel(self, turn: int) -> grpc.Channel:
        """Return a new channel to the router whose turn it is."""
        prepare_for_gevent()
        address = self.address(turn)
        options = [*_OPTIONS]
        if _is_loopback(address):
            options.append(("grpc.enable_http_proxy", 0))  # a proxy could read the token
        if self.tls is None:
            return grpc.insecure_channel(address, options)
        return grpc.secure_channel(address, self.tls, options)

    def hello_metadata(self) -> Any:
        """Return the signature of `Hello`, by which `quorate local` tells the regions at its one port apart."""
        key = self.credentials
        return key and signature_metadata("/quorate.v1.DynamoDB/Hello", b"", key, self.region)

    def token_metadata(self, cluster_id: str) -> list[tuple[str, str]]:
        """Return the metadata that signs a stream in."""
        key = self.credentials
        token = key and bearer_token(key, cluster_id, self.region, TOKEN_LIFE_S)
        return [("authorization", f"Bearer {token}")] if token else []


def _is_loopback(address: str) -> bool:
    host = address.rpartition(":")[0].strip("[]")
    with suppress(ValueError):
        return ip_address(host).is_loopback
    return host == "localhost"
