"""Faults on request."""

from base64 import b64encode
from collections.abc import Mapping, Sequence
from contextlib import suppress
from decimal import Decimal
from typing import Self, SupportsBytes, TypedDict, Unpack

from quorate.testing._control import Control


class Selection(TypedDict, total=False):
    """Which requests a fault hits. All conditions must hold; without any, it hits every read and write of items.

    Attributes:
        operation: A name such as "PutItem", or "reads" or "writes", or several of these.
        table: The name of a table.
        index: The name of the index that is read.
        key: A whole key or a partition key, as plain values or in DynamoDB's JSON.
        times: Stop after so many hits. Each retry of an SDK is a request. Default: no limit.
        skip: Let so many matching requests pass first.
        probability: The chance that a matching request is hit, from 0 to 1. Default: 1.
        seed: Seeds that chance: the same requests in the same order are hit in every run. Default: 0.
    """

    operation: str | Sequence[str]
    table: str
    index: str
    key: Mapping[str, object]
    times: int | None
    skip: int
    probability: float
    seed: int


class Fault:
    """A fault in force. As a context manager, it is removed at the end of the block."""

    def __init__(self, control: Control, fault_id: int) -> None:
        self._control = control
        self._route = f"faults/{fault_id}"
        self._final_hits: int | None = None

    @property
    def hits(self) -> int:
        """How many requests it has hit. Raises LookupError if a reset or `Faults.clear` removed it."""
        if self._final_hits is not None:
            return self._final_hits
        return int(self._control.call("GET", self._route)["hits"])

    def remove(self) -> None:
        """Take it out of force, if it still is. `hits` keeps its value."""
        with suppress(LookupError):
            self._final_hits = self._control.call("DELETE", self._route)["hits"]

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.remove()


class Faults:
    """Adds faults, which take effect at once. Each method raises ValueError for a wrong `Selection`."""

    def __init__(self, control: Control) -> None:
        self._control = control

    def throttle(self, **selection: Unpack[Selection]) -> Fault:
        """Refuse requests for lack of throughput, with the error of the table's billing mode."""
        return self._add("throttle", selection)

    def unprocessed(self, items: int = 1, **selection: Unpack[Selection]) -> Fault:
        """Leave the last `items` matching items of a batch unprocessed, but never the whole batch."""
        return self._add("unprocessed", selection, items=items)

    def conflict(self, *, replicated: bool = False, **selection: Unpack[Selection]) -> Fault:
        """Cancel transactions and refuse writes as if another transaction held their items.

        With `replicated`, refuse puts, updates, deletes and batches of them with `ReplicatedWriteConflictException`
        instead, as a strong table on AWS does while another region writes the item.
        """
        return self._add("conflict", selection, replicated=replicated)

    def error(self, *, after: bool = False, **selection: Unpack[Selection]) -> Fault:
        """Answer `InternalServerError`. With `after`, the request takes effect first."""
        return self._add("error", selection, after=after)

    def disconnect(self, *, after: bool = False, **selection: Unpack[Selection]) -> Fault:
        """Cut the connection without an answer. With `after`, the request takes effect first."""
        return self._add("disconnect", selection, after=after)

    def delay(
        self, seconds: float, *, after: bool = False, **selection: Unpack[Selection]
    ) -> Fault:
        """Hold requests for up to 300 real seconds. With `after`, execute them at once and hold the answer."""
        return self._add("delay", selection, seconds=seconds, after=after)

    def stale(self, **selection: Unpack[Selection]) -> Fault:
        """Let eventually consistent reads see the data as it is now, and miss all later writes."""
        return self._add("stale", selection)

    def clear(self) -> None:
        """Remove all faults."""
        self._control.call("DELETE", "faults")

    def _add(self, kind: str, selection: Selection, **options: object) -> Fault:
        rule = {**selection, **options, "kind": kind}
        if isinstance(key := selection.get("key"), Mapping):
            rule["key"] = {name: _as_json(value) for name, value in key.items()}
        return Fault(self._control, self._control.call("POST", "faults", rule)["id"])


def _as_json(value: object) -> object:
    match value:
        case bool():
            return value  # the server says what is wrong with it
        case int() | Decimal():
            return {"N": str(value)}
        case {"B": bytes() as data} | (bytes() as data):
            return {"B": b64encode(data).decode()}
        case SupportsBytes():  # such as boto3's `Binary`
            return _as_json(bytes(value))
        case _:
            return value
