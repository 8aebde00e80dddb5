"""A node confirms a rewrite after an erasure only when its logs and its engine have durably lost the items."""

import asyncio
from contextlib import asynccontextmanager
from types import SimpleNamespace

from storagenode.workers.erasures.purges import Purges
from tests.support.repairing import in_virtual_time
from tests.support.waiting import until

TABLE_ID = 300


class SharedLog:
    """A group that has applied ten entries. Each checkpoint lets it drop five."""

    group_id, index, dropped = 1, 10, 0

    def __init__(self):
        self.raft = SimpleNamespace(drop_slack=lambda: self.dropped)


class Disk:
    """Stands in for a node and its engine, and notes the steps of its purges."""

    def __init__(self):
        self.steps, self.log, self.is_deleting = [], SharedLog(), False
        self.during_purge = lambda: None
        self.groups, self.replicas = SimpleNamespace(shared={1: self.log}, logs={}), {}
        self.spare_ranges = SimpleNamespace(overlaps=lambda *_: False)
        self.purges = Purges(self, self, self.checkpoint, self.renew_logs)

    def is_being_deleted(self, *_):
        return self.is_deleting

    def approximate_size_bytes(self, *_):
        return 0

    async def checkpoint(self):
        self.log.dropped += 5

    async def renew_logs(self):
        self.steps.append(("logs without entries up to", self.log.dropped))

    async def purge(self, start, end, *, keys=False):
        self.steps.append("values and keys" if keys else "values")
        self.during_purge()

    def make_durable(self):
        self.steps.append("durable")

    async def confirm(self, token):
        await until(lambda: not self.purges.why_unfinished(TABLE_ID, token))


@asynccontextmanager
async def running():
    disk = Disk()
    task = asyncio.create_task(disk.purges.run())
    try:
        yield disk
    finally:
        task.cancel()


@in_virtual_time
async def test_the_logs_and_the_engine_are_rewritten_and_synced_before_the_confirmation():
    async with running() as disk:
        await disk.confirm(b"first")
        logs, *purges, last = disk.steps
        assert (logs, last) == (("logs without entries up to", 10), "durable")
        assert set(purges) == {"values and keys"}


@in_virtual_time
async def test_a_rewrite_that_has_begun_does_not_serve_a_later_request():
    async with running() as disk:
        disk.during_purge = lambda: disk.purges.why_unfinished(TABLE_ID, b"second")
        disk.purges.why_unfinished(TABLE_ID, b"first")
        await until(lambda: disk.steps)
        await disk.confirm(b"second")
        assert disk.steps.count("durable") == 2


def test_no_rewrite_begins_while_a_former_replica_still_has_the_items():
    disk = Disk()
    disk.is_deleting = True
    assert disk.purges.why_unfinished(TABLE_ID, b"first") == "is deleting a former replica"
