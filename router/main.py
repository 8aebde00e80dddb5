"""One router process: reads flags, assembles the router and its servers, serves until SIGTERM.

The only place of this package that reads clocks, randomness and the environment; all else is handed them.
"""

import argparse
import asyncio
import gc
import json
import logging
import os
import secrets
import string
import time
from collections.abc import Callable, Sequence
from dataclasses import replace
from itertools import count

from datamodel.limits import REQUEST_SIZE_BYTES_MAX
from router.composition import Options, Router
from router.dispatch import LARGE_BODIES_BYTES_MAX
from router.transports.endpoints import Backend, Endpoints
from router.transports.http_server import HttpServer
from router.transports.server_state import BODIES_BYTES_MAX
from runtime import system
from runtime.audit.setup import AuditOptions
from runtime.cpu_pressure import CpuPressure
from runtime.encryption.table_keys import KeyServiceOptions
from runtime.inspection import endpoint_urls, slow_requests
from runtime.inspection.bundle.log_lines import keep_recent_lines
from runtime.inspection.setup import with_inspector
from runtime.process.access import access_of, add_access_metrics, check_access
from runtime.process.all_settings import parser_of
from runtime.process.backup_hold import with_backup_hold
from runtime.process.heartbeats import Heartbeats
from runtime.process.lifetime import Lifetime
from runtime.process.limits import memory_limit
from runtime.process.listening import inherited_socket
from runtime.process.network import machine_network
from runtime.process.observability import serve_metrics
from runtime.process.platform import Platform, run_process, set_scheduling
from runtime.process.role_metric import RoleMetric
from runtime.process.stores import with_stores
from runtime.process.tls_setup import with_tls
from runtime.process.tracing_setup import with_tracing
from runtime.settings.addresses import format_address, parse_listen
from runtime.settings.flags import FlagParser
from runtime.settings.general import THROUGHPUT_ENFORCED, change_limits_of
from runtime.settings.listeners import client_listens, dax_options_of
from runtime.settings.protections import check_arguments, check_clients_tls, check_regions_tls
from runtime.settings.setting import ROUTER, options_from
from runtime.settings.stretch import StretchOptions
from runtime.time_bounds import STOP_GRACE_S

log = logging.getLogger(__name__)

# A router that shares its port gets its part of the clients from the moment it listens. It listens once it knows
# the catalog, or after this timeout, so that clients get an answer even if the catalog is unavailable.
START_WAIT_S = 5.0
# What a router keeps for long is made before `gc.freeze` or lives in few objects; requests leave no cycles.
GC_THRESHOLDS = (50_000, 20, 100)
# Two of the largest requests.
BODIES_BYTES_MIN = 2 * REQUEST_SIZE_BYTES_MAX
ID_PREFIX_LENGTH = 36
ID_ALPHABET = string.digits + string.ascii_uppercase


def main(argv: Sequence[str]) -> int:
    """Run a router until SIGTERM or SIGINT; returns the exit code."""
    flags = _parser().parse_args(argv)
    check_arguments(argv)
    if flags.region_tls is not None and flags.region_listen is None:
        _parser().error("--region-tls needs --region-listen: clients do not have certificates")
    set_scheduling(flags.scheduling)
    system.allow_open_files()
    system.give_back_freed_memory()
    system.keep_heap_trimmed()
    listens = client_listens(flags)
    always_enforces = check_access(flags, listens)
    check_clients_tls(flags, listens)
    if always_enforces:
        check_regions_tls(flags)
    listens = [] if always_enforces else [*listens, flags.metrics_listen]
    if flags.region_listen is not None and flags.region_tls is None:
        listens.append(flags.region_listen)
    return run_process(flags, listens, _serve)


def _parser() -> FlagParser:
    return parser_of(ROUTER, "Run one request router.")


def bodies_bytes_max(memory_bytes: int) -> int:
    """Bytes that large bodies of requests may take while they are read, those of gRPC too.

    Args:
        memory_bytes: What the process may have.
    """
    return max(BODIES_BYTES_MIN, min(LARGE_BODIES_BYTES_MAX, memory_bytes // 8))


def bodies_budget(memory_bytes: int) -> int:
    """Bytes that large bodies of requests over HTTP may take from their first byte until they are answered.

    Each is there up to three times: as it came or as it was read, as it is stored, and as storage nodes get it.
    The largest request gets in everywhere.

    Args:
        memory_bytes: What the process may have.
    """
    return max(REQUEST_SIZE_BYTES_MAX, min(BODIES_BYTES_MAX, memory_bytes // 8))


def request_ids(choose: Callable[[str], str]) -> Callable[[], bytes]:
    """A source of request ids: 52 characters of [0-9A-Z], random per process, then a count.

    Args:
        choose: Picks a character of a string at random.
    """
    prefix = "".join(choose(ID_ALPHABET) for _ in range(ID_PREFIX_LENGTH)).encode()
    number = count()

    def next_request_id() -> bytes:
        return b"%b%016X" % (prefix, next(number))

    return next_request_id


def options_of(flags: argparse.Namespace) -> Options:
    """The router's options as its flags set them."""
    return options_from(
        Options,
        flags,
        access=access_of(flags, client_listens(flags)),
        dax=dax_options_of(flags),
        key_services=options_from(KeyServiceOptions, flags),
        audit=AuditOptions(flags.audit, flags.audit_file_bytes),
        change_limits=change_limits_of(flags),
        stretch=options_from(StretchOptions, flags),
        enforces_throughput=flags.throughput == THROUGHPUT_ENFORCED,
        large_bodies_bytes_max=bodies_bytes_max(memory_limit()),
    )


def endpoints_of(
    flags: argparse.Namespace, platform: Platform, backend: Backend, is_ready: Callable[[], bool]
) -> Endpoints:
    """The HTTP and gRPC servers in front of a router, as its flags set them; not started."""
    return Endpoints(
        flags,
        backend,
        is_ready,
        request_ids(secrets.choice),
        time.monotonic,  # noqa: TID251
        platform.wall_clock,
        bodies_budget(memory_limit()),
        platform.endpoint_tls,
    )


async def _serve(flags: argparse.Namespace) -> None:
    keep_recent_lines()
    loop = asyncio.get_running_loop()
    lifetime = Lifetime()
    stop = lifetime.stop
    platform = Platform(
        now=time.monotonic,  # noqa: TID251
        wall_clock=time.time,  # noqa: TID251
        boot_clock=system.boot_clock,  # noqa: TID251
        random_bytes=secrets.token_bytes,
        network=machine_network(),
        stretch_network=machine_network(),
        restart=lifetime.restart,
        cpu_pressure=CpuPressure(time.monotonic).is_high,  # noqa: TID251
    )
    platform = with_backup_hold(platform, flags)
    platform = with_stores(with_tls(platform, flags, ROUTER), flags, os.environ)
    platform = with_tracing(
        platform, flags.trace_endpoint, ROUTER, flags.name, flags.az, os.environ, flags.region
    )
    platform, inspector = with_inspector(platform, flags, ROUTER)
    router = Router(options_of(flags), platform)
    inspector.add(slow_requests.TOPIC, router.slow_log.answer)
    for topic, answer in router.trail_source.topics.items():
        inspector.add(topic, answer)

    def is_ready() -> bool:
        return endpoints.is_listening and router.is_ready and not stop.is_set()

    endpoints = endpoints_of(
        flags, replace(platform, wall_clock=router.clock.read), router, is_ready
    )
    add_access_metrics(platform.registry, router.auth_mode, router.keyring_watch)
    _add_gauges(router, endpoints.http)
    platform.registry.register(router.metrics)
    platform.registry.register(RoleMetric("router"))

    observed = await serve_metrics(
        *parse_listen(flags.metrics_listen), is_ready, cluster_id=lambda: router.client.cluster_id
    )
    router.start()
    heartbeats = Heartbeats(router.client.direct_links, is_ready, platform.now)
    starting = [loop.create_task(router.catalog.ready()), loop.create_task(stop.wait())]
    await asyncio.wait(starting, timeout=START_WAIT_S, return_when=asyncio.FIRST_COMPLETED)
    for task in starting:
        task.cancel()
    addresses = await endpoints.start(inherited_socket(os.environ))

    async def tell_urls(_question: bytes) -> bytes:
        urls = await endpoint_urls.endpoint_urls(
            addresses.http, platform.endpoint_tls, flags.catalog
        )
        return json.dumps(urls if is_ready() else []).encode()

    inspector.add(endpoint_urls.TOPIC, tell_urls)
    log.info(
        "router serves",
        extra={
            **addresses._asdict(),
            "metrics": format_address(*observed.sockets[0].getsockname()[:2]),
            "region": flags.region,
        },
    )
    gc.collect()
    gc.freeze()
    gc.set_threshold(*GC_THRESHOLDS)

    system.set_serving(True)
    await stop.wait()
    log.info("router stops")
    heartbeats.leave()
    await endpoints.stop(STOP_GRACE_S, router.refuse_waiting)
    observed.close()
    await router.stop()
    lifetime.finish()


def _add_gauges(router: Router, http: HttpServer) -> None:
    metrics, client, catalog = router.metrics, router.client, router.catalog
    metrics.counter(
        "quorate_router_session_reads_waived",
        "Eventual reads that no replica could answer as new as this router had seen.",
        lambda: float(sum(each.waived_reads for each in router.services.clients.values())),
    )
    metrics.counter(
        "quorate_router_cross_zone_pages",
        "Eventual pages that went to another zone because the nearest replica was busy.",
        lambda: float(router.client.pages.crossed),
    )
    metrics.gauge(
        "quorate_router_throughput_enforced",
        "1 if requests beyond a table's throughput are refused; 0 if they are only counted.",
        lambda: float(router.services.throughput.enforces),
    )
    metrics.gauge(
        "quorate_router_detours",
        "Storage nodes that this router reaches only through another one.",
        lambda: float(client.forwardings.in_use),
    )
    metrics.counter(
        "quorate_router_index_reads_stale",
        "Reads of global indexes that were answered without a write that this router had seen.",
        lambda: float(sum(cluster.freshness.stale_reads for cluster in router.services.clients)),
    )
    metrics.gauge(
        "quorate_router_http_connections",
        "Open client connections.",
        lambda: float(len(http.connections)),
    )
    metrics.gauge(
        "quorate_router_http_requests_in_flight",
        "HTTP requests that wait for their reply.",
        lambda: float(http.in_flight),
    )
    metrics.gauge(
        "quorate_router_cluster_requests_in_flight",
        "Requests to storage nodes without a final answer.",
        lambda: float(sum(each.in_flight for each in router.services.clients.values())),
    )
    metrics.gauge(
        "quorate_router_links_up",
        "Storage nodes that can be used right now.",
        lambda: float(sum(client.links().values())),
    )
    metrics.gauge(
        "quorate_router_catalog_current",
        "1 while the catalog's change feed is followed, 0 while the map may be old.",
        lambda: float(catalog.is_current),
    )
