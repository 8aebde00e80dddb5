"""The commands of the simulators and of the benchmarks, and the ratchet on sizes."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.bench import __main__ as bench
from tests.file_sizes import Allowance, Ratchet
from tests.simulation import __main__ as simulation
from tests.support.programs import run_in_turn, table_rows

ROOT = Path(__file__).resolve().parents[3]
OTHER_PROGRAMS = {
    "tests.simulation.campaigns",
    "tests.bench.vectors.embeddings",  # makes a benchmark's input
    "tests.bench.capacity.plot",  # draws a benchmark's output
    "tests.bench.baselines.fixed_reply",  # a server that benchmarks start
    "tests.simulation.planning",  # decisions only, without seeds or faults
    "tests.simulation.raft.rules",
    # These play directed scenes with more seeds than their tests.
    "tests.simulation.regions.restores",
    "tests.simulation.scenes.test_history",
}


@pytest.mark.parametrize(("folder", "programs"), [("simulation", {}), ("bench", bench.BENCHMARKS)])
def test_the_list_has_every_program_of_its_folder(folder, programs):
    found = {
        ".".join(path.relative_to(ROOT).with_suffix("").parts).removesuffix(".__main__")
        for path in (ROOT / "tests" / folder).rglob("*.py")
        if '__name__ == "__main__"' in path.read_text("utf-8")
    }
    listed = {each.module for each in programs.values()}
    assert found - OTHER_PROGRAMS - {f"tests.{folder}"} == listed


@pytest.mark.parametrize(
    ("page", "programs"),
    [("simulation.md", simulation.SIMULATORS), ("benchmarks.md", bench.BENCHMARKS)],
)
def test_the_docs_show_the_list_as_it_is(page, programs):
    text = (ROOT / "docs" / "testing" / page).read_text("utf-8")
    table = re.search(r"^\| NAME \|.*\n.*\n((?:\|.*\n)+)", text, re.MULTILINE)
    assert table[1].splitlines() == table_rows(programs)


def test_a_name_runs_its_simulator_with_the_flags_behind_it():
    command = [sys.executable, "-m", "tests.simulation", "raft", "--help"]
    assert "--spread" in subprocess.check_output(command, cwd=ROOT, text=True)


@pytest.mark.parametrize(
    ("main", "arguments"),
    [(simulation.main, ["rafts"]), (bench.main, ["gets"]), (bench.main, ["standard", "tiny"])],
)
def test_an_unknown_name_or_size_is_refused(main, arguments, capsys):
    assert main(arguments) == 2
    assert arguments[-1] in capsys.readouterr().err


def test_a_variable_adds_flags_to_its_part_after_those_of_the_size():
    environment = {"REMOVAL_ARGS": "--items '30 000'"}
    commands = {each[2]: each[3:] for each in bench.commands_of("standard", "small", environment)}
    assert commands["tests.bench.removal"] == ["--items", "2000", "--quick", "--items", "30 000"]
    assert "30 000" not in commands["tests.bench.backups"]


def test_a_failure_ends_a_run_of_several_programs(tmp_path):
    later = tmp_path / "later"
    scripts = ("pass", "raise SystemExit(3)", f"open({str(later)!r}, 'w').close()")
    assert run_in_turn([sys.executable, "-S", "-c", each] for each in scripts) == 3
    assert not later.exists()


@pytest.mark.parametrize(
    ("sizes", "advice"),
    [
        ({"plain": 10, "large": 20}, None),
        ({"large": 18}, None),
        ({"plain": 11, "large": 20}, "plain: 11 lines, at most 10"),
        ({"large": 21}, "large: 21 lines, at most 20"),
        ({"large": 17}, "Lower its limit"),
        ({"large": 10}, "Remove its exception"),
        ({}, "Remove its exception"),
    ],
)
def test_an_exception_to_a_limit_follows_its_file_down(sizes, advice):
    ratchet = Ratchet(limit=10, slack=2, exceptions={"large": Allowance(20, "one job")})
    found = list(ratchet.violations(sizes))
    assert [advice in each for each in found] == ([True] if advice else [])
