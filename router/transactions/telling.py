"""Notifies partitions that a transaction has ended, wherever its keys are by now."""

from collections.abc import Callable, Sequence
from functools import partial

from msgspec.structs import replace

from proto.wire.messages import Answer, Written, WrongPartition
from proto.wire.transaction_messages import StepReceived, TransactionStep
from router.routing.partition_map import TableEntry
from router.transactions.partition_requests import OnPartition


class Telling:
    """Sends the steps that end intents, until all partitions have done them.

    This is a class because closures within `WriteTransaction._tell` that call each other would form a cycle. It
    would keep the whole request alive until a garbage collection, which pauses the router.
    """

    __slots__ = (
        "_awaited",
        "_count",
        "_deadline",
        "_done",
        "_has_all",
        "_note",
        "_step",
        "_then",
        "_undone",
    )

    def __init__(
        self,
        step: Callable[[TableEntry, TransactionStep, OnPartition, float], None],
        note: Callable[[TableEntry, int, Written], None],
        then: Callable[[bool], None],
        done: Callable[[], None],
        deadline: float,
    ) -> None:
        """Take the arguments of `WriteTransaction._tell`.

        `step` sends one step; `note` is called for each done one.
        """
        self._step = step
        self._note = note
        self._then = then
        self._done = done
        self._deadline = deadline
        self._awaited: set[int] = set()
        self._count = self._undone = 0
        self._has_all = True

    def send(
        self, steps: Sequence[tuple[TableEntry, TransactionStep]], *, is_awaited: bool
    ) -> None:
        """Send each step to its partition. If `is_awaited`, `then` waits until the steps were received."""
        numbers = range(self._count, self._count + len(steps))
        self._count += len(steps)
        self._undone += len(steps)
        if is_awaited:
            self._awaited.update(numbers)
        for number, (entry, step) in zip(numbers, steps, strict=True):
            answered = partial(self._answered, number, step)
            self._step(entry, step, answered, self._deadline)

    def _answered(
        self,
        number: int,
        step: TransactionStep,
        entry: TableEntry,
        group: int,
        answer: Answer | None,
    ) -> None:
        if isinstance(answer, StepReceived):
            if entry.global_indexes:
                return  # what reads of those wait for is known when it is done
        elif isinstance(answer, WrongPartition):  # it was split, and the intent with it
            parts: dict[int, list[bytes]] = {}
            for key in step.keys:
                parts.setdefault(entry.group_of(key), []).append(key)
            self.send(
                [(entry, replace(step, keys=keys)) for keys in parts.values()],
                is_awaited=number in self._awaited,
            )
            self._undone -= 1
        elif isinstance(answer, Written):
            self._undone -= 1
            self._note(entry, group, answer)
        elif answer is None:
            # Nobody can read the table any more, but its last backup or its other regions may still need this part.
            # So the primary partition keeps its decision, and finishes the transaction itself.
            pass
        elif number in self._awaited:
            self._has_all = False
        if number in self._awaited:
            self._awaited.discard(number)
            if not self._awaited:
                self._then(self._has_all)
        if not self._undone:
            self._done()
