"""The rules of DynamoDB Streams. A stream has its own resource policy, and no tags count for it."""

from typing import Final

from catalog.rows import StreamRow
from catalog.stream_parts import newest_part
from catalog.tables.state_tables import STATE_TABLES
from catalog.tables.table_descriptions import TableDescription, stream_arn
from datamodel.api.requests.items import ScanInput
from datamodel.api.stream_arns import parse_stream_arn
from router.access.authorisation import check_permission
from router.access.permissions.item_keys import ReadKeys
from router.access.permissions.resources import (
    check_state_rows,
    check_table,
    is_root_deleting_policy,
    request_tags,
)
from router.access.permissions.table_keys import require_decrypt
from router.access.resource_policies import policy_of
from router.call import Call
from router.context import Caller
from runtime.cluster.key_gate import key_refusal
from runtime.encryption.key_permissions import customer_key_of
from runtime.triggers.roles import WRITING
from services.triggers.destinations import Address
from services.triggers.mappings import topic_arn

_TO_FOLLOW: Final = ("DescribeStream", "GetShardIterator", "GetRecords")
_READING_RECORDS: Final = ("GetRecords", "FollowStream")


def list_streams(call: Call) -> None:
    """Require ListStreams on the streams of the table, or of all tables."""
    services = call.services
    arn = stream_arn(services.region, services.account_id, call.request.TableName or "*", "*")
    check_permission(call, "dynamodb:ListStreams", arn)


def on_stream(call: Call) -> None:
    """Require the operation's own action on `StreamArn`."""
    services = call.services
    name, label = parse_stream_arn(call.request.StreamArn, services.region, services.account_id)
    check_stream(call, name, label, known_stream(call, name, label))


def check_destination(call: Call, table: TableDescription, address: Address) -> None:
    """Require what a new streaming destination does for its caller: writing there, and a first copy's Scan."""
    services = call.services
    resource = address.arn
    if address.service == "kafka":
        resource = topic_arn(address.name, services.region, services.account_id)
    check_permission(call, WRITING[address.service], resource)
    if address.has_snapshot:
        scan = ScanInput(TableName=table.name)
        check_table(call, "dynamodb:Scan", table.name, table, ReadKeys(table, scan, scan))


def known_stream(caller: Caller, name: str, label: str) -> StreamRow | None:
    """Return the stream with this label of the newest table of this name, as far as this router knows."""
    streams = caller.services.catalog.view.streams.values()
    found = [row for row in streams if row.table_name == name and row.label == label]
    return max(found, key=lambda row: row.table_id, default=None)


def check_stream(caller: Caller, name: str, label: str, stream: StreamRow | None) -> None:
    """Check the caller's operation on a stream that may not exist. Raises as `check_permission`."""
    if is_root_deleting_policy(caller):
        return
    services = caller.services
    arn = stream_arn(services.region, services.account_id, name, label)
    view = services.catalog.view
    stream = None if stream is None else newest_part(stream, view.streams)
    policy = None if stream is None else policy_of(view, stream.table_id, label)
    for action in _TO_FOLLOW if caller.operation == "FollowStream" else (caller.operation,):
        check_permission(caller, f"dynamodb:{action}", arn, request_tags(caller.request), policy)
    if stream is not None and caller.operation in _READING_RECORDS:
        if name in STATE_TABLES:
            check_state_rows(caller, name)
        key = customer_key_of(view, stream.table_id)
        if key is not None and not key_refusal(view, stream.table_id):  # as `require_for_table`
            require_decrypt(caller, key, name)
