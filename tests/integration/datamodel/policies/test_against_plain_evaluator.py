"""The evaluator agrees with a plainly written one on seeded cases, and those cases expose planted bugs."""

import json
import sys
from functools import cache
from pathlib import Path
from random import Random
from types import ModuleType
from unittest.mock import patch

import pytest

from datamodel import policies
from datamodel.policies import documents, evaluation
from tests.unit.datamodel.policies import plain_evaluator as plain
from tests.unit.datamodel.policies import random_policies

SEEDS = range(2000)
BINDINGS = {plain.USER: "AIDA1", plain.ROLE: "AROA1", plain.SESSION: "AROA1:s"}
KINDS = {plain.ROOT: "ROOT", plain.USER: "USER", plain.SESSION: "ASSUMED_ROLE"}
IMPORT_ORDER = [
    "budget", "wildcards", "variables", "operands", "conditions", "grammar", "statements", "documents",
    "principals", "evaluation",
]  # fmt: skip

# Module, a piece of its source, and what a careless author might have written there.
PLANTED_BUGS = [
    ("wildcards", "start > end or ", ""),
    ("wildcards", ", re.DOTALL", ""),
    ("wildcards", "if text.isascii()", "if True"),
    ("wildcards", 'split(":", ARN_FIELDS - 1)', 'split(":")'),
    ("variables", "utf16_units(value)", "mark_wildcards(value)"),
    ("variables", "                return None", "                value = ''"),
    ("variables", "value = part.default", "value = None"),
    ("variables", "return written.lower()", "return written"),
    ("operands", "address.ipv4_mapped or address", "address"),
    ("operands", "moment.tzinfo or UTC", "UTC"),
    ("conditions", "operator.le", "operator.lt"),
    ("conditions", "if_exists or quantifier == _FOR_ALL", "True"),
    ("conditions", "all if quantifier == _FOR_ALL else any", "any"),
    ("conditions", "is_negated and self._key not in MULTIVALUED_KEYS", "False"),
    ("conditions", " and was_compared", ""),
    ("statements", "all(condition.holds", "not self._conditions or any(condition.holds"),
    ("statements", "is_listed != self._not_resource", "is_listed"),
    ("statements", "[key for pattern in self._resources for key in pattern.keys]", "[]"),
    ("documents", "version == CURRENT_VERSION", "True"),
    ("evaluation", "key = (action, resource,", "key = (action,"),
    ("evaluation", "|= finding\n    return decide(findings)\n",
     "|= finding\n    cache[key] = decide(findings), 0, (); return cache[key][0]\n"),
    ("evaluation", "& Finding.CALLER_ALLOW:", "& (Finding.CALLER_ALLOW | Finding.ROLE_ALLOW):"),
    ("evaluation", "principal.session_policies is None", "not principal.session_policies"),
    ("evaluation", "resource_policy.kind not in _MUST_ALLOW", "True"),
    ("evaluation", "(Finding.BOUNDARY_DENY, Decision.BOUNDARY_DENIES),", ""),
    ("evaluation", "is_exempt = all(", "is_exempt = any("),
]  # fmt: skip


@cache
def case(seed):
    rng = Random(seed)
    world = random_policies.world(rng)
    return world, [(*each, plain.decide(world, *each)) for each in random_policies.requests(rng)]


def first_disagreement(parser, evaluator, seeds=SEEDS):
    def parse(document, kind="IDENTITY", bindings=None):
        return document and parser.parse_policy(
            json.dumps(document), parser.PolicyKind[kind], bindings
        )

    for seed in seeds:
        world, requests = case(seed)
        role = {"role_arn": plain.ROLE, "role_id": "AROA1"} if world.caller == plain.SESSION else {}
        principal = evaluator.Principal(
            kind=evaluator.PrincipalKind[KINDS[world.caller]],
            arn=world.caller,
            account_id=plain.ACCOUNT,
            user_id=BINDINGS.get(world.caller, plain.ACCOUNT),
            name="a",
            policies=tuple(map(parse, world.identity)),
            boundary=parse(world.boundary),
            session_policies=None if world.session is None else tuple(map(parse, world.session)),
            **role,
        )
        attached = parse(
            world.attached,
            "TRUST" if world.is_trust else "RESOURCE",
            BINDINGS if seed % 2 else None,
        )
        for action, resource, context, expected in requests:
            decision = evaluator.evaluate(principal, action, resource, context.get, attached)
            if decision.name != expected:
                return f"seed {seed}: {decision.name}, not {expected}: {action} {resource!r} {context} {world}"
    return None


def source_of(module):
    return Path(policies.__file__).with_name(f"{module}.py").read_text()


def source_with(module, old, new):
    source = source_of(module)
    assert source.count(old) == 1, "the source has changed: plant this bug anew"
    return source.replace(old, new)


def copy_with(changed_module, old, new):
    """Load a private copy of the package with one piece of source replaced."""
    package = ModuleType("planted")
    with patch.dict(sys.modules, planted=package):
        for name in IMPORT_ORDER:
            source = source_with(name, old, new) if name == changed_module else source_of(name)
            module = sys.modules[f"planted.{name}"] = ModuleType(f"planted.{name}")
            setattr(package, name, module)
            exec(source.replace(policies.__name__, "planted"), vars(module))
    return package.documents, package.evaluation


def test_both_evaluators_agree():
    assert first_disagreement(documents, evaluation) is None


def test_the_cases_reach_every_decision():
    reached = {request[-1] for seed in SEEDS for request in case(seed)[1]}
    others = {
        "OVER_BUDGET",
        "ENDPOINT_DENIES",
        "NO_ENDPOINT_ALLOWS",
    }  # the last two are `evaluate_endpoint`'s
    assert reached == {decision.name for decision in evaluation.Decision} - others


def test_a_copy_without_a_bug_agrees():
    assert first_disagreement(*copy_with(None, "", ""), SEEDS[:200]) is None


@pytest.mark.parametrize(("module", "old", "new"), PLANTED_BUGS)
def test_a_planted_bug_is_found(module, old, new):
    assert first_disagreement(*copy_with(module, old, new)) is not None
