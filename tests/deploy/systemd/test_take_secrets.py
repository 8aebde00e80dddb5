"""Sending secrets to a host never destroys the master key that it uses."""

import subprocess

import pytest

from tests.cluster.harness import ROOT


@pytest.mark.parametrize(
    ("on_host", "sent", "is_taken"),
    [
        ("", "old\n", True),
        ("old\n", "old\nnew\n", True),
        ("old\nnew\n\n", "new\n", True),
        ("old\nnew\n\n", "old\n\n", False),
        ("old\n", "older\n", False),
    ],
    ids=["first", "added", "removed", "outdated", "foreign"],
)
def test_secrets_are_taken_only_with_the_newest_master_key(tmp_path, on_host, sent, is_taken):
    host = tmp_path / "host"
    host.mkdir()
    before = {"master.key": on_host} if on_host else {}
    given = {"master.key": sent, "root.key": "root"}
    for folder, files in ((host, before), (tmp_path, given)):
        for name, text in files.items():
            (folder / name).write_text(text)
    archive = subprocess.check_output(["tar", "-cf", "-", *given], cwd=tmp_path)
    words = [ROOT / "deploy/systemd/take-secrets", host]
    done = subprocess.run(words, input=archive, capture_output=True, check=False)
    assert (done.returncode == 0, b"yours lacks" not in done.stderr) == (is_taken, is_taken)
    assert {file.name: file.read_text() for file in host.iterdir()} == (
        given if is_taken else before
    )
