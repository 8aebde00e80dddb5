"""CSV that a real spreadsheet has opened and saved comes back the same, or is refused with the cause."""

import csv
import io
import json

import pytest
from playwright.sync_api import expect

from cli.analytics.printing import Result, ResultColumn, as_csv
from tests.browser.tables.using import (
    EVERY_TYPE,
    create_table,
    dialog_of,
    downloaded,
    field,
    key,
    stored,
    submit,
    upload,
)
from tests.support.spreadsheets import (
    ENDANGERED_TEXTS,
    ENGLISH,
    FRENCH,
    GERMAN,
    HARMLESS_TEXTS,
    NOT_ROUNDED,
    NUMBERS,
    ROUNDED,
    SPANISH,
    opened_and_saved,
)

pytestmark = pytest.mark.needs("soffice")

TEXTS = [*ENDANGERED_TEXTS, *HARMLESS_TEXTS]
READ = """async (texts) => {
    const { readItems } = await import("./pages/items/logic/files.js");
    const table = {
        KeySchema: [{ AttributeName: "pk", KeyType: "HASH" }],
        AttributeDefinitions: [{ AttributeName: "pk", AttributeType: "S" }],
    };
    return texts.map((text) => readItems(new TextEncoder().encode(text), table)).map((f) => f.problem ?? f.items);
}"""
EXPORT_OF_1_0_0RC1 = (
    '\ufeff"pk (S)","sk (N)","note (S)"\r\n'
    '"007",1,"1/5/2027"\r\n'
    '"1.23457E+17",\'1234567890123456789,"\'=1+1"\r\n'
    '"1234567890123456789",2,"one\r\ntwo"\r\n'
    '"\'\'007",3,"\'"\r\n'
)


def offered(console, dynamodb, table, content):
    """The dialog that imports a file into a new table."""
    create_table(dynamodb, table)
    page = console.open(f"items/{table}")
    expect(page.get_by_role("heading", name=table)).to_be_visible()
    expect(page.get_by_text("No items.")).to_be_visible()
    dialog = dialog_of(page, "Import")
    upload(dialog, "Choose a file", content)
    return dialog


def test_an_export_comes_back_the_same(console, dynamodb, tmp_path):
    items = [key(text) | {"007": {"S": text}} for text in TEXTS]
    items += [key("numbers", place) | {"n": {"N": each}} for place, each in enumerate(NUMBERS)]
    items += [key("long key", 1234567890123456789), key("every type") | EVERY_TYPE]
    items += [
        key("base64") | {"B": {"B": b"\xd3\x4d\x35"}, "flag": {"BOOL": True}, "007": {"S": ""}}
    ]
    items += [key("fragile") | {"zero": {"S": "a\0b"}, "long": {"S": "line\n" * 7000}}]
    create_table(dynamodb, "sheet", *items)
    dialog = dialog_of(console.open("items/sheet"), "Export")
    field(dialog, "Format").select_option("csv")
    exported = downloaded(dialog, "Download")

    for language in (ENGLISH, GERMAN, FRENCH, SPANISH):
        saved = opened_and_saved(exported, tmp_path, language)
        assert saved != exported
        dialog = offered(console, dynamodb, f"sheet-{language}", saved)
        field(dialog, "If a key exists").select_option("replace")
        submit(dialog, f"Import {len(items)} items")
        assert stored(dynamodb, f"sheet-{language}") == stored(dynamodb, "sheet")


def test_an_export_of_1_0_0rc1_reads_the_same_and_is_refused_once_it_is_rounded(
    console, dynamodb, tmp_path
):
    content = EXPORT_OF_1_0_0RC1.encode()
    submit(offered(console, dynamodb, "sheet-old", content), "Import 4 items")
    assert stored(dynamodb, "sheet-old") == [
        key("'007", 3) | {"note": {"S": ""}},
        key("007") | {"note": {"S": "1/5/2027"}},
        key("1.23457E+17", 1234567890123456789) | {"note": {"S": "=1+1"}},
        key("1234567890123456789", 2) | {"note": {"S": "one\r\ntwo"}},
    ]
    dialog = offered(console, dynamodb, "sheet-rounded", opened_and_saved(content, tmp_path))
    expect(dialog.get_by_role("alert")).to_contain_text('Line 3: "pk": "1.23')
    expect(dialog.get_by_role("alert")).to_contain_text("a spreadsheet has rounded")
    expect(dialog.get_by_role("button", name="Import")).to_be_disabled()


def test_text_that_is_too_long_for_a_cell_is_refused_once_it_is_cut_off(
    console, dynamodb, tmp_path
):
    create_table(dynamodb, "sheet-long", key("a") | {"text": {"S": "line\n" * 20_000}})
    dialog = dialog_of(console.open("items/sheet-long"), "Export")
    field(dialog, "Format").select_option("csv")
    saved = opened_and_saved(downloaded(dialog, "Download"), tmp_path)
    dialog = offered(console, dynamodb, "sheet-cut", saved)
    expect(dialog.get_by_role("alert")).to_contain_text("a spreadsheet may have cut it off")


def test_rounded_numbers_are_refused_as_numbers_and_in_every_text_column(console):
    page = console.open(key=None)
    forms = ["pk (S);n (N)\na;{}", "pk;n\n{};1", 'pk;n\n"{}";1', "pk (S);n\n{};1"]
    forms += ["pk;n\na;{}", "pk;n\na; {} ", "pk (S);n (S)\na;{}"]
    for problem in page.evaluate(READ, [form.format(text) for text in ROUNDED for form in forms]):
        assert "a spreadsheet has rounded" in problem
    whole = [form.format(text) for text in NOT_ROUNDED for form in forms]
    whole += [
        form.format(text) for text in ROUNDED for form in ("pk (S);n\n'{};1", "pk (S);n (S)\na;'{}")
    ]
    assert [len(items) for items in page.evaluate(READ, whole)] == [1] * len(whole)


def test_the_console_guards_what_the_commands_do_and_asks_for_a_type_to_drop_their_apostrophes(
    console, tmp_path
):
    page = console.open(key=None)
    needs = "async (texts) => texts.filter((await import('./pages/items/logic/spreadsheets.js')).needsApostrophe)"
    assert page.evaluate(needs, TEXTS) == ENDANGERED_TEXTS

    pairs = [(text, NUMBERS[place % len(NUMBERS)]) for place, text in enumerate(TEXTS)]
    rows = ([json.dumps(text), number] for text, number in pairs)
    printed = "".join(as_csv(Result([ResultColumn("pk"), ResultColumn("n")], rows)))
    guarded = [row[0][1:] for row in csv.reader(io.StringIO(printed)) if row[0][0] == "'"]
    assert guarded == ENDANGERED_TEXTS
    saved = opened_and_saved(printed.encode(), tmp_path).decode()
    problem, items = page.evaluate(READ, [saved, "pk (S),n (N)\n" + saved.partition("\n")[2]])
    assert (
        """the apostrophe of "'007" may be there for a spreadsheet. Write the heading as "pk (S)\""""
        in problem
    )
    assert items == [{"pk": {"S": text}, "n": {"N": number}} for text, number in pairs]
