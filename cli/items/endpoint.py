"""Opens the endpoint that the flags of `flags.add_endpoint` name."""

import argparse
import threading
from collections.abc import Mapping
from contextlib import closing

from cli.connecting.connection import find_key
from cli.copying.definitions import Members
from cli.copying.endpoints import CopyFailed, Endpoint, endpoint_of
from cli.copying.local_endpoint import find_local_endpoint, with_key
from cli.copying.tables import describe


def open_endpoint(flags: argparse.Namespace, environment: Mapping[str, str]) -> "closing[Endpoint]":
    """Return the endpoint, for a `with` statement. Raises `CopyFailed`, or `BadKey` for `--credentials`."""
    url, region = flags.endpoint_url, flags.region
    if url is None:
        _refuse_other_cluster(flags, environment)
        local = find_local_endpoint(flags, environment, "--endpoint-url")
        url, region, environment = local.url, region or local.region, local.environment
    elif flags.credentials is not None:
        environment = with_key(environment, find_key(flags, environment, None)[0])
    return closing(endpoint_of("", url, region, flags.profile, environment, threading.Event()))


def _refuse_other_cluster(flags: argparse.Namespace, environment: Mapping[str, str]) -> None:
    """Raise if the user's other commands go to a named admin: a local cluster's table is then not what is meant."""
    admin = vars(flags).get("admin") or environment.get("QUORATE_ADMIN")
    if "typed_admin" in flags or (admin and "typed_data_dir" not in flags):
        raise CopyFailed("--admin or QUORATE_ADMIN names no endpoint: give --endpoint-url URL too")


def check_table_name(name: str) -> None:
    """Raise `CopyFailed` for a text that must not be sent as a table's name."""
    if not (name and name.isprintable()):
        raise CopyFailed(f"{name!r} is no name of a table")
    if name.startswith("arn:"):
        # It may describe another account's table, while later requests would name the caller's own.
        raise CopyFailed(f"{name} is an ARN: give the name of a table in your own account")


def described(endpoint: Endpoint, name: str) -> Members:
    """Return a table's description. Raises `CopyFailed`, also if there is no such table."""
    check_table_name(name)
    if (description := describe(endpoint, name)) is None:
        raise CopyFailed(f"there is no table {name} at {endpoint.url}")
    return description
