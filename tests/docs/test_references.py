"""The pages and sections that messages, comments, deployments and tests name exist.

A page is named by its path, or by the end of it. A section follows as `#anchor`, or as a comma and its heading in
double quotes. A decision may be named by its number alone. test_docs.py checks the links between pages.
"""

import re
import subprocess

import pytest

from tests.docs.examples import PAGES, ROOT, name_of
from tests.docs.pages import anchor_of, anchors_of

_PAGE = re.compile(
    r"""
    (?<![\w.-]) (?P<path> (?:[a-z][\w-]*/)* [\w-]+\.md ) (?![\w-])
    (?: \#(?P<anchor>[\w-]+) | ,\ "(?P<heading>[A-Z][^"]*)" )?
    """,
    re.VERBOSE,
)
_OTHER_PATH = re.compile(r"\bdocs/(?:run|understand|testing|sources)/[\w./-]*\w")
_DECISION = re.compile(r"\b[Dd]ecisions?[ /](\d{4})\b")
_BREAK_IN_STRING = re.compile(r"""["']\n *f?["']""")
_BREAK_IN_PROSE = re.compile(r"\n *(?:(?:#|//) )?")

NO_PAGES = {
    "doc/log_format.md": "LevelDB's",
    "doc/table_format.md": "LevelDB's",
    "section.md": "a temporary file of a test",
    "docs/run/page.md": "a made-up page in tests/gates/test_inputs.py",
    "docs/understand/backups/new.md": "a made-up change in tests/smoke/test_areas.py",
}
NOT_READ = (":!*.md", ":!tests/docs/test_references.py", ":!tests/docs/test_site.py")
"""Pathspecs of git. The two tests name what does not exist, or only on the site."""


def dead_references(text: str) -> list[str]:
    """Return the names of pages and sections in a text that lead nowhere."""
    text = _BREAK_IN_PROSE.sub(" ", _BREAK_IN_STRING.sub("", text))
    dead = []
    for found in _PAGE.finditer(text):
        pages = [page for page in PAGES if f"/{name_of(page)}".endswith(f"/{found['path']}")]
        if anchor := found["anchor"] or anchor_of(found["heading"] or ""):
            pages = [page for page in pages if anchor in anchors_of(page)]
        if not pages and found["path"] not in NO_PAGES:
            dead.append(found[0])
    others = [path for path in _OTHER_PATH.findall(text) if not path.endswith(".md")]
    others += [f"docs/decisions/{number}-*.md" for number in _DECISION.findall(text)]
    return dead + [pattern for pattern in others if not any(ROOT.glob(pattern))]


def test_what_the_other_files_name_exists():
    command = ["git", "grep", "-lIE", r"\.md|docs/|ecision", "--", *NOT_READ]
    names = subprocess.check_output(command, cwd=ROOT, text=True).splitlines()
    assert {"deploy/prometheus/alerts.yml", "storagenode/main.py"} <= set(names)
    dead = {name: dead_references((ROOT / name).read_text()) for name in names}
    assert {name: each for name, each in dead.items() if each} == {}


@pytest.mark.parametrize(
    ("spelling", "right", "wrong"),
    [
        ("see docs/run/{}.md.", "backups", "object-stores"),
        ("see docs/{}/backups.md", "run", "understand"),
        ('ROOT / "docs" / "run" / "{}.md"', "backups", "object-stores"),
        ("(docs/run/backups.md#{})", "limits", "gone"),
        ('# see docs/run/backups.md,\n    # "{}".', "Limits", "Gone"),
        ('"see docs/run/backups.md#"\n    f"{}"', "limits", "gone"),
        ("docs/decisions/{} has the reasons", "0001", "0000"),
        ("(decision\n# {})", "0001", "0000"),
        ("docs/testing/{}.pml", "transactions", "gone"),
    ],
)
def test_each_spelling_is_checked(spelling: str, right: str, wrong: str):
    assert dead_references(spelling.format(right)) == []
    assert len(dead_references(spelling.format(wrong))) == 1
