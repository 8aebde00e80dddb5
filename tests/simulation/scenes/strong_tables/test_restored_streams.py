"""A region's stream and recovery after the stretch cluster was lost, and restored from its backup."""

from dataclasses import replace

from catalog.backups.rows import ArchiveRow
from catalog.triggers.rows import Code, FunctionRow, MappingRow, MappingSettings
from runtime.cluster.catalog import insert
from runtime.objects.memory import MemoryStore
from tests.simulation.operator.strong.clusters import Operated
from tests.simulation.operator.strong.play import PATCHES
from tests.simulation.patching import mutated
from tests.simulation.scenes.strong_tables.test_quarantine import start, stop
from tests.simulation.scenes.strong_tables.test_streams import Scene
from tests.simulation.strong.installation import A, B, three_regions
from tests.simulation.triggers.scenes import OPTIONS, STREAM, TABLE, Target


def lose_and_restore(regions, stretch):
    stretch.lose_all_disks()
    result = stretch.quorate("restore", "one", patience_s=100)
    assert not result.code, result
    for cluster in regions.clusters.values():
        stop(*cluster.routers, *cluster.admins)
        start(*cluster.routers, *cluster.admins)


def test_a_mapping_gets_the_writes_after_a_restore_of_the_stretch_cluster():
    with mutated(PATCHES), three_regions() as regions:
        regions.world.archive_store = MemoryStore()
        regions.world.after_turn = lambda _: None  # its checks assume that no disk is lost for good
        stretch, converting = Operated(regions, regions.stretch, "stretch"), regions.clusters[A]
        admin, target = converting.admins[0], Target()
        regions.world.http_servers["target", 80] = target
        admin.options = replace(admin.options, triggers=OPTIONS)
        scene = Scene(regions)
        regions.make_strong(TABLE, A)
        scene.await_status(A, scene.switch(A, STREAM), "ENABLED")
        table = converting.view.tables[TABLE]
        mapping = MappingRow(
            id="mapping",
            table_id=table.table_id,
            table_name=TABLE,
            transition="Creating",
            modified_ms=0,
            label=table.stream.label,
            function="f",
            settings=MappingSettings(),
        )
        function = FunctionRow("f", {"Timeout": 1}, Code("", "http://target/"), "1", 0)
        scene.at_admin(
            converting, lambda catalog: catalog.write([insert(function), insert(mapping)])
        )
        regions.run(3.0)
        scene.write(A)
        scene.write(A)
        regions.until(lambda: set(scene.written) <= set(target.taken))
        regions.run(3.0)

        assert not stretch.quorate("backup", "one", patience_s=100).code
        lose_and_restore(regions, stretch)
        # The restored table records a region's stream only once that region's admin has asked for it again.
        stop(admin)
        regions.world.after(8.0, start, admin)
        # Its partitions use the numbers of the lost ones, so the stored positions lie ahead of these writes.
        later = scene.write(B)
        regions.until(lambda: set(later) <= set(target.taken), 30.0)


def test_a_restored_table_is_not_archived_if_no_region_asks_for_that():
    with mutated(PATCHES), three_regions() as regions:
        regions.world.archive_store = MemoryStore()
        regions.world.after_turn = lambda _: None
        stretch, scene = Operated(regions, regions.stretch, "stretch"), Scene(regions)
        regions.make_strong(TABLE, A)

        def switch(*, is_on):
            asked = {"PointInTimeRecoverySpecification": {"PointInTimeRecoveryEnabled": is_on}}
            regions.must(A, "UpdateContinuousBackups", TableName=TABLE, **asked)

        def is_archived():
            return any(row.period_days for row in regions.stretch.view.rows(ArchiveRow).values())

        switch(is_on=True)
        regions.until(is_archived)
        assert not stretch.quorate("backup", "one", patience_s=100).code
        switch(is_on=False)
        lose_and_restore(regions, stretch)
        scene.write(A, "a")
        regions.until(lambda: not is_archived(), 15.0)
