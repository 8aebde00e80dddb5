"""A pytest plugin that ends a run over several folders with the time of each, so that growth is seen."""

from collections import Counter
from pathlib import PurePosixPath

import pytest

SHOWN_FROM_S = 5.0
"""The time from which a folder of the second level gets a line of its own."""


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    seconds: Counter[tuple[str, ...]] = Counter()
    tests: Counter[tuple[str, ...]] = Counter()
    for reports in terminalreporter.stats.values():
        for report in reports:
            if isinstance(report, pytest.TestReport):
                parts = PurePosixPath(report.fspath).parent.parts
                for folder in {parts[:2], parts[:3]}:
                    seconds[folder] += report.duration
                    tests[folder] += report.when == "call"
    if sum(len(folder) == 2 for folder in seconds) < 2:
        return
    terminalreporter.section("time by folder, with fixtures, summed over the workers")
    for folder, taken in sorted(seconds.items()):
        if len(folder) <= 2 or taken >= SHOWN_FROM_S:
            name = "/".join(folder) if len(folder) <= 2 else f"    {folder[-1]}"
            terminalreporter.write_line(f"{taken:7.0f} s {tests[folder]:6} tests  {name}")
