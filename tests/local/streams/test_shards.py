"""Shard ids have their time and ascend, which consumers count on."""

from unittest import mock

import pytest

from catalog.rows import setting_key
from cli.copying.following.lineage import Lineage
from cli.copying.following.stream import listed
from router.streams.stream_access import shards_of
from storagenode.replicas.replica import Replica
from tests.local.database import HERE, STREAM, THERE, Refused, on_loop
from tests.local.streams.table import HOUR_S, keys_in, streamed_table
from tests.support.waiting import until


def time_ms(shard_id):
    return int(shard_id.split("-")[1])


class FlinkJob:
    """Reads from LATEST by the rules of `SplitTracker` in Apache Flink's connector for DynamoDB streams.

    It walks up from each open shard that it does not know. The first shard whose id is older than the job is read
    from its end, and the younger ones whole. A checkpoint has the job's time and sequence numbers, not iterators.
    """

    def __init__(self, table):
        self.keys = []
        self._table, self._began_ms = table, table.database.now() * 1000
        self._starts, self._iterators, self._finished = {}, {}, set()

    def restore_checkpoint(self):
        self._iterators.clear()

    async def catch_up(self):
        shards = await self._table.shards()
        for name, shard in shards.items():
            is_wanted = "EndingSequenceNumber" not in shard["SequenceNumberRange"]
            while is_wanted and name in shards and name not in self._starts:
                is_wanted = time_ms(name) >= self._began_ms
                self._starts[name] = {"kind": "TRIM_HORIZON" if is_wanted else "LATEST"}
                name = shards[name].get("ParentShardId")
        for name in sorted(self._starts.keys() - self._finished):
            assert shards[name].get("ParentShardId") not in self._starts.keys() - self._finished
            await self._read(name)

    async def _read(self, name):
        iterator = self._iterators.get(name) or await self._table.iterator(
            name, **self._starts[name]
        )
        records, self._iterators[name] = await self._table.read(iterator)
        self.keys += keys_in(records)
        if records:
            number = records[-1]["dynamodb"]["SequenceNumber"]
            self._starts[name] = {"kind": "AFTER_SEQUENCE_NUMBER", "SequenceNumber": number}
        if self._iterators[name] is None:
            self._finished.add(name)


@pytest.mark.parametrize(
    ("change", "is_restored"), [("split", False), ("split", True), ("roll_over", True)]
)
@on_loop
async def test_flink_gets_every_later_record_once(change, is_restored):
    async with streamed_table() as table:
        await table.put(5)
        job = FlinkJob(table)
        await job.catch_up()
        later = await table.put(30)
        await job.catch_up()
        for _ in range(2):
            await getattr(table, change)()
            later += await table.put(135)
        if is_restored:
            job.restore_checkpoint()
        await job.catch_up()
        assert sorted(job.keys) == later


@on_loop
async def test_all_new_shards_come_after_the_last_known_one():
    async with streamed_table(2) as table:
        for number in range(100):  # one partition is far ahead of the other
            await table.database.put("0", n={"N": str(number)})
        for change in (table.roll_over, table.split, table.roll_over):
            await table.put(20)
            known, before_ms = await table.shards(), int(table.database.now() * 1000)
            await change()
            new = await table.shards(after=max(known))
            assert len(new) >= 2
            assert list(await table.shards()) == [*known, *new]
            for name, shard in new.items():
                assert shard["ParentShardId"] in known
                assert before_ms <= time_ms(name) <= table.database.now() * 1000
                assert len(name) <= 65


@on_loop
async def test_the_last_page_of_a_closed_shard_has_an_iterator_only_if_it_is_full():
    async with streamed_table() as table:
        await table.put(3)
        await table.roll_over()
        parent, _ = await table.shards()
        start, call = await table.iterator(parent, "TRIM_HORIZON"), table.database.call
        assert "NextShardIterator" not in await call("GetRecords", ShardIterator=start, Limit=4)
        full = await call("GetRecords", ShardIterator=start, Limit=3)
        assert len(full["Records"]) == 3
        assert await call("GetRecords", ShardIterator=full["NextShardIterator"]) == {"Records": []}


@on_loop
async def test_ids_depend_neither_on_the_parent_being_kept_nor_on_a_current_catalog_copy():
    async with streamed_table() as table:
        await table.put(1)
        await table.roll_over()
        parent, child = await table.shards()
        await table.database.advance(25 * HOUR_S)
        assert table.database.router(HERE).catalog.view.apply(setting_key("timed_shard_ids"), None)
        shards = await table.shards()
        assert {name: each["ParentShardId"] for name, each in shards.items()} == {child: parent}
        with pytest.raises(Refused, match="Shard does not exist"):
            await table.iterator(child.replace("-0", "-1", 1), "LATEST")


@pytest.mark.parametrize("split", ["split", "split_without_filler"])
@on_loop
async def test_a_copy_follows_the_split_of_a_partition_that_was_quiet_for_days(split):
    """Without a filler, the new shard names a parent that is long gone, and has no old changes."""
    async with streamed_table() as table:
        now = table.database.now

        async def listing():
            return [listed(each, now()) for each in (await table.shards()).values()]

        await table.put(1)
        await table.roll_over()
        await table.database.advance(25 * HOUR_S)
        lineage = Lineage({}, replay_from=now())
        lineage.add(await listing(), created_at=0)
        await table.database.advance(25 * HOUR_S)
        lineage.reach(*lineage.readable(), read_at := now() - 1)
        await getattr(table, split)()
        assert not lineage.missing_parents(await listing())
        lineage.add(await listing(), created_at=0)
        assert lineage.current_at() == read_at
        if split == "split":
            lineage.finish(*lineage.readable())
        assert len(lineage.readable()) == 2


@on_loop
async def test_splits_without_a_write_between_give_each_shard_a_closed_parent():
    async with streamed_table() as table:
        await table.put(40)
        await table.roll_over()
        first, root = await table.shards()
        iterator = await table.iterator(root, "LATEST")
        for _ in range(3):
            await table.split()
        assert await table.read(iterator) == ([], None)
        shards = await table.shards(after=first)
        ranges = {name: each["SequenceNumberRange"] for name, each in shards.items()}
        closed = [name for name in shards if "EndingSequenceNumber" in ranges[name]]
        parents = [each["ParentShardId"] for name, each in shards.items() if name != root]
        assert (len(closed), sorted(parents)) == (7, sorted(2 * closed))
        last = ranges[root]["EndingSequenceNumber"]
        iterator = await table.iterator(root, "AFTER_SEQUENCE_NUMBER", SequenceNumber=last)
        assert await table.read(iterator) == ([], None)
        beyond = str(int(last) + 10**10)
        with pytest.raises(Refused, match="Invalid SequenceNumber"):
            await table.iterator(root, "AT_SEQUENCE_NUMBER", SequenceNumber=beyond)


@on_loop
async def test_a_stream_lists_no_shard_until_it_has_begun_in_all_partitions():
    configure, held = Replica.configure_rules, []

    def hold_the_first(*arguments):
        if held and held[0][0] is not arguments[0]:
            configure(*arguments)
        else:
            held.append(arguments)

    async with streamed_table(2) as table:
        database = table.database
        await table.disable()
        with mock.patch.object(Replica, "configure_rules", hold_the_first):
            made = await database.on_table("UpdateTable", **STREAM)
            table.arn = made["TableDescription"]["LatestStreamArn"]
            services = database.router(HERE).services
            assert await services.catalog.wait_for(lambda view: len(view.streams) == 2, 60)
            (row,) = (it for it in services.catalog.view.streams.values() if it.label in table.arn)
            await until(lambda: shards_of(row, services, services.now() + 10))
            assert await table.shards() == {}
        configure(*held[-1])
        assert await services.catalog.wait_for(lambda view: not view.jobs, 60)
        assert len(await table.shards()) == 2


@on_loop
async def test_a_time_is_found_behind_a_page_of_writes_that_changed_nothing():
    """The feed of a global table has such writes, and its stream does not show them."""
    async with streamed_table(1, f"--regions={HERE},{THERE}") as table:
        await table.database.replicate()
        for _ in range(8):
            await table.database.put("99", v={"S": "x" * 300_000})
        await table.put(1)
        await table.database.advance(60)
        since = table.database.now() - 30
        later = await table.put(1)
        [shard] = await table.shards()
        records, _ = await table.read(await table.iterator(shard, "AT_TIMESTAMP", Timestamp=since))
        assert keys_in(records) == later
