"""A cluster with TLS and authentication that holds a workload's tables and the quiet table."""

import argparse
import itertools
import os
import shlex
import shutil
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path

from catalog.tables.table_descriptions import PARTITIONS_TAG
from tests.bench.overload.bystander import samples
from tests.bench.overload.clients import CLIENTS, Clients, Endpoint
from tests.bench.overload.cpu_limits import CpuLimit
from tests.bench.overload.workloads import (
    INDEXES,
    PARTITIONS,
    QUIET_TABLE,
    READ_ITEMS,
    Workload,
    filling,
)
from tests.bench.systems import SHARING_S_MAX, UNDIVIDED
from tests.cluster.harness import LocalCluster, are_together, http_get, wait_until
from tests.conformance.tables import create_request
from tests.support.enforcing import REGION, ROOT_KEY, Server

# The machines are to be the limit, and not DynamoDB's quota for a partition.
_UNRATIONED = ("--partition-read-units", "0", "--partition-write-units", "0")
# The history table would be created in mid-run, and a node is not ready while a new replica has no leader.
_NO_HISTORY = "--history-days=0"
_COUNTERS = {
    "elections": "quorate_storagenode_elections_total",
    "hand-overs": "quorate_storagenode_leaderships_given_up_total",
}


class LoadedCluster:
    """A running cluster, and the endless requests of its workload."""

    def __init__(
        self, local: LocalCluster, workload: Workload, options: argparse.Namespace
    ) -> None:
        self.local = local
        self._workload = workload
        self._tables = [f"loaded{number}" for number in range(options.tables)]
        self.indexed_tables = self._tables if workload.has_consumers else []
        server = Server(local.http, local.grpc)
        self.sdk = server.client("dynamodb", retries={"total_max_attempts": 10})
        key = server.new_user("app", {"Effect": "Allow", "Action": "dynamodb:*", "Resource": "*"})
        authority = os.environ["AWS_CA_BUNDLE"]
        self.endpoint = Endpoint(local.http, authority, REGION, key.access_key, key.secret_key)
        self.requests = map(workload.request, itertools.cycle(self._tables), itertools.count())
        self.metrics = {each["name"]: each["metrics"] for each in local.processes()}
        self.nodes = [each["pid"] for each in local.processes("storagenode")]
        self.routers = [each["pid"] for each in local.processes("router")]
        self.limit = CpuLimit(self.nodes + self.routers, options.cores, options.signals)

    async def fill(self) -> None:
        """Create and fill the tables, and wait until their partitions have settled in shared groups."""
        self._create(QUIET_TABLE, has_consumers=False)
        for table in self._tables:
            self._create(table, self._workload.has_consumers)
        sizes = {QUIET_TABLE: READ_ITEMS} | dict.fromkeys(self._tables, self._workload.items)
        for table in sizes:
            waiter = self.sdk.get_waiter("table_exists")
            waiter.wait(TableName=table, WaiterConfig={"Delay": 0.1, "MaxAttempts": 600})
            if self._workload.has_consumers and table != QUIET_TABLE:
                self.sdk.update_continuous_backups(
                    TableName=table,
                    PointInTimeRecoverySpecification={"PointInTimeRecoveryEnabled": True},
                )
        clients = Clients(self.endpoint, CLIENTS["patient"])
        # The first transaction with a token creates a table, which no measurement should pay for.
        first = [next(self.requests)]
        clients.add_workers(itertools.chain(first, *itertools.starmap(filling, sizes.items())), 16)
        await clients.finish()
        await clients.leave()
        assert not clients.tally.failures, f"the tables were not filled: {clients.tally.attempts}"
        wait_until(lambda: are_together(self.local), SHARING_S_MAX, "shared groups", 0.3)

    def _create(self, table: str, has_consumers: bool) -> None:
        tags = [{"Key": PARTITIONS_TAG, "Value": str(PARTITIONS)}]
        request = create_request(table, "SN", Tags=tags)
        if has_consumers:
            request["StreamSpecification"] = {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"}
            request["AttributeDefinitions"] += [
                {"AttributeName": name, "AttributeType": "S"} for name in INDEXES.values()
            ]
            request["GlobalSecondaryIndexes"] = [
                {
                    "IndexName": index,
                    "KeySchema": [{"AttributeName": name, "KeyType": "HASH"}],
                    "Projection": {"ProjectionType": "ALL"},
                }
                for index, name in INDEXES.items()
            ]
        self.sdk.create_table(**request)

    def upsets(self) -> Counter[str]:
        """Count the elections, the hand-overs by unfit leaders and the lost admin leases so far."""
        found: Counter[str] = Counter()
        for node in self.local.processes("storagenode"):
            _, page = http_get(node["metrics"], 60)
            for name, metric in _COUNTERS.items():
                values = samples(page, metric)
                assert values, f"{node['name']} did not report {metric}"
                found[name] += round(sum(values))
        log = self.local.log_path.read_text(errors="replace")
        assert "this admin acts" in log, "the log does not tell of the admin's lease"
        found["lost leases"] = log.count("this admin acts no more")
        return found

    def resident_mb(self) -> dict[str, float]:
        """Return the resident memory of each process."""
        page_mb = os.sysconf("SC_PAGE_SIZE") / 1e6
        return {
            each["name"]: int(Path(f"/proc/{each['pid']}/statm").read_text().split()[1]) * page_mb
            for each in self.local.processes()
        }

    def count_present(self, writes: Iterable[tuple[str, str]]) -> int:
        """Return how many of these items, given by table and key, strong reads find."""
        found = 0
        for table, group in itertools.groupby(sorted(writes), lambda write: write[0]):
            keys = [{"pk": {"S": key}, "sk": {"N": "0"}} for _, key in group]
            while keys:
                asked = {"Keys": keys[:100], "ConsistentRead": True, "ProjectionExpression": "pk"}
                answer = self.sdk.batch_get_item(RequestItems={table: asked})
                found += len(answer["Responses"].get(table, ()))
                keys = keys[100:] + answer["UnprocessedKeys"].get(table, {}).get("Keys", [])
        return found


def prepare(directory: Path) -> Path:
    """Return a folder with new certificates. Later clients trust them, and later clusters get their root key."""
    certificates = directory / "certificates"
    create = [sys.executable, "-m", "quorate", "certs", "create", certificates]
    subprocess.run(create, check=True, stdout=subprocess.DEVNULL)
    os.environ.update(
        AWS_EC2_METADATA_DISABLED="true",
        AWS_CA_BUNDLE=str(certificates / "ca.crt"),
        QUORATE_ROOT_ACCESS_KEY_ID=ROOT_KEY.access_key,
        QUORATE_ROOT_SECRET_ACCESS_KEY=ROOT_KEY.secret_key,
    )
    return certificates


@contextmanager
def running(workload: Workload, options: argparse.Namespace) -> Iterator[LoadedCluster]:
    """Run a new cluster of three storage nodes, a router and an admin."""
    certificates = options.certificates
    flags = ("--auth=enforce", f"--tls={certificates}", f"--cluster-tls={certificates}")
    flags += (
        "--no-restart",
        "--verbose",
        *UNDIVIDED,
        *_UNRATIONED,
        _NO_HISTORY,
        *shlex.split(options.flags),
    )
    with tempfile.TemporaryDirectory(prefix="quorate-bench-") as name:
        local = LocalCluster(Path(name), *flags, source=options.source)
        local.start()
        try:
            yield LoadedCluster(local, workload, options)
        finally:
            # The data is thrown away, and an orderly stop would first work off the load.
            for process in local.processes():
                local.kill(process["name"])
            local.stop()
            if options.log:
                with local.log_path.open("rb") as log, options.log.open("ab") as kept:
                    shutil.copyfileobj(log, kept)
