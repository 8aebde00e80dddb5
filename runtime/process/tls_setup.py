"""Turns the TLS flags of a process into its `Platform`. Without them, `cryptography` is not imported."""

import argparse
import logging
from dataclasses import replace
from typing import TYPE_CHECKING

from runtime.process.network import machine_network
from runtime.process.platform import Platform
from runtime.settings.setting import ROUTER
from runtime.settings.stretch import STRETCH_TLS

if TYPE_CHECKING:
    from runtime.process.tls.ports import TlsPorts

log = logging.getLogger(__name__)


def with_tls(platform: Platform, flags: argparse.Namespace, role: str) -> Platform:
    """The platform with the TLS that the flags ask for. Its certificates are watched on the running loop.

    Raises:
        BadCertificates: A folder cannot be used. This is an `OSError`.
    """
    endpoint_folder = flags.tls if role == ROUTER else None
    stretch_folder = flags.stretch_tls if role in STRETCH_TLS.of else None
    if not (endpoint_folder or flags.cluster_tls or flags.region_tls or stretch_folder):
        return platform
    from runtime.process.tls.cluster import ClusterTls, StretchTls
    from runtime.process.tls.monitor import TlsMonitor
    from runtime.process.tls.ports import EndpointTls

    uses: dict[str, TlsPorts] = {}
    if endpoint_folder:
        endpoint = uses["endpoint"] = EndpointTls(endpoint_folder, flags.tls_mode)
        platform = replace(platform, endpoint_tls=endpoint)
    if flags.cluster_tls:
        cluster = uses["cluster"] = ClusterTls(flags.cluster_tls, role, flags.cluster_tls_mode)
        platform = replace(
            platform,
            network=machine_network(cluster.dial_link, cluster.accept_link),
            grpc_server=cluster.grpc_server,
            bind_grpc=cluster.bind_grpc,
            open_channel=cluster.open_channel,
            region_channel=platform.open_channel,
        )
    if flags.region_tls:
        uses["region"] = flags.region_tls
        platform = replace(platform, region_channel=flags.region_tls.open_channel)
    if stretch_folder:
        stretch = uses["stretch"] = StretchTls(stretch_folder)
        platform = replace(platform, stretch_network=machine_network(stretch.dial_link))
    for use, ports in uses.items():
        if ports.allows_plain:
            log.warning("connections without TLS are still accepted", extra={"use": use})
    monitor = TlsMonitor(uses, platform.wall_clock)
    platform.registry.register(monitor)
    monitor.start()
    return replace(platform, tls_uses=uses)
