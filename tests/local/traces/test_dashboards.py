"""What can be said of Grafana's dashboards without a Prometheus. `test_prometheus.py` runs their queries."""

import re
from functools import cache
from itertools import product

import pytest
import yaml
from prometheus_client import REGISTRY

from tests.cluster.harness import ROOT
from tests.local.traces.queries import (
    DASHBOARDS,
    GRAFANA,
    VARIABLE,
    metrics_in,
    panel_queries,
    rules,
    variables,
)

each_dashboard = pytest.mark.parametrize("dashboard", DASHBOARDS.values(), ids=DASHBOARDS)


@cache
def names_in(package: str) -> set[str]:
    """The words that end a string in a package's code. A metric's name may follow a prefix there."""
    code = "\n".join(path.read_text() for path in (ROOT / package).rglob("*.py"))
    return set(re.findall(r'["}](\w+)"', code))


def exists(metric: str) -> bool:
    if not metric.startswith("quorate_"):
        return metric == "up" or REGISTRY.get_sample_value(metric) is not None
    stem = re.sub(r"_(total|bucket)$", "", metric)
    _, process, short = stem.split("_", 2)
    if process == "storagenode":
        return bool({stem, short} & names_in(process))
    packages = (process,) if process in ("router", "admin") else ("runtime", "storagenode", "admin")
    return any(stem in names_in(package) for package in packages)


@each_dashboard
def test_every_metric_is_one_of_the_code(dashboard):
    expressions = [query.expression for query in panel_queries(dashboard)]
    expressions += [selector for selector, _ in variables(dashboard).values()]
    metrics = metrics_in(" ".join(expressions))
    assert len(metrics) > 10
    assert [metric for metric in metrics if not exists(metric)] == []
    assert not exists("quorate_router_busy_ratio"), "that is a storage node's"


@each_dashboard
def test_variables_are_declared_and_used(dashboard):
    used = {
        name for query in panel_queries(dashboard) for name in VARIABLE.findall(query.expression)
    }
    assert used == {*variables(dashboard), "__rate_interval"}
    for panel in dashboard["panels"]:
        for each in (panel, *panel["targets"]) if panel["type"] != "row" else ():
            assert each["datasource"] == {"type": "prometheus", "uid": "${datasource}"}


@each_dashboard
def test_a_dashboard_shows_one_cluster_at_a_time(dashboard):
    (choice,) = (each for each in dashboard["templating"]["list"] if each["name"] == "cluster")
    assert (choice["multi"], choice["includeAll"]) == (False, False)
    expressions = [query.expression for query in panel_queries(dashboard)]
    expressions += [each for name, (each, _) in variables(dashboard).items() if name != "cluster"]
    # Prometheus makes `up` itself, so it has no cluster until it is matched with a series of its process.
    unbound = re.compile(
        r'\b(quorate|process)_\w+\b(?!\{cluster_id="\$cluster")|\bup\b(?!\{[^}]*\} and ignoring )'
    )
    assert [each for each in expressions if unbound.search(each)] == []


def mixes_clusters(expression: str) -> bool:
    """Whether an aggregation or a match of the expression drops the label `cluster_id`."""
    aggregations = "sum|min|max|avg|group|count|count_values|stddev|stdvar|topk|bottomk|quantile"
    bare = re.sub(r'"[^"]*"|\bby \(cluster_id\b[^)]*\)|\{[^}]*\}', lambda m: m[0][0], expression)
    # That is the rule's last resort, for a Prometheus that finds no cluster at all.
    bare = bare.removesuffix(" or on (job) 0 * absent(up{)) == 0")
    return bool(
        re.search(rf"\b({aggregations})\b(?! b )|\bon\b(?! \(cluster_id\b)", bare)
        or re.search(r"\b(ignoring|scalar|vector|absent|absent_over_time)\b", bare)
    )


def test_no_rule_mixes_clusters():
    assert [rule["alert"] for rule in rules() if mixes_clusters(rule["expr"])] == []
    for wrong in ("max(a)", "sum by (group) (a)", "a and on (instance) b", "a or vector(0)"):
        assert mixes_clusters(wrong)


@each_dashboard
def test_panels_have_a_place_and_an_id_of_their_own(dashboard):
    panels = dashboard["panels"]
    assert len({panel["id"] for panel in panels}) == len(panels)
    cells = [
        cell
        for at in (panel["gridPos"] for panel in panels)
        for cell in product(range(at["x"], at["x"] + at["w"]), range(at["y"], at["y"] + at["h"]))
    ]
    assert len(set(cells)) == len(cells)
    assert max(x for x, _ in cells) == 23


def test_provisioning_fits_the_deployment():
    def read(path):
        return yaml.safe_load(path.read_text())

    assert [each["uid"] for each in DASHBOARDS.values()] == [
        f"quorate-{name}" for name in ("cluster", "storage-nodes", "tables")
    ]
    (source,) = read(GRAFANA / "provisioning/datasources/prometheus.yml")["datasources"]
    scraping = read(ROOT / "deploy/prometheus/prometheus.yml")["global"]
    assert source["jsonData"]["timeInterval"] == scraping["scrape_interval"]
    (provider,) = read(GRAFANA / "provisioning/dashboards/quorate.yml")["providers"]
    volumes = read(GRAFANA / "compose.yml")["services"]["grafana"]["volumes"]
    assert f"./grafana/dashboards:{provider['options']['path']}:ro" in volumes
