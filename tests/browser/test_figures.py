"""Rates, levels and sizes are shown as they are, and what is not known does not pass for 0."""

import re
import time
from contextlib import closing

import pytest
from playwright.sync_api import expect

from admin.control.monitoring.gauges import Gauges
from runtime.history.metrics import Point
from services.metrics.series import CLUSTER, COUNT, minute_of, of_table, series_of
from services.metrics.summaries import single
from tests.browser.browsing import Console
from tests.cluster.harness import running_cluster
from tests.local.advice.past import running_past
from tests.local.console.calls import call, create_table
from tests.support.waiting import wait_until

PAUSED = re.compile(r"Deletions are paused for \d+ min more")
WRITES = "Write units a second"
WRITTEN = {33: 300, 18: 150, 17: 100, 4: 10}
"""By the seconds of the present minute: what routers have recorded by then of 10 writes a second."""
AGES_MIN = (20, 65, 66, 125)


@pytest.fixture(scope="module")
def server(browser, tmp_path_factory):
    """A database whose tables are hours old, and which records no sizes by itself."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Gauges, "_changed_sizes", lambda *_: ())
        with running_past(tmp_path_factory.mktemp("figures"), days=1) as past:
            with closing(past.client("dynamodb")) as dynamodb:
                for name in (*(f"steady{s}" for s in WRITTEN), *(f"aged{m}" for m in AGES_MIN)):
                    create_table(dynamodb, name)
            past.reach_the_present()
            yield past


def record(server, series, values):
    """Store values by their Unix seconds."""
    points = [Point(series, COUNT, at, single(value)) for at, value in values.items()]
    server.run(server.admin.history.metrics.put(points))


def metrics_at(console, table, now_s):
    """Show a table's metrics in a browser whose clock stands at `now_s`, and which hears of no other."""
    console.page.add_init_script(
        f"""Date.now = () => {1000 * now_s};
        const get = Headers.prototype.get;
        Headers.prototype.get = function (name) {{ return name === "date" ? null : get.call(this, name); }};"""
    )
    page = console.open(f"tables/{table}?tab=metrics")
    expect(page.get_by_role("heading", name=WRITES)).to_be_visible()
    return page


def summary(page, title):
    """What a chart says of itself; None if it is blank."""
    chart = page.get_by_role("img", name=re.compile(f"^{title}\\. "))
    return chart.get_attribute("aria-label").removeprefix(f"{title}. ") if chart.count() else None


@pytest.mark.parametrize("elapsed_s", WRITTEN)
def test_a_steady_rate_does_not_plunge_in_the_present_minute(console, server, elapsed_s):
    table, minute = f"steady{elapsed_s}", minute_of(time.time())
    sums = {minute - 120: 600, minute - 60: 600, minute: WRITTEN[elapsed_s]}
    record(server, of_table("ConsumedWriteCapacityUnits", table), sums)
    page = metrics_at(console, table, minute + elapsed_s)
    assert summary(page, WRITES) == "Consumed: latest 10, highest 10"


def test_a_rate_counts_from_the_creation_of_its_table_and_falls_to_0(console):
    rates = """async ([sums, sinceS]) => (await import("./periods.js"))
        .rates(sums, { times: [0, 60, 120, 180], period: 60, nowS: 213 }, sinceS)"""
    page = console.open(key=None)
    assert page.evaluate(rates, [[None, 200, 600, None], 100]) == [None, 10, 10, 0]
    assert page.evaluate(rates, [[None, 10, 600, 300], 119]) == [None, None, 10, 10]


def test_the_present_is_the_routers_also_if_the_browsers_clock_is_a_little_off(console):
    console.page.add_init_script("const now = Date.now; Date.now = () => now() - 20_000")
    page = console.open()
    before_s = time.time()
    now_s = page.evaluate("async () => (await import('./session.js')).clusterNow() / 1000")
    assert before_s - 15 < now_s <= time.time()


@pytest.mark.parametrize("age_min", AGES_MIN)
def test_a_size_holds_until_the_next_is_overdue(console, server, age_min):
    table, minute = f"aged{age_min}", minute_of(time.time())
    for name, value in (("ItemCount", 7), ("TableSizeBytes", 2048)):
        record(server, series_of(CLUSTER, name, TableName=table), {minute - 60 * age_min: value})
    page = metrics_at(console, table, minute + 30)
    if age_min == 125:
        assert summary(page, "Items") is summary(page, "Size") is None
        return
    assert summary(page, "Items") == "Items: latest 7, highest 7"
    assert summary(page, "Size") == "Size: latest 2.0 KB, highest 2.0 KB"
    chart = page.locator(".chart", has=page.get_by_role("img", name=re.compile(r"^Items\.")))
    area = chart.locator(".u-over")
    area.hover(position={"x": area.bounding_box()["width"] - 1, "y": 20})
    expect(chart.locator("time")).to_contain_text(time.strftime("%H:%M", time.gmtime(minute)))
    expect(chart.locator(".legend b")).to_have_text("7" if age_min <= 65 else "–")


def test_the_pause_of_deletions_after_a_restart_is_shown(context, tmp_path):
    flags = "--storage-nodes=1", "--deletion-pause=3600"
    with running_cluster(tmp_path, *flags) as cluster, context.new_page() as page:
        with closing(cluster.client()) as dynamodb:
            create_table(dynamodb, "sessions")
            expiry = {"Enabled": True, "AttributeName": "until"}
            dynamodb.update_time_to_live(TableName="sessions", TimeToLiveSpecification=expiry)
        Console(page, cluster.http).open(key=None)
        expect(page.get_by_role("heading", name="Storage nodes")).to_be_visible()
        expect(page.get_by_text("Deletions are paused")).to_have_count(0)
    with running_cluster(tmp_path, *flags) as cluster, context.new_page() as page:
        console = Console(page, cluster.http)
        console.allow_refusals()  # the admin may not act yet
        console.open(key=None)
        expect(page.get_by_text(PAUSED)).to_be_visible()
        console.check_accessibility()
        console.open("tables/sessions", key=None)
        card = page.locator("section", has=page.get_by_role("heading", name="Time to live"))
        expect(card).to_contain_text("Enabled")
        expect(card.get_by_text(PAUSED)).to_be_visible()
        assert console.errors == []


def test_sizes_are_unknown_while_the_only_node_hangs(context, tmp_path):
    with running_cluster(tmp_path, "--storage-nodes=1") as cluster, context.new_page() as page:
        with closing(cluster.client()) as dynamodb:
            for number in range(9):
                create_table(dynamodb, f"table{number}")
            dynamodb.put_item(TableName="table0", Item={"pk": {"S": "a"}})

        def totals():
            return call(cluster.http, "Overview", key=None).get("totals", {})

        wait_until(lambda: totals().get("item_count") == 1, 60, "the item", every_s=0.5)
        console = Console(page, cluster.http)
        console.allow_refusals()
        console.open(key=None)
        stored = page.locator(".figures > div", has_text="Stored")
        expect(stored).to_contain_text("1 item")
        (node,) = cluster.processes("storagenode")
        cluster.pause(node["name"])
        try:
            expect(stored).to_have_text("Stored–size unknown")
            row = page.get_by_role("table", name="Busiest tables").get_by_role("row", name="table0")
            expect(row.get_by_role("cell")).to_contain_text(["table0", "–", "–", "–", "–"])
            names = ", ".join(f"table{number}" for number in range(9))
            expect(page.get_by_text(f"This concerns {names}.").first).to_be_visible()
            expect(page.get_by_role("alert").filter(has_text="history")).to_be_visible()
            expect(page.get_by_text("No requests in this time.")).to_have_count(0)
        finally:
            cluster.resume(node["name"])
        assert console.errors == []
