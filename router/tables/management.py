"""What the table operations share: finding a table, changing its row, showing it."""

from collections.abc import Awaitable, Callable, Sequence
from hashlib import sha256
from typing import Any, Final, TypeVar
from uuid import UUID

import msgspec

from catalog.global_tables.replica_descriptions import render_replicas
from catalog.jobs import ending_stream, new_stream, sharing_prefix
from catalog.row_kinds import RowT
from catalog.rows import stream_key
from catalog.strong_tables.descriptions import render_members
from catalog.strong_tables.settings import belong_together
from catalog.tables.key_conversions import check_copy_can_follow
from catalog.tables.table_descriptions import (
    TableDescription,
    is_elsewhere,
    render_table,
    table_name_of,
)
from catalog.tables.table_requests import new_table
from datamodel.api.requests.tables import CreateTableInput, UpdateTableInput
from datamodel.errors import (
    AccessDeniedError,
    InternalServerError,
    ServiceUnavailableError,
)
from router.call import Call
from router.routing.clusters import Cluster
from router.routing.table_sizes import NO_SIZE, TableSize
from router.tables.lookup import fetch_table, recall_table
from router.tables.other_regions import check_replicas_quotas
from runtime.cluster.catalog import (
    CatalogUnavailable,
    RowWrite,
    WriteContention,
    WriteOutcomeUnknown,
    WritePlan,
    insert,
    update,
)
from runtime.cluster.new_tables import new_secret, with_secret
from runtime.cluster.quotas import admit_change

_T = TypeVar("_T")
BillingRequest = TypeVar("BillingRequest", CreateTableInput, UpdateTableInput)

WRITE_ATTEMPTS_MAX: Final = 50
"""Maximum attempts to read and write conditionally. Each failed one means that another writer succeeded."""

HOLD_S: Final = 3.0
"""How long an answer waits for its job to finish, so that a client's first poll finds the work done.

SDKs' waiters poll at once, then sleep for twenty seconds.
"""

HOLD_MARGIN_S: Final = 0.5

TIMEOUT_S: Final = 1.5
"""How long a description waits for the catalog before it returns what was last known."""


def named_table(text: str, call: Call) -> str:
    """The table's name from a request's TableName.

    Raises:
        AccessDeniedError: An ARN of another account; unlike operations on items, these say so before all else.
        ValidationError: Neither a name nor the ARN of a table of this region.
    """
    if is_elsewhere(text, call.services.account_id):
        raise AccessDeniedError("Access is denied")
    return table_name_of(text, call.services.region, call.services.account_id)


def with_billing_mode(request: BillingRequest) -> BillingRequest:
    """The request with its billing mode under the one name: `TableThroughputMode` counts where BillingMode is not
    given.
    """
    mode = request.TableThroughputMode
    if mode is None or request.BillingMode is not None:
        return request
    return msgspec.structs.replace(request, BillingMode=mode)


def now_ms(call: Call) -> int:
    """Wall clock in milliseconds."""
    return int(call.services.wall_clock() * 1000)


def left_s(call: Call) -> float:
    """Seconds until the request's deadline; a little above zero when it has passed."""
    return max(call.deadline - call.services.now(), 0.001)


def show(table: TableDescription, call: Call, sizes: TableSize = NO_SIZE) -> dict[str, Any]:
    """The table as answers show it."""
    shown = render_table(
        table,
        region=call.services.region,
        account_id=call.services.account_id,
        now_ms=now_ms(call),
        item_count=sizes.item_count,
        size_bytes=sizes.size_bytes,
        index_sizes=sizes.index_sizes,
        global_index_sizes=sizes.global_index_sizes,
    )
    return shown | render_replicas(table) | render_members(table)


def known_stretch_row(table: TableDescription, call: Call) -> TableDescription | None:
    """Return a table's stretch row as last known."""
    stretch = call.services.stretch
    found = None if stretch is None else stretch.catalog.view.tables.get(table.name)
    return found if belong_together(table, found) else None


def holder_of(table: TableDescription, call: Call) -> tuple[Cluster, TableDescription]:
    """Return the cluster and the row whose partitions have a table's items, as last known.

    A replica without a stretch row gets its own row, which has no partitions: it can still be described.
    """
    cluster, stretch = call.services.stretch, known_stretch_row(table, call)
    if cluster is not None and stretch is not None and table.is_remote:
        return cluster, stretch
    return call.services.regional, table


def last_sizes(table: TableDescription, call: Call) -> TableSize:
    """The table's size as last known here."""
    cluster, stored = holder_of(table, call)
    return cluster.last_size_of(stored)


async def fetch_or_recall(
    name: str, call: Call, timeout_s: float = TIMEOUT_S
) -> TableDescription | None:
    """A table as it is now, or as last known while the catalog does not answer; see `recall_table`."""
    return await recall_table(name, call, min(timeout_s, left_s(call)))


async def fetch_or_recall_row(
    row_type: type[RowT], name: str, call: Call, cluster: Cluster | None = None
) -> RowT | None:
    """Return a row as it is now, or as last known. Raises `CatalogUnavailable` if the catalog was never loaded."""
    catalog = (cluster or call.services).catalog
    try:
        return await catalog.fetch(row_type, name, min(TIMEOUT_S, left_s(call)))
    except CatalogUnavailable:
        if not catalog.is_ready:
            raise
    return catalog.view.rows(row_type).get(name)


async def change_catalog(
    call: Call, plan: Callable[[], Awaitable[WritePlan[_T]]], cluster: Cluster | None = None
) -> _T:
    """Run `CatalogClient.change` within a request's deadline and return the plan's result.

    The catalog is the region's, unless another cluster is given.

    Raises:
        InternalServerError: The write may or may not have taken effect.
        ServiceUnavailableError: Other writers won every attempt.
    """
    catalog = (cluster or call.services).catalog
    try:
        return await catalog.change(plan, WRITE_ATTEMPTS_MAX, lambda: left_s(call))
    except WriteOutcomeUnknown as error:
        raise InternalServerError from error
    except WriteContention as error:
        raise ServiceUnavailableError from error


async def change_table(
    name: str,
    call: Call,
    missing: Callable[[], Exception],
    change: Callable[[TableDescription], tuple[TableDescription, Sequence[RowWrite]]],
    *,
    with_stream: bool = False,
) -> TableDescription:
    """Change a table's row, however many others do so at the same time.

    Args:
        name: The table's name.
        call: The request.
        missing: The error when there is no such table.
        change: From the table as it is: its next version (or itself, if nothing is to be done) and further
            rows to write with it. Called again when somebody else was faster; what it raises ends the request.
        with_stream: Whether the change may end the table's stream.

    Returns:
        The table as written.

    Raises:
        ValidationError: The storage nodes cannot hold the changed table.
        ResourceInUseError: Its keys are being converted, and the copy cannot follow the change.
        LimitExceededError: A quota does not allow the change.
    """

    async def plan() -> WritePlan[TableDescription]:
        table = await fetch_table(name, call, left_s(call))
        if table is None:
            raise missing()
        if with_stream:
            await fetch_stream(table, call)
        changed, further = change(table)
        if changed is table and not further:
            return [], table
        check_copy_can_follow(table, changed)
        services = call.services
        claim = await admit_change(services.catalog, table, changed, services.region, left_s(call))
        await check_replicas_quotas(table, changed, call)
        return [update(changed), *further, *claim], changed

    return await change_catalog(call, plan)


async def fetch_stream(table: TableDescription, call: Call) -> None:
    """Make the copy of the catalog know the row of the table's stream as it is now."""
    if table.stream is not None:
        key = stream_key(table.table_id, table.stream.label)
        await call.services.catalog.fetch_row(key, left_s(call))


def stream_writes(before: TableDescription, after: TableDescription, call: Call) -> list[RowWrite]:
    """What an update of a table writes of its streams' rows: the one that ends, and the one that begins.

    Args:
        before: The table; the copy of the catalog knows the row of its stream (`fetch_stream`).
        after: The table's next version. One that is being deleted ends its stream.
        call: The request.
    """
    writes = []
    ends = after.stream != before.stream or after.status == "DELETING"
    if before.stream is not None and ends:
        row = call.services.catalog.view.streams.get((before.table_id, before.stream.label))
        if row is not None and row.status in ("ENABLING", "ENABLED"):
            writes.append(update(ending_stream(row)))
    new = new_stream(after, now_ms(call)) if after.stream != before.stream else None
    if new is not None:
        writes.append(insert(new))
    return writes


async def hold(call: Call, is_done: Callable[[], bool], cluster: Cluster | None = None) -> None:
    """Wait, `HOLD_S` at most, until the copy of the region's or a cluster's catalog says that the work is done."""
    seconds = min(HOLD_S, left_s(call) - HOLD_MARGIN_S)
    if seconds > 0:
        await (cluster or call.services).catalog.wait_for(lambda _: is_done(), seconds)


async def hold_until_shared(table: TableDescription, call: Call) -> None:
    """Wait, `HOLD_S` at most, until the other regions of a global table have its settings."""
    if table.replication is None:
        return
    prefix = sharing_prefix(table.table_id)
    jobs = call.services.catalog.view.jobs
    await hold(call, lambda: not any(name.startswith(prefix) for name in jobs))


def new_uuid(call: Call) -> str:
    """A TableId, of the randomness that makes this process's request ids unique."""
    digest = sha256(b"table" + call.services.client.next_request_id()).digest()
    return str(UUID(bytes=digest[:16], version=4))


def draft_table(request: CreateTableInput, name: str, call: Call, now: int) -> TableDescription:
    """Return the table that a request asks for, still without its id."""
    services = call.services
    table = new_table(request, name, table_id=0, uuid=new_uuid(call), now_ms=now)
    secret = new_secret(services.random_bytes, is_in_memory=services.is_in_memory)
    return with_secret(table, secret)
