"""Keys as users type them on the command line, and as commands print them. Pure.

`types` has the types of a table's key attributes by their names, as `definitions.keys_of` returns them.
"""

import json
from collections.abc import Mapping
from contextlib import suppress
from decimal import Decimal
from typing import Any

from cli.base.escaping import printable
from cli.base.failures import CommandFailed
from datamodel.errors import SerializationError, ValidationError
from datamodel.items.attribute_values import AttributeValue, normalise_value
from datamodel.items.items import Item


def parse_key_value(text: str, name: str, kind: str) -> AttributeValue:
    """Return the normal value of one key attribute from its bare text, which is base64 for the type B.

    Blanks around it count only in a string. Raises `CommandFailed`.
    """
    if kind != "S":
        text = text.strip()
    if not text:
        raise CommandFailed(f"the key attribute {name} cannot be empty")
    try:
        text.encode()
        return normalise_value({kind: text})[0]
    except (SerializationError, ValidationError, UnicodeError):
        what = {"N": "a number of up to 38 digits", "B": "binary, in base64"}.get(kind, "UTF-8")
        raise CommandFailed(f"the key attribute {name} is {what}, and {text!r} is not") from None


def parse_key(text: str, types: Mapping[str, str]) -> Item:
    """Return the normal key in a JSON object, whose values are DynamoDB's or plain. Raises `CommandFailed`."""
    try:
        given = json.loads(text, parse_float=Decimal, parse_int=Decimal)
    except (ValueError, ArithmeticError, RecursionError):
        given = None
    if not isinstance(given, dict) or given.keys() != types.keys():
        example = key_text({name: {kind: "..."} for name, kind in types.items()})
        raise CommandFailed(f"a key of this table is JSON like {example}")
    return key_in(given, types)


def key_in(given: Mapping[str, Any], types: Mapping[str, str]) -> Item:
    """Return the normal key in a JSON object whose numbers are `Decimal`. Raises `CommandFailed`."""
    return {name: _value(given[name], name, kind) for name, kind in types.items()}


def parse_bare_key(text: str) -> Item:
    """Do as `parse_key` without a description of the table: the types follow from the JSON."""
    with suppress(ValueError, ArithmeticError, RecursionError):
        given = json.loads(text, parse_float=Decimal, parse_int=Decimal)
        if isinstance(given, dict) and given:
            json.dumps(list(given), ensure_ascii=False).encode()  # names must be valid Unicode
            return parse_key(text, {name: _type_of(value) for name, value in given.items()})
    raise CommandFailed('KEY is JSON such as {"pk": "a", "sk": 1} or {"pk": {"B": "AQ=="}}')


def _type_of(value: object) -> str:
    if isinstance(value, dict) and list(value) in (["S"], ["N"], ["B"]):
        return str(next(iter(value)))
    if not isinstance(value, str | Decimal):
        raise ValueError(value)  # noqa: TRY004 - it is the user's text that is wrong
    return "S" if isinstance(value, str) else "N"


def _value(given: Any, name: str, kind: str) -> AttributeValue:
    if isinstance(given, dict) and given.keys() == {kind}:
        given = given[kind]
    if isinstance(given, str) or (kind == "N" and isinstance(given, Decimal)):
        return parse_key_value(str(given), name, kind)
    raise CommandFailed(f"the key attribute {name} has the type {kind}")


def key_text(key: Mapping[str, Any]) -> str:
    """Return a key as one line that is safe for a terminal, and that `parse_key` and the AWS CLI take."""
    return printable(json.dumps(key, ensure_ascii=False, separators=(",", ":")))
