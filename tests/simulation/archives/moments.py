"""Simulate calls whose jobs run long: python -m tests.simulation moments --seeds 0:1000 [--mutations].

A client asks for backups, restores and exports. Then the table's first copy outlasts splits, crashes and orderly
restarts, or no admin runs for a while. Everything is asked and read through the API, and judged only by what the
writers were told. The store loses nothing, so only a call that no admin hears of in time may fail.
"""

import gzip
import json
from dataclasses import dataclass
from functools import partial
from typing import Any

import catalog.backups.times
from admin.control.backups import cuts
from admin.control.backups.backup_jobs import BackupJobs
from runtime.archive.overlay import Overlay
from runtime.archive.rounds import Rounds
from runtime.objects.buckets import MemoryBuckets
from tests.simulation.archives import play
from tests.simulation.campaigns.effects import took_effect
from tests.simulation.clusters.copies import call
from tests.simulation.clusters.walks import TABLE
from tests.simulation.parts import attempt, wait
from tests.simulation.patching import nothing, rewritten
from tests.simulation.planted import Harm

MINUTE_S = 5.0
"""Stands for the minute after a call within which its moment lies in any case."""
CLOCKS_S = 1.0
"""The most by which two wall clocks differ here."""
RECOVERY = {"PointInTimeRecoveryEnabled": True}


@dataclass
class Asked:
    """An accepted call. Its state must be one that the table had between `since` and `until`."""

    operation: str
    answer: dict[str, Any]
    since: float
    until: float
    may_fail: bool = False


class MomentsRun(play.Run):
    """One seed."""

    bounds = (
        *play.Run.bounds,
        (catalog.backups.times, "AFTER_CALL_MS_MAX", int((MINUTE_S - CLOCKS_S) * 1000)),
    )
    has_lossy_store = False

    @classmethod
    def draws_limits(cls, seed: int) -> bool:
        return False

    def __init__(self, world: Any, *arguments: Any) -> None:
        world.buckets = MemoryBuckets()
        self._exported = world.buckets.make("exports").content
        super().__init__(world, *arguments)
        self._asked: list[Asked] = []

    def patches(self) -> Any:
        return self.expiring_snapshots()

    def play(self, has_recovery: bool | None = None, has_admins: bool | None = None) -> None:
        """Play the run. The seed draws what is not given."""
        world, rng = self.world, self.world.rng
        self._create_table()
        self.writers.begin()
        self._pass(1.5)
        if has_recovery is None:
            has_recovery = rng.random() < 0.5
        if has_admins is None:
            has_admins = rng.random() < 0.7
        self.store.holds_copies = not has_recovery or rng.random() < 0.6
        if has_recovery:
            self._call(
                "UpdateContinuousBackups",
                TableName=TABLE,
                PointInTimeRecoverySpecification=RECOVERY,
            )
            self._pass(2.5)
        if not has_admins:
            for admin in self.cluster.admins:
                admin.end(machine=False)
        self._ask_for_all(has_recovery)
        if not has_admins:
            took_effect("a backup was accepted while no admin ran")
            if not has_recovery:
                (backup,) = self._asked
                backup.until, backup.may_fail = backup.since + MINUTE_S, True
            self._pass(rng.choice((0.0, MINUTE_S)))
            for admin in self.cluster.admins:
                admin.restart()
        for _ in range(rng.randint(1, 4)):
            self._pass(0.3 + rng.random())
            rng.choice((self.splits.split_any, self._restart_a_node))()
        self._pass(1.5)
        self.store.holds_copies = False
        self._pass(0.5)
        self.stop()
        for asked in self._asked:
            self._check_call(asked)
        if self.store.has_copy_begun_again():
            took_effect("a first base copy began again after a backup's call")
            world.stats["copies begun again"] += 1

    def _pass(self, seconds: float) -> None:
        self.world.run(self.world.now + seconds)

    def _call(self, operation: str, **members: Any) -> dict[str, Any]:
        return call(self.cluster, operation, **members)

    def _restart_a_node(self) -> None:
        rng = self.world.rng
        node = rng.choice(self.cluster.nodes)
        if rng.random() < 0.5:
            node.stop_planned(nothing)
            wait(self.world, lambda: node.is_running, "not-stopped", poll_s=0.1)
        else:
            node.end(machine=rng.random() < 0.5)
        self._pass(rng.random())
        node.restart()

    def _ask_for_all(self, has_recovery: bool) -> None:
        """Send the calls side by side, and wait for their answers."""
        world, router = self.world, self.cluster.routers[0]
        arn = self._call("DescribeTable", TableName=TABLE)["Table"]["TableArn"]
        restore, export = "RestoreTableToPointInTime", "ExportTableToPointInTime"
        source, bucket = {"SourceTableName": TABLE}, {"TableArn": arn, "S3Bucket": "exports"}
        calls = [("CreateBackup", {"TableName": TABLE, "BackupName": "backup"})]
        if has_recovery:
            calls += [
                (restore, {**source, "TargetTableName": "latest", "UseLatestRestorableTime": True}),
                (export, bucket),
            ]
        sent, named = world.now, round(router.wall_s() - CLOCKS_S, 3)
        if not self.store.holds_copies:
            calls += [
                (restore, {**source, "TargetTableName": "named", "RestoreDateTime": named}),
                (export, {**bucket, "ExportTime": named}),
            ]

        def answered(operation: str, is_named: bool, status: int, answer: dict[str, Any]) -> None:
            if status != 200:
                world.violate("answer", (operation, answer))
            times = (sent - 2 * CLOCKS_S, sent) if is_named else (sent, world.now)
            self._asked.append(Asked(operation, answer, *times))

        for operation, members in calls:
            router.call(operation, members, partial(answered, operation, named in members.values()))
        wait(world, lambda: len(self._asked) < len(calls), "no-answer", poll_s=0.05)

    def _check_call(self, asked: Asked) -> None:
        if asked.operation == "CreateBackup":
            items = self._backed_up(asked)
        elif asked.operation == "RestoreTableToPointInTime":
            items = self._restored(asked.answer["TableDescription"]["TableName"])
        else:
            items = [line["Item"] for line in self._export_lines(asked.answer)]
        if items is not None:
            self.world.stats[f"{asked.operation} compared"] += 1
            self.writers.check_state(asked.operation, items, asked.since, asked.until)

    def _outcome(self, operation: str, running: str, **members: Any) -> dict[str, Any]:
        """Describe something until it no longer has the status `running`."""
        last: dict[str, Any] = {}

        def is_running() -> bool:
            nonlocal last
            status, last = attempt(self.cluster.routers[0], operation, **members)
            return status not in (200, 400) or f"'{running}'" in str(last)

        wait(self.world, is_running, "never-ends")
        return last

    def _backed_up(self, asked: Asked) -> list[Any] | None:
        arn = asked.answer["BackupDetails"]["BackupArn"]
        shown = self._outcome("DescribeBackup", "CREATING", BackupArn=arn)
        if "BackupDescription" not in shown:
            if not asked.may_fail or "It has failed" not in str(shown):
                self.world.violate("backup-failed", shown)
            took_effect("a backup failed because no admin began it in time")
            self.world.stats["backups failed"] += 1
            return None
        self._call("RestoreTableFromBackup", BackupArn=arn, TargetTableName="of-backup")
        return self._restored("of-backup")

    def _restored(self, name: str) -> list[Any]:
        shown = self._outcome("DescribeTable", "CREATING", TableName=name)
        if shown.get("Table", {}).get("TableStatus") != "ACTIVE":
            self.world.violate("not-restored", shown)
        pages = [self._call("Scan", TableName=name, ConsistentRead=True)]
        while start := pages[-1].get("LastEvaluatedKey"):
            pages.append(
                self._call("Scan", TableName=name, ConsistentRead=True, ExclusiveStartKey=start)
            )
        return [item for page in pages for item in page["Items"]]

    def _export_lines(self, answer: dict[str, Any]) -> list[Any]:
        arn = answer["ExportDescription"]["ExportArn"]
        shown = self._outcome("DescribeExport", "IN_PROGRESS", ExportArn=arn)
        if shown["ExportDescription"]["ExportStatus"] != "COMPLETED":
            self.world.violate("not-exported", shown)
        folder = f"{arn.rpartition('/')[2]}/data/"
        files = [data for key, data in self._exported.items() if folder in key]
        return [json.loads(line) for data in files for line in gzip.decompress(data).splitlines()]


simulate = partial(play.simulate, preset=MomentsRun)


async def _no_moment(*_: Any) -> int:
    return 0


MUTATIONS: dict[str, Any] = {
    "a backup slides to a base copy that began again": rewritten(
        BackupJobs, "_plan", "table_id, at_us,", "table_id, max(at_us, window.earliest_us),"
    ),
    "the latest time slides to a base copy that began again": rewritten(
        cuts.Cuts,
        "fix",
        "at_us=at_us, folder=window",
        "at_us=max(at_us, window.earliest_us), folder=window",
    ),
    "the moment is chosen when the job runs": [
        (Rounds, "present_us", _no_moment),
        (cuts, "moment_of_call_us", lambda asked_ms, newest_us, now_ms: newest_us),
    ],
    "only an item's last change is undone": rewritten(
        Overlay, "add_undone", "is_undone=True", "is_undone=False"
    ),
}
HARMS = {
    "a backup slides to a base copy that began again": Harm(
        "moment-too-new: CreateBackup", has_recovery=False, has_admins=True
    ),
    "the latest time slides to a base copy that began again": Harm(
        "moment-too-new: ToPointInTime", has_recovery=True, has_admins=True
    ),
    "the moment is chosen when the job runs": Harm(
        "moment-too-new", has_recovery=True, has_admins=False
    ),
    "only an item's last change is undone": Harm(
        "moment-too-new", "transaction-cut", has_recovery=False, has_admins=True
    ),
}
