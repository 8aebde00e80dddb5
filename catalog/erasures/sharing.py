"""What a table's row has of its erasures: rules for its partitions, and settings for its other regions. Pure.

    erasure:<id>            the record: its keys, the time of the request, and the regions that had the table
    erasure:<id>@<region>   that region's cut, and whether it has deleted and sent all

Each region makes its own `ErasureRow` of these. The settings go once the horizon has passed them. A replica
that ends loses them at once, so its record (`ended_replicas`) takes those that have no row yet.
"""

from collections.abc import Callable, Container, Iterable, Iterator, Mapping
from dataclasses import replace
from typing import Final, NamedTuple

import msgspec

from catalog.erasures.rows import (
    ErasureRow,
    ProgressRow,
    cut_rules_version,
    row_name,
    with_identity,
)
from catalog.global_tables.members import State, members_of
from catalog.global_tables.shared_settings import ERASURE, of_region, with_settings
from catalog.regions import region_number
from catalog.rows import SettingRow
from catalog.tables.table_descriptions import TableDescription
from datamodel.items.erased_keys import NO_CUT, ErasedKeys, ErasureRule

RULE_KEYS_MAX: Final = 2_000
"""Maximum keys and prefixes in a table's rules. Further records wait, and further requests are refused."""
SHARED_BYTES_MAX: Final = 128 << 10
"""Bytes of a table's settings about erasures from which a request is refused, since a row's size is limited."""
LEFT_AHEAD_US: Final = 60 * 1_000_000
"""How far the stamps of a region that leaves may be ahead of this one's clock. Partitions refuse later ones."""
_LEFT: Final = "left_erasures"
_SETTING_BYTES: Final = 64
"""What a setting takes beside its name and value."""


class _Record(NamedTuple):
    keys: ErasedKeys
    asked_us: int
    regions: tuple[str, ...]


class RegionState(NamedTuple):
    """What a region says of an erasure: its cut, or 0, and `ProgressRow.is_sent`."""

    cut_us: int = 0
    is_sent: bool = False


def _settings(table: TableDescription) -> dict[str, str]:
    settings = () if table.replication is None else table.replication.settings
    return {each.name: each.value for each in settings if each.name.startswith(ERASURE)}


def has_erasures(table: TableDescription) -> bool:
    """Whether a table's row has rules or settings of erasures."""
    return bool(table.erasing or _settings(table))


def has_room(table: TableDescription, keys: ErasedKeys) -> bool:
    """Whether a table's row can take a further erasure."""
    size = sum(len(name) + len(value) + _SETTING_BYTES for name, value in _settings(table).items())
    count = len(keys.digests) + sum(len(each.keys.digests) for each in table.erasing)
    return size < SHARED_BYTES_MAX and count <= RULE_KEYS_MAX


def other_regions(table: TableDescription) -> list[str]:
    """Return the other regions that have a table's items."""
    return [] if table.replication is None else table.replication.peers


def region_states(table: TableDescription, erasure_id: str) -> dict[str, RegionState]:
    """Return what regions have said of an erasure."""
    prefix = of_region(ERASURE + erasure_id, "")
    return {
        name.removeprefix(prefix): msgspec.json.decode(value, type=RegionState)
        for name, value in _settings(table).items()
        if name.startswith(prefix)
    }


def states_said_by(table: TableDescription, region: str) -> dict[str, RegionState]:
    """Return what a region has said, by the ids of the erasures."""
    suffix = of_region("", region)
    return {
        name[len(ERASURE) : -len(suffix)]: msgspec.json.decode(value, type=RegionState)
        for name, value in _settings(table).items()
        if name.endswith(suffix)
    }


def unconfirmed_regions(table: TableDescription, erasure_id: str) -> list[str]:
    """Return the other regions that have not said that they have deleted and sent all."""
    states = region_states(table, erasure_id)
    return [each for each in other_regions(table) if not states.get(each, RegionState()).is_sent]


def shared_records(
    table: TableDescription, is_wanted: Callable[[str], bool] = bool
) -> Iterator[ErasureRow]:
    """Yield the records in a table's settings, without cuts. `is_wanted` chooses among their ids."""
    for name, value in _settings(table).items():
        if "@" not in name and is_wanted(erasure_id := name.removeprefix(ERASURE)):
            keys, asked_us, regions = msgspec.json.decode(value, type=_Record)
            row = ErasureRow(table.name, erasure_id, keys, asked_us, 1, asked_us, regions)
            yield with_identity(row, table)


def with_known_cuts(
    row: ErasureRow, table: TableDescription, region: str, now_us: int, *, is_sent: bool = False
) -> ErasureRow:
    """Return a record with the cuts in the table's settings. A region that has left without one gets it now.

    So does one that is leaving: it makes no cut any more, and its last writes would wait for that for ever.

    If they say that all its regions are done while this replica's progress is not `is_sent`, it has ended before:
    the replica is a later one, or was set back.
    """
    members = {} if table.replication is None else members_of(table.replication)
    leaving = {name for name, each in members.items() if each.state is State.LEAVING}
    left = set(row.regions) - {region, *(set(other_regions(table)) - leaving)}
    states = region_states(table, row.erasure_id)
    said = {name: state.cut_us for name, state in states.items() if state.cut_us}
    cuts = dict.fromkeys(left, now_us + LEFT_AHEAD_US) | said | dict(row.cuts)
    has_ended = all(states.get(name, RegionState()).is_sent for name in set(row.regions) - left)
    ended_us = max(said.values(), default=0) if has_ended and not is_sent else 0
    return replace(row, cuts=tuple(sorted(cuts.items())), ended_us=row.ended_us or ended_us)


def with_left_erasures(
    record: SettingRow, table: TableDescription, known: Container[str], now_us: int
) -> SettingRow:
    """Return the record of an ended replica with the erasures in its settings whose rows are not `known`."""
    assert table.replication is not None, "it still has its settings"
    region = table.replication.region
    rows = [
        replace(with_known_cuts(row, table, region, now_us), at_us=max(row.at_us, now_us))
        for row in shared_records(table)
        if row_name(row) not in known
    ]
    left = {_LEFT: msgspec.json.encode(rows).decode()} if rows else {}
    return replace(record, values={**record.values, **left})


def left_erasures(setting: SettingRow | None) -> list[ErasureRow]:
    """Return the erasures in the record of an ended replica; none for any other setting."""
    text = None if setting is None else setting.values.get(_LEFT)
    return [] if text is None else msgspec.json.decode(str(text), type=list[ErasureRow])


def regions_without_cut(row: ErasureRow) -> set[str]:
    """Return the regions that may still be building on erased items."""
    return set(row.regions) - dict(row.cuts).keys()


def lacks_own_cut(row: ErasureRow, region: str) -> bool:
    """Whether this region has yet to make a cut: its first, or a further one."""
    return region in regions_without_cut(row) or row.further_cut_us == NO_CUT


def with_own_cut(row: ErasureRow, region: str, cut_us: int) -> ErasureRow:
    """Return a record with the cut that this region has lacked."""
    if row.further_cut_us == NO_CUT:
        return replace(row, further_cut_us=cut_us)
    return replace(row, cuts=tuple(sorted((*row.cuts, (region, cut_us)))))


def rule_of(row: ErasureRow, region: str, progress: ProgressRow | None = None) -> ErasureRule:
    """Return a record's rule for the partitions in a region."""
    cuts = dict.fromkeys(row.regions, NO_CUT) | dict(row.cuts)
    numbered = {region_number(name): cut for name, cut in cuts.items()}
    if region in cuts:
        numbered[0] = row.further_cut_us or cuts[region]
    asked_us, listed = row.asked_us or row.at_us, tuple(sorted(numbered.items()))
    rule = ErasureRule(row.keys, asked_us, listed, row.is_exact, row.escaped_us)
    if progress is None:
        return rule
    return replace(rule, set_back=progress.set_back, further_cut_us=progress.further_cut_us)


def in_hand(rows: Iterable[ErasureRow], progress: Mapping[str, ProgressRow]) -> list[ErasureRow]:
    """Return the unsettled erasures that fit into a table's rules, the newest first. `progress` is by their ids."""
    chosen, count = [], 0
    for row in sorted(rows, key=lambda row: (-row.asked_us, row.erasure_id)):
        if not (state := progress[row.erasure_id]).is_settled:
            count += min(len(row.keys.digests) + len(state.set_back), RULE_KEYS_MAX)
            if count <= RULE_KEYS_MAX:
                chosen.append(row)
    return chosen


def with_erasures(
    table: TableDescription,
    rows: Iterable[ErasureRow],
    progress: Mapping[str, ProgressRow],
    region: str,
    now_ms: int,
) -> TableDescription:
    """Return a table, in the same version, with the rules and settings of its erasures; itself if it has them."""
    rows = list(rows)
    unsettled = in_hand(rows, progress)
    rules = tuple(rule_of(row, region, progress[row.erasure_id]) for row in unsettled)
    if rules != table.erasing:
        # A catalog that was set back skips ahead, or a later recovery would take the partitions for older ones.
        version = max([table.rules_version + 1, *(cut_rules_version(e, table) for e in unsettled)])
        table = replace(table, erasing=rules, rules_version=version)
    if table.replication is None:
        return table
    unsent = (row for row in rows if row.further_cut_us and not progress[row.erasure_id].is_sent)
    withheld = tuple(sorted((row.erasure_id, row.further_cut_us) for row in unsent))
    if withheld != table.replication.withheld:
        table = replace(table, replication=replace(table.replication, withheld=withheld))
    known, wanted = _settings(table), dict[str, object]()
    unsettled_ids = {row.erasure_id for row in unsettled}
    for row in rows:
        name = ERASURE + row.erasure_id
        if name in known or row.erasure_id in unsettled_ids:
            state = RegionState(dict(row.cuts).get(region, 0), progress[row.erasure_id].is_sent)
            if name not in known:
                wanted[name] = _Record(row.keys, row.asked_us, row.regions)
            wanted[of_region(name, region)] = state
    texts = {name: msgspec.json.encode(value).decode() for name, value in wanted.items()}
    changed = {name: text for name, text in texts.items() if known.get(name) != text}
    return with_settings(table, changed, now_ms)
