"""Programs with a client release its threads, end by themselves, fork, and run under gevent and gunicorn."""

import os
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests import NO_AWS_ACCOUNT
from tests.cluster.harness import ROOT, http_get
from tests.support.enforcing import ROOT_KEY
from tests.support.waiting import wait_until

PRELUDE = """
import asyncio, os, sys, threading, time
from quorate.client import AsyncClient, Client, Credentials

ADDRESS, TABLE, *KEY = os.environ["TARGET"].split()
client, other = (kind(ADDRESS, Credentials(*KEY)) for kind in (Client, AsyncClient))

def add(client, pk=1):
    return client.update_item(
        TableName=TABLE,
        Key={"pk": pk, "sk": 0},
        UpdateExpression="ADD n :one",
        ExpressionAttributeValues={":one": 1},
        ReturnValues="ALL_NEW",
    )

def counts(watch):
    return (each["dynamodb"]["NewImage"]["n"] for changes in watch for each in changes.records)
"""
GEVENT = "from gevent import monkey; monkey.patch_all()\n"
PROGRAMS = {
    "one write": """
with client:
    add(client)
assert threading.active_count() == 1
""",
    "a watch": """
with client, client.watch(TABLE) as watch:
    add(client)
    assert next(counts(watch)) == 1
""",
    "close ends a watch that is read": """
with client:
    reader = threading.Thread(target=list, args=[client.watch(TABLE).__enter__()])
    reader.start()
    add(client)
reader.join()
assert threading.active_count() == 1
assert add(client)["Attributes"]["n"] == 2
""",
    "no close": """
def follow():
    with client, client.watch(TABLE, start="TRIM_HORIZON") as watch:
        yield from counts(watch)

add(client)
unfinished = follow()
assert next(unfinished) == 1
""",
    "dropped": """
watch = client.watch(TABLE).__enter__()
del client, watch
while threading.active_count() > 1:
    time.sleep(0.01)
""",
    "busy daemon threads": """
watch = client.watch(TABLE).__enter__()
for endless in (client.watch(TABLE), iter(lambda: add(client), None)):
    threading.Thread(target=list, args=[endless], daemon=True).start()
assert 5 in counts(watch)
""",
    "asyncio": """
async def main():
    async with other, other.watch(TABLE) as watch:
        await add(other)
        await anext(watch)

asyncio.run(main())
assert threading.active_count() == 1
""",
    "asyncio after the main thread": """
async def main():
    async with other:
        await add(other)
        has_written.set()
        threading.main_thread().join()

has_written = threading.Event()
threading.Thread(target=asyncio.run, args=[main()]).start()
has_written.wait()
""",
    "asyncio without close": """
async def main():
    global watch, reading
    watch = await other.watch(TABLE, [2]).__aenter__()
    reading = asyncio.ensure_future(anext(watch))
    await add(other)

asyncio.run(main())
""",
    "no import that a fork could interrupt": """
client.list_tables()  # the client's own thread imports here, and a fork waits for that one
imported = set(sys.modules)
with client.watch(TABLE) as watch:
    add(client)
    next(counts(watch))
assert not sys.modules.keys() - imported
""",
    "forks": """
seen = counts(client.watch(TABLE, [1]).__enter__())
for n in range(1, 4):
    asyncio.run(add(other, 2))
    if not os.fork():
        assert add(client)["Attributes"]["n"] == next(seen) == n
        assert asyncio.run(add(other, 2))["Attributes"]["n"] == 2 * n
        sys.exit()
    assert os.wait()[1] == 0
    assert next(seen) == n
""",
    "forks beside writes": """
def write():
    while not is_over:
        done.append(add(client)["Attributes"]["n"])

done, is_over = [], False
writer = threading.Thread(target=write, daemon=True)
writer.start()
for n in range(1, 21):
    if not os.fork():
        os._exit(add(client, 2)["Attributes"]["n"] != n)
    assert os.wait()[1] == 0
is_over = True
writer.join()
assert done and done == list(range(1, len(done) + 1))
""",
}
APPLICATION = """
add(client)
left_open = client.watch(TABLE).__enter__()

def application(environ, start_response):
    with client.watch(TABLE) as watch:
        n = add(client)["Attributes"]["n"]
        assert n in counts(watch)
    start_response("200 OK", [])
    return [str(n).encode()]
"""


@pytest.fixture
def variables(enforcing, table):
    target = f"{enforcing.grpc} {table} {ROOT_KEY.access_key} {ROOT_KEY.secret_key}"
    return {"PATH": os.environ["PATH"], "PYTHONPATH": str(ROOT), "TARGET": target, **NO_AWS_ACCOUNT}


def run(python, code, variables):
    done = subprocess.run(
        [python, "-c", code], env=variables, capture_output=True, text=True, timeout=60
    )
    assert done.returncode == 0, done.stderr
    assert "Traceback" not in done.stderr


@pytest.mark.parametrize("name", PROGRAMS)
def test_a_program_ends_by_itself(variables, name):
    run(sys.executable, PRELUDE + PROGRAMS[name], variables)


def test_forks_with_grpcios_own_handlers(variables):
    run(sys.executable, PRELUDE + PROGRAMS["forks"], variables | {"GRPC_ENABLE_FORK_SUPPORT": "1"})


def test_an_exit_handler_can_write(client, table, variables):
    parts = ["import atexit; atexit.register(lambda: add(client))", PRELUDE]
    if sys.version_info[:2] == (3, 12):  # it cannot connect again after the client's own handler
        parts.reverse()
    run(sys.executable, "\n".join([*parts, "add(client)"]), variables)
    assert [each["n"] for each in client.scan_items(TableName=table)] == [2]


def test_close_waits_for_a_write_in_flight(connect, relays, table):
    relay = relays[0]
    with ThreadPoolExecutor() as threads, connect(relay.address, ROOT_KEY) as client:
        watch = client.watch(table, [2]).__enter__()
        relay.answering.clear()
        written = threads.submit(client.put_item, TableName=table, Item={"pk": 1, "sk": 0})
        wait_until(lambda: "PutItem" in relay.operations, 30, "the write")
        # The watch ends when the closing has begun.
        threads.submit(list, watch).add_done_callback(lambda _: relay.answering.set())
    assert written.result() == {}
    wait_until(lambda: not relay.open_calls, 30, "the end of all calls")


@pytest.mark.needs("python-with-gevent")
@pytest.mark.parametrize("name", ["a watch", "no close", "busy daemon threads"])
def test_a_program_ends_under_gevent(variables, name):
    run("python-with-gevent", GEVENT + PRELUDE + PROGRAMS[name], variables)


@pytest.mark.needs("python-with-gevent")
def test_a_program_may_prepare_grpcio_for_gevent_itself(variables):
    own = "import grpc.experimental.gevent; grpc.experimental.gevent.init_gevent()"
    run("python-with-gevent", GEVENT + own + PRELUDE + PROGRAMS["a watch"], variables)


@pytest.mark.needs("gunicorn")
@pytest.mark.parametrize(
    ("worker", "patch"),
    [("sync", ""), ("gthread", ""), ("gevent", ""), ("gevent", GEVENT)],
    ids=["sync", "gthread", "gevent", "gevent patched before the fork"],
)
def test_gunicorn_preloads_a_used_client(variables, tmp_path, worker, patch):
    (tmp_path / "counter.py").write_text(patch + PRELUDE + APPLICATION)
    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor(4) as threads:
        url, fd = f"http://127.0.0.1:{listener.getsockname()[1]}", listener.fileno()
        server = subprocess.Popen(
            ["gunicorn", "--preload", "--workers=2", "-k", worker, f"--bind=fd://{fd}", "counter"],
            env=variables | {"HOME": str(tmp_path), "GUNICORN_CMD_ARGS": "--graceful-timeout=20"},
            cwd=tmp_path,
            pass_fds=[fd],
            stderr=subprocess.PIPE,
            text=True,
        )
        listener.close()  # so that requests fail at once if the server dies
        try:
            answers = set(threads.map(lambda _: http_get(url, 25), range(12)))
        finally:
            server.terminate()
            try:
                log = server.communicate(timeout=60)[1]
            finally:
                server.kill()
    assert answers == {(200, str(n)) for n in range(2, 14)}, log
    assert server.returncode == 0, log
    assert not any(word in log for word in ("Traceback", "[ERROR]", "SIGKILL")), log
