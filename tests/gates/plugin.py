"""The pytest plugin behind `--part NAME`, which runs the tests that `selection.py` gives to that part."""

from pathlib import Path

import pytest

from tests.gates.selection import RULES, part_of, parts_of_file


def pytest_addoption(parser: pytest.Parser) -> None:
    names = sorted({part for part, _ in RULES})
    parser.addoption("--part", choices=names, help="run only the tests of this part of the gates")


def pytest_configure(config: pytest.Config) -> None:
    if config.getoption("part"):
        config.option.long = True


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    if (part := config.getoption("part")) and collection_path.match("test_*.py"):
        file = collection_path.relative_to(config.rootpath).as_posix()
        # Importing all the other files would slow each worker.
        return None if part in parts_of_file(file) else True
    return None


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if part := config.getoption("part"):
        kept, others = [], []
        for item in items:
            markers = {marker.name for marker in item.iter_markers()}
            (kept if part_of(item.nodeid, markers) == part else others).append(item)
        config.hook.pytest_deselected(items=others)
        items[:] = kept
