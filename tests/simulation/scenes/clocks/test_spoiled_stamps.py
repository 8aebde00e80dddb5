"""Stamps lie in the future: an older release has believed one clock, or most clocks were wrong together."""

import pytest

from catalog.backups.times import SPOILED
from tests.simulation.clusters.clocks import YEAR_S
from tests.simulation.scenes.clocks.site import TABLE, shop
from tests.simulation.scenes.clocks.stamps import simulate, spoil_one_partition


@pytest.mark.parametrize("seed", [2, 3])
def test_times_that_would_lack_writes_are_refused_also_when_the_time_has_caught_up(seed):
    simulate(seed)


def test_a_backup_restored_on_a_new_cluster_has_all_items_and_right_stamps():
    with shop(partitions=2) as old:
        old.write()
        spoil_one_partition(old, YEAR_S)
        old.write()
        registry = old.nodes[0].product.core.platform.registry
        assert registry.get_sample_value("quorate_storagenode_stamps_ahead_seconds") > YEAR_S - 60
        assert old.quorate("backup", "last").code == 0
        prefix = old.nodes[0].product.core.cluster_id()
        old.destroy()

        new = old.another()
        result = new.quorate("restore", "--from", prefix, "--backup", "last", patience_s=90)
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
