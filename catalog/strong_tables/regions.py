"""The setting rows that say that a cluster is a stretch cluster of some regions, or that it has one."""

from collections.abc import Iterable, Mapping
from typing import Final

from catalog.rows import SettingRow

STRETCH: Final = "stretch"
"""The setting's name. `regions` has the regions' names with commas between them, and `one_process` is 1 in the
stretch cluster of `quorate local`, whose single storage node stands for all three regions."""
HAS_STRETCH: Final = "has_stretch"
"""The name of a setting without values in a region's catalog: an admin has run there with `--stretch-catalog`."""


def stretch_setting(
    regions: Iterable[str], *, is_one_process: bool = False, version: int = 1
) -> SettingRow:
    """Return the row that names a stretch cluster's regions."""
    values: dict[str, str | int] = {"regions": ",".join(sorted(regions))}
    if is_one_process:
        values["one_process"] = 1
    return SettingRow(STRETCH, values, version)


def stretch_regions(settings: Mapping[str, SettingRow]) -> tuple[str, ...]:
    """Return the regions of the cluster that has these settings, by name; none if it is no stretch cluster."""
    row = settings.get(STRETCH)
    return () if row is None else tuple(str(row.values["regions"]).split(","))


def is_one_process(settings: Mapping[str, SettingRow]) -> bool:
    """Return whether the cluster that has these settings is the stretch cluster of `quorate local`."""
    row = settings.get(STRETCH)
    return row is not None and "one_process" in row.values
