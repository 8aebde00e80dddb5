"""The model is independent of the product, a seed repeats, and a campaign reports what it must."""

import os
import subprocess
import sys
import tempfile
from dataclasses import replace

import pytest

from tests.cluster.harness import ROOT
from tests.model import campaign
from tests.model.__main__ import main
from tests.model.drivers.setups import Setup
from tests.model.planted import BUGS
from tests.model.reference.expressions import node
from tests.model.reference.steps import BATCH, GRPC, PARTIQL, Read, Route, Scenario, Write, Writes
from tests.model.reference.tables import Index, Table

IMPORTS = """
import importlib, pkgutil, sys
import tests.model.shrinking
for folder in ("reference", "drawing", "notations", "checking"):
    for module in pkgutil.iter_modules([f"tests/model/{folder}"], f"tests.model.{folder}."):
        importlib.import_module(module.name)
print(*(name for name in sys.modules if name.partition(".")[0] not in sys.stdlib_module_names))
"""
DIGEST = """
import zlib
from tests.model.drawing.scenarios import draw_scenario
print(zlib.crc32(repr(draw_scenario(2)).encode()))
"""


def output_of(program: str, **variables: str) -> str:
    """Run a program without any installed package."""
    environment = os.environ | variables
    return subprocess.check_output(
        [sys.executable, "-S", "-c", program], cwd=ROOT, env=environment, text=True
    )


def test_the_model_imports_only_itself_and_the_standard_library():
    modules = output_of(IMPORTS).split()
    assert "tests.model.drawing.scenarios" in modules
    assert {name for name in modules if not name.startswith("tests.model")} == {"__main__", "tests"}


def test_a_seed_gives_the_same_scenario_in_every_process():
    assert output_of(DIGEST, PYTHONHASHSEED="1") == output_of(DIGEST, PYTHONHASHSEED="2")


@pytest.fixture
def small_scenario(monkeypatch, tmp_path):
    """Make every seed put three items, and read them with a Scan and with a paged SELECT."""
    table = Table("items", {"pk": "S"}, Index(("pk",), ()), (), partitions=1, units=0, stream="")
    puts = tuple(Write("Put", table, {"pk": {"S": key}, "extra": {"N": "1"}}) for key in "abc")
    scan = Read(
        Route(), table, table.primary, filter=node("attribute_exists", ("extra",)), limits=(1,)
    )
    steps = Writes(Route(), BATCH, puts), scan, replace(scan, route=Route(GRPC, PARTIQL))
    monkeypatch.setattr(campaign, "draw_scenario", lambda _: Scenario((table,), steps))
    monkeypatch.setattr(campaign.Campaign, "setup", lambda *_: Setup())
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))


def test_a_campaign_that_misses_a_goal_fails(small_scenario, capsys):
    assert main(["--seeds", "0:2"]) == 1
    counts, missed = capsys.readouterr().out.split("never reached:")
    assert "2 passed, 0 failed" in counts
    assert "unprocessed keys" in missed
    assert "Scan over HTTP" not in missed


def test_a_failure_is_shrunk_and_can_be_replayed(small_scenario, capsys):
    with BUGS["a SELECT that scans a table without a sort key has one page"].planted():
        assert main(["--seeds", "7"]) == 1
        report = capsys.readouterr().out
        replay = report.split()[-2:]
        assert main(replay) == 1
    assert main(replay) == 0
    assert "python -m tests.model --seeds 7 --thresholds default" in report
    assert """2. ExecuteStatement over HTTP {'Statement': 'SELECT * FROM "items"'}""" in report
    assert report.count("PutRequest") == 2
    assert "extra" not in report
