"""A page has at most its size, every item is on one page, and Next leads to items."""

import pytest
from playwright.sync_api import expect

from tests.browser.tables.using import create_table, field, fill, key, press, rows

ITEMS = 700


@pytest.fixture(scope="module", autouse=True)
def table(dynamodb):
    """Of the first 690 items, 600 have the `kind` x."""
    kinds = ("x" if n < 690 and n % 23 >= 3 else "y" for n in range(ITEMS))
    create_table(
        dynamodb, "paged", *(key("a", n) | {"kind": {"S": kind}} for n, kind in enumerate(kinds))
    )


MATCHING = [n for n in range(690) if n % 23 >= 3]


def check_pages(page, size, wanted, column):
    """Go through all pages, which must be full, and have the sort keys `wanted` in any order."""
    seen = []
    following = page.get_by_role("button", name="Next")
    cells = rows(page, "Items").locator(f"td:nth-child({column})")
    for number in range(1, len(wanted) // size + 1):
        if number > 1:
            following.click()
            expect(cells.first).not_to_have_text(str(seen[-size]))
        expect(cells).to_have_count(size)
        seen += map(int, cells.all_inner_texts())
    expect(following).to_have_attribute("aria-disabled", "true")
    assert sorted(seen) == list(wanted)


def test_a_full_last_page_has_no_next(console):
    page = console.open("items/paged")
    field(page, "Page size").select_option("100")
    press(page, "Run")
    check_pages(page, 100, range(ITEMS), 3)


@pytest.mark.parametrize("index", ["", "by-kind"])
def test_a_filter_fills_pages_exactly(console, index):
    page = console.open("items/paged")
    if index:
        field(page, "Read from").select_option(index)
    field(page, "Page size").select_option("300")
    press(page, "Add filter")
    fill(page, {"Attribute": "kind", "Value": "x"})
    press(page, "Run")
    check_pages(page, 300, MATCHING, 3)


def test_a_statement_fills_pages_exactly(console):
    page = console.open("items/paged?tab=partiql")
    field(page, "Statement").fill("SELECT sk FROM paged WHERE kind = 'x'")
    press(page, "Run")
    check_pages(page, 50, MATCHING, 1)
