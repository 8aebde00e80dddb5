"""What an erasure costs as its table, a neighbour or the number of erasures grows: `python -m tests.bench erasure`.

One storage node has a table of `--items` items of 1 KB. `quorate erase` takes one whole key from it, again once a
neighbour of ten times the size has come, and then from that neighbour. The rewrite of the first table's files is
measured likewise. A second cluster reports on such a table, restores its backup and erases a key, after 5
erasures of ten keys and after `--erasures`. Both times, new clusters on its store restore that backup once each.
A figure is the median over `--rounds`, for all server processes.
"""

import argparse
import io
import json
import tempfile
import time
from collections.abc import Callable, Iterable
from contextlib import ExitStack, closing, redirect_stderr, redirect_stdout
from itertools import chain, count
from pathlib import Path
from statistics import median
from typing import Any, NamedTuple

from cli.connecting.flags import find_admin
from cli.main import build_parser
from cli.main import main as run_command
from cli.operating.partitions import ask_admin
from proto.admin_pb2 import DescribeErasuresRequest, EraseRequest
from tests.bench.frame import cluster_of, cpu_seconds, create, item_of, markdown
from tests.bench.systems import UNDIVIDED
from tests.cluster.harness import LocalCluster, wait_until
from tests.cluster.workload import WireClient
from tests.support import keyed_tables
from tests.support.erasing import erase_fields

FLAGS = ("--storage-nodes", "1", *UNDIVIDED)
MASTER_KEY, BACKUP, OTHER = "5f" * 22, "first", "other"
ITEM_BYTES = 1000
FEW, KEYS, AT_ONCE = 5, 10, 50
"""The erasures of the first measurement, the keys of each, and how many are asked for without waiting."""
TIMEOUT_S = 600
REST_S, REST_CORES = 0.5, 0.05


class Cost(NamedTuple):
    """The servers' CPU, and the bytes that they have written to files and sockets."""

    cpu_s: float
    written: float


class Bench:
    """One cluster, and the commands against it."""

    def __init__(self, cluster: LocalCluster, rounds: int) -> None:
        self._cluster, self._rounds = cluster, rounds
        self._pids = [each["pid"] for each in cluster.processes()]
        self._found = ("--data-dir", str(cluster.data_dir))
        self._numbers, self._restores = count(), count()

    def load(self, table: str, items: int) -> None:
        with closing(WireClient(self._cluster.http, timeout_s=60)) as client:
            create(client, table, 1)
            for first in range(0, items, 25):
                numbers = range(first, min(first + 25, items))
                left = {table: [{"PutRequest": {"Item": item_of(n, ITEM_BYTES)}} for n in numbers]}
                while left:
                    left = client.call("BatchWriteItem", RequestItems=left)["UnprocessedItems"]

    def command(self, *arguments: str, codes: tuple[int, ...] = (0,)) -> Any:
        with redirect_stdout(io.StringIO()) as out, redirect_stderr(io.StringIO()) as err:
            code = run_command([*arguments, "--json", *self._found])
        assert code in codes, err.getvalue()
        return json.loads(out.getvalue())

    def _erase(self, *arguments: str) -> list[dict[str, Any]]:
        # 4 names the tables that were restored before.
        erasures: list[dict[str, Any]] = self.command("erase", *arguments, codes=(0, 4))["erasures"]
        assert all(each["is_free_in_all_regions"] for each in erasures), erasures
        return erasures

    def deleting(self, table: str, *flags: str) -> Cost:
        def erase() -> None:
            key = item_of(next(self._numbers), ITEM_BYTES)["pk"]["S"]
            (done,) = self._erase(table, f"--partition-key={key}", "--max-items=1", *flags)
            assert (done["deleted"], done["left"]) == (1, 0), done
            assert done["are_disks_rewritten"] == bool(flags), done

        return self._measure(erase)

    def erase_absent(self, table: str, numbers: range) -> None:
        """Erase keys without items, so that the table and its restores keep their size."""
        admin = find_admin(build_parser().parse_args(["status", *self._found]), {})[0]

        def ask(method: str, request: object) -> Any:
            return ask_admin(admin, lambda stub: getattr(stub, method)(request, timeout=TIMEOUT_S))

        def are_settled() -> bool:
            found = ask("DescribeErasures", DescribeErasuresRequest(table_name=table)).erasures
            return all(each.is_settled for each in found)

        for number in numbers:
            keys = [f"absent-{number}-{each}" for each in range(KEYS)]
            ask("Erase", EraseRequest(**erase_fields(table, keys=keys)))
            if number % AT_ONCE == 0 or number == numbers[-1]:
                wait_until(are_settled, TIMEOUT_S, "the erasures", REST_S)

    def reporting(self, table: str, erasures: int) -> Cost:
        def report() -> None:
            assert [each["left"] for each in self._erase(table, "--report")] == [0] * erasures

        return self._measure(report)

    def restoring(self, backup: str, items: int) -> Cost:
        client, names = self._cluster.client(), []

        def restore() -> None:
            names.append(name := f"restored-{next(self._restores)}")
            client.restore_table_from_backup(TargetTableName=name, BackupArn=backup)
            keyed_tables.settled(client, name, timeout_s=TIMEOUT_S)

        cost = self._measure(restore)
        for name in names:
            self._check_count(name, items)
        return cost

    def restoring_from(self, cluster_id: str, items: int) -> Cost:
        """Restore the table of another cluster's backup, after one of a table without erasures has warmed up."""

        def restore(table: str) -> None:
            words = "restore", BACKUP, "--from", cluster_id, "--table", table, "--to", table
            self.command(*words)

        restore(OTHER)
        cost = self._measure(lambda: restore("table"))
        self._check_count("table", items)
        return cost

    def _check_count(self, table: str, items: int) -> None:
        scan = self._cluster.client().get_paginator("scan")
        assert sum(e["Count"] for e in scan.paginate(TableName=table, Select="COUNT")) == items

    def _used(self) -> Cost:
        lines = (Path(f"/proc/{pid}/io").read_text().partition("wchar:")[2] for pid in self._pids)
        return Cost(cpu_seconds(self._pids), sum(int(each.split()[0]) for each in lines))

    def _is_at_rest(self) -> bool:
        before = cpu_seconds(self._pids)
        time.sleep(REST_S)
        return cpu_seconds(self._pids) - before < REST_S * REST_CORES

    def _measure(self, work: Callable[[], None]) -> Cost:
        """Measure until the servers are at rest again, so that what the work leaves for later counts too."""
        costs = []
        wait_until(self._is_at_rest, TIMEOUT_S, "the servers are at rest")
        for _ in range(self._rounds):
            before = self._used()
            work()
            wait_until(self._is_at_rest, TIMEOUT_S, "the servers are at rest")
            costs.append([now - then for now, then in zip(self._used(), before, strict=True)])
        return Cost(*map(median, zip(*costs, strict=True)))


def by_size(items: int, rounds: int) -> Iterable[tuple[str, Cost, Cost]]:
    with cluster_of(*FLAGS) as cluster:
        bench = Bench(cluster, rounds)
        bench.load("small", items)
        alone, rewritten = bench.deleting("small"), bench.deleting("small", "--rewrite-now")
        bench.load("large", 10 * items)
        yield "one key, beside ten times the items", alone, bench.deleting("small")
        yield "one key, from ten times the items", alone, bench.deleting("large")
        beside = bench.deleting("small", "--rewrite-now")
        yield "`--rewrite-now`, beside ten times the items", rewritten, beside


def restoring_elsewhere(flags: tuple[str, ...], cluster_id: str, items: int, rounds: int) -> Cost:
    costs = []
    for _ in range(rounds):
        with cluster_of(*flags) as cluster:
            costs.append(Bench(cluster, 1).restoring_from(cluster_id, items))
    return Cost(*map(median, zip(*costs, strict=True)))


def by_history(items: int, erasures: int, rounds: int) -> Iterable[tuple[str, Cost, Cost]]:
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="quorate-bench-")))
        (store := folder / "store").mkdir()
        (key_file := folder / "master.key").write_text(MASTER_KEY)
        key_file.chmod(0o600)
        flags = (*FLAGS, "--backup-store", str(store), "--master-key-file", str(key_file))
        cluster = stack.enter_context(cluster_of(*flags))
        bench = Bench(cluster, rounds)
        bench.load("table", items)
        bench.load(OTHER, 1)
        bench.command("backup", BACKUP)
        (cluster_id,) = (each.parent.name for each in store.glob("*/*/clusters"))
        backup = keyed_tables.back_up(cluster.client(), "table")
        bench.erase_absent("table", range(FEW))
        report, restore = bench.reporting("table", FEW), bench.restoring(backup, items)
        elsewhere = restoring_elsewhere(flags, cluster_id, items, rounds)
        key = bench.deleting("table")
        bench.erase_absent("table", range(FEW + rounds, erasures))
        after = f"after {erasures} erasures against {FEW}"
        yield f"a report, {after}", report, bench.reporting("table", erasures)
        yield f"a restore, {after}", restore, bench.restoring(backup, items - rounds)
        then = restoring_elsewhere(flags, cluster_id, items - rounds, rounds)
        yield f"a new cluster's first restore of it, {after}", elsewhere, then
        yield f"one key, {after}", key, bench.deleting("table")


def main() -> None:
    """Run, and print a table."""
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--items", type=int, default=6000, help="of the smaller table")
    parser.add_argument("--erasures", type=int, default=500)
    parser.add_argument("--rounds", type=int, default=5)
    flags = parser.parse_args()
    if flags.rounds < 1 or flags.erasures <= FEW + flags.rounds or flags.items < 5 * flags.rounds:
        parser.error(f"give a round, and for each round five items and an erasure beyond {FEW}")
    heading = ("Work", "CPU at first", "Then", "Ratio", "Written at first", "Then")
    print(markdown(heading, ()), end="", flush=True)
    for name, first, then in chain(
        by_size(flags.items, flags.rounds), by_history(flags.items, flags.erasures, flags.rounds)
    ):
        cells = [name, *(f"{each.cpu_s * 1e3:.0f} ms" for each in (first, then))]
        cells += [f"{then.cpu_s / first.cpu_s:.2f}"]
        cells += [f"{each.written / 1e6:.1f} MB" for each in (first, then)]
        print(f"| {' | '.join(cells)} |", flush=True)


if __name__ == "__main__":
    main()
