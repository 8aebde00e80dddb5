"""A strong table's backup keeps the moment of its call when its copy begins again."""

import pytest

from tests.simulation.archives.store import SimStore
from tests.simulation.clusters.clients import item_of, key_of
from tests.simulation.clusters.walks import TABLE
from tests.simulation.scenes.strong_tables.test_lost_regions import with_item
from tests.simulation.strong.installation import A, B, three_regions


@pytest.mark.parametrize("has_recovery", [False, True])
def test_a_backup_lacks_the_writes_before_the_copy_of_the_next_leader(has_recovery):
    with three_regions() as regions:
        store = regions.world.archive_store = SimStore(regions.world)
        with_item(regions)
        store.holds_copies = True
        if has_recovery:
            recovery = {"PointInTimeRecoverySpecification": {"PointInTimeRecoveryEnabled": True}}
            regions.must(B, "UpdateContinuousBackups", TableName=TABLE, **recovery)
            regions.run(5.0)
        regions.must(A, "PutItem", TableName=TABLE, Item=item_of("b", 1))
        backup = regions.must(B, "CreateBackup", TableName=TABLE, BackupName="one")["BackupDetails"]
        regions.must(A, "PutItem", TableName=TABLE, Item=item_of("a", 2))
        regions.must(B, "DeleteItem", TableName=TABLE, Key=key_of("b"))
        regions.must(B, "PutItem", TableName=TABLE, Item=item_of("c", 2))
        for node in regions.stretch.nodes:
            node.end(machine=False)
            node.restart()
        store.holds_copies = False

        arn = backup["BackupArn"]
        regions.until(lambda: "AVAILABLE" in str(regions.call(B, "DescribeBackup", BackupArn=arn)))
        assert store.has_copy_begun_again()
        regions.must(B, "RestoreTableFromBackup", TargetTableName="copy", BackupArn=arn)
        regions.until(lambda: regions.describe("copy", B)["TableStatus"] == "ACTIVE")
        items = regions.must(B, "Scan", TableName="copy", ConsistentRead=True)["Items"]
        assert sorted(items, key=lambda item: item["pk"]["S"]) == [item_of("a", 1), item_of("b", 1)]
