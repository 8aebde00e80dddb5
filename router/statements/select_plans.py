"""The plan of a SELECT: the ranges of keys that its condition and its token leave.

Query and Scan read one range. A SELECT may name several partition keys, and reads a range for each.
"""

from collections.abc import Sequence
from typing import Any, Final

import msgspec

from datamodel.errors import DynamoDBError, ValidationError
from datamodel.expressions import read_condition
from datamodel.items.global_indexes import GlobalIndex
from datamodel.items.items import normalise_item
from datamodel.items.key_encoding import KeySchema, table_range
from datamodel.limits import EXPRESSION_SIZE_BYTES_MAX
from datamodel.partiql import (
    ExpressionWriter,
    KeyPlan,
    Select,
    plan_keys,
    whole_key,
)
from datamodel.partiql.key_conditions import (
    check_as_queries,
    check_key_names,
    has_common_partitions,
)
from datamodel.partiql.key_plan import OVERLAP
from datamodel.partiql.statements import Column
from router.paging.converted_order import BEGIN_AGAIN, unmarked
from router.paging.index_reads import (
    ReadTarget,
    check_global_projection,
    check_index_start_key,
    check_readable,
    check_table_start_key,
    encode_position,
    read_target,
    refuse_vector_index,
)
from router.paging.page_plans import PagePlan, Range
from router.paging.page_requests import PageRequest
from router.routing.partition_map import TableEntry
from router.statements.next_tokens import OTHER_TOKEN

_BATCH_KEY: Final = (
    "Select statements within BatchExecuteStatement must specify the primary key "
    "in the where clause."
)
SEVERAL_ATTRIBUTES: Final = (
    "PartiQL statements cannot be executed on tables with multi-attribute HASH keys or "
    "multi-attribute RANGE keys."
)
_STRONG_INDEX_READ: Final = "Strongly consistent read is not supported on Global Secondary Indexes"
BEFORE_DENIAL: Final = (_BATCH_KEY, _STRONG_INDEX_READ, OVERLAP)
"""Faults that the service reports before it checks permissions, as measured by the authors of ExtendDB."""
READS_PER_PAGE_MAX: Final = 10
"""Maximum ranges of keys that a page reads, whatever is in them, as measured by the authors of ExtendDB."""


class SelectOptions(msgspec.Struct, frozen=True):
    """The options of a SELECT that come from the request, not from the statement.

    Attributes:
        strong: Whether leaders must answer.
        limit: Most items to evaluate, 0 for no limit.
        start: The key behind which to go on, as it came back from the client, or the number of the range with
            which to go on; None for the start.
        in_batch: Whether the statement must read one item by its key.
        keeps_listed_order: Whether partition keys are read in the order of the statement, for a token of 1.0.0rc2.
    """

    strong: bool = False
    limit: int = 0
    start: Any = None
    in_batch: bool = False
    keeps_listed_order: bool = False


class SelectPlan(PagePlan, frozen=True):
    """The plan of a page of a SELECT, with what its answer needs besides.

    Attributes:
        columns: The columns that the router picks from the items; None if partitions return them as wanted.
        next_range: Number of the statement's first range that is left for later pages; None if there is none.
        reads_whole_keys: Whether each range is the key of one item.
    """

    columns: Sequence[Column] | None = None
    next_range: int | None = None
    reads_whole_keys: bool = False


def bind_select(
    entry: TableEntry, statement: Select, options: SelectOptions
) -> tuple[ReadTarget, KeyPlan]:
    """Translate a SELECT into reads of its table or index. The reads themselves are checked by `plan`.

    Raises:
        ValidationError: It cannot be translated. Faults are found in the service's order.
    """
    target = read_target(entry, statement.index)
    if target is not None and target.global_index is not None:
        _check_index(target.global_index, options)
    if target is None:
        refuse_vector_index(entry, statement.index, "Scan")
        raise ValidationError("The table does not have the specified index")
    check_key_names(statement, target.schema)
    keys = plan_keys(statement.where, target.schema, target.part, target.number)
    if statement.order_by:
        _check_order(statement, keys, target.schema)
    keys.check_reads(entry.table_id)
    return target, keys


def reads_one_item(entry: TableEntry, statement: Select) -> bool:
    """Whether a SELECT gives one whole key of the table and no more."""
    return statement.index is None and whole_key(statement.where, entry.schema) is not None


def plan(entry: TableEntry, statement: Select, options: SelectOptions) -> SelectPlan:
    """Decide which keys a page of a SELECT reads.

    Raises:
        ValidationError: The statement or its token does not fit the table. Faults are found in the service's order.
    """
    target, keys = bind_select(entry, statement, options)
    if options.in_batch and not reads_one_item(entry, statement):
        raise ValidationError(_BATCH_KEY)
    names = target.schema.names
    check_as_queries(keys.keyed_reads, names[::-1] if target.global_index is None else names)
    order, reverse = _order_of(statement, target.schema, options)
    if has_common_partitions(statement.where, keys.keyed_reads, target.schema):
        _check_filter(keys, target)
    request, fetch = _page_request(statement.columns, keys, target, options, reverse)
    paths = [column.path.elements for column in statement.columns or ()]
    entry.check_scalar_keys([str(path[0]) for path in paths if len(path) > 1])
    entry.check_scalar_keys(statement.nested_attributes)
    if keys.is_scan:
        ranges = [table_range(entry.table_id, target.number)]
    else:
        ranges = keys.ranges(entry.table_id, descending=reverse, order=order)
    left = ranges
    if options.start is not None:
        left = _behind(entry, target, ranges, options.start, reverse=reverse, is_scan=keys.is_scan)
    later = len(left) - READS_PER_PAGE_MAX
    has_other_parts = keys.is_scan and entry.local_indexes and target.global_index is None
    return SelectPlan(
        target,
        left[:READS_PER_PAGE_MAX] or [(b"", b"")],
        request,
        fetch,
        target.part if has_other_parts else -1,
        columns=_columns_to_pick(statement.columns, request),
        next_range=len(ranges) - later if later > 0 else None,
        reads_whole_keys=_reads_whole_keys(keys, target),
    )


def _reads_whole_keys(keys: KeyPlan, target: ReadTarget) -> bool:
    if keys.is_scan or target.index_name is not None:
        return False
    sorts = {read.sort and read.sort.operator for read in keys.keyed_reads}
    return target.schema.sort_name is None or sorts == {"="}


def _check_index(index: GlobalIndex, options: SelectOptions) -> None:
    """Run the service's checks of a global index that come before those of conditions and columns.

    Raises:
        ValidationError: The index cannot be read, or not with these options.
    """
    if index.has_multi_attribute_key:
        raise ValidationError(SEVERAL_ATTRIBUTES)
    if options.strong and not options.in_batch:
        raise ValidationError(_STRONG_INDEX_READ)
    check_readable(index)


def _behind(
    entry: TableEntry,
    target: ReadTarget,
    ranges: Sequence[Range],
    place: int | dict[str, Any],
    *,
    reverse: bool,
    is_scan: bool,
) -> list[Range]:
    """What is left of the ranges behind the place that the client gave back."""
    if isinstance(place, int):
        if not 0 < place < len(ranges):
            raise ValidationError(OTHER_TOKEN)
        return list(ranges[place:])
    is_marked = False
    try:
        key, _ = normalise_item(place)
        if entry.stored.keys_converted_ms is not None:
            given, key = key, unmarked(key)
            is_marked = key != given
        check_index_start_key(target, key)
        check_table_start_key(entry.schema, key)
    except DynamoDBError as error:
        raise ValidationError(OTHER_TOKEN) from error
    follows_digests = is_scan or target.global_index is not None
    if entry.stored.keys_converted_ms is not None and follows_digests and not is_marked:
        raise ValidationError(f"Invalid NextToken: {BEGIN_AGAIN}")
    position = encode_position(entry, target, key)
    for index, (start, end) in enumerate(ranges):
        if start <= position < end:
            rest = ranges[index + 1 :]
            if not is_scan and target.index_name is None and target.schema.sort_name is None:
                return list(rest)  # there is one item to a partition key
            left = (start, position) if reverse else (position + b"\x00", end)
            return [left, *rest] if left[0] < left[1] else list(rest)
    raise ValidationError(OTHER_TOKEN)


def _page_request(
    columns: Sequence[Column] | None,
    keys: KeyPlan,
    target: ReadTarget,
    options: SelectOptions,
    reverse: bool,
) -> tuple[PageRequest, bool]:
    """What each partition is asked, and whether it fetches the items behind a local index's entries.

    Raises:
        ValidationError: The statement needs attributes that the index does not project.
    """
    roots = dict.fromkeys(str(column.path.elements[0]) for column in columns) if columns else {}
    writer = ExpressionWriter()
    item_filter = filter_text = projection_text = None
    fetch = False
    if keys.filter is not None:
        filter_text = writer.condition(keys.filter)
        item_filter = read_condition(filter_text, writer.names, "FilterExpression")
    if target.projected is not None:
        check_global_projection(target, roots)
        fetch = not target.projected.issuperset(roots)
        if not fetch and keys.filter is not None:
            # The filter sees what the index has, unless columns are fetched from the table.
            writer = ExpressionWriter(projected=target.projected)
            filter_text = writer.condition(keys.filter)
            writer.projected = None
    if columns is not None:
        before = len(writer.names)
        projection_text = writer.projection(roots)
        if len(projection_text) > EXPRESSION_SIZE_BYTES_MAX:
            projection_text = None
            writer.names = dict(list(writer.names.items())[:before])
    request = PageRequest(
        strong=options.strong,
        reverse=reverse,
        limit=options.limit,
        filter=item_filter,
        filter_text=filter_text,
        projection_text=projection_text,
        names=writer.names,
        values=writer.values,
    )
    return request, fetch


def _columns_to_pick(
    columns: Sequence[Column] | None, request: PageRequest
) -> Sequence[Column] | None:
    """The columns, unless the partitions' projection yields exactly them."""
    if columns is None or request.projection_text is None:
        return columns
    return None if all(len(column.path.elements) == 1 for column in columns) else columns


def _check_filter(keys: KeyPlan, target: ReadTarget) -> None:
    """Refuse a SELECT of which every keyed read filters on an attribute that the index does not project.

    That is on record only for reads with common partition keys. Elsewhere such attributes count as absent.
    """
    projected = target.projected
    if projected is None or not keys.keyed_reads:
        return
    missing = [
        [name for name in read.filtered_attributes() if name not in projected]
        for read in keys.keyed_reads
    ]
    if all(missing):
        raise ValidationError(
            "One or more parameter values were invalid: "
            f"Secondary index {target.index_name} does not project one or more filter "
            f"attributes: [{', '.join(missing[0])}]"
        )


def _check_order(statement: Select, keys: KeyPlan, schema: KeySchema) -> None:
    """Refuse an ORDER BY that the service's plan cannot give, even if ours could."""
    if not keys.keyed_reads:
        raise ValidationError(
            "Must have at least one non-optional hash key condition in WHERE clause "
            "when using ORDER BY clause."
        )
    if len(keys.partition_values) > 1 and schema.partition_name not in dict(statement.order_by):
        raise ValidationError(
            "Must have hash key in ORDER BY clause when more than one hash key condition specified "
            "in WHERE clause."
        )


def _order_of(
    statement: Select, schema: KeySchema, options: SelectOptions
) -> tuple[str | None, bool]:
    """The order of partition keys (`asc`, `desc`, None for as they are listed), and whether to read backwards."""
    if not statement.order_by:
        return None if options.keeps_listed_order else "asc", False
    descends = dict(reversed(statement.order_by))  # an attribute's first mention counts
    # As recorded on the service: the partition key counts first wherever it stands in the list, and an ORDER BY
    # that does not name the sort key reads it backwards.
    reverse = schema.sort_name is not None and descends.get(schema.sort_name, True)
    return "desc" if descends.get(schema.partition_name) else "asc", reverse
