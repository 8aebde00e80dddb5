"""Sends mutated requests through DAX's connection into a real database: python -m tests.fuzz.dax FROM TO."""

import asyncio
import random
import sys
import time
from collections import Counter
from types import SimpleNamespace

import uvloop
from cbor2 import CBORTag

from router.transports.dax.connection import Connection, Shared
from router.transports.dax.node import Node
from services.dax.wire.answers import SUCCESS
from services.dax.wire.cbor import Malformed, decode_all, encode
from services.dax.wire.methods import MAGIC, METHODS
from tests.conformance.tables import create_request
from tests.local.database import HERE, started
from tests.support.dax import CLUSTER


def any_value(rng, depth=3):
    match rng.randrange(8 if depth else 5):
        case 5:
            return [any_value(rng, depth - 1) for _ in range(rng.randrange(4))]
        case 6:
            return {
                rng.choice(("a", rng.randrange(20))): any_value(rng, depth - 1)
                for _ in range(rng.randrange(3))
            }
        case 7:
            return CBORTag(rng.choice((4, 3321, 3322, 3323, 3324)), any_value(rng, depth - 1))
        case 0 | 1:
            return rng.randrange(-1, 28)
    return rng.choice(
        (None, True, 1.5, float("inf"), 1 << 70, -(1 << 200), "", "pk", "é" * 30, b"", b"\xff")
    )


def _requests(list_id):
    """Return valid arguments by method. A plain tuple stands for a byte string that holds those values."""
    table, key, values = (
        b"items",
        encode("a") + b"\xc1\x1c\x00\x00",
        (list_id, [CBORTag(4, [-1, 15]), {"m": CBORTag(3321, ["s"])}]),
    )
    path, value = [18, "v", CBORTag(3324, 0)], [17, 0]
    condition = ([1, [7, [8, [9, path, value, value]], [10, [16, path], [value]]], [3]],)
    update, projection = (
        ([1, [[19, [18, "n"], [25, value, value]], [22, [18, "x"]]], [1]],),
        ([1, [path]],),
    )
    return {
        "Authorize": ["key", "signature", b"a\nb\nc", None, "agent"],
        "Endpoints": [],
        "DefineKeySchema": [table],
        "DefineAttributeListId": [["v"]],
        "DefineAttributeList": [list_id],
        "GetItem": [table, key, {0: projection, 3: 2}],
        "PutItem": [table, key, values, {4: condition, 7: 2}],
        "UpdateItem": [table, key, {8: update, 7: 5}],
        "DeleteItem": [table, key, {3: 1}],
        "Query": [table, ([1, [0, [18, "pk"], value], ["a"]],), {10: condition, 13: 1}],
        "Scan": [table, {0: projection, 9: key}],
        "BatchGetItem": [{"items": [False, projection, [key]]}, {3: 1}],
        "BatchWriteItem": [{"items": [key, values]}, None],
        "TransactGetItems": [[table], [key], [projection], {3: 2}],
        "TransactWriteItems": [[9], [table], [key], [None], None, [2], [condition], [update], None],
    }


def _mutated(rng, value):
    if rng.random() < 0.04:
        return any_value(rng)
    match value:
        case CBORTag(tag=tag, value=inner):
            return CBORTag(tag, _mutated(rng, inner))
        case tuple():
            data = bytearray(encode(*(_mutated(rng, each) for each in value)))
            if rng.random() < 0.2:
                data[rng.randrange(len(data))] = rng.randrange(256)
            return bytes(data)
        case list():
            return [_mutated(rng, each) for each in value]
        case dict():
            return {
                name if rng.random() < 0.9 else rng.randrange(20): _mutated(rng, each)
                for name, each in value.items()
            }
    return value


async def _outcome(shared, data):
    reader, answers = asyncio.StreamReader(), []
    reader.feed_data(encode(MAGIC, 0, None, {}, 0) + data)
    reader.feed_eof()
    writer = SimpleNamespace(
        write=answers.append,
        drain=lambda: asyncio.sleep(0),
        get_extra_info={"sockname": ("127.0.0.1",)}.get,
    )
    try:
        await Connection(shared, 0, "127.0.0.1", reader, writer).serve()
    except Malformed:
        return "closed"
    except EOFError:
        pass
    statuses = [decode_all(each)[2][2] for each in answers if not each.startswith(SUCCESS)]
    return "failed" if max(statuses, default=0) >= 500 else "refused" if statuses else "served"


async def fuzz(seeds):
    """Return how the seeds ended. None may be a fault of the server."""
    outcomes = Counter()
    async with started("--dax-ports=1") as db:  # it opens no port
        await db.call("CreateTable", **create_request("items", "SN"))
        await db.call("DAX.CreateCluster", ClusterName="cache", **CLUSTER)
        node = Node(db.router(HERE).services, db.router(HERE).dispatch)
        shared, requests = (
            Shared(lambda: node, lambda: b"0" * 52, time.time),
            _requests(await node.lists.id_of(("v",))),
        )
        for seed in seeds:
            rng = random.Random(seed)
            number, method = rng.choice(list(METHODS.items()))
            data = _mutated(rng, (1, number, *requests[method.name]))
            outcome = await _outcome(shared, data if isinstance(data, bytes) else encode(data))
            assert (outcome, shared.held_bytes) in (("served", 0), ("refused", 0), ("closed", 0)), (
                seed,
                data,
            )
            outcomes[outcome] += 1
        node.task.cancel()
    return outcomes


if __name__ == "__main__":
    print(uvloop.run(fuzz(range(*map(int, sys.argv[1:])))))
