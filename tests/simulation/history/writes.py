"""The writes that clients sent for each item, and the states and changes that these explain.

A write is done once, between its request and its acknowledgement. Without an acknowledgement it is done at any
later time, or never. Conditions are not evaluated here: the answer says whether one held.
"""

import math
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from tests.simulation.history.calls import Call
from tests.support.clients.environment import Json

State = Json | None
"""An item, or None if it is missing."""


@dataclass(eq=False)
class Write:
    """A write of an item or of a setting. It replaces the state with `value`, unless it is an `update`."""

    sent: float
    acknowledged: float
    value: Any = None
    update: Json | None = None

    def applied_to(self, before: State) -> State:
        """Return the state after this write."""
        if self.update is None:
            return self.value
        item, values = before or self.update["Key"], self.update.get("ExpressionAttributeValues")
        match self.update["UpdateExpression"].replace(",", "").split():
            case ["ADD", *pairs]:
                return item | {
                    name: {"N": str(int(item.get(name, {"N": 0})["N"]) + int(values[value]["N"]))}
                    for name, value in zip(pairs[::2], pairs[1::2], strict=True)
                }
            case ["SET", "v[1]", "=", "v[0]"]:
                return item | {"v": {"L": item["v"]["L"][:1] * 2}} if "v" in item else before
            case ["SET", name, "=", value]:
                return item | {name: values[value]}
            case ["SET", name, "=", value, other, "=", other_value]:
                return item | {name: values[value], other: values[other_value]}
            case ["SET", name, "=", value, "REMOVE", gone]:
                return {each: item[each] for each in item if each != gone} | {name: values[value]}
        raise AssertionError(f"the history has no rule for {self.update}")


class Change(NamedTuple):
    """A change that an item was seen to undergo, at a time of the simulator."""

    at: float
    before: State
    after: State
    is_expiry: bool = False


class Stamped(NamedTuple):
    """A change, the product's stamp for it, and the result of `clocks.leads_of` when it was seen."""

    change: Change
    stamp_us: int
    leads_s: tuple[float, float]


def name_of(item: Json) -> str:
    """Return the last part of an item's key, which the simulators' clients keep unique in a table."""
    return item.get("sk", item["pk"])["S"]


def writes_by_item(calls: Iterable[Call], table: str) -> dict[str, list[Write]]:
    """Return the writes to a table that were not refused. All attempts under one token are one write."""
    found: dict[str, dict[object, Write]] = defaultdict(dict)
    for call in calls:
        for action, acknowledged in () if call.is_refused else _actions(call, table):
            update = action if "UpdateExpression" in action else None
            write = found[name_of(action.get("Item") or action["Key"])].setdefault(
                call.members.get("ClientRequestToken", call),
                Write(call.sent, acknowledged, action.get("Item"), update),
            )
            write.acknowledged = min(write.acknowledged, acknowledged)
    return {name: list(writes.values()) for name, writes in found.items()}


def _actions(call: Call, table: str) -> Iterator[tuple[Json, float]]:
    """Yield each put, update and deletion that a call has for a table, and when it was acknowledged."""
    match call.operation:
        case "PutItem" | "UpdateItem" | "DeleteItem" if call.members["TableName"] == table:
            yield call.members, call.acknowledged
        case "BatchWriteItem":
            left = call.answer.get("UnprocessedItems", {}).get(table, ())
            for request in call.members["RequestItems"].get(table, ()):
                (action,) = request.values()
                yield action, math.inf if request in left else call.acknowledged
        case "TransactWriteItems":
            for request in call.members["TransactItems"]:
                ((kind, action),) = request.items()
                if kind != "ConditionCheck" and action["TableName"] == table:
                    yield action, call.acknowledged


def latest(writes: Iterable[Write]) -> list[Write]:
    """Return the writes that may have been done last. A write of None stands for the beginning."""
    writes = [Write(-math.inf, -math.inf), *writes]
    newest = max(each.sent for each in writes if each.acknowledged < math.inf)
    return [each for each in writes if each.acknowledged >= newest]


def last_states(writes: Sequence[Write], may_expire: Callable[[Json], bool]) -> list[State]:
    """Return the states in which an item may end. Its updates must all add the same, or all set the same path."""
    states: list[State] = []
    for base in latest(each for each in writes if each.update is None):
        possible = [each for each in writes if each.update and each.acknowledged >= base.sent]
        certain = sum(
            base.acknowledged < each.sent and each.acknowledged < math.inf for each in possible
        )
        if possible and possible[0].update["UpdateExpression"].startswith("ADD"):
            counts = [base.value]
            for each in possible:
                counts.append(each.applied_to(counts[-1]))
            states += counts[certain:]
            continue
        passed = [base.value, *(each.applied_to(base.value) for each in possible)]
        starts = [base.value, None] if any(map(may_expire, filter(None, passed))) else [base.value]
        states += [] if certain else [base.value]
        states += [
            each.applied_to(start) for each in latest(possible) if each.update for start in starts
        ]
    return [*states, None] if any(map(may_expire, filter(None, states))) else states


def why_unexplained(changes: Sequence[Change], writes: Sequence[Write]) -> str:
    """Return which change of an item no client has asked for, or which acknowledged write was not done.

    The result is empty if they agree. Whether an expiry was due is for the caller to judge.
    """
    # Of several writes that explain a change, the one that is acknowledged first can explain the fewest later ones.
    left = sorted(writes, key=lambda each: each.acknowledged)
    for change in (each for each in changes if not each.is_expiry):
        for write in left:
            is_open = write.sent <= change.at <= write.acknowledged
            if is_open and write.applied_to(change.before) == change.after:
                left.remove(write)
                break
        else:
            return f"nobody has asked for {change}"
    for write in (each for each in left if each.acknowledged < math.inf):
        states = [None, *(each.after for each in changes if each.at < write.sent)][-1:]
        states += [each.after for each in changes if write.sent <= each.at <= write.acknowledged]
        if all(write.applied_to(state) != state for state in states):
            return f"{write} was not done"
    return ""


def why_misdated(changes: Iterable[Stamped], calls: Iterable[Call], table: str) -> str:
    """Return which change has a stamp that no clock showed while its request was open; empty if none has."""
    writes = writes_by_item(calls, table)
    for change, stamp_us, (least_s, most_s) in changes:
        spans = [
            (each.sent + least_s, min(each.acknowledged, change.at) + most_s)
            for each in writes.get(name_of(change.after or change.before), ())
            if each.sent <= change.at and each.applied_to(change.before) == change.after
        ]
        if not any(first <= stamp_us / 1e6 <= last for first, last in spans):
            return f"{change} has the stamp {stamp_us}, and was asked for during {spans}"
    return ""
