"""Advice on partition keys that take a large part of the load of a table or a global index."""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from datamodel.limits import PARTITION_READ_UNITS_MAX, PARTITION_WRITE_UNITS_MAX
from datamodel.plurals import counted
from services.advice.commands import Commands
from services.advice.findings import Finding, moment, subject

KIND: Final = "hot_partition_key"
SHARE_MIN: Final = 0.2
LOAD_MIN: Final = 5.0
"""A partition key is hot while it has both `SHARE_MIN` of the load and this much load."""
LASTING_S: Final = 300
RECENT_S: Final = 180
"""A key gets advice if it was hot for `LASTING_S` in all, or within the last `RECENT_S`."""
FINDINGS_MAX: Final = 3
"""Maximum findings for one table or index. The keys that had most load while they were hot come first."""


class KeyLoad(NamedTuple):
    """The mean load of a partition key in a period: read units a second, with a write unit counting as three.

    Attributes:
        values: The values of the key's attributes, as text.
        start_s: The period's first Unix second.
        seconds: The period's length.
        load: The key's load.
        total: The load of the whole table or index.
    """

    values: tuple[str, ...]
    start_s: int
    seconds: int
    load: float
    total: float


def has_hot_key(loads: Iterable[KeyLoad], minutes_s: Iterable[int]) -> bool:
    """Whether the samples show a hot key within `RECENT_S` of one of these minutes.

    In a table with many partitions, a key is also hot with a small share, if it takes half of a partition.
    """
    minutes = {each // 60 for each in minutes_s}
    return any(
        (_is_hot(each) or 2 * each.load >= PARTITION_READ_UNITS_MAX)
        and not minutes.isdisjoint(
            range((each.start_s - RECENT_S) // 60, (each.start_s + each.seconds + RECENT_S) // 60)
        )
        for each in loads
    )


def _is_hot(key: KeyLoad) -> bool:
    return key.load >= max(LOAD_MIN, SHARE_MIN * key.total)


def hot_partition_keys(
    table_name: str,
    index_name: str,
    loads: Iterable[KeyLoad],
    now_s: float,
    commands: Commands,
    *,
    shows_keys: bool,
) -> Iterator[Finding]:
    """One finding for each hot partition key. Its figures are those of the periods in which the key was hot."""
    hot: defaultdict[tuple[str, ...], list[KeyLoad]] = defaultdict(list)
    for each in loads:
        if _is_hot(each):
            hot[each.values].append(each)
    notable = [
        periods
        for periods in hot.values()
        if sum(each.seconds for each in periods) >= LASTING_S
        or max(each.start_s for each in periods) >= now_s - RECENT_S
    ]
    for periods in sorted(notable, key=_units, reverse=True)[:FINDINGS_MAX]:
        share = _units(periods) / sum(each.total * each.seconds for each in periods)
        minutes = {each.start_s // 60 for each in periods}
        yield Finding(
            kind=KIND,
            title=f"One partition key has {share:.0%} of the load of {subject(table_name, index_name)}",
            reason=f"It had that share in {counted(len(minutes), 'minute')}, last at"
            f" {moment(60 * max(minutes))}, and up to {max(each.load for each in periods):,.0f} units a second,"
            f" with a write unit counting as three. A partition serves {PARTITION_READ_UNITS_MAX:,} read units or"
            f" {PARTITION_WRITE_UNITS_MAX:,} write units a second. Before the key needs that much, spread its"
            " items over several partition keys, or cache its reads. The command shows the keys that are hot now.",
            command=commands.quorate("top", "--once", name=table_name),
            table_name=table_name,
            index_name=index_name,
            keys=(", ".join(periods[0].values),) if shows_keys else (),
        )


def _units(periods: Iterable[KeyLoad]) -> float:
    return sum(each.load * each.seconds for each in periods)
