"""Which events of the audit trail match a search, and their rows. Pure.

A batch, a transaction or a statement counts as the reads and writes in it. Events hold text that callers chose, so
everything is escaped before it reaches the terminal.
"""

import argparse
import json
from collections.abc import Iterator, Mapping
from datetime import datetime
from decimal import Decimal
from fnmatch import fnmatchcase
from typing import Annotated, Any, Final

import msgspec

from cli.base.escaping import printable
from datamodel.api.operations import BY_NAME, Access
from runtime.audit.events import CUT
from runtime.audit.items import KEYS_HIDDEN, recorded_parts, table_name_in

_ROW: Final = "{:<20}  {:<27}  {:<31}  {:<15}  {:<20}  {}"
HEAD: Final = _ROW.format("TIME", "EVENT", "CALLER", "FROM", "TARGET", "OUTCOME")
_TARGETS: Final = (
    "userName",
    "roleName",
    "groupName",
    "roleArn",
    "policyArn",
    "policyName",
    "tableName",
    "nodeName",
    "target",
    "url",
    "mode",
)
_WRITES: Final = {
    "Put": "PutItem",
    "Insert": "PutItem",
    "Update": "UpdateItem",
    "Delete": "DeleteItem",
}
_READS: Final = {"Get": "GetItem", "Select": "", "Exists": "", "ConditionCheck": ""}
"""The operations of parts, each with the call that does the same."""


class Event(msgspec.Struct, rename="camel"):
    """The fields that are searched and shown, and the whole event."""

    event_time: Annotated[datetime, msgspec.Meta(tz=True)]
    event_name: str
    user_identity: dict[str, Any] = {}
    source: str = msgspec.field(default="", name="sourceIPAddress")
    request_parameters: dict[str, Any] | None = None
    resources: list[dict[str, str]] = []
    event_category: str = ""
    read_only: bool = False
    error_code: str = ""
    additional_event_data: dict[str, Any] = {}
    service_event_details: dict[str, Any] = {}
    whole: Any = None

    def tables(self) -> list[str]:
        """The names of the tables that the call has named."""
        return [each.get("ARN", "").rpartition("/")[2] for each in self.resources]

    def is_refused(self) -> bool:
        """Whether the call was refused, or would have been."""
        marks = self.additional_event_data.keys() & {"refused", "wouldBeRefused"}
        return bool(marks) or self.error_code in (
            "AccessDenied",
            "UNAUTHENTICATED",
            "PERMISSION_DENIED",
        )


class Filter:
    """The filters of one command.

    Attributes:
        key: The wanted values of key attributes; empty for all items.
        finds_reads: Whether a read of items can match that is recorded only under `--audit-items`.
        finds_writes: The same for a write.
        has_met_hidden_keys: Whether an event may have matched by a key that the caller may not know.
        has_met_cut_events: Whether one may have matched by a part that was too large to record.
    """

    def __init__(self, flags: argparse.Namespace, key: Mapping[str, str]) -> None:
        self.key = key
        self._flags = flags
        self.has_met_hidden_keys = self.has_met_cut_events = False
        accesses = {each.access for name, each in BY_NAME.items() if self._is_named(name)}
        if flags.refused and not key:  # refusals are always recorded, but without their keys
            accesses.clear()
        self.finds_reads = bool(accesses & {Access.READ, Access.STATEMENT}) and not flags.changes
        self.finds_writes = bool(accesses & {Access.WRITE, Access.STATEMENT})

    def parts_of(self, event: Event) -> list[dict[str, Any]]:
        """Return the matching parts of an event. One without parts has itself as its one part."""
        flags = self._flags
        if (
            (flags.table and flags.table not in event.tables())
            or (flags.refused and not event.is_refused())
            or (flags.changes and event.read_only)
            or (flags.user and flags.user not in _names(event.user_identity))
        ):
            return []
        is_data = event.event_category == "Data"
        parts = recorded_parts(event.request_parameters) if is_data else []
        parts = [each for each in parts or [{}] if self._is_wanted(event, each)]
        if is_data and (flags.table or flags.event or flags.contains):
            self.has_met_cut_events |= _is_cut(event.request_parameters or {})
        if self.key or flags.contains:
            self.has_met_hidden_keys |= any(KEYS_HIDDEN in each for each in parts)
        if flags.contains and not any(flags.contains in each for each in _texts(event.whole)):
            return []
        return [each for each in parts if not self.key or any(map(self._is_key, _keys(each)))]

    def _is_wanted(self, event: Event, part: Mapping[str, Any]) -> bool:
        flags, operation = self._flags, str(part.get("operation"))
        table = table_name_in(str(part.get("tableName", flags.table)))
        alike = _WRITES.get(operation) or _READS.get(operation)
        return (
            (self._is_named(event.event_name) or bool(alike and self._is_named(alike)))
            and (not flags.table or table == flags.table)
            and not (flags.changes and operation in _READS)
        )

    def _is_named(self, name: str) -> bool:
        return not self._flags.event or fnmatchcase(name.lower(), self._flags.event.lower())

    def _is_key(self, key: Any) -> bool:
        return isinstance(key, dict) and all(
            _is_same(str(key.get(name)), value) for name, value in self.key.items()
        )


def _is_same(recorded: str, wanted: str) -> bool:
    """Compare two values of a key. The trail has no types, and has a number as its caller has spelled it."""
    try:
        return recorded == wanted or Decimal(recorded) == Decimal(wanted)
    except ArithmeticError:
        return False


def _is_cut(parameters: Mapping[str, Any]) -> bool:
    return CUT in _texts(parameters)


def _keys(part: Mapping[str, Any]) -> list[Any]:
    keys = part.get("keys")
    return [part["key"]] if "key" in part else keys if isinstance(keys, list) else []


def _texts(value: Any) -> Iterator[str]:
    pending = [value]
    while pending:
        match pending.pop():
            case str() as text:
                yield text
            case dict() as members:
                pending += members.values()
            case list() as elements:
                pending += elements
            case _:
                pass


def _names(identity: dict[str, Any]) -> set[str]:
    return {*_texts(identity), _caller(identity), _caller(identity).rpartition("/")[2]}


def _caller(identity: dict[str, Any]) -> str:
    if "arn" in identity:
        return str(identity["arn"]).split(":", 5)[-1]
    if "userName" in identity:
        return f"web/{identity['userName']}"
    if "accessKeyId" in identity:
        return f"unverified/{identity['accessKeyId']}"
    return str(identity.get("invokedBy", "anonymous"))


def row_of(event: Event, part: Mapping[str, Any]) -> str:
    """Return the line for one part that `Filter.parts_of` has returned."""
    time, caller = f"{event.event_time:%Y-%m-%dT%H:%M:%SZ}", _caller(event.user_identity)
    cells = (
        time,
        event.event_name,
        caller,
        event.source,
        _target(event, part),
        _outcome(event, part),
    )
    return _ROW.format(*(printable(cell) or "-" for cell in cells))


def _target(event: Event, part: Mapping[str, Any]) -> str:
    parameters, details = event.request_parameters or {}, event.service_event_details
    if "tableName" in part:
        words = [str(part.get("operation", "")), table_name_in(str(part["tableName"]))[:255]]
        words += (json.dumps(key, ensure_ascii=False) for key in _keys(part))
        words.append("(keys need dynamodb:Scan)" * (KEYS_HIDDEN in part))
    elif "result" in details:
        words = [str(details.get(name, "")) for name in ("kind", "backupName", "tableName")]
        words.append(f"of {details.get('cluster')}")
    else:
        named = (str(parameters[name]).split(":", 5)[-1] for name in _TARGETS if name in parameters)
        words = [",".join(event.tables()) or next(named, "")[:255]]
        words += (json.dumps(key, ensure_ascii=False) for key in _keys(parameters))
    return " ".join(filter(None, words))


def _outcome(event: Event, part: Mapping[str, Any]) -> str:
    details, marks = event.service_event_details, event.additional_event_data
    outcome = event.error_code or "ok"
    if marks.get("refused") == "partly":
        outcome += " (some statements)"
    outcome = str(part.get("errorCode") or details.get("result") or outcome)
    if "wouldBeRefused" in marks:
        return f"{outcome} (would be refused)"
    return f"{details['count']} events lost" if "count" in details else outcome
