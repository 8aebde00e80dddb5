"""A running cluster does not follow most of its clocks far into the future, until an operator confirms that."""

import pytest

from runtime.clocks import jump_limit
from runtime.settings.general import CLOCK_JUMP_MAX
from tests.simulation.clusters import processes
from tests.simulation.clusters.clocks import YEAR_S
from tests.simulation.scenes.clocks.site import shop
from tests.simulation.scenes.clocks.test_deletion_pause import boot, set_clocks
from tests.simulation.scenes.clocks.test_wrong_clocks import assert_nothing_is_lost


@pytest.fixture(autouse=True)
def _limited(monkeypatch):
    monkeypatch.setattr(processes, "CLOCK_JUMP_S_MAX", CLOCK_JUMP_MAX.default)
    monkeypatch.setattr(jump_limit, "SETTLING_S", 1.0)


def years_ahead(site):
    clocks = [*(node.product.core.clock for node in site.nodes), site.router.product.clock]
    return {round((each.read() - site.router.wall_s()) / YEAR_S) for each in clocks}


def test_a_year_ahead_on_all_clocks_spoils_no_stamp_although_nodes_restart():
    with shop() as site:
        set_clocks(site, YEAR_S)
        site.wait(8.0)
        for node in site.nodes:
            boot([node], YEAR_S)
            during_s, during = site.write(3), set(site.written)
        site.write(3)
        assert years_ahead(site) == {0}
        assert_nothing_is_lost(site)
        set_clocks(site, 0)
        site.wait(5.0)
        assert site.restore(during_s) == during


@pytest.mark.parametrize("is_cold_start", [False, True])
def test_one_node_without_the_limit_confirms_a_jump_and_so_does_a_cold_start(
    is_cold_start, monkeypatch
):
    with shop() as site:
        set_clocks(site, YEAR_S)
        site.wait(3.0)
        assert years_ahead(site) == {0}
        if not is_cold_start:
            monkeypatch.setattr(processes, "CLOCK_JUMP_S_MAX", 0.0)
        boot(site.nodes if is_cold_start else site.nodes[:1], YEAR_S)
        site.wait(5.0)
        assert years_ahead(site) == {1}
        site.until(lambda: not site.admin.product.lease.is_held, "no-admin")
