"""What comments and the corpus cite is in docs/sources/, down to the section, and is ordered by subject."""

import re
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
PAGE = ROOT / "docs" / "sources" / "dynamodb.md"
CITING = [
    *(ROOT / "tests" / "conformance").rglob("*.txt"),
    *(
        path
        for name in ("datamodel", "catalog", "services")
        for path in (ROOT / name).rglob("*.py")
    ),
]


def test_cited_sections_exist():
    sections = set(re.findall(r"^## (\d+)\. ", PAGE.read_text(), re.MULTILINE))
    cited = {
        number
        for path in CITING
        for numbers in re.findall(r"dynamodb\.md (\d+(?:, \d+)*)", path.read_text())
        for number in re.findall(r"\d+", numbers)
    }
    assert len(cited) > 3
    assert cited <= sections


def dated_headings(text: str) -> list[str]:
    """Return the headings that name a year, as every date on the page does."""
    return re.findall(r"^#+ .*\b20\d\d\b.*", text, re.MULTILINE)


def test_no_heading_is_a_date():
    """A new observation rewrites its rule. Under a date of its own, it would leave the old rule standing."""
    assert dated_headings(PAGE.read_text()) == []


@pytest.mark.parametrize("heading", ["### Observed by November 2026", "## 2027-01-08"])
def test_a_dated_heading_is_found(heading: str):
    assert dated_headings(f"## 15. TTL\n\n{heading}\n\n- A rule. [2026-10]\n") == [heading]
