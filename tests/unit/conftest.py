"""Keeps the unit tests' loops from real time, and the tests from starting processes.

A process costs as much as a hundred of them.
"""

import pytest

from tests.support import stalls


@pytest.fixture(scope="package", autouse=True)
def _no_stalls():
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("asyncio.events.new_event_loop", stalls.new_loop)  # which `asyncio.run` calls
        yield


@pytest.fixture(scope="package", autouse=True)
def _no_processes():
    def refuse(*_, **__):
        pytest.fail("a test that starts a process belongs in tests/integration")

    with pytest.MonkeyPatch.context() as patch:
        for way in ("subprocess.Popen.__init__", "os.fork", "os.posix_spawn", "os.system"):
            patch.setattr(way, refuse)
        # These are also the ways of uvloop and of multiprocessing's "spawn", which use none of the above.
        patch.setattr("asyncio.create_subprocess_exec", refuse)
        patch.setattr("multiprocessing.process.BaseProcess.start", refuse)
        yield
