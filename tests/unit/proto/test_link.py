"""Links over real sockets: hello, order, one frame per turn, bad peers, redial."""

import asyncio
import socket
import time
from contextlib import suppress
from unittest import mock

import pytest
import uvloop

import quorate
from catalog.cluster_version import NEWEST
from proto.wire import link as link_module
from proto.wire.frames import FrameReader, encode_frames
from proto.wire.link import LinkDialer, serve_links
from proto.wire.messages import PUT, Action, Discover, Get, Hello, Refused, Value, Values, Write
from proto.wire.releases import PREVIOUS_RELEASE, RELEASE
from tests.support.stalls import without_stalls
from tests.support.waiting import until


def hello(name: str, cluster: str = "c") -> Hello:
    return Hello(1, cluster, "test", f"{name}.1", name, "az1", release=RELEASE, newest=NEWEST)


def test_processes_name_the_packages_release_or_the_next_one():
    assert quorate.__version__ in (PREVIOUS_RELEASE, RELEASE)


class Recorder:
    def __init__(self):
        self.up, self.down, self.frames, self.parts = [], [], [], 0

    def on_up(self, link):
        self.up.append(link)

    def on_messages(self, link, messages):
        self.frames.append(messages)

    def on_part(self, link):
        self.parts += 1

    def on_down(self, link):
        self.down.append(link)


class Echo(Recorder):
    def on_messages(self, link, messages):
        super().on_messages(link, messages)
        for message in messages:
            if message.id == 666:
                raise RuntimeError("handler bug")
            link.send(Value(message.id, b"x"))


async def start(handler, cluster="c"):
    loop = asyncio.get_running_loop()
    server = await serve_links("127.0.0.1", 0, lambda: hello("server", cluster), handler, loop)
    port = server.sockets[0].getsockname()[1]
    return server, f"127.0.0.1:{port}"


def run(coroutine):
    return asyncio.run(coroutine)


def test_one_turn_is_one_frame_and_order_holds():
    async def scenario():
        echo, client = Echo(), Recorder()
        server, address = await start(echo)
        dialer = LinkDialer(address, lambda: hello("client"), client, asyncio.get_running_loop())
        dialer.start()
        await until(lambda: client.up)
        link = client.up[0]
        assert (link.peer.name, link.is_up, link.is_congested) == ("server", True, False)
        for n in range(5):
            link.send(Get(n, 0, b"k", True))
        await until(lambda: client.frames)
        assert len(echo.frames) == 1
        assert [m.id for m in client.frames[0]] == [0, 1, 2, 3, 4]
        dialer.stop()
        await until(lambda: client.down)
        server.close()

    run(scenario())


@pytest.mark.parametrize(
    ("rest", "is_up"),
    [
        ([], False),
        ([[], 0], False),
        ([[], 0, "1.0.0rc2"], False),
        ([[], 0, "1.0.0rc3", 3], False),
        ([[], 0, "1.0.0rc3", 4], True),
    ],
    ids=["0.17.5", "1.0.0rc1", "1.0.0rc2", "a build before 1.0.0rc3", "1.0.0rc3"],
)
def test_a_peer_from_before_1_0_0rc3_is_refused_with_advice(caplog, rest, is_up):
    fields = [1, 1, "c", "router", "r.1", "r", "az1", "", "", 0, 0, "", "", *rest]

    async def scenario():
        echo = Echo()
        server, address = await start(echo)
        reader, writer = await asyncio.open_connection(*address.split(":"))
        ((theirs,),) = FrameReader().feed(await reader.read(1000))
        assert theirs.release == RELEASE
        writer.writelines(encode_frames([fields, Get(1, 0, b"k", True)]))
        with suppress(ConnectionError):
            assert bool(await reader.read(1000)) is is_up
        assert bool(echo.up) is is_up
        writer.close()
        server.close()

    run(scenario())
    assert ("refused the router r" in caplog.text and "Stop all" in caplog.text) is not is_up


def test_a_large_message_is_noticed_before_it_is_whole_and_what_waits_is_known():
    async def scenario():
        echo, client = Echo(), Recorder()
        server, address = await start(echo)
        dialer = LinkDialer(address, lambda: hello("client"), client, asyncio.get_running_loop())
        dialer.start()
        await until(lambda: client.up)
        await until(lambda: echo.up)
        link = echo.up[0]
        sizes = []
        for number in range(4):
            link.send(Value(number, b"x" * (8 << 20)))
            link.flush()
            sizes.append(link.unsent_bytes)
        assert sizes == sorted(sizes)
        assert 8 << 20 < sizes[-1] <= 33 << 20
        link.send(Value(4, b"last"))
        await until(lambda: len(client.frames) == 5)
        assert [m.id for frame in client.frames for m in frame] == [0, 1, 2, 3, 4]
        assert client.parts > 4
        assert link.unsent_bytes == 0
        dialer.stop()
        server.close()

    run(scenario())


def test_a_failing_handler_closes_its_link_only_and_the_dialer_comes_back():
    async def scenario():
        echo, bad, good = Echo(), Recorder(), Recorder()
        server, address = await start(echo)
        loop = asyncio.get_running_loop()
        dialers = [LinkDialer(address, lambda: hello("client"), r, loop) for r in (bad, good)]
        for dialer in dialers:
            dialer.start()
        await until(lambda: bad.up)
        await until(lambda: good.up)
        bad.up[0].send(Discover(666))
        await until(lambda: bad.down and len(bad.up) == 2)
        good.up[0].send(Discover(1))
        await until(lambda: good.frames)
        assert not good.down
        bad.up[1].send(Discover(2))
        await until(lambda: bad.frames)
        for dialer in dialers:
            dialer.stop()
        server.close()

    run(scenario())


def test_a_connection_is_given_up_soon_when_nothing_is_acknowledged():
    """Both sides: whoever waits for TCP's own repetitions waits as long again as the network was gone."""

    async def scenario():
        echo, client = Echo(), Recorder()
        server, address = await start(echo)
        dialer = LinkDialer(address, lambda: hello("client"), client, asyncio.get_running_loop())
        dialer.start()
        await until(lambda: client.up)
        await until(lambda: echo.up)
        for one in (echo, client):
            connection = one.up[0]._transport.get_extra_info("socket")
            assert connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT) == 3000
        dialer.stop()
        server.close()

    run(scenario())


def test_a_connection_that_does_not_come_about_is_tried_again_soon(monkeypatch):
    monkeypatch.setattr(link_module, "DIAL_S", 0.05)

    async def scenario():
        client = Recorder()
        server, address = await start(Echo())
        loop = asyncio.get_running_loop()
        connect, attempts = loop.create_connection, []

        async def lossy(*arguments, **options):
            attempts.append(arguments)
            if len(attempts) < 3:
                await asyncio.sleep(3600)  # the network answers nothing
            return await connect(*arguments, **options)

        monkeypatch.setattr(loop, "create_connection", lossy)
        dialer = LinkDialer(address, lambda: hello("client"), client, loop)
        dialer.start()
        await until(lambda: client.up)
        assert len(attempts) == 3
        dialer.stop()
        server.close()

    without_stalls(scenario())


def test_a_dialer_that_is_hurried_ends_its_pause(monkeypatch):
    monkeypatch.setattr(link_module, "DIAL_BACKOFF_S", (3600.0,))

    async def scenario():
        client = Recorder()
        server, address = await start(Echo())
        dialer = LinkDialer(address, lambda: hello("client"), client, asyncio.get_running_loop())
        dialer.start()
        await until(lambda: client.up)
        dialer.link.close("for the test")
        await until(lambda: dialer.link is None)
        dialer.hurry()
        await until(lambda: dialer.link is not None)
        dialer.stop()
        server.close()

    run(scenario())


def test_a_peer_that_dies_before_its_hello_is_dialled_again_soon(monkeypatch):
    monkeypatch.setattr(link_module, "HELLO_TIMEOUT_S", 3600.0)

    class Dying(asyncio.Protocol):
        def connection_made(self, transport):
            transport.abort()

    async def scenario():
        client, loop = Recorder(), asyncio.get_running_loop()
        answers = iter([Dying(), link_module.TcpLink(hello("server"), Echo(), loop)])
        server = await loop.create_server(lambda: next(answers), "127.0.0.1", 0)
        address = f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
        dialer = LinkDialer(address, lambda: hello("client"), client, loop)
        dialer.start()
        await until(lambda: client.up)
        dialer.stop()
        server.close()

    run(scenario())


@pytest.mark.parametrize(
    "junk", [b"GET / HTTP/1.1\r\n\r\n", b"\x00" * 9, b"\xff" * 5000], ids=["http", "zeros", "ones"]
)
def test_a_peer_that_does_not_speak_the_protocol_is_cut_off(junk):
    async def scenario():
        echo = Echo()
        server, address = await start(echo)
        host, port = address.split(":")
        reader, writer = await asyncio.open_connection(host, int(port))
        writer.write(junk)
        async with asyncio.timeout(5):
            try:
                while await reader.read(65536):
                    pass
            except ConnectionResetError:
                pass
        assert not echo.up
        writer.close()
        server.close()

    run(scenario())


def test_another_cluster_is_refused():
    async def scenario():
        echo, client = Echo(), Recorder()
        server, address = await start(echo, cluster="one")
        dialer = LinkDialer(
            address, lambda: hello("client", "two"), client, asyncio.get_running_loop()
        )
        dialer.start()
        await asyncio.sleep(0.3)
        assert not echo.up
        assert not [m for frame in echo.frames for m in frame]
        dialer.stop()
        server.close()

    run(scenario())


def test_a_dial_that_times_out_just_as_it_succeeds_leaves_no_dead_link(monkeypatch):
    """Uvloop then closes the socket and tells nobody. A starved process meets this."""
    monkeypatch.setattr(link_module, "DIAL_S", 0.05)
    made, accepted = link_module.TcpLink.connection_made, []

    def greeted_and_starved(link, transport):
        made(link, transport)
        accepted.append(listener.accept()[0])
        accepted[-1].sendall(b"".join(encode_frames([hello("server")])))
        if len(accepted) == 1:
            time.sleep(2 * link_module.DIAL_S)
            monkeypatch.setattr(link_module, "DIAL_S", 5.0)

    monkeypatch.setattr(link_module.TcpLink, "connection_made", greeted_and_starved)

    async def scenario():
        client, address = Recorder(), f"127.0.0.1:{listener.getsockname()[1]}"
        dialer = LinkDialer(address, lambda: hello("client"), client, asyncio.get_running_loop())
        dialer.start()
        try:
            await until(lambda: len(accepted) == 2 and dialer.link is not None)
            assert len(client.up) == 2
            assert client.down == client.up[:1]
        finally:
            dialer.stop()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        uvloop.run(scenario())
    for connection in accepted:
        connection.close()


@pytest.mark.parametrize("size", [900, 1100], ids=["fits", "too large"])
@pytest.mark.parametrize("is_answer", [False, True])
def test_a_message_that_no_frame_takes_fails_its_request_alone(size, is_answer, monkeypatch):
    monkeypatch.setattr(link_module, "FRAME_BYTES_MAX", 1000)
    monkeypatch.setattr("proto.wire.frames.TURN_BYTES_MAX", 100)

    async def scenario():
        echo, client = Echo(), Recorder()
        server, address = await start(echo)
        dialer = LinkDialer(address, lambda: hello("client"), client, asyncio.get_running_loop())
        dialer.start()
        await until(lambda: client.up)
        await until(lambda: echo.up)
        if is_answer:
            echo.up[0].send(Values(1, [bytes(size)]))
        else:
            client.up[0].send(Write(1, 7, b"id", [Action(PUT, b"key", bytes(size), 1)], 1000))
        client.up[0].send(Write(2, 7, b"other", [], 1000))
        await until(lambda: sum(map(len, client.frames)) == 2)
        refused = {each.id: type(each) is Refused for frame in client.frames for each in frame}
        assert refused == {1: size > 1000, 2: False}
        assert not client.down
        dialer.stop()
        server.close()
        await until(lambda: echo.down)

    run(scenario())


def greeted():
    """Return an echoing link and its transport, on a loop that runs nothing by itself."""
    loop, transport = mock.Mock(), mock.Mock()
    transport.get_extra_info.return_value = None
    transport.get_write_buffer_size.return_value = 0
    link = link_module.TcpLink(hello("server"), Echo(), loop)
    link.connection_made(transport)
    loop.call_soon.call_args.args[0]()
    link.data_received(*encode_frames([hello("client")]))
    transport.write.reset_mock()
    return link, transport


def test_immediate_answers_leave_in_one_frame_without_a_further_turn():
    link, transport = greeted()
    link.data_received(b"".join(encode_frames([Discover(1)]) + encode_frames([Discover(2)])))
    transport.write.assert_called_once_with(*encode_frames([Value(1, b"x"), Value(2, b"x")]))


def test_a_message_that_is_sent_now_does_not_overtake():
    link, transport = greeted()
    link.send(Discover(1))
    link.send_now(Discover(2))
    transport.write.assert_called_once_with(*encode_frames([Discover(1), Discover(2)]))


def test_a_frame_that_cannot_be_built_ends_the_link_and_spares_the_sender():
    link, transport = greeted()
    link.send(Discover(1 << 64))
    link.send_now(Discover(2))
    transport.abort.assert_called_once()
