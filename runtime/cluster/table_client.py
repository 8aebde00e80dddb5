"""Reads and writes one table by key, for the cluster's own work. Clients' requests go through `router.routing`.

Before each attempt it checks that the table is not locked (`key_gate.py`), and finds the key's partition. It
repeats a request only after `WrongPartition`, as during a split: `client.py` has retried all else until the
timeout. It never repeats a write that may have been executed, which could undo what others wrote in between.
"""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple, TypeVar

import msgspec

from catalog.rows import PartitionRow
from catalog.tables.table_descriptions import TableDescription
from datamodel.items.items import decode_item
from datamodel.items.key_encoding import ITEMS_PART, encode_key, index_of_key
from proto.wire.messages import (
    Action,
    Answer,
    OutcomeUnknown,
    Page,
    Query,
    Reason,
    Refused,
    Write,
    Written,
    WrongPartition,
)
from runtime.cluster.catalog import CatalogClient, CatalogUnavailable
from runtime.cluster.groups import GroupClient, GroupRequest
from runtime.cluster.key_gate import key_refusal
from runtime.cluster.pending_request import WrongPartitionInDoubt

TIMEOUT_S: Final = 5.0
"""Default timeout of an attempt. It outlasts an election between regions."""
PATIENT_TIMEOUT_S: Final = 30.0
"""Timeout for reading a whole table, where one failure loses all that was read. It outlasts a node's restart."""
PAUSES_S: Final = (0.0, 0.05, 0.1, 0.2, 0.5, 1.0, 1.0, 1.0, 1.0)
"""The pauses between attempts. If the attempt after the last one misses its partition too, the call fails."""
WRITE_ACTIONS_MAX: Final = 100
WRITE_BYTES_MAX: Final = 512 << 10
"""A write that exceeds one of these limits is sent in pieces."""

_AnswerT = TypeVar("_AnswerT", bound=Answer)
_decode_bodies = msgspec.json.Decoder(list[msgspec.Raw]).decode


class ItemPage(NamedTuple):
    """Items as JSON, and the range that is left to read. A page may be empty before that range is."""

    bodies: list[bytes]
    start: bytes
    end: bytes


@dataclass(frozen=True, slots=True)
class TableClient:
    """One table of one cluster. A call that fails raises what `failure` makes of a reason for the operator."""

    catalog: CatalogClient
    client: GroupClient
    table: TableDescription
    failure: Callable[[str], Exception]
    timeout_s: float = TIMEOUT_S

    def key_of(self, body: bytes) -> bytes:
        """Return the keyspace key of an item, or of its key attributes."""
        return encode_key(self.table.table_id, self.table.key_schema, decode_item(body))

    async def ask(
        self,
        key: bytes,
        request_for: Callable[[PartitionRow], GroupRequest],
        kind: type[_AnswerT],
        *,
        is_end: bool = False,
        even_if_locked: bool = False,
    ) -> tuple[_AnswerT, PartitionRow]:
        """Ask the partition that owns a key, and return its answer and its row.

        Args:
            key: A keyspace key of the table, or of one of its global indexes.
            request_for: Makes each attempt's request. All go to the leader, except a `Query` that is not strong.
            kind: The answer that is expected.
            is_end: The key ends a range of the table, and the keys just below it are meant.
            even_if_locked: See `write`.
        """
        pauses = iter(PAUSES_S)
        while True:
            refusal = key_refusal(self.catalog.view, self.table.table_id)
            if refusal and not even_if_locked:
                raise self.failure(refusal)
            if (row := self._owner(key, is_end)) is not None:
                request = request_for(row)
                leader = not isinstance(request, Query) or request.strong
                answer = await self.client.request(request, self.timeout_s, leader)
                if isinstance(answer, kind):
                    return answer, row
                if type(answer) is not WrongPartition:
                    raise self.failure(
                        _reason(answer, f"partition {row.group} of table {self.table.name}")
                    )
            if (pause_s := next(pauses, None)) is None:
                raise self.failure(f"the partitions of table {self.table.name} keep moving")
            # A partition that has split names its child, so a split is followed without the catalog.
            if self._owner(key, is_end) == row:
                await asyncio.sleep(pause_s)
                await self._refresh()

    async def page(
        self,
        start: bytes,
        end: bytes,
        size_bytes: int,
        limit: int = 0,
        *,
        reverse: bool = False,
        passes_fence: bool = False,
    ) -> ItemPage:
        """Read the first items of a range strongly, or its last ones, without the entries of local indexes."""
        part = ITEMS_PART if self.table.local_indexes else -1

        def query(row: PartitionRow) -> Query:
            low, high = max(start, row.start), min(end, row.end)
            options = True, reverse, limit, size_bytes
            return Query(0, row.group, low, high, *options, part=part, passes_fence=passes_fence)

        page, row = await self.ask(end if reverse else start, query, Page, is_end=reverse)
        bodies = list(map(bytes, _decode_bodies(b"[%b]" % page.items)))
        last = None if page.last is None else self.key_of(page.last)
        if reverse:
            return ItemPage(bodies, start, last or max(start, row.start))
        return ItemPage(bodies, last + b"\0" if last else min(end, row.end), end)

    async def write(
        self, actions: Sequence[Action], *, even_if_locked: bool = False
    ) -> list[Reason]:
        """Apply actions with distinct keys, each by itself, and return the reasons of those that were refused.

        After a failure any of them may have been applied. Storage nodes need only a table's public key to store new
        items, so those can be written `even_if_locked`.
        """
        assert not self.table.local_indexes, "their entries would not be written"
        left, reasons = sorted(actions, key=lambda action: action.key), list[Reason]()

        def write(row: PartitionRow) -> Write:
            request_id = self.client.next_request_id()
            return Write(0, row.group, request_id, _first_piece(left, row), each=True)

        while left:
            done, row = await self.ask(left[0].key, write, Written, even_if_locked=even_if_locked)
            reasons += (each for each in done.reasons if each.code != "None")
            del left[: len(_first_piece(left, row))]
        return reasons

    def _owner(self, key: bytes, is_end: bool) -> PartitionRow | None:
        rows = self.catalog.view.partitions(self.table.table_id, 0 if is_end else index_of_key(key))
        if is_end:
            return next((row for row in rows if row.start < key <= row.end), None)
        return rows.find(key)

    async def _refresh(self) -> None:
        try:
            found = await self.catalog.refresh_table(self.table.name)
        except CatalogUnavailable as error:
            raise self.failure(f"the catalog does not answer: {error}") from error
        if found is None or found.table_id != self.table.table_id:
            raise self.failure(f"table {self.table.name} has been deleted or replaced")


def _reason(answer: Answer, partition: str) -> str:
    if isinstance(answer, Refused):
        return (
            answer.message or answer.code
        )  # unchanged: another region compares that of a refused pull
    if isinstance(answer, OutcomeUnknown | WrongPartitionInDoubt):
        return f"{partition} may or may not have taken a write"
    return f"{partition} does not answer"


def _first_piece(actions: Sequence[Action], row: PartitionRow) -> list[Action]:
    """Return the first actions that one write can take to the partition of the very first."""
    piece: list[Action] = []
    size = 0
    for action in actions[:WRITE_ACTIONS_MAX]:
        size += action.size
        if piece and (size > WRITE_BYTES_MAX or not row.owns(action.key)):
            break
        piece.append(action)
    return piece
