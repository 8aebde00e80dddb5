"""DynamoDB's expression language: text to checked syntax tree to evaluation, all pure and cached.

Text goes through `tokens`, `parser` (to `syntax_tree`) and `checker`; `conditions`, `updates`, `projections`
and `key_conditions` compile what comes out to functions of an item and the request's values. Trees can also be
built without text: `Condition(tree)`, `Update(actions)`, `Projection(paths)`. `legacy` makes them from the
parameters that were there before expressions; `read_condition` and `read_update` take either kind.
`digests` has the one condition that is no part of DynamoDB: the item is exactly a known one.

Never here: reading items, tables or requests. Read `syntax_tree.py` first, then `checker.py`.
"""

from datamodel.expressions.conditions import Condition, parse_condition
from datamodel.expressions.index_conditions import IndexKeyCondition, bind_to_index
from datamodel.expressions.key_conditions import (
    KeyCondition,
    KeyExpression,
    bind_to_key,
    parse_key_condition,
    parse_key_expression,
)
from datamodel.expressions.legacy import read_condition, read_update
from datamodel.expressions.placeholders import (
    check_placeholders,
    check_placeholders_allowed,
    check_scalar_keys,
    read_placeholders,
)
from datamodel.expressions.projections import Projection, parse_projection
from datamodel.expressions.updates import Update, UpdateResult, parse_update

__all__ = [
    "Condition",
    "IndexKeyCondition",
    "KeyCondition",
    "KeyExpression",
    "Projection",
    "Update",
    "UpdateResult",
    "bind_to_index",
    "bind_to_key",
    "check_placeholders",
    "check_placeholders_allowed",
    "check_scalar_keys",
    "parse_condition",
    "parse_key_condition",
    "parse_key_expression",
    "parse_projection",
    "parse_update",
    "read_condition",
    "read_placeholders",
    "read_update",
]
