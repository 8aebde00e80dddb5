"""Stamps lie in the future: an older release has believed one clock, or most clocks were wrong together."""

import pytest

from datamodel.catalog.backups.times import SPOILED
from tests.simulation.clusters.clocks import YEAR_S
from tests.simulation.scenes.clocks.site import TABLE, shop

HOUR_S = 3600


def spoil_one_partition(site, ahead_s):
    node, replica = next(each for each in site.replicas() if each[1].status.is_leading)
    replica.leadership.draft.timestamp = int((node.wall_s() + ahead_s) * 1e6)


def set_all_clocks_and_back(site, ahead_s):
    for error_s in (ahead_s, 0):
        for each in site.cluster.processes:
            each.wall_error_s = error_s
        site.wait(3.0)


@pytest.mark.parametrize("spoil", [spoil_one_partition, set_all_clocks_and_back])
def test_times_that_would_lack_writes_are_refused_also_when_the_time_has_caught_up(spoil):
    with shop(partitions=2) as site:
        before_s, before = site.write(), set(site.written)
        site.write()
        spoil(site, HOUR_S)
        during_s = site.write()
        assert SPOILED in site.restore(during_s)
        assert site.restore(before_s) == before
        assert site.restore() == site.written

        for each in site.cluster.processes:
            each.wall_offset_s += HOUR_S + 60
        site.wait(3.0)
        assert site.restore(site.write()) == site.written
        assert SPOILED in site.restore(during_s)


def test_a_backup_restored_on_a_new_cluster_has_all_items_and_right_stamps():
    with shop(partitions=2) as old:
        old.write()
        spoil_one_partition(old, YEAR_S)
        old.write()
        registry = old.nodes[0].product.core.platform.registry
        assert registry.get_sample_value("quorate_storagenode_stamps_ahead_seconds") > YEAR_S - 60
        assert old.quorate("backup", "last").code == 0
        home = old.nodes[0].product.core.cluster_id()
        old.destroy()

        new = old.another()
        result = new.quorate("restore", "--from", home, "--backup", "last", patience_s=90)
        assert result.code == 0, result
        new.written = old.written
        assert new.keys_in(TABLE) == old.written
        new.wait(2.0)
        assert new.restore(new.write()) == new.written


def test_the_latest_state_of_a_lost_cluster_is_not_called_whole():
    with shop(partitions=2) as old:
        assert old.quorate("backup").code == 0
        spoil_one_partition(old, YEAR_S)
        old.write()
        latest = "restore", "--from", old.nodes[0].product.core.cluster_id(), "--latest"
        old.destroy()

        new = old.another()
        for command in ((*latest, "--table", TABLE, "--to", "copy"), latest):
            result = new.quorate(*command, patience_s=90)
            assert result.code == 1
            assert SPOILED in str(result)
