"""Counts the items under some partition keys, before an erasure and for its report.

Whole keys are read at their places. Anything else takes one read of the table. Storage nodes get only ordinary
pages, which count as no load, so their work does not depend on what is looked for, and no key becomes a hot one.
"""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from typing import Final

from catalog.erasures.counts import Count
from datamodel.items.attribute_values import AttributeValue
from datamodel.items.erased_keys import ErasureRule, Matcher, ranges_to_read
from datamodel.items.key_encoding import collection_range, key_bytes, table_range
from datamodel.items.partial_items import open_item
from proto.wire.messages import Stats, StatsReply
from runtime.cluster.item_versions import REST_S_MAX, NotReadable, TableKeys, VersionReader
from runtime.cluster.table_client import TableClient

PAGE_ITEMS: Final = 500
PAGE_BYTES: Final = 256 << 10
"""A page ends at either limit."""
TURN_S: Final = 0.005
"""How long a report matches keys without a break. Each erasure of 1.0.0rc2 has its own salt, and adds to that."""


class ItemCounter:
    """Counts in one table. Its calls raise what the client's `failure` makes."""

    def __init__(self, client: TableClient, now: Callable[[], float]) -> None:
        """Create it. `now` returns monotonic seconds."""
        self._client, self._table, self._now = client, client.table, now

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

    async def remaining(self, rules: Sequence[ErasureRule]) -> list[tuple[int, int]]:
        """Return for each erasure the erased items that the table has, and those that were written later.

        Several erasures take one read of the table, since their places grow with the table's history.
        """
        client, table, left, later = self._client, self._table, Counter[int](), Counter[int]()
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
        return [(left[number], later[number]) for number in range(len(rules))]

    async def _pages(
        self, ranges: Iterable[tuple[bytes, bytes]]
    ) -> AsyncIterator[list[tuple[AttributeValue, bytes]]]:
        """Yield the partition key and the body of each item in some key ranges."""
        name = self._table.key_schema.partition_name
        for first, end in ranges:
            start = first
            while start < end:
                began = self._now()
                bodies, start, _ = await self._client.page(
                    start, end, PAGE_BYTES, PAGE_ITEMS, passes_fence=True
                )
                yield [(open_item(body, (name,))[name], body) for body in bodies]
                if start < end:  # leave half of the time to other requests
                    await asyncio.sleep(min(self._now() - began, REST_S_MAX))

    async def _item_count(self) -> int:
        rows = self._client.catalog.view.partitions(self._table.table_id)
        asked = (
            self._client.ask(e.start, lambda row: Stats(0, row.group), StatsReply) for e in rows
        )
        return sum(answer.item_count for answer, _ in await asyncio.gather(*asked))
