"""Benchmarks keep to one frame: something runs each, none is another's library, and they share a CPU meter."""

import ast
import re
from pathlib import Path

from tests.bench.__main__ import BENCHMARKS, SIZES, SUITES, commands_of

ROOT = Path(__file__).resolve().parents[2]
SOURCES = {
    ".".join(path.relative_to(ROOT).with_suffix("").parts): path.read_text("utf-8")
    for path in (ROOT / "tests" / "bench").rglob("*.py")
}


def imported_by(module: str) -> set[str]:
    """Return all that may be a module in the imports of one."""
    found = set()
    for node in ast.walk(ast.parse(SOURCES[module])):
        if isinstance(node, ast.Import):
            found |= {each.name for each in node.names}
        elif isinstance(node, ast.ImportFrom):
            assert not node.level, f"{module} has a relative import"
            found |= {node.module, *(f"{node.module}.{each.name}" for each in node.names)}
    return found


def test_a_suite_or_a_target_of_make_runs_every_benchmark():
    run = {each[2] for suite in SUITES for size in SIZES for each in commands_of(suite, size, {})}
    makefile = (ROOT / "Makefile").read_text("utf-8")
    run |= set(re.findall(r"^\t.* -m (tests\.bench\.[\w.]+)", makefile, re.MULTILINE))
    assert run == {each.module for each in BENCHMARKS.values()}


def test_no_program_is_imported():
    programs = {name for name, text in SOURCES.items() if '__name__ == "__main__"' in text}
    assert len(programs) >= len(BENCHMARKS)
    assert {name: found for name in SOURCES if (found := imported_by(name) & programs)} == {}


def test_only_the_frame_reads_the_cpu_of_other_processes():
    meter = re.compile(r"clock_gettime\(~|schedstat|/proc/\{.*\}/stat\b|RUSAGE_CHILDREN|psutil")
    assert [name for name, text in SOURCES.items() if meter.search(text)] == ["tests.bench.frame"]
