"""A node that cannot start says why in one sentence, and by status 78 if trying again will not help."""

import socket
import subprocess
import sys
from pathlib import Path

import pytest

from tests.damage.test_newer_releases import EXIT_CONFIGURATION, NODE, ROOT, start


@pytest.mark.parametrize("flag", ["--link-listen", "--grpc-listen", "--metrics-listen"])
def test_a_taken_port(tmp_path: Path, flag: str):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        code, said = start(tmp_path / "d", flag, f"127.0.0.1:{port}")
    assert code == EXIT_CONFIGURATION
    assert len(said) == 1
    assert str(port) in said[0]["message"]
    assert said[0]["message"].endswith("give this node another port")


def test_a_path_that_is_no_directory(tmp_path: Path):
    (tmp_path / "file").write_text("")
    code, said = start(tmp_path / "file" / "d")
    assert (code, len(said)) == (EXIT_CONFIGURATION, 1)
    assert "Not a directory" in said[0]["message"]


def test_a_full_disk(tmp_path: Path):
    full = "import storagenode.main; storagenode.main.FREE_BYTES_MIN = 1 << 60; " + NODE
    done = subprocess.run(
        [sys.executable, "-c", full, "--name", "n", "--az", "a", "--data-dir", str(tmp_path)],
        cwd=ROOT, capture_output=True, text=True, timeout=60, check=False,
    )  # fmt: skip
    assert done.returncode == 74, "space may come back, so supervisors must try again"
    assert "No space left" in done.stderr
    assert "MB of free space" in done.stderr
