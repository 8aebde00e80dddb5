"""What an action of a transaction means, as a text that is the same however the action is spelled. Pure.

The text has normal values, sorted sets, and parsed expressions with their placeholders resolved. Actions with the
same text have the same effect. Partitions store a digest of it, so it is a format: it includes the names of the
trees' classes, and the order of their fields.
"""

from collections.abc import Mapping
from typing import Any, Final

import msgspec

from datamodel.expressions.parse_cache import ParseCache
from datamodel.expressions.parser import parse_condition_text
from datamodel.expressions.syntax_tree import Action, Alias, Literal, Value
from datamodel.expressions.update_parser import parse_update_text
from datamodel.items.items import comparable_item, decode_item, encode_item
from datamodel.partiql import Delete, Exists, Insert, Update
from router.items.write_path import WriteExpressions

_encode: Final = msgspec.json.encode
_CONDITION: Final = "ConditionExpression"
_UPDATE: Final = "UpdateExpression"


def meaning_of_action(head: object, body: bytes, expressions: WriteExpressions) -> bytes:
    """Return the meaning of an action of TransactWriteItems.

    Args:
        head: Its kind, table and options.
        body: The JSON of its normal item or key.
        expressions: Its checked expressions.
    """
    lines = [_encode(head), _comparable(body)]
    uses: list[str] = []
    for kind, text in (_CONDITION, expressions.condition_text), (_UPDATE, expressions.update_text):
        form, used = (b"", ()) if text is None else _forms.get(kind, text, expressions.names)
        lines.append(form)
        uses += used
    if uses and expressions.values is not None:
        # Each value stands once, since a large one may be used hundreds of times.
        given = decode_item(expressions.values).items()
        texts = {name: comparable_item({"": value}) for name, value in given}
        places: dict[bytes, int] = {}
        lines.append(_encode([places.setdefault(texts[name], len(places)) for name in uses]))
        lines += places
    return b"\n".join(lines)


def meaning_of_statement(statement: Insert | Update | Delete | Exists, returns_old: bool) -> bytes:
    """Return the meaning of a statement of ExecuteTransaction, whose tree has its parameters as literals."""
    head = type(statement).__name__, statement.table, returns_old
    if isinstance(statement, Insert):
        return _encode([head, msgspec.Raw(_comparable(encode_item(statement.item)))])
    actions = statement.actions if isinstance(statement, Update) else ()
    return _encode([head, _form((actions, statement.where), {}, [])])


def _comparable(body: bytes) -> bytes:
    return comparable_item(decode_item(body))


def _form(node: Any, names: Mapping[str, str], uses: list[str]) -> Any:
    """Return a tree as lists. Placeholders for values lose their names, which are appended to `uses`."""
    if isinstance(node, Alias):
        return names[node]
    if isinstance(node, Value):
        uses.append(node.name)
        return ["Value"]
    if isinstance(node, Literal):
        return msgspec.Raw(_comparable(encode_item({"": node.value})))
    if isinstance(node, msgspec.Struct):
        form, parts = [type(node).__name__], msgspec.structs.astuple(node)
    elif isinstance(node, tuple):
        form, parts = [], node
        if node and isinstance(node[0], Action):
            # An update's actions all read the old item, and their paths do not overlap.
            parts = tuple(sorted(node, key=lambda each: _encode(_form(each.path, names, []))))
    else:
        return node
    for part in parts:
        form.append(_form(part, names, uses))
    return form


def _parse(kind: str, text: str, names: Mapping[str, str]) -> tuple[bytes, tuple[str, ...]]:
    parsed = parse_update_text(kind, text) if kind == _UPDATE else parse_condition_text(kind, text)
    uses: list[str] = []
    return _encode(_form(parsed.condition or parsed.actions, names, uses)), tuple(uses)


_forms: Final = ParseCache(_parse)
