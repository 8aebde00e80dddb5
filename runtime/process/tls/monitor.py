"""Metrics and warnings about a process's certificates."""

import asyncio
import logging
from collections.abc import Callable, Iterator, Mapping
from typing import Final

from cryptography import x509
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from runtime.process.tls.ports import TlsPorts
from runtime.process.tls.roles import WARNING_DAYS, WARNING_SHARE

log = logging.getLogger(__name__)

CHECK_INTERVAL_S: Final = 60.0
WARNING_INTERVAL_S: Final = 3600.0
_DAY_S: Final = 86_400


class TlsMonitor(Collector):
    """Watches the certificates of a process, by their use: `endpoint`, `cluster`, `region` or `stretch`."""

    def __init__(self, uses: Mapping[str, TlsPorts], wall_clock: Callable[[], float]) -> None:
        self._uses = uses
        self._wall_clock = wall_clock
        self._warned_at: dict[tuple[str, str], float] = {}

    def start(self) -> None:
        """Call `check` now, and then regularly for as long as the loop runs."""
        asyncio.get_running_loop().call_later(CHECK_INTERVAL_S, self.start)
        self.check()

    def check(self) -> None:
        """Read changed files, and warn once an hour of each certificate that should have been renewed by now."""
        now = self._wall_clock()
        for use, ports in self._uses.items():
            ports.connections.forget_logged()
            for which, certificate in ports.folder.current(retries=True).expiring().items():
                days = (certificate.not_valid_after_utc.timestamp() - now) / _DAY_S
                days_min = min(WARNING_DAYS, WARNING_SHARE * _lifetime_s(certificate) / _DAY_S)
                is_due = now - self._warned_at.get((use, which), 0.0) >= WARNING_INTERVAL_S
                if days < days_min and is_due:
                    self._warned_at[use, which] = now
                    log.warning(
                        "certificate expires soon" if days > 0 else "certificate has expired",
                        extra={
                            "folder": str(ports.folder.path),
                            "certificate": which,
                            "days_left": round(days, 1),
                        },
                    )

    def collect(self) -> Iterator[Metric]:
        """The metrics, of the files as they are now."""
        seconds = GaugeMetricFamily(
            "quorate_tls_certificate_remaining_seconds",
            "Time until the process's own certificate, or its authority, expires.",
            labels=("use", "certificate"),
        )
        days = GaugeMetricFamily(
            "quorate_tls_certificate_days_left",
            "As quorate_tls_certificate_remaining_seconds, which takes its place, in days.",
            labels=("use", "certificate"),
        )
        lifetime = GaugeMetricFamily(
            "quorate_tls_certificate_lifetime_seconds",
            "Time from the start to the end of that certificate's validity.",
            labels=("use", "certificate"),
        )
        trusted = GaugeMetricFamily(
            "quorate_tls_trusted_authorities",
            "Authorities in ca.crt; the label names the one that the process's own certificate is under.",
            labels=("use", "issuer"),
        )
        for use, ports in self._uses.items():
            current = ports.folder.current()
            for which, certificate in current.expiring().items():
                remaining_s = certificate.not_valid_after_utc.timestamp() - self._wall_clock()
                seconds.add_metric((use, which), remaining_s)
                days.add_metric((use, which), remaining_s / _DAY_S)
                lifetime.add_metric((use, which), _lifetime_s(certificate))
            issuer = current.issuer().rfc4514_string()
            trusted.add_metric((use, issuer), len(current.authorities))
        yield seconds
        yield days
        yield lifetime
        yield trusted
        yield self._by_use(
            GaugeMetricFamily,
            "quorate_tls_reload_failed",
            "1 while the files on disk cannot be used, and earlier ones are.",
            lambda ports: bool(ports.folder.failure),
        )
        yield self._by_use(
            GaugeMetricFamily,
            "quorate_tls_required",
            "1 if connections without TLS are refused.",
            lambda ports: not ports.allows_plain,
        )
        yield self._by_use(
            GaugeMetricFamily,
            "quorate_tls_plain_connections",
            "Open connections that were accepted without TLS.",
            lambda ports: ports.connections.plain_open,
        )
        yield self._by_use(
            CounterMetricFamily,
            "quorate_tls_plain_accepted",
            "Connections that were accepted without TLS.",
            lambda ports: ports.connections.plain_accepted,
        )
        yield self._by_use(
            CounterMetricFamily,
            "quorate_tls_refused",
            "Failed handshakes of links and HTTPS, and gRPC calls by the wrong role.",
            lambda ports: ports.connections.refused,
        )

    def _by_use(
        self,
        kind: type[GaugeMetricFamily | CounterMetricFamily],
        name: str,
        text: str,
        value: Callable[[TlsPorts], int],
    ) -> Metric:
        family = kind(name, text, labels=("use",))
        for use, ports in self._uses.items():
            family.add_metric((use,), float(value(ports)))
        return family


def _lifetime_s(certificate: x509.Certificate) -> float:
    return (certificate.not_valid_after_utc - certificate.not_valid_before_utc).total_seconds()
