"""A pytest plugin: where tests need no real time, `timeout` limits only their own time (`own_time.py`)."""

import faulthandler
import signal
import sys
import threading

import pytest
import pytest_timeout

from tests.support import own_time

FOLDERS = (
    "tests/integration/moving/switching/",
    "tests/model/",
    "tests/simulation/",
    "tests/smoke/",
    "tests/unit/",
)
"""For the tests in these folders, pytest's `timeout` is a limit on CPU time, and one on sleep."""


@pytest.hookimpl(tryfirst=True, optionalhook=True)
def pytest_timeout_set_timer(item: pytest.Item, settings: pytest_timeout.Settings) -> bool | None:
    has_alarm = hasattr(signal, "SIGALRM") and threading.current_thread() is threading.main_thread()
    if not (has_alarm and item.nodeid.startswith(FOLDERS)):
        return None

    def fail(reason: str) -> None:
        if not pytest_timeout.is_debugging():
            faulthandler.dump_traceback(sys.__stderr__)
            pytest.fail(f"Timeout: {reason}")

    item.cancel_timeout = own_time.limit(settings.timeout, fail)  # pytest-timeout calls it
    return True
