"""Talks to a cluster over gRPC. `Client` and `AsyncClient` have plain values, repeats and failover:

    with Client("127.0.0.1:50051") as dynamodb:
        dynamodb.put_item(TableName="sensors", Item={"sensor": "roof", "celsius": 21})

The other names serve the generated stubs: channel options, signatures, the exception of a failed call.

    with grpc.insecure_channel("127.0.0.1:50051", options=CHANNEL_OPTIONS) as channel:
        dynamodb = dynamodb_pb2_grpc.DynamoDBStub(channel)
        try:
            dynamodb.PutItem(request)
        except grpc.RpcError as error:
            detail = error_detail(error)
            if detail is None or detail.code != "ConditionalCheckFailedException":
                raise

Where the cluster demands signatures, make the stub on `signed_channel(channel, Credentials(key_id, secret))`.
For TLS, open `grpc.secure_channel(address, tls_credentials("ca.crt"), options=CHANNEL_OPTIONS)`.
All of this serves `grpc.aio` as well.
"""

import os
from pathlib import Path
from typing import Final

import grpc

from quorate._client.clients import AsyncClient, Client
from quorate._client.routers import error_detail
from quorate._client.watches import Changes
from quorate._signing import Credentials, bearer_token, signature_metadata, signed_channel

__all__ = [
    "CHANNEL_OPTIONS",
    "MESSAGE_BYTES_MAX",
    "AsyncClient",
    "Changes",
    "Client",
    "Credentials",
    "bearer_token",
    "error_detail",
    "signature_metadata",
    "signed_channel",
    "tls_credentials",
]

MESSAGE_BYTES_MAX: Final = 20 << 20
"""The largest request and answer of the service. gRPC's clients refuse answers of more than 4 MB unless told."""

CHANNEL_OPTIONS: Final = (
    ("grpc.max_receive_message_length", MESSAGE_BYTES_MAX),
    ("grpc.max_send_message_length", MESSAGE_BYTES_MAX),
)
"""The `options` for a channel to Quorate."""


def tls_credentials(ca_file: str | os.PathLike[str] | None = None) -> grpc.ChannelCredentials:
    """Credentials for a `secure_channel` to a router that has `--tls`.

    Args:
        ca_file: The authorities to trust, in PEM. Default: the file that AWS_CA_BUNDLE or REQUESTS_CA_BUNDLE names,
            as for boto3, or else the public authorities.

    Raises:
        OSError: The file cannot be read.
    """
    path = ca_file or os.environ.get("AWS_CA_BUNDLE")
    if not path and os.path.isfile(shared := os.environ.get("REQUESTS_CA_BUNDLE", "")):
        path = shared
    return grpc.ssl_channel_credentials(Path(path).read_bytes() if path else None)
