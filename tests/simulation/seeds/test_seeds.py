"""The search for seeds that find planted bugs, and the command that records them."""

import json
import shutil
import subprocess
import sys

import pytest

from tests.simulation.seeds import recorded

TOY_TESTS = f"""
import pytest
from seeds.recorded import find_seed

FOUND_BY = dict(fresh=(1, 7), stale=(2,), rare=(25,), new=(0,), lost=())

@pytest.mark.timeout(1e-6)
@pytest.mark.parametrize("bug", FOUND_BY)
def {recorded.TEST_NAME}(bug):
    find_seed("toy", bug, range(3), lambda seed: seed in FOUND_BY[bug])

def test_of_something_else():
    assert False
"""
BEFORE = {"toy": {"fresh": 7, "stale": 1, "rare": 1, "lost": 1}, "other": {"stale": 4}}


@pytest.fixture(autouse=True)
def _toy_file(tmp_path, monkeypatch):
    monkeypatch.setattr(recorded, "RECORDED", tmp_path / "seeds" / "seeds.json")
    recorded.RECORDED.parent.mkdir()
    recorded.RECORDED.write_text(json.dumps(BEFORE))


def test_a_fresh_seed_is_the_only_one_played():
    played = []
    assert recorded.find_seed("toy", "fresh", range(3), lambda seed: not played.append(seed)) == 7
    assert played == [7]


def test_a_test_with_a_stale_seed_names_the_command_and_records_nothing():
    with pytest.warns(UserWarning, match=recorded.COMMAND):
        assert recorded.find_seed("toy", "stale", range(3), lambda seed: seed == 2) == 2
    with pytest.raises(AssertionError, match=recorded.COMMAND):
        recorded.find_seed("toy", "rare", range(3), lambda seed: seed == 3)
    assert json.loads(recorded.RECORDED.read_text()) == BEFORE


def test_the_command_renews_stale_seeds_and_fails_for_a_bug_that_none_finds(tmp_path):
    shutil.copy(recorded.__file__, tmp_path / "seeds")
    (tmp_path / "test_toy.py").write_text(TOY_TESTS)
    command = [sys.executable, "-c", "from seeds.recorded import main; raise SystemExit(main([]))"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.returncode == 1
    assert "1 failed, 4 passed" in done.stdout
    assert "no seed in range(0, 30) finds 'lost'" in done.stdout
    renewed = {"fresh": 7, "stale": 2, "rare": 25, "new": 0, "lost": 1}
    assert json.loads(recorded.RECORDED.read_text()) == BEFORE | {"toy": renewed}
