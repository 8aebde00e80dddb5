"""The page Advice, on a database that has a week behind it."""

import pytest
from playwright.sync_api import expect

from admin.control.monitoring.advice import service
from services.advice.prices import shipped_text
from tests.local.advice.scene import EXPECTED, HOT_KEY, running_scene


@pytest.fixture(scope="module")
def server(browser, tmp_path_factory):
    with running_scene(tmp_path_factory.mktemp("advice")) as scene:
        yield scene


@pytest.fixture(autouse=True)
def pages_by_count(monkeypatch):
    """Else a slow machine would get more of them."""
    monkeypatch.setattr(service, "PAGE_S", 600)


def test_everything_page_by_page(console, server, monkeypatch):
    monkeypatch.setattr(service, "PAGE_SUBJECTS_MAX", 4)
    page = console.open("advice")
    expect(page.get_by_text("This is not all: 2 tables more")).to_be_visible()
    page.get_by_role("button", name="Go on").click()
    expect(page.get_by_role("article")).to_have_count(len(EXPECTED))
    expect(page.get_by_role("button", name="Go on")).to_have_count(0)
    expect(page.get_by_role("article").first).to_contain_text("Urgent")
    expect(page.get_by_role("table", name="Headroom of nodes")).to_contain_text("10 days")
    expect(page.get_by_role("row", name="steady")).to_contain_text("$37.80")
    expect(page.get_by_role("row", name="tight")).to_contain_text("min throttled")
    expect(page.get_by_text("at the prices of 2026-10-28 in us-east-1")).to_be_visible()
    assert page.locator("article bdi").all_text_contents() == [HOT_KEY]
    (idle,) = server.advice("idle")["findings"]
    expect(page.get_by_role("article", name="Table idle").locator("pre")).to_have_text(
        idle["command"]
    )
    console.check_accessibility()
    console.check_telephone()

    page.get_by_label("Traffic of the last").select_option("14")
    expect(page.get_by_text("covers only 8 days of the last 14")).to_be_visible()
    expect(page.get_by_role("article", name="has not been")).to_have_count(0)


def test_one_table_at_other_prices(console):
    page = console.open("advice")
    page.get_by_role("link", name="steady", exact=True).click()
    plans = page.get_by_role("table", name="Costs of plans")
    for figure in ("$37.80", "$15.60", "$3.59", "$3.60?"):
        expect(plans).to_contain_text(figure)
    console.check_accessibility()

    def choose(text, encoding):
        file = {"name": "own.json", "mimeType": "application/json", "buffer": text.encode(encoding)}
        page.get_by_label("Another price list").set_input_files(file)

    choose(shipped_text().replace("0.625", "1.25").replace("USD", "EUR"), "utf-16")
    expect(plans).to_contain_text("75.60 EUR")
    console.allow_refusals()
    choose(shipped_text().replace("0.625", "0,625"), "utf-8-sig")
    expect(page.get_by_role("alert")).to_contain_text("it is not JSON at line 7")
    expect(plans).to_have_count(0)
    page.get_by_role("button", name="Stop using own.json").click()
    expect(plans).to_contain_text("$37.80")


def test_the_page_has_only_the_rights_of_its_user(console, server):
    def user(name, action):
        return server.new_user(name, {"Effect": "Allow", "Action": action, "Resource": "*"})

    page = console.open("advice/tight", key=user("advised", "quorate:Advise"))
    expect(page.get_by_text("need the permission cloudwatch:GetInsightRuleReport")).to_be_visible()
    expect(page.get_by_text("Most throttled keys")).to_have_count(0)
    console.allow_refusals()
    console.open("advice/tight", key=user("other", "dynamodb:*"))
    expect(page.get_by_role("alert")).to_contain_text("not authorized to perform: quorate:Advise")
    expect(page.get_by_role("article")).to_have_count(0)
