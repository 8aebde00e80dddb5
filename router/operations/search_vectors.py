"""SearchVectors: the entries of a vector index that are nearest to a vector.

The partitions of the searched range are asked at the same time, each for its nearest. What is left to search is
kept as ranges of keys, so a split meanwhile neither hides nor repeats an entry. If one partition fails, the search
fails.
"""

import struct
from collections import deque
from collections.abc import Mapping
from functools import partial
from typing import Final

from datamodel.api.requests.items import SearchVectorsInput
from datamodel.errors import ServiceUnavailableError, ValidationError
from datamodel.expressions import (
    check_placeholders,
    check_placeholders_allowed,
    parse_projection,
    read_placeholders,
)
from datamodel.expressions.conditions import NO_USAGE
from datamodel.expressions.search_conditions import parse_search_condition
from datamodel.items.attribute_values import AttributeValue, type_of
from datamodel.items.global_indexes import GlobalIndex, searched_range
from datamodel.items.items import encode_item
from datamodel.items.key_encoding import check_partition_value
from datamodel.items.local_indexes import key_value_size
from datamodel.items.vectors import (
    METERED_BYTES_MIN,
    DistanceFunction,
    check_vectors,
    has_distance,
    pack_unchecked,
)
from datamodel.limits import TOP_K_MAX
from proto.wire.answer_sizes import TooLarge
from proto.wire.messages import Answer, Page, Query, WrongPartition
from proto.wire.vector_messages import Match, Nearest, check_answer_size
from router.admission.capacity import SHOW_INDEXES, SHOW_TOTAL
from router.call import Call
from router.measuring.events import count_page
from router.paging.index_reads import unknown_index
from router.routing.failures import error_of
from router.routing.partition_map import TableEntry
from router.tables.lookup import open_table

IN_FLIGHT_MAX: Final = 16
"""The most partitions that one search asks at a time.

They may all have one leader, which searches one after the other, and refuses a search that has waited 0.7 s.
"""

_CONDITION: Final = "SearchConditionExpression"
_SCORE_MAX: Final = 3.4028234663852886e38  # the largest 32-bit float


def handle(request: SearchVectorsInput, call: Call) -> None:
    """Search the index."""
    if request.TopK > TOP_K_MAX:
        raise ValidationError(
            f"Provided TopK value '{request.TopK}' is out of valid range. The value must be between 1 and "
            f"{TOP_K_MAX} inclusive"
        )
    vector, wanted = _vector(request), _wanted(request)
    open_table(
        call,
        request.TableName,
        lambda entry: _Search(request, call, entry, vector, wanted).begin(entry),
    )


def _vector(request: SearchVectorsInput) -> bytes:
    vector = pack_unchecked(request.SearchVector)
    if vector is None:
        raise ValidationError(
            "Search vector contains invalid values. All values in the search vector must be a 32-bit "
            "floating-point number attribute"
        )
    return vector


def _wanted(request: SearchVectorsInput) -> Mapping[str, AttributeValue]:
    """Check a request's expressions, and return the attribute values that its condition demands."""
    names, raw_values = request.ExpressionAttributeNames, request.ExpressionAttributeValues
    condition, projection = request.SearchConditionExpression, request.ProjectionExpression
    values = read_placeholders(names, raw_values)
    check_placeholders_allowed(
        names, raw_values, {"ProjectionExpression": projection, _CONDITION: condition}
    )
    wanted, usage = (
        ({}, NO_USAGE) if condition is None else parse_search_condition(condition, names, values)
    )
    names_used = usage.names_used
    if projection is not None:
        names_used |= parse_projection(projection, names).names_used
    check_placeholders(names, raw_values, names_used, usage.values_used)
    return wanted


def _index(entry: TableEntry, name: str) -> GlobalIndex:
    index = next((each for each in entry.vector_indexes if each.name == name), None)
    if index is not None and index.is_backfilling:
        raise ValidationError(f"Cannot search backfilling vector index: {name}")
    if index is None or index.status == "CREATING":
        raise unknown_index(name)
    return index


def _nearest(
    request: SearchVectorsInput,
    index: GlobalIndex,
    vector: bytes,
    wanted: Mapping[str, AttributeValue],
) -> Nearest:
    """Check a search against its index, and return what partitions are asked."""
    spec = index.vector
    assert spec is not None
    if len(request.SearchVector) != spec.dimensions:
        raise ValidationError(
            f"Input search vector dimension {len(request.SearchVector)} does not match vector index dimension "
            f"{spec.dimensions}"
        )
    if index.keys and not wanted:
        raise ValidationError(f"{_CONDITION} must be provided when SearchSchema has a HASH key")
    types = dict(index.defined_attributes)
    for name in wanted:
        if name not in types:
            raise ValidationError(
                f"{_CONDITION} must not contain any attributes that is not in SearchSchema. Invalid attribute: "
                f"{name}"
            )
    if not wanted.keys() >= set(index.key_names):
        raise ValidationError(
            f"{_CONDITION} must have all HASH attributes in configured SearchSchema"
        )
    for name, value in wanted.items():
        if types[name] not in value:
            raise ValidationError(
                f"Type of '{name}' attribute in {_CONDITION} ({type_of(value)}) does not match type in search "
                f"schema ({types[name]})"
            )
    for name in index.key_names:
        if not key_value_size(wanted[name]):
            check_partition_value(name, wanted[name])
    check_vectors([index], wanted)
    if not has_distance(vector, spec.distance):
        # All entries are equally near to it, so those nearest to any other vector will do.
        vector = struct.pack("<f", 1) * spec.dimensions
    return Nearest(spec, vector, encode_item(wanted))


def _score(match: Match, distance: DistanceFunction) -> float:
    # Partitions negate a dot product, so that the smallest distance is the best for every function.
    score = 0 - match.distance if distance == "DOT_PRODUCT" else match.distance
    return max(-_SCORE_MAX, min(score, _SCORE_MAX))


class _Search:
    """One search on its way through the partitions."""

    def __init__(
        self,
        request: SearchVectorsInput,
        call: Call,
        entry: TableEntry,
        vector: bytes,
        wanted: Mapping[str, AttributeValue],
    ) -> None:
        index = _index(entry, request.IndexName)
        self._request, self._call = request, call
        self._table_id, self._number = entry.table_id, index.number
        self._nearest = _nearest(request, index, vector, wanted)
        hash_values = [wanted[name] for name in index.key_names]
        self._vector, self._wanted = vector, wanted
        self._entry = entry
        self._left = deque(
            [searched_range(entry.table_id, index.number, hash_values, secret=entry.schema.secret)]
        )
        self._in_flight = 0
        self._in_flight_max = IN_FLIGHT_MAX
        self._is_map_stale = False
        self._budget_wanted = 0
        self._matches: list[Match] = []
        self._compared_bytes = 0

    def begin(self, entry: TableEntry) -> None:
        """Search what is left, in the partitions that `entry` names."""
        call = self._call
        if entry.has_moved_from(self._entry):
            _Search(self._request, call, entry, self._vector, self._wanted).begin(entry)
            return
        if entry.keyspace != self._entry.keyspace or self._number not in entry.global_indexes:
            raise unknown_index(
                self._request.IndexName
            )  # deleted or replaced since the search began
        if self._number in entry.index_partitions:
            self._entry, self._is_map_stale, self._budget_wanted = entry, False, 0
            self._ask_more()
        elif call.services.now() < call.deadline:
            # A router serves a table before it knows all partitions of its indexes, so it may have to fetch them.
            call.refresh(entry, self.begin)
        else:
            raise ServiceUnavailableError

    def _ask_more(self) -> None:
        while (
            self._left
            and self._in_flight < self._in_flight_max
            and self._call.is_open
            and not (self._is_map_stale or self._budget_wanted)
        ):
            start, end = self._left.popleft()
            partition = self._entry.index_partitions[self._number].of(start)
            if partition.end < end:
                self._left.appendleft((partition.end, end))
            self._ask(partition.group, start, min(end, partition.end))

    def _ask(self, group: int, start: bytes, end: bytes) -> None:
        call, request, cluster = self._call, self._request, self._entry.cluster
        client, freshness = call.services.clients[cluster], cluster.freshness
        sources, upto = freshness.unseen(self._table_id, group)
        query = Query(
            client.next_id(),
            group,
            start,
            end,
            strong=False,
            limit=request.TopK,
            projection=request.ProjectionExpression,
            names=request.ExpressionAttributeNames,
            timeout_ms=call.timeout_ms,
            sources=sources,
            sources_wait_ms=min(freshness.wait_ms, call.timeout_ms),
            answer_max=call.answer_max(client),
            nearest=self._nearest,
        )
        self._in_flight += 1
        answered = call.guard(partial(self._answered, query, upto))
        client.call(query, answered, call.deadline, True, call.context.timeline)

    def _answered(self, query: Query, upto: int, answer: Answer) -> None:
        """Take a partition's answer. Then ask further partitions, or answer the client."""
        call, entry = self._call, self._entry
        self._in_flight -= 1
        if not call.is_open:
            return  # another partition has failed
        if isinstance(answer, Page):
            self._merge(query, upto, answer)
        elif isinstance(answer, WrongPartition):
            self._left.append((query.start, query.end))
            self._is_map_stale = True
        elif isinstance(answer, TooLarge):
            self._left.append((query.start, query.end))
            # A call with budget takes answers of any size, so it must take them one at a time.
            self._budget_wanted, self._in_flight_max = max(self._budget_wanted, answer.size), 1
        else:
            error = call.services.throughput.refusal_by_partition(entry, answer)
            raise error or error_of(answer, is_repeated_write=False) or ServiceUnavailableError()
        # Waiting for budget or for the map can fail the call, so it begins only when nothing else can.
        if self._in_flight:
            self._ask_more()
        elif self._is_map_stale:
            call.refresh(entry, self.begin)
        elif self._budget_wanted:
            call.wait_for_budget(self._budget_wanted, partial(self.begin, entry))
        elif self._left:
            self._ask_more()
        else:
            check_answer_size(sum(len(each.body) for each in self._matches))
            count_page(entry, call.operation, len(self._matches), None, 0)
            call.succeed(self._body())

    def _merge(self, query: Query, upto: int, page: Page) -> None:
        freshness = self._entry.cluster.freshness
        if page.is_stale:
            freshness.stale_reads += 1
        else:
            freshness.holds(query.group, upto)
        assert page.matches is not None, "it answers a search"
        self._matches = sorted(self._matches + page.matches)[: self._request.TopK]
        self._compared_bytes += page.scanned * len(self._nearest.vector)

    def _body(self) -> bytes:
        distance, matches = self._nearest.spec.distance, self._matches
        if not has_distance(self._vector, distance):
            matches = sorted(each._replace(distance=1.0) for each in matches)
        body = b'"SearchResults":[%b]' % b",".join(
            b'{"Item":%b,"Score":%a}' % (each.body, _score(each, distance)) for each in matches
        )
        if self._request.ReturnConsumedCapacity in (SHOW_TOTAL, SHOW_INDEXES):
            size = max(self._compared_bytes, METERED_BYTES_MIN)
            body += b',"ConsumedCapacity":{"VectorSearchRequestBytes":%d.0}' % size
        return b"{%b}" % body
