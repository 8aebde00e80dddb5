"""The rigs and examples that docs/testing/rigs.md names exist, and each example's file uses its rig."""

import re
from pathlib import Path

import pytest

TESTS = Path(__file__).resolve().parents[1]
TEXT = (TESTS.parent / "docs" / "testing" / "rigs.md").read_text()
NAME = re.compile(r"`([\w/]+\.py)::(\w+)`")
ROWS = [line for line in TEXT.splitlines() if line.startswith("| `")]


def test_all_names_are_defined_where_the_page_says():
    assert ROWS
    for file, name in NAME.findall(TEXT):
        text = (TESTS / file).read_text()
        assert re.search(rf"^(class|def|async def) {name}\b", text, re.MULTILINE), (file, name)
    for folder in re.findall(r"`(\w+/[\w/]+/)`", TEXT):
        assert (TESTS / folder).is_dir()


@pytest.mark.parametrize("row", ROWS, ids=lambda row: row.split("`")[1])
def test_the_file_of_an_example_imports_its_rig_or_takes_it_as_a_fixture(row):
    (rig_file, rig), *_, (file, test) = NAME.findall(row)
    assert test.startswith("test_")
    text = (TESTS / file).read_text()
    if rig_file.endswith("conftest.py"):
        assert re.search(rf"def {test}\([^)]*\b{rig}\b", text)
    else:
        module = rig_file.removesuffix(".py").replace("/", ".")
        assert f"from tests.{module} import " in text
