"""One DAX client's connection: a greeting, then one request at a time.

A caller is authenticated before its arguments are read, so a stranger can make the router hold only
`SMALL_BYTES`. Bytes that are no request end the connection, since nothing marks where the next one begins.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from math import inf
from typing import Any, Final

from datamodel.errors import (
    AccessDeniedError,
    DynamoDBError,
    InternalServerError,
    OverloadError,
    ServiceUnavailableError,
)
from datamodel.limits import REQUEST_SIZE_BYTES_MAX
from router.access.authentication import admit
from router.services.table import DAX
from router.transports.dax import reads, writes
from router.transports.dax.call import DaxCall, Refused
from router.transports.dax.context import Client, DaxContext
from router.transports.dax.node import Node
from router.transports.shedding import ABANDONED_AFTER_S, is_abandoned
from runtime.cluster.catalog import CatalogUnavailable
from runtime.time_bounds import DEADLINE_S
from services.dax.wire.answers import SUCCESS, error_answer
from services.dax.wire.cbor import Malformed, Scanner, decode_all, encode
from services.dax.wire.methods import (
    GREETING_VALUES,
    HEAD_BYTES,
    MAGIC,
    METHODS_BY_HEAD,
    Method,
    find_method,
)

log = logging.getLogger(__name__)

SMALL_BYTES: Final = 16 << 10
"""The limit for a greeting, a sign-in and all else that is read before the caller is authenticated.

Requests and answers of this size do not count against `HELD_BYTES_MAX`.
"""
HELD_BYTES_MAX: Final = 128 << 20
"""The memory of all connections together for larger requests, and for answers that clients have not read yet.

It has room for eight requests of the largest size. Beyond it, requests are throttled, and large ones are not kept.
"""
TIMEOUT_S: Final = DEADLINE_S + 1.0
"""How long a greeting, or a request with its answer, may take.

A client that stalls then loses its connection, and the memory that it holds is freed.
"""
IDLE_TIMEOUT_S: Final = 600.0
"""How long an idle connection is kept.

It is long because clients keep pools of connections, and limited because a client that has vanished never closes
its own.
"""


async def _key_schema(call: DaxCall, name: bytes) -> bytes:
    call.require_any()
    schema = await call.key_schema(name)
    return encode(dict(zip(schema.names, (schema.partition_type, schema.sort_type), strict=False)))


async def _list_id(call: DaxCall, names: tuple[str, ...]) -> bytes:
    call.require_any()
    return encode(await call.node.lists.id_of(names))


async def _list(call: DaxCall, number: int) -> bytes:
    call.require_any()
    return encode(list(await call.node.lists.names_of(number)))


HANDLERS: Final[dict[str, Callable[..., Awaitable[bytes]]]] = {
    "DefineKeySchema": _key_schema,
    "DefineAttributeListId": _list_id,
    "DefineAttributeList": _list,
    "GetItem": reads.get_item,
    "BatchGetItem": reads.batch_get_item,
    "TransactGetItems": reads.transact_get_items,
    "Query": reads.query,
    "Scan": reads.scan,
    "PutItem": writes.write_item,
    "UpdateItem": writes.change_item,
    "DeleteItem": writes.change_item,
    "BatchWriteItem": writes.batch_write_item,
    "TransactWriteItems": writes.transact_write_items,
}


@dataclass(slots=True)
class Shared:
    """What all connections share. `time` is monotonic, and advances once a second."""

    node: Callable[[], Node]
    new_request_id: Callable[[], bytes]
    wall_clock: Callable[[], float]
    time: float = 0.0
    held_bytes: int = 0
    is_draining: bool = False


class Connection:
    """One socket.

    Attributes:
        deadline: When the server aborts it.
        is_idle: Whether no request is under way.
        is_surplus: Whether it came beyond the server's limit. It then executes nothing, and gets one answer.
    """

    def __init__(
        self,
        shared: Shared,
        port_index: int,
        address: str,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
    ) -> None:
        self.deadline, self.is_idle, self.writer = shared.time + TIMEOUT_S, True, writer
        self._shared, self._port_index, self._reader = shared, port_index, reader
        self._client = Client(
            address, False, shared.wall_clock, lambda: reader.at_eof() or writer.is_closing()
        )
        self._buffer = bytearray()
        self._held_bytes = 0
        self.is_surplus = False
        self._trusted_until = -inf  # when `is_abandoned` is asked again

    async def serve(self) -> None:
        """Serve until the client leaves, or has had an answer from a router that stops.

        Raises `Malformed`, `EOFError` or `OSError`.
        """
        shared = self._shared
        if await self._read(1, len(MAGIC) + 1) != [MAGIC]:
            raise Malformed("no DAX client, or one that uses TLS where the router does not")
        await self._read(GREETING_VALUES - 1)
        self._client.is_secure = self.writer.get_extra_info("ssl_object") is not None
        try:
            while True:
                method = await self._read_method()
                self.deadline, self.is_idle = shared.time + TIMEOUT_S, False
                if answer := await self._answer(method):
                    self._hold(len(answer))
                    self.writer.write(answer)
                    del answer
                    await self.writer.drain()
                    self._hold(0)
                    if self.is_surplus:
                        return
                    self.deadline, self.is_idle = shared.time + IDLE_TIMEOUT_S, True
                if shared.is_draining and method.name != "Authorize":  # its request follows
                    return
                # A client that sends requests without waiting for answers must not keep the event loop to itself.
                if self._buffer:
                    await asyncio.sleep(0)
        finally:
            self._hold(0)

    def _hold(self, size: int) -> None:
        """Record that this connection now holds `size` bytes of the shared budget in all."""
        size = size if size > SMALL_BYTES else 0
        self._shared.held_bytes += size - self._held_bytes
        self._held_bytes = size

    async def _read_method(self) -> Method:
        buffer = self._buffer
        if not buffer:
            buffer += await self._reader.read(SMALL_BYTES)
        if (method := METHODS_BY_HEAD.get(bytes(buffer[:HEAD_BYTES]))) is None:
            return find_method(await self._read(2))
        del buffer[:HEAD_BYTES]
        return method

    async def _read(self, count: int, bytes_max: int = SMALL_BYTES) -> list[Any]:
        """Read the next `count` CBOR values, which may take `bytes_max` bytes together.

        Raises:
            OverloadError: There was no memory for large values. They were skipped, so the connection can go on.
        """
        buffer, scanner, is_skipping = self._buffer, Scanner(count, bytes_max), False
        while (end := scanner.scan(buffer)) is None:
            if len(buffer) > 2 * SMALL_BYTES:
                self._hold(len(buffer))
                is_skipping |= self._shared.held_bytes > HELD_BYTES_MAX
            if is_skipping:
                scanner.discard_scanned(buffer)
                self._hold(0)
            if not (piece := await self._reader.read(max(SMALL_BYTES, len(buffer)))):
                raise EOFError
            buffer += piece
        data = bytes(buffer[:end])
        del buffer[:end]
        if is_skipping:
            raise OverloadError
        if end > 2 * SMALL_BYTES:
            self._hold(end)
        return decode_all(data)

    async def _answer(self, method: Method) -> bytes:
        """Read a request's arguments, execute it, and return its answer; empty if there is nothing more to send."""
        if method.name == "Authorize":  # it has no answer
            self._client.sign_in(*method.checked(await self._read(method.arity)))
            return b""
        node = self._shared.node()
        if method.name == "Endpoints":  # for anybody: clients show no cause if this fails
            return SUCCESS + encode(
                node.endpoints(self._port_index, self.writer.get_extra_info("sockname")[0])
            )
        call = DaxCall(node, method.name, DaxContext(self._shared.new_request_id(), self._client))
        started = call.services.now()
        try:
            await self._admit(call)
        except DynamoDBError as error:
            _note_if_slow(call, started, error.code)
            # The refusal is sent first, because arguments beyond `SMALL_BYTES` end the connection. They are read
            # only to find where the next request begins.
            self.writer.write(_failure(call, error))
            await self._read(method.arity)
            await self.writer.drain()
            return b""
        try:
            arguments = await self._read(method.arity, REQUEST_SIZE_BYTES_MAX)
        except OverloadError:
            arguments = None
        call.count("TotalRequestCount")
        try:
            if arguments is None or self.is_surplus or self._shared.held_bytes > HELD_BYTES_MAX:
                raise call.shed()
            if started >= self._trusted_until and is_abandoned(
                self.writer.get_extra_info("socket")
            ):
                raise call.shed(has_left=True)
            self._trusted_until = started + ABANDONED_AFTER_S
            answer = SUCCESS + await HANDLERS[method.name](call, *method.checked(arguments))
        except Refused as refusal:
            _note_if_slow(call, started, refusal.code)
            _count_failure(call, refusal.status)
            return error_answer(
                refusal.code,
                refusal.message,
                refusal.status,
                call.context.request_id,
                refusal.reasons,
            )
        except DynamoDBError as error:
            failure = error
        except CatalogUnavailable:
            failure = ServiceUnavailableError()
        except Exception:
            log.exception("request failed", extra={"operation": call.operation})
            failure = InternalServerError()
        else:
            _note_if_slow(call, started, "")
            return answer
        _note_if_slow(call, started, failure.code)
        _count_failure(call, failure.http_status)
        return _failure(call, failure)

    async def _admit(self, call: DaxCall) -> None:
        await admit(call, DAX.signing_name, b"")
        call.configuration, call.cluster = await call.node.cluster_at(self._port_index)
        if call.cluster.needs_tls and not self._client.is_secure:
            raise AccessDeniedError("This DAX cluster takes only daxs:// connections")
        if not call.node.peers.has_tried.is_set():
            await asyncio.wait_for(call.node.peers.has_tried.wait(), TIMEOUT_S)


def _note_if_slow(call: DaxCall, started: float, code: str) -> None:
    if call.services.now() - started >= call.services.slow_s:
        call.services.note_slow(call, started, code, call.tables)


def _count_failure(call: DaxCall, status: int) -> None:
    call.count("FaultRequestCount" if status >= 500 else "ErrorRequestCount")


def _failure(call: DaxCall, error: DynamoDBError) -> bytes:
    if call.context.refusal is not None:
        call.services.access.finished(call, b"", error)
    return error_answer(error.code, error.message, error.http_status, call.context.request_id)
