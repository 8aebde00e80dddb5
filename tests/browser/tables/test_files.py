"""Import and export, and files as people save them."""

import csv
import gzip
import io
import json
from itertools import product

from playwright.sync_api import expect

from datamodel.items.attribute_values import normalise_value
from tests.browser.tables.using import (
    DIGITS,
    EVERY_TYPE,
    FORMULAS,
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
from tests.unit.datamodel.files.saved_csv import HEADERS, ONE_READING

READ = """async ([table, files]) => {
    const { readItems } = await import("./pages/items/logic/files.js");
    const choices = new Map([["price", { type: "N" }]]);
    return JSON.stringify(files.map(([bytes, options]) => {
        const found = readItems(Uint8Array.from(bytes), table, { ...options, choices });
        return found.problem ?? found.items;
    }));
}"""
PLAIN = "pk,sk,name,price\na,1,Zoë,1.5\n"
WANTED = [key("a") | {"name": {"S": "Zoë"}, "price": {"N": "1.5"}}]
AS_JSON = '{"pk": "a", "sk": 1, "name": "Zoë", "price": 1.50}'
READABLE = [
    PLAIN,
    PLAIN.rstrip(),
    PLAIN.encode("utf-8-sig"),
    PLAIN.encode("utf-16"),
    PLAIN.encode("utf-16-be"),
    PLAIN.replace(",", "\t").replace("\n", "\r\n").encode("utf-16-le"),
    PLAIN.replace("\n", "\r"),
    PLAIN.replace(",", ";"),
    PLAIN.replace(",", ", "),
    PLAIN.replace("\n", ",,\n\n,,,,,\n"),
    "sep=|\n" + PLAIN.replace(",", "|"),
    (PLAIN.encode("cp1252"), {"encoding": "windows-1252"}),
    (PLAIN.replace(",", ";").replace(".", ","), {"decimalMark": ","}),
    PLAIN.replace(",", ";").replace(".", ","),
    AS_JSON,
    f"[{AS_JSON}]\r\n".encode("utf-16"),
    json.dumps({"Item": WANTED[0]}),
    json.dumps({"Items": WANTED, "Count": 1}),
]
REFUSED = {
    "Line 2 is not in UTF-8": PLAIN.encode("cp1252"),
    "UTF-32": PLAIN.encode("utf-32"),
    "gzip": gzip.compress(PLAIN.encode()),
    "workbook": b"PK\x03\x04",
    "is empty": "",
    "has no items": "pk,sk\n",
    'Line 1 must be the headings, with the key "pk"': "Report\n" + PLAIN,
    "Line 3: the headings occur again": PLAIN + PLAIN,
    "Line 3 has the same key as line 2": PLAIN + "a,1.0,x,1\n",
    "Line 3: a quote is never closed": PLAIN + 'b,1,"x,1\n',
    "Line 3: the row has 3 cells": PLAIN + "b,1,x",
    'Line 3: "5" in column 5 has no heading': PLAIN + "b,1,x,1,5",
    'Line 5: the key "pk" is missing': PLAIN + 'b,1,"x\ny",1\n,1,x,1',
    'two columns are called "x"': "pk,sk,x,x\n",
    '"2,5" needs a decimal comma, but "1.5" in line 2': "pk;sk;price\na;1;1.5\nb;1;2,5",
    'the point in "1.250" may': "pk\tsk\tnote\na\t1.250\t3,50",
    'the comma in "1,250" may': "pk\tsk\na\t1,250",
    '"1,5" needs a decimal comma, but you chose': ("pk;sk\na;1,5", {"decimalMark": "."}),
    'a blank before the key "pk"': "sk, pk,x\n1, a,x",
    "may separate thousands": "pk;sk;price\na;1;1.500",
    "a spreadsheet has rounded": "pk,sk\na,1.23457E+17",
    "more than 38 significant digits": f"pk,sk\na,{DIGITS}1",
    "longer than 2048 bytes": f"pk,sk\n{'é' * 1025},1",
    'Item 2: the key "sk" must be of type N': f'[{AS_JSON}, {{"pk": "b", "sk": "1"}}]',
    "of the index by-kind must be of type S": '{"pk": "a", "sk": 1, "kind": 1}',
    'the name "pk" occurs twice': '{"pk": "a", "pk": "b"}',
    "Line 2, column 1: expected a value, but the text ends": f"[{AS_JSON},\n",
    "half of a surrogate pair": '{"pk": "\\ud800", "sk": 1}',
    'the set has "1" twice': json.dumps(key("a") | {"x": {"NS": ["1", "1.0"]}}),
    "nest at most 32": f'{{"pk": "a", "sk": 1, "x": {"[" * 33}{"]" * 33}}}',
}


def test_a_file_is_read_right_or_refused_with_the_cause(console, dynamodb):
    create_table(dynamodb, "saved")
    table = json.loads(json.dumps(dynamodb.describe_table(TableName="saved")["Table"], default=str))
    page = console.open(key=None)

    def read(files):
        pairs = [each if isinstance(each, tuple) else (each, {}) for each in files]
        listed = [[list(f.encode() if isinstance(f, str) else f), options] for f, options in pairs]
        return json.loads(page.evaluate(READ, [table, listed]))

    assert read(READABLE) == [WANTED] * len(READABLE)
    for cause, problem in zip(REFUSED, read(REFUSED.values()), strict=True):
        assert cause in problem

    # The check before an import is worth something only if it counts as the router does.
    numbers = ["0", "-0.0", "100", "-12.340", ".05", "1e125", "1E-130", "+123.456e-1", DIGITS]
    values = [{"N": each} for each in numbers]
    values += [{"M": {"é": {"L": [{"B": "YQ=="}, {"SS": ["🎉"]}, {"NULL": True}]}}}]
    found = page.evaluate(
        """async (values) => {
            const { normalValue, valueBytes } = await import("./pages/items/logic/values.js");
            return values.map((value) => [normalValue(value), valueBytes(normalValue(value))]);
        }""",
        values,
    )
    assert found == [list(normalise_value(value)) for value in values]


def test_the_console_reads_numbers_and_headers_as_an_import_does(console):
    table = {
        "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
        "AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "N"}],
    }
    item = {"id": {"N": "1"}, "text": {"S": "a"}, "city": {"S": "Lund, SE"}}
    files = {text: [item] for text in HEADERS}
    for (texts, wanted), delimiter in product(ONE_READING, ",;\t|"):
        text = f"id{delimiter}a\n" + "".join(f'"{each}"{delimiter}\n' for each in texts)
        files[text] = [{"id": {"N": each}} for each in wanted]
    listed = [[list(text.encode()), {}] for text in files]
    found = json.loads(console.open(key=None).evaluate(READ, [table, listed]))
    assert dict(zip(files, found, strict=True)) == files


def test_exported_items_come_back_whole(console, dynamodb):
    plain = [key("f", n) | {"=name": {"S": text}} for n, text in enumerate(FORMULAS)]
    plain += [key("g", n) | {"=name": {"N": f"-{DIGITS}"}} for n in range(20)]
    items = [key("a") | EVERY_TYPE, *plain]
    create_table(dynamodb, "exported", *items)
    page = console.open("items/exported")
    files = {}
    for name in ("dynamodb", "csv", "json"):
        dialog = dialog_of(page, "Export")
        field(dialog, "Format").select_option(name)
        files[name] = downloaded(dialog, "Download")
    cells = csv.reader(io.StringIO(files["csv"].decode("utf-8-sig"), newline=""))
    assert not [cell for row in cells for cell in row if cell.startswith(tuple("=+-@\t\r "))]

    for name, content in files.items():
        create_table(dynamodb, f"imported-{name}")
        console.open(f"items/imported-{name}")
        expect(page.get_by_role("heading", name=f"imported-{name}")).to_be_visible()
        expect(page.get_by_text("No items.")).to_be_visible()
        dialog = dialog_of(page, "Import")
        upload(dialog, "Choose a file", content)
        field(dialog, "If a key exists").select_option("replace")
        submit(dialog, "Import 31 items")
        first, *others = stored(dynamodb, f"imported-{name}")
        assert others == plain
        kept = ["__proto__", "digits", "lines", "scripts"] if name == "json" else items[0]
        assert {each: first[each] for each in kept} == {each: items[0][each] for each in kept}


def test_a_wrong_file_writes_nothing_and_a_right_one_keeps_what_is_there(console, dynamodb):
    create_table(dynamodb, "filled", key("b"))
    page = console.open("items/filled")
    dialog = dialog_of(page, "Import")
    upload(dialog, "Choose a file", "pk;sk;name;price\r\na;1;Zoë;1,5\r\nb;1;x;n/a".encode("utf-16"))
    field(dialog, "Type of price").select_option("N")
    field(dialog, "Decimal mark").select_option(",")
    field(dialog, "If a key exists").select_option("keep")
    expect(dialog.get_by_role("alert")).to_contain_text('Line 3: "price": "n/a" is not a number')
    expect(dialog.get_by_role("button", name="Import")).to_be_disabled()
    assert stored(dynamodb, "filled") == [key("b")]

    console.allow_refusals()
    upload(dialog, "Choose a file", "pk;sk;name;price\r\na;1;Zoë;1,5\r\nb;1;x;2".encode("utf-16"))
    expect(rows(dialog, "First items of the file")).to_have_count(2)
    console.check_accessibility()
    press(dialog, "Import 2 items")
    expect(page.get_by_text("Imported 1 item. Kept 1 item")).to_be_visible()
    assert stored(dynamodb, "filled") == [*WANTED, key("b")]
