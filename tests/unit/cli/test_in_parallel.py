"""Of the failures of threads that stop one another, the user must see the cause."""

import threading
from types import SimpleNamespace

import pytest

from cli.base.failures import CommandFailed, Stopped
from cli.client.scanning import in_parallel

PATIENCE_S = 60


def endpoint():
    return SimpleNamespace(stop=threading.Event())


def fail(failure):
    raise failure


def await_stop(its_endpoint):
    assert its_endpoint.stop.wait(PATIENCE_S)
    raise Stopped


@pytest.mark.parametrize("failure", [CommandFailed, KeyError, KeyboardInterrupt])
def test_a_nested_failure_is_raised_although_a_task_that_it_has_stopped_ends_first(failure):
    shared, outer = endpoint(), endpoint()

    def work(is_failing):
        if not is_failing:
            await_stop(shared)
        try:
            in_parallel(fail, [failure], 1, [shared])
        finally:
            assert outer.stop.wait(PATIENCE_S), "the outer call has seen the stopped task"

    with pytest.raises(failure):
        in_parallel(work, [False, True], 2, [shared, outer])


def test_a_stop_from_outside_ends_all_tasks_and_gives_no_results():
    endpoints = [endpoint(), endpoint()]
    endpoints[0].stop.set()
    with pytest.raises(Stopped):
        in_parallel(await_stop, endpoints, 2, endpoints)
