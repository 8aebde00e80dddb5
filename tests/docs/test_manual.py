"""The README leads straight to the common tasks."""

import re

import pytest

from tests.docs.examples import ROOT
from tests.docs.pages import prose_of

TASKS = {
    "test an application": {"testing.md"},
    "deploy": {"compose.md", "kubernetes.md", "systemd.md"},
    "back up and restore": {"backups.md"},
    "move from AWS": {"moving.md"},
    "add a region": {"global-tables.md#add-a-region"},
    "upgrade": {"upgrading.md"},
    "answer an alert": {"runbook.md"},  # test_runbook.py finds each alert's entry there
}


@pytest.mark.parametrize("task", TASKS)
def test_the_readme_has_a_row_that_links_to_the_task(task: str):
    """A way through the index does not count, since every page has one."""
    (row,) = re.findall(rf"^\| {task}\b.*", prose_of(ROOT / "README.md"), re.MULTILINE)
    assert TASKS[task] <= set(re.findall(r"\]\(docs/run/([^)]+)\)", row))
