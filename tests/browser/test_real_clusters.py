"""The console in a browser on real clusters: how it does at full size, and the pictures of its documentation.

CONSOLE_TABLES (500) tables get 20 partitions each. The pictures follow CONSOLE_MINUTES (15) of traffic, and go to
CONSOLE_PICTURES (the folder of the documentation).
"""

import os
import random
import shutil
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from math import sin
from pathlib import Path

import boto3
import pytest
from playwright.sync_api import expect

from tests.browser.browsing import TELEPHONE, Console, new_context, running_browser
from tests.cluster.harness import CREDENTIALS, ROOT, LocalCluster, split_partitions
from tests.local.console.calls import call, create_table, warm
from tests.support.waiting import wait_until

TABLES = int(os.environ.get("CONSOLE_TABLES", "500"))
PARTITIONS_EACH = 20
MINUTES = float(os.environ.get("CONSOLE_MINUTES", "15"))
PICTURES = Path(os.environ.get("CONSOLE_PICTURES", ROOT / "docs/run/pictures"))
FIRST_VIEW_BYTES_MAX = 300_000
HEAT_TAB = "tab=keys"

pytestmark = pytest.mark.timeout(3600)

_RECEIVED = (
    """() => performance.getEntries().reduce((sum, each) => sum + (each.transferSize ?? 0), 0)"""
)
_NOTE_FIRST_VIEW = """new MutationObserver(() => {
    if (document.querySelector(".zones")) window.firstViewMs ??= performance.now();
}).observe(document, { childList: true, subtree: true })"""


@contextmanager
def running(tmp_path):
    cluster = LocalCluster(tmp_path / "data")
    cluster.start(timeout_s=240)
    try:
        with running_browser() as browser:
            yield cluster, browser
    finally:
        cluster.stop()


def with_partitions(count):
    return [{"Key": "quorate:partitions", "Value": str(count)}]


def first_view(browser, cluster):
    """What a browser without a cache loads for the whole overview, and when that shows the nodes."""
    with new_context(browser) as context:
        context.add_init_script(_NOTE_FIRST_VIEW)
        console = Console(context.new_page(), cluster.http)
        page = console.open(key=None)
        expect(page.get_by_role("heading", name="Storage nodes")).to_be_visible()
        expect(page.locator(".plot canvas").first).to_be_visible()
        assert not console.errors
        received = page.evaluate(_RECEIVED)
        assert received < FIRST_VIEW_BYTES_MAX
        return f"{received / 1000:.0f} kB, {page.evaluate('firstViewMs'):.0f} ms"


def test_many_tables_and_partitions(tmp_path, tell):
    with running(tmp_path) as (cluster, browser):
        dynamodb, names = cluster.client(), [f"table-{number:04}" for number in range(TABLES)]
        tags = with_partitions(PARTITIONS_EACH)
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(lambda name: create_table(dynamodb, name, Tags=tags), names))

        def ask(name, **request):
            return call(cluster.http, name, request, key=None)

        def is_hot():
            warm(dynamodb, names[-1], "hot")
            return ask("HeatMap", table=names[-1])["whole"]["keys"]

        wait_until(lambda: ask("Overview").get("is_healthy"), 600, "health", every_s=3)
        wait_until(is_hot, 120, "a hot key", every_s=1)
        assert ask("Overview")["totals"]["partitions"] == TABLES * PARTITIONS_EACH
        tell(f"{TABLES} tables, {TABLES * PARTITIONS_EACH} partitions")
        for _ in range(7):
            time.sleep(3)  # so that the admin asks the nodes anew
            tell(f"first view: {first_view(browser, cluster)}")

        with new_context(browser) as context:
            console = Console(context.new_page(), cluster.http)
            for route, text in (
                ("tables", names[0]),
                (f"tables/{names[-1]}?{HEAT_TAB}", "pk = hot"),
                ("activity", "Create table"),
            ):
                began = time.monotonic()
                page = console.open(route, key=None)
                expect(page.locator("td", has_text=text).first).to_be_visible()
                tell(f"{route}: {1000 * (time.monotonic() - began):.0f} ms")
                console.check_accessibility()
            assert not console.errors

        cluster.pause(cluster.processes("storagenode")[2]["name"])
        wait_until(lambda: ask("Overview").get("findings"), 120, "a finding", every_s=3)
        time.sleep(20)  # the elections
        tell(f"first view while a node hangs: {first_view(browser, cluster)}")


def shop(dynamodb, stop):
    """About 30 requests a second, in waves. One product is always in demand, and another one for a while."""
    chance, began = random.Random(7), time.monotonic()

    def key(prefix, most):
        return {"pk": {"S": f"{prefix}#{chance.randrange(most)}"}}

    while not stop.is_set():
        phase = (time.monotonic() - began) / (60 * MINUTES)
        product = key("product", 400)
        if chance.random() < 0.3:
            product = {"pk": {"S": "product#1042"}}
        elif 0.25 < phase < 0.55 and chance.random() < 0.8:
            product = {"pk": {"S": "product#winter-sale"}}
        for _ in range(2):
            dynamodb.get_item(TableName="products", Key=product, ConsistentRead=True)
            product = key("product", 400)
        dynamodb.put_item(
            TableName="sessions", Item=key("session", 5000) | {"cart": {"S": "x" * 900}}
        )
        if chance.random() < 0.3:
            dynamodb.put_item(
                TableName="orders", Item=key("order", 10**9) | {"lines": {"S": "x" * 2500}}
            )
        stop.wait(0.08 / (1 + 0.4 * sin(9 * phase)))


def take(page, name):
    path = PICTURES / f"{name}.png"
    page.evaluate("document.activeElement.blur()")
    page.screenshot(path=path)
    if shutil.which("pngquant"):
        subprocess.run(["pngquant", "--force", "--nofs", "--output", path, path], check=True)


def test_pictures(tmp_path):
    with running(tmp_path) as (cluster, browser), ThreadPoolExecutor(1) as pool:
        dynamodb, stop = cluster.client(), threading.Event()
        for name, partitions in (("products", 4), ("orders", 4), ("sessions", 2)):
            create_table(dynamodb, name, Tags=with_partitions(partitions))
        for first in range(0, 400, 25):
            items = (
                {"pk": {"S": f"product#{n}"}, "text": {"S": "x" * 600}}
                for n in range(first, first + 25)
            )
            dynamodb.batch_write_item(
                RequestItems={"products": [{"PutRequest": {"Item": it}} for it in items]}
            )
        boto3.client("cloudwatch", endpoint_url=cluster.http, **CREDENTIALS).put_metric_alarm(
            AlarmName="products-reads",
            AlarmDescription="The catalogue is read more than was planned.",
            Namespace="AWS/DynamoDB",
            MetricName="ConsumedReadCapacityUnits",
            Dimensions=[{"Name": "TableName", "Value": "products"}],
            Statistic="Sum",
            Period=60,
            EvaluationPeriods=1,
            Threshold=3000,
            ComparisonOperator="GreaterThanThreshold",
        )
        traffic = pool.submit(shop, dynamodb, stop)
        try:
            time.sleep(36 * MINUTES)
            hottest = call(cluster.http, "HeatMap", {"table": "products"}, key=None)["partitions"][
                0
            ]
            assert split_partitions(cluster, str(hottest["group"])) == 1
            time.sleep(24 * MINUTES)
            with new_context(browser) as context:
                take_all(Console(context.new_page(), cluster.http))
        finally:
            stop.set()
        traffic.result()


def take_all(console):
    page = console.open(key=None)
    expect(page.locator(".plot canvas")).to_have_count(2)
    page.set_viewport_size({"width": 1280, "height": 1030})
    page.wait_for_timeout(1000)
    take(page, "console-overview")
    page.set_viewport_size(TELEPHONE)
    page.wait_for_timeout(1000)
    take(page, "console-telephone")
    page.set_viewport_size({"width": 1280, "height": 900})
    console.open("activity/audit", key=None)
    expect(page.get_by_role("table", name="Events")).to_be_visible()
    take(page, "console-audit")
    page.get_by_label("Theme").select_option("dark")
    console.open(f"tables/products?{HEAT_TAB}", key=None)
    expect(page.get_by_role("table", name="Hottest partition keys")).to_contain_text("product#1042")
    take(page, "console-heat")
    assert not console.errors
