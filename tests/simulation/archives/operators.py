"""Who makes backups and restores tables through the API while faults happen, and writes to what is restored."""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Any

from catalog.backups.rows import BackupRow, Moment, RestoreRow
from datamodel.items.items import decode_item, encode_item
from datamodel.items.key_encoding import KEYSPACE_SIZE, encode_key
from proto.wire.feed_messages import CAUSE_LOAD
from proto.wire.messages import Answer, Refused, Write, Written
from runtime.cluster.client import ClusterClient
from tests.simulation.archives.readers import Readers
from tests.simulation.archives.truth import Items, Truth
from tests.simulation.archives.writers import ACCOUNTS, THINGS, Writers, key_of
from tests.simulation.campaigns.effects import took_effect
from tests.simulation.clusters.cluster import Cluster
from tests.simulation.clusters.copies import call
from tests.simulation.clusters.faults import Fate
from tests.simulation.clusters.walks import TABLE
from tests.simulation.parts import Part, attempt

RESTORES_MAX = 2
CRASHES_MAX = 2
MAY_BE_REFUSED = (
    "BackupInUseException",
    "BackupNotFoundException",
    "InvalidRestoreTimeException",
    "PointInTimeRecoveryUnavailableException",
    "InternalServerError",
    "ServiceUnavailable",
)
MINUTE_S = 60.0
"""Under faults, the manual promises only that a moment lies within this time after its call (see `moments.py`)."""


@dataclass(slots=True)
class Call:
    """A call for a backup or a restore. `answer` is set if it was accepted."""

    members: dict[str, Any]
    sent_at: float
    answer: dict[str, Any] | None = None


def _count_late_load(answer: Answer) -> None:
    if isinstance(answer, Written | Refused):
        took_effect("a leader got a put of a restore that had ended")


class Operators(Part):
    def __init__(self, cluster: Cluster, truth: Truth, writers: Writers, readers: Readers) -> None:
        self._cluster = cluster
        self._world = cluster.world
        self._truth = truth
        self._writers = writers
        self._readers = readers
        self._count = self._restores = 0
        self._arns: list[str] = []
        self._calls: dict[
            str, Call
        ] = {}  # by the name of the backup or the new table, and by a backup's ARN
        self._deleted: set[str] = set()
        self.may_have_gaps = False  # whether the run has faults after which the manual allows one
        self._loads: dict[int, list[Write]] = {}
        self.open_calls = 0

    def watched(self, request: Callable[..., Any], fate: Fate) -> Callable[..., Any]:
        """`ClusterClient.request`, which notes the puts of restores, and lets processes crash amid them."""

        def watching(client: ClusterClient, message: Any, *rest: Any) -> Any:
            if isinstance(message, Write) and message.cause == CAUSE_LOAD:
                table_id = int.from_bytes(message.actions[0].key[:8], "big")
                self._loads.setdefault(table_id, []).append(message)
                self._maybe_crash(fate, message.group)
            return request(client, message, *rest)

        return watching

    def _maybe_crash(self, fate: Fate, group: int) -> None:
        world, rng = self._world, self._world.rng
        if world.stats["crashes amid a restore"] < CRASHES_MAX and rng.random() < 0.2:
            world.stats["crashes amid a restore"] += 1
            if fate.is_on and rng.random() < 0.5:
                fate.strike(group)
            else:
                world.after(0.02 * rng.random(), fate.end_admins)

    def begin(self) -> None:
        self._world.after(self._world.rng.expovariate(1.0), self._act)

    def _act(self) -> None:
        if not self.is_on:
            return
        self.begin()
        rng = self._world.rng
        self._count += 1
        name, draw = f"no-{self._count}", rng.random()
        if draw < 0.3:
            self._call("CreateBackup", {"TableName": TABLE, "BackupName": name})
        elif draw < 0.4 and self._arns:
            self._deleted.add(arn := rng.choice(self._arns))
            self._call("DeleteBackup", {"BackupArn": arn})
        elif self._restores < RESTORES_MAX:
            self._restores += 1
            self._restore(name)

    def _restore(self, name: str) -> None:
        rng, windows = self._world.rng, self._readers.windows()
        operation = "RestoreTableToPointInTime"
        members: dict[str, Any] = {"SourceTableName": TABLE, "UseLatestRestorableTime": True}
        if self._arns and rng.random() < 0.4:
            operation, members = "RestoreTableFromBackup", {"BackupArn": rng.choice(self._arns)}
        elif windows and rng.random() < 0.7:
            at_ms = self._readers.random_moment(rng.choice(windows)).at_us // 1000
            members = {"SourceTableName": TABLE, "RestoreDateTime": at_ms / 1000}
        self._call(operation, {**members, "TargetTableName": name})

    def _call(self, operation: str, members: dict[str, Any]) -> None:
        asked = Call(members, self._world.now)
        if name := members.get("BackupName") or members.get("TargetTableName"):
            self._calls[name] = asked

        def answered(status: int, body: dict[str, Any]) -> None:
            self.open_calls -= 1
            code = str(body.get("__type", "")).rpartition("#")[2]
            self._world.log("OPERATOR", operation, members, status, code)
            self._world.stats[f"{operation} {code or status}"] += 1
            if status not in (0, 200) and code not in MAY_BE_REFUSED:
                self._world.violate("answer", (operation, body))
            if status == 200 and operation == "CreateBackup":
                self._arns.append(body["BackupDetails"]["BackupArn"])
                self._calls[self._arns[-1]] = asked
            asked.answer = body if status == 200 else None
            self._restores -= status != 200 and operation.startswith("Restore")

        self.open_calls += 1
        self._world.rng.choice(self._cluster.routers).call(operation, members, answered)

    # --- in the end, when all jobs are done ---

    def check(self) -> None:
        view = self._cluster.routers[0].product.catalog.view
        readings = {
            row.name: self._readers.read(Moment(row.table_id, row.at_us, backup=row.manifest))
            for row in view.rows(BackupRow).values()
            if row.status == "AVAILABLE"
        }
        self._readers.finish(list(readings.values()))
        self._readers.check()
        for name, reading in readings.items():
            self._world.stats["backups compared"] += 1
            self._check_is_of_call(self._calls[name], reading.items)
        for arn in self._arns:
            if arn not in self._deleted and self._calls[arn].members["BackupName"] not in readings:
                _, shown = attempt(self._cluster.routers[0], "DescribeBackup", BackupArn=arn)
                if not self.may_have_gaps or "It has failed" not in str(shown):
                    self._world.violate("backup-failed", (arn, shown))
        restores = {row.table_name: row for row in view.rows(RestoreRow).values()}
        for name, asked in self._calls.items():
            if name in restores:
                self._check_restore(restores[name], asked)
            elif asked.answer and "TargetTableName" in asked.members:
                self._world.violate("not-restored", name)

    def _check_is_of_call(self, asked: Call, items: Items) -> None:
        found, since = map(decode_item, items.values()), asked.sent_at
        self._writers.check_state(asked.members, found, since, since + MINUTE_S)

    def _check_restore(self, row: RestoreRow, asked: Call) -> None:
        world = self._world
        if row.status == "FAILED" and "has a gap" in row.failure and self.may_have_gaps:
            return
        if row.status != "COMPLETED":
            world.violate("not-restored", row)
        keys = [each.key for load in self._loads.get(row.table_id, ()) for each in load.actions]
        if world.stats["crashes amid a restore"] and len(keys) > len(set(keys)):
            took_effect("a restore put items again after a crash")
        world.stats["restores compared"] += 1
        items = self._truth.items_at(row.table_id)
        if "RestoreDateTime" in asked.members:
            at_us = round(asked.members["RestoreDateTime"] * 1000) * 1000
        else:
            self._check_is_of_call(
                self._calls.get(asked.members.get("BackupArn", ""), asked), items
            )
            at_us = row.moment.at_us  # the time that the restore shows must be true as well
        self._readers.compare(Moment(row.table_id, at_us, "restored"), items)
        # A client writes, and then puts of the restore arrive once more.
        name = world.rng.choice(ACCOUNTS + THINGS)
        item = {**key_of(name), "mine": {"BOOL": True}}
        router = self._cluster.routers[0]
        call(self._cluster, "PutItem", TableName=row.table_name, Item=item)
        schema = router.product.catalog.view.tables_by_id[row.table_id].key_schema
        items[encode_key(0, schema, item)[KEYSPACE_SIZE:]] = encode_item(item)
        client = router.product.client
        for load in self._loads.get(row.table_id, ()):
            late = Write(
                client.next_id(),
                load.group,
                client.next_request_id(),
                load.actions,
                0,
                load.local_indexes,
                CAUSE_LOAD,
            )
            router.post(partial(client.call, late, _count_late_load, client.now() + 1.0))
        world.run(world.now + 0.2)
        if self._truth.items_at(row.table_id) != items:
            world.violate("client-write-undone", row.table_name)
