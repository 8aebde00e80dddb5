"""A pytest plugin for tests that need programs beside Python.

A test marked `needs("curl")` fails if curl is missing. It belongs in none of the folders of `make test`.
"""

import os
import shutil
from pathlib import Path

import pytest

INSTALLED = Path(os.environ.get("QUORATE_TEST_TOOLS") or Path.home() / ".cache/quorate-test-tools")
"""The folder that `.ci/install-tools` fills."""


def find_tool(program: str) -> str:
    """Return the program's path, or fail the test."""
    return shutil.which(program) or pytest.fail(
        f"`{program}` is not on the PATH: .ci/install-tools installs it", pytrace=False
    )


def pytest_configure() -> None:
    os.environ["PATH"] = f"{INSTALLED / 'bin'}{os.pathsep}{os.environ['PATH']}"


def pytest_runtest_setup(item: pytest.Item) -> None:
    for marker in item.iter_markers("needs"):
        for program in marker.args:
            find_tool(program)
