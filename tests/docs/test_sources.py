"""What comments and the corpus cite is in docs/sources/, down to the section."""

import re
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
CITING = [
    *(ROOT / "tests" / "conformance").rglob("*.txt"),
    *(
        path
        for name in ("datamodel", "catalog", "services")
        for path in (ROOT / name).rglob("*.py")
    ),
]


@pytest.mark.parametrize("name", ["dynamodb-facts", "aws-observations"])
def test_cited_sections_exist(name):
    text = (ROOT / "docs" / "sources" / f"{name}.md").read_text()
    sections = set(re.findall(r"^## (\d+)\. ", text, re.MULTILINE))
    cited = {
        number
        for path in CITING
        for numbers in re.findall(rf"{name} (\d+(?:(?:, | and )\d+)*)", path.read_text())
        for number in re.findall(r"\d+", numbers)
    }
    assert len(cited) > 3
    assert cited <= sections
