"""An HTTP server among many clients: it accepts them together, and does not work for those that have left."""

import asyncio
import errno
import socket
import time
from contextlib import ExitStack

import pytest

from router.transports import listeners, shedding
from runtime import system
from tests.support.waiting import until
from tests.unit.router.transports.http_harness import Client, request, run
from tests.unit.router.transports.test_body_room import with_room


def connect_unnoticed(world):
    """Connect without letting the server's loop run."""
    return socket.create_connection(("127.0.0.1", world.port))


async def client_of(world, connection):
    world.clients.append(Client(*await asyncio.open_connection(sock=connection)))
    return world.clients[-1]


@pytest.mark.parametrize(("per_turn", "counts"), [(50, {0, 50}), (20, {0, 20, 40, 50})])
def test_waiting_connections_are_accepted_together(monkeypatch, per_turn, counts):
    monkeypatch.setattr(listeners, "ACCEPTS_PER_TURN", per_turn)

    async def scenario(world):
        with ExitStack() as stack:
            for _ in range(50):
                stack.enter_context(connect_unnoticed(world))
            seen = set()
            for _ in range(10):
                seen.add(len(world.server.connections))
                await asyncio.sleep(0)
        assert seen == counts

    run(scenario)


def test_the_last_descriptors_are_not_given_to_clients(monkeypatch, caplog):
    async def scenario(world):
        connection = connect_unnoticed(world)
        with socket.socket() as unused:
            limit = unused.fileno() + 1
        monkeypatch.setattr(system, "open_files_limits", lambda: (limit, limit))
        assert await (await client_of(world, connection)).closed()
        assert "cannot accept" in caplog.text
        limit += 2 * listeners.SPARE_DESCRIPTORS
        (client := await world.connect()).send(request())
        assert (await client.reply())[0] == 200

    run(scenario)


def test_a_listener_without_descriptors_pauses_and_then_goes_on(monkeypatch):
    attempts = []

    def fail(_):
        attempts.append(None)
        raise OSError(errno.EMFILE, "Too many open files")

    async def scenario(world):
        monkeypatch.setattr(socket.socket, "accept", fail)
        connection = connect_unnoticed(world)
        for _ in range(200):
            await asyncio.sleep(0)
        assert 1 <= len(attempts) < 100
        monkeypatch.undo()
        (client := await client_of(world, connection)).send(request())
        assert (await client.reply())[0] == 200

    run(scenario)


def test_a_loop_that_cannot_watch_sockets_accepts_by_itself(monkeypatch):
    def refuse(_):
        raise NotImplementedError

    async def scenario(world):
        (client := await world.connect()).send(request())
        assert (await client.reply())[0] == 200

    monkeypatch.setattr(listeners.Listener, "_watch", refuse)
    run(scenario)


@pytest.mark.parametrize("leave", ["close", "abort", "write_eof"])
def test_a_waiting_request_learns_that_its_client_has_left(leave):
    async def scenario(world):
        world.dispatcher.kept = []
        (client := await world.connect()).send(request(Connection="close"))
        await until(lambda: world.dispatcher.calls)
        context = world.dispatcher.calls[0][2]
        assert not context.has_left()
        getattr(client.writer.transport, leave)()
        await until(context.has_left)

    run(scenario)


@pytest.mark.parametrize("is_in_backlog", [False, True])
@pytest.mark.parametrize(("is_old", "has_closed"), [(True, True), (True, False), (False, True)])
def test_after_a_stall_only_old_requests_of_closed_connections_are_refused(
    monkeypatch, is_in_backlog, is_old, has_closed
):
    monkeypatch.setattr(shedding, "ABANDONED_AFTER_S", 0.02 if is_old else 60)

    async def scenario(world):
        connection = connect_unnoticed(world)
        client = None
        if not is_in_backlog:
            (client := await client_of(world, connection.dup())).send(request())
            await client.reply()
            world.dispatcher.calls.clear()
        connection.sendall(request() * 2)
        time.sleep(0.05)  # noqa: ASYNC251 - the stall
        if has_closed:
            connection.shutdown(socket.SHUT_WR)
        world.time += 1
        client = client or await client_of(world, connection.dup())
        connection.close()
        is_refused = is_old and has_closed
        assert [await client.is_throttled() for _ in range(2)] == [is_refused] * 2
        assert len(world.dispatcher.calls) == (0 if is_refused else 2)
        assert world.shed == ([("GetItem", True)] * 2 if is_refused else [])

    run(scenario)


def test_a_prompt_loop_does_not_ask_the_kernel_about_quiet_connections(monkeypatch):
    asked = []
    monkeypatch.setattr(system, "has_peer_closed", asked.append)

    async def scenario(world):
        async def questions_after(seconds, client):
            world.time += seconds * shedding.ABANDONED_AFTER_S
            asked.clear()
            client.send(request())
            assert (await client.reply())[0] == 200
            for _ in range(3):
                await asyncio.sleep(0)
            return len(asked)

        clients = [await world.connect() for _ in range(4)]
        assert [await questions_after(0, each) for each in clients] == [1] * 4
        assert await questions_after(1, clients[0]) == 1
        assert await questions_after(0.99, clients[1]) == 0
        assert await questions_after(0.99, clients[2]) == 0
        assert await questions_after(0, await world.connect()) == 1, (
            "it may have been in the backlog"
        )
        assert await questions_after(1.01, clients[3]) == 1, "the loop may have stalled"

    run(scenario)


def test_a_body_whose_client_left_while_it_waited_for_memory_is_not_executed():
    async def scenario(world):
        budget = with_room(world, 1)
        budget.take(1, 1)
        (client := await world.connect()).send(request(b" " * 66_000))
        client.writer.write_eof()
        await until(lambda: budget.waiting)
        world.time += shedding.ABANDONED_AFTER_S
        budget.leave(1)
        assert await client.is_throttled()
        assert (world.dispatcher.calls, budget.free) == ([], 1)

    run(scenario)


def test_a_paused_connection_is_asked_about_however_prompt_the_loop_is(monkeypatch):
    monkeypatch.setattr(shedding.Promptness, "holds", lambda *_: True)

    async def scenario(world):
        (client := await world.connect()).send(request())
        await client.reply()
        budget = with_room(world, 1)
        budget.take(1, 1)
        client.send(request(b" " * 66_000))
        client.writer.write_eof()
        await until(lambda: budget.waiting)
        world.time += shedding.ABANDONED_AFTER_S
        budget.leave(1)
        assert await client.is_throttled()

    run(scenario)
