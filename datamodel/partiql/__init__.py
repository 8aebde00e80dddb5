"""PartiQL as the service speaks it: the text of a statement to a plan of reads or of one write, all pure.

Text goes through `tokens` and `parser` (to `syntax`); `values` makes attribute values of literals and
parameters, `operands` and `conditions` make the trees of `datamodel.expressions`, and `statements`
puts it together: what one request with these parameters asks for, checked as far as that goes without the
table. With the table's key, `key_conditions` checks what a SELECT says of key attributes, and `key_plan` finds
the ranges of keys that it has to read. `rendering` writes trees as expression text, which is what storage nodes
are asked.

Never here: reading tables or items. Read `syntax.py` first, then `statements.py`.

Source of texts and rules: the developer guide ("PartiQL - a SQL-compatible query language for Amazon
DynamoDB"), answers recorded on the service in public conformance suites, and for syntax errors the grammar of
the open-source PartiQL parser whose words the service repeats.

The parser is our own, because clients' tests compare the service's errors letter by letter, and no library gives
them. py-partiql-parser yields no tree, and accepts what the service refuses. The reference implementations are
whole query engines in other languages, and parsers of SQL lack PartiQL's literals.
"""

from datamodel.partiql.key_conditions import OTHER_KEY_TYPE, PATH_INTO_KEY
from datamodel.partiql.key_plan import (
    NO_FULL_KEY,
    KeyPlan,
    plan_keys,
    split_key,
    whole_key,
)
from datamodel.partiql.rendering import ExpressionWriter
from datamodel.partiql.statements import (
    Column,
    Delete,
    Exists,
    Insert,
    Select,
    Statement,
    Update,
    check_returning,
    index_read_by,
    prepare_statement,
    prepare_transacted,
    projection_of,
)
from datamodel.partiql.values import prepare_parameters

__all__ = [
    "NO_FULL_KEY",
    "OTHER_KEY_TYPE",
    "PATH_INTO_KEY",
    "Column",
    "Delete",
    "Exists",
    "ExpressionWriter",
    "Insert",
    "KeyPlan",
    "Select",
    "Statement",
    "Update",
    "check_returning",
    "index_read_by",
    "plan_keys",
    "prepare_parameters",
    "prepare_statement",
    "prepare_transacted",
    "projection_of",
    "split_key",
    "whole_key",
]
