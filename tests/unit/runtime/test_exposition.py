"""Metrics as text, compared with what the client library makes of them."""

from prometheus_client import (
    CollectorRegistry,
    Counter,
    Enum,
    Gauge,
    Histogram,
    Info,
    PlatformCollector,
    Summary,
    generate_latest,
)
from prometheus_client.core import GaugeMetricFamily
from prometheus_client.parser import text_string_to_metric_families
from prometheus_client.samples import Sample

from runtime.process.exposition import exposition, lazily


class Many:
    """As collectors of ours."""

    def collect(self):
        values = [
            0,
            1,
            -1.5,
            123456789.25,
            5e-324,
            1e300,
            float("inf"),
            float("-inf"),
            float("nan"),
        ]

        def samples():
            for number, value in enumerate(values):
                yield Sample("many", {"group": str(number), "role": "leader"}, value)

        yield lazily(GaugeMetricFamily("many", "Many."), samples)
        yield lazily(GaugeMetricFamily("none", "None."), lambda: iter(()))


def test_the_text_is_that_of_the_library():
    registry = CollectorRegistry()
    registry.register(Many())
    PlatformCollector(registry)
    labels = ["table", "index"]
    requests = Counter("requests", "Requests\\ of\nall.", labels, registry=registry)
    for table in ('with "quotes"', "with\nlines", "with\\ this", "größer", "plain", ""):
        requests.labels(table, "i").inc(3)
    Gauge("depth", "Depth.", registry=registry).set(2.5)
    Histogram("seconds", "Seconds.", ["kind"], registry=registry).labels("a").observe(0.3)
    Summary("sizes", "Sizes.", registry=registry).observe(3)
    Info("build", "Build.", registry=registry).info({"version": "1"})
    Enum("state", "State.", states=["on", "off"], registry=registry).state("off")
    text = "".join(exposition(registry)).encode()
    assert text == generate_latest(registry)
    plain, labelled = (
        [
            (each.name, each.labels, str(each.value))
            for family in text_string_to_metric_families(page)
            for each in family.samples
        ]
        for page in (text.decode(), "".join(exposition(registry, "c1")))
    )
    assert labelled == [
        (name, labels | {"cluster_id": "c1"}, value) for name, labels, value in plain
    ]
    assert b'many{group="3",role="leader"} 1.2345678925e+08\n' in text
