"""A strong table whose conversion a recovery has undone comes back, whether it is restored or deleted first."""

from contextlib import contextmanager

import pytest

from admin.control.conversions import handover
from catalog.backups import times
from catalog.backups.rows import ArchiveRow, BackupRow
from runtime.objects.memory import MemoryStore
from tests.simulation.clusters.clients import definition
from tests.simulation.operator.strong.clusters import Operated
from tests.simulation.operator.strong.play import PATCHES
from tests.simulation.patching import mutated
from tests.simulation.scenes.strong_tables.conversions import NEAR, TABLE, key_of
from tests.simulation.scenes.strong_tables.test_lost_regions import status_of
from tests.simulation.scenes.strong_tables.test_quarantine import start, stop
from tests.simulation.strong.installation import A, B, C, Layout, three_regions

LAST = f"{TABLE}$DeletedTableBackup"
DAY_S = 86_400


class Scene:
    """A table of A with recovery on, and the items "old" and "secret". All clusters are encrypted."""

    def __init__(self, regions):
        self.regions = regions
        self.store = regions.world.archive_store = MemoryStore()
        regions.world.after_turn = lambda _: None  # its checks assume that no disk is lost for good
        self.stretch = Operated(regions, regions.stretch, "stretch")
        self.at = {name: Operated(regions, each, name) for name, each in regions.clusters.items()}
        regions.create(A, definition(TABLE, 2, has_indexes=False))
        self.switch_recovery(A, is_on=True)
        self.write(A, "old", "secret")

    def now_s(self):
        return self.regions.clusters[A].admins[0].product._platform.wall_clock()

    def switch_recovery(self, region, *, is_on):
        asked = {"PointInTimeRecoverySpecification": {"PointInTimeRecoveryEnabled": is_on}}
        self.regions.must(region, "UpdateContinuousBackups", TableName=TABLE, **asked)

    def write(self, region, *names):
        """Put items, and return a time that has them once the archive does."""
        for name in names:
            self.regions.must(region, "PutItem", TableName=TABLE, Item=key_of(name))
        at_s = (
            int(self.now_s() + 0.5) + 1
        )  # the nodes' clocks can be half a second ahead of this one

        def latest_s():
            shown = self.regions.must(region, "DescribeContinuousBackups", TableName=TABLE)
            recovery = shown["ContinuousBackupsDescription"]["PointInTimeRecoveryDescription"]
            return recovery["LatestRestorableDateTime"]

        self.regions.run(2.0)
        while latest_s() <= at_s:
            self.regions.run(1.0)
        return at_s

    def lose_strong_table(self, *, knows_row=False):
        """Make the table strong, write "new", and set the stretch cluster back: to before, or to the copying."""
        regions = self.regions
        if knows_row:
            with mutated(((handover, "why_fence_must_wait", lambda *_: "the scene holds it"),)):
                regions.make_strong(TABLE, A, C, wait=False)
                regions.until(lambda: regions.stretch.view.rows(ArchiveRow))
                regions.run(3.0)
                self.stretch.switch_a_node_off()
            regions.wait(lambda: regions.why_not_strong(TABLE, C), "not-strong")
        else:
            self.stretch.switch_a_node_off()
            regions.make_strong(TABLE, A, C)
        self.write(A, "new")
        self.stretch.recover()
        assert bool(regions.stretch.view.rows(ArchiveRow)) == knows_row
        assert regions.call(A, "Scan", TableName=TABLE, ConsistentRead=True)[0] >= 500

    def delete(self, *names):
        for region in names:
            self.regions.call(region, "DeleteTable", TableName=TABLE)
            self.regions.until(lambda region=region: not self.regions.describe(TABLE, region))

    def restart_admins(self):
        """Let every admin begin anew, which sweeps all archives."""
        for cluster in self.regions.all_clusters():
            stop(*cluster.admins)
            start(*cluster.admins)
        self.regions.run(45.0)

    def restored(self, region, name, *source):
        command = "restore", "--table", TABLE, "--to", name, *source
        result = self.at[region].quorate(*command, patience_s=100)
        assert not result.code, str(result)
        return self.names(region, name)

    def restored_from_stretch_store(self, name):
        self.at[C].key_file[1:] = self.stretch.key_file
        prefix = self.keys("stretch/")[0].split("/")[:2]
        return self.restored(C, name, "--from", "/".join(prefix), "--without-protection")

    def names(self, region, table):
        items = self.regions.must(region, "Scan", TableName=table, ConsistentRead=True)["Items"]
        return {item["pk"]["S"] for item in items}

    def last_backups(self, region):
        return self.regions.must(region, "ListBackups", BackupType="SYSTEM")["BackupSummaries"]

    def erase(self, region, name):
        command = (
            "erase",
            TABLE,
            "--partition-key",
            name,
            "--max-items=1",
            "--allow-no-match",
            "--timeout=40",
        )
        return self.at[region].quorate(*command, patience_s=100)

    def keys(self, part):
        async def listed():
            return [each.key async for each in self.store.objects("") if part in each.key]

        return self.regions.in_admin(self.regions.clusters[A].admins[0], listed())


@contextmanager
def scene(**sizes):
    with mutated(PATCHES), three_regions(0, Layout(NEAR, **sizes)) as regions:
        yield Scene(regions)


@pytest.mark.parametrize("knows_row", [False, True])
@pytest.mark.parametrize("restores_first", [False, True])
def test_both_pasts_outlive_a_table_that_the_stretch_cluster_has_lost(restores_first, knows_row):
    with scene() as it:
        before_s = it.write(A)
        it.lose_strong_table(knows_row=knows_row)
        assert "Restore it first" in it.stretch.plan_text
        assert "finds it with `quorate restore --from`" in it.stretch.plan_text
        if not knows_row:
            assert "restore the table first" in status_of(
                it.regions, it.regions.clusters[A].admins[0]
            )
        if restores_first:
            assert it.restored(A, "before", "--time", str(before_s)) == {"old", "secret"}
            assert it.restored_from_stretch_store("newest") == {"old", "secret", "new"}
        deleted_s = it.now_s()
        it.delete(A, B)
        it.regions.until(lambda: TABLE not in it.regions.stretch.view.tables)
        it.restart_admins()

        (last,) = it.last_backups(A)
        assert before_s <= last["BackupCreationDateTime"] < deleted_s - 2
        assert last["BackupExpiryDateTime"] >= deleted_s + 35 * DAY_S - 1
        it.regions.must(A, "DescribeBackup", BackupArn=last["BackupArn"])
        assert not it.last_backups(B)
        assert not it.at[A].quorate("backups", "verify", patience_s=100).code
        assert it.restored(A, "kept", "--backup", LAST) == {"old", "secret"}
        assert it.restored_from_stretch_store("later") == {"old", "secret", "new"}
        it.regions.must(
            A, "RestoreTableFromBackup", TargetTableName=TABLE, BackupArn=last["BackupArn"]
        )
        it.regions.wait(lambda: it.regions.why_not_alone(TABLE, A), "not-restored")
        assert it.names(A, TABLE) == {"old", "secret"}


def test_what_is_kept_outlasts_a_master_key_but_not_the_recovery_period():
    with scene() as it:
        it.lose_strong_table(knows_row=True)
        it.delete(A, B)
        for each in (it.at[A], it.stretch):
            each.rotate_master_key()
            for _ in range(20):
                it.regions.run(5.0)
                each.destroy_what_can_go()
                if len(each.key_file) == 1:
                    break
            assert len(each.key_file) == 1, str(each.quorate("encryption"))
        it.restart_admins()
        assert it.restored(A, "kept", "--backup", LAST) == {"old", "secret"}
        assert it.restored_from_stretch_store("newest") == {"old", "secret", "new"}
        with mutated(((times, "MS_PER_DAY", 1),)):
            it.restart_admins()
        assert not [key for key in it.keys("stretch/") if "/tables/" in key or "/archives/" in key]
        assert not it.regions.stretch.view.rows(ArchiveRow)


@pytest.mark.parametrize("knows_recovery", [False, True])
def test_a_region_that_has_gone_back_keeps_the_window_that_its_catalog_has_lost(knows_recovery):
    with scene(nodes={B: 3}) as it:
        it.regions.make_strong(TABLE, A)
        if not knows_recovery:
            it.at[B].switch_a_node_off()
        it.switch_recovery(B, is_on=True)
        strong_s = it.write(B, "strong")
        if knows_recovery:
            it.at[B].switch_a_node_off()
        it.regions.make_regional(TABLE, B)
        it.write(B, "new")
        # The items have outlived the row in A, so a last backup there would only be an old one.
        assert not it.last_backups(A)
        it.at[B].recover()
        assert "restore it first" in it.at[B].plan_text
        source = {"SourceTableName": TABLE, "RestoreDateTime": strong_s}
        it.regions.must(B, "RestoreTableToPointInTime", TargetTableName="before", **source)
        it.regions.wait(lambda: it.regions.why_not_alone("before", B), "not-restored")
        assert it.names(B, "before") == {"old", "secret", "strong"}
        it.delete(B)
        it.restart_admins()
        assert it.restored(B, "kept", "--backup", LAST) == {"old", "secret", "strong", "new"}


@pytest.mark.parametrize("is_deleted", [False, True])
def test_an_erasure_holds_for_what_is_kept(is_deleted):
    with scene() as it:
        if not is_deleted:
            it.stretch.switch_a_node_off()
            it.regions.make_strong(TABLE, A, C)
            it.write(A, "new")
            assert it.erase(A, "secret").shown["erasures"][0]["deleted"] == 1
            it.stretch.recover()
        else:
            it.lose_strong_table()
        it.delete(A, B)
        if is_deleted:
            result = it.erase(A, "secret")
            assert not result.code, str(result)
        it.restart_admins()
        (erasure,) = it.at[A].quorate("erase", TABLE, "--report").shown["erasures"]
        holders = [(each["kind"], each["name"]) for each in erasure["holders"]]
        assert any(kind == "archive" and name.startswith("stretch/") for kind, name in holders)
        assert any(kind == "backup" and name.startswith(LAST) for kind, name in holders)
        # A backup that is made after the erasure keeps only copies without its items.
        kept = [key for key in it.keys(f"{A}/") if "/tables/" in key]
        assert {"/copy-" in key for key in kept} == {not is_deleted}
        assert it.restored(A, "kept", "--backup", LAST) == {"old"}
        assert it.restored_from_stretch_store("newest") == {"old", "new"}


def test_a_damaged_window_holds_the_deletion_up_until_recovery_is_switched_off():
    with scene() as it:
        it.lose_strong_table()
        admin = it.regions.clusters[A].admins[0]
        bases = [key for key in it.keys("/bases/") if key.startswith(A)]
        it.regions.in_admin(admin, it.store.delete(bases[:1]))
        it.regions.call(A, "DeleteTable", TableName=TABLE)
        it.restart_admins()
        assert it.regions.describe(TABLE, A)["TableStatus"] == "DELETING"
        assert "--accept-loss" in str(it.at[A].quorate("jobs"))
        assert set(bases[1:]) <= set(it.keys("/bases/"))
        it.switch_recovery(A, is_on=False)
        it.regions.until(lambda: not it.regions.describe(TABLE, A))
        it.restart_admins()
        assert not it.regions.clusters[A].view.rows(BackupRow)
        assert not set(bases) & set(it.keys("/bases/"))
