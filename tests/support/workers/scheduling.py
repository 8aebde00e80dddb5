"""A pytest plugin that says which tests share a worker (`--dist loadgroup`), and in which order they start."""

import pytest

LONGEST = (
    "tests/smoke/",
    "tests/conformance/",
    "tests/deploy/systemd/",
    "tests/upgrade/",
    "tests/gates/",
    "tests/simulation/test_every_simulator.py",
)
"""Tests that go first among the early or the late groups, so that no worker is left alone with them."""
WITH_CLUSTERS = ("tests/cluster/", "tests/damage/", "tests/upgrade/")
"""Folders in which a single test can take minutes, so that a whole file would keep one worker for too long."""


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Put the tests into groups, and the groups that use a server of the whole session last.

    Such a server runs from its first test to the end, in each worker. It takes CPU from all later tests.
    """
    groups: dict[str, list[pytest.Item]] = {}
    for item in items:
        groups.setdefault(_group_of(item), []).append(item)

    def place(group: list[pytest.Item]) -> tuple[bool, bool]:
        is_late = any(_has_fixture(item, "session") for item in group)
        return is_late, not group[0].nodeid.startswith(LONGEST)

    items.clear()
    for number, group in enumerate(sorted(groups.values(), key=place)):
        for item in group:
            item.add_marker(pytest.mark.xdist_group(str(number)))
        items += group


def _group_of(item: pytest.Item) -> str:
    """Name the tests that must run in one process with this one.

    The corpus has one set of tables and an order, and one pair of regions is enough. The tests of any other file
    stay together for the sake of what they share, unless each has a whole cluster of its own.
    """
    if "region_pair" in item._fixtureinfo.names_closure:
        return "regions"
    if item.nodeid.startswith("tests/browser/"):
        return "console"
    if "conformance" in item.path.parts:
        return "conformance"
    if item.nodeid.startswith(WITH_CLUSTERS) and not _has_fixture(item, "module"):
        return item.nodeid
    return str(item.path)


def _has_fixture(item: pytest.Item, scope: str) -> bool:
    """Whether a test uses a fixture of this scope, other than pytest's own and those that every test has."""
    return any(
        found[-1].scope == scope
        and found[-1].baseid
        and not (scope == "session" and name[0] == "_")
        for name, found in item._fixtureinfo.name2fixturedefs.items()
    )
