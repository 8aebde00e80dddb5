"""The catalog's rows for auto scaling: a target, or its activities, as JSON text.

Their names sort as targets are listed. A recreated row has a higher version than its predecessor can have reached,
so that a late notification of the old row's deletion does not remove the new one from any copy of the catalog.
"""

from dataclasses import dataclass
from functools import lru_cache
from typing import Final

import msgspec

from catalog.item_layouts import integer, text
from catalog.row_kinds import RowKind
from catalog.scaling.activities import Activities
from catalog.scaling.targets import Place, ScalableTarget

TARGETS: Final = "target#"
ACTIVITIES: Final = "activities#"
"""The prefixes of row names, by kind."""


@dataclass(frozen=True, slots=True)
class ScalingRow:
    """A row of auto scaling. `body` is the JSON of a target or of its activities, as the name's prefix says."""

    name: str
    body: str
    version: int = 1


SCALING_ROWS: Final = RowKind(
    "scaling",
    ScalingRow,
    sort_key=lambda row: row.name,
    attributes=lambda row: {"body": text(row.body)},
    parse=lambda item: ScalingRow(item["sk"]["S"], item["body"]["S"], integer(item, "version")),
)


def target_row(target: ScalableTarget, known: ScalingRow | None, now_ms: int) -> ScalingRow:
    """The next row of a target; `known` is its last, None if it has none."""
    return _row(TARGETS + target.place.key, target, known, now_ms)


def activities_row(of: Activities, known: ScalingRow | None, now_ms: int) -> ScalingRow:
    """The next row of what was done for a target; `known` is the last one, None if there is none."""
    return _row(f"{ACTIVITIES}{of.resource_id}#{of.dimension}", of, known, now_ms)


def _row(name: str, content: msgspec.Struct, known: ScalingRow | None, now_ms: int) -> ScalingRow:
    version = now_ms if known is None else known.version + 1
    return ScalingRow(name, msgspec.json.encode(content).decode(), version)


@lru_cache(maxsize=1024)
def read_target(row: ScalingRow) -> ScalableTarget:
    """The target of a row."""
    return msgspec.json.decode(row.body, type=ScalableTarget)


@lru_cache(maxsize=64)
def read_activities(row: ScalingRow) -> Activities:
    """Decode the activities in a row."""
    return msgspec.json.decode(row.body, type=Activities)


def activities_of(row: ScalingRow | None, place: Place) -> Activities:
    """Return the activities of a place; none if it has no row."""
    return Activities(place.resource_id, place.dimension) if row is None else read_activities(row)
