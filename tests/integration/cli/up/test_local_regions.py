"""Several clusters that are started and stopped together, over stand-ins for them."""

import io
import os
import pty
import signal
import sys

import pytest

from cli.up import local_regions
from cli.up.local_regions import Regions

FAIL = "import sys; sys.exit(1)"
SERVE = """
import pathlib, signal, sys, time
signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
folder = pathlib.Path({!r})
folder.mkdir(exist_ok=True)
(folder / "cluster.json").write_text("x")
while True:
    time.sleep(0.02)
"""


@pytest.fixture(autouse=True)
def _stand_ins(monkeypatch):
    monkeypatch.setattr(local_regions, "default_start", lambda: [sys.executable, "-c"])
    numbers = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
    before = [signal.getsignal(number) for number in numbers]
    yield
    for number, handler in zip(numbers, before, strict=True):
        signal.signal(number, handler)


def test_one_that_cannot_start_ends_the_others(tmp_path):
    out = io.StringIO()
    with open(os.devnull, "w") as err:
        regions = Regions(["a-1", "b-1"], tmp_path, out, err)
        regions.start(
            {"a-1": [SERVE.format(str(tmp_path / "a-1"))], "b-1": [FAIL]}, {"a-1": "x", "b-1": "y"}
        )
        assert regions.wait("hint") == 1
    assert out.getvalue() == "quorate: region a-1 at x\nquorate: region b-1 at y\n"


def test_a_person_sees_what_is_done(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    out = io.StringIO()
    read, write = pty.openpty()
    with os.fdopen(write, "w") as err, os.fdopen(read, newline="\n") as terminal:
        regions = Regions(["a-1"], tmp_path / "data", out, err)
        (tmp_path / "data" / "a-1").mkdir(parents=True)
        (tmp_path / "data" / "a-1" / "cluster.json").write_text("of one that was killed")
        regions.start({"a-1": [SERVE.format(str(tmp_path / "data" / "a-1"))]}, {"a-1": "x"})
        step = regions.step

        def stop_when_ready(text: str, start: str = "") -> None:
            step(text, start)
            if text == "hint":
                os.kill(os.getpid(), signal.SIGINT)

        monkeypatch.setattr(regions, "step", stop_when_ready)
        assert regions.wait("hint") == 0
        lines = [terminal.readline() for _ in range(4)]
    assert "".join(lines).replace("\r", "") == (
        "quorate: starting 1 regions; data is in data\nquorate: hint\nquorate: stopping\n"
        "quorate: stopped; data is in data\n"
    )
    assert out.getvalue() == ""
