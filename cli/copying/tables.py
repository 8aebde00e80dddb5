"""Copies one table: definition, items by a parallel scan, a count of both sides, and the other settings."""

import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor, as_completed
from dataclasses import dataclass
from typing import Any, Final, TextIO

import msgspec

from cli.copying.definitions import Members, creation, keys_of, left_behind, stream_of
from cli.copying.endpoints import CopyFailed, Endpoint, Refused
from cli.copying.writing import Writer, batches, put_request

STATE_TABLE: Final = "quorate-copy-state"
"""The table at a target in which followers keep their positions and leases."""
ITEMS_STATE_TABLE: Final = "quorate-items-state"
"""The table in which `quorate items` keeps the progress of its jobs."""
UNKNOWN_OPERATION: Final = (
    "UnknownOperationException",
    "InvalidAction",
    "InternalFailure",
    "HTTP 501",
)
"""How emulators say that they lack an operation."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Wishes:
    """The options of a copy, named after their flags, and the monotonic clock for `rate`."""

    now: Callable[[], float]
    parallel: int
    rate: int | None
    into_existing: bool
    on_demand: bool
    no_items: bool
    no_count: bool


class _Page(msgspec.Struct, rename="pascal"):
    count: int
    items: list[msgspec.Raw] = []
    last_evaluated_key: dict[str, Any] | None = None


def list_all(
    endpoint: Endpoint,
    operation: str,
    request: Members,
    member: str,
    tokens: tuple[str, str] = ("NextToken", "NextToken"),
) -> Iterator[Any]:
    """Yield the list `member` of all pages of a listing. `tokens` names the token in an answer and in a request."""
    while True:
        page = endpoint.call(operation, request)
        yield from page.get(member) or ()
        if not page.get(tokens[0]):
            return
        request = request | {tokens[1]: page[tokens[0]]}


def list_tables(endpoint: Endpoint) -> list[str]:
    """The names of all tables but the two state tables, whose rows are true only where they were written."""
    tokens = "LastEvaluatedTableName", "ExclusiveStartTableName"
    names = list_all(endpoint, "ListTables", {}, "TableNames", tokens)
    return [name for name in names if name not in (STATE_TABLE, ITEMS_STATE_TABLE)]


def describe(endpoint: Endpoint, name: str) -> Members | None:
    """A table's description; None if there is no such table."""
    try:
        table = endpoint.call("DescribeTable", {"TableName": name}).get("Table")
    except Refused as refusal:
        if refusal.code == "ResourceNotFoundException":
            return None
        raise
    if not isinstance(table, dict):
        raise CopyFailed(f"{endpoint.url} does not describe a table as DynamoDB does")
    return table


def await_table(endpoint: Endpoint, name: str) -> Members:
    """A table's description, once it is ACTIVE. Raises `CopyFailed` if that takes too long."""
    pauses = endpoint.pauses()
    while (table := describe(endpoint, name)) is None or table["TableStatus"] != "ACTIVE":
        pauses.wait(f"{name} does not become ACTIVE at {endpoint.url}")
    return table


def create_table(endpoint: Endpoint, request: Members, tags: dict[str, str]) -> None:
    """Send CreateTable with tags. It is no error if the table is there: the answer to an attempt may be lost."""
    try:
        endpoint.call("CreateTable", request | ({"Tags": _tag_list(tags)} if tags else {}))
    except Refused as refusal:
        if refusal.code != "ResourceInUseException":
            raise


class TableCopy:
    """The copy of one table. All methods raise `CopyFailed` or `Stopped`."""

    def __init__(
        self, source: Endpoint, target: Endpoint, names: tuple[str, str], wishes: Wishes
    ) -> None:
        """Inspect both sides, and change nothing. `names` are the table's names at the source and at the target."""
        self._source, self._target, self._wishes = source, target, wishes
        self._old, self._new = names
        table = describe(source, self._old)
        if table is None:
            raise CopyFailed(f"there is no table {self._old} at {source.url}")
        self._table = table
        there = describe(target, self._new)
        self._exists = there is not None
        if there is not None and not wishes.into_existing:
            raise CopyFailed(
                f"{self._new} exists at {target.url}: give --into-existing or {self._old}=NEW_NAME"
            )
        if there is not None and list(keys_of(there).items()) != list(keys_of(table).items()):
            raise CopyFailed(
                f"{self._new} at {target.url} has the keys {keys_of(there)}, not {keys_of(table)}"
            )

    def run(self, out: TextIO, err: TextIO) -> bool:
        """Copy the table and print the result. Returns whether all items arrived."""
        lacking: list[str] = []
        tags: dict[str, str] = {}
        self._attempt(
            "tags", lambda: tags.update(tags_of(self._source, self._table)), lacking, is_read=True
        )
        if not self._exists:
            request = creation(self._table, self._new, is_on_demand=self._wishes.on_demand)
            create_table(self._target, request, tags)
        made = await_table(self._target, self._new)
        is_whole = self._wishes.no_items or self._copy_items(out, err)
        # Time to live comes last: it would delete items before they are counted.
        self._attempt("tags", lambda: self._set_tags(made, tags), lacking)
        self._attempt(
            f"the stream of {stream_of(self._table)}", lambda: self._set_stream(made), lacking
        )
        live: Members = {}
        self._attempt(
            "time to live",
            lambda: live.update(time_to_live(self._source, self._old)),
            lacking,
            is_read=True,
        )
        self._attempt("time to live", lambda: self._set_time_to_live(live), lacking)
        behind = left_behind(self._table, await_table(self._target, self._new))
        lacking += [
            each for each in behind if not any(told.startswith(f"{each} (") for told in lacking)
        ]
        if self._wishes.no_items:
            print(f"{self._new}: settings copied", file=out)
        for each in lacking:
            print(f"{self._new}: not copied: {each}", file=out)
        return is_whole

    @staticmethod
    def _attempt(
        what: str, work: Callable[[], None], lacking: list[str], *, is_read: bool = False
    ) -> None:
        """Read or apply one setting. A refusal does not end the copy; a source that cannot have it has none."""
        try:
            work()
        except Refused as refusal:
            if not (is_read and refusal.code in UNKNOWN_OPERATION):
                lacking.append(f"{what} ({refusal})")

    def _copy_items(self, out: TextIO, err: TextIO) -> bool:
        wishes = self._wishes
        writer = Writer(
            self._target, self._new, list(keys_of(self._table)), wishes.rate, wishes.now, err
        )

        def copy_segment(segment: int) -> int:
            for page in self._pages(self._source, self._old, segment, {}):
                for batch in batches(put_request(bytes(item)) for item in page.items):
                    writer.write(batch)
            return 0

        _sum_in_parallel(copy_segment, wishes.parallel, self._source.stop)
        text = f"{self._new}: {writer.written} items copied"
        text += f", {writer.refused} REFUSED" if writer.refused else ""
        is_whole = not writer.refused
        if not wishes.no_count:
            counts = self._count(self._source, self._old), self._count(self._target, self._new)
            if counts == (writer.written, writer.written):
                text += "; both tables have that many"
            else:
                is_whole = False
                text += f"; COUNTS DIFFER: the source has {counts[0]} now, the target {counts[1]}"
        print(text, file=out, flush=True)
        return is_whole

    def _count(self, endpoint: Endpoint, name: str) -> int:
        def count_segment(segment: int) -> int:
            return sum(
                page.count for page in self._pages(endpoint, name, segment, {"Select": "COUNT"})
            )

        return _sum_in_parallel(count_segment, self._wishes.parallel, endpoint.stop)

    def _pages(self, endpoint: Endpoint, name: str, segment: int, more: Members) -> Iterator[_Page]:
        request = {"TableName": name, "ConsistentRead": True, **more}
        if self._wishes.parallel > 1:
            request |= {"Segment": segment, "TotalSegments": self._wishes.parallel}
        while True:
            page: _Page = endpoint.call("Scan", request, _Page)
            yield page
            if not page.last_evaluated_key:
                return
            request["ExclusiveStartKey"] = page.last_evaluated_key

    def _set_tags(self, made: Members, tags: dict[str, str]) -> None:
        """Tag the new table, because some emulators ignore the tags of CreateTable."""
        if tags and not tags.items() <= tags_of(self._target, made).items():
            request = {"ResourceArn": made["TableArn"], "Tags": _tag_list(tags)}
            self._target.call("TagResource", request, object)  # dynalite answers with a string

    def _set_stream(self, made: Members) -> None:
        view = stream_of(self._table)
        if view is not None and stream_of(made) is None:
            stream = {"StreamEnabled": True, "StreamViewType": view}
            self._target.call(
                "UpdateTable", {"TableName": self._new, "StreamSpecification": stream}
            )
            await_table(self._target, self._new)

    def _set_time_to_live(self, live: Members) -> None:
        if live and live != time_to_live(self._target, self._new):
            self._target.call(
                "UpdateTimeToLive", {"TableName": self._new, "TimeToLiveSpecification": live}
            )


def time_to_live(endpoint: Endpoint, name: str) -> Members:
    """Return a table's time to live as UpdateTimeToLive takes it; empty if it is off."""
    live = endpoint.call("DescribeTimeToLive", {"TableName": name}).get("TimeToLiveDescription", {})
    if live.get("TimeToLiveStatus") not in ("ENABLED", "ENABLING"):
        return {}
    return {"Enabled": True, "AttributeName": live["AttributeName"]}


def tags_of(endpoint: Endpoint, table: Members) -> dict[str, str]:
    """Return a table's tags, without AWS's own, which nobody else may set."""
    request = {"ResourceArn": table.get("TableArn", "")}
    tags = list_all(endpoint, "ListTagsOfResource", request, "Tags")
    return {each["Key"]: each["Value"] for each in tags if not each["Key"].startswith("aws:")}


def _tag_list(tags: dict[str, str]) -> list[Members]:
    return [{"Key": key, "Value": value} for key, value in tags.items()]


def _sum_in_parallel(work: Callable[[int], int], count: int, stop: threading.Event) -> int:
    """The sum of `work` for each number below `count`, in a thread each. The first failure stops the others."""
    with ThreadPoolExecutor(count) as pool:
        try:
            return sum(
                each.result() for each in as_completed([pool.submit(work, n) for n in range(count)])
            )
        except BaseException:
            stop.set()
            raise
