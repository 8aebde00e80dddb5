"""The PromQL that ships in deploy/: of Grafana's panels and variables, and of Prometheus' rules."""

import json
import re
from typing import NamedTuple

import yaml

from tests.cluster.harness import ROOT

GRAFANA = ROOT / "deploy" / "grafana"
RULES = ROOT / "deploy" / "prometheus" / "alerts.yml"
DASHBOARDS = {
    path.stem: json.loads(path.read_text()) for path in sorted(GRAFANA.glob("dashboards/*.json"))
}
VARIABLE = re.compile(r"\$([a-z_]+)")


class Query(NamedTuple):
    """An expression, where it stands, and the labels that its legend or annotation shows."""

    place: str
    expression: str
    labels: frozenset[str]


def panel_queries(dashboard: dict) -> list[Query]:
    return [
        Query(
            f"{panel['title']}: {target['legendFormat']}",
            target["expr"],
            frozenset(re.findall(r"{{(\w+)}}", target["legendFormat"])),
        )
        for panel in dashboard["panels"]
        for target in panel.get("targets", ())
    ]


def variables(dashboard: dict) -> dict[str, tuple[str, str]]:
    """The selector and the label that each variable takes its values from."""
    return {
        each["name"]: re.fullmatch(r"label_values\((.+), (\w+)\)", each["query"]).groups()
        for each in dashboard["templating"]["list"]
        if each["type"] == "query"
    }


def rules() -> list[dict]:
    return [
        rule for group in yaml.safe_load(RULES.read_text())["groups"] for rule in group["rules"]
    ]


def rule_queries() -> list[Query]:
    """Without their `unless` clauses, which leave no series of a healthy cluster."""
    return [
        Query(
            rule["alert"],
            re.sub(r" unless (on \([^)]*\))?[^()]+", "", rule["expr"]),
            frozenset(re.findall(r"\$labels\.(\w+)", rule["annotations"]["summary"])),
        )
        for rule in rules()
    ]


def filled(expression: str, values: dict[str, str]) -> str:
    """As Grafana sends it. A variable without a value stands at All."""
    values = {"__rate_interval": "1m", **values}
    return VARIABLE.sub(lambda name: values.get(name[1], ".*"), expression)


def metrics_in(expression: str) -> set[str]:
    return set(re.findall(r"\b(?:quorate_\w+|process_\w+|up)\b", expression))
