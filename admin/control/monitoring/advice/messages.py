"""The results of `services.advice` as messages. Pure."""

from collections.abc import Iterable
from dataclasses import asdict

from proto import admin_pb2
from services.advice.costs import Cost, class_of
from services.advice.nodes import Headroom
from services.advice.usage import TableUsage


def node_message(node: Headroom) -> admin_pb2.NodeHeadroom:
    """Convert a node's headroom to a message. Unknown figures stay unset."""
    return admin_pb2.NodeHeadroom(**asdict(node))


def table_message(usage: TableUsage, costs: Iterable[Cost]) -> admin_pb2.TableCosts:
    """A table's traffic, and its price."""
    message = admin_pb2.TableCosts(
        name=usage.table.name,
        billing_mode=usage.table.billing_mode,
        table_class=class_of(usage),
        minutes=usage.span.minutes,
        size_bytes=usage.size_bytes,
    )
    for part in usage.parts:
        message.parts.add(
            index_name=part.index_name,
            read_units=part.reads.consumed,
            write_units=part.writes.consumed,
            peak_read_units_s=part.reads.peak,
            peak_write_units_s=part.writes.peak,
        )
    for cost in costs:
        message.costs.add(
            plan=cost.plan.value,
            table_class=cost.table_class,
            reads=cost.reads,
            writes=cost.writes,
            storage=cost.storage,
            total=cost.total,
            throttled_minutes=cost.throttled_minutes,
            is_unsure=cost.is_unsure,
        )
    return message
