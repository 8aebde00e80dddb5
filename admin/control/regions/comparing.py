"""Compares a table's items with those of its replica in another region (`quorate regions compare`).

Both regions make digests of the same key ranges. Where these differ, items are compared one by one. Items that
differ are checked again until the difference is settled or shown to be real.

Writes go on meanwhile, so a difference may be a write in transit. Versions decide: the newest version that either
region had when the difference was found must reach the other. The difference is settled once both have reached that
version, whatever was written since. It is real if they have not, although the version's region of origin has sent
all changes that old. Items that are not being written are compared exactly. An expiry's version tells neither when
nor where it was made, so its lack is real only if no region has anything left to send.
"""

import asyncio
from collections.abc import (
    AsyncIterator,
    Awaitable,
    Callable,
    Collection,
    Iterable,
    Mapping,
    Sequence,
)
from dataclasses import dataclass, field
from typing import Any, Final, Protocol

from admin.control.jobs import NotYet
from admin.control.peers import Peers
from admin.control.regions.survey import ReplicaSurvey
from catalog.global_tables.key_secrets import keyed_id
from catalog.regions import region_number
from catalog.tables.table_descriptions import TableDescription
from datamodel.items.items import Item, decode_item
from datamodel.items.key_encoding import table_range
from datamodel.items.shown_keys import shown_key
from proto import admin_pb2, replication_pb2
from proto.wire.region_messages import ItemState, Version
from runtime.cluster.catalog import CatalogClient
from runtime.cluster.client import ClusterClient
from runtime.cluster.item_versions import NotReadable, RangeDigest, VersionReader

RANGE_ITEMS: Final = 500
RANGES: Final = 32
"""Number of key ranges compared in one call."""
NAMED_ITEMS: Final = 100
"""Number of keys whose attributes are requested in one call."""
CALL_TIMEOUT_S: Final = 60.0
DIFFERENCES_MAX: Final = 1_000
"""Maximum number of differences listed. Beyond it the result only says that there are more."""
POLL_AGAIN_S: Final = 1.0
TIMEOUT_S: Final = 60.0
"""Timeout after which differences that are neither settled nor proven real are reported: a region is behind."""

NO_VERSION: Final[Version] = (0, 0)
MISSING: Final = "missing"
SURPLUS: Final = "surplus"
OTHER: Final = "other"
OLDER: Final = "older"
NEWER: Final = "newer"


class RegionsNotComparable(Exception):
    """The comparison could not be finished; the message says why."""


class Side(Protocol):
    """A region that is compared; `VersionReader` in this one, `Remote` elsewhere."""

    async def states(self, keys: Sequence[bytes]) -> list[ItemState]:
        """Return the states of the given keys."""

    async def listed(
        self, start: bytes, end: bytes, items_max: int
    ) -> tuple[list[ItemState], bytes]:
        """Return items of a range, and the first key after them."""

    async def oldest_unsent(self, region: str) -> int | None:
        """Time of the oldest write made here that a region lacks; 0: it lacks nothing, None: not known."""


class Remote:
    """Another region's replica of a table, by its routers."""

    def __init__(self, peers: Peers, region: str, table_name: str, global_id: str) -> None:
        self._peers, self._region = peers, region
        self._name, self._global_id = table_name, global_id

    async def digests(self, ranges: Sequence[RangeDigest]) -> list[tuple[int, bytes]]:
        """Number and digest of the items in ranges that follow one another."""
        bounds = [*(each.start for each in ranges), ranges[-1].end]
        request = replication_pb2.DigestsRequest(bounds=bounds, items_max=RANGE_ITEMS)
        return [(each.items, each.digest) for each in (await self._ask("Digests", request)).ranges]

    async def states(self, keys: Sequence[bytes]) -> list[ItemState]:
        """See `Side`."""
        found: list[ItemState] = []
        for first in range(0, len(keys), RANGE_ITEMS):
            request = replication_pb2.ListVersionsRequest(keys=keys[first : first + RANGE_ITEMS])
            found += _states(await self._ask("ListVersions", request))
        return found

    async def listed(
        self, start: bytes, end: bytes, items_max: int
    ) -> tuple[list[ItemState], bytes]:
        """See `Side`."""
        request = replication_pb2.ListVersionsRequest(start=start, end=end, items_max=items_max)
        answer = await self._ask("ListVersions", request)
        return _states(answer), answer.upto

    async def key_attributes(self, keys: Sequence[bytes]) -> dict[bytes, Item]:
        """Return the attributes of the given keys, as far as that region finds them."""
        found: dict[bytes, Item] = {}
        for first in range(0, len(keys), NAMED_ITEMS):
            some = keys[first : first + NAMED_ITEMS]
            request = replication_pb2.ListVersionsRequest(keys=some, with_attributes=True)
            items = (await self._ask("ListVersions", request)).items
            found |= {each.key: decode_item(each.attributes) for each in items if each.attributes}
        return found

    async def oldest_unsent(self, region: str) -> int | None:
        """See `Side`."""
        answer = await self._ask("Unsent", replication_pb2.UnsentRequest(region=region))
        return answer.oldest if answer.is_known else None

    async def _ask(self, method: str, request: Any) -> Any:
        request.table_name, request.global_id = self._name, self._global_id
        try:
            return await self._peers.call(self._region, method, request, CALL_TIMEOUT_S)
        except NotYet as error:
            raise RegionsNotComparable(str(error)) from error


def _states(answer: replication_pb2.ListVersionsResponse) -> list[ItemState]:
    return [ItemState(i.key, (i.timestamp, i.region), i.digest) for i in answer.items]


@dataclass(frozen=True, slots=True)
class Difference:
    """An item that is not the same in both regions.

    Attributes:
        key: Its keyspace key without the table's number.
        kind: What the other region has of it, compared with this one.
        is_real: Whether the difference stays: no change is on its way that would settle it.
    """

    key: bytes
    kind: str
    is_real: bool


@dataclass(slots=True)
class RegionComparison:
    """The result of a comparison so far.

    Attributes:
        items: How many items of this region were compared.
        settled: How many differences were gone when checked again.
        differences: The differences that remained.
        is_cut: Whether there are more differences than are listed.
        is_done: Whether everything was compared.
    """

    items: int = 0
    settled: int = 0
    differences: list[Difference] = field(default_factory=list)
    is_cut: bool = False
    is_done: bool = False


async def compare(
    here: VersionReader,
    there: Remote,
    names: tuple[str, str],
    sides: Mapping[str, Side],
    now: Callable[[], float],
    sleep: Callable[[float], Awaitable[None]] = asyncio.sleep,
) -> AsyncIterator[RegionComparison]:
    """Compare a table's items in two regions; yield progress periodically, the last time with `is_done`.

    Args:
        here: This region.
        there: The other one.
        names: The names of both regions.
        sides: All regions that have the table, by name.
        now: Monotonic seconds.
        sleep: Waits.

    Raises:
        RegionsNotComparable, NotReadable: The comparison could not be finished.
    """
    found = RegionComparison()
    differing: dict[bytes, None] = {}
    at = b""
    while True:
        ranges = [await here.next_range(at, RANGE_ITEMS)]
        while ranges[-1].end and len(ranges) < RANGES:
            ranges.append(await here.next_range(ranges[-1].end, RANGE_ITEMS))
        for ours, theirs in zip(ranges, await there.digests(ranges), strict=True):
            found.items += ours.items
            if (ours.items, ours.digest) != theirs and not found.is_cut:
                differing |= dict.fromkeys(await _differing(here, there, ours))
                found.is_cut = len(differing) > DIFFERENCES_MAX
        at = ranges[-1].end
        if not at:
            break
        yield found
    keys = list(differing)[:DIFFERENCES_MAX]
    found.differences = await _recheck(keys, here, there, names, sides, now, sleep)
    found.settled = len(keys) - len(found.differences)
    found.is_done = True
    yield found


async def _differing(here: Side, there: Side, of: RangeDigest) -> list[bytes]:
    """Keys of the items in a range that differ."""
    found: list[bytes] = []
    at = of.start
    while len(found) <= DIFFERENCES_MAX:
        (ours, our_end), (theirs, their_end) = await asyncio.gather(
            here.listed(at, of.end, RANGE_ITEMS), there.listed(at, of.end, RANGE_ITEMS)
        )
        upto = min(our_end, their_end, key=lambda end: (not end, end))
        both = [
            {each.key: each for each in states if not upto or each.key < upto}
            for states in (ours, theirs)
        ]
        found += sorted(key for key in {*both[0], *both[1]} if both[0].get(key) != both[1].get(key))
        at = upto
        if at == of.end or not at:
            break
    return found


async def _recheck(
    keys: Iterable[bytes],
    here: Side,
    there: Side,
    names: tuple[str, str],
    sides: Mapping[str, Side],
    now: Callable[[], float],
    sleep: Callable[[float], Awaitable[None]],
) -> list[Difference]:
    """Recheck items until each is settled or shown to differ, for at most `TIMEOUT_S`."""
    # Each key has the newest version that either region had when it was first checked.
    left: dict[bytes, Version] = dict.fromkeys(keys, NO_VERSION)
    origins = {region_number(name): name for name in sides}
    found: list[Difference] = []
    until = now() + TIMEOUT_S
    while left:
        # What was sent before both regions are read has arrived, or never will.
        sent = {
            (origin, to): await _unsent(sides[origin], to)
            for origin in sides
            for to in names
            if origin != to
        }
        ours = {each.key: each for each in await here.states(list(left))}
        theirs = {each.key: each for each in await there.states(list(left))}
        is_over = now() >= until
        for key, newest in list(left.items()):
            our, their = ours[key], theirs[key]
            if our.digest == their.digest and (our.version == their.version or not our.digest):
                del left[key]
                continue
            if newest == NO_VERSION:
                left[key] = max(our.version, their.version)
                continue
            (version, behind), (_, ahead) = sorted(
                ((our.version, names[0]), (their.version, names[1]))
            )
            if version >= newest and our.version != their.version:
                del left[key]  # both have come past it, and are written on
                continue
            # (Of a region that is gone nothing comes but what others have.)
            origin = origins.get(newest[1], ahead)
            unsent = 0 if origin == behind else sent[origin, behind]
            is_real = our.version == their.version or (
                unsent is not None and (unsent == 0 or unsent > newest[0])
            )
            is_deleted = not (our if ahead == names[0] else their).digest
            if is_deleted and newest[1] not in origins:  # it may be an expiry
                is_real = all(sent[each, behind] == 0 for each in sides if each != behind)
            if is_real or is_over:
                found.append(Difference(key, _kind(our, their), is_real))
                del left[key]
        if left:
            await sleep(POLL_AGAIN_S)
    return found


async def _unsent(side: Side, region: str) -> int | None:
    try:
        return await side.oldest_unsent(region)
    except (RegionsNotComparable, NotReadable):
        return None


def _kind(ours: ItemState, theirs: ItemState) -> str:
    if not theirs.digest:
        return MISSING
    if not ours.digest:
        return SURPLUS
    if ours.version == theirs.version:
        return OTHER
    return OLDER if theirs.version < ours.version else NEWER


async def compare_regions(
    catalog: CatalogClient,
    client: ClusterClient,
    survey: ReplicaSurvey,
    table: TableDescription,
    regions: Collection[str],
) -> AsyncIterator[admin_pb2.RegionComparison]:
    """Compare a global table with its replicas in these regions (none: in all others), one after the other."""
    replication = table.replication
    assert replication is not None, "it has replicas"
    own = replication.region
    here = VersionReader(catalog, client, table, client.now)
    remotes = {
        name: Remote(survey.peers, name, table.name, keyed_id(table)) for name in replication.peers
    }
    for replica in replication.replicas:
        name = replica.region
        if regions and name not in regions:
            continue
        result = admin_pb2.RegionComparison(region=name)
        if replica.status != "ACTIVE":
            result.error = f"its replica is {replica.status}"
            yield result
            continue
        try:
            async for found in compare(
                here, remotes[name], (own, name), {own: here, **remotes}, client.now
            ):
                result = _message(name, found, table, await _named(found, here, remotes[name]))
                if not found.is_done:
                    yield result
        except (RegionsNotComparable, NotReadable) as error:
            result.error = str(error)
        if result.differences and await _awaits_repair(survey, table.name, (own, name)):
            for each in result.differences:
                each.is_real &= each.kind == OTHER  # a repair compares only versions
        yield result


async def _awaits_repair(survey: ReplicaSurvey, table_name: str, names: Collection[str]) -> bool:
    """Return whether a repair may still bring one of these regions changes that are in no backlog."""
    verdicts = await survey.verdicts(table_name)
    return not all(each.is_proven for each in verdicts if each.region in names)


async def _named(found: RegionComparison, here: VersionReader, there: Remote) -> dict[bytes, Item]:
    """Return the key attributes of the items that differ, each from a region that has the item."""
    ours = [each.key for each in found.differences if each.kind != SURPLUS]
    theirs = [each.key for each in found.differences if each.kind == SURPLUS]
    return await here.key_attributes(ours) | await there.key_attributes(theirs)


def _message(
    region: str, found: RegionComparison, table: TableDescription, named: Mapping[bytes, Item]
) -> admin_pb2.RegionComparison:
    prefix = table_range(table.table_id)[0]
    return admin_pb2.RegionComparison(
        region=region,
        is_done=found.is_done,
        items=found.items,
        settled=found.settled,
        is_cut=found.is_cut,
        differences=[
            admin_pb2.RegionComparison.Difference(
                key=shown_key(prefix + each.key, named.get(each.key)),
                kind=each.kind,
                is_real=each.is_real,
            )
            for each in found.differences
        ],
    )
