"""TransactWriteItems: up to 100 puts, updates, deletes and checks in any tables, all of them or none."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final, TypeAlias

from datamodel.api.requests.transactions import (
    ConditionCheck,
    Delete,
    Put,
    TransactWriteItem,
    TransactWriteItemsInput,
    Update,
)
from datamodel.errors import ValidationError
from datamodel.expressions import read_placeholders
from datamodel.items.attribute_values import value_size
from datamodel.items.items import ReadOnlyItem, check_item_size, encode_item, normalise_read_only
from datamodel.items.key_encoding import KEY_MISMATCH, check_item_key, check_key, encode_key
from datamodel.items.numbers import NOT_A_NUMBER, OVERFLOW, TOO_MANY_DIGITS, UNDERFLOW
from datamodel.limits import TRANSACTION_SIZE_BYTES_MAX
from proto.wire.messages import CHECK, DELETE, PUT, RETURN_NONE, UPDATE, Action, ActionKind
from router.call import Call
from router.items.write_path import (
    ALL_OLD,
    NO_EXPRESSIONS,
    SIZE,
    WriteExpressions,
    read_expressions,
)
from router.routing.partition_map import TableEntry
from router.transactions.identities import RequestIdentity
from router.transactions.meanings import meaning_of_action
from router.transactions.write_parts import RequestFault
from router.transactions.writes import TransactedWrite, TransactedWrites

NO_ACTION: Final = (
    "Invalid Request: TransactWriteRequest should contain Delete or Put or Update request"
)
SEVERAL_ACTIONS: Final = "TransactItems can only contain one of Check, Put, Update or Delete"

_Asked: TypeAlias = Put | Update | Delete | ConditionCheck
_KINDS: Final[dict[type[_Asked], ActionKind]] = {
    Put: PUT,
    Update: UPDATE,
    Delete: DELETE,
    ConditionCheck: CHECK,
}


def handle(request: TransactWriteItemsInput, call: Call) -> None:
    """Check what needs no table, action by action: the first fault counts. Then do all of it, or nothing."""
    changes = [_read(each) for each in request.TransactItems]
    TransactedWrites(
        call,
        [
            TransactedWrite(each.asked.TableName, each.action, each.key, each.item)
            for each in changes
        ],
        RequestIdentity(
            call,
            request.ClientRequestToken,
            map(_Change.meaning, changes),
            request.TransactItems,
            request.ReturnConsumedCapacity or "NONE",
            request.ReturnItemCollectionMetrics or "NONE",
        ),
        request.ReturnConsumedCapacity,
        lambda members: call.succeed(b"{%b}" % b",".join(members)),
        shows_collections=request.ReturnItemCollectionMetrics == SIZE,
        payload_size=_payload_size(changes),
    ).start()


@dataclass(slots=True)
class _Change:
    """One action: what was asked, its expressions, the normal item or key, its JSON, its size in bytes."""

    asked: _Asked
    expressions: WriteExpressions
    item: ReadOnlyItem
    body: bytes
    size: int

    def meaning(self) -> bytes:
        """Return what a repeat of the action must mean too."""
        asked = self.asked
        returns_old = asked.ReturnValuesOnConditionCheckFailure == ALL_OLD
        head = _KINDS[type(asked)], asked.TableName, returns_old
        return meaning_of_action(head, self.body, self.expressions)

    def key(self, entry: TableEntry) -> bytes | None:
        """Return the keyspace key of the item; None if the table has other keys."""
        try:
            check_item_key(entry.schema, self.item)
        except ValidationError:
            return None
        return encode_key(entry.table_id, entry.schema, self.item)

    def action(self, entry: TableEntry) -> Action:
        """What the partition is asked to do."""
        item, expressions = self.item, self.expressions
        kind = _KINDS[type(self.asked)]
        try:
            expressions.check_size()
            if kind == PUT:
                check_item_size(self.size)
        except ValidationError as error:
            raise RequestFault(error.message) from error
        if kind == PUT:
            check_item_key(entry.schema, item)
        else:
            try:
                check_key(entry.schema, item)
            except ValidationError as error:
                if expressions.update is not None and error.message != KEY_MISMATCH:
                    expressions.update.check_key(entry.schema.names)  # before the key's values
                raise
        expressions.check_keys(entry, is_transacted=True)
        if kind == PUT:
            entry.check_indexed(item)
        return Action(
            kind,
            encode_key(entry.table_id, entry.schema, item),
            self.body,
            self.size if kind == PUT else 0,
            expressions.condition_text,
            expressions.update_text,
            expressions.names,
            expressions.values,
            RETURN_NONE,
            self.asked.ReturnValuesOnConditionCheckFailure == ALL_OLD,
        )


def _read(item: TransactWriteItem) -> _Change:
    """An action, checked by itself: its numbers, then its expressions, then the rest of its item or key."""
    given = [
        each
        for each in (item.Put, item.Update, item.Delete, item.ConditionCheck)
        if each is not None
    ]
    if len(given) != 1:
        raise ValidationError(SEVERAL_ACTIONS if given else NO_ACTION)
    asked: _Asked = given[0]
    raw = asked.Item if isinstance(asked, Put) else asked.Key
    try:
        expressions = _read_expressions(asked)
    except ValidationError as error:
        number_fault = _fault_of_number(raw)
        if number_fault is None:
            raise
        raise number_fault from error
    normal, size = normalise_read_only(raw)
    return _Change(asked, expressions, normal, encode_item(normal), size)


def _fault_of_number(raw: ReadOnlyItem) -> ValidationError | None:
    """What is wrong with an item or key, if it is a number."""
    try:
        normalise_read_only(raw)
    except ValidationError as error:
        if error.message.startswith((NOT_A_NUMBER, OVERFLOW, UNDERFLOW, TOO_MANY_DIGITS)):
            return error
    return None


def _read_expressions(asked: _Asked) -> WriteExpressions:
    """Parse an action's expressions. Unlike in single writes, placeholders without an expression are allowed."""
    update = asked.UpdateExpression if isinstance(asked, Update) else None
    condition = asked.ConditionExpression
    names, values = asked.ExpressionAttributeNames, asked.ExpressionAttributeValues
    if condition is None and update is None:
        read_placeholders(None, values)  # the service does not look at the names
        return NO_EXPRESSIONS
    return read_expressions(condition, update, names, values)


def _payload_size(changes: Sequence[_Change]) -> int:
    """The size of a transaction's items, keys and values for expressions; 0 if it is surely small enough."""
    # (Nothing has more bytes than its JSON.)
    if (
        sum(len(each.body) + len(each.expressions.values or b"") for each in changes)
        <= TRANSACTION_SIZE_BYTES_MAX
    ):
        return 0
    size = 0
    for each in changes:
        size += each.size
        if each.expressions.values is not None:
            size += sum(map(value_size, each.expressions.values_by_name().values()))
    return size
