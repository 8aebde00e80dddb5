"""What holds when regions have changed a table's definition without knowing of each other. Pure.

Of two changes of one setting the later one wins (`shared_settings.merged`). Changes of different settings can
contradict each other too, so that CreateTable would refuse their sum:

    two indexes give one attribute different types
    one index has an attribute as a key or filter, and another as its vector
    two vector indexes give one vector different dimensions
    there are too many global secondary indexes, vector indexes or projected attributes
    the table is provisioned, and has a vector index

One rule covers them: indexes are admitted from the oldest on, each if it fits those before it, and a vector index
keeps the table on demand. The oldest comes first because applications may depend on it. The rule changes no
setting, so its result depends only on the merged settings, and a region that lacks the rule has nothing to undo.

To tell the operator what was lost, each region lists its last changes in the setting `changes@<region>`.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from hashlib import blake2b
from itertools import permutations
from typing import Final, NamedTuple

import msgspec

from catalog.regions import Replication
from catalog.tables.global_index_requests import check_projected_count
from catalog.tables.global_index_updates import with_indexes
from catalog.tables.table_descriptions import INVALID, TableDescription
from catalog.tables.vector_indexes import check_vector_indexes
from datamodel.errors import ValidationError
from datamodel.items.global_indexes import GlobalIndex
from datamodel.limits import GLOBAL_INDEXES_MAX

CHANGES: Final = "changes@"

CHANGES_MAX: Final = 30
"""The most settings whose last change a region lists. The loss of an older change is no longer shown."""


class Overruled(NamedTuple):
    """A change that a region has accepted and that does not hold, with the name of its setting."""

    name: str
    region: str
    changed_ms: int
    reason: str


# --- indexes that do not fit together ---------------------------------------------------------------------


def misfit(table: TableDescription, others: Sequence[GlobalIndex], index: GlobalIndex) -> str:
    """Return why an on-demand table with these global indexes cannot have one more; empty if it can."""
    table = with_indexes(replace(table, billing_mode="PAY_PER_REQUEST"), (*others, index))
    for other in others:
        types = dict(other.defined_attributes)
        for name, kind in index.defined_attributes:
            if types.get(name, kind) != kind:
                return f"the index {other.name} gives {name} the type {types[name]}, not {kind}"
    if index.vector is None and len(table.global_secondary_indexes) > GLOBAL_INDEXES_MAX:
        return f"the table has {GLOBAL_INDEXES_MAX} global secondary indexes without it"
    try:
        check_projected_count([*table.local_indexes, *table.global_indexes])
        check_vector_indexes(table)
    except ValidationError as error:
        return str(error).removeprefix(INVALID).removesuffix(".")
    return ""


# --- changes of one setting -------------------------------------------------------------------------------


class _Change(NamedTuple):
    """A region's last change of a setting.

    Attributes:
        digest: Of the value.
        changed_ms: The time of the setting's state that it made.
        known_ms: The time of the last state that the region had from another. It knew of no change in between.
    """

    digest: str
    changed_ms: int
    known_ms: int


def listed_changes(
    replication: Replication, changed: Mapping[str, str], time_ms: int, overruled: Collection[str]
) -> str:
    """Return this region's next `changes@<region>`.

    Args:
        replication: Before the changes.
        changed: Values as JSON, by name.
        time_ms: The time that these settings get.
        overruled: Those of the names whose change only records that the rule has overruled the last one.
    """
    known = {each.name: each for each in replication.settings}
    changes = _changes(replication).get(replication.region, {})
    for name, value in changed.items():
        known_ms = known[name].changed_ms - (name in overruled) if name in known else 0
        if (last := changes.pop(name, None)) is not None and last.changed_ms == known_ms:
            known_ms = last.known_ms
        changes[name] = _Change(_digest(value), time_ms, known_ms)
    return msgspec.json.encode(dict(list(changes.items())[-CHANGES_MAX:])).decode()


def replaced_changes(replication: Replication) -> list[Overruled]:
    """Return the changes that another region has replaced without knowing of them, unless their value holds."""
    values = {each.name: each.value for each in replication.settings}
    found = {
        (name, loser): Overruled(
            name, loser, change.changed_ms, f"a later change in {winner} has replaced it"
        )
        for (loser, lost), (winner, won) in permutations(_changes(replication).items(), 2)
        for name, change in _passed_over(loser, lost, winner, won)
        if change.digest != _digest(values.get(name, "null"))
    }
    return sorted(found.values())


def _passed_over(
    loser: str, lost: Mapping[str, _Change], winner: str, won: Mapping[str, _Change]
) -> Iterator[tuple[str, _Change]]:
    for name in lost.keys() & won.keys():
        change, later = lost[name], won[name]
        is_earlier = (change.changed_ms, loser) < (later.changed_ms, winner)
        if is_earlier and later.known_ms < change.changed_ms:
            yield name, change


def _changes(replication: Replication) -> dict[str, dict[str, _Change]]:
    """Return the listed changes by region and by setting, the oldest first."""
    return {
        each.region: msgspec.json.decode(each.value, type=dict[str, _Change])
        for each in replication.settings
        if each.name.startswith(CHANGES)
    }


def _digest(value: str) -> str:
    return blake2b(value.encode(), digest_size=6).hexdigest()
