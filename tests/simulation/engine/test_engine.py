"""The simulation of the engine reaches each of its mechanisms, and notices every planted bug."""

import pytest

from tests.simulation.campaigns.effects import declared_effects
from tests.simulation.campaigns.probes import declared_probes
from tests.simulation.engine.mutations import REWRITES
from tests.simulation.planted import find_bug
from tests.simulation.running import passing

pytestmark = pytest.mark.timeout(600)


def test_the_engine_agrees_with_a_dictionary_in_each_of_its_mechanisms():
    unreached = {name for name, _ in declared_probes("storagenode/engines")}
    unreached |= {name for name, path in declared_effects() if path.parent.name == "engine"}
    assert unreached
    for seed in range(40):
        if not (unreached := unreached - passing("engine", seed).stats.keys()):
            break
    assert not unreached


@pytest.mark.parametrize("bug", REWRITES)
def test_a_planted_bug_is_found(bug):
    find_bug("engine", bug)
