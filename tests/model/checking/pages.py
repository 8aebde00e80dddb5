"""Checks a Query, a Scan or a SELECT, from its first page to its last."""

from collections.abc import Iterator
from itertools import combinations, cycle, groupby, islice

from tests.model.checking.session import Mismatch, Session, expect, expect_in_any_order
from tests.model.checking.writes import check_writes
from tests.model.notations.requests import Members, request_of
from tests.model.reference.database import collection, is_refused, passes_filter, position, row
from tests.model.reference.expressions import Node, attributes_of, joined, parts_of
from tests.model.reference.steps import PARTIQL, SINGLE, Read, Route, Write, Writes
from tests.model.reference.values import Item, item_size, normal, only

PAGE_BYTES = 1 << 20
PAGES_MAX = 1000
"""A read of more pages is taken for endless. No table has as many items."""


class _KeyConditionRefused(Exception):
    """A SELECT was refused for overlapping alternatives, a key attribute in its filter, or an ordered scan."""


def check_read(session: Session, read: Read) -> None:
    """Read all pages, and check that they have the right items, each once and in order."""
    if is_refused(read):
        expect("error", session.send(read.route, *request_of(read)).code, "ValidationException")
        return
    evaluated = session.database.evaluated(read)
    passed = [item for item in evaluated if passes_filter(read, item)]
    try:
        pages = list(_all_pages(session, read, evaluated))
    except _KeyConditionRefused:
        return
    found = [item for page in pages for item in page.get("Items", ())]
    if read.select == "COUNT":
        expect("items beside a count", found, [])
    else:
        expect_in_any_order(
            f"items of a {read.index.kind}", found, [row(read, item) for item in passed]
        )
        _check_order(read, found, passed)
    if read.route.notation != PARTIQL:
        expect("Count", sum(page["Count"] for page in pages), len(passed))
        expect("ScannedCount", sum(page["ScannedCount"] for page in pages), len(evaluated))
    if sum(bool(page.get("Items")) for page in pages) > 1:
        session.reached[f"pages of a {read.index.kind} with {read.route.notation}"] += 1
        session.reached["pages without a sort key"] += not read.index.sort
        session.reached["pages with a multi-attribute key"] += len(read.index.keys) > 2
        session.reached["pages of a parallel scan"] += read.segments > 1
        session.reached["pages ordered by partition key"] += bool(read.partition_order)


def _all_pages(session: Session, read: Read, evaluated: list[Item]) -> Iterator[Members]:
    operation, members = request_of(read)
    last, start = (
        ("NextToken",) * 2
        if read.route.notation == PARTIQL
        else ("LastEvaluatedKey", "ExclusiveStartKey")
    )
    is_first = True
    # A table with little throughput left gets shorter pages.
    must_fill = not read.table.units and sum(map(item_size, evaluated)) < PAGE_BYTES // 4
    for place in [{"Segment": each} for each in range(read.segments)] or [{}]:
        for limit in islice(cycle(read.limits), PAGES_MAX):
            answer = session.send(
                read.route, operation, members | place | ({"Limit": limit} if limit else {})
            )
            if _may_be_refused(read, answer.message):
                raise _KeyConditionRefused
            yield (page := answer.of_success())
            _check_page(read, page, limit, evaluated, must_fill=must_fill)
            if last not in page:
                break
            place[start] = page[last]
            session.reached["page cut by its size"] += not limit and "ScannedCount" in page
            if is_first:
                _interrupt(session, read, page)
                is_first = False
        else:
            raise Mismatch("progress", f"a read has over {PAGES_MAX} pages")


def _may_be_refused(read: Read, message: str) -> bool:
    where = joined("AND", read.keys, read.filter)
    if read.route.notation != PARTIQL or attributes_of(where).isdisjoint(read.index.partition):
        return False
    if message.startswith("Filter Expression can only contain non-primary key attributes"):
        return not attributes_of(read.filter).isdisjoint(read.index.keys)
    if message.startswith("Must have at least one non-optional hash key condition"):
        return not attributes_of(read.filter).isdisjoint(read.index.keys) or _is_no_range(read)
    return message.startswith("Overlapping conditions") and any(
        isinstance(each, Node) and _may_repeat_keys(each) for each in parts_of(where)
    )


def _is_no_range(read: Read) -> bool:
    """Return whether a SELECT negates its condition on the sort key, or has two. DynamoDB scans for that."""
    for each in parts_of(read.keys):
        if isinstance(each, Node) and each.name in ("AND", "NOT"):
            on_sort_key = [attributes_of(term) == set(read.index.sort) for term in each.operands]
            if sum(on_sort_key) >= (2 if each.name == "AND" else 1):
                return True
    return False


def _may_repeat_keys(condition: Node) -> bool:
    if condition.name == "IN":
        candidates = [normal(each) for each in condition.operands[1:]]
        return any(one == other for one, other in combinations(candidates, 2))
    return condition.name == "OR"


def _check_page(
    read: Read, page: Members, limit: int, evaluated: list[Item], *, must_fill: bool
) -> None:
    count = len(page.get("Items", ()))
    if limit and (scanned := page.get("ScannedCount", count)) > limit:
        raise Mismatch("Limit", f"a page of at most {limit} items has {scanned}")
    # Items that a local index fetches from its table do not count, and neither does the item that ends a page.
    if (
        read.index.kind != "local index"
        and sum(map(item_size, page.get("Items", ())[:-1])) > PAGE_BYTES
    ):
        raise Mismatch("size of a page", f"its {count} items have over 1 MB")
    if read.select != "COUNT":
        expect("Count of a page", page.get("Count", count), count)
    if read.route.notation != PARTIQL and (key := page.get("LastEvaluatedKey")):
        names = read.index.keys + read.table.primary.keys
        expect("LastEvaluatedKey", key, *(only(item, names) for item in evaluated))
        if must_fill:
            expect("ScannedCount of a page that is not the last", page["ScannedCount"], limit)


def _interrupt(session: Session, read: Read, page: Members) -> None:
    if read.disturbance:
        session.reached[f"{read.disturbance.kind} between pages"] += session.cluster.disturb(
            read.disturbance
        )
    if read.deletes_last_key and (key := page.get("LastEvaluatedKey")):
        check_writes(
            session, Writes(Route(), SINGLE, (Write("Delete", read.table, read.table.key_of(key)),))
        )
        session.reached["page behind a deleted item"] += 1


def _check_order(read: Read, found: list[Item], passed: list[Item]) -> None:
    """Check that each collection comes in one piece, in the order of its sort key."""
    if not read.partition_order and len({collection(read, item) for item in passed}) > 1:
        # The order of collections is the cluster's choice, which only their keys can show.
        if read.projection and not all((name,) in read.projection for name in read.index.partition):
            return
        chosen = [collection(read, item) for item in found]
        passed = sorted(passed, key=lambda item: chosen.index(collection(read, item)))
    rest = iter(found)
    for _, tied in groupby(passed, lambda item: (collection(read, item), position(read, item))):
        rows = [row(read, item) for item in tied]
        expect_in_any_order("order of items", list(islice(rest, len(rows))), rows)
