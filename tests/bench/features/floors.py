"""Floors: the core of a row's work in one library, without servers or replicas."""

import multiprocessing
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import Any

import grpc
import msgspec
import numpy as np
import uvloop

from runtime.process.leveldb_binding import plyvel
from tests.bench.features.items import WANTED
from tests.bench.features.jobs import (
    NEAREST,
    TOTALS,
    check_recall,
    repeated,
    searched,
    totals_of,
    write_lines,
)
from tests.bench.features.meters import ALL, Meter
from tests.bench.features.store import IN_FLIGHT, Run
from tests.bench.features.transports import Grpc
from tests.bench.frame import cpu_seconds


def filter_in_leveldb(run: Run) -> Iterator[None]:
    """Read all items from LevelDB, decode each whole, and keep those of one kind."""
    items = [run.items.item(each, is_typed=True) for each in range(run.count)]
    due = [each for each in items if each["kind"]["S"] == WANTED]
    with (
        tempfile.TemporaryDirectory(prefix="quorate-bench-") as folder,
        closing(plyvel().DB(folder, create_if_missing=True)) as engine,
    ):
        for number, item in enumerate(items):
            engine.put(number.to_bytes(8), msgspec.msgpack.encode(item))
        engine.compact_range()
        yield
        for _ in range(run.turns):
            with run.meter.turn(run.count), engine.iterator(include_key=False) as values:
                decoded = map(msgspec.msgpack.decode, values)
                found = [each for each in decoded if each["kind"]["S"] == WANTED]
            assert found == due
            yield


def _serve_nothing(told: Any) -> None:
    """Answer GetItem with an empty message for ever, and send the port to the pipe `told`."""

    async def answer(_request: bytes, _context: object) -> bytes:
        return b""

    async def serve() -> None:
        methods = {"GetItem": grpc.unary_unary_rpc_method_handler(answer)}
        service = grpc.method_handlers_generic_handler("quorate.v1.DynamoDB", methods)
        server = grpc.aio.server(handlers=[service])
        port = server.add_insecure_port("127.0.0.1:0")
        await server.start()
        told.send(port)
        await server.wait_for_termination()

    uvloop.run(serve())


def empty_grpc_calls(run: Run) -> Iterator[None]:
    """Call a server of grpcio that does nothing. Only the server's CPU counts."""
    ports, told = multiprocessing.Pipe()
    server = multiprocessing.get_context("spawn").Process(target=_serve_nothing, args=(told,))
    with ExitStack() as stack:
        server.start()
        stack.callback(server.join)
        stack.callback(server.kill)
        told.close()
        transport = Grpc(stack, f"127.0.0.1:{ports.recv()}")
        calls = [("GetItem", b"")] * run.amount
        transport.ask(calls, IN_FLIGHT)
        meter = Meter(lambda: {ALL: cpu_seconds([server.pid])})
        yield
        for _ in range(run.turns):
            with meter.turn(len(calls)):
                answers = transport.ask(calls, IN_FLIGHT)
            assert answers == calls
            run.meter.turns.append(meter.turns[-1])
            yield


def nearest_by_numpy(run: Run) -> Iterator[None]:
    stored, asked, exact = searched(run)
    stored, asked = stored.astype(np.float32), asked.astype(np.float32)
    yield
    for _ in range(run.turns):
        with run.meter.turn(len(asked)):
            found = [np.argsort(stored @ each)[-NEAREST:] for each in asked]
        check_recall([set(each.tolist()) for each in found], exact)
        yield


@contextmanager
def _duckdb_with_lines(run: Run) -> Iterator[tuple[Any, str, Path]]:
    """Yield a connection, the source in SQL of a file with the items as plain JSON, and a folder."""
    import duckdb  # an extra

    with (
        tempfile.TemporaryDirectory(prefix="quorate-bench-") as folder,
        duckdb.connect() as database,
    ):
        path = write_lines(Path(folder, "items.json"), run.items, run.count, is_typed=False)
        yield database, f"read_json('{path}', map_inference_threshold = -1)", Path(folder)


@repeated
def totals_by_duckdb(run: Run) -> None:
    with _duckdb_with_lines(run) as (database, source, _), run.meter.turn(run.count):
        found = database.sql(TOTALS.format(source)).fetchall()
    assert sorted(found) == totals_of(run.items, run.count)


@repeated
def parquet_by_duckdb(run: Run) -> None:
    with _duckdb_with_lines(run) as (database, source, folder):
        with run.meter.turn(run.count):
            database.sql(f"COPY (FROM {source}) TO '{folder}/items.parquet'")
        found = database.sql(TOTALS.format(f"'{folder}/items.parquet'")).fetchall()
    assert sorted(found) == totals_of(run.items, run.count)


@repeated
def import_boto3(run: Run) -> None:
    with run.meter.turn(1):
        subprocess.run([sys.executable, "-c", "import boto3"], check=True)
