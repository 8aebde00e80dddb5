"""When the leader of an index's partition lets a batch wait (`storagenode.replicas.batch_pacing`)."""

import math
from collections.abc import Iterator
from unittest import mock

import pytest

from storagenode.feed import change_cache
from storagenode.replicas import batch_pacing
from storagenode.replicas.batch_pacing import PROMPT_S, BatchPacing
from storagenode.replicas.leading import index_debt
from storagenode.workers.global_indexes.feeder import ADVANCE_S
from tests.conformance.tables import create_request
from tests.simulation.clusters.copies import call, contents, put
from tests.simulation.clusters.world import Process
from tests.simulation.patching import nothing
from tests.simulation.scenes.calm import calm_cluster
from tests.simulation.scenes.indexes.test_index_progress import INDEX

PUTS = 30
PAUSE_S = 0.08
"""Much longer than a simulated entry takes, so that it is plain who has waited."""


class Indexed:
    """A table of one partition with an index of one partition."""

    def __init__(self, world, cluster) -> None:
        self.world, self.cluster = world, cluster
        self._puts = 0
        world.run(1.0)
        members = create_request("songs", "S", GlobalSecondaryIndexes=[INDEX])
        call(cluster, "CreateTable", **members)
        contents(cluster, "songs")
        self.put(1)
        self.pause(3.0)

    def pause(self, seconds: float) -> None:
        self.world.run(self.world.now + seconds)

    def put(self, count: int) -> None:
        """Put new items, each as soon as the one before is answered."""
        for _ in range(count):
            self._puts += 1
            put(self.cluster, "songs", **{f"k{self._puts}": 1})

    def leader(self):
        """The node that leads the index's partition, and its replica."""
        (found,) = (
            (node, replica)
            for node in self.cluster.nodes
            for replica in node.replicas.values()
            if replica.status.is_leading and replica.sources
        )
        return found

    @property
    def lag(self) -> int:
        return self._puts - self.leader()[1].item_count

    def entries_for(self, puts: int) -> int:
        """The log entries that the index takes for so many puts. It must have them all two pauses later."""
        before = self.leader()[1].applied_index
        self.put(puts)
        self.pause(2.5 * PAUSE_S)
        assert not self.lag
        return self.leader()[1].applied_index - before

    def scan_s(self) -> float:
        """How long a Scan of the index takes; infinite if it gives up waiting, and misses a put."""
        began = self.world.now
        page = call(self.cluster, "Scan", TableName="songs", IndexName="all", Select="COUNT")
        return self.world.now - began if page["Count"] == self._puts else math.inf


@pytest.fixture(scope="module")
def shared(tmp_path_factory) -> Iterator[Indexed]:
    with (
        mock.patch.object(batch_pacing, "PAUSE_S", PAUSE_S),
        # Otherwise one sync in a hundred takes longer than a pause.
        mock.patch.object(Process, "disk_delay", return_value=0.002),
        calm_cluster(tmp_path_factory.mktemp("pacing"), 0.0001) as (world, cluster),
    ):
        yield Indexed(world, cluster)


@pytest.fixture
def table(shared: Indexed) -> Indexed:
    shared.pause(PROMPT_S + 0.1)
    return shared


def test_steady_writes_share_the_entries_of_their_index(table):
    paced = table.entries_for(PUTS)
    with mock.patch.object(batch_pacing, "SMALL_BYTES", 0):
        assert table.entries_for(PUTS) > 2 * paced


def test_a_write_to_an_idle_table_does_not_wait(table):
    table.put(1)
    table.pause(PAUSE_S / 2)
    assert not table.lag


def test_a_read_of_recent_writes_waits_for_no_pause(table):
    with mock.patch.object(BatchPacing, "hurry", nothing):
        table.put(3)
        assert table.scan_s() > PAUSE_S / 2
    table.pause(3 * PAUSE_S)
    for _ in range(2):
        table.put(3)
        assert table.scan_s() < PAUSE_S / 2


def test_an_answer_that_waits_for_the_index_is_sent_when_that_answers(table):
    with (
        mock.patch.multiple(index_debt, LAG_CHANGES=0, LAG_S=0, POLL_S=PROMPT_S),
        mock.patch.object(batch_pacing, "SMALL_BYTES", 0),
    ):
        began = table.world.now
        table.put(3)
        assert not table.lag
        assert table.world.now - began < PROMPT_S / 2


def test_an_index_that_keeps_up_is_fed_from_memory_which_an_idle_table_gives_back(table):
    with mock.patch.object(change_cache, "read_feed", wraps=change_cache.read_feed) as read_feed:
        began = table.world.now
        while table.world.now < began + 2 * ADVANCE_S:
            table.put(1)
            table.pause(PAUSE_S / 8)
        table.pause(3 * PAUSE_S)
    assert (table.lag, read_feed.call_count) == (0, 0)
    replicas = [each for node in table.cluster.nodes for each in node.replicas.values()]
    assert not any(each.leadership.changes._changes for each in replicas if each.leadership)


def test_a_batch_that_waits_for_a_deposed_leader_reaches_the_next(table):
    table.put(3)
    node, replica = table.leader()
    assert replica.pacing._waiting
    node.post(replica.status.group.transfer_leadership)
    table.pause(1.0)
    assert table.leader()[0] is not node
    assert not table.lag
