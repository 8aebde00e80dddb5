"""Calls that hang use up only their own threads, and only so many wait."""

import asyncio
import socket
import threading
from contextlib import closing

import pytest

from runtime.bulkheads import resolver, threads
from runtime.bulkheads.threads import Threads
from runtime.objects import directory
from runtime.objects.store import StoreUnavailable
from tests.support.waiting import until


@pytest.fixture
def released():
    yield (event := threading.Event())
    event.set()


def test_calls_end_at_their_deadline_and_those_that_had_no_thread_never_begin(released):
    begun, has_begun = [], threading.Semaphore(0)

    def hang(number):
        begun.append(number)
        has_begun.release()
        released.wait()

    async def scenario():
        pool = Threads("test", 2, 0.2)
        calls = [asyncio.create_task(pool.run(hang, number)) for number in range(5)]
        await asyncio.sleep(0)
        # With the loop blocked, no deadline passes before the threads have begun.
        assert all(has_begun.acquire(timeout=10) for _ in range(2))
        errors = await asyncio.gather(*calls, return_exceptions=True)
        assert {str(each) for each in errors} == {"no answer within 0.2 s"}
        released.set()
        await until(lambda: not pool._running)
        assert sorted(begun) == [0, 1]

    asyncio.run(scenario())


def test_an_idle_thread_takes_the_next_call_and_no_call_waits_behind_one_that_hangs(
    released, monkeypatch
):
    monkeypatch.setattr(threads, "IDLE_S", 60)

    async def scenario():
        pool = Threads("test", 2, 10)
        first = await pool.run(threading.current_thread)
        await until(lambda: pool._idle_count)
        assert await pool.run(threading.current_thread) is first
        await until(lambda: pool._idle_count)
        monkeypatch.setattr(threads, "IDLE_S", 0.001)
        # Either thread may take either call. Only one that waited behind the other would miss its deadline.
        hanging = pool.submit(released.wait)
        assert await pool.run(int, "7") == 7
        assert not hanging.done()
        released.set()
        await until(lambda: not pool._running)

    asyncio.run(scenario())


def test_one_call_too_many_fails_at_once_until_another_gives_up(released, monkeypatch):
    monkeypatch.setattr(threads, "WAITING_MAX", 2)

    async def scenario():
        pool, begun = Threads("test", 1, None), threading.Event()
        hung = asyncio.create_task(pool.run(lambda: (begun.set(), released.wait())))
        await until(begun.is_set)
        first, second = (asyncio.create_task(pool.run(int, each)) for each in "12")
        await asyncio.sleep(0)
        with pytest.raises(TimeoutError, match="2 earlier calls"):
            await pool.run(int, "3")
        first.cancel()
        await asyncio.wait([first])
        fourth = asyncio.create_task(pool.run(int, "four"))
        await asyncio.sleep(0)
        released.set()
        assert (await hung, await second) == ((None, True), 2)
        with pytest.raises(ValueError, match="four"):
            await fourth

    asyncio.run(scenario())


def test_a_folder_that_hangs_is_unavailable_and_keeps_no_half_of_an_upload(
    tmp_path, released, monkeypatch
):
    monkeypatch.setattr(directory, "CALL_TIMEOUT_S", 0.2)
    monkeypatch.setattr(directory, "CLOSE_WAIT_S", 0.01)
    has_begun = threading.Event()
    monkeypatch.setattr(directory._Draft, "write", lambda *_: (has_begun.set(), released.wait()))

    async def chunks():
        yield b"one"

    async def scenario():
        store = directory.DirectoryStore(tmp_path)
        uploading = asyncio.create_task(store.upload("key", chunks()))
        await asyncio.sleep(0)
        assert has_begun.wait(10)
        with pytest.raises(StoreUnavailable, match="no answer within"):
            await uploading
        assert any(tmp_path.glob("*/*"))
        released.set()
        await until(lambda: not store.threads._running)

    asyncio.run(scenario())
    assert [each for each in tmp_path.rglob("*") if each.is_file()] == []


def test_a_name_that_hangs_takes_one_thread_and_other_names_connect(released, monkeypatch):
    asked = []

    def getaddrinfo(host, *_, **__):
        asked.append(host)
        if host.startswith("hung"):
            released.wait()
        # Nothing listens at the first address.
        return [
            (socket.AF_INET6, socket.SOCK_STREAM, 0, "", ("::1", 0, 0, 0)),
            (socket.AF_INET, socket.SOCK_STREAM, 0, "", ("127.0.0.1", 0)),
        ]

    async def scenario(port):
        names = resolver.Resolver("test")

        async def connect(host, timeout_s):
            async with asyncio.timeout(timeout_s):
                transport, _ = await names.connect(asyncio.Protocol, host, port)
            transport.abort()

        for _ in range(5):
            with pytest.raises(TimeoutError):
                await connect("hung", 0.005)
        await connect("sound", 10)
        with pytest.raises(TimeoutError):
            await connect("hung too", 0.005)
        await until(lambda: "hung too" in asked)
        with pytest.raises(socket.gaierror, match="2 other names"):
            await connect("sound", 10)
        released.set()
        await connect("hung", 10)

    with closing(socket.create_server(("127.0.0.1", 0))) as server:
        monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)
        monkeypatch.setattr(resolver, "NAMES_MAX", 2)
        asyncio.run(scenario(server.getsockname()[1]))
    assert sorted(asked) == ["hung", "hung too", "sound"]
