"""The catalog's partition, a real replica in memory, for tests of whoever uses the catalog under asyncio."""

import asyncio
from collections.abc import Callable, Iterable

from msgspec.structs import replace

from catalog.row_kinds import Row
from catalog.rows import CATALOG_GROUP
from catalog.stored_rows import parse_row, row_item, row_key
from datamodel.items.items import decode_item, encode_item, item_size
from datamodel.items.stored_items import open_record
from proto.wire.feed_messages import FeedPage, ReadFeed
from proto.wire.messages import (
    DELETE,
    PUT,
    Action,
    Answer,
    Get,
    OutcomeUnknown,
    Query,
    Stats,
    StatsReply,
    Unavailable,
    Write,
    Written,
)
from runtime.cluster.groups import ClusterIdentity
from tests.support.partition import Partitions, fresh_state


class FakeCluster:
    """What `ClusterClient` offers, over that replica.

    Attributes:
        is_away: Nothing answers.
        lose_answers: So many writes take effect without the writer hearing of it.
        stats: What `Stats` of a group answers; a group not in here answers `Unavailable`.
        on_request: Called with each request before it is answered.
    """

    def __init__(self, rows: Iterable[Row] = ()) -> None:
        self._partitions = Partitions()
        self._partitions.lead(CATALOG_GROUP, fresh_state(b"", b"\xff", feed=True))
        self.trimmed_before = 0
        self.is_away = False
        self.lose_answers = 0
        self.stats: dict[int, tuple[int, int]] = {}
        self.groups: dict[int, list] = {}
        self.requests: list[object] = []
        self.on_request: Callable[[object], None] = lambda request: None
        self.cluster_id = "fake"
        self.identity = ClusterIdentity()
        self.identity.is_certain.set()
        self._ids = 0
        self._wakeup = asyncio.Event()
        for row in rows:
            self.put(row)

    # --- what a test does to it

    def put(self, row: Row, **attributes: dict) -> None:
        """Store a row as if somebody else had written it, with these attributes added or replaced."""
        item = row_item(row) | attributes
        self._set(Action(PUT, row_key(row), encode_item(item), item_size(item)))

    def remove(self, row: Row) -> None:
        """Delete a row as if somebody else had."""
        self._set(Action(DELETE, row_key(row), b"{}"))

    def row(self, key: bytes) -> Row | None:
        """What is stored under a key."""
        record = self._answer(Get(0, CATALOG_GROUP, key, True)).value
        return None if record is None else parse_row(decode_item(open_record(record)))

    @property
    def feed_position(self) -> int:
        """Position of the newest change."""
        return self._partitions.replicas[CATALOG_GROUP].feed_position

    def trim(self) -> None:
        """Forget the feed."""
        self.trimmed_before = self.feed_position
        self._wake()

    def _set(self, action: Action) -> None:
        answer = self._answer(Write(0, CATALOG_GROUP, b"", [action]))
        assert isinstance(answer, Written), answer

    def _answer(self, request) -> Answer:
        (answer,) = self._partitions.answers(request)
        if isinstance(answer, Written):
            self._wake()
        return answer

    def _wake(self) -> None:
        self._wakeup.set()
        self._wakeup = asyncio.Event()

    # --- what ClusterClient offers

    def now(self) -> float:
        return asyncio.get_running_loop().time()

    def next_request_id(self) -> bytes:
        self._ids += 1
        return self._ids.to_bytes(16, "big")

    def update_groups(self, groups, removed=()) -> None:
        self.groups |= {group: list(addresses) for group, addresses in groups.items()}
        for group in removed:
            self.groups.pop(group, None)

    def rediscover(self) -> None:
        """It is where it was."""

    def replicas(self, group: int) -> tuple:
        return tuple(self.groups.get(group, ()))

    async def request(
        self, request, timeout_s: float, leader: bool = True, timeline=None
    ) -> Answer:
        self.requests.append(request)
        self.on_request(request)
        await asyncio.sleep(0)
        if self.is_away:
            return Unavailable(0, "away")
        match request:
            case Stats():
                found = self.stats.get(request.group)
                return Unavailable(0, "no leader") if found is None else StatsReply(0, *found)
            case Query():  # small pages, so that whoever reads must go on
                request = replace(request, limit=min(request.limit or 3, 3))
            case ReadFeed(group=group) if group == CATALOG_GROUP:
                return await self._read_feed(request)
        answer = self._answer(request)
        if self.lose_answers and isinstance(answer, Written):
            self.lose_answers -= 1
            return OutcomeUnknown(0, "lost")
        return answer

    async def _read_feed(self, request: ReadFeed) -> Answer:
        """Waits on the loop's clock, which the replica does not have."""
        wakeup = self._wakeup
        if request.position < self.trimmed_before:
            request = replace(request, position=-1)
        if request.position >= self.feed_position and request.wait_ms:
            try:
                async with asyncio.timeout(request.wait_ms / 1000):
                    await wakeup.wait()
            except TimeoutError:
                return FeedPage(0, [], request.position)
            if self.is_away:
                return Unavailable(0, "away")
            return await self._read_feed(request)
        return self._answer(replace(request, wait_ms=0))
