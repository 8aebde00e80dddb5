"""Tells from an update expression alone whether a second application leaves an item as the first did. Pure.

The answer errs towards no, which costs a transaction and never a wrong item.
"""

from collections.abc import Mapping, Sequence

from datamodel.expressions.checker import check_update
from datamodel.expressions.syntax_tree import Action, Arithmetic, Function, Operand, Path, Value
from datamodel.expressions.update_parser import parse_update_text
from datamodel.items.items import Item

_KIND = "UpdateExpression"
_DEFAULTING = "if_not_exists"


def obstacle_to_repeating(text: str, names: Mapping[str, str], values: Item) -> str:
    """Return what a valid update does that must not be done twice, as a clause; empty if there is nothing."""
    actions, _ = check_update(_KIND, parse_update_text(_KIND, text), names)
    assert actions is not None, "the update is valid"
    for action in actions:
        name, value = action.path.elements[0], action.value
        # REMOVE moves the next element up, and SET beyond the end appends.
        if isinstance(action.path.elements[-1], int):
            return f"it changes an element of a list in {name}"
        if action.section == "ADD" and isinstance(value, Value) and "N" in values[value.name]:
            return f"it adds to the number {name}"
        if value is not None and not _keeps_own_value(action) and not _is_stable(value, actions):
            return f"it computes {name} from a value that it changes"
    return ""


def _keeps_own_value(action: Action) -> bool:
    """Whether it is `SET a = if_not_exists(a, ...)`."""
    value = action.value
    return (
        isinstance(value, Function)
        and value.name == _DEFAULTING
        and value.arguments[0] == action.path
    )


def _is_stable(operand: Operand | Arithmetic, actions: Sequence[Action]) -> bool:
    """Whether an operand has the same value after the actions, or makes the table refuse them."""
    match operand:
        case Path():
            # This is a renaming: the second time, what it reads is missing.
            is_removed = any(
                each.section == "REMOVE" and _is_within(operand, each.path) for each in actions
            )
            return is_removed or _is_untouched(operand, actions)
        case Function(name, (Path() as path, default)) if name == _DEFAULTING:
            return _is_untouched(path, actions) and _is_stable(default, actions)
        case Function(_, arguments):
            return all(_is_stable(each, actions) for each in arguments)
        case Arithmetic(_, left, right):
            return _is_stable(left, actions) and _is_stable(right, actions)
        case _:
            return True


def _is_untouched(path: Path, actions: Sequence[Action]) -> bool:
    return not any(_is_within(path, each.path) or _is_within(each.path, path) for each in actions)


def _is_within(path: Path, outer: Path) -> bool:
    return path.elements[: len(outer.elements)] == outer.elements
