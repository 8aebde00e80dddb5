"""The versions of what a region asks of the stretch cluster. Pure.

Either catalog can go back in time, so neither is right by its place. Both keep each setting with a version, and
the newer one wins: the region's is copied to the stretch cluster, or the region adopts the stretch cluster's.

    setting               its version                                       in the stretch cluster
    stream                its label, which is a time; its end comes later   `Member.stream`
    feed of destinations  the number in its label; its end comes later      `Member.feed`
    a destination         its generation; its end comes after all           `Member.destinations`
    deletion protection   `TableDescription.protection_version`             `Member.protection_version`
    recovery period       `TableDescription.recovery_version`               `RegionPeriod.version`

This module has the last two. `streams` and `adoption` have the others. Settings that all regions share need no
version, since requests change them in the stretch row itself.
"""

from dataclasses import replace
from typing import NamedTuple

from catalog.stretch import Member
from catalog.tables.table_descriptions import TableDescription


class Versioned(NamedTuple):
    """A setting's value with its version. A greater value keeps more, so it wins between equal versions.

    The version is 0 if no client has changed the setting since the region has had cluster version 4.
    """

    version: int
    value: int


def newer(own: Versioned, known: Versioned, *, gives_version: bool) -> Versioned:
    """Return what both catalogs must have.

    Args:
        own: The setting in the region.
        known: The setting in the stretch cluster.
        gives_version: Whether a setting that is on, and has no version, gets the first one. A copy of the catalog
            from before it was switched on is then older.
    """
    if own.version or known.version:
        return max(own, known)
    return Versioned(int(gives_version and own.value > 0), own.value)


def next_version(own: int, known: int, now_ms: int) -> int:
    """Return the version of a client's change, given the region's and the last one known of the stretch cluster.

    The time orders it after the changes that a region has forgotten, if that cannot reach the stretch cluster.
    """
    return max(own + 1, known + 1, now_ms)


def _protection(own: TableDescription, member: Member, *, gives_version: bool) -> Versioned:
    return newer(
        Versioned(own.protection_version, own.deletion_protection),
        Versioned(member.protection_version, member.is_protected),
        gives_version=gives_version,
    )


def protected_member(
    member: Member, own: TableDescription, *, gives_version: bool = False
) -> Member:
    """Return a member with the newer deletion protection: its own, or that of its region's row."""
    version, is_on = _protection(own, member, gives_version=gives_version)
    return replace(member, protection_version=version, is_protected=bool(is_on))


def protected_row(own: TableDescription, member: Member) -> TableDescription:
    """Return a region's row with the newer deletion protection: its own, or that of its member."""
    version, is_on = _protection(own, member, gives_version=False)
    return replace(own, protection_version=version, deletion_protection=bool(is_on))
