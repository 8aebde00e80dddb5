"""The gRPC service `Replication`, which other regions call (`proto/replication.proto`).

What comes is no client's request: nothing is charged to a table's throughput, and no condition refuses it.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from typing import Any, Final, TypeAlias, TypeVar

import grpc

from catalog.erasures.rows import ProgressRow
from catalog.erasures.set_backs import has_cut_of, unswept_rules
from catalog.global_tables.key_secrets import keyed_id, translates_from, why_keys_are_refused
from catalog.global_tables.members import State, members_of
from catalog.global_tables.watching import held_beat, why_refused
from catalog.migrations.m4_peers import UPGRADE_ADVICE
from catalog.regions import Replication, is_region_name
from catalog.rows import REGIONS
from catalog.tables.table_descriptions import TableDescription
from datamodel.errors import DynamoDBError, MissingAuthenticationTokenError
from datamodel.items.items import decode_item, item_size
from datamodel.items.key_encoding import table_range
from datamodel.items.plain_keys import converted_key
from proto import replication_pb2, replication_pb2_grpc
from proto.wire.feed_messages import CAUSE_REGION
from proto.wire.messages import (
    DELETE,
    PUT,
    Action,
    Refused,
    Write,
    Written,
    WrongPartition,
)
from proto.wire.region_messages import TOO_OLD, Version
from router.context import RequestContext, Services
from router.regions.beats import take_beat
from router.regions.comparing import Comparisons
from router.regions.exchanges import exchange
from router.regions.pulls import answer_pull
from router.regions.shared_tables import (
    ANOTHER_REGION,
    describe_table,
)
from router.routing.partition_map import TableEntry
from router.tables.lookup import Visit, known_table
from runtime.cluster.catalog import CatalogUnavailable
from runtime.cluster.copies import stands_apart
from runtime.cluster.item_versions import NotReadable
from runtime.cluster.proofs import read_proof
from runtime.encryption.needs import region_keys
from runtime.process.tls.grpc_ports import peer_ip

log = logging.getLogger(__name__)

SERVICE: Final = "quorate.replication.v1.Replication"
APPLY_TIMEOUT_S: Final = 5.0
REGION_NAME_MAX: Final = 255
ATTEMPTS_MAX: Final = 5
"""Maximum attempts to send versions to partitions that have moved. Then the other region has to try again."""
WAITING: Final = "items wait for an undecided transaction, or for a region's cut of an erasure"

_Status = grpc.StatusCode
_Versioned: TypeAlias = tuple[Version, Action, bool]
"""A version, its action, and `ItemVersion.replaces_erased`."""
_Applied: TypeAlias = replication_pb2.ApplyResponse
_Compares = TypeVar(
    "_Compares",
    replication_pb2.DigestsRequest,
    replication_pb2.ListVersionsRequest,
    replication_pb2.UnsentRequest,
)
_Answer = TypeVar("_Answer")
_OfTable: TypeAlias = (
    replication_pb2.ApplyRequest
    | replication_pb2.DigestsRequest
    | replication_pb2.ListVersionsRequest
    | replication_pb2.UnsentRequest
)


class _Refused(Exception):
    """The call fails, and the other region tries again."""

    def __init__(self, status: grpc.StatusCode, reason: str) -> None:
        super().__init__(reason)
        self.status = status
        self.reason = reason


class RegionService(replication_pb2_grpc.ReplicationServicer):
    """Implements the gRPC service `Replication`."""

    def __init__(self, services: Services) -> None:
        """Create the service for one router."""
        self._services = services
        self._comparisons = Comparisons(services)

    async def Identify(  # noqa: N802  # the names of gRPC methods are the schema's
        self, request: replication_pb2.IdentifyRequest, context: Any
    ) -> replication_pb2.IdentifyResponse:
        """Report which region this is, and on request which keys it needs."""
        del context
        catalog = self._services.catalog
        known = catalog.view.settings.get(REGIONS)
        return replication_pb2.IdentifyResponse(
            region=self._services.region,
            known=() if known is None else known.values,
            keys=await region_keys(catalog) if request.lists_keys else None,
        )

    async def Beat(  # noqa: N802
        self, request: replication_pb2.BeatRequest, context: Any
    ) -> replication_pb2.BeatResponse:
        """Store another region's heartbeat."""
        try:
            self._check_meant(request.to)
            if len(request.region) > REGION_NAME_MAX or not is_region_name(request.region):
                raise _Refused(_Status.INVALID_ARGUMENT, "the caller names no region")
            now_us = int(self._services.wall_clock() * 1_000_000)
            return await take_beat(request, self._services, self._cluster_id, now_us)
        except _Refused as refused:
            await context.abort(refused.status, refused.reason)
        except CatalogUnavailable as error:
            await context.abort(_Status.UNAVAILABLE, str(error))
        raise AssertionError("abort raises")

    async def Apply(  # noqa: N802
        self, request: replication_pb2.ApplyRequest, context: Any
    ) -> replication_pb2.ApplyResponse:
        """Apply another region's versions of items."""
        response = replication_pb2.ApplyResponse()
        try:
            await self._apply(request, response)
        except _Refused as refused:
            await context.abort(refused.status, refused.reason)
        return response

    async def _apply(self, request: replication_pb2.ApplyRequest, response: _Applied) -> None:
        """Give each partition the versions of its items."""
        if request.to_beat:
            await self._check_not_set_back(request)
        entry = self._entry(request)
        self._check_writer(request, lambda: has_cut_of(entry.description, request.region))
        if not request.replica_id:
            raise _Refused(_Status.FAILED_PRECONDITION, UPGRADE_ADVICE)
        _check_members(entry.description.replication, request)
        prefix = table_range(entry.table_id)[0]
        newest: dict[bytes, _Versioned] = {}
        table = entry.description
        is_plain = translates_from(table, request.global_id)
        for each in request.versions:
            key = converted_key(table.key_schema.secret, each.key) if is_plain else each.key
            key, version = prefix + key, (each.timestamp, each.region)
            if key in newest and newest[key][0] >= version:
                continue
            if each.is_deleted:
                action = Action(DELETE, key, b"{}")
            else:
                action = Action(PUT, key, each.body, item_size(decode_item(each.body)))
            newest[key] = version, action, each.replaces_erased
        left = list(newest.values())
        for _ in range(ATTEMPTS_MAX):
            reason, left = await self._write(entry, left, response)
            if not left:
                return
            if reason:
                raise _Refused(_Status.UNAVAILABLE, reason)
            entry = await self._refreshed(entry)
        raise _Refused(_Status.UNAVAILABLE, "the table's partitions have moved")

    async def _check_not_set_back(self, request: replication_pb2.ApplyRequest) -> None:
        """Refuse items while this region lacks a heartbeat, since it may then have lost an erasure."""
        catalog = self._services.catalog
        if held_beat(catalog.view.settings, request.region) >= request.to_beat:
            return
        try:
            await catalog.catch_up()
        except CatalogUnavailable as error:
            raise _Refused(_Status.UNAVAILABLE, str(error)) from error
        if held_beat(catalog.view.settings, request.region) < request.to_beat:
            reason = "this region was restored from an older copy, and has taken no heartbeat since"
            raise _Refused(_Status.UNAVAILABLE, reason)

    async def _write(
        self, entry: TableEntry, versions: list[_Versioned], response: _Applied
    ) -> tuple[str, list[_Versioned]]:
        """Send versions to their partitions: what is left to be done, and why unless partitions have moved."""
        groups: dict[int, list[_Versioned]] = {}
        for each in versions:
            groups.setdefault(entry.group_of(each[1].key), []).append(each)
        if len(groups) == 1:  # a task would cost further turns of the loop
            return await self._write_to(entry, *groups.popitem(), response)
        outcomes = await asyncio.gather(
            *(self._write_to(entry, group, part, response) for group, part in groups.items())
        )
        reasons = [reason for reason, _ in outcomes if reason]
        return reasons[0] if reasons else "", [each for _, left in outcomes for each in left]

    async def _write_to(
        self, entry: TableEntry, group: int, versions: list[_Versioned], response: _Applied
    ) -> tuple[str, list[_Versioned]]:
        """Send versions to a partition; returns as `_write`."""
        view = self._services.catalog.view
        table = view.tables_by_id.get(entry.table_id, entry.description)  # as new as the heartbeat
        request = Write(
            0,
            group,
            b"",
            [action for _, action, _ in versions],
            int(APPLY_TIMEOUT_S * 1000),
            entry.local_indexes,
            CAUSE_REGION,
            versions=[version for version, _, _ in versions],
            erased=[action.key for _, action, replaces_erased in versions if replaces_erased],
            unswept=unswept_rules(table, view.rows(ProgressRow)),
        )
        answer = await self._services.client.request(request, APPLY_TIMEOUT_S)
        match answer:
            case Written(reasons=[]):
                return "", []
            case Written(reasons=reasons):
                response.has_refused |= any(each.code == TOO_OLD for each in reasons)
                pairs = zip(versions, reasons, strict=True)
                waiting = [each for each, why in pairs if why.code not in ("None", TOO_OLD)]
                return WAITING if waiting else "", waiting
            case WrongPartition():
                # Probe: another region's versions reach a partition that no longer has their keys.
                return "", versions
            case Refused(code="ValidationException") if len(versions) > 1:
                # With the items that they replace they may be too much for one log entry.
                half = len(versions) // 2
                reason, left = await self._write_to(entry, group, versions[:half], response)
                other_reason, others_left = await self._write_to(
                    entry, group, versions[half:], response
                )
                return reason or other_reason, left + others_left
            case Refused():
                return f"{answer.code}: {answer.message}", versions
            case _:
                return type(answer).__name__, versions

    async def Exchange(  # noqa: N802
        self, request: replication_pb2.ExchangeRequest, context: Any
    ) -> replication_pb2.ExchangeResponse:
        """Merge another region's settings and members of a table."""
        try:
            self._check_meant(request.to)
            self._check_writer(request)
            return await exchange(request, self._services)
        except _Refused as refused:
            await context.abort(refused.status, refused.reason)
        except (DynamoDBError, CatalogUnavailable) as error:
            await context.abort(_Status.UNAVAILABLE, f"{type(error).__name__}: {error}")
        raise AssertionError("abort raises")

    async def DescribeTable(  # noqa: N802
        self, request: replication_pb2.DescribeTableRequest, context: Any
    ) -> replication_pb2.DescribeTableResponse:
        """Describe the table that has a name in this region."""
        try:
            self._check_meant(request.to)
            return await describe_table(request, self._services)
        except (CatalogUnavailable, DynamoDBError, _Refused) as error:
            await context.abort(_Status.UNAVAILABLE, str(error))
            raise AssertionError("it was aborted") from error

    async def Prove(  # noqa: N802
        self, request: replication_pb2.ProveRequest, context: Any
    ) -> replication_pb2.Proof:
        """Report how far this region's replica is complete."""
        services = self._services
        try:
            table, now_us = self._row(request), int(services.wall_clock() * 1_000_000)
            if table.replication is None or table.replication.global_id != request.global_id:
                raise _Refused(_Status.FAILED_PRECONDITION, f"{table.name} is another table here")
            return await read_proof(services.client, services.catalog.view, table, now_us)
        except _Refused as refused:
            await context.abort(refused.status, refused.reason)
        raise AssertionError("abort raises")

    async def Pull(  # noqa: N802
        self, request: replication_pb2.PullRequest, context: Any
    ) -> replication_pb2.PullResponse:
        """Serve a part of another region's repair."""
        services = self._services
        now_us = int(services.wall_clock() * 1_000_000)
        try:
            table = self._row(request)
            _check_keys(table, request.global_id)
            self._check_writer(request)
            beat = held_beat(services.catalog.view.settings, request.region)  # as old as `table`
            answer = await answer_pull(services.catalog, services.client, table, request, now_us)
            answer.cluster_id, answer.beat = self._cluster_id, beat
            return answer
        except _Refused as refused:
            await context.abort(refused.status, refused.reason)
        except NotReadable as error:
            await context.abort(_Status.FAILED_PRECONDITION, str(error))
        raise AssertionError("abort raises")

    def _row(
        self, request: replication_pb2.ProveRequest | replication_pb2.PullRequest
    ) -> TableDescription:
        """Return the row that has the name, even if it is locked, or is being created or deleted."""
        self._check_meant(request.to)
        name = request.table_name
        table = self._services.catalog.view.tables.get(name)
        if table is None:
            raise _Refused(_Status.NOT_FOUND, f"there is no table {name} here")
        return table

    async def Digests(  # noqa: N802
        self, request: replication_pb2.DigestsRequest, context: Any
    ) -> replication_pb2.DigestsResponse:
        """Return the digests of ranges of keys."""
        return await self._compared(request, context, self._comparisons.digests)

    async def ListVersions(  # noqa: N802
        self, request: replication_pb2.ListVersionsRequest, context: Any
    ) -> replication_pb2.ListVersionsResponse:
        """Return the versions of single items."""
        return await self._compared(request, context, self._comparisons.versions)

    async def Unsent(  # noqa: N802
        self, request: replication_pb2.UnsentRequest, context: Any
    ) -> replication_pb2.UnsentResponse:
        """Report whether a region still lacks writes that were made here."""
        return await self._compared(request, context, self._comparisons.unsent)

    async def _compared(
        self,
        request: _Compares,
        context: Any,
        answer: Callable[[TableEntry, _Compares], Awaitable[_Answer]],
    ) -> _Answer:
        try:
            return await answer(self._entry(request), request)
        except _Refused as refused:
            await context.abort(refused.status, refused.reason)
        except NotReadable as error:
            await context.abort(_Status.UNAVAILABLE, str(error))
        raise AssertionError("abort raises")

    def _check_meant(self, region: str) -> None:
        """Refuse a call that is meant for another region, or for the original of this copy, whose address now leads
        here.
        """
        own = self._services.region
        if region not in ("", own):
            raise _Refused(_Status.UNAVAILABLE, f"this is {own}, not {region}")
        if stands_apart(self._cluster_id, self._services.catalog.view.settings):
            reason = (
                f"this is a copy of {own} that has not taken over"
                if self._cluster_id
                else "starting"
            )
            raise _Refused(_Status.UNAVAILABLE, reason)

    @property
    def _cluster_id(self) -> str:
        return self._services.client.cluster_id

    def _check_writer(
        self,
        request: replication_pb2.ApplyRequest
        | replication_pb2.ExchangeRequest
        | replication_pb2.PullRequest,
        is_strict: Callable[[], bool] = bool,
    ) -> None:
        """Refuse what comes from a copy of a region, or from an older state of it."""
        settings = self._services.catalog.view.settings
        sent_us = request.sent_us if isinstance(request, replication_pb2.ApplyRequest) else 0
        if reason := why_refused(
            settings, request.region, request.cluster_id, request.beat, sent_us, is_strict=is_strict
        ):
            raise _Refused(_Status.FAILED_PRECONDITION, reason)

    def _entry(self, request: _OfTable) -> TableEntry:
        """The table, if it and its region are those that are meant."""
        self._check_meant(request.to)
        name, global_id = request.table_name, request.global_id
        operation = request.DESCRIPTOR.name.removesuffix("Request")
        caller = Visit(self._services, operation, request, ANOTHER_REGION)
        try:
            entry = known_table(caller, name) or self._services.tables.awaiting_copy.get(name)
        except DynamoDBError as error:
            raise _Refused(_Status.PERMISSION_DENIED, str(error)) from error
        if entry is None:
            raise _Refused(_Status.NOT_FOUND, f"no table {name} serves items here")
        table = entry.description
        if isinstance(request, replication_pb2.ApplyRequest) and translates_from(table, global_id):
            global_id = keyed_id(table)  # plain keys can be translated, but their ranges cannot
        _check_keys(table, global_id)
        if entry.description.key_refusal:
            raise _Refused(_Status.UNAVAILABLE, entry.description.key_refusal)
        return entry

    async def _refreshed(self, entry: TableEntry) -> TableEntry:
        """The table as the catalog has it now."""
        future: asyncio.Future[TableEntry | DynamoDBError] = (
            asyncio.get_running_loop().create_future()
        )

        def found_out(found: TableEntry | DynamoDBError) -> None:
            if not future.done():
                future.set_result(found)

        self._services.tables.refresh(entry, found_out)
        found = await future
        found = self._services.tables.awaiting_copy.get(entry.name, found)
        if isinstance(found, DynamoDBError):
            raise _Refused(_Status.UNAVAILABLE, found.message)
        if found.table_id != entry.table_id:
            raise _Refused(_Status.UNAVAILABLE, "the table's items have moved")
        return found


def _check_keys(table: TableDescription, their_id: str) -> None:
    """Refuse a call about another table, or with keys that are made from another secret."""
    if reason := why_keys_are_refused(table, their_id):
        raise _Refused(_Status.FAILED_PRECONDITION, reason)


def _check_members(replication: Replication | None, request: replication_pb2.ApplyRequest) -> None:
    """Refuse versions that come from no member, or are meant for another replica in this region."""
    assert replication is not None, "the table has the request's global id"
    members = members_of(replication)
    own, sender = members.get(replication.region), members.get(request.region)
    if own is None or sender is None or sender.has_ended or request.replica_id != sender.replica_id:
        reason = f"that table of {request.region} is no member of the global table"
    elif sender.state is State.STALE:
        reason = f"the replica in {request.region} is stale"
    elif request.to_replica_id != own.replica_id:
        reason = f"{replication.region} has another replica than the one that is meant"
    else:
        return
    raise _Refused(_Status.FAILED_PRECONDITION, reason)


class _Stranger(RequestContext):
    """An unsigned caller, of whom only the address is known."""

    def __init__(self, call: Any) -> None:
        super().__init__(b"")
        self._source_ip = peer_ip(call.peer())

    def source_ip(self) -> str:
        return self._source_ip


class _PublicRegionService:
    """The service on the clients' port. Regions do not sign, so every call there is an anonymous one."""

    def __init__(self, services: Services) -> None:
        self._services = services
        self._service = RegionService(services)

    def __getattr__(self, name: str) -> Callable[[Any, Any], Awaitable[Any]]:
        method = getattr(self._service, name)
        services, operation = self._services, f"Replication.{name}"

        async def guarded(request: Any, call: Any) -> Any:
            if not services.access.is_open:
                if not services.access.mode_known.is_set():
                    await call.abort(_Status.UNAVAILABLE, "the catalog is not loaded yet")
                visit = Visit(services, operation, None, _Stranger(call))
                error = MissingAuthenticationTokenError(
                    "With --auth enforce, other regions must call the address of --region-listen"
                )
                try:
                    services.access.refuse(visit.context, operation, error)
                except DynamoDBError:
                    services.access.finished(visit, b"", error)
                    await call.abort(_Status.UNAUTHENTICATED, error.message)
            return await method(request, call)

        return guarded


def add_region_service(services: Services, server: Any, *, is_public: bool = False) -> tuple[str]:
    """Add the service to a gRPC server, and return its name. `is_public`: clients reach that server too."""
    servicer = _PublicRegionService(services) if is_public else RegionService(services)
    replication_pb2_grpc.add_ReplicationServicer_to_server(servicer, server)  # type: ignore[no-untyped-call]
    return (SERVICE,)
