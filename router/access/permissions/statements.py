"""The rule of PartiQL. Each statement is authorised by itself, once it is parsed and its table is looked up."""

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import fields, is_dataclass
from typing import Any, Final

import msgspec

from catalog.tables.table_descriptions import TableDescription, table_name_of
from datamodel.errors import ValidationError
from datamodel.expressions.syntax_tree import Path
from datamodel.items.key_encoding import KeySchema
from datamodel.limits import BATCH_WRITE_ACTIONS_MAX
from datamodel.partiql import (
    Delete,
    Exists,
    Insert,
    KeyPlan,
    Select,
    Statement,
    Update,
    plan_keys,
    split_key,
    whole_key,
)
from datamodel.partiql.key_conditions import check_key_names
from router.access.permissions.item_keys import ItemKeys, implied_select
from router.access.permissions.items import check_write
from router.access.permissions.resources import check_table
from router.call import Call

_SELECT: Final = "dynamodb:PartiQLSelect"
_WRITES: Final = {
    Insert: "dynamodb:PartiQLInsert",
    Update: "dynamodb:PartiQLUpdate",
    Delete: "dynamodb:PartiQLDelete",
}
_RETURN_VALUES: Final = {
    "": "NONE",
    "all old": "ALL_OLD",
    "modified old": "UPDATED_OLD",
    "all new": "ALL_NEW",
    "modified new": "UPDATED_NEW",
}


def check_statements(call: Call, name: str, table: TableDescription | None) -> None:
    """Check those of `call.statements` that name this table. Raises as `check_permission`."""
    services = call.services
    statements = [
        (statement, members)
        for statement, members in call.statements
        if table_name_of(statement.table, services.region, services.account_id) == name
    ]
    assert statements, "a table is opened only for a statement that names it"
    for statement, members in statements:
        if isinstance(statement, Select):
            check_select(call, name, table, statement)
        else:
            keys = _WriteKeys(call, table, statement)
            if isinstance(statement, Exists):  # it never returns the item
                check_table(call, _SELECT, name, table, keys)
            else:
                check_write(call, _WRITES[type(statement)], name, keys, members)


def check_select(call: Call, name: str, table: TableDescription | None, statement: Select) -> None:
    """Check a SELECT once for each partition key that it reads. Raises as `check_permission`."""
    keys = _SelectKeys(call, table, statement)
    keys.index_name = statement.index
    check_table(call, _SELECT, name, table, keys, statement.index)
    if keys.plan is None:  # no policy asked for the keys, so the others would be decided alike
        return
    keys.parts *= len(keys.plan.partition_values)
    for value in keys.plan.partition_values[1:]:
        keys.replace("dynamodb:leadingkeys", tuple(value.values()))
        keys.replace("dynamodb:firstpartitionkeyvalues", tuple(value.values()))
        check_table(call, _SELECT, name, table, keys, statement.index)


class _StatementKeys(ItemKeys):
    def __init__(
        self, call: Call, table: TableDescription | None, statement: Statement | Exists
    ) -> None:
        super().__init__(table, None, statement)
        if call.operation != "ExecuteStatement":
            self.enclosing_operation = call.operation
            # A statement of a batch is a call of its own, which does not know how many others there are.
            is_batch = call.operation == "BatchExecuteStatement"
            self.parts = BATCH_WRITE_ACTIONS_MAX if is_batch else len(call.statements)

    def names(self) -> Iterator[Collection[str]]:
        yield self.part.item if isinstance(self.part, Insert) else list(_path_roots(self.part))

    def return_consumed_capacity(self) -> None:
        return None


class _SelectKeys(_StatementKeys):
    part: Select
    plan: KeyPlan | None = None

    def _planned(self) -> KeyPlan | None:
        partition_key, sort_key = self.key_attributes()
        if self.plan is None and len(partition_key) == 1 and len(sort_key) <= 1:
            sort_name, sort_type = sort_key[0] if sort_key else (None, None)
            schema = KeySchema(*partition_key[0], sort_name, sort_type)
            try:
                self.plan = plan_keys(self.part.where, schema)
            except ValidationError:
                check_key_names(self.part, schema)  # execution would tell these first
                raise
        return self.plan

    def values_of(self, attribute: str) -> Iterable[Any]:
        if self.enclosing_operation and self.table is not None:
            # Batches and transactions execute only a SELECT of one whole key.
            key = whole_key(self.part.where, self.table.key_schema) or {}
            return [key[attribute]] if attribute in key else ()
        plan = self._planned()
        return () if plan is None else plan.partition_values[:1]

    def select(self) -> str:
        return implied_select(self.part.columns is not None, self.index_name)

    def full_table_scan(self) -> str | None:
        plan = None if self.enclosing_operation else self._planned()
        return None if plan is None else str(plan.is_scan).lower()


class _WriteKeys(_StatementKeys):
    part: Insert | Update | Delete | Exists

    def items(self) -> Iterable[Mapping[str, Any]]:
        if isinstance(self.part, Insert):
            return (self.part.item,)
        assert self.table is not None, "only a table has a partition key to ask for"
        is_check = isinstance(self.part, Exists)
        try:
            return (split_key(self.part.where, self.table.key_schema, is_check=is_check)[0],)
        except ValidationError:  # execution fails in the same function
            return ()

    def select(self) -> str | None:
        if not isinstance(self.part, Exists):
            return None
        return implied_select(self.part.has_projection, None)

    def return_values(self) -> str | None:
        if isinstance(self.part, Exists):
            return None
        return "NONE" if isinstance(self.part, Insert) else _RETURN_VALUES[self.part.returning]


def _path_roots(statement: object) -> Iterator[str]:
    """Yield the first element of every path. All fields are searched, so a new kind of node cannot hide one."""
    pending = [statement]
    while pending:
        node = pending.pop()
        if isinstance(node, Path):
            yield str(node.elements[0])
        elif isinstance(node, tuple):
            pending += node
        elif isinstance(node, msgspec.Struct):
            pending += msgspec.structs.astuple(node)
        elif is_dataclass(node):
            pending += [getattr(node, each.name) for each in fields(node)]
