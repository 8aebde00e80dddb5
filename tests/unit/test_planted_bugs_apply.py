"""Every planted bug can still be planted. None is run here.

A planted bug replaces a name in the product, or a piece of its source. So a renaming or rewording breaks it, and
otherwise only a slow test would say so. If one fails here, make the bug fit the new code.
"""

import inspect
from importlib import import_module
from pathlib import Path
from pkgutil import resolve_name

import pytest

from tests.simulation.patching import rewritten
from tests.simulation.simulators import SIMULATORS


def plant_patches(patches):
    """Check one patch or several: what it replaces exists, and a new function takes the arguments of the old."""
    is_single = len(patches) == 3 and isinstance(patches[1], str)
    for owner, name, value in [patches] if is_single else patches:
        replaced = inspect.getattr_static(owner, name)
        if inspect.isfunction(replaced) and inspect.isfunction(value):
            required = [
                each
                for each in inspect.signature(replaced).parameters.values()
                if each.default is each.empty
                and each.kind not in (each.VAR_POSITIONAL, each.VAR_KEYWORD)
            ]
            named = {each.name: None for each in required if each.kind is each.KEYWORD_ONLY}
            inspect.signature(value).bind(*range(len(required) - len(named)), **named)


def plant_each(bugs, plant):
    """Plant each bug of a dictionary by its value, and name the one that fails."""
    assert bugs
    for name, bug in bugs.items():
        try:
            plant(bug)
        except Exception as error:
            error.add_note(f"planted bug: {name}")
            raise


def plant_rules(rules):
    plant_patches([patch for rule in rules for patch in rule.off])


def plant_in_model(bug):
    with bug.planted():
        pass


# The dictionaries that no simulator lists, or whose values are no patches, each with what plants a value.
OTHERS = {
    "simulation.raft.rules:RULES": plant_rules,
    "simulation.engine.mutations:REWRITES": lambda bug: plant_patches(rewritten(*bug[1:])),
    "simulation.history.mutations:BUGS": lambda bug: plant_patches(bug.patches),
    "simulation.regions.restores:BUGS": lambda bug: plant_patches(bug[1]),
    "simulation.scenes.test_history:BUGS": lambda bug: plant_patches(bug[0]),
    "model.planted:BUGS": plant_in_model,
    "integration.admin.alarms.world:BUGS": lambda bug: plant_patches(bug[:3]),
    "integration.moving.test_traps:FAULTS": lambda bug: plant_patches(bug[1]()),
}


@pytest.mark.parametrize("name", [name for name, each in SIMULATORS.items() if each.bugs])
def test_the_bugs_of_a_simulator_apply(name):
    plant_each(SIMULATORS[name].mutations, plant_patches)


@pytest.mark.parametrize("name", [name for name, each in SIMULATORS.items() if each.bugs])
def test_each_bug_of_a_simulator_names_its_violation(name):
    simulator = SIMULATORS[name]
    assert simulator.harms.keys() == simulator.mutations.keys()


def test_a_test_of_the_gate_searches_for_each_bug_of_a_simulator(monkeypatch):
    searched, root = set(), Path(__file__).parents[2]
    for path in (root / "tests/simulation").rglob("test_*.py"):
        if "find_bug(" not in path.read_text():
            continue
        module = import_module(".".join(path.relative_to(root).with_suffix("").parts))
        monkeypatch.setattr(
            module, "find_bug", lambda name, bug: searched.add((SIMULATORS[name].bugs, bug))
        )
        for name, test in vars(module).items():
            if name.startswith("test_a_planted_bug") and "find_bug" in test.__code__.co_names:
                (cases,) = (each for each in test.pytestmark if each.name == "parametrize")
                for bug in cases.args[1]:
                    test(bug)
    planted = {(each.bugs, bug) for each in SIMULATORS.values() for bug in each.mutations}
    assert not planted - searched


@pytest.mark.parametrize("name", OTHERS)
def test_other_bugs_apply(name):
    plant_each(resolve_name(f"tests.{name}"), OTHERS[name])


def test_the_bugs_in_keys_apply(monkeypatch):
    tests = import_module("tests.integration.admin.access.test_key_faults")
    for bug in tests.BUGS:
        tests.plant(bug, monkeypatch)
        monkeypatch.undo()


def test_the_bugs_in_authorisation_apply(monkeypatch):
    tests = import_module("tests.local.permissions.test_planted_bugs")
    for bugs in tests.BUGS.values():
        for bug in bugs:
            tests.plant(*bug, monkeypatch)
            monkeypatch.undo()


def test_the_bugs_in_policies_apply():
    tests = import_module("tests.integration.datamodel.policies.test_against_plain_evaluator")
    for bug in tests.PLANTED_BUGS:
        tests.source_with(*bug)


class Product:
    def step(self, count):
        return count + 1


@pytest.mark.parametrize(
    ("patch", "error"),
    [
        (lambda: (Product, "former_step", lambda self, count: 0), AttributeError),
        (lambda: (Product, "step", lambda self, former, count: 0), TypeError),
        (lambda: rewritten(Product, "step", "1 + count", "count"), AssertionError),
    ],
)
def test_a_bug_that_no_longer_applies_is_noticed(patch, error):
    with pytest.raises(error):
        plant_patches(patch())
