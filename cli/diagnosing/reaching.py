"""How a command asks all processes: through an admin, or directly when no admin can do it.

An admin checks the caller's permission and records the call. Without a majority it does so from memory, but only
for `--auth-stale-max`, and not at all if it has started since. The command then takes an admin's place, as `quorate
recover` does. That needs an admin's flags and certificate, whose holder can read every item anyway. A caller whom
an admin has refused never gets that far.
"""

import argparse
import asyncio
import logging
import os
import secrets
import socket
import time
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Final, TypeVar

import grpc
from prometheus_client import CollectorRegistry

from cli.connecting.connection import admin_stub
from cli.connecting.flags import find_admin
from cli.up.cluster_file import ClusterFileError, read_cluster_file
from runtime.inspection.asking import TIMEOUT_S, Inspection
from runtime.process.all_settings import parser_of
from runtime.process.channels import LARGE_ANSWERS
from runtime.process.platform import Platform
from runtime.process.tls_setup import with_tls
from runtime.settings.setting import ADMIN

T = TypeVar("T")

_WHY_NOT: Final = {
    grpc.StatusCode.UNAVAILABLE: "does not answer, or cannot check callers without the catalog",
    grpc.StatusCode.DEADLINE_EXCEEDED: "does not answer in time",
}


def reach(
    flags: argparse.Namespace,
    through_admin: Callable[[Any], T],
    directly: Callable[[Inspection], Awaitable[T]],
    timeout_s: float = TIMEOUT_S,
) -> tuple[T, str]:
    """Return what one of two functions has gathered and, if it was the second, a sentence that says why.

    Args:
        flags: Those of `add_asked`, and `admin_flags`. A command that asks several times adds `skips_admin` after
            the admin has failed, so that it does not wait for it again.
        through_admin: Gets a stub of the admin service. Its calls must have a deadline.
        directly: Gets an inspection that has found the processes.
        timeout_s: How long a process may take to answer that inspection.

    Raises:
        NotAdmitted: The admin has refused the caller.
        ClusterFileError: Neither way is open. The text says what to do.
    """
    admin_flags = admin_flags_of(flags)
    if admin_flags is not None and "skips_admin" in flags:
        return _ask_directly(admin_flags, directly, timeout_s), "the processes were asked directly"
    try:
        admin, _ = find_admin(flags)
    except ClusterFileError:
        if admin_flags is None:
            raise
        why = "no admin process is known here"
    else:
        try:
            with admin_stub(admin, LARGE_ANSWERS) as stub:
                return through_admin(stub), ""
        except grpc.RpcError as error:
            why = f"the admin process at {admin} {_WHY_NOT.get(error.code(), 'has failed')}"
            if error.code() not in _WHY_NOT:
                raise ClusterFileError(f"{why}: {error.details()}") from None
    if admin_flags is None:
        raise ClusterFileError(
            f"{why}. To ask the storage nodes directly, run this command where an admin runs, or end it with an"
            " admin's flags: -- --catalog HOST:PORT,... --cluster-tls DIR"
        )
    found = _ask_directly(admin_flags, directly, timeout_s)
    return found, f"{why}, so the processes were asked directly"


def machine_platform() -> Platform:
    """Return the clocks and the network of the machine that the command runs on."""
    return Platform(
        now=time.monotonic,  # noqa: TID251
        wall_clock=time.time,  # noqa: TID251
        random_bytes=secrets.token_bytes,
        registry=CollectorRegistry(),
    )


def admin_flags_of(flags: argparse.Namespace) -> Sequence[str] | None:
    """Return the flags of an admin of the cluster that is meant, beside its variables; None if they are unknown."""
    if flags.admin_flags:
        return list(flags.admin_flags)
    if "typed_admin" in flags:  # it may belong to another cluster than this machine's
        return None
    if "typed_data_dir" not in flags and "QUORATE_CATALOG" in os.environ:
        return []
    if "typed_data_dir" not in flags and flags.admin:
        return None
    try:
        admin = read_cluster_file(flags.data_dir).first("admin")
    except ClusterFileError:
        return None
    return None if admin is None else admin.flags()


def _ask_directly(
    admin_flags: Sequence[str], gather: Callable[[Inspection], Awaitable[T]], timeout_s: float
) -> T:
    flags = parser_of(ADMIN, "Ask the processes of a cluster directly.").parse_args(admin_flags)

    async def run() -> T:
        try:
            platform = with_tls(machine_platform(), flags, ADMIN)
        except OSError as error:
            raise ClusterFileError(f"no admin answers, and its own {error}") from None
        asker = f"the quorate command on {socket.gethostname()}"
        async with Inspection(platform, asker, seeds=flags.catalog, timeout_s=timeout_s) as found:
            return await gather(found)

    logging.disable(logging.WARNING)  # each silent address would say so many times
    try:
        return asyncio.run(run())
    finally:
        logging.disable(logging.NOTSET)
