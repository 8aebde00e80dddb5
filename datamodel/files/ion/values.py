"""What both encodings of Ion share: symbols, sets, and values that DynamoDB has no type for."""

from typing import Final, NamedTuple

from datamodel.items.attribute_values import TOO_DEEP, TYPES, AttributeValue
from datamodel.limits import NESTING_DEPTH_MAX

SYMBOL_TABLE: Final = "$ion_symbol_table"
SYMBOLS_LENGTH_MAX: Final = 2 * 1024 * 1024
"""Maximum characters of the symbols in force, counting 8 more for each. An object with more is abandoned."""
NUMBER_BYTES_MAX: Final = 500
"""Maximum length of a binary or hexadecimal number that is converted. DynamoDB's longest needs a quarter."""

FLOAT: Final = "An Ion float is not exact: write the number as a decimal, such as 1.5 or 15d-1"
NO_TYPE: Final = "DynamoDB has no type for an Ion {}: write a string"
IS_JSON: Final = "The record is DynamoDB JSON, not Ion"

_SETS: Final = {"$dynamodb_SS": "S", "$dynamodb_NS": "N", "$dynamodb_BS": "B"}
_SYSTEM_SYMBOLS: Final = (
    None,
    "$ion",
    "$ion_1_0",
    SYMBOL_TABLE,
    "name",
    "version",
    "imports",
    "symbols",
    "max_id",
    "$ion_shared_symbol_table",
)


class NotIon(Exception):
    """Bytes break the rules of Ion. The text says how."""


class NoValue(Exception):
    """An Ion value has no DynamoDB value. The text says why.

    Attributes:
        path: The names of the fields around it, the innermost first.
    """

    def __init__(self, reason: str) -> None:
        super().__init__(reason)
        self.path: list[str] = []


class Span(NamedTuple):
    """The bytes of a record or symbol table, or None for one that is too long. Line 0 stands for binary Ion."""

    line: int
    data: bytes | None


class Symbols:
    """The symbol table in force at one place of an object."""

    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        """Forget all but the symbols of Ion itself, as a version mark demands."""
        self._texts: list[str | None] = list(_SYSTEM_SYMBOLS)
        self._length = 0

    def text(self, number: int) -> str:
        """The text of a symbol. Raises `NotIon`."""
        text = self._texts[number] if number < len(self._texts) else None
        if text is None:
            raise NotIon(f"the symbol ${number} is not defined")
        return text

    def define(self, table: dict[str, AttributeValue]) -> None:
        """Take the fields of a symbol table. Raises `NotIon`."""
        imports = table.get("imports", {})
        if imports.get("L"):
            raise NotIon("it imports a shared symbol table, which is not in the file")
        if imports.get("S") != SYMBOL_TABLE:
            self.reset()
        texts = [member.get("S") for member in table.get("symbols", {}).get("L", ())]
        self._texts += texts
        self._length += sum(len(text or "") + 8 for text in texts)
        if self._length > SYMBOLS_LENGTH_MAX:
            raise NotIon(f"its symbols are longer than {SYMBOLS_LENGTH_MAX} characters together")


def symbol_value(text: str) -> AttributeValue:
    """The value of a symbol. Only the one that symbol tables need has one; others raise `NoValue`."""
    if text != SYMBOL_TABLE:
        raise NoValue(NO_TYPE.format("symbol"))
    return {"S": text}


def annotated(annotation: str, value: AttributeValue) -> AttributeValue:
    """A value under an annotation. Only those of sets mean something. Raises `NoValue`."""
    kind = _SETS.get(annotation)
    if kind is None or "NULL" in value:
        return value
    if "L" not in value or any(kind not in member for member in value["L"]):
        raise NoValue(
            f"A value with the annotation {annotation} is no list, or has a member of another type"
        )
    return {kind + "S": [member[kind] for member in value["L"]]}


def is_dynamodb_json(item: dict[str, AttributeValue]) -> bool:
    """Whether an item that was read as Ion has only values like `{"S": "text"}`.

    JSON is valid Ion, where these are maps. No real item is like that, since its key is no map.
    """
    for value in item.values():
        fields = value.get("M")
        if fields is None or len(fields) != 1 or not fields.keys() <= TYPES:
            return False
    return bool(item)


def check_depth(depth: int) -> None:
    """Bound the recursion into a container; the record is at depth 0. The exact limit is checked with the item."""
    if depth > NESTING_DEPTH_MAX + 2:
        raise NoValue(TOO_DEEP)
