"""An encrypted cluster with a backup store, and a table that has time to live, a stream and recovery."""

from contextlib import contextmanager
from unittest import mock

from runtime.access.secret_cipher import MasterKey
from tests.simulation.archives.store import SimStore
from tests.simulation.clusters import copies, processes
from tests.simulation.clusters.cluster import Site
from tests.simulation.clusters.network import Network
from tests.simulation.clusters.workload import stage
from tests.simulation.clusters.world import Process
from tests.simulation.operator.installation import Installation

TABLE = "orders"
MONTH_S = 30 * 86_400


class Shop(Installation):
    def __init__(self, world, directory, network, prefix, nodes=3):
        site = Site(processes.REGION, prefix, {}, nodes, 1)
        super().__init__(world, directory, network, site, [MasterKey.from_text("0")])
        self.another = lambda: Shop(world, directory, network, "new.")
        self.written = set()

    def create(self, name=TABLE, partitions=1):
        copies.create(
            self.cluster,
            name,
            StreamSpecification={"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"},
            Tags=[{"Key": "quorate:partitions", "Value": str(partitions)}],
        )
        expiry = {"Enabled": True, "AttributeName": "until"}
        self.call("UpdateTimeToLive", TableName=name, TimeToLiveSpecification=expiry)
        on = {"PointInTimeRecoveryEnabled": True}
        self.call("UpdateContinuousBackups", TableName=name, PointInTimeRecoverySpecification=on)
        self.wait(2.0)

    def write(self, count=10, life_s=MONTH_S):
        """Add items, and return a time that is later than that by every right clock."""
        for _ in range(count):
            key, until = str(len(self.written)), str(int(self.router.wall_s() + life_s))
            self.call("PutItem", TableName=TABLE, Item={"pk": {"S": key}, "until": {"N": until}})
            self.written.add(key)
        self.wait(2.0)
        return self.router.wall_s() - 1.0

    def replicas(self):
        table_id = self.id_of(TABLE)
        return [(n, r) for n in self.nodes for r in n.replicas.values() if r.table_id == table_id]

    def leader(self):
        return next((node for node, each in self.replicas() if each.status.is_leading), None)

    def restore(self, at_s=None):
        """Return the keys of the table at a time, or at its latest; or the message of the refusal."""
        name = f"copy-{self.world.now:.3f}"
        when = {"UseLatestRestorableTime": True} if at_s is None else {"RestoreDateTime": at_s}
        status, answer = self.attempt(
            "RestoreTableToPointInTime", SourceTableName=TABLE, TargetTableName=name, **when
        )
        return self.keys_in(name) if status == 200 else str(answer)


@contextmanager
def new_shop(nodes=3, seed=2, is_tracing=False, buckets=None):
    with (
        mock.patch.object(Process, "DRIFT", 0.0),
        mock.patch.multiple(processes, SCRUB_INTERVAL_S=0.0, SHARD_AGE_S=4000.0),
        stage(seed, is_tracing=is_tracing) as (world, directory, error_log),
    ):
        world.archive_store, world.buckets = SimStore(world), buckets
        network = Network(world)
        network.delay = lambda: 0.0005
        yield Shop(world, directory, network, "old.", nodes)
        assert not error_log.found


@contextmanager
def shop(nodes=3, partitions=1, **stage_settings):
    with new_shop(nodes, **stage_settings) as site:
        site.create(partitions=partitions)
        yield site
