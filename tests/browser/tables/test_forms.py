"""What a form sends is what it shows, and nothing that was typed is lost without a question."""

import re
from contextlib import closing

from playwright.sync_api import expect

from tests.browser.browsing import Console
from tests.browser.tables.using import (
    create_table,
    dialog_of,
    downloaded,
    field,
    fill,
    key,
    press,
    rows,
    stored,
    submit,
    tab,
)
from tests.conformance.tables import create_request
from tests.support.enforcing import ROOT_KEY, running_with_root_key


def test_a_key_gets_no_line_break_and_keeps_one_that_it_has(console, dynamodb):
    create_table(dynamodb, "lined", key("a\n"))
    page = console.open("items/lined")
    dialog = dialog_of(page, "Add item")
    field(dialog, "pk").press_sequentially("a\n")
    for name in ("kind", "note"):  # the key of an index, and no key
        press(dialog, "Add attribute")
        page.keyboard.type(name)
        field(dialog, name).press_sequentially("b\n")
    submit(dialog, "Save")
    added = key("a", 0) | {"kind": {"S": "b"}, "note": {"S": "b\n"}}
    assert stored(dynamodb, "lined") == [added, key("a\n")]

    press(page, 'Open "a\\n", 1')
    press(dialog, "Copy item")
    expect(dialog).to_contain_text("This key has a line break.")
    field(dialog, "sk").fill("2")
    submit(dialog, "Save")
    assert stored(dynamodb, "lined") == [added, key("a\n"), key("a\n", 2)]


def test_no_condition_is_dropped(console, dynamodb):
    create_table(dynamodb, "bounded", *(key("a", n) for n in range(5)))
    page = console.open("items/bounded")
    field(page, "Operation").select_option("Query")
    field(page, "Sort key is").select_option("between")
    fill(page, {"pk (partition key)": "a", "and": "2"})
    press(page, "Run")
    alert = page.get_by_role("alert")
    expect(alert).to_contain_text('"sk": "between" needs a lower bound too')
    expect(page.get_by_role("button", name="Export")).to_be_disabled()
    fill(page, {"sk (sort key)": "1", "and": ""})
    expect(alert).to_contain_text("needs an upper bound")
    field(page, "sk (sort key)").fill("")
    field(page, "Sort key is").select_option("<")
    expect(alert).to_contain_text('the sort key "sk" needs a value')

    field(page, "Sort key is").select_option("=")
    press(page, "Add filter")
    field(page, "Condition").select_option("between")
    field(page, "and").fill("x")
    expect(alert).to_contain_text("A filter needs an attribute")
    field(page, "Attribute").fill("note")
    expect(alert).to_contain_text('"note": "between" needs a lower bound too')


def test_a_number_that_is_compared_as_text_gets_a_hint_and_an_export_follows_the_form(
    console, dynamodb
):
    create_table(dynamodb, "priced", *(key("a", n) | {"price": {"N": str(n)}} for n in range(5)))
    page = console.open("items/priced")
    expect(rows(page, "Items")).to_have_count(5)
    press(page, "Add filter")
    fill(page, {"Attribute": "price", "Value": "3"})
    expect(page.get_by_text("Filter 1 compares text, which equals no Number.")).to_be_visible()
    console.check_accessibility()
    console.check_telephone()
    field(page, "Type").select_option("BOOL")
    field(page, "Type").select_option("S")
    press(page, "Compare as Number")
    stale = page.get_by_text("the form has changed since. An export follows the form.")
    expect(stale).to_be_visible()
    (line,) = downloaded(dialog_of(page, "Export"), "Download").splitlines()
    assert re.search(rb'"price": ?\{"N": ?"3"\}', line)
    press(page, "Run")
    expect(rows(page, "Items")).to_have_count(1)
    expect(stale).to_have_count(0)


def test_a_change_of_type_keeps_the_value_or_asks(console, dynamodb):
    item = key("a") | {"tags": {"SS": ["x"]}, "home": {"M": {"city": {"S": "Lund"}}}}
    create_table(dynamodb, "retyped", item | {"old": {"L": [{"NULL": True}]}})
    page = console.open("items/retyped")
    dialog = dialog_of(page, "Open a, 1")
    field(dialog, "Type of tags").select_option("L")
    field(dialog, "Type of home").select_option("S")
    expect(dialog.get_by_role("alert")).to_contain_text("String cannot hold the value of home")
    console.check_accessibility()
    console.check_telephone()
    field(dialog, "Type of home").select_option("M")
    field(dialog, "Type of home").select_option("N")
    press(dialog, "Keep the Map")
    expect(field(dialog, "Type of home")).to_have_value("M")

    field(dialog, "Type of old").select_option("S")
    press(dialog, "Save")
    expect(dialog.get_by_role("alert").last).to_contain_text("keep its type, or discard its value")
    press(dialog, "Discard the value")
    press(dialog, "Save")
    expect(dialog).to_have_count(0)
    assert stored(dynamodb, "retyped") == [item | {"tags": {"L": [{"S": "x"}]}, "old": {"S": ""}}]


def test_escape_and_back_ask_before_they_discard(console, dynamodb):
    create_table(dynamodb, "escaped")
    page = console.open("tables")
    dialog = dialog_of(page, "Create table")
    page.keyboard.press("Escape")
    expect(dialog).to_have_count(0)
    field(dialog_of(page, "Create table"), "Table name").fill("typed")
    page.keyboard.press("Escape")
    expect(dialog.get_by_role("alert")).to_contain_text("Discard your changes?")
    console.check_accessibility()
    console.check_telephone()
    press(dialog, "Discard")
    expect(dialog).to_have_count(0)

    console.open("items/escaped")
    field(dialog_of(page, "Add item"), "pk").fill("typed")
    for _ in range(3):  # a browser lets a page refuse only the first
        page.keyboard.press("Escape")
    press(dialog, "Keep editing")
    expect(field(dialog, "pk")).to_be_focused()
    page.evaluate("history.back()")
    press(dialog, "Keep editing")
    expect(field(dialog, "pk")).to_have_value("typed")
    assert page.url.endswith("#/items/escaped")
    page.evaluate("history.back()")
    press(dialog, "Discard")
    expect(page.get_by_role("heading", name="Tables")).to_be_visible()


def test_a_binary_key_is_pasted_as_it_is_shown(console, dynamodb):
    dynamodb.create_table(**create_request("binary-keys", "B"))
    keys = [bytes.fromhex("deadbeef"), bytes(range(32)), bytes(range(1, 34))]
    for each in keys:
        dynamodb.put_item(TableName="binary-keys", Item={"pk": {"B": each}})
    page = console.open("items/binary-keys")
    expect(rows(page, "Items")).to_have_count(3)
    short, digest, long = sorted(rows(page, "Items").locator("bdi").all_inner_texts(), key=len)
    field(page, "Operation").select_option("Query")
    for typed, shown in (
        (short, short),
        (digest, digest),
        ("de ad be ef", short),
        ("3q2+7w==", short),
    ):
        field(page, "pk (partition key)").fill(typed)
        press(page, "Run")
        expect(rows(page, "Items")).to_have_text([shown])
    field(page, "pk (partition key)").fill(long)
    press(page, "Run")
    expect(page.get_by_role("alert")).to_contain_text("is only a part of the bytes")

    dialog = dialog_of(page, "Add item")
    field(dialog, "pk").fill("ca fe ba be")
    expect(dialog).to_contain_text("in hex")
    submit(dialog, "Save")
    wanted = {"pk": {"B": bytes.fromhex("cafebabe")}}
    assert dynamodb.get_item(TableName="binary-keys", Key=wanted)["Item"] == wanted


def test_a_wrong_name_is_answered_in_words(console, dynamodb):
    rule = "The name 'a b' must have only the letters a-z and A-Z, digits, and _ . -"
    create_table(dynamodb, "named")
    console.allow_refusals()
    for route, button, values in (
        ("tables", "Create table", {"Table name": "a b", "Partition key": "k"}),
        (
            "tables/named?tab=indexes",
            "Create global index",
            {"Index name": "a b", "Partition key": "k"},
        ),
        ("tables/named?tab=backups", "Create backup", {"Backup name": "a b"}),
    ):
        dialog = dialog_of(console.open(route), button)
        fill(dialog, values)
        press(dialog, "Create")
        expect(dialog.get_by_role("alert")).to_have_text(f"ValidationException {rule}")
        press(dialog, "Cancel")
    expect(console.open("items/a%20b").get_by_role("alert")).to_contain_text(rule)


def test_an_item_is_saved_beside_a_programs_counters(console, dynamodb):
    def item(count, text):
        both = {"count": {"N": str(count)}, "text": {"S": text}}
        return key("a") | both | {"inner": {"M": both}}

    create_table(dynamodb, "counted", item(1, "old"))
    dialog = dialog_of(console.open("items/counted"), "Open a, 1")
    fill(dialog, {"text": "new", "inner.text": "new"})
    dynamodb.put_item(TableName="counted", Item=item(2, "old"))
    submit(dialog, "Save")
    assert stored(dynamodb, "counted") == [item(2, "new")]


def test_back_and_tabs_return_to_the_query_and_its_page(console, dynamodb):
    create_table(dynamodb, "revisited", key("b"), *(key("a", n) for n in range(28)))
    page = console.open("items")
    field(page, "Find a table").fill("revisit")
    page.get_by_role("link", name="revisited").click()
    field(page, "Operation").select_option("Query")
    field(page, "pk (partition key)").fill("a")
    press(page, "Run")
    press(page, "Next")

    def check():
        expect(field(page, "pk (partition key)")).to_have_value("a")
        expect(rows(page, "Items")).to_have_count(3)

    check()
    page.get_by_role("link", name="Table settings").click()
    expect(page.get_by_role("link", name="Explore items")).to_be_visible()
    page.go_back()
    check()
    tab(page, "PartiQL")
    expect(field(page, "Statement")).to_be_visible()
    tab(page, "Scan or query")
    check()
    page.go_back()
    expect(field(page, "Find a table")).to_have_value("revisit")

    press(page, "Sign out")
    console.sign_in(ROOT_KEY)
    expect(field(page, "Find a table")).to_have_value("")


def test_a_new_table_shows_no_metrics_of_a_deleted_one(context):
    with (
        running_with_root_key() as server,
        closing(server.client("dynamodb")) as dynamodb,
        context.new_page() as page,
    ):
        latency = page.get_by_role("img", name=re.compile("Write latency"))
        create_table(dynamodb, "reborn")
        dynamodb.put_item(TableName="reborn", Item=key("a"))
        server.advance_clock(60)
        dynamodb.put_item(TableName="reborn", Item=key("a"))  # in the minute of the new table
        console = Console(page, server.http)
        console.open("tables/reborn?tab=metrics")
        expect(latency).to_have_accessible_name(re.compile("PutItem"))

        dynamodb.delete_table(TableName="reborn")
        dynamodb.get_waiter("table_not_exists").wait(TableName="reborn")
        create_table(dynamodb, "reborn")
        server.advance_clock(60)
        dynamodb.delete_item(TableName="reborn", Key=key("a"))
        page.reload()
        for span in ("Last hour", "Last week"):
            field(page, "Time").select_option(label=span)
            expect(latency).to_have_accessible_name(re.compile("DeleteItem"))
            assert "PutItem" not in latency.get_attribute("aria-label")


def test_types_change_and_bytes_are_read_without_loss(console):
    strings = {"L": [{"S": "1"}, {"S": "2"}]}
    changes = [
        ({"S": "1"}, "N", {"N": "1"}),
        ({"SS": ["1", "2"]}, "L", strings),
        (strings, "SS", {"SS": ["1", "2"]}),
        ({"NS": ["1"]}, "SS", {"SS": ["1"]}),
        ({"L": [{"B": "YQ=="}]}, "BS", {"BS": ["YQ=="]}),
        ({"S": ""}, "M", {"M": {}}),
        ({"NULL": True}, "S", {"S": ""}),
        (strings, "NS", None),
        ({"SS": ["1"]}, "BS", None),
        ({"S": "a"}, "B", None),
        ({"M": {"a": {"S": ""}}}, "L", None),
    ]
    binaries = {
        "de": "3g==",
        " DE AD\tbe ef ": "3q2+7w==",
        "de ad be ef (4 bytes)": "3q2+7w==",
        "deadbeef": "deadbeef",
        "de ad (4 bytes)": None,
        "de ad…": None,
    }
    found = console.open(key=None).evaluate(
        """async ([changes, binaries]) => {
            const { draftOf, retyped, valueOf } = await import("./pages/items/logic/drafts.js");
            const { attempt, typedValue } = await import("./pages/items/logic/values.js");
            return [
                changes.map(([value, type]) => attempt(() => valueOf(retyped(draftOf(value), type))).value),
                binaries.map((text) => attempt(() => typedValue("B", text).B).value),
            ];
        }""",
        [[list(each) for each in changes], list(binaries)],
    )
    assert found == [[wanted for *_, wanted in changes], list(binaries.values())]
