"""The table of triggers, version 2: what is too large for the catalog, or changes too often.

topic                 key                 data (MessagePack)
positions#<trigger>   <group>             Checkpoint
positions#<trigger>   <origin>#<group>    the Checkpoint at which it began
positions#<trigger>   conversion-<n>#<group>
                                          a mapping's Checkpoint in the stream after its table's nth conversion
positions#<trigger>   final-<n>#<group>   the FinalPosition of the stream that it reads after n conversions
positions#<trigger>   snapshot            Snapshot
given-up#<trigger>    <time>#<sequence>   GivenUp
zips-2                <zip id>            the time of the upload, in Unix seconds
zip#<zip id>          <number>            a piece of the file
log#<function>        <admin>             LogLine, the newest ones
"""

from base64 import b64encode
from collections.abc import Callable, Mapping
from hashlib import sha256
from typing import Final, TypeVar

from msgspec import Struct, msgpack

from catalog.tables.system_tables import TRIGGERS_TABLE
from runtime.cluster.catalog import CatalogClient
from runtime.cluster.groups import GroupClient
from runtime.history.table import HistoryTable, Record
from services.metrics.series import DAY_S

KEPT_S: Final = 14 * DAY_S
"""How long logs, and the list of records that were given up, are kept.

SQS keeps a failure report for at most as long.
"""
PIECE_BYTES: Final = 256 << 10
"""The size of the pieces in which a zip file is stored. Each must fit into an item of 400 KB."""
ZIPS: Final = "zips-2"

_T = TypeVar("_T")


class Window(Struct, frozen=True):
    """An open tumbling window, in Unix seconds, and the JSON that the function last returned as its state."""

    start_s: int
    end_s: int
    state: bytes = b"{}"


class Checkpoint(Struct, frozen=True, omit_defaults=True):
    """How far a trigger is in one partition's feed.

    Attributes:
        shard: The first position of the shard that it reads; 0 before the first shard.
        position: All records up to here have arrived, were given up or were dropped by a filter.
        ahead: The position of each lane, if some are beyond `position`. An item's lane depends on the number of
            lanes, so there is one tuple for each number that was in use.
        further: The positions of single records beyond `position` that have arrived.
        window: The open tumbling window.
        delivered: How many records have arrived.
        given_up: How many records were given up.
        opened_ms: When the shard was opened; 0 if that is not known.
        filtered: How many records a filter has dropped. A record from 1.0.0rc1 lacks this and the next fields.
        read: The position up to which the feed was read, if that is beyond `position`; else 0.
        pending: How many records between the two are in none of the counts.
        recoveries: The shard's, for its sequence numbers.
    """

    shard: int
    position: int
    ahead: tuple[tuple[int, ...], ...] = ()
    further: tuple[int, ...] = ()
    window: Window | None = None
    delivered: int = 0
    given_up: int = 0
    opened_ms: int = 0
    filtered: int = 0
    read: int = 0
    pending: int = 0
    recoveries: int = 0


class FinalPosition(Struct, frozen=True):
    """Where a mapping's stream has ended in one partition's feed. It outlives the stream and the table.

    Attributes:
        position: The stream has no later record there.
        split_position: The feed begins after this position.
        hidden: (first, last) of each run of records that streams do not show.
        partitions: How many partitions have a final position. Fewer stored ones prove nothing.
    """

    position: int
    split_position: int
    hidden: list[tuple[int, int]]
    partitions: int


class Snapshot(Struct, frozen=True):
    """How far the first copy of a table is. `next_key` is a keyspace key, or None at the end."""

    next_key: bytes | None
    delivered: int = 0
    given_up: int = 0


class GivenUp(Struct, frozen=True):
    """Records of one shard that will never arrive, with the sequence numbers of the first and the last."""

    time_ms: int
    shard_id: str
    first: str
    last: str
    records: int
    condition: str
    error: str


class LogLine(Struct, frozen=True, array_like=True):
    """A line that a function has printed. An admin numbers the lines of each function."""

    time_ms: int
    number: int
    text: str


def digest_of(zip_file: bytes) -> str:
    """Return a zip file's `CodeSha256`."""
    return b64encode(sha256(zip_file).digest()).decode()


class TriggerStore:
    """The table, for one process. Every method raises `HistoryUnavailable` if it does not answer."""

    def __init__(
        self, catalog: CatalogClient, client: GroupClient, wall_clock: Callable[[], float]
    ) -> None:
        self._table = HistoryTable(catalog, client, wall_clock, is_kept=True, name=TRIGGERS_TABLE)
        self._wall_clock = wall_clock

    async def put(
        self, topic: str, values: Mapping[str, object], version: int = 0, *, expires: bool = False
    ) -> None:
        """Store values by key. None of them replaces one with a higher version."""
        expires_s = self._wall_clock() + KEPT_S if expires else 0
        await self._table.write(
            [
                Record(topic, key, msgpack.encode(value), expires_s, version)
                for key, value in values.items()
            ]
        )

    async def get(self, topic: str, kind: type[_T], newest: int = 0) -> dict[str, _T]:
        """Return a topic's values in the order of their keys.

        With `newest`, return only that many, last key first.
        """
        records = await self._table.read(topic, newest_first=bool(newest), limit=newest)
        return {each.key: msgpack.decode(each.data, type=kind) for each in records}

    async def clear(self, topic: str) -> None:
        """Delete all values of a topic."""
        async for page in self._table.pages(topic):
            await self._table.delete(topic, [each.key for each in page])

    async def put_zip(self, zip_id: str, data: bytes) -> None:
        """Store a zip file. It is listed first, so that an interrupted upload is found and deleted."""
        await self.put(ZIPS, {zip_id: self._wall_clock()})
        for at in range(0, len(data), PIECE_BYTES):
            await self.put(f"zip#{zip_id}", {f"{at:010d}": data[at : at + PIECE_BYTES]})

    async def listed_zips(self) -> dict[str, float]:
        """Return when each zip file was listed, in Unix seconds, by its id."""
        return await self.get(ZIPS, float)

    async def zip_file(self, zip_id: str) -> bytes:
        """Return the stored pieces of a zip file, joined.

        Some may be missing, so the caller must check the digest.
        """
        return b"".join((await self.get(f"zip#{zip_id}", bytes)).values())

    async def delete_zip(self, zip_id: str) -> None:
        """Delete a zip file."""
        await self.clear(f"zip#{zip_id}")
        await self._table.delete(ZIPS, [zip_id])

    async def logs(self, function: str) -> dict[str, list[LogLine]]:
        """Return a function's newest lines, by the admin that ran it."""
        return await self.get(f"log#{function}", list[LogLine])
