"""Throttles transactions whose tables have no throughput left."""

from collections.abc import Sequence

from datamodel.errors import DynamoDBError
from proto.wire.messages import Reason
from router.call import Call
from router.routing.partition_map import TableEntry
from router.transactions.endings import cancelled
from router.transactions.write_parts import Unfit


def check_limits(
    call: Call, entries: Sequence[TableEntry], *, is_write: bool, may_be_done: bool = False
) -> None:
    """Check that every table has throughput left, and for writes each of its global indexes.

    Args:
        call: The transaction's call.
        entries: The table of each action.
        is_write: Whether the transaction writes.
        may_be_done: Whether the same request may have been done already, under its token. Then it must not be
            reported as cancelled. The limit's own error makes SDKs retry under the same token.

    Raises:
        DynamoDBError: The transaction is throttled.
    """
    throughput = call.services.throughput
    check = throughput.check_writes if is_write else throughput.check_reads
    errors: dict[int, DynamoDBError] = {}
    for entry in {entry.table_id: entry for entry in entries}.values():
        try:
            check(entry)
        except DynamoDBError as error:
            if may_be_done:
                raise
            errors[entry.table_id] = error
    if errors:
        found = [errors.get(entry.table_id) for entry in entries]
        raise cancelled([Reason("None") if e is None else Unfit(e).reason for e in found])
