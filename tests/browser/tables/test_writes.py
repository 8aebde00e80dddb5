"""A write happens once, and its user hears the outcome: with held keys, double clicks, and slow or lost answers."""

from contextlib import closing

from playwright.sync_api import Page, Route, expect

from tests.browser.tables.using import (
    create_table,
    dialog_of,
    field,
    key,
    press,
    rows,
    stored,
    submit,
    tab,
    upload,
)

RAISE = "UPDATE {} SET n = n + 1 WHERE pk = 'a' AND sk = 1"


class Delayed:
    """The calls of one operation wait in the browser until the test lets them through."""

    def __init__(self, page: Page, operation: str) -> None:
        self._page = page
        self._target = f"DynamoDB_20120810.{operation}"
        self.calls: list[Route] = []
        page.route("**/", self._handle)

    def _handle(self, route: Route) -> None:
        if route.request.headers.get("x-amz-target") == self._target:
            self.calls.append(route)
        else:
            route.fallback()

    def next(self) -> Route:
        for _ in range(6000):
            if self.calls:
                return self.calls.pop(0)
            self._page.wait_for_timeout(10)  # only then does Playwright call the handler
        raise AssertionError(f"no call of {self._target}")


def lose_answer(console, dialog, button: str, operation: str) -> None:
    """Press a button whose call takes effect, but whose answer never arrives."""
    delayed = Delayed(console.page, operation)
    press(dialog, button)
    call = delayed.next()
    assert call.fetch().ok
    call.abort()
    expect(dialog.get_by_role("alert")).to_contain_text("does not answer")
    expect(dialog).to_contain_text("it may have taken effect")
    console.page.unroute("**/")
    assert "ERR_FAILED" in console.errors.pop()


def second_click(page: Page, button) -> None:
    """The second half of a double click, on whatever lies under the pointer by then."""
    button.hover()
    page.mouse.down(click_count=2)
    page.mouse.up(click_count=2)


def test_a_held_key_and_a_double_click_run_a_statement_once(console, dynamodb):
    create_table(dynamodb, "held", key("a") | {"n": {"N": "0"}})
    page = console.open("items/held?tab=partiql")
    sent = []
    page.on("request", lambda it: "UPDATE" in (it.post_data or "") and sent.append(it))
    statement, run = field(page, "Statement"), page.get_by_role("button", name="Run", exact=True)
    statement.fill(RAISE.format("held"))
    for target, keys in ((statement, ["Control", "Enter"]), (run, ["Enter"])):
        target.focus()
        for each in keys:
            page.keyboard.down(each)
        for _ in range(4):
            expect(page.get_by_text("The statement has run")).to_be_visible()
            page.keyboard.down("Enter")
        for each in keys:
            page.keyboard.up(each)
    second_click(page, run)

    statement.fill("SELECT n FROM held")
    statement.press("Control+Enter")
    expect(rows(page, "Items")).to_have_text(["2"])
    assert len(sent) == 2


def test_a_statement_whose_answer_was_lost_may_have_taken_effect(console, dynamodb):
    create_table(dynamodb, "doubted", key("a") | {"n": {"N": "0"}})
    page = console.open("items/doubted?tab=partiql")
    field(page, "Statement").fill(RAISE.format("doubted"))
    lose_answer(console, page.get_by_role("main"), "Run", "ExecuteStatement")
    assert stored(dynamodb, "doubted")[0]["n"] == {"N": "1"}

    delayed = Delayed(page, "ExecuteStatement")
    field(page, "Statement").fill("SELECT * FROM doubted")
    press(page, "Run")
    delayed.next().abort()
    expect(page.get_by_role("alert")).to_contain_text("does not answer")
    expect(page.get_by_text("it may have taken effect")).to_have_count(0)
    assert "ERR_FAILED" in console.errors.pop()


def test_a_statement_on_its_way_is_neither_repeated_nor_left(console, dynamodb):
    create_table(dynamodb, "awaited", key("a") | {"n": {"N": "0"}})
    page = console.open("items/awaited?tab=partiql")
    delayed = Delayed(page, "ExecuteStatement")
    field(page, "Statement").fill(RAISE.format("awaited"))
    page.keyboard.press("Control+Enter")
    call = delayed.next()
    page.keyboard.press("Control+Enter")
    tab(page, "Scan or query")
    expect(page).to_have_url(f"{console.url}#/items/awaited?tab=partiql")
    call.continue_()
    expect(page.get_by_text("The statement has run")).to_be_visible()
    assert not delayed.calls
    assert stored(dynamodb, "awaited")[0]["n"] == {"N": "1"}


def test_a_key_whose_answer_is_lost_is_not_passed_over(console, server):
    def lose(route):
        if "CreateAccessKey" not in (route.request.post_data or ""):
            return route.fallback()
        assert route.fetch().ok
        return route.abort()

    server.new_user("unanswered")
    page = console.open("access/users/unanswered")
    expect(rows(page, "Access keys")).to_have_count(1)
    page.route("**/", lose)
    press(page, "Create key")
    expect(page.get_by_text("it may have taken effect")).to_be_visible()
    expect(rows(page, "Access keys")).to_have_count(2)
    assert "ERR_FAILED" in console.errors.pop()


def test_a_double_click_confirms_nothing_and_makes_one_key(console, server, dynamodb):
    create_table(dynamodb, "clicked", key("a"))
    page = console.open("items/clicked")
    field(page, "Select a, 1").check()
    dialog = dialog_of(page, "Delete 1 item")
    second_click(page, dialog.get_by_role("button", name="Delete"))
    press(dialog, "Cancel")

    server.new_user("clicker")
    console.open("access/users/clicker")
    second_click(page, page.get_by_role("button", name="Create key"))
    press(dialog_of(page, "Create key"), "Close")
    with closing(server.client("iam")) as iam:
        assert len(iam.list_access_keys(UserName="clicker")["AccessKeyMetadata"]) == 2
    assert stored(dynamodb, "clicked") == [key("a")]


def test_a_dialog_stays_until_its_write_is_answered(console, dynamodb):
    create_table(dynamodb, "slow")
    page = console.open("items/slow")
    page.get_by_role("link", name="Table settings").click()
    dialog = dialog_of(page, "Delete table")
    field(dialog, "Type slow to confirm").fill("slow")
    delayed = Delayed(page, "DeleteTable")
    press(dialog, "Delete")
    call = delayed.next()
    expect(dialog.get_by_role("button", name="Cancel")).to_be_disabled()
    expect(field(dialog, "Type slow to confirm")).to_be_disabled()
    for _ in range(3):
        page.keyboard.press("Escape")
    page.evaluate("history.back(), new Promise((done) => addEventListener('hashchange', done))")
    expect(page).to_have_url(f"{console.url}#/tables/slow")
    expect(dialog.get_by_text("Waiting for the answer")).to_be_visible()
    assert page.evaluate("!dispatchEvent(new Event('beforeunload', {cancelable: true}))")
    console.allow_refusals()  # the page may describe the table once more
    call.continue_()
    expect(page.get_by_role("heading", name="Tables")).to_be_visible()


def test_a_stopped_import_says_how_far_it_came(console, dynamodb):
    create_table(dynamodb, "stopped")
    page = console.open("items/stopped")
    dialog = dialog_of(page, "Import")
    upload(dialog, "Choose a file", b"pk,sk\n" + b"".join(b"a,%d\n" % n for n in range(30)))
    field(dialog, "If a key exists").select_option("replace")
    delayed = Delayed(page, "BatchWriteItem")
    press(dialog, "Import 30 items")
    call = delayed.next()
    press(dialog, "Stop")
    call.continue_()
    expect(dialog.get_by_role("alert")).to_contain_text("The import stopped after 25 of 30 items")
    assert len(stored(dynamodb, "stopped")) == 25


def test_a_write_whose_answer_was_lost_is_recognised(console, dynamodb):
    create_table(dynamodb, "unanswered")
    page = console.open("items/unanswered")
    console.allow_refusals()
    dialog = dialog_of(page, "Add item")
    field(dialog, "pk").fill("a")
    lose_answer(console, dialog, "Save", "PutItem")
    submit(dialog, "Save")
    expect(page.get_by_text("Saved the item.")).to_be_visible()

    def add_note(text):
        press(dialog, "Add attribute")
        page.keyboard.type("note")
        field(dialog, "note").fill(text)

    press(page, "Open a, 0")
    add_note("x")
    lose_answer(console, dialog, "Save", "UpdateItem")
    submit(dialog, "Save")
    assert stored(dynamodb, "unanswered") == [key("a", 0) | {"note": {"S": "x"}}]

    expect(rows(page, "Items")).to_contain_text("x")
    field(page, "Select a, 0").check()
    lose_answer(console, dialog_of(page, "Delete 1 item"), "Delete", "DeleteItem")
    submit(dialog, "Delete")
    expect(page.get_by_text("Deleted 1 item.")).to_be_visible()

    # What was typed after the lost answer is not in the table, so that is no success.
    field(dialog_of(page, "Add item"), "pk").fill("b")
    lose_answer(console, dialog, "Save", "PutItem")
    add_note("y")
    press(dialog, "Save")
    expect(dialog.get_by_role("alert")).to_contain_text("That may be your earlier attempt")
    assert stored(dynamodb, "unanswered") == [key("b", 0)]
