"""Compares resource policies by their meaning, because AWS shows another text than it was given. Pure.

An empty text stands for no policy. Only a Deny protects: a table that lacks an Allow is open to fewer callers.
"""

import json
import re
from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from datamodel.policies.grammar import (
    CURRENT_VERSION,
    MalformedPolicy,
    PolicyKind,
    WrittenStatement,
    account_of,
    read_statements,
)

_PARTITION: Final = re.compile(r"^arn:aws-[a-z-]+:")


class _Element(NamedTuple):
    """The actions, resources or principals of a statement, each in one spelling."""

    is_negated: bool
    values: frozenset[str]


class _Statement(NamedTuple):
    is_deny: bool
    actions: _Element
    resources: _Element
    principals: _Element
    conditions: frozenset[str]
    sid: str = ""

    @property
    def elements(self) -> tuple[_Element, ...]:
        return self.actions, self.resources, self.principals


def is_same_policy(one: str, other: str) -> bool:
    """Whether two policies have the same statements, in whatever spelling and order."""
    return set(_statements(one)) == set(_statements(other))


def lacks_denial(wanted: str, present: str) -> bool:
    """Whether the wanted policy denies something that the present one is not sure to deny."""
    there = _denials(present)
    return not all(
        _is_covered(each, [it for it in there if it.conditions <= each.conditions])
        for each in _denials(wanted)
    )


def denies_by_account(policy: str, account: str) -> bool:
    """Whether a Deny picks its callers by this account, so that it would miss their namesakes in another."""
    return any(
        account in text
        for each in _denials(policy)
        for text in each.principals.values | each.conditions
    )


def _is_covered(wanted: _Statement, candidates: Sequence[_Statement], at: int = 0) -> bool:
    """Whether the candidates together apply to all that `wanted` does, judged by its elements from `at` on."""
    if not candidates or at == len(wanted.elements):
        return bool(candidates)
    element = wanted.elements[at]
    # Several statements may share the values of a list between them.
    parts = [element]
    if element.values and not element.is_negated:
        parts = [_Element(False, frozenset([value])) for value in element.values]
    groups = {tuple(it for it in candidates if _includes(it.elements[at], part)) for part in parts}
    return all(_is_covered(wanted, group, at + 1) for group in groups)


def _includes(whole: _Element, part: _Element) -> bool:
    if whole.is_negated:
        return part.is_negated and whole.values <= part.values
    if whole.values & {"*", "AWS *"}:
        return True
    has_all_actions = "dynamodb:*" in whole.values
    return not part.is_negated and all(
        value in whole.values or (has_all_actions and value.startswith("dynamodb:"))
        for value in part.values
    )


def _denials(policy: str) -> list[_Statement]:
    return [each for each in _statements(policy) if each.is_deny]


def _statements(policy: str) -> list[_Statement]:
    if not policy:
        return []
    try:
        version, statements = read_statements(policy, PolicyKind.RESOURCE)
    except MalformedPolicy:
        # AWS may know more than the grammar does. Such a policy may deny anything, so it counts as one Deny.
        unknown = _Element(False, frozenset([policy]))
        return [_Statement(True, unknown, unknown, unknown, frozenset())]
    return [_meaning(each, has_variables=version == CURRENT_VERSION) for each in statements]


def _meaning(written: WrittenStatement, *, has_variables: bool) -> _Statement:
    def element(name: str, values: Iterable[str]) -> _Element:
        return _Element(f"Not{name}" in written.elements, frozenset(values))

    def marked(text: str) -> str:
        return f"without variables: {text}" if "${" in text and not has_variables else text

    principals = (
        f"{kind} {account_of(_PARTITION.sub('arn:aws:', name)) or name}"
        for kind, names in (written.principals or {}).items()
        for name in names
    )
    conditions = (
        json.dumps([operator, key.lower(), sorted(set(map(marked, values)))])
        for operator, key, values in written.conditions
    )
    return _Statement(
        written.effect.lower() == "deny",
        element("Action", map(str.lower, written.actions)),
        element("Resource", map(marked, written.resources)),
        element("Principal", principals),
        frozenset(conditions),
        written.sid,
    )
