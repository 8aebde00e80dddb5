"""Global secondary and vector indexes. UpdateTable creates or deletes one at a time, and changes none."""

from typing import Any, Final

from cli.applying.planning.steps import Draft, Step
from cli.applying.rules import described
from cli.applying.settings import Setting
from cli.applying.wanted import Mention, global_indexes, is_on_demand, is_vector
from cli.client.definitions import Members, creation
from datamodel.errors import DynamoDBError

_FIXED: Final = (
    "KeySchema",
    "Projection",
    "VectorAttribute",
    "Dimensions",
    "DistanceFunction",
    "SearchSchema",
)
"""The members of an index that cannot change."""


def names(table: Members) -> list[str]:
    """The names of all indexes of a description, local ones too."""
    local = [each["IndexName"] for each in table.get("LocalSecondaryIndexes", ())]
    return [*local, *global_indexes(table)]


def identity(index: Members, table: Members) -> Members:
    """What cannot change of an index of a described table, in a form that can be compared."""
    fixed: dict[str, Any] = {name: index.get(name) for name in _FIXED}
    # The order of filters means nothing; that of keys does.
    fixed["SearchSchema"] = sorted(
        index.get("SearchSchema", ()), key=lambda it: it["AttributeName"]
    )
    return fixed | {"attribute types": _types(index, table)}


def _types(index: Members, table: Members) -> dict[str, str]:
    used = {
        it["AttributeName"] for it in (*index.get("KeySchema", ()), *index.get("SearchSchema", ()))
    }
    defined = table["AttributeDefinitions"]
    return {
        it["AttributeName"]: it["AttributeType"] for it in defined if it["AttributeName"] in used
    }


def plan_indexes(draft: Draft) -> tuple[list[Step], list[Step]]:
    """Return the steps that must come before a change of the billing mode, and those that come after it.

    Queries fail while their index is missing. So new indexes are built before old ones go, and an index that
    changes is built again right after it is deleted. Only if the old and the new indexes cannot exist together, or
    the billing mode changes, do all deletions come first.
    """
    table, target = draft.table, draft.wanted.described
    old, new = global_indexes(table), global_indexes(target)
    changes = {name: _differences(name, table, target) for name in new if name in old}
    changed = [name for name in changes if changes[name]]
    added = [name for name in new if name not in old]
    extra = [name for name in old if name not in new]
    stale = [name for name in extra if draft.takes_back(Mention(Setting.INDEXES, name))]
    kept = [name for name in extra if name not in stale]
    draft.new_indexes, draft.stale_indexes = {*added, *changed}, set(stale)
    for name in kept:
        draft.plan.notes.append(
            f"the index {name} is in no template, and stays; --prune deletes it"
        )
    if problem := _conflict(table, kept, target, list(new)):
        draft.plan.obstacles.append(f"{problem}; --prune deletes the indexes that no template has")

    def deletion(name: str) -> Step:
        reason = f", to change its {' and '.join(changes[name])}" if name in changed else ""
        request = {"TableName": draft.plan.name} | _update(old[name], "Delete", {"IndexName": name})
        loss = "queries of the index" + " until it is built again" * (name in changed)
        return Step(
            f"delete the index {name}{reason}",
            "UpdateTable",
            request,
            Mention(Setting.INDEXES, name),
            loss,
        )

    creations = {name: _creation(name, draft) for name in (*added, *changed)}
    if (
        is_on_demand(table) != is_on_demand(target)
        or _conflict(table, list(old), target, added)
        or _conflict(table, extra, target, list(new))
        or any(_conflict(table, list(old.keys() - {name}), target, [name]) for name in changed)
    ):
        return [deletion(name) for name in (*stale, *changed)], list(creations.values())
    steps = [creations[name] for name in added]
    for name in changed:
        steps += [deletion(name), creations[name]]
    return [], steps + [deletion(name) for name in stale]


def _differences(name: str, table: Members, target: Members) -> list[str]:
    old, new = (identity(global_indexes(each)[name], each) for each in (table, target))
    differing = [member for member in new if old[member] != new[member]]
    return [member for member in differing if member in _FIXED] or differing


def _creation(name: str, draft: Draft) -> Step:
    definition = draft.wanted.definition
    index = global_indexes(definition)[name]
    request = {"TableName": draft.plan.name} | _update(index, "Create", index)
    if types := _types(index, definition):
        request["AttributeDefinitions"] = _definitions(types)
    return Step(f"create the index {name}", "UpdateTable", request)


def _update(index: Members, action: str, members: Members) -> Members:
    kind = "VectorIndexUpdates" if is_vector(index) else "GlobalSecondaryIndexUpdates"
    return {kind: [{action: members}]}


def _definitions(types: dict[str, str]) -> list[Members]:
    return [{"AttributeName": name, "AttributeType": kind} for name, kind in types.items()]


def _conflict(table: Members, old: list[str], target: Members, new: list[str]) -> str:
    """Say why some indexes of the live table cannot exist beside some of the wanted one; empty if they can."""
    if not old:
        return ""
    types: dict[str, str] = {}
    for part in (target, *target.get("LocalSecondaryIndexes", ())):
        types |= _types(part, target)
    both = []
    for owner, chosen in ((target, new), (table, old)):
        for index in map(global_indexes(owner).__getitem__, chosen):
            both.append(index)
            for attribute, kind in _types(index, owner).items():
                if types.setdefault(attribute, kind) != kind:
                    return (
                        f"the index {index['IndexName']} needs {attribute} to have the type {kind}"
                    )
    together = target | {
        "AttributeDefinitions": _definitions(types),
        "GlobalSecondaryIndexes": [each for each in both if not is_vector(each)],
        "VectorIndexes": [each for each in both if is_vector(each)],
    }
    try:
        described(creation(together, target["TableName"], is_on_demand=False))
    except DynamoDBError as error:
        return f"the template does not go together with the index {', '.join(old)}: {error.message}"
    return ""
