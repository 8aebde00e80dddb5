"""A part of an item never passes for the whole, and a unit in a heading not for a type."""

import json
from contextlib import closing

import pytest
from playwright.sync_api import expect

from tests.browser.tables.using import (
    create_table,
    dialog_of,
    downloaded,
    field,
    key,
    press,
    rows,
    stored,
    submit,
    upload,
)

LOSSES = "What the import takes away"
PARTIAL = "the file will not hold whole items"
OTHERS = {"price": {"N": "5"}, "home": {"M": {"city": {"S": "Lund"}, "zip": {"S": "221"}}}}


def whole(number):
    return key("a", number) | {"kind": {"S": "old"}} | OTHERS


def importing(console, table, content, **session):
    page = console.open(f"items/{table}", **session)
    expect(page.get_by_role("button", name="Add item")).to_be_visible()
    dialog = dialog_of(page, "Import")
    upload(dialog, "Choose a file", content)
    return dialog


def expect_losses(dialog, button, losses):
    press(dialog, button)
    expect(rows(dialog, LOSSES)).to_have_count(len(losses))
    found = [row.split("\t") for row in rows(dialog, LOSSES).all_inner_texts()]
    assert dict(found) == losses
    expect(dialog.get_by_role("button", name=button)).to_be_disabled()


def accept(dialog, button):
    field(dialog, "Import all the same").check()
    press(dialog, button)
    expect(dialog).to_have_count(0)


@pytest.mark.parametrize(
    ("form", "statement"),
    [
        ("csv", ""),
        ("json", ""),
        ("dynamodb", 'SELECT * FROM "{}"."by-kind"'),
        ("csv", 'SELECT pk, sk, kind FROM "{}"'),
    ],
)
def test_a_partial_export_comes_back_without_a_loss_unless_that_is_named_and_accepted(
    console, dynamodb, form, statement
):
    table, items = f"partial-{form}-{len(statement)}", [whole(n) for n in range(101)]
    create_table(dynamodb, table, *items)
    page = console.open(f"items/{table}?{'tab=partiql' if statement else 'index=by-kind'}")
    if statement:
        field(page, "Statement").fill(statement.format(table))
        press(page, "Run")
    dialog = dialog_of(page, "Export")
    expect(dialog).to_contain_text(PARTIAL)
    field(dialog, "Format").select_option(form)
    edited = downloaded(dialog, "Download").replace(b'"old"', b'"new"')
    expect(dialog).to_have_count(0)

    dialog = importing(console, table, edited)
    expect(field(dialog, "If a key exists")).to_have_value("merge" if form == "csv" else "keep")
    field(dialog, "If a key exists").select_option("merge")
    submit(dialog, "Import 101 items")
    items = [item | {"kind": {"S": "new"}} for item in items]
    assert stored(dynamodb, table) == items

    dialog = importing(console, table, edited)
    field(dialog, "If a key exists").select_option("replace")
    losses = {"price is removed": "101", "home is removed": "101"}
    expect_losses(dialog, "Import 101 items", losses)
    assert stored(dynamodb, table) == items
    accept(dialog, "Import 101 items")
    assert stored(dynamodb, table) == [key("a", n) | {"kind": {"S": "new"}} for n in range(101)]


def test_empty_cells_parts_of_maps_and_other_types_are_named_first(console, dynamodb):
    create_table(dynamodb, "merged", whole(1), whole(2))
    sheet = b'pk;sk;kind;price;home\na;1;;6;{"city": "Ume"}\nb;1;new;;'
    dialog = importing(console, "merged", sheet)
    field(dialog, "Type of home").select_option("M")
    losses = {"kind is removed": "1", "home.zip is removed": "1"}
    expect_losses(dialog, "Import 2 items", losses | {"price changes from Number to String": "1"})
    console.check_accessibility()
    console.check_telephone()

    # Consent holds neither for other columns, nor for a loss that was not named.
    field(dialog, "Import all the same").check()
    field(dialog, "Type of price").select_option("N")
    expect_losses(dialog, "Import 2 items", losses)
    field(dialog, "Import all the same").check()
    dynamodb.put_item(TableName="merged", Item=key("b") | {"price": {"N": "1"}, "x": {"N": "1"}})
    expect_losses(dialog, "Import 2 items", losses | {"price is removed": "1"})
    assert stored(dynamodb, "merged")[0] == whole(1)

    accept(dialog, "Import 2 items")
    assert stored(dynamodb, "merged") == [
        key("a") | {"price": {"N": "6"}, "home": {"M": {"city": {"S": "Ume"}}}},
        whole(2),
        key("b") | {"kind": {"S": "new"}, "x": {"N": "1"}},
    ]


def test_an_item_that_would_grow_too_large_stops_the_import_before_it_writes(console, dynamodb):
    items = [key("b") | {"one": {"S": "x" * 300_000}}]
    create_table(dynamodb, "grown", *items)
    dialog = importing(console, "grown", b"pk,sk,two\na,1,x\nb,1," + b"x" * 200_000)
    press(dialog, "Import 2 items")
    expect(dialog.get_by_role("alert")).to_contain_text("that b, 1 keeps: the item has 5000")
    assert stored(dynamodb, "grown") == items


def test_a_user_who_cannot_read_the_items_hears_that_the_losses_are_not_known(
    console, server, dynamodb
):
    create_table(dynamodb, "unread", whole(1))
    user = server.new_user("importer")
    actions = [f"dynamodb:{name}" for name in ("DescribeTable", "Scan", "UpdateItem")]
    statement = {"Effect": "Allow", "Action": actions, "Resource": "*"}
    with closing(server.client("iam")) as iam:
        policy = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
        iam.put_user_policy(UserName="importer", PolicyName="imports", PolicyDocument=policy)
    console.allow_refusals()
    dialog = importing(console, "unread", b"pk,sk,kind\na,1,new", key=user)
    unknown = "Not known, because you may not read the items (dynamodb:BatchGetItem)"
    expect_losses(dialog, "Import 1 item", {unknown: "?"})
    accept(dialog, "Import 1 item")
    assert stored(dynamodb, "unread") == [whole(1) | {"kind": {"S": "new"}}]


def test_an_item_from_an_index_is_edited_whole(console, dynamodb):
    create_table(dynamodb, "indexed", whole(1))
    page = console.open("items/indexed?index=by-kind")
    expect(rows(page, "Items")).to_have_text(["a1old"])
    dialog = dialog_of(page, "Open a, 1, old")
    expect(field(dialog, "price")).to_have_value("5")
    field(dialog, "kind").fill("new")
    submit(dialog, "Save")
    assert stored(dynamodb, "indexed") == [whole(1) | {"kind": {"S": "new"}}]

    console.open("items/indexed")
    expect(rows(page, "Items")).to_contain_text("Lund")
    expect(dialog_of(page, "Export")).not_to_contain_text(PARTIAL)


def test_brackets_in_headings_are_types_only_if_the_user_says_so(console, dynamodb):
    create_table(dynamodb, "measured")
    sheet = b"pk;sk;Volume (L);Force (N);Time (S)\na;1;1,5;007;2"
    dialog = importing(console, "measured", sheet)
    alert = dialog.get_by_role("alert")
    expect(alert).to_contain_text('"Volume (L)" may end in a type or in a unit')
    expect(dialog.get_by_role("button", name="Import")).to_be_disabled()

    field(dialog, "Brackets in headings").select_option("types")
    expect(alert).to_contain_text('"1,5" is no list. If the (L) of its heading is a unit')
    expect(field(dialog, "Name of Force (N)")).to_have_value("Force")
    expect(field(dialog, "Type of Force (N)")).to_have_value("N")

    field(dialog, "Brackets in headings").select_option("units")
    expect(field(dialog, "Name of Force (N)")).to_have_value("Force (N)")
    field(dialog, "Type of Volume (L)").select_option("N")
    submit(dialog, "Import 1 item")
    measures = {"Volume (L)": {"N": "1.5"}, "Force (N)": {"S": "007"}, "Time (S)": {"S": "2"}}
    assert stored(dynamodb, "measured") == [key("a") | measures]


def test_each_column_can_get_another_name_and_type(console, dynamodb):
    create_table(dynamodb, "renamed")
    dialog = importing(console, "renamed", b"pk (S),Number,Force (N)\na,1,007")
    alert = dialog.get_by_role("alert")
    expect(alert).to_contain_text('the key "sk" is missing')
    field(dialog, "Name of Number").fill("sk")
    expect(field(dialog, "Type of Number")).to_have_value("N")
    field(dialog, "Name of Force (N)").fill(" ")
    expect(alert).to_contain_text('The column "Force (N)" needs a name')
    field(dialog, "Name of Force (N)").fill("newtons")
    field(dialog, "Type of Force (N)").select_option("S")
    submit(dialog, "Import 1 item")
    assert stored(dynamodb, "renamed") == [key("a") | {"newtons": {"S": "007"}}]


def test_a_rounded_number_is_refused_in_a_text_column(console, dynamodb):
    create_table(dynamodb, "accounts")
    dialog = importing(console, "accounts", b"pk;sk;card\na;1;1,23457E+19")
    expect(dialog.get_by_role("alert")).to_contain_text(
        'Line 2: "card": "1,23457E+19" looks like a long number that a spreadsheet has rounded'
    )
    expect(dialog.get_by_role("button", name="Import")).to_be_disabled()
