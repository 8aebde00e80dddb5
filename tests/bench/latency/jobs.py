"""What runs beside the clients. A job prepares, marks when it is seen to run, and checks its result."""

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from typing import Any, NamedTuple

from cli.connecting.flags import find_admin
from cli.main import build_parser
from cli.operating.partitions import ask_admin
from proto import admin_pb2
from tests.bench.features import jobs as features
from tests.bench.features.items import Items, Table, View
from tests.bench.features.on_quorate import WAITING_S_MAX, Api
from tests.bench.features.store import Run, Work, in_groups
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


def _ask(store: Api, call: Callable[[Any], Any]) -> Any:
    flags = build_parser(command="status").parse_args(
        ["status", f"--data-dir={store.cluster.local.data_dir}"]
    )
    return ask_admin(find_admin(flags, {})[0], call)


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
        leaders = (each["node"] for each in _replicas(store, table) if each["role"] == "leader")
        return next(leaders, "")

    return wait_until(find, WAITING_S_MAX, f"a leader of {table.name}")


@contextmanager
def _until_grown(run: Run, node: str, counter: str, amount: float) -> Iterator[None]:
    """The block begins a job, which runs while a counter of a node grows by `amount`.

    A scrape is work for the node too. So while the job runs, the next comes when half of the rest should be done.
    """
    before = _counter(run.store, node, counter)
    with run.meter.turn(run.count):
        yield
        deadline = time.monotonic() + WAITING_S_MAX
        began = time.monotonic()
        while (done := _counter(run.store, node, counter) - before) < amount:
            now = time.monotonic()
            assert now < deadline, f"{counter} grew by {done}, not {amount}"
            if done <= amount / 100:
                began = now
                run.meter.has_not_begun()
            rest_s = (now - began) * (amount - done) / max(done, 1)
            time.sleep(min(max(rest_s / 2, 0.05), 0.5))


def _large_table(run: Run, use: str = "read") -> Table:
    """Return a table that rows share, once its conversion to blob files is over."""
    known = len(run.store.tables.kept)
    table = run.store.table(run.items, run.count, use=use)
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
    store, table = run.store, _large_table(run, "backfilled")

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
    with _until_grown(run, _leader(store, table), "items_expired", table.count):
        store.call("UpdateTimeToLive", TableName=table.name, TimeToLiveSpecification=setting)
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

    _ask(store, erase)
    table.versions |= dict.fromkeys(erased)
    store.check_table(table)


@features.repeated
def verification(run: Run) -> None:
    request = admin_pb2.VerifyBackupRequest(target=_backup(run))

    def verify(admin: Any) -> list[admin_pb2.Verified]:
        with run.meter.turn(run.count):
            return list(admin.VerifyBackup(request))

    (found,) = _ask(run.store, verify)
    assert (found.item_count, list(found.problems)) == (run.count, []), found


@features.repeated
def conversion(run: Run) -> None:
    """Fill a table to just below the size for blob files, and push it over that with a few large items.

    Its size is the product's, and not that of `--items`.
    """
    store = run.store
    table = store.new_table(Items("text", 1000), int(0.8 * BLOBS_FROM_BYTES / 1000))
    keys = [{"pk": {"S": "ballast"}, "sk": {"N": str(each)}} for each in range(24)]
    ballast = [{"PutRequest": {"Item": each | {"text": {"S": "x" * 350_000}}}} for each in keys]
    nodes = [each["node"] for each in _replicas(store, table)]
    counter, amount = "blob_written_bytes", table.count * 1000 + len(keys) * 350_000
    before = {node: _counter(store, node, counter) for node in nodes}
    with _until_grown(run, _leader(store, table), counter, 0.95 * amount):
        for some in in_groups(ballast, 2):
            store.ask([store.request("BatchWriteItem", RequestItems={table.name: some})])
    wait_until(
        lambda: all(
            _counter(store, each, counter) - before[each] > 0.95 * amount for each in nodes
        ),
        WAITING_S_MAX,
        "the conversion on all nodes",
    )
    found = (each for each in store.everything(table) if each["pk"] != keys[0]["pk"])
    store.check(table, found, table.numbers())


def move(run: Run) -> Iterator[None]:
    """Drain one of the two nodes that share a zone, so that the other gets its replicas.

    The items are ten times as large as in other rows, so that the copy lasts for more than a moment.
    """
    store, local = run.store, run.store.cluster.local
    _ask(store, lambda admin: admin.SetBalancing(admin_pb2.SetBalancingRequest(is_paused=True)))
    table = _large_table(
        run._replace(items=Items("text", 10 * run.items.size), count=run.count // 2)
    )
    zones = {each["name"]: each["zone"] for each in local.status()["nodes"]}
    pair = {name for name in zones if list(zones.values()).count(zones[name]) == 2}

    def holders() -> set[str]:
        return {each["node"] for each in _replicas(store, table)}

    yield
    for _ in range(run.turns):
        (source,), (target,) = pair & holders(), pair - holders()
        amount = 0.95 * table.count * table.items.size
        with _until_grown(run, target, "snapshot_received_bytes", amount):
            drain = admin_pb2.DrainNodeRequest(node_name=source)
            _ask(store, lambda admin, drain=drain: admin.DrainNode(drain))
        wait_until(
            lambda gone=source: gone not in holders() and is_whole(local, set()),
            WAITING_S_MAX,
            "the end of the move",
            0.2,
        )
        undrain = admin_pb2.UndrainNodeRequest(node_name=source)
        _ask(store, lambda admin, undrain=undrain: admin.UndrainNode(undrain))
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
