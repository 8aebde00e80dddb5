"""Requests: from the bytes of a body to a checked, typed value, or to the service's own error.

`decode_request` is quick on requests that are right and exact on those that are wrong: a typed decode accepts
the common ones, and only what it refuses is walked along the service model to find out what the service says.

Attribute values inside a request are not checked here (`datamodel.items.items` does); when such a check fails, call
`explain_request` first, because a wrong JSON type anywhere in the body comes before every other complaint.
"""

import importlib.resources
import json
import re
from collections.abc import Callable
from typing import Any, Final

import msgspec

from datamodel.api.member_faults import check_constraints
from datamodel.api.nulls import check_nulls, make_null_names_empty
from datamodel.api.operations import (
    BY_NAME,
    ITEM_OPERATIONS,
    OLDER,
    TYPED_OPERATIONS,
    Names,
    Wording,
)
from datamodel.api.requests import (
    backups,
    bulk,
    global_tables,
    items,
    statements,
    streams,
    tables,
    transactions,
)
from datamodel.api.requests.shape import Shape
from datamodel.api.shape_checks import (
    Types,
    check_table_name,
    constraint_failures,
    decode_object,
    failures_message,
)
from datamodel.api.shape_rules import (
    TABLE_NAME_LENGTH_MAX,
    TABLE_NAME_LENGTH_MIN,
    enforced_shapes,
)
from datamodel.api.stream_arns import invalid_stream_arn
from datamodel.api.table_names import (
    ARN_WORDS,
    invalid_arn,
    is_arn,
    table_arn_fault,
    table_name_fault,
)
from datamodel.api.wording import is_for_older_layer
from datamodel.errors import SerializationError, UnknownOperationError, ValidationError

_MODEL: Final[dict[str, Any]] = json.loads(
    importlib.resources.files("datamodel.api").joinpath("service_model.json").read_bytes()
)
_SHAPES: Final[dict[str, Any]] = enforced_shapes(_MODEL["shapes"])

REQUEST_TYPES: Final = {
    **backups.REQUEST_TYPES,
    **bulk.REQUEST_TYPES,
    **global_tables.REQUEST_TYPES,
    **items.REQUEST_TYPES,
    **statements.REQUEST_TYPES,
    **streams.REQUEST_TYPES,
    **tables.REQUEST_TYPES,
    **transactions.REQUEST_TYPES,
}
"""The request class of each operation, by its name."""

# Every operation of the service, by the name that X-Amz-Target carries.
OPERATIONS: Final = frozenset(_MODEL["operations"])
# The operations that `decode_request` accepts. The others are known to the service but not implemented.
IMPLEMENTED_OPERATIONS: Final = frozenset(REQUEST_TYPES)

_DECODERS: Final[dict[str, tuple[Callable[[bytes], Any], Names | None]]] = {
    operation: (
        msgspec.json.Decoder(REQUEST_TYPES[operation]).decode,
        None if operation in ITEM_OPERATIONS else BY_NAME[operation].names,
    )
    for operation in TYPED_OPERATIONS
}
"""The decoder of each frequent request, and the function that finds its tables (None if that is TableName)."""

_NO_TABLE_NAME: Final = "The parameter 'TableName' is required but was not present in the request"
_TABLE_NAME_FIRST: Final = frozenset(
    (
        "CreateTable",
        "DescribeTable",
        "DeleteTable",
        "UpdateTable",
        "CreateBackup",
        "StartBulkPutItems",
        "DescribeContinuousBackups",
        "UpdateContinuousBackups",
    )
)

# Maximum cached valid table names, which spare trying the pattern on every request. A request that names a
# missing table can add a name as well, so the set is cleared when it is full.
_KNOWN_NAMES_MAX: Final = 10_000
_known_names: set[str] = set()


def decode_request(operation: str, body: bytes, wording: Wording = OLDER) -> Shape:
    """The request in a body: an instance of `REQUEST_TYPES[operation]`.

    Members that the operation does not have are ignored, null members count as absent. Any bytes whatever are
    safe to pass. `wording` is the operation's, for what is wrong.

    Raises:
        UnknownOperationError: The operation is not implemented.
        SerializationError: The body is not a JSON object (then without message), or a member has the wrong
            JSON type.
        ValidationError: Members break their constraints; the message lists up to ten.
    """
    found = _DECODERS.get(operation)
    if found is not None:
        decode, names = found
        try:
            request: Shape = decode(body)
        except (ValueError, RecursionError):
            pass  # found out below; also what the typed decode is too strict for, such as 1.0 for an integer
        else:
            if names is None:
                name: str = request.TableName  # type: ignore[attr-defined]
                if name in _known_names or _remember(name):
                    return request
            elif all(name in _known_names or _remember(name) for name, _ in names(request)):
                return request
    return _decode_slowly(operation, body, wording)[0]


def explain_request(operation: str, body: bytes, wording: Wording = OLDER) -> Wording:
    """Raise what the service finds wrong with a body before it checks values; return if there is nothing.

    For use when a later check fails on a request that `decode_request` accepted: of several mistakes the
    service names those found here first, wrong JSON types inside attribute values among them.

    Returns:
        How to word what was found later: as `wording` has it, unless the older layer answers this request.
    """
    return _decode_slowly(operation, body, wording)[1]


def _remember(name: str) -> bool:
    """Whether a table name is right; if so, the next request need not ask."""
    if (table_arn_fault(name) if is_arn(name) else table_name_fault(name)) is not None:
        return False
    if len(_known_names) >= _KNOWN_NAMES_MAX:
        _known_names.clear()
    _known_names.add(name)
    return True


def _decode_slowly(operation: str, body: bytes, wording: Wording) -> tuple[Shape, Wording]:
    """Return the typed request, and how to word its later faults."""
    if operation not in REQUEST_TYPES:
        raise UnknownOperationError
    raw, types = decode_object(body), types_of_requests()
    try:
        if operation == "SearchVectors":
            check_search_members(body, raw)
        members = types.convert(input_shape(operation), raw, is_element=False, depth=0)
    except (ValueError, RecursionError) as error:
        raise SerializationError from error
    wording = check_members(operation, members, types.wording(wording))
    return typed_request(operation, members), wording


def check_search_members(body: bytes, members: dict[str, Any]) -> None:
    """Refuse a SearchVectors without a required member. AWS reads it with another parser than other requests."""
    required = {
        "TableName": "a string",
        "IndexName": "a string",
        "SearchVector": "a sequence",
        "TopK": "i32",
    }

    def place(end: int) -> str:
        line, column = body.count(b"\n", 0, end) + 1, end - body.rfind(b"\n", 0, end) - 1
        return f"at line {line} column {column}"

    for name, value in members.items():
        if value is None and name in required:
            found = re.search(rb'"%b"\s*:\s*null' % name.encode(), body)
            where = place(found.end() if found else len(body))
            raise SerializationError(f"invalid type: null, expected {required[name]} {where}")
    for name in sorted(required):
        if name not in members:
            raise ValidationError(f"missing field `{name}` {place(len(body.rstrip()))}")


def input_shape(operation: str) -> str:
    """Name of the shape of an operation's requests."""
    name: str = _MODEL["operations"][operation]["input"]
    return name


def types_of_requests() -> Types:
    """The check of JSON types for parts of requests."""
    return Types(_SHAPES)


def check_members(operation: str, members: dict[str, Any], wording: Wording) -> Wording:
    """Check the constraints of members that have the types of their shapes, and return how to word later faults.

    Raises:
        ValidationError: As `decode_request`.
    """
    _check_first(operation, members)
    if wording.members and is_for_older_layer(operation, members):
        wording = OLDER
    check_nulls(operation, members)
    make_null_names_empty(members)
    check_constraints(_SHAPES, operation, input_shape(operation), members, wording)
    if operation in ITEM_OPERATIONS:
        check_table_name(members["TableName"])
    return wording


def typed_request(operation: str, members: dict[str, Any]) -> Shape:
    """Return the request with members that `check_members` has passed."""
    try:
        # The conversion must be strict: a lax one takes the text "null" for an absent member.
        return msgspec.convert(members, REQUEST_TYPES[operation])
    except msgspec.ValidationError as error:
        # The types are generated from the same model as the checks, so this is our mistake; the
        # client still gets an answer that it can act on.
        raise ValidationError(str(error)) from error


def _check_first(operation: str, members: dict[str, Any]) -> None:
    """Raise the faults that control-plane operations report alone, before they list broken constraints."""
    if operation in ("TagResource", "UntagResource", "ListTagsOfResource"):
        if not members.get("ResourceArn"):
            raise ValidationError("Invalid TableArn")
        return
    if operation in ("DescribeStream", "GetShardIterator"):
        lengths = _SHAPES["StreamArn"]
        if not lengths["min"] <= len(members.get("StreamArn") or "") <= lengths["max"]:
            raise invalid_stream_arn()
        return
    for member in ARN_WORDS.keys() & _SHAPES[input_shape(operation)].get("required", ()):
        lengths = _SHAPES[member]
        if not lengths["min"] <= len(members.get(member) or "") <= lengths["max"]:
            raise invalid_arn(member)
    name = members.get("TableName")
    if operation == "ListStreams" and name is not None:
        if table_name_fault(name) is not None:
            raise _no_table_name()
        return
    if operation.startswith("RestoreTable"):
        sources = members.keys() & {"BackupArn", "SourceTableArn", "SourceTableName"}
        if not sources or "TargetTableName" not in members:
            raise ValidationError(_NO_TABLE_NAME)
    if operation not in _TABLE_NAME_FIRST:
        return
    if name is None:
        raise ValidationError(_NO_TABLE_NAME)
    failures = constraint_failures(
        _SHAPES, "DescribeTableInput", {"TableName": name}, names_a_new_table=True
    )
    if failures:
        # Among a name's faults, its length comes first here.
        raise ValidationError(failures_message(failures[::-1]))


def _no_table_name() -> ValidationError:
    return ValidationError(
        f"TableName must be at least {TABLE_NAME_LENGTH_MIN} characters long "
        f"and at most {TABLE_NAME_LENGTH_MAX} characters long"
    )
