"""A region's event source mapping after the stretch cluster was lost, and restored from its backup."""

from dataclasses import replace

from datamodel.catalog.triggers.rows import Code, FunctionRow, MappingRow, MappingSettings
from runtime.cluster.catalog import insert
from runtime.objects.memory import MemoryStore
from tests.simulation.operator.strong.clusters import Operated
from tests.simulation.operator.strong.play import PATCHES
from tests.simulation.patching import mutated
from tests.simulation.scenes.strong_tables.test_streams import Scene
from tests.simulation.strong.installation import A, three_regions
from tests.simulation.triggers.scenes import OPTIONS, STREAM, TABLE, Target


def test_a_mapping_gets_the_writes_after_a_restore_of_the_stretch_cluster():
    with mutated(PATCHES), three_regions() as regions:
        regions.world.archive_store = MemoryStore()
        regions.world.after_turn = lambda _: None  # its checks assume that no disk is lost for good
        stretch, home = Operated(regions, regions.stretch, "stretch"), regions.clusters[A]
        admin, target = home.admins[0], Target()
        regions.world.http_servers["target", 80] = target
        admin.options = replace(admin.options, triggers=OPTIONS)
        scene = Scene(regions)
        regions.make_strong(TABLE, A)
        scene.await_status(A, scene.switch(A, STREAM), "ENABLED")
        table = home.view.tables[TABLE]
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
        scene.at_admin(home, lambda catalog: catalog.write([insert(function), insert(mapping)]))
        regions.run(3.0)
        scene.write(A)
        scene.write(A)
        regions.until(lambda: set(scene.written) <= set(target.taken))
        regions.run(3.0)

        assert not stretch.quorate("backup", "one", patience_s=100).code
        stretch.lose_all_disks()
        result = stretch.quorate("restore", "one", patience_s=100)
        assert not result.code, result
        for cluster in regions.clusters.values():
            for process in (*cluster.routers, *cluster.admins):
                process.end(machine=False)
                process.restart()
        # The restored table records a region's stream only once that region's admin has asked for it again.
        regions.until(
            lambda: [r.status for r in regions.stretch.view.streams.values()] == ["ENABLED"]
        )
        # Its partitions use the numbers of the lost ones, so the stored positions lie ahead of these writes.
        later = scene.write(A)
        regions.until(lambda: set(later) <= set(target.taken))
