"""Which of a request's broken constraints the service reports, in which order, and which together.

The older validation layer lists all that it finds. The newer one checks in stages, and stops at the first that
finds anything: bounds, the members of `Wording.alone`, all others, the members of `Wording.last`. It leaves a
request that lacks a required member to the older layer.

Source: answers of the service, published by the authors of dynoxide (October and November 2026).
"""

import re
from collections.abc import Mapping
from typing import Any, Final

from datamodel.api.operations import OLDER, Wording
from datamodel.api.shape_checks import (
    ECHO_LENGTH_MAX,
    Shapes,
    constraint_failures,
    failure_text,
    failures_message,
)
from datamodel.api.shape_rules import TABLE_NAME_LENGTH_MIN, TABLE_NAME_PATTERN
from datamodel.api.table_names import is_arn, table_name_fault
from datamodel.errors import ValidationError

_MISSING: Final = "Member must not be null"
_BOUND: Final = "Value at '"
"""How the newer layer begins the failure of a bound, and nothing else."""
_OF_TABLE_NAMES: Final = ("Map keys must satisfy constraint", ".tableName' failed")
_NAMES_LAST: Final = ("BatchWriteItem", "TransactGetItems")
"""Operations that report the names of their tables only if all else is right."""


def check_constraints(
    shapes: Shapes, operation: str, shape: str, members: Mapping[str, Any], wording: Wording
) -> None:
    """Check the constraints of a request whose members have the types of their shapes.

    Raises:
        ValidationError: With the failures that the operation reports first.
    """
    failures = constraint_failures(
        shapes, shape, members, names_a_new_table=operation == "CreateTable", wording=wording
    )
    if wording.members:
        if operation == "BatchGetItem" and members.get("RequestItems") == {}:
            rule = "Member must have length greater than or equal to 1"
            failures = [f"{_BOUND}RequestItems' failed to satisfy constraint: {rule}"]
        _check_in_stages(shapes, operation, shape, members, wording, failures)
        return
    if operation in _NAMES_LAST:
        others = [each for each in failures if not any(part in each for part in _OF_TABLE_NAMES)]
        failures = others or failures
    _report(failures)


def _check_in_stages(
    shapes: Shapes,
    operation: str,
    shape: str,
    members: Mapping[str, Any],
    wording: Wording,
    failures: list[str],
) -> None:
    name = members.get("TableName")
    of_name = _name_failures(operation, name) if name and not is_arn(name) else []
    if not failures and not of_name:
        return
    if of_name:
        members = {
            **members,
            "TableName": "x" * TABLE_NAME_LENGTH_MIN,
        }  # so that it is reported once
    if any(each.endswith(_MISSING) for each in failures):
        _report(constraint_failures(shapes, shape, members, wording=OLDER))
    _report(sorted(each for each in failures if each.startswith(_BOUND)))

    def failures_of(*names: str) -> list[str]:
        some = {each: members[each] for each in names if each in members}
        found = constraint_failures(shapes, shape, some, wording=wording)
        found = [each for each in found if not each.endswith(_MISSING)]
        return [*of_name, *found] if "TableName" in names else found

    for member in wording.alone:
        _report(failures_of(member), is_bare=member in wording.bare)
    _report(failures_of(*(members.keys() - wording.last)))
    for member in wording.last:
        _report(failures_of(member), is_bare=member in wording.bare)


def _name_failures(operation: str, name: str) -> list[str]:
    """The failure of a table's name, counted in characters. Only UpdateItem also tells a second one."""
    fault = table_name_fault(name)
    if fault is None:
        return []
    faults = [fault]
    if operation == "UpdateItem" and not re.fullmatch(TABLE_NAME_PATTERN, name):
        faults = list(
            dict.fromkeys((f"satisfy regular expression pattern: {TABLE_NAME_PATTERN}", fault))
        )
    return [
        failure_text(name[:ECHO_LENGTH_MAX], "tableName", f"Member must {each}") for each in faults
    ]


def _report(failures: list[str], *, is_bare: bool = False) -> None:
    if failures:
        raise ValidationError(failures[0] if is_bare else failures_message(failures))
