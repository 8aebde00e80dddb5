"""pytest's options for the gates.

`--part NAME` runs the tests that `selection.py` gives to a part. `.ci/release` uses the other three: it has the
parts of all tests listed, names the tests that are to run, and reads how each has ended while the others go on.
"""

import json
from collections import Counter
from pathlib import Path

import pytest

from tests.gates.selection import RULES, part_of, parts_of_file


def pytest_addoption(parser: pytest.Parser) -> None:
    group = parser.getgroup("gates", "the gates of tests/gates")
    names = sorted({part for part, _ in RULES})
    group.addoption("--part", choices=names, help="run only the tests of this part")
    group.addoption("--list-parts", type=Path, help="write each test's part to this JSON file")
    group.addoption("--only", type=Path, help="run only the node IDs that this JSON file lists")
    group.addoption("--outcomes", type=Path, help="append how each test has ended to this file")


def pytest_configure(config: pytest.Config) -> None:
    if any(map(config.getoption, ("part", "list_parts", "only"))):
        config.option.long = True
    if (file := config.getoption("outcomes")) and not hasattr(config, "workerinput"):
        config.pluginmanager.register(Outcomes(file))


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    if (part := config.getoption("part")) and collection_path.match("test_*.py"):
        file = collection_path.relative_to(config.rootpath).as_posix()
        # Importing all the other files would slow each worker.
        return None if part in parts_of_file(file) else True
    return None


def _part_of(item: pytest.Item) -> str:
    return part_of(item.nodeid, {marker.name for marker in item.iter_markers()})


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]):
    """Choose before the other plugins do: a worker adds its group to each node ID."""
    if file := config.getoption("list_parts"):
        file.write_text(json.dumps({item.nodeid: _part_of(item) for item in items}))
    kept = items
    if part := config.getoption("part"):
        kept = [item for item in kept if _part_of(item) == part]
    if file := config.getoption("only"):
        wanted = set(json.loads(file.read_text()))
        kept = [item for item in kept if item.nodeid in wanted]
    if len(kept) < len(items):
        config.hook.pytest_deselected(items=list(set(items) - set(kept)))
        items[:] = kept
    return (yield)


class Outcomes:
    """Appends a JSON line with a test's node ID, outcome and seconds, as soon as the outcome is certain.

    A test has passed only if its set-up, its call and its teardown all have.
    """

    def __init__(self, file: Path) -> None:
        self._file = file
        self._seconds: Counter[str] = Counter()
        self._called: set[str] = set()
        self._failed: set[str] = set()

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        name, at, group = report.nodeid.rpartition("@")
        test = name if at and group.isdigit() else report.nodeid
        self._seconds[test] += report.duration
        if test in self._failed:
            return
        if report.failed:  # at once, since a worker that crashes reports no teardown
            self._failed.add(test)
            self._write(test, "failed")
        elif report.when == "call" and report.passed:
            self._called.add(test)
        elif report.when == "teardown":
            self._write(test, "passed" if test in self._called and report.passed else "skipped")

    def _write(self, test: str, outcome: str) -> None:
        with self._file.open("a") as file:
            print(json.dumps([test, outcome, round(self._seconds[test], 2)]), file=file)
