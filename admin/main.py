"""One admin process: reads flags, assembles the admin, serves until SIGTERM.

Admins keep nothing: everything they know is in the catalog. Of several one acts, the one that holds the lease;
all answer questions. The only place of the control plane that reads clocks, randomness and the environment.
"""

import argparse
import asyncio
import gc
import logging
import os
import secrets
import sys
import time
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from admin.composition import Admin, Options
from admin.control.splits.choice import SplitLimits
from admin.triggers.context import TriggerOptions
from runtime import durable, system
from runtime.access.secret_cipher import KeyringLocked
from runtime.audit.setup import AuditOptions
from runtime.cluster.catalog import CatalogUnavailable, WriteConflict
from runtime.cluster.table_names import name_tables, names_of
from runtime.encryption.table_keys import KeyServiceOptions
from runtime.inspection.bundle.log_lines import keep_recent_lines
from runtime.inspection.setup import with_inspector
from runtime.process.access import access_of, add_access_metrics, check_access
from runtime.process.all_settings import parser_of
from runtime.process.backup_hold import with_backup_hold
from runtime.process.heartbeats import Heartbeats
from runtime.process.key_files import BadKey, KeyPair, announcement, root_key_of
from runtime.process.lifetime import Lifetime
from runtime.process.logging_setup import log_to_person, print_whole
from runtime.process.network import machine_network
from runtime.process.observability import serve_metrics
from runtime.process.platform import Platform, run_process
from runtime.process.privacy import keep_from_git
from runtime.process.stores import with_stores
from runtime.process.tls_setup import with_tls
from runtime.settings.access import ROOT_KEY_OUTPUT
from runtime.settings.addresses import format_address, parse_listen
from runtime.settings.flags import parse_regions
from runtime.settings.general import change_limits_of
from runtime.settings.protections import check_arguments, check_functions
from runtime.settings.setting import ADMIN, options_from
from runtime.settings.stretch import StretchOptions
from runtime.settings.tls import requires_mutual_tls

log = logging.getLogger(__name__)

GC_THRESHOLDS = (50_000, 20, 10)
"""Work on all partitions of a large cluster makes millions of objects. With the defaults, collections double it."""
REUSED_BYTES_MAX = 8 << 20
"""Freed memory below this size is kept for reuse. A job would else fault in new pages for each part."""


def main(argv: Sequence[str]) -> int:
    """Run an admin until SIGTERM or SIGINT; returns the exit code."""
    flags = parser_of(ADMIN, "Run one control plane process.").parse_args(argv)
    check_arguments(argv)
    system.allow_open_files()
    listens = () if requires_mutual_tls(flags) else (flags.grpc_listen, flags.metrics_listen)
    if check_access(flags, [flags.grpc_listen]):
        check_functions(flags)
    return run_process(flags, listens, _serve)


def reset_root_key(argv: Sequence[str], is_master_key_lost: bool) -> int:
    """Run `quorate auth reset-root-key` with an admin's flags and variables; returns the exit code."""
    flags = parser_of(ADMIN, "Replace the root key.").parse_args(argv)
    log_to_person(sys.stderr)

    async def reset() -> None:
        admin = Admin(options_of(flags), _platform_of(flags))
        await admin.reset_root_key(is_master_key_lost=is_master_key_lost)

    try:
        _check_output(flags.root_key_output)  # while the old keys still work
        asyncio.run(reset())
    except (TimeoutError, CatalogUnavailable, WriteConflict):
        print("quorate: the catalog does not answer; run the command again", file=sys.stderr)
        return 1
    except (BadKey, KeyringLocked, OSError) as error:
        print(f"quorate: {error}", file=sys.stderr)
        return 1
    if flags.root_key_output is not None:
        print(f"quorate: the new root key is in {flags.root_key_output}")
    return 0


def options_of(flags: argparse.Namespace) -> Options:
    """The admin's options as its flags set them."""
    return options_from(
        Options,
        flags,
        split_limits=SplitLimits(
            flags.split_bytes, flags.split_read_units, flags.split_write_units
        ),
        access=access_of(flags, (flags.grpc_listen,)),
        root_key=root_key_of(flags),
        deliver_root_key=lambda key: asyncio.to_thread(_deliver, flags.root_key_output, key),
        key_services=options_from(KeyServiceOptions, flags),
        triggers=options_from(
            TriggerOptions,
            flags,
            own_endpoint=lambda: flags.function_endpoint,
            environment=os.environ,
        ),
        audit=AuditOptions(flags.audit, flags.audit_file_bytes),
        change_limits=change_limits_of(flags),
        stretch=options_from(StretchOptions, flags),
        regions=parse_regions(flags.region_endpoints or ""),
    )


def _platform_of(flags: argparse.Namespace) -> Platform:
    platform = Platform(
        now=time.monotonic,  # noqa: TID251
        wall_clock=time.time,  # noqa: TID251
        boot_clock=system.boot_clock,  # noqa: TID251
        random_bytes=secrets.token_bytes,
        network=machine_network(),
        stretch_network=machine_network(),
    )
    platform = with_backup_hold(platform, flags)
    return with_stores(with_tls(platform, flags, ADMIN), flags, os.environ)


def _deliver(output: Path | None, key: KeyPair) -> None:
    _check_output(output)
    if output is None:
        print_whole(announcement(key), sys.stdout)
    else:
        durable.write_file(output, key.as_file())
        keep_from_git(output)


def _check_output(output: Path | None) -> None:
    """Raise `BadKey` if a root key would be printed to anything but a terminal, which tends to be a log."""
    if output is None and not (sys.stdout and sys.stdout.isatty()):
        raise BadKey(
            f"a root key is printed only on a terminal: name a file for it with {ROOT_KEY_OUTPUT.flag} FILE"
        )


async def _serve(flags: argparse.Namespace) -> None:
    keep_recent_lines()
    loop = asyncio.get_running_loop()
    lifetime = Lifetime()
    stop = lifetime.stop
    platform, inspector = with_inspector(_platform_of(flags), flags, ADMIN)
    admin = Admin(options_of(flags), replace(platform, restart=lifetime.restart))
    for topic, answer in admin.trail_source.topics.items():
        inspector.add(topic, answer)
    gc.set_threshold(*GC_THRESHOLDS)
    system.give_back_freed_memory(REUSED_BYTES_MAX)
    system.keep_heap_trimmed()

    add_access_metrics(platform.registry, admin.auth_mode, admin.keyring_watch)
    name_tables(names_of(admin.catalog.view))

    def is_ready() -> bool:
        return admin.is_ready and not stop.is_set()

    port = await admin.start()
    heartbeats = Heartbeats(admin.direct_links, is_ready, platform.now)
    observed = await serve_metrics(
        *parse_listen(flags.metrics_listen), is_ready, cluster_id=admin.cluster_id
    )
    log.info(
        "admin serves",
        extra={
            "grpc": format_address(parse_listen(flags.grpc_listen)[0], port),
            "metrics": format_address(*observed.sockets[0].getsockname()[:2]),
        },
    )
    system.set_serving(True)
    working = loop.create_task(admin.run())
    stopping = loop.create_task(stop.wait())
    await asyncio.wait((working, stopping), return_when=asyncio.FIRST_COMPLETED)
    stop.set()
    stopping.cancel()
    failure = working.exception() if working.done() and not working.cancelled() else None
    log.info("admin stops")
    if failure is None:
        heartbeats.leave()
    working.cancel()
    await asyncio.gather(working, return_exceptions=True)
    await admin.stop()
    observed.close()
    lifetime.finish()
    if failure is not None:
        raise failure  # a bug: the process ends, and its supervisor starts it anew
