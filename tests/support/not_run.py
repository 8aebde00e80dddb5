"""The only tests that a green run may have left out, each with its reason.

As a pytest plugin, this module fails every other skip and expected failure, and deselects the long tests.
`.ci/release` counts no skip as a pass, not even one that is listed here.
`python -m tests.support.not_run` prints the long tests.
"""

from fnmatch import fnmatchcase
from typing import NamedTuple

import pytest

from tests.support.long_tests import LONG_TESTS


class AllowedSkip(NamedTuple):
    """Tests whose node ID matches `tests` may skip with the message `message`. Both are shell patterns."""

    tests: str
    message: str
    reason: str
    only_with_option: str = ""


ALLOWED_SKIPS = (
    AllowedSkip(
        "tests/unit/datamodel/files/test_reading.py::*",
        "amazon.ion has no wheel for this Python",
        "From Python 3.14 on it needs a compiler. On older ones these tests cannot skip.",
    ),
    AllowedSkip(
        "tests/conformance/*",
        "*",
        "Another server has no gRPC endpoint of ours, no root key that we know, and its own page borders.",
        only_with_option="endpoint",
    ),
)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--long", action="store_true", help="also run the tests that take minutes")


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    long = [item for item in items if item.nodeid.partition("[")[0] in LONG_TESTS]
    for item in long:
        item.add_marker(pytest.mark.long)
    if long and not config.getoption("long"):
        config.hook.pytest_deselected(items=long)
        items[:] = [item for item in items if item not in long]


def _fail_unless_allowed(
    report: pytest.TestReport | pytest.CollectReport, config: pytest.Config
) -> None:
    if not report.skipped:
        return
    if hasattr(report, "wasxfail"):
        message = f"expected to fail: {report.wasxfail}"
    else:
        message = report.longrepr[2].removeprefix("Skipped: ")
    if not any(
        fnmatchcase(report.nodeid, allowed.tests)
        and fnmatchcase(message, allowed.message)
        and (not allowed.only_with_option or config.getoption(allowed.only_with_option, None))
        for allowed in ALLOWED_SKIPS
    ):
        vars(report).pop("wasxfail", None)  # pytest would not count the failure
        report.outcome = "failed"
        report.longrepr = f"a skip that tests/support/not_run.py does not list: {message}"


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport(item: pytest.Item):
    report = yield
    _fail_unless_allowed(report, item.config)
    return report


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_make_collect_report(collector: pytest.Collector):
    report = yield
    _fail_unless_allowed(report, collector.config)
    return report


if __name__ == "__main__":
    for test, reason in LONG_TESTS.items():
        print(f"not run (`make test-long`): {test} {reason}")
