"""What the operator of a strong table does, and what its application was told."""

import asyncio
import json
from dataclasses import dataclass
from functools import partial
from itertools import count
from unittest import mock

from admin.control.recovery.strong_tables import ConversionRepair
from catalog.cluster_backups.omissions import NOT_READY
from tests.conformance.tables import create_request
from tests.local.database import INDEX
from tests.simulation.groups.recovery.losses import Losses
from tests.simulation.operator.application import SECRET, STREAM, Table
from tests.simulation.operator.drills import MINUTE_S
from tests.simulation.operator.strong.clusters import Operated
from tests.simulation.strong.installation import REGIONS, A, B, C, regional_request, strong_request
from tests.support.clients.environment import error_code

NAME = "things"
ARN = "arn:aws:dynamodb:{region}:000000000000:table/" + NAME
_DENIAL = {
    "Effect": "Deny",
    "Principal": "*",
    "Action": "dynamodb:PartiQLDelete",
    "Resource": ARN.format(region=A),
}
POLICY = json.dumps({"Version": "2012-10-17", "Statement": [_DENIAL]})
CALLS_PER_S = 3.0
IN_FLIGHT_S = 2.0
"""A node that fails may lack what was acknowledged so long before. Clocks differ by less, too."""
SLOW_REPAIR_S = 6.0
"""Within this time each region gets several reads."""


@dataclass
class State:
    """A state of the table that the product has promised to restore.

    Attributes:
        regions: Where that can be asked for.
        named: A backup's id, or a time in Unix seconds.
        owed: The keys that it must have.
        later_than: It has no key that was sent after this.
        is_in_stretch: Whether the stretch cluster keeps it.
    """

    regions: set[str]
    named: str | float
    owed: set[str]
    later_than: float
    is_in_stretch: bool


class Operator:
    """The operator of `regions`. Only region A and the stretch cluster meet disasters.

    Attributes:
        replicas: The regions that serve the table; one while it is regional.
        witness: Its witness; empty without one.
        recovery: The regions in which recovery was switched on.
        tags: The tags that it has in region A. It gets a policy there with the first.
        states: The backups and times that must be restorable.
        cluster_backups: By cluster, its last complete backup since the table became strong: id, time and tags.
        checks_reads: Off while a loss that the product has announced is under way.
    """

    def __init__(self, regions):
        self.regions, self.world, self.rng = regions, regions.world, regions.world.rng
        self.region = Operated(regions, regions.clusters[A], A)
        self.stretch = Operated(regions, regions.stretch, "stretch")
        others = [Operated(regions, regions.clusters[name], name) for name in (B, C)]
        self.clusters = [self.region, self.stretch, *others]
        self.replicas, self.witness, self.recovery = [A], "", set()
        self.tags, self.states, self.cluster_backups = {}, [], {}
        self.is_writing = self.checks_reads = True
        self._numbers, self.losses = count(), Losses()
        stream = {"StreamSpecification": STREAM} if self.rng.random() < 0.5 else {}
        regions.create(A, create_request(NAME, "S", **stream, **INDEX))
        self.table = Table(NAME, self.world.now)
        self._call_again()

    def steps(self):
        """Return the steps with their weights."""
        return {
            self.convert: 3,
            self.convert_during_backups: 1,
            self.switch_recovery: 3,
            self.note_a_time: 3,
            self.back_up_table: 3,
            self.restore_a_state: 2,
            self.back_up_clusters: 2,
            self.restore_as_another_strong_table: 1,
            self.rotate_master_key: 3,
            self.rotate_node_keys: 1,
            self.lose_the_region: 1.5,
            self.lose_the_stretch_cluster: 1.5,
            self.recover_region_behind_conversion: 1,
            self.recover_stretch_cluster: 1,
            self.recover_stretch_cluster_behind_conversion: 1,
        }

    @property
    def is_strong(self):
        return len(self.replicas) > 1

    # --- the application ---

    def _call_again(self):
        """Write a new item in some region, and read the last acknowledged one strongly in another."""
        table, world = self.table, self.world
        if self.is_writing:
            key = f"{NAME}/{next(self._numbers)}"
            table.sent[key] = world.now

            def written(status, _answer):
                if status == 200:
                    world.stats["writes"] += 1
                    table.acknowledged[key] = world.now

            self._send(
                "PutItem",
                {"Item": {"pk": {"S": key}, "text": {"S": SECRET}, "g": {"S": "g"}}},
                written,
            )
        if last := next(reversed(table.acknowledged), ""):

            def read(status, answer):
                is_owed = self.checks_reads and last in table.acknowledged
                if status == 200 and is_owed and "Item" not in answer:
                    world.note("old-read", last)

            self._send("GetItem", {"Key": {"pk": {"S": last}}, "ConsistentRead": True}, read)
        world.after(self.rng.expovariate(CALLS_PER_S), self._call_again)

    def _send(self, operation, members, answered):
        router = self.regions.clusters[self.rng.choice(REGIONS)].routers[0]
        router.call(operation, {"TableName": NAME, **members}, answered)

    def keys_in(self, region, name=NAME):
        keys, request = set(), {"TableName": name, "ConsistentRead": True}
        while True:
            page = self.regions.must(region, "Scan", **request)
            keys |= {item["pk"]["S"] for item in page["Items"]}
            if "LastEvaluatedKey" not in page:
                return keys
            request["ExclusiveStartKey"] = page["LastEvaluatedKey"]

    def _excuse(self, was_announced):
        """Forget the writes from before the stretch cluster's loss of disks that it has said it may lack."""
        self.regions.run(IN_FLIGHT_S)
        self.table.excuse(self.stretch.lost_at, was_announced)
        self.checks_reads = True

    # --- conversions ---

    def convert(self, converting="", meanwhile=lambda: None):
        """Make the table strong, or regional again."""
        regions, was_strong = self.regions, self.is_strong
        if was_strong:
            converting = converting or self.rng.choice([A, A, *self.replicas])
            regions.must(
                converting, "UpdateTable", **regional_request(NAME, converting, self.witness)
            )
            self.replicas = [converting]
        else:
            (converting,) = self.replicas
            self.witness = self.rng.choice(("", C)) if converting != C else ""
            regions.must(
                converting, "UpdateTable", **strong_request(NAME, converting, self.witness)
            )
            self.replicas = [region for region in REGIONS if region != self.witness]
        meanwhile()
        self.await_table()
        self.cluster_backups = {}
        if was_strong:
            self._drop_replicas(set(REGIONS) - {converting})

    def _drop_replicas(self, gone):
        """A replica takes its settings and its times with it. Its region still sees the backups."""
        self.recovery -= gone
        self.tags = {} if A in gone else self.tags
        self._forget(lambda state: isinstance(state.named, float) and state.regions <= gone)

    def _forget(self, is_lost):
        self.states = [state for state in self.states if not is_lost(state)]

    def _make_strong(self):
        if not self.is_strong:
            self.convert()

    def await_table(self):
        regions = self.regions
        if self.is_strong:
            regions.wait(lambda: regions.why_not_strong(NAME, self.witness), "not-strong")
        else:
            regions.wait(lambda: regions.why_not_regional(NAME, *self.replicas), "not-regional")

    def convert_during_backups(self):
        """A cluster backup that meets a conversion has the table, or fails and says so."""

        def back_up():
            self.regions.run(3 * self.rng.random())
            result = self.rng.choice((self.region, self.stretch)).quorate("backup", patience_s=60)
            # A table that enters the stretch cluster just after its backup has begun is named as not ready.
            reasons = "MultiRegionConsistency", NOT_READY
            if result.code and not any(each in str(result) for each in reasons):
                self.world.violate("backup-failed", str(result))

        self.convert(meanwhile=back_up)

    # --- the table's backups ---

    def switch_recovery(self):
        region = self.rng.choice(self.replicas)
        is_on = region not in self.recovery or self.rng.random() < 0.5
        asked = {"PointInTimeRecoveryEnabled": is_on}
        self.regions.must(
            region,
            "UpdateContinuousBackups",
            TableName=NAME,
            PointInTimeRecoverySpecification=asked,
        )
        self.recovery = self.recovery | {region} if is_on else self.recovery - {region}
        if not is_on:
            self._forget(lambda state: isinstance(state.named, float) and region in state.regions)

    def recovery_in(self, region):
        shown = self.regions.must(region, "DescribeContinuousBackups", TableName=NAME)
        return shown["ContinuousBackupsDescription"]["PointInTimeRecoveryDescription"]

    def note_a_time(self):
        """Choose a time that a region with recovery on offers. It must go on offering it after conversions."""
        if not self.recovery:
            self.switch_recovery()
        region = self.rng.choice(sorted(self.recovery))
        wall_clock = self.regions.clusters[region].routers[0].wall_s

        def await_time(at):
            latest = lambda: self.recovery_in(region).get("LatestRestorableDateTime", 0)  # noqa: E731
            self.regions.wait(lambda: "" if latest() >= at else region, "archive-stands-still")

        await_time(wall_clock() + IN_FLIGHT_S)
        owed = set(self.table.acknowledged)
        self.regions.run(IN_FLIGHT_S)
        at, later_than = float(int(wall_clock()) + 1), self.world.now + 1 + IN_FLIGHT_S
        await_time(at)
        if self.recovery_in(region)["EarliestRestorableDateTime"] <= at:  # else it has begun anew
            self.states.append(State({region}, at, owed, later_than, self.is_strong))

    def back_up_table(self):
        region, owed = self.rng.choice(self.replicas), set(self.table.acknowledged)
        answer = self.regions.must(region, "CreateBackup", TableName=NAME, BackupName="one")
        arn, ends_at = answer["BackupDetails"]["BackupArn"], self.world.now + MINUTE_S

        def status():
            shown = self.regions.must(region, "DescribeBackup", BackupArn=arn)["BackupDescription"]
            return shown["BackupDetails"]["BackupStatus"].replace("AVAILABLE", "")

        self.regions.wait(status, "backup-never-ends")
        backup_id, later_than = arn.rpartition("/")[2], min(ends_at, self.world.now + IN_FLIGHT_S)
        self.states.append(State(set(self.replicas), backup_id, owed, later_than, self.is_strong))

    def restore_a_state(self):
        if self.states:
            self.restore(self.rng.choice(self.states))

    def restore(self, state):
        """Restore a state in one of its regions, check it, and delete the copy."""
        regions, region = self.regions, self.rng.choice(sorted(state.regions))
        copy = f"copy{next(self._numbers)}"
        if isinstance(state.named, str):
            operation = "RestoreTableFromBackup"
            source = {"BackupArn": f"{ARN.format(region=region)}/backup/{state.named}"}
        else:
            operation = "RestoreTableToPointInTime"
            source = {"SourceTableName": NAME, "RestoreDateTime": state.named}

        def is_not_begun():
            status, answer = regions.call(region, operation, TargetTableName=copy, **source)
            is_repeated = error_code(answer) in (
                "TableInUseException",
                "TableAlreadyExistsException",
            )
            return "" if status == 200 or is_repeated else str(answer)

        def is_not_active():
            return str((regions.describe(copy, region) or {}).get("TableStatus")).replace(
                "ACTIVE", ""
            )

        regions.wait(is_not_begun, "not-restorable")
        regions.wait(is_not_active, "not-restorable")
        found = self.keys_in(region, copy)
        possible = self.table.sent_before(state.later_than)
        if not state.owed <= found <= possible:
            wrong = {"missing": sorted(state.owed - found), "too new": sorted(found - possible)}
            self.world.violate("not-whole", (state.named, wrong))
        self.world.stats[
            f"{operation} of a {'strong' if state.is_in_stretch else 'regional'} table"
        ] += 1
        regions.call(region, "DeleteTable", TableName=copy)

    # --- keys ---

    def rotate_master_key(self):
        self.rng.choice((self.region, self.stretch)).rotate_master_key()

    def rotate_node_keys(self):
        cluster = self.rng.choice((self.region, self.stretch))
        cluster.quorate("encryption", "rotate", patience_s=self.rng.choice((0, 4)))

    # --- whole clusters ---

    def back_up_clusters(self):
        self._make_strong()
        self.tags = self.tags | {f"tag{next(self._numbers)}": "set"}
        tags = [{"Key": key, "Value": value} for key, value in self.tags.items()]
        self.regions.must(A, "TagResource", ResourceArn=ARN.format(region=A), Tags=tags)
        self.regions.must(A, "PutResourcePolicy", ResourceArn=ARN.format(region=A), Policy=POLICY)
        for cluster in (self.region, self.stretch):
            began, name = self.world.now, f"backup{next(self._numbers)}"

            def back_up(cluster=cluster, name=name):
                result = cluster.quorate("backup", name, patience_s=60)
                return "" if not result.code or "already" in result.errors else str(result)

            self.regions.wait(back_up, "backup-failed")
            self.cluster_backups[cluster] = name, began, self.tags

    def _restore_cluster(self, cluster):
        """Replace a cluster, and restore its last backup or latest state. Return the backup's time and tags."""
        name, began, tags = self.cluster_backups.pop(cluster)
        cluster.await_admin()
        latest = "--from", cluster.quorate("backups", is_logged=False).shown["cluster"], "--latest"
        source = self.rng.choice(([name], latest))
        cluster.lose_all_disks()
        if cluster is self.stretch:  # a process talks to one stretch cluster for as long as it runs
            for region in self.regions.clusters.values():
                for process in (*region.routers, *region.admins):
                    process.end(machine=False)
                    process.restart()
        self.regions.run(4 * self.rng.random())

        def restore():
            result = cluster.quorate("restore", *source, patience_s=60)
            return str(result) if result.code else ""

        self.regions.wait(restore, "not-restorable")
        self.world.stats["cluster backups restored"] += 1
        self.await_table()
        return began, tags

    def restore_as_another_strong_table(self):
        if self.stretch not in self.cluster_backups:
            self.back_up_clusters()
        regions, copy = self.regions, f"copy{next(self._numbers)}"
        name, began, _ = self.cluster_backups[self.stretch]

        def restore():
            result = self.stretch.quorate(
                "restore", name, "--table", NAME, "--to", copy, patience_s=60
            )
            return "" if not result.code or "already" in result.errors else str(result)

        regions.wait(restore, "not-restorable")
        regions.wait(lambda: regions.why_not_strong(copy, self.witness), "not-strong")
        owed = {key for key, at in self.table.acknowledged.items() if at < began}
        if missing := owed - self.keys_in(self.rng.choice(self.replicas), copy):
            self.world.violate("not-whole", (copy, sorted(missing)))

    def _adopt_recovery(self):
        """After a disaster region A has recovery on if it had, and perhaps also if it once had."""
        self.regions.run(IN_FLIGHT_S)
        if A in self.replicas and self.recovery_in(A)["PointInTimeRecoveryStatus"] == "ENABLED":
            self.recovery.add(A)

    def lose_the_region(self):
        """No item is lost, and the table has the tags of the backup."""
        if self.region not in self.cluster_backups:
            self.back_up_clusters()
        _, self.tags = self._restore_cluster(self.region)
        # The new row has another TableId, and so nothing of the times before the last conversion.
        self._forget(lambda state: state.regions == {A})
        self._adopt_recovery()

    def lose_the_stretch_cluster(self):
        """The regions find their table again, as it was at the backup."""
        if self.stretch not in self.cluster_backups:
            self.back_up_clusters()
        self.checks_reads = False
        began, _ = self._restore_cluster(self.stretch)
        self._forget(lambda state: state.is_in_stretch)
        self._excuse(lambda key: self.table.acknowledged[key] >= began)
        self.keys_in(self.rng.choice(self.replicas))

    def recover_region_behind_conversion(self, *, without_regions=()):
        """The region's catalog has a regional table with old items. No write is lost, and no read is old."""
        if self.replicas != [A]:
            self._make_strong()
            self.convert(A)
        self.region.switch_a_node_off()
        self.convert()
        self.regions.run(self.rng.choice((1, 15)))
        self.region.recover(without_regions=without_regions)
        self.await_table()

    def recover_region_without_quarantine(self):
        """The operator waives the quarantine, and the admin is slow, so routers alone must notice.

        Only scenes take this step.
        """
        follow_again = ConversionRepair._follow_again

        async def slowly(*arguments):
            await asyncio.sleep(SLOW_REPAIR_S)
            await follow_again(*arguments)

        with mock.patch.object(ConversionRepair, "_follow_again", slowly):
            self.recover_region_behind_conversion(without_regions=("stretch",))

    def recover_region_behind_the_way_back(self):
        """The region's catalog has a replica row, and the stretch cluster nothing. Only scenes take this step."""
        self.back_up_table()
        self._make_strong()
        self.region.switch_a_node_off()
        self.convert(A)
        self.region.recover()
        self._restore_lost_table([A])

    def recover_stretch_cluster_behind_the_way_in(self):
        """The stretch catalog has never heard of the table. Only scenes take this step."""
        self.back_up_table()
        self.stretch.switch_a_node_off()
        self.convert()
        self.checks_reads = False
        self.stretch.recover()
        self._restore_lost_table(self.replicas)

    def _restore_lost_table(self, regions_with_rows):
        """Check that the table is unavailable, and neither old nor empty. Then do what the manual says."""
        regions, backup = self.regions, self.states[-1]
        self.is_writing = self.checks_reads = False
        for region in regions_with_rows:
            status, answer = regions.call(region, "Scan", TableName=NAME)
            if status != 503:
                self.world.violate("served-without-items", (region, status, answer))
            regions.must(region, "DeleteTable", TableName=NAME)
        regions.wait(lambda: str(regions.describe(NAME, A) or ""), "not-deleted")
        arn = f"{ARN.format(region=A)}/backup/{backup.named}"
        regions.must(A, "RestoreTableFromBackup", TargetTableName=NAME, BackupArn=arn)
        self.replicas, self.table.acknowledged = [A], dict.fromkeys(backup.owed, 0.0)
        self.await_table()

    def recover_stretch_cluster(self):
        self._make_strong()
        self.stretch.switch_a_node_off()
        self.regions.run(3.0)
        self.checks_reads = False
        plans = self.stretch.recover(losses=self.losses)
        self.await_table()
        table_id = self.regions.stretch.view.tables[NAME].table_id
        self._excuse(partial(self.losses.was_announced, plans, table_id))

    def recover_stretch_cluster_behind_conversion(self):
        """The stretch catalog has a strong table with old items. It ends again, and the regional table stays."""
        self._make_strong()
        self.stretch.switch_a_node_off()
        self.convert()
        self.regions.run(3.0)
        self.stretch.recover()
        self.await_table()
