"""Finds in DuckDB's plan of a query which columns it reads, and what would give a wrong result. Pure.

Numbers that are text or JSON sort as text, and DuckDB rounds in some casts that it adds by itself. To follow such
numbers through any query, it is planned on empty stand-ins of its tables. There they alone have the type JSON, so
DuckDB's own binder marks each expression that carries them. A cast that the user writes takes the mark off.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, Final

from cli.analytics.columns import TYPES_COLUMN, Column, Form, Layout, places
from datamodel.wording import some

_TYPES: Final = {
    Form.TEXT: "VARCHAR",
    Form.INTEGER: "BIGINT",
    Form.BINARY: "BLOB",
    Form.BOOLEAN: "BOOLEAN",
}
_EXTRACTORS: Final = ("->>", "json_extract_string", "json_extract_path_text", "json_value")
"""The functions that take a value out of JSON as text. On the stand-ins they keep the mark."""
_ORDERING: Final = re.compile(
    r"min|max|greatest|least|median|.*quantile.*|(list|array)_(.*sort|grade_up|aggr.*)|aggregate|grade_up"
)
_ORDERING_BY_SECOND: Final = re.compile(r"arg_?(min|max).*|(min|max)_by")
_UNEQUAL: Final = re.compile(r"COMPARE_(LESS|GREATER|BETWEEN|NOT_BETWEEN).*")
_EXACT: Final = re.compile(r"DECIMAL|U?(TINYINT|SMALLINT|INTEGER|BIGINT|HUGEINT)")
_WRITTEN_CAST: Final = re.compile(rb"::|(try_)?cast\b", re.IGNORECASE)
_OPERATORS: Final = frozenset(
    f"LOGICAL_{name}"
    for name in (
        *("PROJECTION", "FILTER", "AGGREGATE_AND_GROUP_BY", "WINDOW", "UNNEST", "SAMPLE"),
        *("LIMIT", "ORDER_BY", "DISTINCT", "UNION", "EXCEPT", "INTERSECT"),
        *("COMPARISON_JOIN", "ANY_JOIN", "ASOF_JOIN", "DELIM_JOIN", "CROSS_PRODUCT"),
        *("MATERIALIZED_CTE", "RECURSIVE_CTE", "CTE_REF", "DELIM_GET", "EXPRESSION_GET"),
        *("DUMMY_SCAN", "CREATE_VIEW", "CREATE_MACRO"),
    )
)
"""The operators of a plan that read no table by themselves."""
_ROW_ID_NAME: Final = "rowid"
_NO_COLUMN: Final = 2**64 - 1
"""The index that a scan reads if it needs no column, as for `count(*)`."""
_GENERATORS: Final = ("unnest", "range", "generate_series", "json_each", "json_tree")
"""The table functions that read only their arguments."""
_CAST: Final = "as in NAME::DOUBLE, or try_cast(NAME->>'$' AS DECIMAL(38, 10)) for JSON"


def hidden_numbers(layouts: Mapping[str, Layout]) -> list[str]:
    """Return the paths of the places at which tables have numbers as text or JSON."""
    found = (each for layout in layouts.values() for each in places(_columns(layout)))
    return [path for path, column in found if column.hides_numbers]


def _columns(layout: Layout) -> list[Column]:
    return [*layout.columns.values(), *filter(None, [layout.extra])]


def stand_ins(layouts: Mapping[str, Layout], *, marks_all_json: bool) -> Iterator[str]:
    """Yield the statements that make empty tables on which to plan a query."""

    def is_marked(column: Column) -> bool:
        return column.hides_numbers or (column.form is Form.JSON and marks_all_json)

    yield from (_table(name, layout, is_marked) for name, layout in layouts.items())
    for name in _EXTRACTORS if hidden_numbers(layouts) else ():
        real = f"system.main.{_quoted(name)}(a, b)"
        marked = "system.main.json_extract(a, b)"
        yield f"CREATE MACRO {_quoted(name)}(a JSON, b) AS {marked}, (a VARCHAR, b) AS {real}"


def unmarked_stand_ins(layouts: Mapping[str, Layout]) -> Iterator[str]:
    """Yield the statements that make empty tables on which a query binds the columns that it reads."""
    for name, layout in layouts.items():
        yield _table(name, layout, lambda column: column.form is Form.JSON)
        # Only a stand-in has a hidden column of that name. As a plain one, it shows when a query has met it.
        yield f"ALTER TABLE {_quoted(name)} ADD COLUMN IF NOT EXISTS {_ROW_ID_NAME} BIGINT"


def _table(name: str, layout: Layout, is_json: Callable[[Column], bool]) -> str:
    def members(columns: Sequence[Column]) -> str:
        return ", ".join(f"{_quoted(each.name)} {type_of(each)}" for each in columns)

    def type_of(column: Column) -> str:
        if column.element is not None:
            return f"{type_of(column.element)}[]"
        if column.form is Form.STRUCT:
            return f"STRUCT({members(list(column.fields.values()))})"
        if column.form is Form.DECIMAL:
            return f"DECIMAL({column.precision}, {column.scale})"
        return "JSON" if is_json(column) else _TYPES.get(column.form, "VARCHAR")

    columns = [*_columns(layout), Column(TYPES_COLUMN, Form.JSON, ())]
    return f"CREATE TEMP TABLE {_quoted(name)} ({members(columns)})"


def _quoted(name: str) -> str:
    return '"{}"'.format(name.replace('"', '""'))


def columns_read(plans: Iterable[Any]) -> dict[str, set[str]] | None:
    """Return the columns that DuckDB has bound on `unmarked_stand_ins`, by their tables.

    None stands for all columns. It is the answer to a plan that is None, or has anything that is not known here.
    """
    found: dict[str, set[str]] = {}
    for plan in plans:
        if plan is None:
            return None
        for node in _nodes(plan):
            match node:
                case {
                    "type": "LOGICAL_GET",
                    "qname": {"path": [*_, "seq_scan"]},
                    "function_data": {"catalog": "temp", "table": str(table)},
                    "names": list(names),
                    "column_indexes": list(indexes),
                }:
                    name_at = dict(enumerate(names))
                    read = {each.get("index") for each in indexes} - {_NO_COLUMN}
                    if any(name_at.get(at) in (None, _ROW_ID_NAME) for at in read):
                        return None
                    found.setdefault(table, set()).update(name_at[at] for at in read)
                case {"type": "LOGICAL_GET", "qname": {"path": [*_, name]}} if name in _GENERATORS:
                    pass
                case {"type": str(kind)} if kind.startswith("LOGICAL_") and kind not in _OPERATORS:
                    return None
                case _:
                    pass
    return found


def unchecked(hidden: Sequence[str]) -> str:
    """Return the refusal of a query that has no plan, on tables with `hidden_numbers`."""
    return (
        f"the numbers of {some(hidden)} are text or JSON, and DuckDB does not show whether this query compares"
        " them. For a PIVOT, list its values: ON NAME IN (...)"
    )


def problem_in(plans: Any, statements: Sequence[str], hidden: Sequence[str]) -> str:
    """Say why the plans of statements would give a wrong result; empty if they would not."""
    texts = [each.encode() for each in statements]
    for node in _nodes(plans):
        if "class" in node:  # the syntax of a view or macro, which is planned where it is used
            continue
        if hidden and any(map(_is_marked, _ordered(node, texts))):
            return (
                f"the query sorts or compares text or JSON, where 9 comes after 100; {some(hidden)} can have"
                f" such numbers. Cast the value, {_CAST}. For the order of text, write NAME::VARCHAR"
            )
        if _name(node) in ("median", "quantile_cont") and _type(node) == "DECIMAL":
            return (
                "the median of decimals would be cut to their places. Cast them, as in NAME::DOUBLE"
            )
        if _is_added_cast(node, texts) and (problem := _rounding(node)):
            return problem
    return ""


def _rounding(cast: Any) -> str:
    (source,) = cast["children"]
    if source.get("type") == "OPERATOR_CAST" and _type(source["children"][0]) == _type(cast):
        return ""  # there and back, as in SUMMARIZE
    if source.get("type") == "VALUE_CONSTANT" or not _EXACT.fullmatch(_type(cast)):
        return ""
    if _type(source) == "VARCHAR":
        return f"the query takes text or JSON for a number, which would round it. Cast the value, {_CAST}"
    if _type(source) == _type(cast) == "DECIMAL" and _scale(cast) < _scale(source):
        return (
            "the query combines decimals that together need more than 38 digits, which would round them."
            " Cast one, as in NAME::DOUBLE"
        )
    return ""


def _ordered(node: Mapping[str, Any], texts: Sequence[bytes]) -> Iterator[Any]:
    """Yield the expressions that a node compares by their size."""
    children, operands = node.get("children") or [], []
    if "null_order" in node and "expression" in node:
        operands = [node["expression"]]
    elif _UNEQUAL.fullmatch(str(node.get("comparison"))):  # of a join
        operands = [node["left"], node["right"]]
    elif _UNEQUAL.fullmatch(str(node.get("type"))) or _ORDERING.fullmatch(_name(node)):
        operands = children
    elif _ORDERING_BY_SECOND.fullmatch(_name(node)):
        operands = children[1:]
    for operand in operands:
        while _is_added_cast(operand, texts):
            (operand,) = operand["children"]
        yield operand


def _is_added_cast(node: Mapping[str, Any], texts: Sequence[bytes]) -> bool:
    """Whether a node is a cast that nobody has written. Such a cast has the place of its operand, or none."""
    if node.get("type") != "OPERATOR_CAST" or node.get("function_data", {}).get("try_cast", True):
        return False
    place = node.get("query_location", -1)
    is_written = any(0 <= place < len(text) and _WRITTEN_CAST.match(text, place) for text in texts)
    return not is_written or place == node["children"][0].get("query_location")


def _is_marked(expression: Mapping[str, Any]) -> bool:
    return any(each.get("alias") == "JSON" for each in _nodes(expression.get("return_type")))


def _name(node: Mapping[str, Any]) -> str:
    return (
        str(node["qname"]["path"][-1]) if "expression_class" in node and node.get("qname") else ""
    )


def _type(expression: Mapping[str, Any]) -> str:
    return str(expression.get("return_type", {}).get("id"))


def _scale(expression: Mapping[str, Any]) -> int:
    return int(expression["return_type"]["type_info"].get("scale", 0))


def _nodes(tree: Any) -> Iterator[dict[str, Any]]:
    pending = [tree]
    while pending:
        if isinstance(node := pending.pop(), dict):
            yield node
            pending += node.values()
        elif isinstance(node, list):
            pending += node
