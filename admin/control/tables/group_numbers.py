"""Allocates the numbers of partition groups, for new partitions and splits, from one counter in the catalog.

A number is taken in the same write that uses it, so none is given twice, even to an admin that wrongly believes it
holds the lease or to a split that an operator requests. The loser of a conflict retries at once with the next
numbers. Its other decisions stay valid, because they do not depend on the counter.

The counter goes back with the catalog, while a node restored from a later copy still has later partitions. A new
partition with such a number would be born with their items, so numbers that nodes know are skipped.
"""

from collections.abc import Callable, Sequence
from typing import Final

from catalog.rows import FIRST_USER_GROUP, NEXT_GROUP_ID, SettingRow
from runtime.cluster.catalog import CatalogClient, RowWrite, WriteConflict, insert, update

ATTEMPTS_MAX: Final = 30
"""Maximum attempts at a write that keeps losing the race for the counter."""


async def write_with_groups(
    catalog: CatalogClient, count: int, rows: Callable[[int], Sequence[RowWrite]], above: int = 0
) -> int:
    """Write rows of new groups, and take the groups' numbers with that.

    Args:
        catalog: Where they are written.
        count: How many groups there are.
        rows: What is written, by the first number; called again when others were first.
        above: `StorageNodes.highest_group`.

    Returns:
        The first number; the others follow it.

    Raises:
        WriteConflict: A condition of one of the rows did not hold, or others were first all the time.
        CatalogUnavailable: The catalog did not answer.
    """
    for _ in range(ATTEMPTS_MAX):
        counter = await catalog.fetch(SettingRow, NEXT_GROUP_ID)
        if counter is None:
            first = max(FIRST_USER_GROUP, above + 1)
            taken = insert(SettingRow(NEXT_GROUP_ID, {"value": first + count}))
        else:
            first = max(int(counter.values["value"]), above + 1)
            following = SettingRow(NEXT_GROUP_ID, {"value": first + count}, counter.version + 1)
            taken = update(following)
        writes = rows(first)
        try:
            await catalog.write([*writes, taken])
        except WriteConflict as conflict:
            if conflict.failed != (len(writes),):
                raise
        else:
            return first
    raise WriteConflict(())
