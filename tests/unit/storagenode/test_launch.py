"""The quiet time of a node counts from when it holds its data directory, and from no earlier."""

import gc
import time

import pytest

from storagenode import launch, main
from storagenode.data_directory import DataDirectory, DirectoryInUse


@pytest.fixture
def launched(tmp_path, monkeypatch):
    """Launches a node on `tmp_path`, and returns what its `main` is given."""
    monkeypatch.setattr(main, "main", lambda argv, locked: locked)
    monkeypatch.setattr(gc, "freeze", lambda: None)
    return lambda: launch.main(["--name", "n", "--az", "a", "--data-dir", str(tmp_path)])


def test_a_used_directory_is_locked_before_the_node_is_loaded(tmp_path, launched):
    (tmp_path / "log").mkdir()
    before = time.clock_gettime(time.CLOCK_BOOTTIME)
    directory, since = launched()
    assert before <= since <= time.clock_gettime(time.CLOCK_BOOTTIME)
    with pytest.raises(DirectoryInUse):
        DataDirectory(tmp_path)
    directory.close()


def test_no_time_is_counted_while_the_earlier_process_lives(tmp_path, launched):
    (tmp_path / "log").mkdir()
    earlier = DataDirectory(tmp_path)
    assert launched() is None
    earlier.close()


def test_a_new_directory_is_left_alone(tmp_path, launched):
    assert launched() is None
    assert not list(tmp_path.iterdir())
