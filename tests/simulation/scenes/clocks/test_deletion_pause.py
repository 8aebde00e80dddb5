"""After a cold start, a jump of the time or a restore, nothing is deleted for its age until the pause is over."""

from dataclasses import replace

import pytest

from catalog.cluster_backups.rows import ClusterBackupRow
from runtime.clocks import long_gaps
from runtime.clocks.cluster_clock import POLL_S
from runtime.settings.general import CLOCK_JUMP_MAX
from tests.simulation.clusters import processes
from tests.simulation.clusters.clocks import YEAR_S
from tests.simulation.groups.recovery.operator import Operator
from tests.simulation.scenes.clocks.site import TABLE, new_shop, shop

PAUSE_S = 25.0
HOUR_S = 3600


@pytest.fixture(autouse=True)
def _pausing(monkeypatch):
    monkeypatch.setattr(processes, "DELETION_PAUSE_S", PAUSE_S)


def boot(machines, error_s=0):
    for each in machines:
        each.end(machine=True)
    for each in machines:
        each.wall_error_s = error_s
        each.restart()


def set_clocks(site, error_s):
    for each in site.cluster.processes:
        each.wall_error_s = error_s


def run_reconcilers(site):
    site.until(lambda: not site.admin.product.lease.is_held, "no-admin")
    site.admin.post(lambda: site.admin.loop.create_task(site.admin.product.reconcile_now()))
    site.wait(2.0)


def assert_expiry_waits(site, began, live=frozenset()):
    """All items are there just before the end of the pause, and only the live ones soon after it."""
    assert site.world.now < began + PAUSE_S - 1
    site.world.run(began + PAUSE_S - 1)
    assert site.keys_in(TABLE) == site.written
    site.wait(15.0)
    assert site.keys_in(TABLE) == live


@pytest.mark.parametrize("survivors", [0, 1])
def test_machines_that_boot_two_hours_ahead_for_15_seconds_keep_live_items(survivors):
    with shop() as site:
        site.write(20, life_s=HOUR_S)
        live = set(site.written)
        site.write(5, life_s=10)
        boot([*site.nodes[survivors:], site.router, site.admin], 2 * HOUR_S)
        site.wait(15.0)
        leader = site.leader()
        assert leader.product.core.clock.read() > leader.wall_s() + HOUR_S, "the time is wrong"
        set_clocks(site, 0)
        assert_expiry_waits(site, site.world.now, live)


def test_a_new_cluster_deletes_at_once_and_restarts_in_turn_do_not_pause_it():
    with shop() as site:
        for node in (*site.nodes, site.nodes[0]):
            site.write(3, life_s=-1)
            assert site.keys_in(TABLE) == set()
            boot([node, site.admin])
            site.wait(2 * POLL_S)
            assert node.product.core.clock.deletion_pause_s() == 0
            assert site.admin.product.clock.deletion_pause_s() == 0


def test_a_node_that_keeps_crashing_does_not_prolong_the_pause():
    with shop() as site:
        boot(site.nodes)
        for number in range(1, 12):
            site.world.after(4.0 * number, boot, site.nodes[:1])
        began = site.world.now
        site.write(life_s=-1)
        assert_expiry_waits(site, began)


def test_the_pause_counts_from_the_second_zone_and_binds_an_admin_that_has_stayed_up():
    with shop() as site:
        site.write(life_s=10)
        for node in site.nodes:
            site.keep_down(node)
        site.bring_up(site.nodes[0])
        site.wait(PAUSE_S + 1)
        began = site.world.now
        site.bring_up(site.nodes[1])
        site.wait(5.0)
        assert site.admin.product.clock.deletion_pause_s() > 0
        assert_expiry_waits(site, began)


def fill_with_what_ages(site):
    """Make one of each thing that is deleted within a year. Return a function that tells which are still there."""
    site.write()
    key = site.call("KMS.CreateKey")["KeyMetadata"]["KeyId"]
    site.call("KMS.ScheduleKeyDeletion", KeyId=key)
    site.create("gone")
    site.call("DeleteTable", TableName="gone")
    site.until(lambda: site.router.product.catalog.view.jobs, "not-deleted")
    past_s, past = site.write(), set(site.written)
    site.write()

    def kept():
        return {
            "items": site.keys_in(TABLE) == site.written,
            "stream records": not any(each.feed.trimmed for _, each in site.replicas()),
            "closed stream": bool(
                site.call("ListStreams", TableName="gone", is_done=["NotFound"]).get("Streams")
            ),
            "KMS key": site.attempt("KMS.DescribeKey", KeyId=key)[0] == 200,
            "system backup": bool(site.call("ListBackups", BackupType="SYSTEM")["BackupSummaries"]),
            "recovery window": site.restore(past_s) == past,
        }

    return kept


@pytest.mark.parametrize(("is_cold", "is_corrected"), [(True, True), (False, True), (True, False)])
def test_a_year_ahead_deletes_nothing_unless_it_outlasts_the_pause(is_cold, is_corrected):
    with shop() as site:
        kept = fill_with_what_ages(site)
        set_clocks(site, YEAR_S)
        if is_cold:
            boot(site.cluster.processes, YEAR_S)
        site.wait(10.0 if is_corrected else PAUSE_S + 5)
        run_reconcilers(site)
        assert site.admin.product.clock.read() > site.admin.wall_s() + YEAR_S / 2
        site.write(1)
        set_clocks(site, 0)
        # The stamps are still a year ahead when deletions go on.
        site.wait(PAUSE_S + 5)
        assert site.admin.product.clock.deletion_pause_s() == 0
        run_reconcilers(site)
        found = kept()
        assert found == dict.fromkeys(found, is_corrected)


@pytest.fixture
def _gaps(monkeypatch):
    monkeypatch.setattr(processes, "CLOCK_JUMP_S_MAX", CLOCK_JUMP_MAX.default)
    monkeypatch.setattr(long_gaps, "GAP_PAUSE_S", 6 * PAUSE_S)
    monkeypatch.setattr(long_gaps, "STORE_S_MAX", 5.0)


@pytest.mark.usefixtures("_gaps")
@pytest.mark.parametrize("has_files", [True, False])
def test_starts_with_next_years_date_delete_nothing_although_they_outlast_the_pause(has_files):
    with shop() as site:
        kept = fill_with_what_ages(site)
        for node in site.nodes:
            site.keep_down(node)
            assert node.machine.seen_time
            if not has_files:
                node.machine.seen_time = None
        set_clocks(site, YEAR_S)
        for node in site.nodes:
            site.bring_up(node)
        for _ in range(2):
            site.wait(PAUSE_S + 15)
            run_reconcilers(site)
            assert site.admin.product.clock.read() > site.admin.wall_s() + YEAR_S / 2
            site.write(1)
            boot(site.cluster.processes, YEAR_S)
        boot(site.cluster.processes)
        site.wait(PAUSE_S + 10)
        assert site.admin.product.clock.deletion_pause_s() == 0
        run_reconcilers(site)
        found = kept()
        assert found == dict.fromkeys(found, True)


@pytest.mark.usefixtures("_gaps")
@pytest.mark.parametrize("ending", ["waiting", "restarts", "confirming"])
def test_deletions_go_on_after_a_long_stop(ending, monkeypatch):
    with shop() as site:
        site.write(life_s=HOUR_S)
        boot(site.cluster.processes, YEAR_S)
        site.wait(2 * PAUSE_S)
        assert site.keys_in(TABLE) == site.written
        assert site.quorate("status").shown["deletion_pause_s"] > 3 * PAUSE_S
        if ending == "confirming":
            with monkeypatch.context() as flags:
                flags.setattr(processes, "CLOCK_JUMP_S_MAX", 0.0)
                boot(site.nodes[:1], YEAR_S)
                site.wait(PAUSE_S + 15)
        else:
            for _ in range(2):
                assert site.keys_in(TABLE) == site.written
                if ending == "restarts":
                    boot(site.cluster.processes, YEAR_S)
                site.wait(2 * PAUSE_S + 15)
        assert site.keys_in(TABLE) == set()
        boot(site.cluster.processes, YEAR_S)
        site.wait(PAUSE_S + 10)
        assert site.admin.product.clock.deletion_pause_s() == 0, "the date is trusted from now on"


def test_a_restored_cluster_keeps_expired_items_for_the_pause():
    with shop() as old:
        old.write(life_s=15)
        assert old.quorate("backup", "last").code == 0
        prefix = old.nodes[0].product.core.cluster_id()
        old.destroy()
        old.wait(15.0)
        new = old.another()
        new.written, began = old.written, new.world.now
        assert new.quorate("restore", "--from", prefix, "--backup", "last", patience_s=90).code == 0
        assert_expiry_waits(new, began)


def test_a_recovered_cluster_keeps_expired_items_for_the_pause_though_its_survivor_stayed_up():
    with shop() as site:
        site.write(life_s=5)
        command = Operator(site.cluster)
        command.lost = {node.node_id for node in site.nodes[1:]}
        for node in site.nodes[1:]:
            site.keep_down(node)
        site.wait(5.0)
        began = site.world.now
        command.recover()
        site.wait(2 * POLL_S)
        assert site.admin.product.clock.deletion_pause_s() > 0
        assert_expiry_waits(site, began)


def test_a_window_that_the_catalog_has_lost_stays_in_the_store_for_the_recovery_period():
    with shop() as site:
        site.write()
        objects = site.world.archive_store.content
        folder = site.router.product.catalog.view.tables[TABLE].archive
        lost = {key.replace(folder, f"{folder}0"): objects[key] for key in objects if folder in key}
        assert lost
        objects.update(lost)
        for days, left in (34, set(lost)), (36, set()):
            set_clocks(site, days * 24 * HOUR_S)
            site.wait(PAUSE_S + 5)
            run_reconcilers(site)
            assert lost.keys() & objects.keys() == left


def test_the_schedule_makes_backups_during_the_pause_and_deletes_them_only_afterwards():
    with shop() as site:

        def available():
            rows = site.router.product.catalog.view.rows(ClusterBackupRow).values()
            return {row.sequence for row in rows if row.status == "AVAILABLE"}

        site.admin.options = replace(
            site.admin.options, backup_interval_s=5.0, backup_retention_days=7
        )
        boot([site.admin])
        site.until(lambda: 1 not in available(), "no-backup")
        set_clocks(site, YEAR_S)
        site.wait(PAUSE_S - 1)
        assert available() >= {1, 2, 3}
        site.until(lambda: 1 in available(), "not-deleted")


@pytest.mark.usefixtures("_gaps")
@pytest.mark.parametrize("nodes", [1, 3])
def test_a_cluster_that_stops_right_after_its_founding_has_no_gap(nodes):
    with new_shop(nodes) as site:
        assert site.world.now < POLL_S
        boot(site.cluster.processes)
        site.wait(3 * POLL_S)
        assert 0 < site.admin.product.clock.deletion_pause_s() <= PAUSE_S
