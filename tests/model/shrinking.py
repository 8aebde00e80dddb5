"""Makes a failed scenario smaller for as long as it fails in the same way."""

from collections.abc import Callable, Iterator
from dataclasses import fields, replace
from typing import Any

from tests.model.checking.runs import Failure
from tests.model.notations.requests import is_expressible
from tests.model.reference.expressions import Node
from tests.model.reference.steps import HTTP, Disturbance, Gets, Read, Scenario, Step, Write, Writes
from tests.model.reference.tables import Table
from tests.model.reference.values import only

_OPTIONAL = (
    "disturbance", "deletes_last_key", "segments", "select", "projection", "filter", "limits", "is_descending",
    "token", "condition", "returns", "returns_old_on_failure",
)  # fmt: skip
"""The fields of steps and their parts that can go back to their defaults."""


def shrink(failure: Failure, run: Callable[[Scenario], Failure | None]) -> Iterator[Failure]:
    """Yield the smallest failure so far after each run, so that the caller can stop at any time."""
    for variants_of in (_with_fewer_steps, _with_simpler_step, _with_fewer_steps):
        tried = 0
        while tried < len(variants := list(variants_of(failure.scenario.steps))):
            steps = variants[tried]
            used = {table for step in steps for table in _tables_of(step)}
            found = run(
                Scenario(tuple(each for each in failure.scenario.tables if each in used), steps)
            )
            if (
                found
                and found.mismatch.subject == failure.mismatch.subject
                and len(found.scenario.steps) <= len(steps)
            ):
                failure = found
                if variants_of is _with_fewer_steps:
                    tried = 0
            else:
                tried += 1
            yield failure


def _tables_of(step: Step) -> list[Table]:
    return [part.table for part in step.parts] if isinstance(step, Writes | Gets) else [step.table]


def _shorter(parts: tuple) -> Iterator[tuple]:
    """Yield a tuple without all of it, without each half, each quarter, and so on down to each element."""
    length = len(parts)
    while length:
        for start in reversed(range(0, len(parts), length)):
            yield parts[:start] + parts[start + length :]
        length = (length + 1) // 2 if length > 1 else 0


def _with_fewer_steps(steps: tuple[Step, ...]) -> Iterator[tuple[Step, ...]]:
    writes = tuple(step for step in steps[:-1] if isinstance(step, Writes))
    if len(writes) < len(steps) - 1:
        yield writes + steps[-1:]
    for before in _shorter(steps[:-1]):
        yield before + steps[-1:]


def _with_simpler_step(steps: tuple[Step, ...]) -> Iterator[tuple[Step, ...]]:
    for at, step in reversed(list(enumerate(steps))):
        if not isinstance(step, Disturbance):
            for simpler in filter(is_expressible, _simpler_steps(step)):
                yield (*steps[:at], simpler, *steps[at + 1 :])


def _simpler_steps(step: Writes | Gets | Read) -> Iterator[Writes | Gets | Read]:
    if step.route.transport != HTTP:
        yield replace(step, route=replace(step.route, transport=HTTP))
    yield from _with_less(step)
    if isinstance(step, Read):
        return
    for parts in filter(None, _shorter(step.parts)):
        yield replace(step, parts=parts)
    for at, part in enumerate(step.parts[:3]):
        for simpler in _with_less(part):
            yield replace(step, parts=(*step.parts[:at], simpler, *step.parts[at + 1 :]))


def _with_less(part: Any) -> Iterator[Any]:
    """Yield a step or one of its parts without an option, a term, an action or an attribute."""
    for field in fields(part):
        value = getattr(part, field.name)
        if field.name in _OPTIONAL and value != field.default:
            terms = (
                value.operands
                if isinstance(value, Node) and value.name in ("AND", "OR", "NOT")
                else ()
            )
            for simpler in (field.default, *terms):
                yield replace(part, **{field.name: simpler})
    if isinstance(part, Write):
        keys = part.table.primary.keys
        for actions in filter(None, _shorter(part.actions)):
            yield replace(part, actions=actions)
        for names in _shorter(tuple(name for name in part.item if name not in keys)):
            yield replace(part, item=only(part.item, keys + names))
