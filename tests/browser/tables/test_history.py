"""An item's history, and putting a version back."""

import json
import time
from urllib.parse import quote

from playwright.sync_api import expect

from cli.rewinding.history.differences import differences
from tests.browser.tables.using import (
    EVERY_TYPE,
    MARKUP,
    create_table,
    fill,
    key,
    press,
    stored,
    submit,
    tab,
)
from tests.local.console.calls import allow, call
from tests.local.rewinding.past.test_versions import CHANGES
from tests.support.waiting import wait_until


def recoverable(server, dynamodb, name, *items):
    """Create a table with these items, and wait until its archive has begun."""
    create_table(dynamodb, name, *items)
    dynamodb.update_continuous_backups(
        TableName=name, PointInTimeRecoverySpecification={"PointInTimeRecoveryEnabled": True}
    )
    request = {"table_name": name, "key": json.dumps(key("a"))}
    wait_until(
        lambda: call(server.http, "ReadItemHistory", request).get("trouble") == "", every_s=0.3
    )


def versions(page):
    return page.get_by_role("list", name="Versions").get_by_role("listitem")


def put_back_dialog(page, place):
    versions(page).nth(place).get_by_role("button", name="Put back").click()
    return page.locator("dialog")


def history_of(table, item):
    return f"items/{table}?tab=history&key={quote(json.dumps(item))}"


def test_a_version_is_put_back_unless_the_item_has_changed(console, server, dynamodb):
    recoverable(server, dynamodb, "remembered", key("a") | EVERY_TYPE)
    (first,) = stored(dynamodb, "remembered")
    second = first | {"a.b": {"S": "spoilt"}, "strings": {"SS": ["b", "c"]}}
    dynamodb.put_item(TableName="remembered", Item=second)
    page = console.open("items/remembered")
    press(page, "Open a, 1")
    page.get_by_role("link", name="History", exact=True).click()
    expect(versions(page)).to_have_count(2)
    expect(versions(page).first.locator("dt")).to_have_text(['"a.b"', "strings", "strings"])
    expect(versions(page).first.locator("del").first).to_contain_text(MARKUP)
    expect(versions(page).last).to_contain_text("Start of the history")
    console.check_accessibility()
    console.check_telephone()

    console.allow_refusals()
    third = second | {"added": {"NULL": True}}  # no expression could notice this
    dynamodb.put_item(TableName="remembered", Item=third)
    dialog = put_back_dialog(page, 1)
    press(dialog, "Put back")
    expect(dialog.get_by_role("alert")).to_contain_text("Somebody has changed this item")
    console.check_accessibility()
    assert stored(dynamodb, "remembered") == [third]
    press(dialog, "Cancel")

    press(page, "Refresh")
    expect(versions(page)).to_have_count(3)
    submit(put_back_dialog(page, 2), "Put back")
    expect(versions(page)).to_have_count(4)
    expect(page.get_by_text("Put back the version of")).to_be_visible()
    assert stored(dynamodb, "remembered") == [first]


def test_a_version_that_has_expired_is_not_put_back(console, server, dynamodb):
    expired, live = (key("a") | {"until": {"N": str(int(time.time()) + s)}} for s in (-60, 3600))
    recoverable(server, dynamodb, "expiring", expired)
    for item in (live | {"n": {"N": "1"}}, live):
        dynamodb.put_item(TableName="expiring", Item=item)
    expiry = {"Enabled": True, "AttributeName": "until"}
    dynamodb.update_time_to_live(TableName="expiring", TimeToLiveSpecification=expiry)
    page = console.open(history_of("expiring", key("a")))
    expect(versions(page)).to_have_count(3)
    dialog = put_back_dialog(page, 2)
    press(dialog, "Put back")
    expect(dialog.get_by_role("alert")).to_contain_text("time to live has passed")
    assert stored(dynamodb, "expiring") == [live]
    press(dialog, "Cancel")
    submit(put_back_dialog(page, 1), "Put back")
    assert stored(dynamodb, "expiring") == [live | {"n": {"N": "1"}}]


def test_a_deleted_item_is_found_by_its_key_and_comes_back(console, server, dynamodb):
    recoverable(server, dynamodb, "forgotten")
    for number in range(25):
        dynamodb.put_item(TableName="forgotten", Item=key(MARKUP, 2) | {"n": {"N": str(number)}})
    dynamodb.delete_item(TableName="forgotten", Key=key(MARKUP, 2))
    page = console.open("items/forgotten")
    tab(page, "Item history")
    fill(page, {"pk (partition key)": MARKUP, "sk (sort key)": "two"})
    press(page, "Show the history")
    expect(page.get_by_role("alert")).to_contain_text("number")
    fill(page, {"sk (sort key)": "2.0"})
    press(page, "Show the history")
    expect(versions(page)).to_have_count(20)
    expect(versions(page).first).to_contain_text("Deleted")
    submit(put_back_dialog(page, 2), "Put back")
    assert stored(dynamodb, "forgotten") == [key(MARKUP, 2) | {"n": {"N": "23"}}]
    expect(versions(page).first).to_contain_text("Created")

    press(page, "Older versions")
    expect(versions(page)).to_have_count(28)
    expect(versions(page).last).to_contain_text("The item did not exist.")
    submit(put_back_dialog(page, 27), "Delete the item")
    assert stored(dynamodb, "forgotten") == []


def test_the_page_says_why_it_has_no_history(console, server, dynamodb):
    create_table(dynamodb, "unarchived")
    console.allow_refusals()
    page = console.open(history_of("unarchived", key("a")))
    expect(page.get_by_role("alert")).to_contain_text("point-in-time recovery is off")
    console.open("items/unarchived?tab=history&key=%7B")
    expect(page.get_by_role("alert")).to_contain_text("a key is not JSON")
    reader = server.new_user("present-only", allow("dynamodb:*"))
    console.open(history_of("unarchived", key("a")), key=reader)
    expect(page.get_by_role("alert")).to_contain_text("quorate:ReadItemHistory")


def test_the_console_finds_the_same_differences_as_the_command(console):
    pairs = [({"v": old}, {"v": new}) for old, new, _ in CHANGES]
    found = console.open(key=None).evaluate(
        """async (text) => {
            const { differences } = await import("./pages/items/logic/differences.js");
            return JSON.stringify(JSON.parse(text).map((pair) => differences(...pair)));
        }""",
        json.dumps(pairs),
    )
    assert json.loads(found) == [[each._asdict() for each in differences(*pair)] for pair in pairs]
