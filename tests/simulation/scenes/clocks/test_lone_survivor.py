"""The only node that a recovery has left cannot tell a jump of all clocks from one of its own."""

import pytest

from tests.simulation.groups.recovery.operator import Operator
from tests.simulation.scenes.clocks.site import TABLE, shop
from tests.simulation.scenes.clocks.test_deletion_pause import set_clocks

JUMP_S = 3600.0


@pytest.mark.parametrize("remedy", ["a new node", "a restart"])
def test_it_keeps_the_old_time_until_a_second_zone_is_there_or_it_restarts(remedy):
    with shop() as site:
        site.write(3)
        command, (keeper, *lost) = Operator(site.cluster), site.nodes
        command.lost = {node.node_id for node in lost}
        set_clocks(site, JUMP_S)
        for node in lost:
            node.end(machine=True)
            node.machine.wipe()
        site.wait(3.0)
        command.recover()
        site.wait(15.0)

        def ahead_s():
            return keeper.product.core.clock.read() - keeper.wall_s()

        old = ahead_s()
        assert keeper.product.core.clock.is_far_off
        assert not site.admin.product.lease.is_held
        assert site.keys_in(TABLE) == site.written
        if remedy == "a restart":
            keeper.end(machine=False)
        (keeper if remedy == "a restart" else lost[0]).restart()
        site.wait(5.0)
        assert ahead_s() - old == pytest.approx(JUMP_S, abs=1.0)
        site.until(lambda: not site.admin.product.lease.is_held, "no-admin")
