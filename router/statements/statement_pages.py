"""A page of a SELECT: open the table, plan (`select_plans`), read the page, make the outcome."""

from collections.abc import Sequence
from functools import partial

import msgspec

from datamodel.errors import DynamoDBError, ResourceNotFoundError, ValidationError
from datamodel.expressions.operands import compile_path
from datamodel.items.items import encode_item
from datamodel.partiql import (
    Select,
    index_read_by,
)
from datamodel.partiql.statements import Column
from router.access.authorisation import is_checked
from router.access.permissions.statements import check_select
from router.call import Call
from router.paging.index_reads import (
    ReadTarget,
    encode_position,
    read_target,
)
from router.paging.item_pages import PageReader, PageResult
from router.routing.partition_map import TableEntry
from router.statements.select_plans import (
    BEFORE_DENIAL,
    SEVERAL_ATTRIBUTES,
    SelectOptions,
    SelectPlan,
    plan,
)
from router.statements.statements import Outcome, StatementCall
from router.tables.lookup import known_table, open_table


def select(call: StatementCall, statement: Select, options: SelectOptions) -> None:
    """Execute a read; the call ends with the page."""

    def read(entry: TableEntry) -> None:
        planned = plan(entry, statement, options)
        PageReader(call, planned, end, partial(replan, entry, planned.target)).read(entry)

    def replan(opened: TableEntry, target: ReadTarget, entry: TableEntry) -> SelectPlan:
        if read_target(entry, statement.index) != target and not entry.has_moved_from(opened):
            # Deleted and created anew with other keys: the statement is one for the table that is gone.
            raise ResourceNotFoundError
        return plan(entry, statement, options)

    def end(planned: SelectPlan, page: PageResult) -> None:
        call.end(_outcome(planned, page))

    if call.services.authorise is not None:
        call.before_denial = partial(_fault_before_denial, statement, options)
    open_table(call, statement.table, read)


def _fault_before_denial(
    statement: Select, options: SelectOptions, call: Call
) -> ValidationError | None:
    entry = known_table(call, statement.table)
    try:
        if entry is not None:
            plan(entry, statement, options)
    except ValidationError as error:
        if error.message in BEFORE_DENIAL:
            return error
    return None


def first_fault(call: Call, text: str, error: ValidationError) -> ValidationError:
    """Return the error for an invalid statement outside of transactions.

    The error for reading an index keyed on several attributes comes before all others but bad syntax.

    Args:
        call: The request.
        text: The statement.
        error: What is wrong with it.
    """
    source = index_read_by(text)
    if source is None:
        return error
    try:
        entry = known_table(call, source[0])
        if entry is not None and is_checked(call):  # or the error would reveal the index
            whole_index = Select(entry.name, source[1], None, None, (), ())
            check_select(call, entry.name, entry.description, whole_index)
    except DynamoDBError:
        return error
    target = None if entry is None else read_target(entry, source[1])
    if target is None or target.global_index is None:
        return error
    return (
        ValidationError(SEVERAL_ATTRIBUTES)
        if target.global_index.has_multi_attribute_key
        else error
    )


def _outcome(planned: SelectPlan, page: PageResult) -> Outcome:
    last_key = None
    place: bytes | int | None = planned.next_range
    if page.last_key is not None:
        key = encode_item(page.last_key)
        position = encode_position(page.entry, planned.target, page.last_key)
        place = key if _may_go_on(planned, page.last_range, position) else None
        is_whole = planned.ranges[page.last_range] == (position, position + b"\x00")
        if is_whole or planned.reads_whole_keys:
            # The service shows a whole key if the page is full, whether or not another follows.
            last_key = key if page.count == planned.request.limit else None
        elif place is not None:
            last_key = key
    items = page.items if planned.columns is None else _pick(planned.columns, page.items)
    is_converted = page.entry.stored.keys_converted_ms is not None
    return Outcome(page.entry.name, page.units, items, last_key, page.indexes, place, is_converted)


def _may_go_on(planned: SelectPlan, last_range: int, position: bytes) -> bool:
    """Whether an item can follow this key. None can in a last range that pins the whole key."""
    if planned.next_range is not None or last_range + 1 < len(planned.ranges):
        return True
    if planned.reads_whole_keys and planned.target.schema.sort_name is None:
        return False
    start, end = planned.ranges[last_range]
    return start < position if planned.request.reverse else position + b"\x00" < end


def _pick(columns: Sequence[Column], items: Sequence[bytes]) -> Sequence[bytes]:
    getters = [(column.name, compile_path(column.path)) for column in columns]
    shaped = []
    for item in msgspec.json.decode(b"[%b]" % b",".join(items)):
        found = {}
        for name, get in getters:
            value = get(item, {})
            if value is not None:
                found[name] = value
        shaped.append(encode_item(found))
    return shaped
