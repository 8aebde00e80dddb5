"""What the readers of files give: records, and faults in the place of those that cannot be taken.

Sources: the texts of faults that end an object are those of the service's bulk put, as the authors of ExtendDB
noted them. A sentence of ours about the cause may stand between their two sentences.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple, Protocol, TypeAlias

from datamodel.errors import SerializationError, ValidationError
from datamodel.items.attribute_values import EMPTY_VALUE, NULL_VALUE, SEVERAL_TYPES, normalise_value
from datamodel.items.items import Item, normalise_item
from datamodel.items.numbers import NOT_A_NUMBER

RECORD_BYTES_MAX: Final = 4 * 1024 * 1024
"""Maximum size of a record, which bounds the memory of its decoded values. A longer one is a fault.

In JSON and Ion text the digit 0 does not count. No item needs more in any format.
"""
TEXT_BYTES_MAX: Final = 20 * 1024 * 1024
"""Maximum size of a record of JSON or Ion text with its zeros. A longer one is a fault and is not kept in memory.

An export writes a number such as 1E-130 with all its digits, so an item can take 19.6 MB.
"""
REASON_LENGTH_MAX: Final = 700
"""Maximum length of a fault's reason. Longer ones are cut, because some texts repeat a whole value."""

BULK_PUT_MEMBERS: Final = (
    "Item",
    "ConditionExpression",
    "ExpressionAttributeNames",
    "ExpressionAttributeValues",
)

REMAINDER: Final = "Remainder of the file will not be processed."
UNEXPECTED_TOKEN: Final = "Unexpected token."
EXPECTED_ITEM: Final = "Expected 'Item' top level container."
EXPECTED_UTF8: Final = "Expected a Unicode sequence with UTF-8 binary encoding."
EXPECTED_TYPE: Final = (
    "Expected DynamoDB type to be one of [S, N, B, BOOL, NULL, L, M, SS, NS, BS]."
)
TOO_LONG: Final = (
    "Item size has exceeded the maximum allowed size: "
    f"the record is longer than {RECORD_BYTES_MAX} bytes."
)


@dataclass(frozen=True, slots=True)
class Layout:
    """The format and compression of the objects of one source.

    Attributes:
        input_format: DYNAMODB_JSON, ION or CSV.
        compression: NONE, GZIP or ZSTD.
        is_bulk_put: Whether records may have all of `BULK_PUT_MEMBERS`. A bad number then ends the object.
        delimiter: The CSV delimiter; empty if the request names none.
        header: The CSV column names; empty if each object begins with one.
        key_names: For CSV: the table's key attributes.
        key_types: For CSV: S, N or B for each key attribute of the table and its indexes.
        strips_apostrophes: For CSV: whether a key loses an apostrophe for a spreadsheet, instead of being refused.
    """

    input_format: str
    compression: str = "NONE"
    is_bulk_put: bool = False
    delimiter: str = ""
    header: tuple[str, ...] = ()
    key_names: tuple[str, ...] = ()
    key_types: Mapping[str, str] = field(default_factory=dict)
    strips_apostrophes: bool = False


class Record(NamedTuple):
    """A record with a normal item. Neither the item's size nor its keys have been checked.

    Attributes:
        item_index: Its place among the records and faults of its object, from 0.
        line: Where it begins, from 1; 0 in binary Ion.
        item: Normal.
        size: The item's size, by DynamoDB's rule.
        others: The other members of a bulk put's record as JSON would have them, unchecked; None without any.
    """

    item_index: int
    line: int
    item: Item
    size: int
    others: dict[str, Any] | None = None


class Fault(NamedTuple):
    """A record that cannot be imported.

    Attributes:
        item_index: Its place among the records and faults of its object, from 0.
        line: Where it begins, from 1; 0 in binary Ion, and where no line is to blame.
        reason: A message for people.
        ends_object: Whether nothing more of the object is read. The reason says so too.
        item: The item as it was written, if it could be read as DynamoDB JSON.
    """

    item_index: int
    line: int
    reason: str
    ends_object: bool = False
    item: dict[str, Any] | None = None


Entry: TypeAlias = Record | Fault


class Unreadable(Exception):
    """Nothing more of an object can be read."""

    def __init__(self, reason: str, line: int = 0) -> None:
        super().__init__(reason)
        self.reason = reason
        self.line = line


class Parser(Protocol):
    """Reads one object of one format."""

    def feed(self, data: bytes, is_last: bool) -> Iterator[Entry]:
        """Give the entries that end in these bytes, numbered from 0 through all calls. Raises `Unreadable`."""

    def flush(self) -> Iterator[Entry]:
        """Give the entries that `feed` has held back for the sake of later bytes, which will not come."""
        return iter(())


def shown(value: str, length_max: int = 60) -> str:
    """A text of a file for a message: in quotes, cut short, with escapes for what cannot be printed."""
    return repr(value if len(value) <= length_max else value[:length_max] + "...")


def cut(reason: str) -> str:
    """A reason of at most `REASON_LENGTH_MAX` characters."""
    return reason if len(reason) <= REASON_LENGTH_MAX else reason[: REASON_LENGTH_MAX - 3] + "..."


def entry_of(members: object, index: int, line: int, is_bulk_put: bool) -> Entry:
    """The entry for a decoded record of DynamoDB JSON.

    Raises:
        Unreadable: It has another shape than `{"Item": {NAME: {TYPE: ...}}}`. The service gives up the object then.
    """
    if type(members) is not dict or type(raw := members.get("Item")) is not dict:
        raise Unreadable(_without_item(members), line)
    others = None
    if len(members) > 1:
        allowed = BULK_PUT_MEMBERS if is_bulk_put else BULK_PUT_MEMBERS[:1]
        if any(name not in allowed for name in members):
            raise Unreadable(
                f"Unexpected top-level field. Expected one of [{', '.join(allowed)}].", line
            )
        others = {name: member for name, member in members.items() if name != "Item"}
    try:
        item, size = normalise_item(raw)
    except SerializationError as error:
        raise Unreadable(
            f"{UNEXPECTED_TOKEN} The value{_culprit(raw, error)} is not DynamoDB JSON, which has the form "
            f'{{"S": "text"}} or {{"N": "12"}}: {error.message}.',
            line,
        ) from None
    except ValidationError as error:
        if error.message in (EMPTY_VALUE, SEVERAL_TYPES) or error.message.startswith(NULL_VALUE):
            raise Unreadable(
                f"{EXPECTED_TYPE} The value{_culprit(raw, error)} has none of them, or several.",
                line,
            ) from None
        if is_bulk_put and error.message.startswith(NOT_A_NUMBER):
            raise Unreadable("Expected a valid numeric.", line) from None
        return Fault(index, line, cut(error.message), item=raw)
    return Record(index, line, item, size, others)


def _culprit(raw: dict[str, Any], error: SerializationError | ValidationError) -> str:
    """` of attribute NAME` for the first attribute that has this error."""
    for name, value in raw.items():
        try:
            normalise_value(value)
        except (SerializationError, ValidationError) as own:
            if own.message == error.message:
                return f" of attribute {shown(name)}"
    return ""


def _without_item(members: object) -> str:
    """Why a record has no item, with the cause where it is a well-known file."""
    names = members if type(members) is dict else {}
    if "dataFileS3Key" in names or "manifestFilesS3Key" in names:
        cause = " This is a manifest of an export: let the prefix end in its folder data/."
    elif "Keys" in names or "Record" in names:
        cause = " This is a change of an incremental export, not an item of a full one."
    elif "Items" in names:
        cause = " This is the answer of a Scan or Query: convert it with jq -c '{Item: .Items[]}'."
    else:
        cause = ""
    return EXPECTED_ITEM + cause
