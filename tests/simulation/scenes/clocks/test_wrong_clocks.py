"""One wrong clock deletes nothing and stamps nothing."""

import pytest

from admin.control.lease import LEASE_S, VACANT_AFTER_LEASES
from runtime.clocks.cluster_clock import GRACE_S, POLL_S
from tests.simulation.clusters.clocks import YEAR_S
from tests.simulation.scenes.clocks.site import MONTH_S, TABLE, shop

either_way = pytest.mark.parametrize("error_s", [YEAR_S, -YEAR_S], ids=["ahead", "behind"])


def start_again(process, error_s=0):
    process.end(machine=True)
    process.wall_error_s = error_s
    process.restart()


def assert_nothing_is_lost(site):
    assert site.keys_in(TABLE) == site.written
    for node, replica in site.replicas():
        assert replica.feed.trimmed == 0, "the stream has all its records"
        assert replica.timestamp / 1e6 < node.wall_s() + 2


@either_way
def test_a_leader_whose_clock_jumps_deletes_nothing_and_every_time_restores_whole(error_s):
    with shop() as site:
        states = {site.write(): set(site.written)}
        leader = site.leader()
        leader.wall_error_s = error_s
        states |= {site.write(): set(site.written)}
        assert site.leader() is leader, "it has stamped these writes"
        site.wait(GRACE_S + POLL_S)
        assert [n for n in site.nodes if n.product.core.clock.is_far_off] == [leader]
        assert site.leader() not in (leader, None)
        leader.wall_error_s = 0
        states |= {site.write(): set(site.written)}
        assert_nothing_is_lost(site)
        assert {at_s: site.restore(at_s) for at_s in states} == states


@either_way
def test_a_node_that_boots_with_a_wrong_clock_while_a_zone_is_down_takes_its_peers_time(error_s):
    with shop() as site:
        site.write()
        site.keep_down(site.nodes[0])
        start_again(wrong := site.nodes[1], error_s)
        site.write()
        assert wrong.product.core.clock.read() == pytest.approx(wrong.wall_s(), abs=1)
        row = site.router.product.catalog.view.nodes[wrong.node_id]
        assert row.version > 1
        assert row.started_ms / 1000 == pytest.approx(wrong.wall_s(), abs=10)
        assert_nothing_is_lost(site)


@pytest.mark.parametrize("wrong", [1, 2])
def test_two_zones_that_start_with_different_times_serve_by_the_earlier_and_no_admin_acts(wrong):
    with shop() as site:
        site.write()
        site.keep_down(site.nodes[0])
        for each in (*site.nodes[1:], site.admin):
            start_again(each, YEAR_S if each is site.nodes[wrong] else 0)
        site.write()
        assert_nothing_is_lost(site)
        assert not site.admin.product.lease.is_held
        site.bring_up(site.nodes[0])
        site.until(lambda: not site.admin.product.lease.is_held, "no-admin")


@pytest.mark.parametrize("is_from_start", [True, False])
def test_an_admin_that_is_a_year_ahead_deletes_no_key_backup_or_past(is_from_start):
    with shop() as site:
        before_s = site.write()
        key = site.call("KMS.CreateKey")["KeyMetadata"]["KeyId"]
        site.call("KMS.ScheduleKeyDeletion", KeyId=key)
        site.create("gone")
        site.call("DeleteTable", TableName="gone")
        site.until(lambda: site.router.product.catalog.view.jobs, "not-deleted")
        site.admin.wall_error_s = YEAR_S
        if is_from_start:
            start_again(site.admin, YEAR_S)
        site.wait(0.5)
        site.admin.post(lambda: site.admin.loop.create_task(site.admin.product.reconcile_now()))
        site.wait(GRACE_S + 2 * POLL_S)
        assert not site.admin.product.lease.is_held
        site.admin.wall_error_s = 0
        assert site.restore(before_s) == site.written
        assert site.attempt("KMS.DescribeKey", KeyId=key)[0] == 200
        assert len(site.call("ListBackups", BackupType="SYSTEM")["BackupSummaries"]) == 1


def test_status_says_when_the_only_admin_runs_but_does_not_act():
    def causes():
        health = site.quorate("status").shown["health"]
        return [each["cause"] for each in health["problems"]], health["serves_triggers"]

    with shop() as site:
        site.wait(2 * VACANT_AFTER_LEASES * LEASE_S)
        assert causes() == ([], True)
        site.admin.wall_error_s = YEAR_S
        site.until(lambda: site.admin.product.lease.is_held, "still-acts")
        site.wait(VACANT_AFTER_LEASES * LEASE_S - 1)
        assert causes() == ([], True)
        site.wait(LEASE_S)
        assert causes() == (["no admin acts"], False)
        assert site.quorate("status").code == 3
        site.admin.wall_error_s = 0
        site.until(lambda: not site.admin.product.lease.is_held, "no-admin")
        site.wait(1.0)
        assert causes() == ([], True)


def test_a_router_that_is_a_year_behind_does_not_shorten_a_keys_waiting_period():
    with shop() as site:
        key = site.call("KMS.CreateKey")["KeyMetadata"]["KeyId"]
        start_again(site.router, -YEAR_S)
        site.call("ListTables")
        answer = site.call("KMS.ScheduleKeyDeletion", KeyId=key)
        assert answer["DeletionDate"] == pytest.approx(site.router.wall_s() + MONTH_S, abs=2)


@pytest.mark.parametrize("nodes", [1, 3])
def test_when_all_clocks_jump_as_after_a_laptops_sleep_the_time_follows(nodes):
    with shop(nodes) as site:
        site.write(life_s=3600)
        for each in site.cluster.processes:
            each.wall_offset_s += 7200
        lease = site.admin.product.lease
        assert not site.world.run(site.world.now + GRACE_S + POLL_S, lambda: not lease.is_held)
        assert site.keys_in(TABLE) == set()
        assert site.router.product.clock.read() == site.router.wall_s()
