"""What tables refuse after `quorate recover`, in the stretch cluster and in a region."""

from contextlib import contextmanager

import pytest

from admin.control.strong_tables.founding import StretchFounding
from catalog.strong_tables.regions import HAS_STRETCH
from catalog.tables.system_tables import TOKENS_TABLE
from tests.simulation.clusters.clients import definition
from tests.simulation.groups.recovery.operator import Operator
from tests.simulation.operator.strong.play import PATCHES
from tests.simulation.patching import mutated
from tests.simulation.scenes.strong_tables.conversions import NEAR, TABLE, key_of
from tests.simulation.scenes.strong_tables.test_lost_regions import status_of
from tests.simulation.strong.installation import A, B, C, Layout, regional_request, three_regions


@contextmanager
def with_table(**sizes):
    with mutated(PATCHES), three_regions(0, Layout(NEAR, **sizes)) as regions:
        regions.world.after_turn = lambda _: None  # its checks assume that no disk is lost for good
        regions.create(A, definition(TABLE, 2, has_indexes=False))
        put(regions, A, "old")
        yield regions


def put(regions, region, name, table=TABLE):
    regions.must(region, "PutItem", TableName=table, Item=key_of(name))


def transact(regions, token):
    puts = [{"Put": {"TableName": TABLE, "Item": key_of("old")}}]
    regions.must(A, "TransactWriteItems", TransactItems=puts, ClientRequestToken=token)


def is_write_refused(regions, region):
    return regions.call(region, "PutItem", TableName=TABLE, Item=key_of("refused"))[0] in (500, 503)


def names_in(regions, region, *, is_strong=True):
    items = regions.must(region, "Scan", TableName=TABLE, ConsistentRead=is_strong)["Items"]
    return {item["pk"]["S"] for item in items}


def stop(*processes):
    for process in processes:
        process.is_removed = True
        process.end(machine=False)


def start(*processes):
    for process in processes:
        process.is_removed = False
        process.restart()


def recover(regions, cluster, lost):
    """Destroy the disks of some nodes, which stay down. Start the others, then run the command and return it."""
    command = Operator(cluster)
    regions.network.place([command], A)
    command.has_stretch = False  # it must find that out
    command.lost = {node.node_id for node in lost}
    stop(*lost)
    for node in lost:
        node.machine.wipe()
    start(*(node for node in cluster.nodes if node not in lost))
    command.recover()
    return command


@pytest.mark.parametrize("is_allowed", [False, True])
def test_one_region_acknowledges_no_write_unless_the_operator_allows_it(is_allowed):
    with with_table() as regions:
        stretch = regions.stretch
        regions.make_strong(TABLE, A)
        transact(regions, "before")
        stop(*stretch.admins)  # so only the restart itself can have fenced the partitions
        if is_allowed:
            stop(*regions.clusters[B].admins, *regions.clusters[C].admins)
        command = recover(regions, stretch, stretch.nodes[1:])
        if not is_allowed:
            assert names_in(regions, A, is_strong=False) == {"old"}
        assert is_write_refused(regions, A)
        start(stretch.admins[0])
        regions.until(lambda: stretch.admins[0].product.lease.is_held)
        assert is_write_refused(regions, A)
        tokens = stretch.view.tables[TOKENS_TABLE].table_id
        homes = [each for each in stretch.nodes[0].replicas.values() if each.table_id == tokens]
        assert [bool(each.status.fence) for each in homes] == [True]
        expiry = {"TimeToLiveSpecification": {"Enabled": True, "AttributeName": "t"}}
        assert regions.call(A, "UpdateTimeToLive", TableName=TABLE, **expiry)[0] == 503
        if is_allowed:
            command.without_regions = (B, C)
            command.recover()
        else:
            start(stretch.nodes[1])
        transact(regions, "after")
        put(regions, A, "new")
        assert names_in(regions, A) == {"old", "new"}


def test_a_stretch_cluster_that_has_gone_back_waits_for_the_region_that_has_the_items():
    with with_table() as regions:
        survivor, *lost = regions.stretch.nodes
        regions.make_strong(TABLE, A)
        stop(survivor)
        regions.make_regional(TABLE, A)
        put(regions, A, "new")
        stop(*regions.clusters[A].admins)
        recover(regions, regions.stretch, lost)
        start(*lost)
        regions.until(lambda: all(len(node.replicas) > 2 for node in lost))
        assert is_write_refused(regions, B)
        status, answer = regions.call(B, "Scan", TableName=TABLE)
        assert status == 503
        assert f"an admin of {A}" in str(answer)
        assert regions.call(B, "UpdateTable", **regional_request(TABLE, B))[0] == 503
        assert f"an admin of {A}" in status_of(regions, regions.stretch.admins[0])
        start(*regions.clusters[A].admins)
        regions.wait(lambda: regions.why_not_regional(TABLE, A), "not-regional")
        assert names_in(regions, A) == {"old", "new"}


def test_a_region_that_has_gone_back_waits_for_the_stretch_cluster():
    with with_table(nodes={A: 3}) as regions:
        regional = regions.clusters[A]
        survivor, *lost = regional.nodes
        regions.create(A, definition("regional", 1, has_indexes=False))
        stop(survivor)
        regions.make_strong(TABLE, A)
        put(regions, B, "new")
        stop(*regions.stretch.nodes, *regional.routers, *regional.admins)
        recover(regions, regional, lost)
        start(*regional.routers, *regional.admins)
        regions.until(lambda: regional.admins[0].product.lease.is_held)
        regions.run(3.0)
        assert is_write_refused(regions, A)
        assert regions.call(A, "Scan", TableName=TABLE)[0] == 503
        start(*regions.stretch.nodes)
        assert names_in(regions, A) == {"old", "new"}
        put(regions, A, "any", "regional")


def test_a_replica_that_is_added_during_a_quarantine_does_not_inherit_it():
    # Only the running router and admin tell of the stretch cluster, as if the catalog were older than their flag.
    unmarked = property(lambda self: self._setting.name != HAS_STRETCH and has_work(self))
    has_work = StretchFounding.has_work.fget
    with mutated(((StretchFounding, "has_work", unmarked),)), with_table(nodes={A: 3}) as regions:
        assert HAS_STRETCH not in regions.clusters[A].view.settings
        regional = regions.clusters[A]
        stop(*regions.stretch.nodes)
        recover(regions, regional, regional.nodes[1:])
        regions.must(
            A, "UpdateTable", TableName=TABLE, ReplicaUpdates=[{"Create": {"RegionName": B}}]
        )
        regions.until(lambda: TABLE in regions.clusters[B].view.tables)
        assert regional.view.tables[TABLE].quarantine is not None
        start(*regions.stretch.nodes)
        regions.until(lambda: regions.clusters[B].view.tables[TABLE].for_clients.serves_items)
        put(regions, B, "new")
        regions.until(lambda: regional.view.tables[TABLE].replication.replica(B).status == "ACTIVE")
        assert names_in(regions, B) == {"old", "new"}
        regions.run(3.0)
        assert names_in(regions, A) == {"old", "new"}
