"""A repository of a test's own."""

import subprocess
from pathlib import Path

import pytest

from tests.gates.repositories import commit


@pytest.fixture
def head(tmp_path, monkeypatch):
    """The commit of a new repository, which is the working directory."""
    (tmp_path / "repository").mkdir()
    monkeypatch.chdir(tmp_path / "repository")
    subprocess.check_call(["git", "init", "-q"])
    Path(".gitignore").write_text("build/\n.venv/\n__pycache__/\n.pytest_cache/\n")
    Path("build").mkdir()
    return commit()
