"""Regions, and the replicas of a table that they hold. A region is a whole cluster.

Of two versions of an item the one with the higher (time stamp, number of the region) is true, in every region. So
all must give a region the same number: it is made of the region's name.
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any, Final, Literal, TypeAlias

import msgspec
from zlib_ng.zlib_ng import crc32

GLOBAL_TABLE_VERSION: Final = "2019.11.21"
LEGACY_VERSION: Final = "2017.11.29"
"""Versions of global tables. In the older one, existing tables of several regions are linked and unlinked."""

ReplicaStatus: TypeAlias = Literal["CREATING", "CREATION_FAILED", "DELETING", "ACTIVE"]


@dataclass(frozen=True, slots=True)
class TableReplica:
    """A replica of a table in another region.

    Attributes:
        region: Name of that region.
        status: How clients see its state (`global_tables.membership`).
        is_gone: Whether a DELETING replica will send nothing more: its table is gone, or an operator gave it up.
    """

    region: str
    status: ReplicaStatus
    is_gone: bool = False


@dataclass(frozen=True, slots=True)
class SharedSetting:
    """A setting of a global table, as somebody last changed it (`catalog.global_tables.shared_settings`).

    Attributes:
        name: The setting's name.
        value: Its value as JSON.
        changed_ms: When, by the clock of the region where it was changed, and later than the change before it.
        region: The region where it was changed.
    """

    name: str
    value: str
    changed_ms: int
    region: str

    @property
    def rank(self) -> tuple[int, str, str]:
        """The precedence of this state of the setting. The higher rank wins in every region."""
        return self.changed_ms, self.region, self.value


@dataclass(frozen=True, slots=True)
class Replication:
    """A table's part in a global table.

    Attributes:
        global_id: Equal in all regions. A table of the same name with another id is no replica.
        region: Name of this region.
        replicas: The replicas in all other regions, by name.
        settings: Settings that somebody changed since the table has replicas, by name.
        legacy_ms: In version 2017.11.29, when the global table was made; 0: it is of the newer version.
        is_leaving: In version 2017.11.29, whether this region's table is to be one of its own again.
        awaits_copy: Whether this region's replica serves no clients, because it is not filled yet or is stale.
        withheld: By the id of an erasure, the time up to which this region gives nobody its writes under the
            erasure's keys (`catalog.erasures.set_backs`).
    """

    global_id: str
    region: str
    replicas: tuple[TableReplica, ...]
    settings: tuple[SharedSetting, ...] = ()
    legacy_ms: int = 0
    is_leaving: bool = False
    awaits_copy: bool = False
    withheld: tuple[tuple[str, int], ...] = ()

    def setting(self, name: str) -> Any:
        """The value of a setting; None if it is null, or nobody changed it."""
        found = next((each for each in self.settings if each.name == name), None)
        return None if found is None else msgspec.json.decode(found.value)

    def replica(self, region: str) -> TableReplica | None:
        """The replica in a region."""
        return next((each for each in self.replicas if each.region == region), None)

    @property
    def regions(self) -> tuple[str, ...]:
        """All regions that shall have the table, this one too; by name."""
        gone = ("DELETING", "CREATION_FAILED")
        others = (each.region for each in self.replicas if each.status not in gone)
        return tuple(sorted((self.region, *others)))

    @property
    def peers(self) -> list[str]:
        """The other regions that partitions exchange changes with, by name.

        A replica that is being deleted is one of them until it is gone. Its last changes are still to come, and
        deletions must be remembered until then.
        """
        return sorted(
            each.region
            for each in self.replicas
            if each.status != "CREATION_FAILED" and not each.is_gone
        )


def is_region_name(text: str) -> bool:
    """Whether a region can have that name."""
    return re.fullmatch(r"[a-z0-9]+(-[a-z0-9]+)*", text) is not None


def region_number(name: str) -> int:
    """Return a region's number from 1 to 65535, equal in all regions. In stored items 0 means "this region"."""
    return crc32(name.encode()) % 0xFFFF + 1


def have_numbers_of_their_own(names: Iterable[str]) -> bool:
    """Whether no two of these regions have the same number: else writes of the same microsecond could differ."""
    names = set(names)
    return len({region_number(name) for name in names}) == len(names)
