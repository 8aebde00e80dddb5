"""What all tests of commands share."""

import logging

import pytest


@pytest.fixture(autouse=True)
def _log_level_stays():
    """`quorate up` sets the level of its process, which later tests must not inherit."""
    root = logging.getLogger()
    level = root.level
    yield
    root.setLevel(level)
