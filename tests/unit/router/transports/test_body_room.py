"""Large bodies wait in their clients' sockets until the byte budget admits them."""

import asyncio

import pytest

from datamodel.limits import REQUEST_SIZE_BYTES_MAX
from router.admission.answer_budget import ByteBudget
from router.transports import http_connection
from runtime.time_bounds import DEADLINE_S, WAIT_S_MAX
from tests.support.waiting import until
from tests.unit.router.transports.http_harness import request, run

SIZE = 1_000_000
BODY = b" " * SIZE
CHUNKED = {"Content_Length": None, "Transfer_Encoding": "chunked"}


def chunks(size):
    return b"%x\r\n%b\r\n0\r\n\r\n" % (size, b" " * size)


def with_room(world, size):
    """Give a world's connections a budget of `size` bytes, and return the budget."""
    budget = ByteBudget(lambda: world.time, asyncio.get_running_loop().call_later, size)
    world.server._server_state.bodies = budget
    world.dispatcher.kept = []
    return budget


def test_who_sends_much_waits_and_others_do_not():
    async def scenario(world):
        budget = with_room(world, SIZE)
        calls = world.dispatcher.calls
        first, second, small = [await world.connect() for _ in range(3)]
        first.send(request(BODY))
        await until(lambda: len(calls) == 1)
        second.send(request(BODY))
        await until(lambda: budget.waiting == 1)
        await world.settle()
        # What it sends stays in its socket.
        kept = [c._body_size for c in world.server.connections if c._budget_wanted is not None]
        assert len(kept) == 1
        assert kept[0] <= http_connection.PIECE_BYTES
        small.send(request(b" " * 50_000))
        await until(lambda: len(calls) == 2)
        world.dispatcher.kept[1](200, b"{}")
        assert (await small.reply())[0] == 200
        world.time += 10
        world.dispatcher.kept[0](200, b"{}")
        await until(lambda: len(calls) == 3)
        assert calls[2][1] == BODY
        assert calls[2][2].time_remaining_s == DEADLINE_S - 10
        world.dispatcher.kept[2](200, b"{}")
        assert (await second.reply())[0] == 200
        assert budget.free == SIZE

    run(scenario)


def test_the_whole_length_is_reserved_so_that_no_two_bodies_wait_for_each_other():
    async def scenario(world):
        budget = with_room(world, SIZE * 3 // 2)
        first, second = await world.connect(), await world.connect()
        for client in first, second:
            client.send(request(b"", Content_Length=str(SIZE)) + BODY[: SIZE // 2])
        await until(lambda: budget.waiting == 1)
        for client in first, second:
            client.send(BODY[SIZE // 2 :])
        for number in range(2):
            await until(lambda number=number: len(world.dispatcher.kept) > number)
            world.dispatcher.kept[number](200, b"{}")
        assert [(await each.reply())[0] for each in (first, second)] == [200, 200]

    run(scenario)


def test_a_stop_throttles_the_bodies_that_wait():
    async def scenario(world):
        budget = with_room(world, SIZE)
        first, second = await world.connect(), await world.connect()
        first.send(request(BODY))
        await until(lambda: world.dispatcher.calls)
        second.send(request(BODY))
        await until(lambda: budget.waiting == 1)
        stopping = asyncio.create_task(world.server.stop(30))
        assert await second.is_throttled()
        (reply,) = world.dispatcher.kept
        reply(200, b"{}")
        assert (await first.reply())[0] == 200
        await stopping

    run(scenario)


def test_who_waited_in_vain_is_told_to_come_back():
    async def scenario(world):
        budget = with_room(world, SIZE)
        first, second = await world.connect(), await world.connect()
        first.send(request(BODY))
        await until(lambda: len(world.dispatcher.calls) == 1)
        second.send(request(BODY))
        await until(lambda: budget.waiting == 1)
        world.time = WAIT_S_MAX + 1
        assert await second.is_throttled()
        assert world.shed == [("GetItem", False)]
        second.send(request())
        await until(lambda: len(world.dispatcher.calls) == 2)
        assert world.dispatcher.calls[1][1] == b"{}"
        world.dispatcher.kept[0](200, b"{}")
        assert budget.free == SIZE

    run(scenario)


def test_who_announces_and_does_not_send_holds_up_others_for_a_moment_only():
    async def scenario(world):
        budget = with_room(world, SIZE)
        idle, other = await world.connect(), await world.connect()
        idle.send(request(b"", Content_Length=str(SIZE)))
        await until(lambda: budget.free == 0)
        late = http_connection.CROWDED_RECEIVE_TIMEOUT_S + 1
        for each in list(world.server.connections):
            each.check_timeouts(late)
        await world.settle()
        assert budget.free == 0  # nobody else wants it
        other.send(request(BODY))
        await until(lambda: budget.waiting == 1)
        for each in list(world.server.connections):
            each.check_timeouts(late)
        await until(lambda: len(world.dispatcher.calls) == 1)
        idle.send(BODY)
        assert await idle.is_throttled()
        world.dispatcher.kept[0](200, b"{}")
        assert (await other.reply())[0] == 200

    run(scenario)


@pytest.mark.parametrize("moment", ["waiting", "arriving", "executing"])
def test_a_client_that_disconnects_releases_its_budget(moment):
    async def scenario(world):
        budget = with_room(world, SIZE)
        gone = await world.connect()
        if moment == "waiting":
            budget.wait(SIZE, 99.0, lambda has_room: None)
        gone.send(request(b"", Content_Length=str(SIZE)) + BODY[moment != "executing" :])
        await until(lambda: budget.free == 0 and (moment != "waiting" or budget.waiting))
        if moment == "executing":
            await until(lambda: world.dispatcher.kept)
        gone.writer.transport.abort()
        if moment == "waiting":
            budget.leave(SIZE)
        await world.settle()
        if moment == "executing":
            assert budget.free == 0
            world.dispatcher.kept[0](200, b"{}")
        await until(lambda: budget.free == SIZE)

    run(scenario)


def test_a_chunked_body_reserves_the_maximum_until_it_is_complete():
    async def scenario(world):
        budget = with_room(world, REQUEST_SIZE_BYTES_MAX)
        client = await world.connect()
        whole = request(b"", **CHUNKED) + chunks(SIZE)
        client.send(whole[:-10])
        await until(lambda: budget.free == 0)
        client.send(whole[-10:])
        await until(lambda: world.dispatcher.kept)
        assert world.dispatcher.calls[0][1] == BODY
        assert budget.free == REQUEST_SIZE_BYTES_MAX - SIZE
        world.dispatcher.kept[0](200, b"{}")
        assert (await client.reply())[0] == 200
        assert budget.free == REQUEST_SIZE_BYTES_MAX

    run(scenario)


def test_a_client_that_expects_continue_gets_it_when_the_budget_allows():
    async def scenario(world):
        budget = with_room(world, SIZE)
        first, polite = await world.connect(), await world.connect()
        first.send(request(BODY))
        await until(lambda: world.dispatcher.kept)
        polite.send(request(b"", Content_Length=str(SIZE), Expect="100-continue"))
        await until(lambda: budget.waiting == 1)
        invited = asyncio.ensure_future(polite.reply())
        await world.settle()
        assert not invited.done()
        world.dispatcher.kept[0](200, b"{}")
        assert (await invited)[0] == 100
        polite.send(BODY)
        await until(lambda: len(world.dispatcher.kept) == 2)
        world.dispatcher.kept[1](200, b"{}")
        assert (await polite.reply())[0] == 200

    run(scenario)


def test_answers_without_an_operation_release_the_budget_too():
    async def scenario(world):
        budget = with_room(world, SIZE)
        client = await world.connect()
        for data, status in (
            (request(BODY, Content_Type="text/plain"), 404),
            (request(BODY).replace(b"POST", b"OPTIONS", 1), 404),
            (request(BODY, Origin="http://localhost").replace(b"POST", b"OPTIONS", 1), 200),
            (request(BODY, Origin="http://stranger.example"), 403),
            (request(BODY, Content_Encoding="gzip"), 400),
        ):
            client.send(data)
            assert (await client.reply())[0] == status
            assert budget.free == SIZE

    run(scenario)


def test_small_bodies_in_pieces_are_bounded_together():
    async def scenario(world):
        world.server._server_state.arriving_bytes_max = 70_000
        first, second = await world.connect(), await world.connect()
        for client in first, second:
            client.send(request(b"", Content_Length="60000") + b" " * 50_000)
            await world.settle()
        assert world.server._server_state.arriving_bytes <= 50_000
        second.send(b" " * 10_000)
        assert await second.is_throttled()
        first.send(b" " * 10_000)
        assert (await first.reply())[0] == 200
        assert world.server._server_state.arriving_bytes == 0

    run(scenario)
