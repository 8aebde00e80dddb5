"""A real Prometheus that scrapes real processes."""

import json
import subprocess
from contextlib import contextmanager
from urllib.parse import urlencode, urlsplit

import yaml

from tests.cluster.harness import http_get
from tests.local.traces.queries import RULES
from tests.support.ports import free_ports
from tests.support.waiting import wait_until


class Prometheus:
    """The API of a running one."""

    def __init__(self, url: str) -> None:
        self.url = url

    def ask(self, path: str, **arguments):
        status, text = http_get(f"{self.url}/api/v1/{path}?{urlencode(arguments)}", 60)
        assert status == 200, (arguments, text)
        return json.loads(text)["data"]

    def series(self, expression: str) -> list[dict]:
        """The labels of each series that the expression has a number for."""
        found = self.ask("query", query=expression)["result"]
        return [each["metric"] for each in found if each["value"][1] not in ("NaN", "+Inf")]

    def value(self, expression: str) -> float:
        (found,) = self.ask("query", query=expression)["result"]
        return float(found["value"][1])


@contextmanager
def scraping(processes, folder):
    """A Prometheus with the jobs and labels of deploy/prometheus/prometheus.yml, and its rules."""
    jobs = []
    for role in ("storagenode", "router", "admin"):
        targets = []
        for process in (each for each in processes if each["role"] == role):
            labels = {"instance": process["name"]}
            if role == "storagenode":
                labels["az"] = process["argv"][process["argv"].index("--az") + 1]
            targets.append({"targets": [urlsplit(process["metrics"]).netloc], "labels": labels})
        jobs.append({"job_name": role, "static_configs": targets})
    pace = {"scrape_interval": "3s", "evaluation_interval": "3s"}
    config = {"global": pace, "rule_files": [str(RULES)], "scrape_configs": jobs}
    (folder / "prometheus.yml").write_text(yaml.safe_dump(config))
    address = f"127.0.0.1:{free_ports(1)[0]}"
    flags = ("--config.file=prometheus.yml", "--storage.tsdb.path=tsdb", "--log.level=warn")
    with subprocess.Popen(
        ["prometheus", *flags, f"--web.listen-address={address}"], cwd=folder
    ) as process:
        try:
            wait_until(lambda: http_get(f"http://{address}/-/ready")[0] == 200, 60, "ready", 0.5)
            yield Prometheus(f"http://{address}")
        finally:
            process.kill()
