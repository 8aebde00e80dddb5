"""Is a recorded history of one object linearizable? (Herlihy & Wing 1990; search as Wing & Gong 1993 with
the memoisation of Lowe 2017.)

An operation has an invocation and a completion time. One whose outcome its client never learnt has no
completion: it may take effect at any moment after its invocation, or never. The checker looks for one order
of the operations that respects real time and that the sequential model accepts.

Operations of unknown outcome are what makes the search long. They are tried only where known ones lead no further,
and of equal ones (adding 1, deleting) only the oldest is, for it may stand wherever another one may. Since each may
come later or never, a row of them is tried only right before a known operation that it matters to.
"""

import math
from collections.abc import Callable, Hashable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any

State = Hashable
# (state, operation) -> the next state, or None when the model forbids the recorded result.
Model = Callable[[Any, "Operation"], "tuple[State] | None"]


@dataclass(frozen=True, slots=True)
class Operation:
    """One call of one client. `completed` is infinite and `result` None when the outcome is unknown."""

    kind: str
    argument: Any
    result: Any
    invoked: float
    completed: float = math.inf

    @property
    def is_unknown(self) -> bool:
        """Whether the client never learnt what happened."""
        return math.isinf(self.completed)


REPLACING = frozenset({"write", "delete", "exchange", "take"})
"""The operations which, if their outcome is unknown, leave a state that owes nothing to the one before."""


def register_model(state: Any, operation: Operation) -> "tuple[State] | None":
    """A register with reads, writes, increments and compare-and-set; the initial state is None (absent)."""
    kind, argument, result = operation.kind, operation.argument, operation.result
    unknown = operation.is_unknown
    if kind == "read":
        return (state,) if unknown or result == state else None
    if kind == "write":
        return (argument,)
    if kind == "delete":
        return (None,)
    if kind == "add":  # result: the new value
        new = (state or 0) + argument
        return (new,) if unknown or result == new else None
    if kind == "create":  # a put that expects absence; result: whether it was done
        if unknown:
            return (argument,) if state is None else (state,)
        if result:
            return (argument,) if state is None else None
        return (state,) if state is not None else None
    raise AssertionError(f"no such operation: {kind}")


def _rows_of_unknown(
    unknown: dict[int, Operation], taken: int, state: State, model: Model
) -> Iterator[tuple[int, State]]:
    """Yield what each row of these operations takes, by position, and the state that it leaves.

    Every operation of a row changes the state. Only the first may replace it, or those before could be left out.
    """
    rows, seen = [(taken, state)], set()
    while rows:
        bits, before = rows.pop()
        oldest: dict[object, int] = {}
        for position, operation in unknown.items():
            if not bits >> position & 1 and (bits == taken or operation.kind not in REPLACING):
                oldest.setdefault((operation.kind, operation.argument), position)
        for position in oldest.values():
            step = model(before, unknown[position])
            if step is not None and step != (before,):
                row = bits | 1 << position, step[0]
                if row not in seen:
                    seen.add(row)
                    rows.append(row)
                    yield row


def _next_steps(
    operations: list[Operation], taken: int, state: State, model: Model
) -> Iterator[tuple[int, State]]:
    """Yield the ways to take one more known operation: first directly, and then behind unknown ones."""
    # An operation may come next if no other pending one completed before it was invoked.
    horizon = math.inf
    pending = {}
    for position, operation in enumerate(operations):
        if taken >> position & 1:
            continue
        if operation.invoked > horizon:
            break
        pending[position] = operation
        horizon = min(horizon, operation.completed)
    unknown = {p: o for p, o in pending.items() if o.is_unknown and o.invoked <= horizon}
    direct = {
        p: model(state, o) for p, o in pending.items() if not o.is_unknown and o.invoked <= horizon
    }
    for position, step in direct.items():
        if step is not None:
            yield taken | 1 << position, step[0]
    for bits, left in _rows_of_unknown(unknown, taken, state, model):
        for position, without in direct.items():
            step = model(left, operations[position])
            # If it keeps the state with or without the row, the row can as well follow it.
            can_follow = (without, step) == ((state,), (left,))
            if step not in (None, without) and not can_follow:
                yield bits | 1 << position, step[0]


def find_violation(
    history: Sequence[Operation],
    model: Model = register_model,
    initial: State = None,
    steps_max: int = 2_000_000,
) -> str | None:
    """None when some legal order exists; otherwise a description of the point no order gets past.

    Raises:
        RuntimeError: The search took more than `steps_max` steps (make the history shorter).
    """
    operations = [o for o in history if not (o.is_unknown and o.kind == "read")]
    operations.sort(key=lambda o: o.invoked)
    count = len(operations)
    done_mask = 0
    for position, operation in enumerate(operations):
        if not operation.is_unknown:
            done_mask |= 1 << position
    seen: set[tuple[int, State]] = set()
    # Depth-first over (set of linearized operations, state). Each entry yields those that can follow one of them.
    stack: list[Iterator[tuple[int, State]]] = [iter([(0, initial)])]
    best = 0
    steps = 0
    while stack:
        if (reached := next(stack[-1], None)) is None:
            stack.pop()
            continue
        taken, state = reached
        if taken & done_mask == done_mask:
            return None
        if (taken, state) in seen:
            continue
        seen.add((taken, state))
        steps += 1
        if steps > steps_max:
            raise RuntimeError(f"undecided after {steps_max} steps over {count} operations")
        best = max(best, (taken & done_mask).bit_count())
        stack.append(_next_steps(operations, taken, state, model))
    stuck = [o for o in operations if not o.is_unknown][best : best + 5]
    return f"no legal order beyond {best} of {count} operations; around: {stuck}"
