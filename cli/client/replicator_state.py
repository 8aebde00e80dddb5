"""What a replicator stores at the target, and the table that holds it.

The table has one row for each table that is filled by a replicator. The holder of the row's lease writes the state.
Anybody may read it, and may leave a request beside it, which the holder sees within `Intervals.look_s`.

The key `target_table` is the filled table's name. `follower_state` is `State` as JSON, compressed with zlib.
A reader drops members that it does not know. `Row` describes the other attributes. A row whose key has a colon has
only a `note`, which is JSON with a version of its own.
"""

import base64
import secrets
import zlib
from collections.abc import Callable, Collection, Mapping
from enum import StrEnum
from typing import Any, Final, NamedTuple, TypeAlias

import msgspec

from cli.base.failures import CommandFailed
from cli.client.definitions import Members, keys_of
from cli.client.endpoints import Endpoint, Refused
from cli.client.tables import STATE_TABLE, await_table, create_table, describe

VERSION: Final = 1
STATE_BYTES_MAX: Final = 300_000
"""The most that a compressed state may take. The rest of an item's 400 KB is left for suspect keys."""
_PLAIN_BYTES_MAX: Final = 32 << 20
"""A state that is larger when it is decompressed was not written by a replicator."""
_KEY: Final = "target_table"

Key: TypeAlias = dict[str, dict[str, str]]
"""An item's key, as the API has it."""


class Phase(StrEnum):
    """The phases of following a table, in their order. Only a switch that is given up takes ENDED back."""

    LOADING = "loading"
    FOLLOWING = "following"
    ENDED = "ended"


class Identity(msgspec.Struct, frozen=True):
    """What tells a table from every other, also from a later one with its name. The URL is only for messages."""

    url: str
    name: str
    arn: str
    table_id: str
    created_at: float

    def is_same(self, other: "Identity | None") -> bool:
        """Whether both are of one table, by whichever address it was reached."""
        return other is not None and self == msgspec.structs.replace(other, url=self.url)


def identity_of(url: str, table: Mapping[str, Any]) -> Identity:
    """Return the identity in a table's description."""
    return Identity(
        url,
        table["TableName"],
        table.get("TableArn", ""),
        table.get("TableId", ""),
        float(int(table.get("CreationDateTime", 0))),
    )


def is_one_table(one: Identity, other: Identity) -> bool:
    """Whether two sides lead to one table. Two emulators may well describe theirs alike, unless they give ids."""
    return one.is_same(other) and bool(one.table_id or one.url == other.url)


class HeldBack(msgspec.Struct, frozen=True):
    """The source's settings that the target gets only at the switch.

    Attributes:
        time_to_live: The attribute, or empty. It would delete items that the source still has.
        stream: The view type, or empty. Its consumers would act on each change a second time.
        deletion_protection: It would stand in the way of starting over.
    """

    time_to_live: str = ""
    stream: str = ""
    deletion_protection: bool = False


class Progress(msgspec.Struct, frozen=True, kw_only=True):
    """How far a replicator is. Times are Unix seconds.

    Attributes:
        loaded: The items that the load has written.
        expected: The items that the source or the exports were said to have.
        changes: The stream's records that have been applied, by all replicators of this row.
        expiries: Those of them that are deletions by the source's time to live.
        changed_at: The time of the newest of them.
        current_at: Changes made before this time have arrived. It is an estimate; a drain is the proof.
        confirmed_at: The same, but a record or a run of empty pages has shown it for each shard. None if the
            replicator's release does not tell.
        lag_s: How long ago `current_at` was.
        is_ready: Whether the replay has passed the end of the load, and the lag is small.
        shards: The shards that are being read.
        skipped: The number of `State.skipped_keys`.
    """

    phase: Phase = Phase.LOADING
    loaded: int = 0
    expected: int = 0
    changes: int = 0
    expiries: int = 0
    changed_at: float = 0.0
    current_at: float = 0.0
    confirmed_at: float | None = None
    lag_s: float = 0.0
    is_ready: bool = False
    shards: int = 0
    skipped: int = 0


class Segment(msgspec.Struct, frozen=True):
    """A segment of the scan: the key up to which its items are written, and whether that is all."""

    after: Key | None = None
    is_done: bool = False


class ExportPosition(msgspec.Struct, frozen=True):
    """The exports that remain to be loaded, and the files and lines of the first one that are written."""

    export_ids: list[str]
    files: int = 0
    lines: int = 0


class ShardPosition(msgspec.Struct, omit_defaults=True):
    """How far a shard is applied.

    Attributes:
        parent: The shard that is read before it, or empty.
        first: The sequence number with which it begins, if it is read from there. Empty if it is entered by time.
        after: The sequence number of its last applied record, or empty.
        record_at: The time of that record. Before there is one, a time that none of its records precedes.
        current_at: Its changes before this time have been applied.
        is_done: Whether it has ended, and all its records are applied.
        is_old: Whether it was closed before the following began.
    """

    parent: str = ""
    first: str = ""
    after: str = ""
    record_at: float = 0.0
    current_at: float = 0.0
    is_done: bool = False
    is_old: bool = False


class SuspectKeys(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What may be wrong at the target although the positions have passed it. See `following/unanswered.py`.

    Attributes:
        keys: The keys, as JSON, of writes that may still arrive.
        has_more_keys: Whether the replicator knows more of them than it can store.
        crashed_in: The phase in which a replicator crashed, while the keys of its last writes are not all known.
        crashed_until: The Unix time until which those writes can arrive.
        needs_comparison: Whether items may differ that no replicator will copy again.
    """

    keys: list[str] = []
    has_more_keys: bool = False
    crashed_in: Phase | None = None
    crashed_until: float = 0.0
    needs_comparison: bool = False


class State(msgspec.Struct, frozen=True, kw_only=True):
    """All that a replicator needs to resume, and all that it tells other commands.

    Attributes:
        target: None until the target's table is created.
        replay_from: The time from which the stream is applied: the load's moment, less the overlap.
        loaded_at: When the load ended. Until the replay has passed it, items of the target go back in time.
        segments: The position of a load by scan.
        exports: The position of a load from exports.
        shards: The positions in the stream, by the shards' ids.
        is_skipping: Whether the positions were reached without writing; see `Options.is_skipping`.
        drained: The token of the last drain that was completed.
        last_keys: The keys that were changed last before that drain, the newest last.
        suspect_keys: None if the replicator's release stores none.
        held_indexes: The indexes that the target does without for a while; see `copying/left_out.py`.
        skipped_keys: The keys of items that a side refuses; see `following/skipped.py`.
        failure: Why the last replicator stopped, if it failed.
    """

    source: Identity
    target: Identity | None
    stream_arn: str
    held_back: HeldBack
    replay_from: float
    loaded_at: float = 0.0
    segments: list[Segment] = []
    exports: ExportPosition | None = None
    shards: dict[str, ShardPosition] = {}
    progress: Progress = Progress()
    is_skipping: bool = False
    drained: str = ""
    last_keys: list[Key] = []
    suspect_keys: SuspectKeys | None = msgspec.field(default=None, name="doubts")
    held_indexes: dict[str, dict[str, Any]] = {}
    skipped_keys: list[Key] = []
    failure: str = ""


class Row(NamedTuple):
    """A row of the state table.

    Attributes:
        holder: The replicator that has the lease; empty if none has.
        beat: Grows with each write of the state, so it shows that the holder lives.
        lease_s: How long the holder may go on after such a write.
        stored_at: The time of the last one, by the holder's clock.
        drain_asked: The token of the last request to drain.
        is_end_asked: Whether the replicator is to end for good.
        suspects: Keys, as JSON, that a replicator may have written after it lost the lease.
        note: What the switch has noted about its own steps.
        is_abandoned: Whether a switch has ended the following without its source. No replicator resumes it.
    """

    holder: str
    beat: int
    lease_s: float
    stored_at: float
    drain_asked: str
    is_end_asked: bool
    suspects: tuple[str, ...]
    state: State
    note: str = ""
    is_abandoned: bool = False

    def is_held(self, now: float) -> bool:
        """Whether a replicator seems to be running. It compares two clocks, so the lease itself does not use it."""
        return bool(self.holder) and now < self.stored_at + self.lease_s


def encode_state(state: State) -> str:
    """Return a state as the row's binary attribute has it. Raises `CommandFailed` if it does not fit."""
    data = zlib.compress(msgspec.json.encode(state))
    if len(data) > STATE_BYTES_MAX:
        raise CommandFailed(
            f"the positions in {len(state.shards)} shards do not fit into one item of {STATE_TABLE}"
        )
    return base64.b64encode(data).decode()


def decode_row(item: Mapping[str, Any]) -> Row:
    """Return the row in an item of the state table. Raises `CommandFailed` if it is newer or damaged."""
    name = f"the row {item[_KEY]['S']!r} of {STATE_TABLE}"
    try:
        if (version := int(item["version"]["N"])) != VERSION:
            raise CommandFailed(
                f"{name} has version {version}, and this Quorate reads {VERSION}: use the release that wrote it"
            )
        data = base64.b64decode(item["follower_state"]["B"])
        plain = zlib.decompressobj().decompress(data, _PLAIN_BYTES_MAX)
        return Row(
            item.get("holder", {}).get("S", ""),
            int(item["beat"]["N"]),
            float(item["lease_s"]["N"]),
            float(item["stored_at"]["N"]),
            item.get("drain_asked", {}).get("S", ""),
            item.get("end_asked", {}).get("BOOL", False),
            tuple(item.get("suspects", {}).get("SS", ())),
            msgspec.json.decode(plain, type=State),
            item.get("note", {}).get("S", ""),
            item.get("abandoned", {}).get("BOOL", False),
        )
    except (KeyError, ValueError, zlib.error, msgspec.MsgspecError) as error:
        raise CommandFailed(
            f"{name} is damaged ({error!r}): delete that item to start over"
        ) from None


class StateTable:
    """The state table at one endpoint. `name` is that of the filled table. All methods raise `CommandFailed`."""

    def __init__(self, endpoint: Endpoint) -> None:
        self._endpoint = endpoint

    def read(self, name: str) -> Row | None:
        """Return a table's row, read strongly; None if there is none."""
        item = self._item(name)
        return decode_row(item) if item else None

    def has_row(self, name: str) -> bool:
        """Whether a table has a row. Unlike `read`, this needs no permission on that table."""
        return bool(self._item(name, ProjectionExpression=_KEY))

    def read_text(self, key: str) -> str:
        """Return the text of a row that is no replicator's; empty if there is none."""
        return str(self._item(key).get("note", {}).get("S", ""))

    def write_text(self, key: str, text: str, guard: Callable[[], None] | None = None) -> None:
        """Store the text of such a row, with the `guard` of `Endpoint.call`. An empty one removes it."""
        if not text:
            self._is_accepted("DeleteItem", self._request(key))
            return
        update = {"UpdateExpression": "SET note = :text"}
        values = {"ExpressionAttributeValues": {":text": {"S": text}}}
        self._endpoint.call("UpdateItem", self._request(key) | update | values, guard=guard)

    def ask_to_drain(self, name: str) -> str:
        """Ask for proof that every change made so far has arrived; `State.drained` then has the returned token."""
        token = secrets.token_hex(8)
        self._ask(name, "SET drain_asked = :value", {"S": token})
        return token

    def ask_to_end(self, name: str) -> None:
        """Ask the replicator to end for good. It stores the phase ENDED and frees the lease."""
        self._ask(name, "SET end_asked = :value", {"BOOL": True})

    def set_note(self, name: str, text: str) -> None:
        """Keep a text in the row, until the row is replaced."""
        self._ask(name, "SET note = :value", {"S": text})

    def swap_note(self, name: str, seen: str, text: str, *, abandons: bool = False) -> bool:
        """Replace the note if it is still as it was seen. Returns whether the row has `text` now.

        With `abandons`, the same write asks the replicator to end, and sets `Row.is_abandoned`.
        """
        # The note is `text` already if the answer to an earlier attempt was lost.
        condition = "note IN (:seen, :text)"
        if not seen:
            condition = f"attribute_exists(beat) AND (attribute_not_exists(note) OR {condition})"
        update = "SET note = :text"
        values: Members = {":seen": {"S": seen}, ":text": {"S": text}}
        if abandons:
            update += ", end_asked = :true, abandoned = :true"
            values[":true"] = {"BOOL": True}
        return self._update(name, update, condition, values)

    def reopen(self, name: str, seen: Row) -> None:
        """Let an ended row be followed again from its positions, unless it has changed or has a note."""
        assert not seen.holder, "its follower has ended"
        progress = msgspec.structs.replace(seen.state.progress, phase=Phase.FOLLOWING)
        state = msgspec.structs.replace(seen.state, progress=progress)
        values = _values("", seen.beat + 1, seen.stored_at, state)
        values[":seen"] = {"N": str(seen.beat)}
        # The holder's value is the empty text.
        condition = "beat = :seen AND (attribute_not_exists(note) OR note = :holder)"
        self._update(name, f"{_STORE} REMOVE end_asked", condition, values)

    def add_suspects(self, name: str, keys: Collection[str]) -> None:
        """Ask the replicator to copy the items with these keys, given as JSON, once more."""
        self._ask(name, "ADD suspects :value", {"SS": sorted(keys)})

    def remove_suspects(self, name: str, keys: Collection[str]) -> None:
        """Note that the items with these keys have been copied once more."""
        self._ask(name, "DELETE suspects :value", {"SS": sorted(keys)})

    def create(self) -> None:
        """Create the table unless it is there, and wait until it can be used."""
        table = describe(self._endpoint, STATE_TABLE)
        if table is None:
            request = {
                "TableName": STATE_TABLE,
                "KeySchema": [{"AttributeName": _KEY, "KeyType": "HASH"}],
                "AttributeDefinitions": [{"AttributeName": _KEY, "AttributeType": "S"}],
                "BillingMode": "PAY_PER_REQUEST",
            }
            create_table(self._endpoint, request, {})
        self._check_keys(await_table(self._endpoint, STATE_TABLE))

    def take(
        self,
        name: str,
        seen: Row | None,
        holder: str,
        lease_s: float,
        now: float,
        state: State,
        *,
        is_resumed: bool = False,
    ) -> bool:
        """Take the lease and store a state, if the row is still as it was seen. Returns whether it was.

        Unless the state `is_resumed` from the row's own, requests, suspects and the note are removed.
        """
        values = _values(holder, seen.beat + 1 if seen else 1, now, state)
        values |= {":lease": {"N": f"{lease_s:.3f}"}, ":version": {"N": str(VERSION)}}
        update = f"{_STORE}, lease_s = :lease, version = :version"
        if seen is None:
            unchanged = "attribute_not_exists(beat)"
        else:
            unchanged = "beat = :seen"
            values[":seen"] = {"N": str(seen.beat)}
            if not is_resumed:
                update += " REMOVE drain_asked, end_asked, suspects, note, abandoned"
        # The second condition holds if the answer to an earlier attempt was lost.
        return self._update(name, update, f"{unchanged} OR holder = :holder", values)

    def store(
        self, name: str, holder: str, beat: int, now: float, state: State, *, is_last: bool = False
    ) -> bool:
        """Store a state, which renews the lease, or frees it if `is_last`. Returns whether `holder` had it."""
        values = _values("" if is_last else holder, beat, now, state) | {":me": {"S": holder}}
        # The comparison of beats keeps a request that was delayed from undoing a later one.
        return self._update(name, _STORE, "holder = :me AND beat <= :beat", values)

    def remove(self, name: str, seen: Row) -> bool:
        """Delete the row, if it is still as it was seen. Returns whether it is gone."""
        request = self._request(name) | {
            "ConditionExpression": "attribute_not_exists(beat) OR beat = :seen",
            "ExpressionAttributeValues": {":seen": {"N": str(seen.beat)}},
        }
        return self._is_accepted("DeleteItem", request)

    def _item(self, key: str, **members: str) -> Members:
        try:
            answer = self._endpoint.call(
                "GetItem", self._request(key) | {"ConsistentRead": True, **members}
            )
        except Refused as refusal:
            if refusal.code == "ResourceNotFoundException":
                return {}
            if refusal.code == "ValidationException":
                self._check_keys(describe(self._endpoint, STATE_TABLE))
            raise
        return dict(answer.get("Item") or {})

    def _ask(self, name: str, update: str, value: Members) -> None:
        if not self._update(name, update, "attribute_exists(beat)", {":value": value}):
            raise CommandFailed(f"no follower has filled {name} at {self._endpoint.url}")

    def _update(self, name: str, update: str, condition: str, values: Members) -> bool:
        request = self._request(name) | {
            "UpdateExpression": update,
            "ConditionExpression": condition,
            "ExpressionAttributeValues": values,
        }
        return self._is_accepted("UpdateItem", request)

    def _is_accepted(self, operation: str, request: Members) -> bool:
        try:
            self._endpoint.call(operation, request)
        except Refused as refusal:
            if refusal.code in ("ConditionalCheckFailedException", "ResourceNotFoundException"):
                return False
            raise
        return True

    def _check_keys(self, table: Members | None) -> None:
        if table is not None and keys_of(table) != {_KEY: "S"}:
            raise CommandFailed(
                f"{STATE_TABLE} at {self._endpoint.url} is somebody else's table: followers need that name"
            )

    @staticmethod
    def _request(name: str) -> Members:
        return {"TableName": STATE_TABLE, "Key": {_KEY: {"S": name}}}


_STORE: Final = "SET holder = :holder, beat = :beat, stored_at = :now, follower_state = :state"


def _values(holder: str, beat: int, now: float, state: State) -> Members:
    return {
        ":holder": {"S": holder},
        ":beat": {"N": str(beat)},
        ":now": {"N": f"{now:.3f}"},
        ":state": {"B": encode_state(state)},
    }
