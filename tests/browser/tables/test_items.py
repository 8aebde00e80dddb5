"""Reading and changing items."""

import json
import random

from playwright.sync_api import expect

from tests.browser.tables.using import (
    DIGITS,
    EVERY_TYPE,
    MARKUP,
    SCRIPTS,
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
    upload,
)


def test_scan_query_and_delete(console, dynamodb):
    items = [key("a", n) | {"kind": {"S": "even" if n % 2 == 0 else "odd"}} for n in range(30)]
    items[4] |= {"a.b": {"M": {"c": {"L": [{"S": MARKUP}]}}}}
    create_table(dynamodb, "browsed", *items)
    page = console.open("items")
    field(page, "Find a table").fill("browsed")
    page.keyboard.press("Enter")
    expect(
        page.get_by_text("25 items returned · 25 read · 0.5 read units consumed")
    ).to_be_visible()
    press(page, "Next")
    expect(rows(page, "Items")).to_have_count(5)

    field(page, "Operation").select_option("Query")
    press(page, "Run")
    expect(page.get_by_role("alert")).to_contain_text('value for the partition key "pk"')
    field(page, "Sort key is").select_option("between")
    fill(page, {"pk (partition key)": "a", "sk (sort key)": "3", "and": "5"})
    field(page, "Descending").check()
    expect(page.get_by_text("#pk = :pk AND #sk BETWEEN :sk AND :sk2")).to_be_visible()
    field(page, "and").press("Enter")
    expect(rows(page, "Items").locator("td:nth-child(3)")).to_have_text(["5", "4", "3"])

    press(page, "Add filter")
    fill(page, {"Attribute": '"a.b".c[0]', "Value": MARKUP})
    press(page, "Run")
    expect(page.get_by_text("1 item returned · 3 read")).to_be_visible()
    page.get_by_text("Show the code").click()
    console.check_accessibility()
    console.check_telephone()

    press(page, "Remove")
    field(page, "Read from").select_option("by-kind")
    field(page, "kind (partition key)").fill("odd")
    press(page, "Run")
    expect(rows(page, "Items")).to_have_count(15)
    field(page, "Select all").check()
    submit(dialog_of(page, "Delete 15 items"), "Delete")
    expect(page.get_by_text("No items.")).to_be_visible()
    assert stored(dynamodb, "browsed") == items[::2]


def test_an_item_of_every_type_is_edited_and_copied_without_loss(console, dynamodb):
    item = key(MARKUP) | EVERY_TYPE
    create_table(dynamodb, "edited", item)
    page = console.open("items/edited")
    for text in (MARKUP, DIGITS, *SCRIPTS):
        expect(rows(page, "Items")).to_contain_text(text)
    page.get_by_role("button", name="Open <img").press("Enter")
    dialog = page.locator("dialog")
    fill(dialog, {"digits": DIGITS[:-1] + "9", "__proto__.__proto__": SCRIPTS[3]})
    press(dialog, "Remove flag")
    press(dialog, "Add attribute")
    page.keyboard.type("toString")
    field(dialog, "Type of toString").select_option("NS")
    field(dialog, "toString[0]").fill(DIGITS + "1")
    expect(dialog).to_contain_text("more than 38 significant digits")
    field(dialog, "toString[0]").fill("1e3")
    console.check_accessibility()
    console.check_telephone()
    tab(dialog, "JSON")
    expect(dialog.get_by_role("alert")).to_contain_text("Plain JSON has no sets")
    tab(dialog, "DynamoDB JSON")
    submit(dialog, "Save")
    item |= {
        "digits": {"N": DIGITS[:-1] + "9"},
        "__proto__": {"M": {"__proto__": {"S": SCRIPTS[3]}, "constructor": {"N": "1"}}},
        "toString": {"NS": ["1000"]},
    }
    del item["flag"]
    assert stored(dynamodb, "edited") == [item]

    console.allow_refusals()
    page.get_by_role("button", name="Open <img").click()
    press(dialog, "Copy item")
    press(dialog, "Save")
    expect(dialog.get_by_role("alert")).to_contain_text("exists already")
    field(dialog, "sk").fill("2")
    submit(dialog, "Save")

    press(page, "Add item")
    tab(dialog, "JSON")
    field(dialog, "The item as JSON").fill(f'{{"pk": "z", "sk": {DIGITS}, "__proto__": [null]}}')
    submit(dialog, "Save")
    added = key("z", DIGITS) | {"__proto__": {"L": [{"NULL": True}]}}
    assert stored(dynamodb, "edited") == [item, item | key(MARKUP, 2), added]


def test_a_conflict_names_only_what_both_have_changed(console, dynamodb):
    def item(city, visits):
        return key("a") | {"home": {"M": {"city": {"S": city}}}, "visits": {"N": visits}}

    create_table(dynamodb, "disputed", item("Bern", "1"))
    dialog = dialog_of(console.open("items/disputed"), "Open a, 1")
    console.allow_refusals()
    field(dialog, "home.city").fill("Chur")
    opened = "Somebody has changed what you edited since you opened the item."
    for theirs, said in (
        (item(MARKUP, "2"), f'{opened} home.city is now "{MARKUP}", not "Bern".'),
        (key("a"), f'{opened} home.city was removed, and had been "Bern".'),
        (None, "Somebody has deleted the item since you opened it."),
    ):
        if theirs:
            dynamodb.put_item(TableName="disputed", Item=theirs)
        else:
            dynamodb.delete_item(TableName="disputed", Key=key("a"))
        press(dialog, "Save")
        expect(dialog.get_by_role("alert")).to_contain_text(f"{said} Nothing was saved.")


def test_a_change_of_what_somebody_else_has_changed_is_refused(console, dynamodb):
    create_table(dynamodb, "contested", key("a") | {"stock": {"N": "5"}})
    page = console.open("items/contested")
    console.allow_refusals()
    dialog = dialog_of(page, "Open a, 1")
    field(dialog, "stock").fill("4")
    theirs = key("a") | {"stock": {"N": "0"}}
    dynamodb.put_item(TableName="contested", Item=theirs)
    press(dialog, "Save")
    expect(dialog.get_by_role("alert")).to_contain_text("stock is now 0, not 5.")
    press(dialog, "Delete item")
    press(dialog, "Delete")
    expect(dialog.last.get_by_role("alert")).to_contain_text("is now 0, not 5. Deleted: 0 of 1")
    assert stored(dynamodb, "contested") == [theirs]

    press(dialog.last, "Cancel")
    expect(field(dialog, "stock")).to_have_value("4")
    press(dialog, "Delete item")
    press(dialog, "Delete")
    field(dialog, "Delete even what has changed").check()
    press(dialog, "Delete")
    expect(dialog).to_have_count(0)
    assert stored(dynamodb, "contested") == []


def test_items_of_400_kb(console, dynamodb):
    first, second = (random.Random(seed).randbytes(409_000) for seed in (1, 2))
    text = "".join(SCRIPTS) * 5000
    items = key("binary") | {"body": {"B": first}}, key("text") | {"body": {"S": text}}
    create_table(dynamodb, "large", *items)
    page = console.open("items/large")
    expect(rows(page, "Items").filter(has_text="binary")).to_contain_text("409,000 bytes")
    assert len(page.locator("main").inner_text()) < 1000

    dialog = dialog_of(page, "Open binary, 1")
    press(dialog, "Show as hex: body")
    expect(dialog).to_contain_text(first[:20].hex(" "))
    assert downloaded(dialog, "Download body") == first
    upload(dialog, "Upload body", second + bytes(590))
    expect(dialog).to_contain_text("The item has 409606 bytes, and 409600 is the limit")
    upload(dialog, "Upload body", second)
    expect(dialog).to_contain_text("of 400 KB")
    submit(dialog, "Save")

    press(page, "Open text, 1")
    assert downloaded(dialog, "Download body").decode() == text
    press(dialog, "Add attribute")
    page.keyboard.type("seen")
    submit(dialog, "Save")
    changed = [items[0] | {"body": {"B": second}}, items[1] | {"seen": {"S": ""}}]
    assert stored(dynamodb, "large") == changed


def test_partiql_completes_runs_once_and_remembers(console, dynamodb):
    create_table(dynamodb, "spoken", key("a") | {"colour": {"S": MARKUP}, "hits": {"N": "0"}})
    page = console.open("items?tab=partiql")
    statement = field(page, "Statement")
    for typed, suggestion in (("sel", "SELECT"), (" * FROM spok", '"spoken"'), (".", '"by-kind"')):
        statement.press_sequentially(typed)
        expect(page.get_by_role("option", name=suggestion)).to_be_visible()
        page.keyboard.press("Tab")
    expect(statement).to_have_value('SELECT * FROM "spoken"."by-kind"')
    statement.fill('SELECT * FROM "spoken"')
    statement.press("Control+Enter")
    expect(rows(page, "Items")).to_contain_text(MARKUP)
    statement.press_sequentially(" WHERE col")
    expect(page.get_by_role("option", name='"colour"')).to_be_visible()
    console.check_accessibility()
    console.check_telephone()

    update = "UPDATE spoken SET hits = hits + 1 WHERE pk = 'a' AND sk = 1"
    statement.fill(update)
    press(page, "Run")
    expect(page.get_by_text("The statement has run")).to_be_visible()
    console.allow_refusals()
    statement.fill("SELECT FROM")
    press(page, "Run")
    expect(page.get_by_role("alert")).to_contain_text("wasn't well formed")
    page.reload()
    press(page, update)
    expect(statement).to_have_value(update)
    assert stored(dynamodb, "spoken")[0]["hits"] == {"N": "1"}
    press(page, "Sign out")
    assert "spoken" not in json.dumps(page.evaluate("[{...sessionStorage}, {...localStorage}]"))
