"""The `quorate local` process: reads flags and clocks, starts the database and its ports, serves until SIGTERM."""

import argparse
import asyncio
import gc
import logging
import os
import secrets
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import AsyncExitStack
from typing import Final

from cli.templates.errors import SeedError
from cli.up.cluster_file import CannotStart
from cli.up.data_folder import open_data_folder
from cli.up.key_checks import check_held_encryption, check_key_in_memory, check_master_key_place
from cli.up.local_cluster import reachable_host
from cli.up.ports import PortTaken
from cli.up.preflight import check_further_ports, check_ports
from quorate._local.control.routes import Control
from quorate._local.database import LocalDatabase
from quorate._local.flags import NAME, flags_of, parse_flags
from quorate._local.front_door import FrontDoor
from quorate._local.lenient import route_leniently
from raft.group import NewerRelease
from raft.node_log import Corruption
from router.main import GC_THRESHOLDS, endpoints_of
from router.transports.endpoints import Addresses
from runtime import system
from runtime.access.secret_cipher import KeyringLocked
from runtime.process.key_files import BadKey
from runtime.process.leveldb_binding import MissingBinding, plyvel
from runtime.process.logging_setup import LEVEL_VARIABLE, configure_logging, flush_logs
from runtime.process.platform import EXIT_CANNOT_START, Platform, stop_event
from runtime.process.tls_setup import with_tls
from runtime.settings.addresses import check_loopback, format_address, parse_listen
from runtime.settings.listeners import client_listens
from runtime.settings.protections import check_functions, check_spelling
from runtime.settings.setting import ROUTER
from storagenode.data_directory import DamagedDirectory, DirectoryInUse, ForeignDirectory
from storagenode.encryption.disk_keys import MasterKeyMissing
from storagenode.engines.engine import EngineFailure
from storagenode.replicas.log_entries import UnknownFormat

STOP_GRACE_S: Final = 0.1
"""How long open connections delay the end. Clients have no other router to move to."""
PARENT_POLL_S: Final = 0.2

_UNUSABLE_DATA: Final = (
    Corruption,
    DamagedDirectory,
    DirectoryInUse,
    EngineFailure,
    ForeignDirectory,
    NewerRelease,
    UnknownFormat,
)


def main(argv: Sequence[str]) -> int:
    """Serve until SIGTERM, SIGINT or the end of `--parent-pid`; returns the exit code."""
    check_spelling(os.environ)
    flags = parse_flags(argv)
    configure_logging(NAME, flags.log_format)
    if not flags.verbose and LEVEL_VARIABLE not in os.environ:
        logging.getLogger().setLevel(logging.WARNING)
    for address in client_listens(flags_of(ROUTER, flags.regions[0], flags)):
        check_loopback(address, flags.insecure)
    system.allow_open_files()
    system.give_back_freed_memory()
    try:
        if flags.data_dir is not None:
            plyvel()
        check_ports(flags.host, flags.http_port, flags.grpc_port, len(flags.regions))
        check_further_ports(flags.host, flags.dax_ports, flags.vpc_endpoints, len(flags.regions))
        if flags.data_dir is None:
            check_key_in_memory(flags)
        else:
            if flags.auth == "enforce":
                check_functions(flags)
            check_master_key_place(flags, flags.data_dir)
            nodes = [flags.data_dir / f"{NAME}-{region}" for region in flags.regions]
            check_held_encryption(flags, flags.data_dir, nodes)
            open_data_folder(flags.data_dir)
        system.run_loop(_serve(flags))
    except (
        CannotStart,
        PortTaken,
        BadKey,
        MasterKeyMissing,
        MissingBinding,
        KeyringLocked,
    ) as error:
        return _fail(str(error))
    except SeedError as error:
        return _fail(f"cannot seed: {error}")
    except OSError as error:
        return _fail(f"cannot start: {error}")
    except _UNUSABLE_DATA as error:
        return _fail(f"cannot use the data in {flags.data_dir}: {error}")
    return 0


def _fail(message: str) -> int:
    flush_logs()
    sys.stderr.write(f"quorate: {message}\n")
    return EXIT_CANNOT_START


async def _serve(flags: argparse.Namespace) -> None:
    stop = stop_event()
    if flags.parent_pid is not None:
        _watch(system.watch_process(flags.parent_pid), stop)
    machine = Platform(now=time.monotonic, wall_clock=time.time, random_bytes=secrets.token_bytes)  # noqa: TID251
    machine = with_tls(machine, flags_of(ROUTER, flags.regions[0], flags), ROUTER)
    database = LocalDatabase(flags, machine)
    async with AsyncExitStack() as stack:
        await database.start()
        stack.push_async_callback(database.stop)
        control = Control(database, flags.regions)
        stack.callback(control.forget)
        addresses = {}
        for region in flags.regions:
            door = FrontDoor(database, control, region)
            endpoints = endpoints_of(
                flags_of(ROUTER, region, flags), machine, door, lambda: not stop.is_set()
            )
            endpoints.http.add_routes(door.route_control)
            if flags.lenient:
                endpoints.http.add_routes(route_leniently)
            stack.push_async_callback(endpoints.stop, STOP_GRACE_S)
            addresses[region] = await endpoints.start()
            bound, port = parse_listen(addresses[region].http)
            flags.urls[region] = (
                f"{'https' if flags.tls else 'http'}://{format_address(reachable_host(bound), port)}"
            )
        gc.freeze()
        gc.set_threshold(*GC_THRESHOLDS)
        if database.root_key_notice:
            sys.stdout.write(f"{database.root_key_notice}\n")
        _announce(addresses, flags.urls)
        await stop.wait()


def _announce(addresses: dict[str, Addresses], urls: dict[str, str]) -> None:
    """Print the lines that `quorate up` prints, in the order of the regions."""
    regions, ready, consoles = [], [], []
    for region, found in addresses.items():
        bound, grpc_port = parse_listen(found.grpc)
        http, grpc = urls[region], format_address(reachable_host(bound), grpc_port)
        regions.append(f"quorate: region {region} at {http}, gRPC port {grpc_port}\n")
        ready.append(f"quorate: ready - DynamoDB endpoint {http}, gRPC {grpc}\n")
        consoles.append(f"quorate: the console is at {http}/console/\n")
    sys.stdout.writelines(regions + ready if len(addresses) > 1 else ready)
    sys.stdout.flush()
    if sys.stderr.isatty():
        sys.stderr.writelines(consoles)


def _watch(is_running: Callable[[], bool], stop: asyncio.Event) -> None:
    """Set `stop` when a process has ended."""
    if is_running():
        asyncio.get_running_loop().call_later(PARENT_POLL_S, _watch, is_running, stop)
    else:
        stop.set()
