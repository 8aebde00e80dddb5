"""Renders metrics for Prometheus line by line, so that the caller can do other work in between.

The client library renders everything at once, which takes a storage node with a thousand replicas 0.1 s of CPU and
more. A collector with many samples wraps them with `lazily`, so that they too are made one by one.
"""

from collections.abc import Callable, Iterable, Iterator
from typing import Final, TypeVar, cast

from prometheus_client import CollectorRegistry
from prometheus_client.core import Metric
from prometheus_client.samples import Sample
from prometheus_client.utils import floatToGoString

_TEXT_TYPES: Final = {
    "info": "gauge",
    "stateset": "gauge",
    "gaugehistogram": "histogram",
    "unknown": "untyped",
}
_NAME_ENDS: Final = {"counter": "_total", "info": "_info"}
_GAUGES_OF_THEIR_OWN: Final = ("_created", "_gsum", "_gcount")
"""Samples that the text format has as another metric."""

Family = TypeVar("Family", bound=Metric)


class _Samples(Iterable[Sample]):
    """An iterable of samples that are generated anew for each reader."""

    def __init__(self, make: Callable[[], Iterator[Sample | None]]) -> None:
        self.make = make

    def __iter__(self) -> Iterator[Sample]:
        return (sample for sample in self.make() if sample is not None)


def lazily(family: Family, make: Callable[[], Iterator[Sample | None]]) -> Family:
    """Return the family with samples that are generated while they are read.

    Other work may run between two samples, and wherever `make` yields None, which lets a slow sample pause.
    """
    family.samples = cast("list[Sample]", _Samples(make))
    return family


def exposition(registry: CollectorRegistry, cluster_id: str = "") -> Iterator[str]:
    """The text that `prometheus_client.generate_latest` makes, in pieces of up to two lines. Names of metrics and
    labels are letters, digits and underscores.

    A `cluster_id` becomes the first label of every sample, since one Prometheus may scrape several clusters.
    """
    common = [f'cluster_id="{_escaped(cluster_id)}"'] if cluster_id else []
    for metric in registry.collect():
        name = metric.name + _NAME_ENDS.get(metric.type, "")
        yield _head(name, metric, _TEXT_TYPES.get(metric.type, metric.type))
        others: dict[str, list[str]] = {}
        own = {metric.name + end for end in _GAUGES_OF_THEIR_OWN}
        samples: Iterable[Sample] = metric.samples
        for sample in samples.make() if isinstance(samples, _Samples) else samples:
            if sample is None:
                yield ""
            elif sample.name in own:
                others.setdefault(sample.name, []).append(_line(sample, common))
            else:
                yield _line(sample, common)
        for other, lines in sorted(others.items()):
            yield _head(other, metric, "gauge")
            yield from lines


def _head(name: str, metric: Metric, kind: str) -> str:
    text = metric.documentation.replace("\\", r"\\").replace("\n", r"\n")
    return f"# HELP {name} {text}\n# TYPE {name} {kind}\n"


def _line(sample: Sample, common: list[str]) -> str:
    pairs = common + [f'{name}="{_escaped(text)}"' for name, text in sorted(sample.labels.items())]
    labels = f"{{{','.join(pairs)}}}" if pairs else ""
    value = floatToGoString(sample.value)  # type: ignore[no-untyped-call]
    return f"{sample.name}{labels} {value}\n"


def _escaped(text: str) -> str:
    if text.isalnum():
        return text
    return text.replace("\\", r"\\").replace("\n", r"\n").replace('"', r"\"")
