"""The rules by which histories are judged, and the bugs that only they find."""

from math import inf

import pytest

from tests.simulation.history.calls import Call, Calls
from tests.simulation.history.mutations import BUGS
from tests.simulation.history.writes import Change, Write, last_states, why_unexplained
from tests.simulation.patching import no
from tests.simulation.planted import find
from tests.simulation.simulators import SIMULATORS

KEY = {"pk": {"S": "a"}}
ONE, TWO, THREE = (KEY | {"v": {"N": number}} for number in "123")


def update(sent, acknowledged, expression, item):
    members = {"Key": KEY, "UpdateExpression": expression}
    return Write(
        sent, acknowledged, update=members | {"ExpressionAttributeValues": {":v": item["v"]}}
    )


@pytest.mark.parametrize(
    ("writes", "states"),
    [
        ([], [None]),
        ([Write(0, inf, ONE)], [None, ONE]),
        ([Write(0, 1, ONE), Write(2, 3, TWO)], [TWO]),
        ([Write(0, 2, ONE), Write(1, 3, TWO)], [ONE, TWO]),
        ([Write(0, inf, ONE), Write(2, 3, None)], [ONE, None]),
        ([update(0, end, "ADD v :v", ONE) for end in (1, 1, inf)], [TWO, THREE]),
    ],
)
def test_an_item_ends_with_a_write_that_no_acknowledged_one_has_followed(writes, states):
    assert last_states(writes, no) == states


@pytest.mark.parametrize(("acknowledged", "may_be_gone"), [(3, False), (inf, True)])
def test_an_item_that_was_renewed_does_not_expire(acknowledged, may_be_gone):
    writes = [Write(0, 1, ONE), update(2, acknowledged, "SET v = :v", TWO)]
    assert (None in last_states(writes, ONE.__eq__)) == may_be_gone


@pytest.mark.parametrize(
    ("changes", "is_explained"),
    [
        ([Change(1.5, None, ONE)], True),
        ([], False),
        ([Change(0.5, None, ONE)], False),
        ([Change(2.5, None, ONE)], False),
        ([Change(1.2, None, ONE), Change(1.5, ONE, TWO)], False),
    ],
)
def test_a_write_is_done_once_while_its_client_waits(changes, is_explained):
    assert (not why_unexplained(changes, [update(1, 2, "ADD v :v", ONE)])) == is_explained


@pytest.mark.parametrize(("ended", "is_allowed"), [(1.8, False), (2.0, True)])
def test_a_router_may_go_back_only_after_a_read_has_waited(ended, is_allowed):
    calls = Calls([Call("r0", "GetItem", b"{}", 0.0, ended)])
    assert calls.has_waited_out("r0", 1.0, 5.0) == is_allowed
    assert not calls.has_waited_out("r0", 3.0, 5.0)
    assert not calls.has_waited_out("r1", 1.0, 5.0)


@pytest.mark.timeout(900)
@pytest.mark.parametrize("name", BUGS)
def test_a_planted_bug_is_found(name):
    bug = BUGS[name]
    find(SIMULATORS[bug.simulator].simulate, bug.patches, bug.harm)
