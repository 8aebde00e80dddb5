"""Followers as processes that start while a side refuses connections."""

import select
import signal
import socket
import threading
from contextlib import ExitStack, closing, contextmanager, suppress
from urllib.parse import urlsplit

import pytest

from quorate.testing import local
from tests.cluster.moving.commands import PATIENCE_S, Command
from tests.conformance.tables import create_request
from tests.support.waiting import wait_until

WAITS = "Check that address. If it is right, this command waits for it"


class Side:
    """A server behind a port that refuses connections, except within `up`."""

    def __init__(self, server):
        self.client = server.client()
        self._behind = "127.0.0.1", urlsplit(server.endpoint).port
        self._reserved = self._bound(0)
        self.url = f"http://127.0.0.1:{self._reserved.getsockname()[1]}"

    def close(self):
        self._reserved.close()

    @contextmanager
    def up(self):
        def relay():
            peers = {}
            while not is_over.is_set():
                for ready in select.select([listener, *peers], [], [], 0.02)[0]:
                    if ready is listener:
                        ends = listener.accept()[0], socket.create_connection(self._behind)
                        peers |= {ends[0]: ends[1], ends[1]: ends[0]}
                    elif ready in peers:
                        with suppress(OSError):
                            if data := ready.recv(1 << 16):
                                peers[ready].sendall(data)
                                continue
                        peers.pop(other := peers.pop(ready)).close()
                        other.close()
            for each in peers:
                each.close()

        is_over = threading.Event()
        with self._bound(self._reserved.getsockname()[1]) as listener:
            listener.listen(128)
            (thread := threading.Thread(target=relay)).start()
            try:
                yield
            finally:
                is_over.set()
                thread.join()

    def await_key(self, key):
        request = {"TableName": "orders", "Key": {"pk": {"S": key}}}
        wait_until(lambda: "Item" in self.client.get_item(**request), PATIENCE_S, f"{key} arrives")

    def put(self, key):
        self.client.put_item(TableName="orders", Item={"pk": {"S": key}})

    @staticmethod
    def _bound(port):
        bound = socket.socket()
        bound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        bound.bind(("127.0.0.1", port))
        return bound


class Scene:
    def __init__(self, stack):
        self._stack = stack
        # Neither has the region that a command assumes of a side that does not tell it.
        servers = (
            stack.enter_context(local(f"--region={it}")) for it in ("eu-west-1", "eu-north-1")
        )
        self.old, self.new = (stack.enter_context(closing(Side(each))) for each in servers)
        self.old.client.create_table(**create_request("orders", "S"))

    def start(self, *words):
        sides = "--from", self.old.url, "--to", self.new.url, "orders"
        return self._stack.enter_context(closing(Command([*words, *sides])))

    def outlast(self, words, down, written):
        """Start a command during an outage of one side, and see a write of that time arrive."""
        other = {self.old: self.new, self.new: self.old}
        written.put(key := f"{len(written.client.scan(TableName='orders')['Items'])}")
        with other[down].up():
            run = self.start(*words)
            run.await_text(WAITS)
            assert any(down.url in line and "refused" in line for line in run.lines)
            with down.up():
                run.await_text("ready for the switch")
                other[written].await_key(key)
                run.process.send_signal(signal.SIGTERM)
                assert run.exit_code() == 130
        return "".join(run.lines)


@pytest.fixture
def scene():
    with ExitStack() as stack:
        yield Scene(stack)


def test_a_follower_outlasts_either_side_at_its_start_and_resumption_and_on_the_way_back(scene):
    old, new = scene.old, scene.new
    for down in (old, new, old):
        text = scene.outlast(("copy", "--follow", "--enable-stream"), down, old)
        assert f"{new.url} (eu-north-1)" in text
    words = "switch", "--writers-stopped", "--watch", "0", "--quiet-for", "0", "--empty-pages=2"
    with old.up(), new.up():
        assert scene.start(*words, "--no-follow").exit_code() == 0
    for down in (old, new):
        scene.outlast(words, down, new)


def test_a_plan_and_a_first_switch_do_not_wait(scene):
    with scene.old.up():
        runs = scene.start("copy", "--follow", "--plan"), scene.start("switch")
        assert [run.exit_code() for run in runs] == [1, 4]
        for run in runs:
            run.await_text(f"no answer from {scene.new.url}")
