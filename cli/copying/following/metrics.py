"""Serves the replicators' progress to Prometheus."""

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from typing import Final

from prometheus_client import CollectorRegistry, start_http_server
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from cli.base.failures import CommandFailed
from cli.client.replicator_state import Phase, Progress
from cli.copying.following.replicator import Replicator
from runtime.settings.addresses import format_address, parse_listen

_Figure = tuple[
    type[CounterMetricFamily | GaugeMetricFamily], str, str, Callable[[Progress], float]
]
_FIGURES: Final[tuple[_Figure, ...]] = (
    (GaugeMetricFamily, "loading", "1 during the load.", lambda p: p.phase is Phase.LOADING),
    (CounterMetricFamily, "loaded_items", "Items that the load has written.", lambda p: p.loaded),
    (GaugeMetricFamily, "expected_items", "Items that the load expects.", lambda p: p.expected),
    (CounterMetricFamily, "changes", "Stream records that were applied.", lambda p: p.changes),
    (GaugeMetricFamily, "lag_seconds", "How far the target is behind.", lambda p: p.lag_s),
    (
        GaugeMetricFamily,
        "ready",
        "1 while the switch can begin.",
        lambda p: p.is_ready and not p.skipped,
    ),
    (GaugeMetricFamily, "skipped_items", "Refused items that were skipped.", lambda p: p.skipped),
    (GaugeMetricFamily, "shards", "Shards that are being read.", lambda p: p.shards),
)


class _Replicators(Collector):
    def __init__(self, replicators: Mapping[str, Replicator]) -> None:
        self._replicators = replicators

    def collect(self) -> Iterator[Metric]:
        tables = {name: each.progress() for name, each in self._replicators.items()}
        for kind, name, text, read in _FIGURES:
            family = kind(f"quorate_follow_{name}", text, labels=["table"])
            for table, progress in tables.items():
                if (
                    progress.current_at
                ):  # else its state is not known yet, and a lag of 0 would mislead
                    family.add_metric([table], float(read(progress)))
            yield family
        text = "Attempts that were repeated because a side throttled or did not answer."
        retries = CounterMetricFamily("quorate_follow_retries", text, labels=["table"])
        for table, replicator in self._replicators.items():
            retries.add_metric([table], replicator.retries)
        yield retries


@contextmanager
def serve_metrics(address: str, replicators: Mapping[str, Replicator]) -> Iterator[str]:
    """Serve at `HOST:PORT`, or at a bare port on loopback, and yield the URL. Raises `CommandFailed`."""
    registry = CollectorRegistry()
    registry.register(_Replicators(replicators))
    try:
        host, port = parse_listen(f"127.0.0.1:{address}" if address.isdigit() else address)
        server, thread = start_http_server(port, host, registry)
    except (OSError, ValueError) as error:
        raise CommandFailed(f"--metrics {address}: {error}") from None
    try:
        yield f"http://{format_address(host, server.server_port)}/metrics"
    finally:
        server.shutdown()
        server.server_close()
        thread.join()
