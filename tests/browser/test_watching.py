"""The overview, the heat map and the activity page."""

from contextlib import closing

from playwright.sync_api import expect

from admin.control.status.work_wording import share_of, show_work
from proto.admin_pb2 import Work
from quorate.testing import Database
from tests.local.console.calls import call, create_table, warm
from tests.support.waiting import wait_until

MARKUP = "<img src=x onerror=alert(1)>"
KEY = f"{MARKUP} ключ 鍵 مفتاح"


def test_overview_and_heat_map_show_a_hot_key(console, server):
    dynamodb = server.client("dynamodb")
    create_table(dynamodb, "heated")

    def is_hot():
        warm(dynamodb, "heated", KEY)
        return call(server.http, "HeatMap", {"table": "heated"})["whole"]["keys"]

    wait_until(is_hot, every_s=0.3)
    page = console.open()
    listed = page.get_by_role("table", name="Busiest tables").get_by_role("link", name="heated")
    wait_until(lambda: listed.count() or warm(dynamodb, "heated", KEY), every_s=0.3)
    expect(page.get_by_role("listitem").filter(has_text="leads")).to_contain_text("Up")
    expect(page.get_by_role("img", name="Latency. Median: latest")).to_be_visible()
    page.get_by_label("Theme").select_option("dark")
    console.check_accessibility()
    console.check_telephone()

    console.open("nowhere")
    page.evaluate(
        """async () => {
            const [{ h, render }, { HeatMap }] = [await import("./lib.js"), await import("./pages/heat/heat.js")];
            const place = document.querySelector("main").appendChild(document.createElement("div"));
            render(h(HeatMap, { table: "heated" }), place);
        }"""
    )
    expect(page.get_by_role("table", name="Hottest partition keys")).to_contain_text(f"pk = {KEY}")
    picture = page.get_by_role("img", name="of the load")
    picture.press("ArrowLeft")
    expect(page.locator(".heat-foot p")).to_contain_text("key range")
    has_ink = (
        "(it) => it.getContext('2d').getImageData(0, 0, it.width, it.height).data.some(Boolean)"
    )
    assert picture.evaluate(has_ink)
    console.check_accessibility()
    console.check_telephone()


def test_the_overview_says_when_the_router_is_gone(console):
    page = console.open()
    expect(page.get_by_role("heading", name="Storage nodes")).to_be_visible()
    page.route("**/api/Overview", lambda route: route.abort())
    expect(page.get_by_role("alert")).to_contain_text("does not answer")
    expect(page.get_by_role("heading", name="All is well")).to_be_hidden()
    page.unroute("**/api/Overview")
    page.get_by_role("button", name="Try again").click()
    expect(page.get_by_role("alert")).to_be_hidden()
    console.errors[:] = [error for error in console.errors if "ERR_FAILED" not in error]


def test_activity_shows_what_a_trigger_gave_up(console, server):
    def handler(event, context):
        raise ValueError(MARKUP)

    create_table(dynamodb := server.client("dynamodb"), "triggering")
    with closing(Database(server.http, root_key=dynamodb._get_credentials())) as db:
        db.triggers.add("triggering", handler, MaximumRetryAttempts=0)
        dynamodb.put_item(TableName="triggering", Item={"pk": {"S": "a"}})
        db.triggers.wait(raises=False)
    page = console.open("activity/triggers")
    row = page.get_by_role("table", name="Triggers").get_by_role("row", name="triggering")
    expect(row).to_contain_text(f"ValueError: {MARKUP}")
    row.get_by_role("link", name="1", exact=True).click()
    expect(page.get_by_role("table", name="Records that were given up")).to_contain_text(
        "RetryAttemptsExhausted"
    )
    console.check_accessibility()
    console.check_telephone()


def test_activity_shows_jobs_and_the_audit_trail(console, server):
    dynamodb = server.client("dynamodb")
    create_table(dynamodb, "audit-trail", "pk", "sk")
    marked = server.client("dynamodb", user_agent_extra=MARKUP.replace(" ", "/"))
    create_table(marked, "audited")
    wanted = {"contains": "audited", "only_changes": True}
    wait_until(lambda: call(server.http, "AuditTrail", wanted)["events"], every_s=0.3)
    page = console.open("activity")
    job = page.get_by_role("table", name="Ended jobs").get_by_role("row", name="audited")
    expect(job).to_contain_text("Create table")

    page.get_by_role("tab", name="Jobs").press("End")
    page.get_by_label("Text in the event").fill("AUDITED")
    page.get_by_label("Only changes").check()
    rows = page.get_by_role("table", name="Events").locator("tbody tr")
    expect(rows).to_have_count(1)
    console.check_accessibility()
    console.check_telephone()
    rows.get_by_role("button", name="CreateTable").press("Enter")
    expect(page.get_by_role("dialog")).to_contain_text("onerror=alert(1)>")
    page.keyboard.press("Escape")
    expect(rows.get_by_role("button")).to_be_focused()


def test_activity_shows_how_far_long_work_is(console, server):
    work = Work(kind="rebuild", node_name=MARKUP, unit="items", done=1, total=4, seconds_left=600)
    answer = call(server.http, "Jobs")
    answer["work"].append({**show_work(work)._asdict(), "share": share_of(work)})
    page = console.open("activity")
    page.route("**/api/Jobs", lambda route: route.fulfill(json=answer))
    row = page.get_by_role("table", name="Progress of long work").get_by_role("row", name="Rebuild")
    expect(row.get_by_role("cell")).to_contain_text([MARKUP, "25 %, 1 of 4 items", "10 minutes"])
    console.check_accessibility()
    console.check_telephone()


def test_an_alarm_that_rings_leads_from_the_overview_to_its_history(console, server):
    cloudwatch, name = server.client("cloudwatch"), f"{MARKUP} a/b?c&d#e"
    cloudwatch.put_metric_data(Namespace="Shop", MetricData=[{"MetricName": "Late", "Value": 9}])
    cloudwatch.put_metric_alarm(
        AlarmName=name,
        AlarmDescription="Parcels are late",
        Namespace="Shop",
        MetricName="Late",
        Statistic="Maximum",
        Period=60,
        EvaluationPeriods=1,
        Threshold=5,
        ComparisonOperator="GreaterThanThreshold",
        TreatMissingData="breaching",
    )
    cloudwatch.set_alarm_state(AlarmName=name, StateValue="ALARM", StateReason=MARKUP)
    page = console.open()
    finding = page.get_by_role("listitem").filter(has_text=f"Alarm: {name}")
    expect(finding).to_contain_text("Parcels are late")
    finding.get_by_role("link").click()
    expect(page.get_by_role("table", name="History")).to_contain_text("to ALARM")
    expect(page.get_by_role("img", name="Late: latest 9")).to_be_visible()
    console.check_accessibility()
    page.get_by_role("link", name="All alarms").click()
    page.get_by_label("State").select_option("In alarm")
    expect(page.get_by_role("row", name="Maximum(Late) > 5")).to_contain_text(name)
    cloudwatch.delete_alarms(AlarmNames=[name])
