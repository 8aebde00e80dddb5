import json
import os

import pytest

from cli.main import main
from tests.local.benchmarking.stand_in import running_stand_in

SMALL = ("--items", "30", "--warm-up", "0", "--duration", "0.1", "--rate", "200", "--timeout", "60")


@pytest.fixture(autouse=True)
def no_variables(monkeypatch, tmp_path):
    """Keep the keys and the flags of whoever runs the tests away from the command."""
    for name in [each for each in os.environ if each.startswith(("AWS_", "QUORATE_"))]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("HOME", str(tmp_path))


@pytest.fixture
def server():
    with running_stand_in() as stand_in:
        yield stand_in


@pytest.fixture
def bench(capsys):
    """A function that runs a small `quorate bench`, and returns its exit code, its JSON and its errors."""

    def run(*arguments: str) -> tuple[int, dict, str]:
        code = main(["bench", *SMALL, "--json", *arguments])
        out, err = capsys.readouterr()
        return code, json.loads(out), err

    return run
