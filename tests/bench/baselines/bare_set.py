"""The bare replica set: the least that a durable, replicated put costs in Python. A baseline of `entries`.

A router parses HTTP and JSON. Three nodes append, call `fdatasync` on the loop, and put into LevelDB. The leader
answers when it and one follower have synced. There are no terms, validation, encryption, metrics or recovery.

    python -m tests.bench.baselines.bare_set PORT router LEADER_PORT
    python -m tests.bench.baselines.bare_set PORT DIRECTORY [FOLLOWER_PORT ...]
"""

import asyncio
import os
import sys
from collections import deque
from pathlib import Path

import httptools
import uvloop
from msgspec import json, msgpack

from runtime.process.leveldb_binding import plyvel

HOST = "127.0.0.1"
LOG_BYTES = 32 << 20
"""The log is allocated beforehand, as ours is, so that a sync need not write the file's size."""
REPLY = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}"


class Link(asyncio.Protocol):
    """Frames over TCP. `on_frames` gets the link, and all frames that were read together."""

    def __init__(self, on_frames):
        self._on_frames, self._unread = on_frames, b""

    def connection_made(self, transport):
        self._transport = transport

    def send(self, frame):
        self._transport.write(len(frame).to_bytes(4) + frame)

    def data_received(self, data):
        data, frames = self._unread + data, []
        while len(data) >= (end := 4 + int.from_bytes(data[:4])):
            frames.append(data[4:end])
            data = data[end:]
        self._unread = data
        if frames:
            self._on_frames(self, frames)


class Node:
    """A leader if it has `peers`, else a follower. An entry lists keys with items; an ack is a count of entries."""

    def __init__(self, directory):
        self.peers = []
        self._engine = plyvel().DB(str(directory), create_if_missing=True, compression=None)
        self._log = os.open(directory / "entries", os.O_WRONLY | os.O_CREAT)
        os.posix_fallocate(self._log, 0, LOG_BYTES)
        self._unapplied, self._applied = deque(), 0

    def accept(self):
        return Link(self._append)

    def _append(self, source, entries):
        for follower in self.peers:
            for entry in entries:
                follower.send(entry)
        os.writev(self._log, entries)
        os.fdatasync(self._log)
        self._source = source
        self._unapplied += entries
        if not self.peers:
            self._commit(self._applied + len(entries))

    def on_acks(self, _, acks):
        if (count := int(acks[-1])) > self._applied:
            self._commit(count)

    def _commit(self, count):
        self._source.send(b"%d" % count)
        with self._engine.write_batch() as batch:
            for _ in range(self._applied, count):
                for key, item in msgpack.decode(self._unapplied.popleft()):
                    batch.put(key, item)
        self._applied = count


class Router:
    """Sends the puts of each turn of the loop as one entry to the leader, which is its only peer."""

    def __init__(self):
        self.peers = []
        self._call_soon = asyncio.get_running_loop().call_soon
        self._puts, self._waiting, self._answered = {}, deque(), 0

    def accept(self):
        return HttpConnection(self)

    def put(self, client, item):
        if not self._puts:
            self._call_soon(self._send)
        self._puts[client] = item["pk"]["S"].encode(), json.encode(item)

    def _send(self):
        puts, self._puts = self._puts, {}
        self._waiting.append(puts)
        self.peers[0].send(msgpack.encode(list(puts.values())))

    def on_acks(self, _, acks):
        for _ in range(self._answered, int(acks[-1])):
            self._answered += 1
            for client in self._waiting.popleft():
                client.write(REPLY)


class HttpConnection(asyncio.Protocol):
    """A client's connection. Every request is taken for a PutItem."""

    def __init__(self, router):
        self._router, self._body = router, b""
        self.data_received = httptools.HttpRequestParser(self).feed_data

    def connection_made(self, transport):
        self._transport = transport

    def on_body(self, part):
        self._body += part

    def on_message_complete(self):
        body, self._body = self._body, b""
        self._router.put(self._transport, json.decode(body)["Item"])


async def serve(port, role, *peer_ports):
    """Connect to the peers, which must be listening, and serve until the process is ended."""
    loop = asyncio.get_running_loop()
    server = Router() if role == "router" else Node(Path(role))
    for peer_port in peer_ports:
        _, link = await loop.create_connection(lambda: Link(server.on_acks), HOST, int(peer_port))
        server.peers.append(link)
    await (await loop.create_server(server.accept, HOST, int(port))).serve_forever()


if __name__ == "__main__":
    uvloop.run(serve(*sys.argv[1:]))
