"""What is stored of a job of `quorate items`, and the table that holds it.

The state table is at the same endpoint as the items, because a transaction may write to both. Its keys are
`table_name` and `row_name`. Each row has its `version`, and JSON in `content`:

    job/NAME                           the `Job`. All releases must compute its digest alike
    RUN_ID/segment/NUMBER              a `Position`; `holder` and `commits` are attributes, for conditions
    RUN_ID/refused/SEGMENT/COMMITS/N   keys that one batch has left out, with the reasons; found by the prefix

Only the holder of a segment's row can move its position. A process that resumes a job makes itself the holder at
once, without a lease and without a clock. From then on every transaction of an earlier process fails, whether that
process is still running or its last request is still on its way. Of single writes, it can finish one batch.
"""

import copy
import secrets
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple, TypeVar

import msgspec

from cli.base.failures import CommandFailed
from cli.client.definitions import Members, keys_of
from cli.client.endpoints import Endpoint, Refused
from cli.client.passing_errors import RETRIED, cause_of
from cli.client.replicator_state import Key
from cli.client.tables import ITEMS_STATE_TABLE, await_table, create_table, describe
from cli.items.reading import Position

VERSION: Final = 1
CONDITION_FAILED: Final = "ConditionalCheckFailed"
_REFUSED_PER_ROW: Final = 25
"""So that long keys do not make a row larger than an item may be."""
_KEYS: Final = {"table_name": "S", "row_name": "S"}

_T = TypeVar("_T")


class JobLost(CommandFailed):
    """Another process has taken the job over, or has removed it."""


class Job(msgspec.Struct, frozen=True, kw_only=True):
    """A job's own row. Times are Unix seconds, and only for people.

    Attributes:
        run_id: A random text in the names of its other rows. No late request can reach a later job of its name.
        digest: That of its task.
        summary: Its expressions, without their values.
        finished_at: When a process saw that all segments were done; 0 until then.
    """

    name: str
    run_id: str
    action: str
    digest: str
    summary: str
    segments: int
    started_at: float
    finished_at: float = 0.0


class RefusedItem(msgspec.Struct, frozen=True):
    """The key of an item that the table would not take, and the table's reason."""

    key: Key
    reason: str


class Reason(msgspec.Struct, rename="pascal"):
    """What a cancelled transaction says about one of its actions."""

    code: str | None = None
    message: str | None = None

    @property
    def is_passing(self) -> bool:
        """Whether the action may succeed in another attempt."""
        if self.code is None or self.code == "None":  # another action was the cause
            return True
        return cause_of("TransactWriteItems", self.code) in RETRIED


class _Cancelled(msgspec.Struct, rename="pascal"):
    cancellation_reasons: list[Reason]


def reasons_of(refusal: Refused, actions: int) -> list[Reason]:
    """Return the reason for each action of a cancelled transaction. Raises the refusal if it is any other."""
    try:
        reasons = msgspec.json.decode(refusal.body, type=_Cancelled).cancellation_reasons
    except msgspec.MsgspecError:
        reasons = []
    if refusal.code != "TransactionCanceledException" or len(reasons) != actions:
        raise refusal
    return reasons


class _Segment(NamedTuple):
    holder: str
    position: Position


class JobTable:
    """The rows about one table's jobs, as one process sees them. All methods raise `CommandFailed` or `Stopped`."""

    def __init__(self, endpoint: Endpoint, table_name: str) -> None:
        self._endpoint = endpoint
        self._table_name = table_name
        self._holder = secrets.token_hex(8)

    def through(self, endpoint: Endpoint) -> "JobTable":
        """Return the same holder's view through another client."""
        other = copy.copy(self)
        other._endpoint = endpoint
        return other

    def jobs(self) -> list[Job]:
        """Return the table's jobs, by name."""
        try:
            return [self._decode(row, Job) for row in self._rows("job/")]
        except Refused as refusal:
            if refusal.code == "ResourceNotFoundException":
                return []
            if refusal.code == "ValidationException":
                table = describe(self._endpoint, ITEMS_STATE_TABLE)
                if table is not None and keys_of(table) != _KEYS:
                    raise CommandFailed(
                        f"{ITEMS_STATE_TABLE} at {self._endpoint.url} is somebody else's table: jobs need that name"
                    ) from None
            raise

    def check_can_transact_with(self, table: Members) -> None:
        """Raise `CommandFailed` for a strong table unless the state table is strong too.

        A state table that is missing is created, so that the user can make it strong.
        """
        if table.get("MultiRegionConsistency") != "STRONG":
            return
        if self._endpoint.is_aws:
            raise CommandFailed(
                f"{self._table_name} is a strong table, and at AWS those have no transactions"
            )
        if (states := describe(self._endpoint, ITEMS_STATE_TABLE)) is None:
            self._create_table()
        if states is None or states.get("MultiRegionConsistency") != "STRONG":
            raise CommandFailed(
                f"{self._table_name} is a strong table, and no transaction can also write the job's position to "
                f"the regional table {ITEMS_STATE_TABLE}. Make that one strong too, which rules out such updates "
                f"of regional tables, or make {self._table_name} regional meanwhile"
            )

    def add(self, job: Job) -> None:
        """Store a new job at its start, unless one has its name. The state table is created if it is missing."""
        own = self._put(f"job/{job.name}", job, run_id={"S": job.run_id})
        own["Put"]["ConditionExpression"] = "attribute_not_exists(row_name)"
        segments = [self._put_position(job, each, Position()) for each in range(job.segments)]
        try:
            self._transact([own, *segments])
        except Refused as refusal:
            if refusal.code != "ResourceNotFoundException":
                raise
            self._create_table()
            self._transact([own, *segments])

    def positions(self, job: Job) -> list[Position]:
        """Return where each of a job's segments is."""
        return [each.position for each in self._segments(job)]

    def take(self, job: Job) -> list[Position]:
        """Become the holder of all segments, and return their positions, which nobody else can move any more."""
        return [
            seen.position if seen.holder == self._holder else self._take(job, number, seen.holder)
            for number, seen in enumerate(self._segments(job))
        ]

    def held_position(self, job: Job, segment: int) -> Position:
        """Return a segment's stored position. Raises `JobLost` unless this process still holds it."""
        request = self._request(_segment_row(job, segment)) | {"ConsistentRead": True}
        row = self._endpoint.call("GetItem", request).get("Item")
        if not row:
            raise _removed(job)
        if _holder_of(row) != self._holder:
            raise _taken_over(job)
        return self._decode(row, Position)

    def position_beyond(self, job: Job, segment: int, before: Position) -> Position:
        """Return the stored position after a move from `before` has failed its condition. Raises `JobLost`.

        If this process still holds the segment, an attempt whose answer was lost has succeeded.
        """
        reached = self.held_position(job, segment)
        if reached.commits <= before.commits:
            raise CommandFailed(
                f"the progress of the job {job.name} has gone back: the endpoint has lost writes"
            )
        return reached

    def store(
        self,
        job: Job,
        segment: int,
        before: Position,
        position: Position,
        refused: Sequence[RefusedItem],
    ) -> Position:
        """Store the position that follows the stored one `before`, and return it. Raises `JobLost`."""
        position = msgspec.structs.replace(position, commits=before.commits + 1)
        if self._transact(self.move(job, segment, position, refused)):
            return position
        return self.position_beyond(job, segment, before)

    def move(
        self, job: Job, segment: int, position: Position, refused: Sequence[RefusedItem]
    ) -> list[Members]:
        """Return the actions that store a segment's next position, and the items that were refused on the way.

        The first action fails unless this process holds the segment, and the position before this one is stored.
        """
        put = self._put_position(job, segment, position)
        put["Put"] |= self._if_held_at(position.commits - 1)
        prefix = f"{job.run_id}/refused/{segment:02}/{position.commits:012}"
        return [put] + [
            self._put(f"{prefix}/{first:03}", refused[first : first + _REFUSED_PER_ROW])
            for first in range(0, len(refused), _REFUSED_PER_ROW)
        ]

    def refused(self, job: Job) -> list[RefusedItem]:
        """Return the items that were refused in a job, until `forget_refused` removes them."""
        rows = self._rows(f"{job.run_id}/refused/")
        return [each for row in rows for each in self._decode(row, list[RefusedItem])]

    def forget_refused(self) -> None:
        """Remove the keys of refused items from all finished jobs of the table. Their counts stay."""
        for job in self.jobs():
            if job.finished_at:
                self._delete_rows(f"{job.run_id}/refused/")

    def finish(self, job: Job) -> None:
        """Note that all segments are done."""
        finished = msgspec.structs.replace(job, finished_at=self._endpoint.timing.now_s())
        own = self._put(f"job/{job.name}", finished, run_id={"S": job.run_id})
        own["Put"] |= _if_run_is(job)
        self._transact([own])

    def forget(self, job: Job, only_at: Sequence[Position] | None = None) -> bool:
        """Remove a job's rows. With `only_at`, do so only if this process holds it at these positions.

        Returns whether the job is gone.
        """
        deletes = [self._request(f"job/{job.name}") | _if_run_is(job)]
        deletes += [self._request(_segment_row(job, each)) for each in range(job.segments)]
        for delete, position in zip(deletes[1:], only_at or (), strict=False):
            delete |= self._if_held_at(position.commits)
        is_removed = self._transact([{"Delete": each} for each in deletes])
        if not is_removed and any(each.run_id == job.run_id for each in self.jobs()):
            return False
        self._delete_rows(f"{job.run_id}/")
        return True

    def _delete_rows(self, prefix: str) -> None:
        for row in self._rows(prefix):
            self._endpoint.call("DeleteItem", self._request(row["row_name"]["S"]))

    def _if_held_at(self, commits: int) -> Members:
        return {
            "ConditionExpression": "holder = :holder AND commits = :commits",
            "ExpressionAttributeValues": {
                ":holder": {"S": self._holder},
                ":commits": {"N": str(commits)},
            },
        }

    def _take(self, job: Job, segment: int, seen_holder: str) -> Position:
        request = self._request(_segment_row(job, segment)) | {
            "UpdateExpression": "SET holder = :me",
            # The holder is this process already if the answer to an earlier attempt was lost.
            "ConditionExpression": "holder IN (:seen, :me)",
            "ExpressionAttributeValues": {":seen": {"S": seen_holder}, ":me": {"S": self._holder}},
            "ReturnValues": "ALL_NEW",
        }
        try:
            return self._decode(self._endpoint.call("UpdateItem", request)["Attributes"], Position)
        except Refused as refusal:
            if refusal.code == "ConditionalCheckFailedException":
                return self.held_position(job, segment)  # it says who was faster
            raise

    def _segments(self, job: Job) -> list[_Segment]:
        rows = list(self._rows(f"{job.run_id}/segment/"))
        if len(rows) != job.segments:
            raise _removed(job)
        return [_Segment(_holder_of(row), self._decode(row, Position)) for row in rows]

    def _create_table(self) -> None:
        request = {
            "TableName": ITEMS_STATE_TABLE,
            "KeySchema": [
                {"AttributeName": name, "KeyType": role}
                for name, role in zip(_KEYS, ("HASH", "RANGE"), strict=True)
            ],
            "AttributeDefinitions": [
                {"AttributeName": name, "AttributeType": kind} for name, kind in _KEYS.items()
            ],
            "BillingMode": "PAY_PER_REQUEST",
        }
        create_table(self._endpoint, request, {})
        await_table(self._endpoint, ITEMS_STATE_TABLE)

    def _transact(self, actions: list[Members]) -> bool:
        """Return whether the conditions held. They may also fail because an earlier attempt has succeeded."""
        pauses = self._endpoint.pauses()
        while True:
            try:
                self._endpoint.call("TransactWriteItems", {"TransactItems": actions})
            except Refused as refusal:
                reasons = reasons_of(refusal, len(actions))
                if any(each.code == CONDITION_FAILED for each in reasons):
                    return False
                if not all(each.is_passing for each in reasons):
                    raise
                pauses.wait(str(refusal))
            else:
                return True

    def _rows(self, prefix: str) -> Iterator[Members]:
        request = {
            "TableName": ITEMS_STATE_TABLE,
            "KeyConditionExpression": "table_name = :name AND begins_with(row_name, :prefix)",
            "ExpressionAttributeValues": {
                ":name": {"S": self._table_name},
                ":prefix": {"S": prefix},
            },
            "ConsistentRead": True,
        }
        while True:
            page = self._endpoint.call("Query", request)
            yield from page.get("Items", ())
            if not page.get("LastEvaluatedKey"):
                return
            request["ExclusiveStartKey"] = page["LastEvaluatedKey"]

    def _put_position(self, job: Job, segment: int, position: Position) -> Members:
        holder, commits = {"S": self._holder}, {"N": str(position.commits)}
        return self._put(_segment_row(job, segment), position, holder=holder, commits=commits)

    def _put(self, row_name: str, content: object, **attributes: Members) -> Members:
        item = self._request(row_name)["Key"] | attributes
        item["version"] = {"N": str(VERSION)}
        item["content"] = {"S": msgspec.json.encode(content).decode()}
        return {"Put": {"TableName": ITEMS_STATE_TABLE, "Item": item}}

    def _request(self, row_name: str) -> Members:
        key = {"table_name": {"S": self._table_name}, "row_name": {"S": row_name}}
        return {"TableName": ITEMS_STATE_TABLE, "Key": key}

    def _decode(self, row: Mapping[str, Any], shape: type[_T]) -> _T:
        name = f"the row {row['row_name']['S']!r} for {self._table_name} in {ITEMS_STATE_TABLE}"
        try:
            if (version := int(row["version"]["N"])) != VERSION:
                raise CommandFailed(
                    f"{name} has version {version}, and this Quorate reads {VERSION}: use the release that wrote it"
                )
            return msgspec.json.decode(row["content"]["S"], type=shape)
        except (KeyError, ValueError, msgspec.MsgspecError) as error:
            raise CommandFailed(f"{name} is damaged ({error!r})") from None


def _segment_row(job: Job, segment: int) -> str:
    return f"{job.run_id}/segment/{segment:02}"


def _holder_of(row: Mapping[str, Any]) -> str:
    return str(row.get("holder", {}).get("S", ""))


def _if_run_is(job: Job) -> Members:
    return {
        "ConditionExpression": "run_id = :run",
        "ExpressionAttributeValues": {":run": {"S": job.run_id}},
    }


def _removed(job: Job) -> JobLost:
    return JobLost(f"the progress of the job {job.name} was removed by someone else")


def _taken_over(job: Job) -> JobLost:
    return JobLost(f"another process has taken over the job {job.name}")
