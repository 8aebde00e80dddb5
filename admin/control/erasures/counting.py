"""Counts the items under some partition keys, before an erasure and for its report.

Whole keys are read at their places. Anything else takes one read of the table. Storage nodes get only ordinary
pages, which count as no load, so their work does not depend on what is looked for, and no key becomes a hot one.
A deleted table is counted in its last backup.
"""

import asyncio
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from typing import Final, TypeAlias

from admin.control.backups.cuts import Cuts, Lost
from admin.control.jobs import NotYet
from catalog.backups.rows import BackupRow, Moment
from catalog.erasures.counts import Count
from catalog.json_rows import table_of_text
from catalog.tables.table_descriptions import TableDescription
from datamodel.items.attribute_values import AttributeValue
from datamodel.items.erased_keys import ErasureRule, Matcher, ranges_to_read
from datamodel.items.key_encoding import collection_range, key_bytes, table_range
from datamodel.items.partial_items import open_item
from proto.wire.messages import Stats, StatsReply
from runtime.archive.ranges import KeyRanges
from runtime.cluster.item_versions import REST_S_MAX, NotReadable, TableKeys, VersionReader
from runtime.cluster.table_client import TableClient
from runtime.objects.store import StoreError

PAGE_ITEMS: Final = 500
PAGE_BYTES: Final = 256 << 10
"""A page ends at either limit."""
TURN_S: Final = 0.005
"""How long a report matches keys without a break. Each erasure of 1.0.0rc2 has its own salt, and adds to that."""

Ranges: TypeAlias = Iterable[tuple[bytes, bytes]]


class Counter(ABC):
    """Counts in one table."""

    def __init__(self, table: TableDescription) -> None:
        self._table = table

    async def matching(
        self, keys: Sequence[AttributeValue], prefixes: Sequence[AttributeValue]
    ) -> Count:
        """Return what these normal values match."""
        table, schema = self._table, self._table.key_schema
        count = Count(schema.partition_type, [*map(key_bytes, keys)], [*map(key_bytes, prefixes)])
        places = sorted({collection_range(table.table_id, schema, each) for each in keys})
        async for page in self._pages([table_range(table.table_id)] if prefixes else places):
            count.table_items += len(page)
            for value, _ in page:
                count.add(key_bytes(value))
        if not prefixes:
            count.table_items = max(count.table_items, await self._item_count())
        return count

    async def _pages(self, ranges: Ranges) -> AsyncIterator[list[tuple[AttributeValue, bytes]]]:
        """Yield the partition key and the body of each item in some key ranges."""
        name = self._table.key_schema.partition_name
        async for bodies in self._bodies(ranges):
            yield [(open_item(body, (name,))[name], body) for body in bodies]

    @abstractmethod
    def _bodies(self, ranges: Ranges) -> AsyncIterator[list[bytes]]:
        """Yield the items in the order of their keys."""

    @abstractmethod
    async def _item_count(self) -> int:
        """Return the number of all items, without reading them."""


class BackupCounter(Counter):
    """Counts in a backup what a restore of it would give. Its calls raise `NotYet`."""

    def __init__(self, cuts: Cuts, backup: BackupRow) -> None:
        super().__init__(table_of_text(backup.table))
        self._cuts, self._backup = cuts, backup

    async def _bodies(self, ranges: Ranges) -> AsyncIterator[list[bytes]]:
        backup, table = self._backup, self._table
        # A damaged backup must not keep the others from being erased from.
        moment = Moment(backup.table_id, backup.at_us, backup=backup.manifest, accepts_loss=True)
        try:
            erased = await self._cuts.erased(moment, table)
            async for items in self._cuts.items(
                moment, erased, on_loss=lambda _: None, ranges=KeyRanges(ranges)
            ):
                yield [each.body for each in items]
        except (Lost, StoreError) as error:
            raise NotYet(f"its last backup cannot be read: {error}") from error

    async def _item_count(self) -> int:
        return self._backup.item_count


class ItemCounter(Counter):
    """Counts in a live table. Its calls raise what the client's `failure` makes."""

    def __init__(self, client: TableClient, now: Callable[[], float]) -> None:
        """Create it. `now` returns monotonic seconds."""
        super().__init__(client.table)
        self._client, self._now = client, now

    async def remaining(self, rules: Sequence[ErasureRule]) -> list[tuple[int, int]]:
        """Return for each erasure the erased items that the table has, and those that were written later.

        Several erasures take one read of the table, since their places grow with the table's history.
        """
        client, table = self._client, self._table
        left, later = [0] * len(rules), [0] * len(rules)
        versions = VersionReader(client.catalog, client.client, table, self._now)
        short = TableKeys(table.table_id).short
        matcher = Matcher((rule.keys, number) for number, rule in enumerate(rules))
        ranges = [table_range(table.table_id)]
        if len(rules) == 1:
            ranges = ranges_to_read(table.table_id, table.key_schema, [rules[0].keys])
        last: AttributeValue = {}
        numbers: Sequence[int] = ()
        async for page in self._pages(ranges):
            found, began = {}, self._now()
            for value, body in page:
                if value != last:
                    last, numbers = value, matcher.matching(value)
                    if self._now() - began > TURN_S:
                        await asyncio.sleep(0)
                        began = self._now()
                if numbers:
                    found[short(client.key_of(body))] = numbers
            try:
                states = await versions.states(list(found))
            except NotReadable as error:
                raise client.failure(str(error)) from error
            for state in states:
                for number in found[state.key] if state.digest else ():
                    (left if rules[number].takes(state.version) else later)[number] += 1
        return list(zip(left, later, strict=True))

    async def _bodies(self, ranges: Ranges) -> AsyncIterator[list[bytes]]:
        for first, end in ranges:
            start = first
            while start < end:
                began = self._now()
                bodies, start, _ = await self._client.page(
                    start, end, PAGE_BYTES, PAGE_ITEMS, passes_fence=True
                )
                yield bodies
                if start < end:  # leave half of the time to other requests
                    await asyncio.sleep(min(self._now() - began, REST_S_MAX))

    async def _item_count(self) -> int:
        rows = self._client.catalog.view.partitions(self._table.table_id)
        asked = (
            self._client.ask(e.start, lambda row: Stats(0, row.group), StatsReply) for e in rows
        )
        return sum(answer.item_count for answer, _ in await asyncio.gather(*asked))
