"""This region's side of a comparison with another one (`quorate regions compare`): of ranges, then of items."""

from itertools import pairwise

from datamodel.items.items import encode_item
from proto import replication_pb2
from router.context import Services
from router.routing.partition_map import TableEntry
from runtime.cluster.item_versions import NotReadable, VersionReader

RANGES_MAX = 256
"""Maximum digests in one answer."""


class Comparisons:
    """Answers for tables that have replicas. All methods raise `NotReadable` when a partition does not answer."""

    def __init__(self, services: Services) -> None:
        """Create the comparisons of one router."""
        self._services = services

    def _reader(self, entry: TableEntry) -> VersionReader:
        services = self._services
        return VersionReader(services.catalog, services.client, entry.description, services.now)

    async def digests(
        self, entry: TableEntry, request: replication_pb2.DigestsRequest
    ) -> replication_pb2.DigestsResponse:
        """Return the digests of ranges of keys."""
        bounds = list(request.bounds)
        if not 2 <= len(bounds) <= RANGES_MAX + 1:
            raise NotReadable("too many ranges, or none")
        reader = self._reader(entry)
        answer = replication_pb2.DigestsResponse()
        for start, end in pairwise(bounds):
            found = await reader.digest(start, end, request.items_max)
            answer.ranges.add(items=found.items, digest=found.digest)
        return answer

    async def versions(
        self, entry: TableEntry, request: replication_pb2.ListVersionsRequest
    ) -> replication_pb2.ListVersionsResponse:
        """Return the versions of single items."""
        reader = self._reader(entry)
        if request.keys:
            upto, states = b"", await reader.states(list(request.keys))
        else:
            states, upto = await reader.listed(request.start, request.end, request.items_max)
        named = await reader.key_attributes(request.keys) if request.with_attributes else {}
        answer = replication_pb2.ListVersionsResponse(upto=upto)
        for each in states:
            timestamp, region = each.version
            answer.items.add(
                key=each.key,
                timestamp=timestamp,
                region=region,
                digest=each.digest,
                forgotten_us=each.forgotten_us,
                attributes=encode_item(named[each.key]) if each.key in named else None,
            )
        return answer

    async def unsent(
        self, entry: TableEntry, request: replication_pb2.UnsentRequest
    ) -> replication_pb2.UnsentResponse:
        """Report which of the writes made here another region still lacks."""
        oldest = await self._reader(entry).oldest_unsent(request.region)
        return replication_pb2.UnsentResponse(is_known=oldest is not None, oldest=oldest or 0)
