"""Passes the console's calls on to the acting admin, whose lease in the catalog says where it listens."""

from typing import Any

import grpc
from msgspec import Struct, json

from catalog.access_rows import AuthMode
from catalog.rows import ADMIN_LEASE
from datamodel.api.shapes import decode_request
from datamodel.errors import (
    AccessDeniedError,
    DynamoDBError,
    ServiceUnavailableError,
    error_for_code,
)
from router.access.permissions.item_keys import ReadKeys
from router.access.permissions.resources import check_table
from router.call import Call
from runtime.process.relay import ADDRESS, ANY_TABLE, Relayed
from services.advice import hot_keys


class _Place(Struct):
    table: str
    index: str = ""


async def relay(name: str, body: bytes, call: Call) -> bytes:
    """The admin's answer to an admitted call. Raises its error, or `ServiceUnavailableError` if it gives none."""
    services, context = call.services, call.context
    lease = services.catalog.view.settings.get(ADMIN_LEASE)
    values = {} if lease is None else lease.values
    holder, address = values.get("holder"), values.get(ADDRESS)
    if context.vpc_endpoint() is not None:  # the admin judges these calls, and knows no endpoints
        raise AccessDeniedError("The cluster cannot be operated through a VPC endpoint.")
    if not holder:
        raise ServiceUnavailableError(
            "No admin process acts. Start one; tables are served without."
        )
    if not address:
        raise ServiceUnavailableError(
            f"The admin process {holder} tells no address. Give it --admin-address."
        )
    signed = context.signed_request(body)
    relayed = Relayed(
        cluster_id=services.client.cluster_id,
        path=signed.path,
        headers={name: signed.headers[sent] for name, sent in signed.names.items()},
        body=body,
        received_at=signed.received_at,
        source_ip=context.source_ip(),
        is_secure=context.is_secure(),
        must_prove=services.access.mode is AuthMode.ENFORCE,
        readable_table_id=_readable_table_id(body, call) if name == "HeatMap" else 0,
    )
    try:
        answer = await services.admin_line.ask(str(address), relayed)
    except grpc.aio.AioRpcError as error:
        raise ServiceUnavailableError(
            f"The admin process {holder} at {address} does not answer ({error.code().name}). "
            "Tables are served without it."
        ) from None
    if answer.code:
        raise error_for_code(answer.code, answer.message)
    return _without_unreadable_keys(answer.body, call) if name == "Advise" else answer.body


def _without_unreadable_keys(answer: bytes, call: Call) -> bytes:
    """Advice that names hot partition keys only where a heat map would."""
    advice = json.decode(answer)
    for finding in advice["findings"]:
        if finding["kind"] == hot_keys.KIND:
            place = {"table": finding["table_name"], "index": finding["index_name"]}
            if not _readable_table_id(json.encode(place), call):
                finding["keys"] = []
    return json.encode(advice)


def _readable_table_id(body: bytes, call: Call) -> int:
    """The id of a heat map's table if the caller may scan it, or its index; else 0."""
    if call.services.access.mode is not AuthMode.ENFORCE:
        return ANY_TABLE
    try:
        place = json.decode(body, type=_Place)
        table, index = call.services.catalog.view.tables[place.table], place.index or None
        scan: Any = decode_request(
            "Scan", json.encode({"TableName": table.name, "IndexName": index})
        )
        keys = ReadKeys(table, scan, scan)
        keys.index_name = index
        check_table(call, "dynamodb:Scan", table.name, table, keys, index)
    except (ValueError, RecursionError, KeyError, DynamoDBError):
        return 0
    return table.table_id
