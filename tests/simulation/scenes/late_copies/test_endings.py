"""A table is deleted while a step of a transaction over it and other tables is late."""

import asyncio
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from unittest import mock

import pytest

from admin.control.nodes import NodeUnreachable, StorageNodes
from admin.control.tables import partitions
from admin.control.tables.endings import Endings
from admin.control.tables.partitions import PartitionLifecycle
from catalog.backups.rows import BackupRow
from catalog.global_tables.waiting import waiting_reason
from catalog.job_kinds import DELETE_TABLE
from catalog.kms.rows import KmsKey
from catalog.stretch import Quarantine
from datamodel.items.key_encoding import table_id_of
from proto.wire.messages import WrongPartition
from proto.wire.transaction_messages import COMMIT, DECIDE
from router.routing.joint_routes import JointRoutes
from runtime.cluster.catalog import remove
from runtime.cluster.table_rules import table_rules
from storagenode.repair.healing import Healer
from storagenode.workers.abandoned_transactions.resolver import TransactionResolver
from tests.simulation.clusters.copies import call, contents, create, put
from tests.simulation.clusters.mutations.transactions import TRANSACTION_MUTATIONS
from tests.simulation.encryption.scenes import keyed_cluster
from tests.simulation.groups.recovery.operator import Operator
from tests.simulation.operator.volume import Volume
from tests.simulation.patching import mutated, no, nothing
from tests.support.keyed_tables import under

PRIMARY, OTHER, THIRD = "first", "other", "third"
NOBODY_ASKS = ((TransactionResolver, "look", nothing),)


class Scene:
    """Tables with the item `x`. With `is_apart`, the table `apart` is alone on three more nodes, `far`."""

    def __init__(self, world, cluster, is_apart, apart=PRIMARY):
        self.world, self.cluster = world, cluster
        world.archive_store = Volume(world)
        world.run(1.0)
        self.far = [cluster.add_node(f"far{n}", f"az{n}") for n in range(3 * is_apart)]
        for node in self.far:
            node.encrypts = cluster.nodes[0].encrypts
            node.master_keys = cluster.nodes[0].master_keys
        self.wait(lambda: len(self.view.nodes) == len(cluster.nodes))
        self.ids = {}
        for name in (PRIMARY, OTHER, THIRD):
            nodes = self.far if is_apart and name == apart else cluster.nodes[:3]
            with self.placing(nodes):
                create(cluster, name)
            put(cluster, name, x=0)
            self.ids[name] = self.view.tables[name].table_id

    def placing(self, nodes):
        chosen = [tuple(node.node_id for node in nodes)]
        return mock.patch.object(PartitionLifecycle, "_choose_nodes", return_value=chosen)

    @property
    def view(self):
        return self.cluster.admins[0].product.catalog.view

    def wait(self, condition):
        assert self.world.run(self.world.now + 30.0, lambda: bool(condition()))

    def run(self, seconds):
        self.world.run(self.world.now + seconds)

    def transact(self, *late):
        """Set `x` to 1 in all tables. The first of each `late` step, a kind and a table, is held back in `held`."""
        router, self.held = self.cluster.routers[0], []
        self.send = router.product.client.call
        wanted = {(kind, self.view.partitions(self.ids[name]).rows[0].group) for kind, name in late}

        def hold(request, *rest):
            step = getattr(request, "step", None)
            if step is not None and (step.kind, request.group) in wanted:
                wanted.remove((step.kind, request.group))
                self.held.append((request, *rest))
            else:
                self.send(request, *rest)

        router.product.client.call = hold
        item = {"pk": {"S": "x"}, "v": {"N": "1"}}
        puts = [{"Put": {"TableName": name, "Item": item}} for name in self.ids]
        router.call("TransactWriteItems", {"TransactItems": puts}, nothing)
        self.wait(lambda: self.held)
        self.run(0.1)

    def begin_deletion(self, name):
        self.cluster.routers[0].call("DeleteTable", {"TableName": name}, nothing)

    def delete(self, name):
        self.begin_deletion(name)
        self.wait(lambda: name not in self.view.tables)

    def deletions(self):
        return [waiting_reason(job) for job in self.view.jobs.values() if DELETE_TABLE.matches(job)]

    def outcome(self, *names):
        """Wait until no deletion, transaction or deleted partition is left; return `x` of these tables."""
        self.wait(
            lambda: (
                not self.deletions()
                and not any(
                    each.transactions or each.table_id not in (0, *self.view.tables_by_id)
                    for node in self.cluster.nodes
                    for each in node.replicas.values()
                )
            )
        )
        return [contents(self.cluster, name)["x"] for name in names]

    def recover_to_any_time(self, name):
        on = {"PointInTimeRecoverySpecification": {"PointInTimeRecoveryEnabled": True}}
        call(self.cluster, "UpdateContinuousBackups", TableName=name, **on)
        self.run(2.0)

    def lock_with_an_intent(self):
        key = call(self.cluster, "KMS.CreateKey")["KeyMetadata"]["Arn"]
        call(self.cluster, "UpdateTable", TableName=OTHER, SSESpecification=under(key))
        self.run(3.0)
        put(self.cluster, OTHER, x=0)
        with mutated(NOBODY_ASKS):
            self.transact((COMMIT, OTHER))
            call(self.cluster, "KMS.DisableKey", KeyId=key)
            self.run(3.0)
        self.delete(PRIMARY)
        self.run(3.0)
        assert "not done everywhere" in self.deletions()[0]
        return key


@contextmanager
def staged(directory, *, is_apart=False):
    with mutated(((JointRoutes, "is_worth_trying", no),)), keyed_cluster(directory) as stage:
        yield Scene(*stage, is_apart)


def primary_has_no_leader(directory):
    with staged(directory, is_apart=True) as scene:
        scene.transact((COMMIT, OTHER))
        for node in scene.far:
            node.end(machine=False)
        scene.delete(PRIMARY)
        scene.run(4.0)
        for node in scene.far:
            node.restart()
        return scene.outcome(OTHER, THIRD)


def decision_follows_the_last_look(directory):
    fence, looks = Endings.fence, []

    async def fence_and_stall(endings, rows):
        looks.append(await fence(endings, rows))
        await asyncio.sleep(0.2)
        return looks[-1]

    with staged(directory) as scene, mutated(((Endings, "fence", fence_and_stall),)):
        scene.transact((DECIDE, PRIMARY), (COMMIT, OTHER))
        scene.begin_deletion(PRIMARY)
        scene.wait(lambda: looks)
        scene.cluster.routers[0].post(lambda: scene.send(*scene.held[0]))
        return scene.outcome(OTHER, THIRD)


@pytest.mark.parametrize(
    ("play", "value"), [(primary_has_no_leader, 1), (decision_follows_the_last_look, 0)]
)
def test_the_other_tables_have_all_of_a_transaction_or_nothing(tmp_path, play, value):
    assert play(tmp_path) == [value, value]
    with mutated((TRANSACTION_MUTATIONS["closed without a report"],)):
        assert play(tmp_path) == [0, 1]


@pytest.mark.parametrize(("disks", "has_intent"), [(2, False), (2, True), (3, True)])
def test_a_lost_primary_goes_by_itself_unless_an_intent_names_it(tmp_path, disks, has_intent):
    with staged(tmp_path, is_apart=True) as scene:
        if has_intent:
            scene.transact((COMMIT, OTHER))
        operator = Operator(scene.cluster)
        for node in scene.far[:disks]:
            operator.lost.add(node.node_id)
            node.end(machine=True)
            node.machine.wipe()
            node.restart()
        scene.delete(PRIMARY)
        if has_intent:
            scene.wait(lambda: "quorate recover" in scene.deletions()[0])
            operator.recover()
            listed = [set(map(table_id_of, keys)) for keys in operator.shown[0].partial.values()]
            # One disk that is left has the decision.
            assert listed == [{scene.ids[PRIMARY], scene.ids[OTHER]}] * (disks == 3)
            # Only the intent has the item.
            lines = "\n".join(operator.lines)
            assert (f'{OTHER} {{"pk": {{"S": "x"}}}}' in lines) == (disks == 3)
        assert scene.outcome(OTHER, THIRD) == [has_intent and disks == 2, has_intent]


def test_a_last_backup_has_the_part_whose_commit_has_found_no_table(tmp_path):
    with staged(tmp_path) as scene:
        scene.recover_to_any_time(OTHER)
        with mutated(NOBODY_ASKS):
            scene.transact((COMMIT, OTHER))
            scene.begin_deletion(OTHER)
            scene.run(0.5)
            request, on_answer, *_ = scene.held[0]
            moved = WrongPartition(request.id, request.group)
            scene.cluster.routers[0].post(lambda: on_answer(moved))
            scene.run(1.0)
        assert scene.outcome(PRIMARY, THIRD) == [1, 1]
        (backup,) = call(scene.cluster, "ListBackups", BackupType="ALL")["BackupSummaries"]
        arn = backup["BackupArn"]
        call(scene.cluster, "RestoreTableFromBackup", TargetTableName="restored", BackupArn=arn)
        assert contents(scene.cluster, "restored") == {"x": 1}


def test_a_locked_table_gets_its_part_after_the_primarys_table_is_gone(tmp_path):
    with staged(tmp_path) as scene:
        call(scene.cluster, "KMS.EnableKey", KeyId=scene.lock_with_an_intent())
        assert scene.outcome(OTHER, THIRD) == [1, 1]


@pytest.mark.parametrize("wants_backup", [False, True])
def test_a_locked_table_is_deleted_with_its_intent(tmp_path, wants_backup):
    with staged(tmp_path) as scene:
        if wants_backup:
            scene.recover_to_any_time(OTHER)
        scene.lock_with_an_intent()
        scene.begin_deletion(OTHER)
        scene.run(2.0)
        assert (OTHER in scene.view.tables) == wants_backup
        if wants_backup:
            admin = scene.cluster.admins[0]
            removals = list(map(remove, scene.view.rows(KmsKey).values()))
            scene.world.bury(admin.loop.create_task(admin.product.catalog.write(removals)))
            admin.arm()
        assert scene.outcome(THIRD) == [1]
        assert not scene.view.rows(BackupRow)


def add_stream(scene):
    on = {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"}
    table = call(scene.cluster, "UpdateTable", TableName=OTHER, StreamSpecification=on)
    scene.run(1.0)
    return table["TableDescription"]["LatestStreamArn"]


def rules_in_quarantine(table):
    return table_rules(replace(table, quarantine=Quarantine()))


@pytest.mark.parametrize("end", ["deleted", "backed up", "quarantined", "disabled"])
def test_a_stream_that_ends_has_the_part_whose_commit_was_late(tmp_path, end):
    with staged(tmp_path) as scene:
        ask, arn = partial(call, scene.cluster), add_stream(scene)
        if end == "backed up":
            scene.recover_to_any_time(OTHER)
        rules = rules_in_quarantine if end == "quarantined" else table_rules
        with mutated((*NOBODY_ASKS, (partitions, "table_rules", rules))):
            scene.transact((COMMIT, OTHER))
            if end == "disabled":
                ask("UpdateTable", TableName=OTHER, StreamSpecification={"StreamEnabled": False})
            else:
                scene.begin_deletion(OTHER)
            scene.run(3.0)
        scene.wait(lambda: all(row.status == "DISABLED" for row in scene.view.streams.values()))
        shards = ask("DescribeStream", StreamArn=arn)["StreamDescription"]["Shards"]
        place = {"ShardId": shards[0]["ShardId"], "ShardIteratorType": "TRIM_HORIZON"}
        records = ask("GetRecords", **ask("GetShardIterator", StreamArn=arn, **place))["Records"]
        assert [each["dynamodb"]["NewImage"]["v"] for each in records] == [{"N": "1"}]
        assert all("EndingSequenceNumber" in each["SequenceNumberRange"] for each in shards)


def test_a_locked_tables_stream_ends_without_its_intent(tmp_path):
    with staged(tmp_path) as scene:
        add_stream(scene)
        scene.lock_with_an_intent()
        scene.delete(OTHER)
        assert [row.status for row in scene.view.streams.values()] == ["DISABLED"]


@pytest.mark.parametrize("damaged", [2, 3])
def test_damaged_replicas_still_vote_so_their_partition_is_not_lost(tmp_path, damaged):
    with mutated(((Healer, "heal", nothing),)), staged(tmp_path) as scene:
        group = scene.view.partitions(scene.ids[PRIMARY]).rows[0].group
        for node in scene.cluster.nodes[:damaged]:
            node.post(partial(node.replicas[group].fail, "damaged"))
        silent = mock.AsyncMock(side_effect=NodeUnreachable("no answer"))
        with mutated(((StorageNodes, "configure_group", silent),)):
            scene.delete(PRIMARY)
        assert scene.view.group(group) is not None
        if damaged == 3:
            Operator(scene.cluster).recover()
        assert scene.outcome(OTHER, THIRD) == [0, 0]
