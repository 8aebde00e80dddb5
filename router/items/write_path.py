"""What PutItem, UpdateItem and DeleteItem have in common: expressions checked, one action sent, its answer.

The leader evaluates; here everything is found that can be found without the item, so that a request that is
wrong in itself never reaches a log.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, Final, TypeAlias

from datamodel.api.requests.items import DeleteItemInput, PutItemInput, UpdateItemInput
from datamodel.errors import ValidationError
from datamodel.expressions import (
    Condition,
    Update,
    check_placeholders,
    check_placeholders_allowed,
    check_scalar_keys,
    parse_condition,
    parse_update,
    read_placeholders,
)
from datamodel.expressions.digests import DIGEST_PLACEHOLDER, DIGEST_TEXT, NEVER
from datamodel.expressions.statement_sizes import check_value_sizes
from datamodel.expressions.updates import SUM
from datamodel.items.items import (
    ReadOnlyItem,
    check_item_size,
    decode_item,
    encode_item,
    normalise_values,
)
from datamodel.items.key_encoding import check_item_key, check_key, encode_key
from datamodel.items.local_indexes import type_mismatch
from datamodel.limits import EXPRESSION_PLACEHOLDERS_SIZE_BYTES_MAX, ITEM_SIZE_BYTES_MAX
from proto.wire.messages import (
    PUT,
    RETURN_ALL_OLD,
    RETURN_NONE,
    Action,
    ActionKind,
    ActionResult,
    Answer,
    ReturnKind,
    Write,
    Written,
)
from router.admission.capacity import IndexName, IndexUnits, consumed_capacity, write_units
from router.admission.full_tables import check_adds_nothing
from router.call import Call
from router.items.legacy_parameters import attribute_updates, check_mixing, expected_condition
from router.measuring.events import LARGE_UNITS, contributor, note_written
from router.routing.partition_map import TableEntry
from router.tables.lookup import open_table

ALL_OLD = "ALL_OLD"
NONE = "NONE"
SIZE = "SIZE"
GIGABYTE = 1 << 30

WriteRequest: TypeAlias = PutItemInput | UpdateItemInput | DeleteItemInput


@dataclass(slots=True)
class WriteExpressions:
    """A write's expressions, checked as far as possible without table and item.

    Attributes:
        condition: The condition, None if there is none.
        update: The update, None if there is none.
        names: ExpressionAttributeNames, for the action.
        values: For the action: normal values as JSON.
        condition_text: For the action: the condition.
        update_text: For the action: the update.
        normal_values: What `values` was made of; None: it has to be read.
        is_legacy: Whether they come from the parameters before expressions.
    """

    condition: Condition | None = None
    update: Update | None = None
    names: dict[str, str] | None = None
    values: bytes | None = None
    condition_text: str | None = None
    update_text: str | None = None
    normal_values: Mapping[str, Any] | None = None
    is_legacy: bool = False

    def values_by_name(self) -> Mapping[str, Any]:
        """The normal values by their placeholders."""
        if self.normal_values is None:
            return {} if self.values is None else decode_item(self.values)
        return self.normal_values

    def check_keys(self, entry: TableEntry, *, is_transacted: bool = False) -> None:
        """Check what the expressions do to key attributes of the table and its indexes.

        Raises:
            ValidationError: They change one of the table, give one of an index a wrong type, or look into one.
        """
        update, condition = self.update, self.condition
        tested = () if condition is None else condition.nested_attributes
        named = () if update is None else update.nested_attributes
        if update is not None:
            update.check_key(entry.schema.names)
            if entry.item_keys:
                check_assigned(update, self.values_by_name(), entry)
        if tested or named:
            for nested in (named, tested) if is_transacted else (tested, named):
                check_scalar_keys(nested, entry.schema.names)
                check_scalar_keys(entry.index_keys, nested)
        if update is not None and update.nested_operands:
            # Here the table's own keys count only as keys of an index.
            local = [index.sort_name for index in entry.local_indexes]
            shared = entry.schema.names[:1] if local else ()
            keys = (*shared, *local, *entry.index_keys)
            check_scalar_keys(keys, update.nested_operands, "IndexKey")

    def check_size(self) -> None:
        """Check the size of each value, and that of the update by itself, whatever the item.

        Raises:
            ValidationError: One is too large.
        """
        size = (
            0 if self.values is None else len(self.values)
        )  # a value has no more bytes than its JSON
        if size > ITEM_SIZE_BYTES_MAX and not self.is_legacy:
            check_value_sizes(self.values_by_name())
        if self.update is not None and self.update.statement_size_max(size) > ITEM_SIZE_BYTES_MAX:
            self.update.check_statement_size(self.values_by_name())


def check_assigned(
    update: Update, values: Mapping[str, Any], entry: TableEntry, sum_type: str = SUM
) -> None:
    """Refuse an update whose text gives an index's key another type. The error calls that of a sum `sum_type`."""
    assigned = update.assigned_types(values)
    for key in entry.item_keys:
        kind = assigned.get(key.sort_name, key.sort_type)
        if kind != key.sort_type and (kind, key.sort_type) != (SUM, "N"):
            raise type_mismatch(key, sum_type if kind == SUM else kind)


NO_EXPRESSIONS = WriteExpressions()


def check_parameters(request: WriteRequest, update: str | None, updates: object) -> None:
    """Check which parameters come together, before any value is checked.

    Args:
        request: The request.
        update: Its UpdateExpression, if the operation has one.
        updates: Its AttributeUpdates, if the operation has them.

    Raises:
        ValidationError: With the service's text.
    """
    if (
        (update is not None or request.ConditionExpression is not None)
        and updates is None
        and request.Expected is None
        and request.ConditionalOperator is None
    ):
        return  # placeholders are for the expression, and there is nothing of the old kind
    names, values = request.ExpressionAttributeNames, request.ExpressionAttributeValues
    expressions = {"ConditionExpression": request.ConditionExpression}
    legacy: dict[str, object] = {
        "Expected": request.Expected,
        "ConditionalOperator": request.ConditionalOperator,
    }
    if hasattr(request, "UpdateExpression"):
        expressions = {"UpdateExpression": update, **expressions}
        legacy = {"AttributeUpdates": updates, **legacy}
    check_mixing(expressions, legacy)
    check_placeholders_allowed(names, values, expressions)


def is_plain(request: WriteRequest) -> bool:
    """Whether the request, which has no update, has nothing for `check_parameters` and `check_expressions`."""
    return (
        request.ConditionExpression is None
        and request.Expected is None
        and request.ExpressionAttributeNames is None
        and request.ExpressionAttributeValues is None
        and request.ConditionalOperator is None
    )


def check_expressions(request: WriteRequest, update_text: str | None) -> WriteExpressions:
    """Parse and check a write's expressions and the values for them.

    Raises:
        SerializationError, ValidationError: With the service's text.
    """
    condition_text = request.ConditionExpression
    if condition_text is None and update_text is None:
        return _check_legacy(request)
    names, values = request.ExpressionAttributeNames, request.ExpressionAttributeValues
    return read_expressions(condition_text, update_text, names, values)


_Shape: TypeAlias = tuple[
    str | None, str | None, tuple[tuple[str, str], ...] | None, tuple[str, ...] | None
]
"""The shape of a write: the texts of its condition and update, its names, and its value placeholders."""
_SHAPES_MAX: Final = 1024
_SHAPE_LENGTH_MAX: Final = 1024
"""Maximum characters of a cached shape's texts and names together. Larger shapes are rare."""
_VALUES_SIZE_SMALL: Final = EXPRESSION_PLACEHOLDERS_SIZE_BYTES_MAX - 4 * _SHAPE_LENGTH_MAX
# Shapes that passed their checks, so that only the next request's values need checking. It is cleared when full.
_sound_shapes: dict[_Shape, tuple[Condition | None, Update | None]] = {}


def read_expressions(
    condition_text: str | None,
    update_text: str | None,
    names: dict[str, str] | None,
    raw_values: dict[str, Any] | None,
) -> WriteExpressions:
    """Parse and check expressions, of which there is at least one, and the placeholders for them.

    Args:
        condition_text: ConditionExpression, None if there is none.
        update_text: UpdateExpression, or None.
        names: ExpressionAttributeNames, or None.
        raw_values: ExpressionAttributeValues, or None.

    Raises:
        SerializationError, ValidationError: With the service's text.
    """
    shape = (
        condition_text,
        update_text,
        None if names is None else tuple(names.items()),
        None if raw_values is None else tuple(raw_values),
    )
    known = _sound_shapes.get(shape)
    if known is not None:
        condition, update = known
        values, size = ({}, 0) if raw_values is None else normalise_values(raw_values)
        if size < _VALUES_SIZE_SMALL:
            if condition is not None and condition_text is not None:
                condition.check_values(values)
                condition.check_size("ConditionExpression", condition_text, values, size)
            if update is not None:
                update.check_values(values)
            body = encode_item(values) if values else None
            return WriteExpressions(
                condition, update, names, body, condition_text, update_text, values
            )
    values = read_placeholders(names, raw_values)
    names_used: frozenset[str] = frozenset()
    values_used: frozenset[str] = frozenset()
    update = condition = None
    if condition_text is not None:
        condition = parse_condition(condition_text, names)
        condition.check_values(values)
        condition.check_size("ConditionExpression", condition_text, values)
        names_used, values_used = condition.names_used, condition.values_used
    if update_text is not None:
        update = parse_update(update_text, names)
        update.check_values(values)
        names_used = names_used | update.names_used
        values_used = values_used | update.values_used
    check_placeholders(names, raw_values, names_used, values_used)
    _remember(shape, condition, update)
    return WriteExpressions(
        condition,
        update,
        names,
        encode_item(values) if values else None,
        condition_text,
        update_text,
        values,
    )


def _remember(shape: _Shape, condition: Condition | None, update: Update | None) -> None:
    condition_text, update_text, names, values = shape
    length = len(condition_text or "") + len(update_text or "") + sum(map(len, values or ()))
    if names is not None:
        length += sum(len(alias) + len(name) for alias, name in names)
    if length <= _SHAPE_LENGTH_MAX:
        if len(_sound_shapes) >= _SHAPES_MAX:
            _sound_shapes.clear()
        _sound_shapes[shape] = condition, update


def _check_legacy(request: WriteRequest) -> WriteExpressions:
    """Check a write's legacy parameters, as `check_expressions` does for expressions."""
    updates = getattr(request, "AttributeUpdates", None)
    if request.Expected is None and updates is None:
        return NO_EXPRESSIONS
    change = attribute_updates(updates)
    expected = expected_condition(request.Expected, request.ConditionalOperator)
    values = {
        **({} if change is None else change.values),
        **({} if expected is None else expected.values),
    }
    return WriteExpressions(
        None if expected is None else expected.condition,
        None if change is None else change.update,
        None,
        encode_item(values) if values else None,
        None if expected is None else expected.text,
        None if change is None else change.text,
        values,
        is_legacy=True,
    )


def returns_old(return_values: str | None) -> ReturnKind:
    """What PutItem or DeleteItem shall return.

    Raises:
        ValidationError: These operations cannot return that.
    """
    if return_values is None or return_values == NONE:
        return RETURN_NONE
    if return_values != ALL_OLD:
        raise ValidationError("ReturnValues can only be ALL_OLD or NONE")
    return RETURN_ALL_OLD


def index_units(entry: TableEntry, result: ActionResult) -> IndexUnits:
    """Each index that a write changed, and the write units of that."""
    if not result.index_units and not result.global_units:
        return ()
    units = [
        (IndexName(entry.local_indexes[number - 1].name), float(units))
        for number, units in result.index_units or ()
    ]
    for number, consumed in result.global_units or ():
        index = entry.global_indexes.get(number)
        # An index that this router does not know, yet or any more, has no name to show.
        if index is not None:
            units.append(
                (
                    IndexName(index.name, is_global=True, is_vector=bool(index.vector)),
                    float(consumed),
                )
            )
    return units


def note_write(entry: TableEntry, group: int, answer: Written) -> None:
    """Remember an acknowledged write for later reads of the table's global indexes."""
    if entry.global_indexes:
        entry.cluster.freshness.wrote(entry.table_id, group, answer.feed_position)


def collection_metrics(partition_key: Mapping[str, Any], size_bytes: int) -> bytes:
    """An `ItemCollectionMetrics` as JSON: between which two whole gigabytes the collection's size is."""
    gigabytes = size_bytes // GIGABYTE
    return b'{"ItemCollectionKey":%b,"SizeEstimateRangeGB":[%d.0,%d.0]}' % (
        encode_item(partition_key),
        gigabytes,
        gigabytes + 1,
    )


def send_write(
    call: Call,
    request: WriteRequest,
    kind: ActionKind,
    item: ReadOnlyItem,
    size: int,
    expressions: WriteExpressions,
    returns: ReturnKind,
) -> None:
    """Send one action to the leader of its partition and answer with what it did.

    Args:
        call: The request's call.
        request: The request.
        kind: The kind of action.
        item: The normal item, or just its key.
        size: The item's size, 0 for a key.
        expressions: The request's expressions.
        returns: What the action shall return.
    """
    if expressions.condition_text == NEVER and expressions.update is None:
        expressions = _with_digest(call, request, expressions)
    write = _ItemWrite(call, request, kind, item, size, expressions, returns)
    open_table(call, request.TableName, write.send)


def _with_digest(
    call: Call, request: WriteRequest, expressions: WriteExpressions
) -> WriteExpressions:
    """Return the condition that the item has the digest in the request's header, if it names one.

    A digest could test guesses at attributes that a policy hides. So it counts only in a request that asks for the
    item when the condition fails, which needs the permission to see it.
    """
    digest = call.context.item_digest()
    if not digest or request.ReturnValuesOnConditionCheckFailure != ALL_OLD:
        return expressions
    values = encode_item({DIGEST_PLACEHOLDER: {"S": digest}})
    return WriteExpressions(values=values, condition_text=DIGEST_TEXT)


class _ItemWrite:
    """A write of one item until its answer."""

    __slots__ = (
        "_body", "_call", "_expressions", "_group", "_item", "_kind", "_request", "_request_id",
        "_returns", "_rules_max", "_size",
    )  # fmt: skip

    def __init__(
        self,
        call: Call,
        request: WriteRequest,
        kind: ActionKind,
        item: ReadOnlyItem,
        size: int,
        expressions: WriteExpressions,
        returns: ReturnKind,
    ) -> None:
        self._call = call
        self._request = request
        self._kind = kind
        self._item = item
        self._size = size
        self._expressions = expressions
        self._returns = returns
        self._body = encode_item(item)
        wants_item = request.ReturnValuesOnConditionCheckFailure == ALL_OLD
        self._rules_max = call.context.rules_max() if wants_item else 0
        self._request_id = call.services.client.next_request_id()
        self._group = 0

    def send(self, entry: TableEntry) -> None:
        """Send the write to the partition that owns its key."""
        self._call.ask(entry, self._make, self._done)

    def _make(self, entry: TableEntry) -> Write:
        item, expressions = self._item, self._expressions
        is_put = self._kind == PUT
        (check_item_key if is_put else check_key)(entry.schema, item)
        if expressions is not NO_EXPRESSIONS:
            expressions.check_size()
        if is_put:
            check_item_size(self._size)
            entry.check_indexed(item)
        if expressions is NO_EXPRESSIONS:
            key = encode_key(entry.table_id, entry.schema, item)
            action = Action(self._kind, key, self._body, self._size, returns=self._returns)
        else:
            expressions.check_keys(entry)
            key = encode_key(entry.table_id, entry.schema, item)
            action = Action(
                self._kind,
                key,
                self._body,
                self._size,
                expressions.condition_text,
                expressions.update_text,
                expressions.names,
                expressions.values,
                self._returns,
                self._request.ReturnValuesOnConditionCheckFailure == ALL_OLD,
            )
        call = self._call
        if entry.usage.is_watched:
            call.watched = entry, contributor(entry.schema, item), 0
        if not self._group:  # (what is sent again may have been done)
            if entry.why_full:
                check_adds_nothing(entry, action)
            writes = entry.usage.writes
            if writes.used >= writes.stop or entry.index_writes:
                call.services.throughput.check_writes(entry)
        self._group = group = entry.group_of(key)
        return Write(
            entry.cluster.client.next_id(),
            group,
            self._request_id,
            [action],
            call.timeout_ms,
            entry.local_indexes,
            rules_max=self._rules_max,
        )

    def _done(self, entry: TableEntry, answer: Answer) -> None:
        assert isinstance(answer, Written)
        request, result = self._request, answer.results[0]
        units = write_units(result.old_size, result.new_size)
        indexes: IndexUnits = ()
        if entry.global_indexes or result.index_units:
            note_write(entry, self._group, answer)
            indexes = index_units(entry, result)
            self._call.context.write_units += entry.charge_write(units, result)
        else:
            entry.usage.writes.used += units
            self._call.context.write_units += units
        if self._call.watched is not None or units > LARGE_UNITS:
            note_written(entry, self._item, units, result)
        attributes = result.attributes
        body = b"" if attributes is None else b'"Attributes":' + attributes
        show = request.ReturnConsumedCapacity
        if show is not None:
            capacity = consumed_capacity(show, request.TableName, units, indexes)
            if capacity:
                body = capacity if not body else body + b"," + capacity
        if result.collection_size is not None and request.ReturnItemCollectionMetrics == SIZE:
            partition_name = entry.schema.partition_name
            member = b'"ItemCollectionMetrics":' + collection_metrics(
                {partition_name: self._item[partition_name]}, result.collection_size
            )
            body = member if not body else body + b"," + member
        self._call.succeed(b"{%b}" % body)


def send_action(
    call: Call,
    table_name: str,
    make_action: Callable[[TableEntry], Action],
    written: Callable[[TableEntry, ActionResult, float, IndexUnits], None],
) -> None:
    """Send one action to the leader of its partition and go on with what it did.

    Args:
        call: Ends if the action fails.
        table_name: Name or ARN of the table.
        make_action: Checks against the table's key schema and builds the action.
        written: Takes the table, what the action did, the capacity units that it consumed of the table itself,
            and those of each index.
    """
    request_id = call.services.client.next_request_id()
    group = 0

    def make(entry: TableEntry) -> Write:
        nonlocal group
        action = make_action(entry)
        if not group:  # (what is sent again may have been done)
            if entry.why_full:
                check_adds_nothing(entry, action)
            call.services.throughput.check_writes(entry)
        group = entry.group_of(action.key)
        number = entry.cluster.client.next_id()
        return Write(number, group, request_id, [action], call.timeout_ms, entry.local_indexes)

    def done(entry: TableEntry, answer: Answer) -> None:
        assert isinstance(answer, Written)
        result = answer.results[0]
        note_write(entry, group, answer)
        units = write_units(result.old_size, result.new_size)
        indexes = index_units(entry, result)
        call.context.write_units += entry.charge_write(units, result)
        if units > LARGE_UNITS:
            note_written(entry, None, units, result)
        written(entry, result, units, indexes)

    open_table(call, table_name, lambda entry: call.ask(entry, make, done))
