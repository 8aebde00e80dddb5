"""`quorate auth token`: prints a bearer token for gRPC."""

import argparse
import os
import sys
import time
from pathlib import Path
from typing import Final

import grpc

from cli.connecting.connection import KEY_ADVICE, current_key, find_key
from cli.connecting.credentials import ca_bundle_of
from cli.up.cluster_file import read_cluster_file
from datamodel.signatures.bearer_tokens import new_token
from proto.dynamodb_pb2 import HelloRequest
from proto.dynamodb_pb2_grpc import DynamoDBStub
from runtime.process.channels import open_blocking_channel

TIMEOUT_S: Final = 10.0


def print_token(flags: argparse.Namespace) -> int:
    """Print a token of the caller's key, and return the exit code. The key is not sent anywhere."""
    address, is_tls, admin = flags.router, not flags.plaintext, None
    if not (address or flags.cluster_id):
        cluster = read_cluster_file(flags.data_dir)
        is_tls &= cluster.endpoint().startswith("https:")
        address, admin = cluster.grpc, cluster.first("admin")
    credentials, origin = find_key(flags, os.environ, admin)
    if credentials is None:
        return _refuse(f"{origin}; {KEY_ADVICE}", 2)
    key = current_key(credentials)
    try:
        cluster_id = flags.cluster_id or _ask_cluster_id(address, is_tls=is_tls)
    except OSError as error:
        return _refuse(f"AWS_CA_BUNDLE: {error}", 2)
    except grpc.RpcError as error:
        hint = "; AWS_CA_BUNDLE names an authority, and --plaintext does without TLS" * is_tls
        return _refuse(
            f"the router at {address} has not told its cluster: {error.details()}{hint}", 1
        )
    print(new_token(key, cluster_id, "*", flags.expires_in, time.time()))  # noqa: TID251
    return 0


def _ask_cluster_id(address: str, *, is_tls: bool) -> str:
    tls = None
    if is_tls:
        bundle = ca_bundle_of(os.environ)
        tls = grpc.ssl_channel_credentials(Path(bundle).read_bytes() if bundle else None)
    with open_blocking_channel(address, credentials=tls) as channel:
        stub = DynamoDBStub(channel)  # type: ignore[no-untyped-call]
        return str(stub.Hello(HelloRequest(), timeout=TIMEOUT_S).cluster_id)


def _refuse(reason: str, code: int) -> int:
    print(f"quorate: {reason}", file=sys.stderr)
    return code
