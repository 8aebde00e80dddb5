"""The work of rows that are jobs or commands. A turn is one whole job, with the work that it leaves behind."""

import csv
import gzip
import json
import socket
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from dataclasses import replace
from pathlib import Path

import msgspec
import numpy as np

from storagenode.replicas.reads.vectors.sharing import REPORT_INTERVAL_S
from tests.bench.features.items import WANTED, Has, Items, Table
from tests.bench.features.on_quorate import WAITING_S_MAX, global_index
from tests.bench.features.store import Run, Work, in_groups
from tests.bench.vectors.recall import DIMENSIONS, clustered
from tests.cluster.harness import wait_until
from tests.cluster.workload import WireClient
from tests.conformance.tables import create_request
from tests.support import vectors
from tests.support.ports import free_ports

BUCKET = "bench"
TOTALS = "SELECT kind, count(*), sum(amount) FROM {} GROUP BY kind"
NEAREST = 10
_UNPACED = 10**9
_FILTER = (
    "--filter-expression=kind = :kind",
    f'--expression-attribute-values={{":kind": {{"S": "{WANTED}"}}}}',
)


def repeated(turn: Callable[[Run], None]) -> Work:
    """Return the work that calls a function for each turn."""

    def work(run: Run) -> Iterator[None]:
        yield
        for _ in range(run.turns):
            turn(run)
            yield

    return work


@contextmanager
def _measured(run: Run, items: int) -> Iterator[None]:
    run.meter.settle()
    with run.meter.turn(items):
        yield
        run.meter.settle()


def _source(run: Run) -> Table:
    return run.store.table(run.items, run.count)


def _target(run: Run) -> Table:
    """Return the model of a table that is yet to be made and filled."""
    return Table(run.store.tables.new_name(), run.items, run.count)


def write_lines(path: Path, items: Items, count: int, *, is_typed: bool) -> Path:
    """Write an item on each line, unless the file exists: plain JSON, or as in an export."""
    if not path.exists():
        path.parent.mkdir(parents=True, exist_ok=True)
        lines = (items.item(each, is_typed=is_typed) for each in range(count))
        with path.open("wb") as file:
            for each in lines:
                file.write(msgspec.json.encode({"Item": each} if is_typed else each) + b"\n")
    return path


def totals_of(items: Items, count: int) -> list[tuple[str, int, int]]:
    """Return the sorted answer to `TOTALS`."""
    counts, sums = Counter(), Counter()
    for head in map(items.head, range(count)):
        counts[head["kind"]] += 1
        sums[head["kind"]] += head["amount"]
    return sorted((kind, counts[kind], sums[kind]) for kind in counts)


# --- Quorate's jobs ---


def _bucket(run: Run) -> Path:
    (bucket := run.store.cluster.local.data_dir / "buckets" / BUCKET).mkdir(
        parents=True, exist_ok=True
    )
    return bucket


def _input(run: Run) -> dict[str, str]:
    prefix = f"input-{run.items.size}-{run.count}/"
    write_lines(_bucket(run) / prefix / "items.json", run.items, run.count, is_typed=True)
    return {"S3Bucket": BUCKET, "S3KeyPrefix": prefix}


def _archived(run: Run) -> Table:
    table = _source(run)
    if (key := (table.name, Has.RECOVERY)) not in run.store.tables.kept:
        run.store.switch_recovery_on(table.name)
        back_up(run, table)  # so that the archive has its first copy
        run.store.tables.kept[key] = table
    return table


def back_up(run: Run, table: Table) -> str:
    answer = run.store.call("CreateBackup", TableName=table.name, BackupName="bench")
    arn, path = answer["BackupDetails"]["BackupArn"], "BackupDescription.BackupDetails.BackupStatus"
    run.store.wait_for("AVAILABLE", path, "DescribeBackup", BackupArn=arn)
    return arn


def restored(run: Run, arn: str) -> Table:
    target = _target(run)
    run.store.call("RestoreTableFromBackup", TargetTableName=target.name, BackupArn=arn)
    run.store.wait_for_table(target.name)
    return target


def backup(run: Run) -> Iterator[None]:
    # With recovery, a backup would refer to the archive and copy nothing.
    table = run.store.table(run.items, run.count, use="backed up")
    yield
    for _ in range(run.turns):
        with _measured(run, table.count):
            arn = back_up(run, table)
        yield
    run.store.check_table(restored(run, arn))


def restore(run: Run) -> Iterator[None]:
    arn = back_up(run, run.store.table(run.items, run.count, use="backed up"))
    yield
    for _ in range(run.turns):
        with _measured(run, run.count):
            target = restored(run, arn)
        yield
    run.store.check_table(target)


@repeated
def export(run: Run) -> None:
    store, table, prefix = run.store, _archived(run), run.store.tables.new_name()
    arn, bucket = (
        store.call("DescribeTable", TableName=table.name)["Table"]["TableArn"],
        _bucket(run),
    )
    with _measured(run, table.count):
        job = store.call("ExportTableToPointInTime", TableArn=arn, S3Bucket=BUCKET, S3Prefix=prefix)
        path, arn = "ExportDescription.ExportStatus", job["ExportDescription"]["ExportArn"]
        store.wait_for("COMPLETED", path, "DescribeExport", ExportArn=arn)
    files = (gzip.decompress(each.read_bytes()) for each in (bucket / prefix).rglob("*.json.gz"))
    found = (msgspec.json.decode(line)["Item"] for each in files for line in each.splitlines())
    store.check(table, found, table.numbers())


@repeated
def import_table(run: Run) -> None:
    store, target, source = run.store, _target(run), _input(run)
    with _measured(run, target.count):
        job = store.call(
            "ImportTable", ClientToken=target.name, InputFormat="DYNAMODB_JSON", S3BucketSource=source,
            TableCreationParameters=create_request(target.name, "SN"),
        )  # fmt: skip
        path, arn = (
            "ImportTableDescription.ImportStatus",
            job["ImportTableDescription"]["ImportArn"],
        )
        store.wait_for("COMPLETED", path, "DescribeImport", ImportArn=arn)
    store.check_table(target)


@repeated
def bulk_put(run: Run) -> None:
    store, target, source = run.store, _target(run), _input(run)
    store.create(target.name, Has.NOTHING)
    with _measured(run, target.count):
        job = store.call(
            "StartBulkPutItems", TableName=target.name, ClientToken=target.name,
            InputS3Configuration=source | {"InputFormat": "DYNAMODB_JSON"},
            OutputS3Configuration={"S3Bucket": BUCKET, "S3KeyPrefix": target.name, "OutputType": ["ERROR"]},
        )["BulkOperationDescription"]  # fmt: skip
        path, arn = "BulkOperationDescription.BulkOperationStatus", job["BulkOperationArn"]
        store.wait_for("COMPLETED", path, "DescribeBulkOperation", BulkOperationArn=arn)
    store.check_table(target)


def _backfill(within: str, run: Run) -> None:
    store, index = run.store, run.store.tables.new_name()
    table = store.table(run.items, run.count, use=f"backfilled{within}")

    def is_active() -> bool:
        indexes = store.call("DescribeTable", TableName=table.name)["Table"][
            "GlobalSecondaryIndexes"
        ]
        return all(each["IndexStatus"] == "ACTIVE" for each in indexes)

    with _measured(run, table.count):
        store.call(
            "UpdateTable", TableName=table.name,
            AttributeDefinitions=[{"AttributeName": each, "AttributeType": "S"} for each in ("a", within) if each],
            GlobalSecondaryIndexUpdates=[{"Create": global_index("a", index, within)}],
        )  # fmt: skip
        wait_until(is_active, WAITING_S_MAX, "an active index")
    store.check_table(table, index)


@repeated
def backfill(run: Run) -> None:
    _backfill("", run)


@repeated
def backfill_with_sort_key(run: Run) -> None:
    _backfill("kind", run)


@repeated
def expiry(run: Run) -> None:
    store, table = run.store, run.store.new_table(run.items, run.count)
    setting = {"Enabled": True, "AttributeName": "expires"}

    def is_empty() -> bool:
        return not store.call("Scan", TableName=table.name, Limit=1, Select="COUNT")["Count"]

    with _measured(run, table.count):
        store.call("UpdateTimeToLive", TableName=table.name, TimeToLiveSpecification=setting)
        wait_until(is_empty, WAITING_S_MAX, "an empty table", 0.1)
    store.check_table(replace(table, count=0))


@repeated
def create_table(run: Run) -> None:
    """It runs on PostgreSQL too."""
    tables = [replace(_target(run), count=0) for _ in range(run.amount)]
    with _measured(run, len(tables)):
        for table in tables:
            run.store.create(table.name, Has.NOTHING)
    for table in tables:
        run.store.check_table(table)


@repeated
def idle(run: Run) -> None:
    """A second without requests, with the tables of the rows before. Long turns of other rows include this cost."""
    with run.meter.turn(1):
        time.sleep(1)


def searched(run: Run) -> tuple[np.ndarray, np.ndarray, list[set[int]]]:
    """Return the stored vectors, those of a turn's searches, and the exact answers."""
    stored, asked = np.split(
        clustered(run.count + run.amount, 1).astype(float).round(6), [run.count]
    )
    return stored, asked, [set(np.argsort(stored @ each)[-NEAREST:].tolist()) for each in asked]


def check_recall(found: list[set[int]], exact: list[set[int]]) -> None:
    hits = sum(len(each & due) for each, due in zip(found, exact, strict=True))
    assert hits >= 0.9 * sum(map(len, exact)), "a tenth of the nearest vectors were not found"


def vector_search(run: Run) -> Iterator[None]:
    store, name = run.store, run.store.tables.new_name()
    stored, asked, exact = searched(run)
    index = vectors.index(function="COSINE", dimensions=DIMENSIONS)
    store.call("CreateTable", **vectors.table(index, name=name))
    store.wait_for_table(name)
    items = (vectors.item(str(number), each) for number, each in enumerate(stored.tolist()))
    batches = in_groups([{"PutRequest": {"Item": each}} for each in items], 25)
    store.ask([store.request("BatchWriteItem", RequestItems={name: each}) for each in batches], 4)
    run.meter.settle()
    requests = [
        store.request("SearchVectors", **vectors.search(each, TableName=name, TopK=NEAREST))
        for each in asked.tolist()
    ]
    store.ask(requests, 1)  # the first search loads the index
    # Followers load their copies after the leader's next report, which costs as much as hundreds of searches.
    time.sleep(2 * REPORT_INTERVAL_S)
    run.meter.settle()
    store.ask(requests, 4)
    yield
    for _ in range(run.turns):
        with run.meter.turn(len(requests)):
            answers = store.ask(requests, 4)
        found = [{int(key) for key, _ in vectors.scores(store.decode(each))} for each in answers]
        check_recall(found, exact)
        yield


# --- Quorate's commands ---


def _command(run: Run, *arguments: object) -> str:
    with _measured(run, run.count):
        return run.store.cluster.run(*arguments)


def _at_cluster(run: Run) -> str:
    return f"--data-dir={run.store.cluster.local.data_dir}"


def _between(run: Run) -> tuple[str, str]:
    url = run.store.cluster.local.http
    return f"--from={url}", f"--to={url}"


def _items(run: Run, action: str, table: Table, *flags: str) -> str:
    return _command(
        run, "items", action, table.name, _at_cluster(run), f"--read-units={_UNPACED}", *flags
    )


@repeated
def sql(run: Run) -> None:
    output = _command(run, "sql", "--csv", _at_cluster(run), TOTALS.format(_archived(run).name))
    _, *rows = csv.reader(output.splitlines())
    found = sorted((kind, int(count), int(amount)) for kind, count, amount in rows)
    assert found == totals_of(run.items, run.count), output


@repeated
def parquet(run: Run) -> None:
    import duckdb  # an extra

    folder = run.store.cluster.directory / run.store.tables.new_name()
    _command(run, "parquet", _archived(run).name, f"--out={folder}", _at_cluster(run))
    found = duckdb.connect().sql(TOTALS.format(f"'{folder}/*.parquet'")).fetchall()
    assert sorted(found) == totals_of(run.items, run.count)


@repeated
def seed(run: Run) -> None:
    target = _target(run)
    run.store.create(target.name, Has.NOTHING)
    items = [target.item(each, is_typed=True) for each in target.numbers()]
    (path := run.store.cluster.directory / f"{target.name}.json").write_bytes(
        msgspec.json.encode({target.name: items})
    )
    _command(run, "seed", _at_cluster(run), path)
    run.store.check_table(target)


@repeated
def copy(run: Run) -> None:
    source, target = run.store.table(run.items, run.count, use="backed up"), _target(run)
    _command(run, "copy", *_between(run), f"{source.name}={target.name}")
    run.store.check_table(target)


@repeated
def compare(run: Run) -> None:
    """Exit code 0 says that the tables are equal."""
    first, second = _source(run), run.store.table(run.items, run.count, use="backed up")
    flags = ("--lag=0", f"--read-units={_UNPACED}")
    _command(run, "compare", *_between(run), *flags, f"{first.name}={second.name}")


@repeated
def items_count(run: Run) -> None:
    answer = json.loads(_items(run, "count", _source(run), "--json", *_FILTER))
    (due,) = (count for kind, count, _ in totals_of(run.items, run.count) if kind == WANTED)
    assert answer["matched"] == due, answer


@repeated
def items_update(run: Run) -> None:
    table = run.store.table(run.items, run.count, use="updated")
    token = run.store.tables.new_name()
    _items(
        run, "update", table, "--all-items", "--yes", f"--write-units={_UNPACED}",
        "--update-expression=SET mark = :mark",
        f'--expression-attribute-values={{":mark": {{"S": "{token}"}}}}',
    )  # fmt: skip
    found = list(run.store.everything(table))
    assert all(each.pop("mark") == {"S": token} for each in found), "an item was not updated"
    run.store.check(table, found, table.numbers())


@repeated
def items_delete(run: Run) -> None:
    table = run.store.new_table(run.items, run.count)
    _items(run, "delete", table, "--all-items", "--yes", f"--write-units={_UNPACED}")
    run.store.check_table(replace(table, count=0))


@repeated
def start_local(run: Run) -> None:
    """Start `quorate local`, ask it once, and kill it."""
    cluster, (port,) = run.store.cluster, free_ports(1)

    def listens() -> bool:
        assert process.poll() is None, process.communicate()
        with socket.socket() as probe:
            return not probe.connect_ex(("127.0.0.1", port))

    flags = (f"--http-port={port}", "--grpc-port=0")
    with run.meter.turn(1), cluster.spawn("local", *flags) as process:
        try:
            wait_until(listens, WAITING_S_MAX, "quorate local", 0.01)
            with closing(WireClient(f"http://127.0.0.1:{port}", 60)) as client:
                assert client.call("ListTables")["TableNames"] == []
        finally:
            process.kill()


# --- the nearest statements of PostgreSQL ---


def _statement(run: Run, text: str) -> list[bytes]:
    with _measured(run, run.count):
        return run.store.sql(text)


def _filled_by(run: Run, text: str) -> None:
    """Measure a statement that fills the new table for which `{}` stands."""
    target = _target(run)
    run.store.create(target.name, Has.NOTHING)
    _statement(run, text.format(target.name))
    run.store.check_table(target)


def _dump(run: Run) -> tuple[str, str]:
    """Return the statements that write the source to a file, and that load the file into `{}`."""
    name = _source(run).name
    file = f"'{run.store.directory}/{name}.dump' (FORMAT binary)"
    return f"COPY {name} (item) TO {file}", f"COPY {{}} (item) FROM {file}"


def copy_out(run: Run) -> Iterator[None]:
    out, back = _dump(run)
    yield from repeated(lambda run: _statement(run, out))(run)
    run.store.create((target := _target(run)).name, Has.NOTHING)
    run.store.sql(back.format(target.name))
    run.store.check_table(target)


def copy_in(run: Run) -> Iterator[None]:
    out, back = _dump(run)
    run.store.sql(out)
    yield from repeated(lambda run: _filled_by(run, back))(run)


@repeated
def copy_to_gzip(run: Run) -> None:
    table = _source(run)
    path = run.store.directory / f"{table.name}.gz"
    _statement(run, f"COPY {table.name} (item) TO PROGRAM 'gzip -1 > {path}'")
    found = map(msgspec.json.decode, gzip.decompress(path.read_bytes()).splitlines())
    run.store.check(table, found, table.numbers())


@repeated
def copy_from_json(run: Run) -> None:
    path = run.store.directory / f"input-{run.items.size}-{run.count}.json"
    write_lines(path, run.items, run.count, is_typed=False).chmod(0o644)
    _filled_by(run, f"COPY {{}} (item) FROM '{path}'")


@repeated
def insert_select(run: Run) -> None:
    _filled_by(run, f"INSERT INTO {{}} (item) SELECT item FROM {_source(run).name}")


@repeated
def create_index(run: Run) -> None:
    table, index = (
        run.store.table(run.items, run.count, use="backfilled"),
        run.store.tables.new_name(),
    )
    _statement(run, f"CREATE INDEX {index} ON {table.name} ((item->>'a'))")
    entries = run.store.sql(f"SELECT reltuples::int FROM pg_class WHERE relname = '{index}'")
    assert int(*entries) == table.count


@repeated
def delete_expired(run: Run) -> None:
    table = run.store.new_table(run.items, run.count)
    condition = "(item->>'expires')::int < extract(epoch FROM now())"
    _statement(run, f"DELETE FROM {table.name} WHERE {condition}")
    run.store.check_table(replace(table, count=0))


@repeated
def join(run: Run) -> None:
    first, second = _source(run), run.store.table(run.items, run.count, use="backed up")
    both = f"{first.name} a FULL JOIN {second.name} b USING (pk, sk)"
    equal = _statement(run, f"SELECT count(*) FROM {both} WHERE a.item = b.item")
    assert int(*equal) == run.count


@repeated
def count_where(run: Run) -> None:
    text = f"SELECT count(*) FROM {_source(run).name} WHERE item->>'kind' = '{WANTED}'"
    (due,) = (count for kind, count, _ in totals_of(run.items, run.count) if kind == WANTED)
    with run.meter.turn(10 * run.count):  # one would cost less than the meter's idle time
        assert [int(*run.store.sql(text)) for _ in range(10)] == [due] * 10


@repeated
def update_all(run: Run) -> None:
    table, token = run.store.table(run.items, run.count, use="updated"), run.store.tables.new_name()
    _statement(run, f"""UPDATE {table.name} SET item = item || '{{"mark": "{token}"}}'""")
    found = list(run.store.everything(table))
    assert all(each.pop("mark") == token for each in found), "an item was not updated"
    run.store.check(table, found, table.numbers())
