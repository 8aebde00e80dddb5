"""A real Prometheus scrapes a real cluster under traffic, and runs every query of the dashboards and rules.

The cluster has three storage nodes, TLS inside, a second region, and an archive.
"""

import re
import subprocess
import threading
import time
from contextlib import contextmanager, suppress

import boto3
import pytest
from botocore.exceptions import ClientError

from tests.cluster.harness import CREDENTIALS, http_get
from tests.cluster.prometheus import scraping
from tests.cluster.regions import THERE, quorate, running_regions
from tests.conformance.tables import create_request
from tests.local.database import INDEX, STREAM
from tests.local.traces.queries import (
    DASHBOARDS,
    filled,
    metrics_in,
    panel_queries,
    rule_queries,
    variables,
)
from tests.support.triggers import connect, url_function
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.needs("prometheus", "promtool"), pytest.mark.timeout(900)]

TIMEOUT_S = 120
ONLY_AFTER_EVENTS = {
    "quorate_router_auth_refusals_total",
    "quorate_admin_partition_splits_total",
    "quorate_admin_passes_failed_total",
    "quorate_admin_replica_moves_total",
    "quorate_storagenode_item_collection_used_ratio",
}
"""They have no series until something happens that does not happen here. Their processes must declare them."""
OLDER_NAMES = {"quorate_tls_certificate_days_left": "quorate_tls_certificate_remaining_seconds"}
"""Names that break the conventions and stay for those who use them, each with its successor."""


def make_tables(db) -> None:
    """`orders` has an index, an archive, a trigger and a replica. `narrow` has one unit of each kind."""
    units = {"ReadCapacityUnits": 1, "WriteCapacityUnits": 1}
    db.create_table(**create_request("orders", "S", **INDEX, **STREAM))
    db.create_table(
        **create_request("narrow", "S", BillingMode="PROVISIONED", ProvisionedThroughput=units)
    )
    for name in ("orders", "narrow"):
        db.get_waiter("table_exists").wait(
            TableName=name, WaiterConfig={"Delay": 1, "MaxAttempts": 90}
        )
    functions = boto3.client("lambda", endpoint_url=db.meta.endpoint_url, **CREDENTIALS)
    url_function(functions, db.meta.endpoint_url)  # never called: nothing passes the filter
    stream = db.describe_table(TableName="orders")["Table"]["LatestStreamArn"]
    connect(functions, stream, FilterCriteria={"Filters": [{"Pattern": '{"eventName": ["none"]}'}]})
    recovery = {"PointInTimeRecoveryEnabled": True}
    db.update_continuous_backups(TableName="orders", PointInTimeRecoverySpecification=recovery)
    db.update_table(TableName="orders", ReplicaUpdates=[{"Create": {"RegionName": THERE}}])


@contextmanager
def traffic(db):
    """A few requests of many kinds each second."""
    done = threading.Event()

    def run() -> None:
        while not done.wait(1):
            key = {"pk": {"S": str(time.time())}}
            item = {"TableName": "orders", "Item": {**key, "g": {"S": "x"}}}
            with suppress(ClientError):
                db.put_item(**item)
                db.get_item(TableName="orders", Key=key)
                db.scan(TableName="orders", IndexName="byg", Limit=1)
                db.transact_write_items(TransactItems=[{"Put": item}])
                db.get_item(TableName="narrow", Key=key)
                db.put_item(TableName="narrow", Item={**key, "fill": {"B": bytes(100_000)}})
            with suppress(ClientError):
                db.get_item(TableName="missing", Key=key)

    thread = threading.Thread(target=run)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()


@pytest.fixture(scope="module")
def region(tmp_path_factory):
    folder = tmp_path_factory.mktemp("regions")
    assert quorate("certs", "create", str(folder / "certs")).returncode == 0
    flags = ("--no-restart", "--throughput=enforce", "--cluster-tls", str(folder / "certs"))
    with running_regions(folder, flags=flags) as (here, _):
        yield here


@pytest.fixture(scope="module")
def prometheus(region, tmp_path_factory):
    db = region.client(retries={"total_max_attempts": 1})
    make_tables(db)
    quota = quorate("quota", "set", "ord", "--bytes=1GiB", f"--data-dir={region.data_dir}")
    assert quota.returncode == 0, quota.stderr
    with (
        scraping(region.processes(), tmp_path_factory.mktemp("prometheus")) as running,
        traffic(db),
    ):
        for metric in (
            "quorate_storagenode_replication_latency_seconds_count",
            "quorate_router_throttled_requests_total",
            "quorate_router_transactions_total",
        ):
            wait_until(lambda m=metric: running.series(f"rate({m}[1m]) > 0"), TIMEOUT_S, metric, 1)
        yield running


@pytest.fixture(scope="module")
def chosen(region):
    """The variables of a dashboard that shows this cluster."""
    return {"cluster": region.status()["cluster_id"]}


def faults_of(prometheus, queries) -> list[str]:
    """What is wrong with these queries after a few scrapes."""
    declared = set(prometheus.ask("metadata"))
    for _ in range(10):
        known = set(prometheus.ask("label/__name__/values")) | (ONLY_AFTER_EVENTS & declared)
        faults = []
        for place, expression, labels in queries:
            series, metrics = prometheus.series(expression), metrics_in(expression)
            if not metrics or metrics - known:
                faults.append(f"{place}: no metric {metrics - known}")
            elif not series and not metrics & ONLY_AFTER_EVENTS:
                faults.append(f"{place}: no data")
            # A table's own series has an empty `index`, which Prometheus leaves out.
            elif series and (lacking := labels - {"index"}.union(*series)):
                faults.append(f"{place}: no label {lacking}")
        if not faults:
            break
        failed = {fault.rpartition(": no ")[0] for fault in faults}
        queries = [query for query in queries if query.place in failed]
        time.sleep(3)
    return faults


@pytest.mark.parametrize("dashboard", DASHBOARDS.values(), ids=DASHBOARDS)
def test_every_panel_has_data_and_the_labels_of_its_legend(prometheus, chosen, dashboard):
    queries = [
        query._replace(expression=filled(query.expression, chosen))
        for query in panel_queries(dashboard)
    ]
    assert faults_of(prometheus, queries) == []


@pytest.mark.parametrize(
    ("name", "variable", "value", "title"),
    [
        ("cluster", "router", "router-0", "Requests by router"),
        ("cluster", "operation", "GetItem", "Requests by operation"),
        ("tables", "table", "narrow", "Consumed write units"),
        ("storage-nodes", "zone", "az2", "Busy"),
        ("storage-nodes", "node", "storage-az3-0", "Entries behind"),
    ],
)
def test_a_variable_offers_values_and_narrows_panels(
    prometheus, chosen, name, variable, value, title
):
    selector, label = variables(DASHBOARDS[name])[variable]
    assert value in prometheus.ask(f"label/{label}/values", **{"match[]": filled(selector, chosen)})
    (query,) = (
        each for each in panel_queries(DASHBOARDS[name]) if each.place.startswith(f"{title}:")
    )
    shown = prometheus.series(filled(query.expression, chosen | {variable: value}))
    assert [series[label] for series in shown] == [value]


def test_every_rule_compares_series_that_exist(prometheus):
    queries = []
    for query in rule_queries():
        prometheus.series(query.expression)
        measure = re.fullmatch(r"(.+) (?:[<>]=?|==) [\d.]+", query.expression)[1]
        # No request need have failed here.
        queries.append(query._replace(expression=measure.replace('"5.."', '"[45].."')))
    assert faults_of(prometheus, queries) == []
    (group,) = prometheus.ask("rules")["groups"]
    assert [rule["health"] for rule in group["rules"]] == ["ok"] * len(queries)
    assert [rule["name"] for rule in group["rules"] if rule["state"] == "firing"] == []


def test_every_series_has_the_id_of_its_cluster(prometheus, chosen):
    ours = '{__name__=~"(quorate|process|python)_.+"}'
    assert {each.get("cluster_id") for each in prometheus.series(ours)} == {chosen["cluster"]}
    for dashboard in DASHBOARDS.values():
        selector, label = variables(dashboard)["cluster"]
        offered = prometheus.ask(f"label/{label}/values", **{"match[]": selector})
        assert offered == [chosen["cluster"]]


@pytest.mark.parametrize("role", ["storagenode", "router", "admin"])
def test_names_follow_the_conventions(prometheus, region, role):
    text = http_get(region.processes(role)[0]["metrics"], 30)[1]
    assert f"quorate_{role}_" in text
    done = subprocess.run(
        ["promtool", "check", "metrics"], input=text, capture_output=True, text=True, check=False
    )
    complaints = (done.stdout + done.stderr).splitlines()
    assert [line for line in complaints if line.split()[0] not in OLDER_NAMES] == []
    assert complaints, "promtool knows the older names for what they are"
    assert all(f"\n{OLDER_NAMES[line.split()[0]]}" in text for line in complaints)


def test_a_killed_node_shows_in_panels_and_rules(prometheus, chosen, region):
    down, leaderless, *_ = (
        filled(each.expression, chosen) for each in panel_queries(DASHBOARDS["cluster"])
    )
    wait_until(lambda: prometheus.value(down) == 0, TIMEOUT_S, "all are up", 1)
    region.kill("storage-az1-0")
    alarm = 'ALERTS{alertname="QuorateProcessDown", instance="storage-az1-0"}'
    wait_until(lambda: prometheus.series(alarm), TIMEOUT_S, "the rule holds", 1)
    assert prometheus.value(down) >= 1
    wait_until(lambda: prometheus.value(leaderless) == 0, TIMEOUT_S, "others lead", 1)
    region.restart("storage-az1-0")
    wait_until(lambda: prometheus.value(down) == 0, TIMEOUT_S, "it is back", 1)
