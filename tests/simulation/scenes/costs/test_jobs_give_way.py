"""Each job runs unpaced alone, gives way beside clients, and ends although they never stop."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from unittest import mock

import pytest

from admin.control.backups import loads
from admin.control.moves.replica_jobs import leave_job
from admin.control.placing.lost_disks import LostReplica
from runtime.jobs.scheduler import Scheduler
from runtime.objects.buckets import MemoryBuckets
from storagenode.replicas.job_writes import STEP_ACTIONS, STEP_LOADED_ITEMS, JobWrites
from storagenode.replicas.leading.draft import Draft
from storagenode.replicas.write_turns import LOOK_UP_S, WriteTurns
from storagenode.serving import requests
from storagenode.serving.clients import Clients
from storagenode.snapshots import snapshot_receiving, snapshot_sending
from storagenode.workers.expiry import expirer
from storagenode.workers.global_indexes import backfill
from tests.simulation.archives.store import SimStore
from tests.simulation.patching import mutated, no, nothing, yes
from tests.simulation.scenes.calm import calm_cluster
from tests.simulation.scenes.counters import Counters, addition, place
from tests.simulation.scenes.late_copies.test_late_loads import Loading, item

ITEMS = 600
HISTORY = "quorate-system-history"
QUIET_S = 1.5
"""Longer than a node and its neighbours remember a client."""


class Stage(Loading):
    """The counters for clients, and the table `copy` for jobs, on disks whose syncs take a millisecond.

    Attributes:
        entries: How many items each log entry of a job has changed.
        turns: The schedulers that have granted a turn, once for each.
        replies: The status of each reply to a client.
    """

    def __init__(self, counters: Counters) -> None:
        super().__init__(counters)
        self.entries: list[int] = []
        self.turns: list[Scheduler] = []
        self.replies: list[int] = []
        self.nodes = counters.cluster.nodes
        self.view = counters.router.product.catalog.view
        for node in self.nodes:
            node.disk_delay = lambda: 0.001
        expired = {"ttl": {"N": str(int(self.nodes[0].wall_s()) - 60)}}
        self.records = [{"Item": item(f"{n:04}", "job") | expired} for n in range(ITEMS)]
        self.upload("a", *self.records)

    def rest(self, seconds: float) -> None:
        self.world.run(self.world.now + seconds)

    def let_clients_come(self, *, only_reads: bool = False) -> None:
        def send() -> None:
            router, note = self.counters.router, lambda status, _: self.replies.append(status)
            router.call("GetItem", place("a") | {"ConsistentRead": True}, note)
            if not only_reads:
                router.call("UpdateItem", addition("a"), note)
            self.world.after(0.05, send)

        send()

    @contextmanager
    def watched(self) -> Iterator[None]:
        to_proposal, grant = Draft.to_proposal, Scheduler._grant

        def propose(draft):
            if changed := sum(len(each.mutations) for each in draft.outcomes):
                self.entries.append(changed)
            return to_proposal(draft)

        def granted(scheduler, begin):
            self.turns.append(scheduler)
            grant(scheduler, begin)

        with mutated(((Draft, "to_proposal", propose), (Scheduler, "_grant", granted))):
            yield

    def replicas(self, table: str) -> list:
        table_id = self.view.tables[table].table_id
        return [r for node in self.nodes for r in node.replicas.values() if r.table_id == table_id]

    def count(self, table: str) -> int:
        """Items and index entries, as the table's leaders count them."""
        return sum(each.item_count for each in self.replicas(table) if each.status.is_leading)

    def finish(self, table: str, count: int) -> None:
        self.counters.wait(lambda: table in self.view.tables and self.count(table) == count)
        assert self.are_jobs_done()

    # --- the jobs ---

    def fill(self) -> None:
        self.start_import()
        self.finish("copy", ITEMS)

    def back_up(self) -> None:
        made = self.call("CreateBackup", {"TableName": "copy", "BackupName": "one"})
        self.backup = made["BackupDetails"]["BackupArn"]
        self.counters.wait(lambda: self.view.jobs)
        assert self.are_jobs_done()

    def restore(self) -> None:
        self.call("RestoreTableFromBackup", {"BackupArn": self.backup, "TargetTableName": "again"})
        self.finish("again", ITEMS)

    def bulk_put(self) -> None:
        before = self.count("counters")
        members = {
            "TableName": "counters",
            "InputS3Configuration": {"S3Bucket": "src", "InputFormat": "DYNAMODB_JSON"},
            "OutputS3Configuration": {"S3Bucket": "out", "OutputType": ["ERROR"]},
        }
        self.world.buckets.make("out")
        self.call("StartBulkPutItems", members)
        self.finish("counters", before + ITEMS)

    def backfill(self) -> None:
        index = {
            "IndexName": "by-writer",
            "KeySchema": [{"AttributeName": "by", "KeyType": "HASH"}],
            "Projection": {"ProjectionType": "KEYS_ONLY"},
        }
        members = {
            "TableName": "copy",
            "AttributeDefinitions": [{"AttributeName": "by", "AttributeType": "S"}],
            "GlobalSecondaryIndexUpdates": [{"Create": index}],
        }
        self.call("UpdateTable", members)
        self.finish("copy", 2 * ITEMS)

    def expire(self) -> None:
        rule = {"Enabled": True, "AttributeName": "ttl"}
        self.call("UpdateTimeToLive", {"TableName": "copy", "TimeToLiveSpecification": rule})
        self.finish("copy", 0)

    def delete_table(self) -> None:
        self.call("DeleteTable", {"TableName": "copy"})
        self.counters.wait(lambda: "copy" not in self.view.tables)
        self.counters.wait(lambda: not any(node.product.node.deleting for node in self.nodes))


@pytest.fixture
def stage(tmp_path) -> Iterator[Stage]:
    with calm_cluster(tmp_path, 0.0) as (world, cluster):
        world.archive_store, world.buckets = SimStore(world), MemoryBuckets()
        yield Stage(Counters(world, cluster))


# What comes before each job, and the most items of its entries beside clients. 0: it writes no items.
JOBS: dict[Callable[[Stage], None], tuple[list[Callable[[Stage], None]], int]] = {
    Stage.fill: ([], STEP_LOADED_ITEMS),
    Stage.back_up: ([Stage.fill], 0),
    Stage.restore: ([Stage.fill, Stage.back_up], STEP_LOADED_ITEMS),
    Stage.bulk_put: ([], STEP_ACTIONS + 1),  # a client's write may share the entry
    Stage.backfill: ([Stage.fill], STEP_ACTIONS),
    Stage.expire: ([Stage.fill], STEP_ACTIONS),
    Stage.delete_table: ([Stage.fill], 0),
}


def run(stage: Stage, job: Callable[[Stage], None], *, has_clients: bool) -> None:
    for earlier in JOBS[job][0]:
        earlier(stage)
    if has_clients:
        stage.let_clients_come()
    stage.rest(QUIET_S)
    with stage.watched():
        job(stage)


@pytest.mark.parametrize("job", JOBS, ids=lambda job: job.__name__)
def test_without_clients_a_job_takes_no_turns_and_fills_its_entries(stage, job):
    run(stage, job, has_clients=False)
    assert not stage.turns
    assert not JOBS[job][1] or max(stage.entries) > JOBS[job][1]


@pytest.mark.parametrize("job", JOBS, ids=lambda job: job.__name__)
def test_beside_clients_a_job_takes_short_turns_and_ends(stage, job):
    run(stage, job, has_clients=True)
    assert stage.turns
    assert not JOBS[job][1] or max(stage.entries) <= JOBS[job][1]
    assert set(stage.replies) == {200}


@pytest.mark.parametrize(
    ("job", "planted"),
    [
        (Stage.fill, (Clients, "look_at", nothing)),
        (Stage.bulk_put, (requests, "_is_of_job", no)),
        (Stage.backfill, (backfill, "SHORT_PAGE_ITEMS", backfill.PAGE_ITEMS)),
        (Stage.expire, (JobWrites, "take", lambda _self, _replica, _request, send: send())),
    ],
)
def test_a_job_that_does_not_give_way_is_found(stage, job, planted):
    with mutated((planted,)):
        run(stage, job, has_clients=True)
    assert max(stage.entries) > JOBS[job][1]


def test_the_large_writes_of_an_older_admin_take_turns_and_none_is_repeated(stage, monkeypatch):
    monkeypatch.setattr(loads, "WRITE_ACTIONS_MAX", 200)
    monkeypatch.setattr(loads, "WRITES_AT_ONCE", 2)
    stage.strand(nothing, 0)
    run(stage, Stage.bulk_put, has_clients=True)
    assert max(stage.entries) <= 200 + 1
    assert sum(len(each.actions) for each in stage.passed if each.each) == ITEMS
    assert len(stage.turns) >= ITEMS // 200


@pytest.mark.parametrize(("added", "is_paced"), [(49, True), (50, False)])
def test_expiry_stops_giving_way_when_clients_add_as_much_as_it_deletes(
    stage, monkeypatch, added, is_paced
):
    monkeypatch.setattr(expirer, "DELETES_PER_ROUND_MAX", 50)
    stage.fill()
    stage.let_clients_come()
    rule = {"Enabled": True, "AttributeName": "ttl"}
    stage.call("UpdateTimeToLive", {"TableName": "copy", "TimeToLiveSpecification": rule})
    stage.counters.wait(lambda: stage.count("copy") == ITEMS - 50)
    puts = [{"PutRequest": {"Item": item(f"new{n}", "client")}} for n in range(added)]
    for some in (puts[:25], puts[25:]):
        stage.call("BatchWriteItem", {"RequestItems": {"copy": some}})
    assert stage.count("copy") == ITEMS - 50 + added, "the next round has not begun"
    with stage.watched():
        stage.counters.wait(lambda: stage.count("copy") == ITEMS - 100 + added)
    assert (max(stage.entries) <= STEP_ACTIONS // 2) == is_paced


@pytest.mark.parametrize("is_told", [True, False])
def test_readers_of_one_node_slow_its_neighbours_until_they_leave(stage, is_told):
    def giving_way() -> int:
        return sum(node.product.core.jobs.gives_way for node in stage.nodes)

    stage.rest(QUIET_S)
    assert giving_way() == 0
    with mutated(() if is_told else ((Clients, "note_near", nothing),)):
        for _ in range(40):
            stage.call("GetItem", place("a") | {"ConsistentRead": True})
            stage.rest(0.05)
        assert giving_way() == (3 if is_told else 1)
    stage.rest(QUIET_S)
    assert giving_way() == 0, "nodes do not keep each other slow"


@pytest.mark.parametrize("is_planted", [False, True])
def test_the_history_and_the_catalog_are_no_clients(tmp_path, is_planted):
    with calm_cluster(tmp_path, 0.0) as (world, cluster):
        (router,) = cluster.routers
        router.options = replace(router.options, history_days=15)
        world.buckets = MemoryBuckets()
        stage = Stage(Counters(world, cluster))
        stage.counters.wait(lambda: HISTORY in stage.view.tables and stage.count(HISTORY))
        stage.rest(LOOK_UP_S)
        stage.call("PutItem", {"TableName": "counters", "Item": item("a", "client")})
        stage.rest(QUIET_S)
        planted = ((WriteTurns, "is_history", no),) * is_planted
        with mutated(planted), mock.patch.object(Scheduler, "give_way") as signs:
            stage.call("DescribeTable", {"TableName": "counters"})
            stage.rest(8.0)  # the router writes what it has counted
        assert signs.called == is_planted


def copy_a_replica(stage: Stage, *, is_lost: bool) -> list[bool]:
    """Replace a replica of `copy` beside clients; return for each step on the two sides whether it came first."""
    stage.upload("a", *stage.records[:20])
    stage.start_import()
    stage.finish("copy", 20)
    replica = stage.replicas("copy")[0]
    row = stage.view.group(replica.group_id)
    old = next(n for n in stage.nodes if not n.replicas[row.group].status.is_leading)
    place_of_old = next(
        each for each in row.replicas if each.node_id == old.product.core.host.node_id
    )
    new = stage.counters.cluster.add_node("new", old.az)
    stage.counters.wait(lambda: new.has_cluster)
    stage.let_clients_come()
    stage.rest(QUIET_S)
    if is_lost:
        old.end(machine=False)
        stage.rest(QUIET_S)
    lost = LostReplica(row.group, place_of_old.replica_id, place_of_old.node_id)
    job = leave_job(stage.admin.product.catalog, lost, row.table_id, new.product.core.host.node_id)
    steps, step = [], Scheduler.step

    def noted(scheduler, *, comes_first=False):
        steps.append(comes_first)
        return step(scheduler, comes_first=comes_first)

    with mutated(((Scheduler, "step", noted),)):
        stage.admin.post(lambda: stage.admin.loop.create_task(job))
        stage.counters.wait(
            lambda: row.group in new.replicas and new.replicas[row.group].item_count
        )
    return steps


@pytest.mark.parametrize("is_lost", [True, False])
def test_a_move_gives_way_and_a_lost_replica_comes_first(stage, is_lost):
    assert set(copy_a_replica(stage, is_lost=is_lost)) == {is_lost}


@pytest.mark.parametrize("side", [snapshot_sending, snapshot_receiving])
def test_a_side_that_holds_a_lost_replica_back_is_found(stage, side):
    with mutated(((side, "is_move", yes),)):
        assert False in copy_a_replica(stage, is_lost=True)
