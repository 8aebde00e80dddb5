"""One cluster that uses every feature, on a loop in a thread of its own."""

import asyncio
import threading
from contextlib import AsyncExitStack

import pytest
import uvloop

from tests.local.backups.everything import OLD_KEY, outside, served, use_everything
from tests.local.database import HERE


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """The cluster of `served`, with its router's `services`. Its `run` awaits a coroutine on its loop."""

    def run(coroutine):
        return asyncio.run_coroutine_threadsafe(coroutine, loop).result(120)

    loop, stack, store = uvloop.new_event_loop(), AsyncExitStack(), tmp_path_factory.mktemp("store")
    thread = threading.Thread(target=loop.run_forever)
    with outside() as world:
        thread.start()
        try:
            made = run(stack.enter_async_context(served(store, world, f"--master-key={OLD_KEY}")))
            run(use_everything(made, world))
            made.run, made.services = run, made.database.router(HERE).services
            made.function_url = world.url
            yield made
        finally:
            try:
                run(stack.aclose())
                run(loop.shutdown_default_executor())
            finally:
                loop.call_soon_threadsafe(loop.stop)
                thread.join()
                loop.close()
