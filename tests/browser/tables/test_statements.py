"""The tab PartiQL: its messages, its pages, its export and its text."""

import json

from playwright.sync_api import expect

from datamodel.partiql.tokens import KEYWORDS
from tests.browser.tables.using import (
    create_table,
    dialog_of,
    downloaded,
    field,
    key,
    press,
    rows,
    stored,
    tab,
)

WHERE = "SELECT * FROM letters WHERE "
MISTAKES = {
    f"{WHERE}pk = 'a": "Line 1, column 34: this quote is never closed",
    f"\n{WHERE}\n  pk = 'O'Brien'": "Line 3, column 16: this quote is never closed",
    'SELECT * FROM "letters': "Line 1, column 15: this quote is never closed",
    f"{WHERE}pk = ‘a’": "Line 1, column 34: ‘ is a curly quote",
    f"{WHERE}pk = 'a’": "Line 1, column 36: ’ is a curly quote",
    "SELECT * FROM “letters”": "Line 1, column 15: “ is a curly quote",
    f"{WHERE}a != '’`' /* ' */ AND `b` = 1": "Line 1, column 51: backticks quote nothing",
    f"{WHERE}a = 1 /* b": "Line 1, column 35: this comment is never closed",
    f"{WHERE}#a = 1": "Line 1, column 29: # cannot stand outside quotes",
    f"{WHERE}größe = 1": 'Line 1, column 29: write this name in double quotes: "größe"',
    f"{WHERE}a\u00a0= 1": "Line 1, column 30: this blank is U+00A0",
    f"{WHERE}size(a) > 1 AND a IS NOT string AND user = 1": "column 65: user is a reserved word",
    f"{WHERE}value = 1": "Line 1, column 29: value is a reserved word",
    "SELECT * FROM leters": 'Line 1, column 15: there is no table "leters". Did you mean "letters"?',
    'SELECT * FROM "LETTERS"': 'there is no table "LETTERS". Did you mean "letters"?',
    "SELECT * FROM my-table": 'Line 1, column 15: write the name in double quotes: "my-table"',
    "SELECT * FROM my-letters": 'double quotes: "my-letters"',
    "SELECT * FROM 'letters'": 'double quotes: "letters"',
    "SELECT * FROM app.letters": 'double quotes: "app.letters"',
    "SELECT * FROM letters.by-kind": 'double quotes: "letters"."by-kind"',
    "SELECT * FROM order": 'double quotes: "order"',
    "UPDATE my-letters SET a = 1 WHERE pk = 'a'": "Line 1, column 8: write the name in double quotes",
    "INSERT INTO letters VALUES {'pk':'x'}": "Line 1, column 21: write VALUE and one item",
    "DROP TABLE letters": "Line 1, column 1: there is no statement DROP. PartiQL has SELECT,",
    "DESCRIBE letters": "Line 1, column 1: there is no statement DESCRIBE.",
    "SELECT * FROM letters WERE pk = 'a'": "column 23: WERE cannot stand here. Did you mean WHERE?",
    "\n SELECT *\nFROM letters WHERE\npk = '🎉' ADN sk = 1": "Line 4, column 10: ADN cannot stand here",
    f"{WHERE}pk = 'a' ODER BY sk": "Line 1, column 38: ODER cannot stand here. Did you mean ORDER?",
    "UPDATE letters SET a = 1 b = 2 WHERE pk = 'a'": "column 26: a comma is missing before b.",
    "SELECT pk sk FROM letters": "Line 1, column 11: a comma is missing before sk.",
    "SELECT COUNT(*) FROM letters": "column 8: DynamoDB has no aggregates such as COUNT. The command quorate sql",
    "SELECT pk, update FROM letters": "Line 1, column 12: update is a reserved word",
    "SELECT FROM": "Line 1, column 12: the statement ends too early, after FROM.",
    "SELECT * FROM WHERE a = 1": "Line 1, column 15: WHERE cannot stand here.",
    f"{WHERE}a = ": "Line 1, column 32: the statement ends too early, after =.",
    'INSERT INTO letters VALUE {"pk": 1}': "column 28: double quotes name an attribute",
    'DELETE FROM letters WHERE pk = "a" AND sk = 1': "column 32: double quotes name an attribute",
}
UNEXPLAINED = [
    "SELECT * FROM letters LIMIT 1",
    'SELECT * FROM "letters"."no-such"',
]


def run(page, statement):
    field(page, "Statement").fill(statement)
    with page.expect_response(lambda response: statement.strip() in statement_of(response.request)):
        press(page, "Run")


def statement_of(request):
    return json.loads(request.post_data or "{}").get("Statement", "")


def test_a_refusal_has_awss_text_and_then_the_place_and_the_cause(console, dynamodb):
    create_table(dynamodb, "letters")
    create_table(dynamodb, "app.letters")
    page = console.open("items?tab=partiql")
    console.allow_refusals()
    alert = page.get_by_role("alert")

    def answer_of_the_api(statement):
        try:
            dynamodb.execute_statement(Statement=statement.strip())
        except dynamodb.exceptions.ClientError as error:
            return "{Code} {Message}".format(**error.response["Error"]).strip()
        raise AssertionError(f"{statement} has run")

    for statement, wanted in MISTAKES.items():
        run(page, statement)
        expect(alert).to_contain_text(wanted)
        expect(alert).to_contain_text(answer := answer_of_the_api(statement))
        assert "Line" not in answer
    console.check_accessibility()
    for statement in UNEXPLAINED:
        run(page, statement)
        expect(alert.locator("[aria-busy=false]")).to_be_attached()
        expect(alert).to_have_text(answer_of_the_api(statement))
    run(page, "SELECT * FROM nothing_like_it")
    expect(alert).to_contain_text('there is no table "nothing_like_it".')
    expect(alert).not_to_contain_text("Did you mean")

    reserved = "async () => (await import('./pages/items/logic/mistakes.js')).RESERVED"
    assert page.evaluate(reserved) == sorted(KEYWORDS)


def test_text_in_double_quotes_and_a_missing_key_are_named(console, dynamodb):
    create_table(dynamodb, "hinted", key("p1") | {"n": {"N": "1"}})
    page = console.open("items/hinted?tab=partiql")
    console.allow_refusals()
    hint = page.get_by_text("double quotes name an attribute")
    for where in ('pk = "p1"', "pk IN ['x', \"p1\"]", 'begins_with("pk", "p1")'):
        run(page, f"SELECT * FROM hinted WHERE {where}")
        expect(page.get_by_text("0 items returned")).to_be_visible()
        expect(hint).to_contain_text("""If "p1" is text, write 'p1'.""")
    run(page, 'SELECT * FROM "hinted" WHERE "n" > "sk"')
    expect(page.get_by_text("0 items returned")).to_be_visible()
    expect(hint).to_have_count(0)

    for where, cause in {
        "pk = 'p2' AND sk = 1": "No item has this key",
        "pk = 'p1' AND 1 = sk AND n = 5": "An item has this key, but the rest of the WHERE clause is false",
        "n = 1 AND pk = 'p1' AND sk = 2": "No item has this key",
    }.items():
        run(page, f"UPDATE hinted SET n = 2 WHERE {where}")
        expect(page.get_by_role("alert")).to_contain_text(f"The conditional request failed{cause}")


def test_a_filter_fills_its_pages_and_all_of_them_are_exported(console, dynamodb):
    items = [key("a", n) | {"rare": {"BOOL": n % 1000 == 2}} for n in range(3003)]
    create_table(dynamodb, "sifted", *items)
    page = console.open("items/sifted?tab=partiql")
    run(page, "SELECT * FROM sifted WHERE rare = true")
    expect(rows(page, "Items")).to_have_count(4)
    expect(page.get_by_role("button", name="Next")).to_have_count(0)

    run(page, "SELECT sk FROM sifted WHERE rare = false OR sk = 2")
    expect(rows(page, "Items")).to_have_count(50)
    press(page, "Next")
    expect(rows(page, "Items").first).to_have_text("50")
    dialog = dialog_of(page, "Export")
    field(dialog, "Format").select_option("csv")
    wanted = [str(n) for n in range(3003) if n not in (1002, 2002, 3002)]
    assert downloaded(dialog, "Download").decode("utf-8-sig").splitlines() == ['"sk (N)"', *wanted]
    expect(page.get_by_text("Exported 3,000 items.")).to_be_visible()

    # An export runs the statement again: never one that the editor no longer shows, and never a write.
    update = "UPDATE sifted SET rare = true WHERE pk = 'a' AND sk = 0 RETURNING ALL NEW *"
    field(page, "Statement").fill(update)
    expect(page.get_by_role("button", name="Export")).to_be_disabled()
    run(page, update)
    expect(page.get_by_text("The statement has run")).to_be_visible()
    expect(page.get_by_role("button", name="Export")).to_have_count(0)


def test_a_change_of_tab_keeps_the_text_and_repeats_no_write(console, dynamodb):
    create_table(dynamodb, "tabbed", key("a") | {"n": {"N": "0"}})
    page = console.open("items/tabbed?tab=partiql")
    update = "UPDATE tabbed SET n = n + 1 WHERE pk = 'a' AND sk = 1"
    run(page, update)
    expect(page.get_by_text("The statement has run")).to_be_visible()
    field(page, "Statement").fill(f"{update} -- unfinished")
    field(page, "Strongly consistent").check()
    tab(page, "Scan or query")
    expect(page.get_by_role("button", name="Add item")).to_be_visible()
    tab(page, "PartiQL")
    expect(field(page, "Statement")).to_have_value(f"{update} -- unfinished")
    expect(field(page, "Strongly consistent")).to_be_checked()
    expect(page.get_by_role("heading", name="Result")).to_have_count(0)
    assert stored(dynamodb, "tabbed")[0]["n"] == {"N": "1"}
