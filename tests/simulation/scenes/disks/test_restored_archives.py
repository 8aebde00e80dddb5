"""All disks are put back under the same identity, while the backup store keeps the lost history's archive."""

from collections.abc import Iterator
from pathlib import Path
from unittest import mock

import pytest

from admin.control.splits.split_jobs import leave_split
from runtime.objects.store import StoreUnavailable
from storagenode.workers.archive.archiver import _Archive
from tests.simulation.archives.store import SimStore
from tests.simulation.clusters.cluster import Cluster, Site
from tests.simulation.clusters.copies import call, contents, create, images_of, put
from tests.simulation.clusters.processes import REGION
from tests.simulation.clusters.workload import stage
from tests.simulation.parts import finish
from tests.simulation.scenes.disks.test_restored_clusters import Scene

TABLE = "songs"


def restored(cluster: Cluster, arn: str, **members: object) -> dict[str, int]:
    call(cluster, "RestoreTableFromBackup", BackupArn=arn, TargetTableName="of-backup", **members)
    return contents(cluster, "of-backup")


class ArchivedScene(Scene):
    """The table has one partition and recovery on. `images` are copies of the disks with its first items."""

    def begin(self, directory: Path) -> None:
        self.directory = directory
        create(self.cluster, TABLE, Tags=[{"Key": "quorate:partitions", "Value": "1"}])
        recovery = {"PointInTimeRecoverySpecification": {"PointInTimeRecoveryEnabled": True}}
        call(self.cluster, "UpdateContinuousBackups", TableName=TABLE, **recovery)
        self.wait(2.0)
        self.first = self.write("first", 6)
        self.wait(2.0)
        self.images = images_of(self.cluster)

    def write(self, prefix: str, count: int) -> dict[str, int]:
        items = {f"{prefix}{number}": number for number in range(count)}
        put(self.cluster, TABLE, **items)
        return items

    def split(self) -> None:
        admin = self.cluster.admins[0]
        catalog = admin.product.catalog
        table_id = catalog.view.tables[TABLE].table_id
        (partition,) = catalog.view.partitions(table_id)
        assert finish(admin, leave_split(catalog, partition, 0, reason="test"), 10.0)
        self.wait(5.0)
        assert len(catalog.view.partitions(table_id)) == 2

    def restart_nodes(self) -> None:
        for node in self.nodes:
            node.end(machine=False)
            node.restart()

    def store_away(self):
        return mock.patch.object(SimStore, "_delay_s", side_effect=StoreUnavailable("no route"))

    def back_up(self) -> str:
        made = call(self.cluster, "CreateBackup", TableName=TABLE, BackupName="backup")
        self.wait(2.0)
        return made["BackupDetails"]["BackupArn"]

    def restored_elsewhere(self, arn: str) -> dict[str, int]:
        """Restore a backup in another region, since this cluster's catalog has lost it."""
        site = Site("eu-north-1", "other.", {}, 1, 1)
        other = Cluster(self.world, self.directory, site, self.cluster.network)
        return restored(other, arn, SSESpecificationOverride={"Enabled": False})

    def check_present(self, items: dict[str, int]) -> None:
        assert contents(self.cluster, TABLE) == items
        assert restored(self.cluster, self.back_up()) == items
        latest = {"TargetTableName": "latest", "UseLatestRestorableTime": True}
        call(self.cluster, "RestoreTableToPointInTime", SourceTableName=TABLE, **latest)
        assert contents(self.cluster, "latest") == items

    def gaps(self) -> int:
        return self.world.stats["log: the archive has a gap"]


@pytest.fixture
def scene() -> Iterator[ArchivedScene]:
    with stage(0) as (world, directory, error_log):
        world.archive_store = SimStore(world)
        scene = ArchivedScene(
            Cluster(world, directory, Site(REGION, "", {}, 3, 2)), error_log.found
        )
        scene.begin(directory)
        yield scene
        assert not error_log.found


@pytest.mark.parametrize("count", [0, 5])
def test_each_backup_has_one_history(scene, count):
    lost = scene.write("lost", 3)
    arn = scene.back_up()
    scene.put_back(scene.images)
    new = scene.write("new", count)
    scene.wait(15.0)
    scene.check_present(scene.first | new)
    assert scene.gaps() == 1
    assert scene.restored_elsewhere(arn) == scene.first | lost


@pytest.mark.parametrize("count", [2, 3, 5])
def test_a_feed_that_grows_while_the_store_is_away_is_not_joined_to_the_lost_one(scene, count):
    lost = scene.write("lost", 3)
    arn = scene.back_up()
    with scene.store_away():
        scene.put_back(scene.images)
        new = scene.write("new", count)
        scene.restart_nodes()
    scene.wait(15.0)
    scene.check_present(scene.first | new)
    assert scene.gaps() == 1
    assert scene.restored_elsewhere(arn) == scene.first | lost


@pytest.mark.parametrize("splits_again", [False, True])
def test_the_archive_goes_on_after_a_split_was_lost(scene, splits_again):
    scene.split()
    arn = scene.back_up()
    with scene.store_away():
        scene.put_back(scene.images)
        new = scene.write("new", 5)
        scene.wait(15.0)
        if splits_again:
            scene.split()
    scene.wait(5.0)
    scene.check_present(scene.first | new)
    assert scene.gaps() == 1
    assert scene.restored_elsewhere(arn) == scene.first


def test_a_split_and_a_segment_that_the_last_leader_has_not_recorded_leave_no_gap(scene):
    def segments():
        return sum("/changes/" in key for key in scene.world.archive_store.content)

    scene.split()
    before, new = segments(), scene.write("new", 1)
    assert scene.world.run(scene.world.now + 5.0, lambda: segments() > before)
    real = _Archive._matches_feed
    with mock.patch.object(_Archive, "_matches_feed", autospec=True, side_effect=real) as compared:
        scene.restart_nodes()
        scene.wait(15.0)
    assert compared.called
    scene.check_present(scene.first | new)
    assert scene.gaps() == 0
