"""What `--soak` adds to a run: a cluster as the checklist for production has it, and a watch on what it uses."""

import json
import os
import subprocess
import sys
import time
from contextlib import closing, contextmanager
from pathlib import Path
from unittest import mock

import boto3

from catalog.cluster_backups.omissions import DELETED, NOT_READY
from runtime.process.key_files import KeyPair, read_access_key
from tests.chaos.feeds import scan
from tests.chaos.item_checks import changed_values
from tests.chaos.overload import TABLE_SUFFIX
from tests.chaos.sick_machines.usage import Usage
from tests.chaos.stream_checks import EXPIRY
from tests.chaos.tables import restore_newest_backup
from tests.cluster.fault_table import create_table
from tests.cluster.harness import CREDENTIALS, ROOT, data_directory
from tests.cluster.workload import WireClient
from tests.support.keyed_tables import settled
from tests.support.secured import ACCESS, Access

FAULTS = ("wrong-clock", "slow-disk", "hanging-disk", "full-disk", "old-disk", "overload")
"""They restart one storage node only, so that the other processes live long enough to show a leak."""
REBUILT_NODE = "storage-az3-0"
"""That node. It is not watched, since what it uses tells only how long ago it was rebuilt."""
PASSING = "passing-"
"""The names of the tables that come and go begin with this."""
ROUNDS_KEPT = 12
"""Each round has keys of its own. Those of older rounds are deleted, so that the tables stop growing."""
FILLING_MB = 160
"""More than the four full segments that a node's log keeps, and several times its engine's cache."""
FILLING_ITEM_BYTES = 8000
FILLING_PARTITIONS = 16
"""Each stays too small for blob files, whose values do not pass through the cache."""
FILLING_SCANS = 10
"""Each has a connection of its own, so they go through both routers, to the replicas in their zones."""
RESTORED_S = 600


def quorate(*arguments):
    command = [sys.executable, "-m", "admin", *map(str, arguments)]
    return subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)


@contextmanager
def production_flags(certificates):
    """Make certificates that clients trust within the block, and yield the flags of `quorate up`."""
    quorate("certs", "create", certificates).check_returncode()
    variables = {
        "AWS_CA_BUNDLE": str(certificates / "ca.crt"),
        # The least, since a cache that is still filling looks like a leak.
        "QUORATE_ENGINE_MEMORY_MB": "256",
    }
    with mock.patch.dict(os.environ, variables):
        yield [
            *(f"--tls={certificates}", f"--cluster-tls={certificates}", "--auth=enforce"),
            *("--backup-interval=120", "--backup-retention-days=0.007"),
            # What is kept for a time must stop growing within the first third of a run.
            *("--stream-retention=120", f"--history-bytes={1 << 20}"),
        ]


@contextmanager
def signed_in(cluster):
    """Let all clients sign as a user who may call DynamoDB and nothing else."""
    root = _signing(read_access_key(cluster.data_dir / "root.key"))
    with closing(boto3.client("iam", endpoint_url=cluster.http, **CREDENTIALS | root)) as iam:
        iam.create_user(UserName="app")
        allowed = {"Effect": "Allow", "Action": "dynamodb:*", "Resource": "*"}
        policy = json.dumps({"Version": "2012-10-17", "Statement": [allowed]})
        iam.put_user_policy(UserName="app", PolicyName="tables", PolicyDocument=policy)
        made = iam.create_access_key(UserName="app")["AccessKey"]
    key = KeyPair(made["AccessKeyId"], made["SecretAccessKey"])
    authority = Path(os.environ["AWS_CA_BUNDLE"]).read_text()
    access = Access(key.key_id, key.secret, cluster.region, authority, has_tls=True)
    with (
        mock.patch.dict(ACCESS, {cluster.http: access}),
        mock.patch.dict(CREDENTIALS, _signing(key)),
    ):
        yield


def _signing(key):
    return {"aws_access_key_id": key.key_id, "aws_secret_access_key": key.secret}


class Soak:
    """Lets tables come and go between the faults, and checks backups and growth in the end."""

    def __init__(self, cluster, table, second_admin, feeds):
        self._cluster, self._feeds, self._client = cluster, feeds, cluster.client()
        self._table, self._plain_table = table.name, table.plain_name
        self._fill_logs_and_caches()
        self._archive(self._table)
        pids = {each["name"]: cluster.pid(each["name"]) for each in cluster.processes()}
        del pids[REBUILT_NODE]
        nodes = {
            name: data_directory(cluster, name) for name in pids if name.startswith("storage-")
        }
        self._usage = Usage(pids | {"admin-1": second_admin.pid}, nodes)

    def _fill_logs_and_caches(self):
        """Write, read and delete a large table. The rounds alone fill logs and caches far too slowly."""
        create_table(self._cluster, FILLING_PARTITIONS, name := f"{PASSING}filling")
        value = {"S": "x" * FILLING_ITEM_BYTES}
        keys = range(FILLING_MB * 1_000_000 // FILLING_ITEM_BYTES)
        self._write(
            name, [{"PutRequest": {"Item": {"pk": {"S": str(n)}, "v": value}}} for n in keys]
        )
        for _ in range(FILLING_SCANS):
            with closing(self._cluster.client()) as client:
                pages = client.get_paginator("scan").paginate(TableName=name, Select="COUNT")
                assert sum(pages.search("Count")) * FILLING_ITEM_BYTES > FILLING_MB * 1_000_000 / 2
        self._client.delete_table(TableName=name)

    def _write(self, table, requests):
        while requests:
            answer = self._client.batch_write_item(RequestItems={table: requests[-25:]})
            requests[-25:] = answer["UnprocessedItems"].get(table, [])

    def _archive(self, table):
        on = {"PointInTimeRecoveryEnabled": True}
        self._client.update_continuous_backups(TableName=table, PointInTimeRecoverySpecification=on)

    def before_round(self, number):
        """Delete old items, and replace a table, so that the next fault meets a deletion."""
        if number >= ROUNDS_KEPT:
            self._delete_items(f"r{number - ROUNDS_KEPT}-")
        create_table(self._cluster, 2, name := f"{PASSING}{number}")
        self._archive(name)
        self._client.put_item(TableName=name, Item={"pk": {"S": "a"}})
        if number:
            self._client.delete_table(TableName=f"{PASSING}{number - 1}")

    def _delete_items(self, prefix):
        self._feeds.forget(prefix)
        for table in (self._table, self._plain_table):
            old = [item for key, item in self._items(table).items() if key.startswith(prefix)]
            keys = [{"pk": item["pk"]} for item in old if EXPIRY not in item]
            self._write(table, [{"DeleteRequest": {"Key": key}} for key in keys])
            # The stream's reader demands that only time to live deletes an item with an expiry.
            now = {EXPIRY: {"N": str(int(time.time()))}}
            self._write(
                table, [{"PutRequest": {"Item": item | now}} for item in old if EXPIRY in item]
            )

    def violations(self):
        """Return what is wrong, once the load has ended."""
        found = self._usage.violations() + list(self._flaws_of_backups())
        # A named time, since only that depends on the stamps.
        self._client.restore_table_to_point_in_time(
            SourceTableName=self._table, TargetTableName="restored", RestoreDateTime=time.time()
        )
        settled(self._client, "restored", timeout_s=RESTORED_S)
        if self._lasting_items("restored") != self._lasting_items(self._table):
            found.append("the table that was restored to the present differs")
        return found + self._losses_in_newest_backup()

    def _losses_in_newest_backup(self):
        """Restore the newest scheduled backup. It must have all rounds that had ended by its date."""
        dated_s = restore_newest_backup(self._client, self._table, "from-backup")
        if not (expected := self._feeds.final_at(dated_s)):
            return [f"no backup was made in the last {ROUNDS_KEPT} rounds"]
        wrong = changed_values(expected, self._items("from-backup"))
        return [f"the newest backup, {text}" for text in wrong]

    def _flaws_of_backups(self):
        """Yield what `quorate backups verify` finds. A backup may lack a table that came or went meanwhile."""
        verified = quorate("backups", "verify", "--json", "--data-dir", self._cluster.data_dir)
        results = json.loads(verified.stdout or "[]")
        if "failure" in results:
            results = []
        if not any(each["backup_name"] and each["table_name"] == self._table for each in results):
            yield f"no scheduled backup of the table was verified: {verified.stderr}"
        for result in results:
            lacks_more = not all(
                (each["name"].startswith(PASSING) or each["name"].endswith(TABLE_SUFFIX))
                and each["reason"] in (NOT_READY, DELETED)
                for each in result["omissions"]
            )
            if result["problems"] or result["trouble"] or lacks_more:
                yield f"quorate backups verify: {result}"

    def _lasting_items(self, table):
        return {key: item for key, item in self._items(table).items() if EXPIRY not in item}

    def _items(self, table):
        with closing(WireClient(self._cluster.http)) as client:
            return {each["pk"]["S"]: each for each in scan(client, table)}

    def __str__(self):
        return str(self._usage)
