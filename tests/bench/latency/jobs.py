"""What runs beside the clients. A job prepares, marks when it is seen to run, and checks its result."""

import math
import time
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from typing import Any, NamedTuple

from cli.connecting.flags import find_admin
from cli.main import build_parser
from cli.operating.partitions import ask_admin
from proto import admin_pb2
from tests.bench.features import jobs as features
from tests.bench.features.items import Items, Table, View, typed
from tests.bench.features.on_quorate import WAITING_S_MAX, Api
from tests.bench.features.store import Run, Work
from tests.bench.overload.bystander import samples
from tests.cluster.harness import http_get, is_whole, wait_until

ITEMS = Items("nested", 1000)
BLOBS_FROM_BYTES = 16 << 20
"""The default of `--blobs-from-mb`."""
BLOB_POLLS_S = 2.2
"""A node looks once a second which partitions have become large, and once a second which to convert."""


class Job(NamedTuple):
    """Work as `features` has it, with a `rounds.Watch` as its meter. It gets `nodes` storage nodes."""

    work: Work
    nodes: int = 3


def _with_admin(store: Api, call: Callable[[Any], Any]) -> Any:
    flags = build_parser(command="status").parse_args(
        ["status", f"--data-dir={store.cluster.local.data_dir}"]
    )
    return ask_admin(find_admin(flags, {})[0], call)


def _ask(store: Api, method: str, request: Any) -> Any:
    return _with_admin(store, lambda admin: getattr(admin, method)(request))


def _counter(store: Api, node: str, name: str) -> float:
    page = http_get(store.cluster.local.process(node)["metrics"], 60)[1]
    (value,) = samples(page, f"quorate_storagenode_{name}_total")
    return value


def _replicas(store: Api, table: Table) -> list[dict[str, Any]]:
    (found,) = (
        each for each in store.cluster.local.status()["tables"] if each["name"] == table.name
    )
    (partition,) = found["partitions"]
    return partition["replicas"]


def _leader(store: Api, table: Table) -> str:
    def find() -> str:
        leaders = (
            each["node_name"] for each in _replicas(store, table) if each["role"] == "leader"
        )
        return next(leaders, "")

    return wait_until(find, WAITING_S_MAX, f"a leader of {table.name}")


def _while_growing(
    run: Run,
    node: str,
    counter: str,
    amount: float,
    begin: Callable[[], Any],
    again_s: float = math.inf,
) -> None:
    """Take the turn of a job that is seen to run while a node's counter grows by `amount`.

    `begin` is called again if the job has not begun after `again_s`. A scrape is work for the node too, so while
    the job runs, the next one comes when half of the rest should be done.
    """
    before = _counter(run.store, node, counter)
    with run.meter.turn(run.count):
        begin()
        began = asked = run.meter.has_not_begun()
        deadline = asked + WAITING_S_MAX
        # What `begin` has written may have moved the counter too.
        begun = _counter(run.store, node, counter) - before + amount / 20
        while (done := _counter(run.store, node, counter) - before) < amount:
            now, rest_s = time.monotonic(), 0.0
            assert now < deadline, f"{counter} grew by {done}, not by {amount}"
            if done > begun:
                rest_s = (now - began) * (amount - done) / done
            else:
                if now - asked > again_s:
                    begin()
                    asked = time.monotonic()
                began = run.meter.has_not_begun()
            time.sleep(min(max(rest_s / 2, 0.05), 0.5))


def _large_table(run: Run) -> Table:
    """Return a table that rows share, once its conversion to blob files is over."""
    known = len(run.store.tables.kept)
    table = run.store.table(run.items, run.count, use="backfilled")  # as `features.backfill` asks
    if len(run.store.tables.kept) > known:
        time.sleep(BLOB_POLLS_S)
    return table


def _backup(run: Run) -> str:
    if "backup" not in (kept := run.store.tables.kept):
        kept["backup"] = features.back_up(run, _large_table(run))
    return kept["backup"]


def _small_copy(run: Run, items: Items) -> Table:
    """Return a new table for a job that uses it up. Half the size saves time, and needs no conversion first."""
    return run.store.new_table(items, run.count // 2)


@features.repeated
def restore(run: Run) -> None:
    arn = _backup(run)
    with run.meter.turn(run.count):
        target = features.restored(run, arn)
    run.store.check_table(target)


def backfill(run: Run) -> Iterator[None]:
    """Each index is deleted again, since a table can have only twenty."""
    store, table = run.store, _large_table(run)

    def indexes() -> list[dict[str, Any]]:
        described = store.call("DescribeTable", TableName=table.name)["Table"]
        return described.get("GlobalSecondaryIndexes", [])

    for _ in features.backfill(run):
        for index in indexes():
            update = {"Delete": {"IndexName": index["IndexName"]}}
            store.call("UpdateTable", TableName=table.name, GlobalSecondaryIndexUpdates=[update])
        wait_until(lambda: not indexes(), WAITING_S_MAX, "a table without indexes")
        yield


@features.repeated
def expiry(run: Run) -> None:
    store, table = run.store, _small_copy(run, run.items)
    setting = {"Enabled": True, "AttributeName": "expires"}
    begin = partial(
        store.call, "UpdateTimeToLive", TableName=table.name, TimeToLiveSpecification=setting
    )
    _while_growing(run, _leader(store, table), "items_expired", table.count, begin)
    store.check_table(replace(table, count=0))


@features.repeated
def erasure(run: Run) -> None:
    """Erase half of a table by a prefix, and have the disks rewrite the rest."""
    store, items = run.store, Items("nested", run.items.size)
    items.collection = max(1, run.count // 400)
    table, prefix = _small_copy(run, items), "c0000"
    erased = [each for each in table.numbers() if items.key(each)["pk"].startswith(prefix)]
    request = admin_pb2.EraseRequest(
        table_name=table.name, prefixes=[prefix], max_items=len(erased),
        allows_broad_prefix=True, rewrites_now=True,
    )  # fmt: skip

    def erase(admin: Any) -> None:
        asked = admin_pb2.DescribeErasuresRequest(table_name=table.name)

        def is_done() -> bool:
            (found,) = admin.DescribeErasures(asked).erasures
            return found.is_settled and found.is_purged

        with run.meter.turn(len(erased)):
            admin.Erase(request)
            wait_until(is_done, WAITING_S_MAX, "an erasure with its rewrite")

    _with_admin(store, erase)
    table.versions |= dict.fromkeys(erased)
    store.check_table(table)


@features.repeated
def verification(run: Run) -> None:
    request = admin_pb2.VerifyBackupRequest(target=_backup(run))

    def verify(admin: Any) -> list[admin_pb2.Verified]:
        with run.meter.turn(run.count):
            return list(admin.VerifyBackup(request))

    (found,) = _with_admin(run.store, verify)
    assert (found.item_count, list(found.problems)) == (run.count, []), found


@features.repeated
def conversion(run: Run) -> None:
    """Fill a table to below the size for blob files, and take it beyond that with a few large items."""
    store, items = run.store, Items("text", run.items.size)
    table = store.new_table(items, min(run.count, int(0.8 * BLOBS_FROM_BYTES / items.size)))
    key, size = {"pk": {"S": "ballast"}}, 350_000
    ballast = [
        store.request(
            "PutItem", TableName=table.name, Item=key | typed({"sk": each, "text": "x" * size})["M"]
        )
        for each in range(BLOBS_FROM_BYTES // size + 1)
    ]
    leader, counter = _leader(store, table), "blob_written_bytes"
    nodes = [each["node_name"] for each in _replicas(store, table)]
    before = {node: _counter(store, node, counter) for node in nodes}
    amount = table.count * items.size + 0.9 * BLOBS_FROM_BYTES

    def is_converted(node: str) -> bool:
        return _counter(store, node, counter) - before[node] >= amount

    # A node measures only what has left its write buffer, and forgets once a minute what was written.
    _while_growing(
        run, leader, counter, amount, partial(store.ask, ballast, 1), again_s=2 * BLOB_POLLS_S
    )
    wait_until(lambda: all(map(is_converted, nodes)), WAITING_S_MAX, "all conversions")
    found = (each for each in store.everything(table) if each["pk"] != key["pk"])
    store.check(table, found, table.numbers())


def move(run: Run) -> Iterator[None]:
    """Drain one of the two nodes that share a zone, so that the other gets its replicas.

    The items are ten times as large as in other rows, so that the copy lasts for more than a moment.
    """
    store, local = run.store, run.store.cluster.local
    _ask(store, "SetBalancing", admin_pb2.SetBalancingRequest(is_paused=True))
    table = _large_table(
        run._replace(items=Items("text", 10 * run.items.size), count=run.count // 2)
    )
    zones = {each["name"]: each["az"] for each in local.processes("storagenode")}
    pair = {name for name in zones if list(zones.values()).count(zones[name]) == 2}

    def holders() -> set[str]:
        return {each["node_name"] for each in _replicas(store, table)}

    yield
    for _ in range(run.turns):
        (source,), (target,) = pair & holders(), pair - holders()
        amount = 0.95 * table.count * table.items.size
        drain = partial(_ask, store, "DrainNode", admin_pb2.DrainNodeRequest(node_name=source))
        _while_growing(run, target, "snapshot_received_bytes", amount, drain)
        wait_until(
            lambda gone=source: gone not in holders() and is_whole(local, set()),
            WAITING_S_MAX,
            "the end of the move",
            0.2,
        )
        _ask(store, "UndrainNode", admin_pb2.UndrainNodeRequest(node_name=source))
        assert target in holders()
        store.check_table(table)
        yield


def scan(run: Run) -> Iterator[None]:
    """Read a table in pages of 1 MB, one after the other, five times."""
    store, table = run.store, _large_table(run)
    pages = store.scan(table, View.WHOLE)
    yield
    for _ in range(run.turns):
        with run.meter.turn(5 * table.count):
            for _ in range(5):
                answers = store.ask(pages, 1)
        store.check(
            table, (item for each in answers for item in store.items_in(each)), table.numbers()
        )
        yield


JOBS = {
    "restore": Job(restore),
    "import": Job(features.import_table),
    "backfill": Job(backfill),
    "expiry": Job(expiry),
    "erasure": Job(erasure),
    "verification": Job(verification),
    "conversion": Job(conversion),
    "move": Job(move, nodes=4),
}
