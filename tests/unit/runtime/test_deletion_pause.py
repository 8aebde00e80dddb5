"""When a process may delete, and what it takes from the reports of storage nodes."""

from math import inf

import msgspec
import pytest

from proto.wire.clock_messages import AskTime, Clocks, Pause, Time
from runtime.clocks.cluster_clock import FAR_OFF_S
from runtime.clocks.deletion_pause import DeletionPause
from tests.unit.runtime.test_cluster_clock import EPOCH_S, Machine, link_to

PAUSE_S = 300
OVER = Pause(0, 0)


def report(machine, pause, error_s=0, late_s=0):
    """Let the node of zone b answer, and return the pause that is left."""
    wall_s = EPOCH_S + machine.now + error_s
    machine.clock.take(link_to("b"), Time(machine.now - late_s, Clocks(wall_s, wall_s), pause))
    return machine.clock.deletion_pause_s()


@pytest.fixture
def node():
    machine = Machine(pause_s=PAUSE_S)
    assert machine.clock.deletion_pause_s() == inf
    machine.hear("bc")
    return machine


@pytest.mark.parametrize("sign", [1, -1])
@pytest.mark.parametrize(("jump_s", "left_s"), [(FAR_OFF_S, 0), (FAR_OFF_S + 1, PAUSE_S)])
def test_the_pause_ends_on_time_and_a_large_jump_begins_it_again(node, sign, jump_s, left_s):
    node.now = PAUSE_S - 1
    assert node.clock.deletion_pause_s() == 1
    node.now = PAUSE_S
    assert node.clock.deletion_pause_s() == 0
    node.hear("bc", sign * jump_s)
    assert node.clock.deletion_pause_s() == left_s


def test_only_a_node_that_is_known_to_have_the_same_time_ends_the_pause(node):
    assert report(node, OVER, error_s=FAR_OFF_S + 1) == PAUSE_S
    assert report(node, OVER, late_s=FAR_OFF_S + 1) == PAUSE_S
    assert report(node, OVER, error_s=FAR_OFF_S) == 0


def test_a_hold_that_goes_round_in_circles_gets_neither_longer_nor_shorter():
    now = 0
    first, second = (DeletionPause(lambda: now, PAUSE_S) for _ in range(2))
    first.trust()
    first.hold()
    for teller, hearer in [(first, second), (second, first)] * 10:
        told, now = teller.report(), now + 1
        hearer.hear(told, now - 1, has_same_time=True)
    assert first.left_s() == second.left_s() == PAUSE_S - now


def test_an_admin_with_a_new_link_believes_only_later_answers():
    admin = Machine(votes=False)
    assert report(admin, OVER) == 0
    admin.clock.add(link_to("c"))
    assert report(admin, OVER, late_s=1) == inf
    assert report(admin, Pause(7, 0)) == 7


@pytest.mark.parametrize(
    ("kind", "tag", "more"), [(AskTime, 110, True), (Time, 111, Pause(inf, 1))]
)
def test_releases_with_and_without_the_pause_read_each_others_messages(kind, tag, more):
    fields, values = [("sent_at", float), ("clocks", Clocks)], (1.0, Clocks(2.0, None))
    older = msgspec.defstruct("Older", fields, array_like=True, tag=tag)
    encode, decode = msgspec.msgpack.encode, msgspec.msgpack.decode
    assert decode(encode(kind(*values, more)), type=older) == older(*values)
    assert decode(encode(older(*values)), type=kind) == kind(*values)
