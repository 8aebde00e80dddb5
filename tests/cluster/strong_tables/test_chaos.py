"""A short run of `make chaos-stretch`. It asserts what clients saw, and no times."""

import subprocess
import sys
from unittest import mock

from tests.chaos.stretch.proxy import End, Link
from tests.cluster.harness import ROOT


def test_only_data_that_a_cut_holds_back_count_as_its_effect():
    link = Link(one_way_s=0.0)
    near = End(link)
    near.other = mock.Mock()
    near.other.transport.is_closing.return_value = False
    near.data_received(b"passes")
    link.is_cut = True
    assert near.overdue_bytes == 0
    near.data_received(b"held")
    assert near.overdue_bytes == len(b"held")
    near.other.transport.write.assert_called_once_with(b"passes")


def test_nothing_is_lost_with_a_region_or_in_a_conversion():
    done = subprocess.run(
        [sys.executable, "-m", "tests.chaos.stretch", "convert", "kill-silently", "convert"],
        cwd=ROOT, capture_output=True, text=True, timeout=900, check=False,
    )  # fmt: skip
    assert done.returncode == 0, done.stdout + done.stderr
    assert "3 rounds" in done.stdout
