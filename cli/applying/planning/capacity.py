"""Billing mode, provisioned and warm throughput, on-demand limits, and the class."""

from typing import Final

from catalog.scaling.targets import Place, Side
from cli.applying.planning.scaling import remaining
from cli.applying.planning.steps import Draft, part_name
from cli.applying.settings import Setting
from cli.applying.wanted import Mention, class_of, is_on_demand, throughput_parts
from cli.client.definitions import Members

_UNITS: Final[dict[Side, str]] = {"read": "ReadCapacityUnits", "write": "WriteCapacityUnits"}
_LIMITS: Final = ("MaxReadRequestUnits", "MaxWriteRequestUnits")
_NO_LIMIT: Final = -1


def in_words(table: Members) -> str:
    """The billing mode and the throughput of a described table."""
    return "on-demand capacity" if is_on_demand(table) else _shown(table["ProvisionedThroughput"])


def _shown(units: Members) -> str:
    return f"{units['ReadCapacityUnits']} read and {units['WriteCapacityUnits']} write units"


def add_throughput(draft: Draft) -> None:
    """Add the steps for the table and for the indexes that it keeps. A new index is created with its own."""
    leaving = draft.new_indexes | draft.stale_indexes
    parts = {name: it for name, it in throughput_parts(draft.table).items() if name not in leaving}
    was_on_demand, will_be = is_on_demand(draft.table), is_on_demand(draft.wanted.described)
    if will_be and not was_on_demand:
        draft.update("switch to on-demand capacity", {"BillingMode": "PAY_PER_REQUEST"})
    elif was_on_demand and not will_be:
        _add_provisioning(draft, [name for name in parts if name is not None])
    for name, wanted in throughput_parts(draft.wanted.described).items():
        if name not in parts:
            continue
        if will_be:
            _add_limits(draft, name, parts[name], wanted)
        elif not was_on_demand:
            _add_units(draft, name, parts[name], wanted)
        _add_warm(draft, name, parts[name])


def _add_provisioning(draft: Draft, indexes: list[str]) -> None:
    """The switch to provisioned needs units for every index. One that no template has gets the table's."""
    wanted = throughput_parts(draft.wanted.described)

    def units(index: str | None) -> Members:
        found = {}
        for side, member in _UNITS.items():
            scaling = draft.wanted.scaling.get(Place(draft.plan.name, index, side))
            given = wanted.get(index, wanted[None])["ProvisionedThroughput"][member]
            found[member] = (scaling and scaling.seed) or given
        return {"ProvisionedThroughput": found}

    members = {"BillingMode": "PROVISIONED", **units(None)}
    if updates := [{"Update": {"IndexName": name, **units(name)}} for name in indexes]:
        members["GlobalSecondaryIndexUpdates"] = updates
    draft.update(f"switch to {_shown(members['ProvisionedThroughput'])}", members)


def _of_part(index: str | None, members: Members) -> Members:
    if index is None:
        return members
    return {"GlobalSecondaryIndexUpdates": [{"Update": {"IndexName": index, **members}}]}


def _add_units(draft: Draft, index: str | None, live: Members, wanted: Members) -> None:
    """Units that auto scaling sets are no drift, whoever has registered their target."""
    scaled = draft.wanted.scaling.keys() | remaining(draft).keys()
    old = {member: live["ProvisionedThroughput"][member] for member in _UNITS.values()}
    new = old | {
        member: wanted["ProvisionedThroughput"][member]
        for side, member in _UNITS.items()
        if Place(draft.plan.name, index, side) not in scaled
    }
    if new != old:
        text = f"give {part_name(index)} {_shown(new)}, instead of {_shown(old)}"
        draft.update(text, _of_part(index, {"ProvisionedThroughput": new}))


def _add_limits(draft: Draft, index: str | None, live: Members, wanted: Members) -> None:
    mention = Mention(Setting.LIMITS, index or "")
    if "OnDemandThroughput" not in wanted and not draft.takes_back(mention):
        return
    old, new = (
        {name: each.get("OnDemandThroughput", {}).get(name, _NO_LIMIT) for name in _LIMITS}
        for each in (live, wanted)
    )
    if new != old:
        read, write = ("unlimited" if it == _NO_LIMIT else f"at most {it}" for it in new.values())
        text = f"allow {part_name(index)} {read} read and {write} write units"
        draft.update(text, _of_part(index, {"OnDemandThroughput": new}), mention)


def _add_warm(draft: Draft, index: str | None, live: Members) -> None:
    """Warm throughput cannot fall, and rises by itself with the provisioned one. So more than wanted is a match."""
    wanted = throughput_parts(draft.wanted.definition)[index].get("WarmThroughput", {})
    present = live.get("WarmThroughput", {})
    if higher := {name: it for name, it in wanted.items() if it > present.get(name, 0)}:
        shown = " and ".join(f"{name} {it}" for name, it in higher.items())
        text = f"raise the warm throughput of {part_name(index)} to {shown}"
        draft.update(text, _of_part(index, {"WarmThroughput": higher}))


def add_class(draft: Draft) -> None:
    """Add the step for the table's class."""
    mention = Mention(Setting.CLASS)
    if "TableClass" in draft.wanted.definition or draft.takes_back(mention):
        new = class_of(draft.wanted.described)
        if new != class_of(draft.table):
            draft.update(f"change the class to {new}", {"TableClass": new}, mention)
