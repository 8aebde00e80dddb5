"""Streams of a strong table while regions are cut off, partitions split and the table is converted."""

from dataclasses import replace
from itertools import count

from admin.control.splits.split_jobs import leave_split
from admin.triggers.context import all_triggers
from catalog.tables.table_descriptions import TableDescription
from catalog.triggers.rows import Code, FunctionRow, MappingRow, MappingSettings
from runtime.cluster.catalog import insert
from tests.simulation.patching import mutated
from tests.simulation.strong.faults import Staleness
from tests.simulation.strong.installation import A, B, C, three_regions
from tests.simulation.triggers.scenes import KEYS, OPTIONS, STREAM, TABLE, Target


class Scene:
    """One table in three regions. Every write sets an item to a number that no earlier write has used."""

    def __init__(self, regions, **members):
        self.regions, self.written, self._numbers = regions, [], count(1)
        regions.create(
            A,
            {
                "TableName": TABLE,
                "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
                "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
                "BillingMode": "PAY_PER_REQUEST",
                **members,
            },
        )

    def write(self, region, keys=KEYS):
        changes = [(key, next(self._numbers)) for key in keys]
        for key, number in changes:
            item = {"pk": {"S": key}, "n": {"N": str(number)}}
            self.regions.must(region, "PutItem", TableName=TABLE, Item=item)
        self.written += changes
        return changes

    def switch(self, region, stream):
        answer = self.regions.must(
            region, "UpdateTable", TableName=TABLE, StreamSpecification=stream
        )
        return answer["TableDescription"]["LatestStreamArn"]

    def await_status(self, region, arn, status):
        rows = self.regions.clusters[region].routers[0].product.catalog.view.streams
        self.regions.until(
            lambda: any(arn.endswith(r.label) and r.status == status for r in rows.values())
        )

    def iterators(self, region, arn):
        """Return an iterator for the beginning of each shard, parents before their children."""
        shards = self.regions.must(region, "DescribeStream", StreamArn=arn)["StreamDescription"][
            "Shards"
        ]
        start = {"StreamArn": arn, "ShardIteratorType": "TRIM_HORIZON"}
        return [
            self.regions.must(region, "GetShardIterator", **start, ShardId=each["ShardId"])[
                "ShardIterator"
            ]
            for each in shards
        ]

    def read(self, region, iterators):
        changes = []
        for first in iterators:
            iterator = first
            while iterator:
                page = self.regions.must(region, "GetRecords", ShardIterator=iterator)
                images = [each["dynamodb"]["NewImage"] for each in page["Records"]]
                changes += [(each["pk"]["S"], int(each["n"]["N"])) for each in images]
                iterator = images and page.get("NextShardIterator")
        return changes

    def at_admin(self, cluster, step):
        admin = next(each for each in cluster.admins if each.product.lease.is_held)
        return self.regions.in_admin(admin, step(admin.product.catalog))

    def split(self):
        stretch = self.regions.stretch
        row = stretch.view.partitions(stretch.view.tables[TABLE].table_id).rows[0]
        child = self.at_admin(stretch, lambda catalog: leave_split(catalog, row, 0, reason="test"))
        self.regions.until(lambda: stretch.view.group(child) and not stretch.view.jobs)


def by_item(changes):
    return {key: [number for each, number in changes if each == key] for key in KEYS}


def test_streams_keep_their_bounds_through_a_split_and_a_cut():
    with three_regions() as regions:
        scene = Scene(regions)
        regions.make_strong(TABLE, A)
        scene.write(B, "ab")
        of_a = scene.switch(A, STREAM)
        scene.await_status(A, of_a, "ENABLED")
        only_a = scene.write(B)

        # A region that is cut off before its admin has done anything cannot promise that writes are recorded.
        (admin,) = regions.clusters[C].admins
        admin.end(machine=False)
        of_c = scene.switch(C, STREAM)
        regions.network.cut_off(C)
        admin.restart()
        regions.until(lambda: admin.is_running and admin.product.lease.is_held)
        only_a += scene.write(B, "cd")
        regions.run(2.0)
        assert [row.status for row in regions.clusters[C].view.streams.values()] == ["ENABLING"]
        regions.network.mend()
        scene.await_status(C, of_c, "ENABLED")

        both = scene.write(A)
        scene.split()
        both += scene.write(C)
        scene.switch(A, {"StreamEnabled": False})
        scene.await_status(A, of_a, "DISABLED")
        only_c = scene.write(A)
        assert by_item(scene.read(A, scene.iterators(A, of_a))) == by_item(only_a + both)

        # It still reads the records that its own replicas have.
        iterators = scene.iterators(C, of_c)
        regions.run(1.0)
        regions.network.cut_off(C)
        assert by_item(scene.read(C, iterators)) == by_item(both + only_c)
        regions.network.mend()

        # When no region has a stream, nothing is recorded.
        scene.switch(C, {"StreamEnabled": False})
        scene.await_status(C, of_c, "DISABLED")
        regions.wait(regions.stretch.difference, "not-whole")
        table_id = regions.stretch.view.tables[TABLE].table_id
        replicas = [r for r in regions.stretch.nodes[0].replicas.values() if r.table_id == table_id]
        positions = [each.flushed_feed_position for each in replicas]
        scene.write(A)
        regions.run(1.0)
        assert len(positions) == 2
        assert [each.flushed_feed_position for each in replicas] == positions


def test_a_deleted_replicas_stream_has_what_a_router_acknowledges_before_it_hears_of_that():
    with three_regions() as regions:
        staleness = Staleness(regions.world)
        with mutated(list(staleness.patches())):
            scene, leaving = Scene(regions), regions.clusters[B]
            regions.make_strong(TABLE, A)
            arn = scene.switch(B, STREAM)
            scene.await_status(B, arn, "ENABLED")
            scene.write(B, "a")
            regions.run(2.0)

            (admin,) = regions.clusters[A].admins
            admin.end(machine=False)  # the conversion waits for it
            staleness.hold(leaving.routers[0], 60.0)
            regions.make_regional(TABLE, A, wait=False)
            regions.until(lambda: TABLE not in leaving.view.tables)
            regions.run(5.0)
            scene.write(B, "b")

            staleness.hold(leaving.routers[0], 0.0)
            admin.restart()
            scene.await_status(B, arn, "DISABLED")
            assert sorted(scene.read(B, scene.iterators(B, arn))) == scene.written


def test_a_mapping_gets_every_write_in_order_through_both_conversions_and_crashes():
    with three_regions() as regions:
        converting = regions.clusters[A]
        admin, target = converting.admins[0], Target()
        regions.world.http_servers["target", 80] = target
        admin.options = replace(admin.options, triggers=OPTIONS)
        scene = Scene(regions, StreamSpecification=STREAM)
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

        def crash():
            admin.end(machine=False)
            regions.world.after(3.0, admin.restart)

        def crash_at_the_commit_point(before, after):
            """Writes then reach the stretch cluster before the region's admin can do more for its stream."""
            if before is not None and before.is_loading and not after.is_loading:
                regions.world.after(0.0, crash)

        regions.stretch.admins[0].product.catalog.watch(TableDescription, crash_at_the_commit_point)

        def write_until(is_done):
            for turn in count(1):
                assert turn < 500
                scene.write(A, KEYS[turn % len(KEYS)])
                regions.run(0.1)
                if turn == 8:
                    crash()
                if turn % 5 == 0 and is_done():
                    return

        regions.make_strong(TABLE, A, wait=False)
        write_until(lambda: not regions.why_not_strong(TABLE))
        scene.write(B)
        scene.split()
        scene.write(C)
        regions.make_regional(TABLE, A, wait=False)
        write_until(lambda: not regions.why_not_regional(TABLE, A))
        scene.write(A)

        regions.until(lambda: set(scene.written) <= set(target.taken))
        # After a crash changes are repeated, but none comes for the first time after a later one.
        taken = list(dict.fromkeys(target.taken))
        assert by_item(taken) == by_item(scene.written)
        assert [row.conversions for row in all_triggers(converting.view)] == [2]
