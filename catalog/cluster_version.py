"""The cluster version: the one sign that every process of a cluster can read a new format or message.

Each release knows the versions up to its `NEWEST`. The catalog's setting `SETTING` has the version that the cluster
uses, which only rises (`admin.control.upgrading`). Storage nodes refuse the processes that do not know it, so code
that finds `view.is_at_least(Version.X)` may write what came with X.

A change that older processes could not read adds a member to `Version`, unless the newest has not been released.
When processes of a release are no longer supported, the tests for the version after theirs are deleted.
"""

from enum import IntEnum
from typing import Final

from catalog.rows import SettingRow

SETTING: Final = "cluster_version"
"""The name of the setting, whose `value` is the version."""


class Version(IntEnum):
    """The cluster versions, each named after the first release that knows it, or after what it brings."""

    RC2 = 1
    """1.0.0rc2, which names no version. A catalog without the setting has this one."""
    RC3 = 2
    """Earlier builds of 1.0.0rc3."""
    HIDDEN_KEYS = 3
    """Later builds of it: a disk that encrypts also hides the keys of its engine (`storagenode.engines.hidden`)."""
    RC3_FINAL = 4
    """1.0.0rc3: a transaction's token has a digest of its meaning, and a SELECT reads listed keys in key order."""


NEWEST: Final = max(Version)


def version_in(setting: SettingRow | None) -> int:
    """Return the cluster version that the setting has."""
    return Version.RC2 if setting is None else int(setting.values["value"])


def raised(setting: SettingRow | None) -> SettingRow:
    """Return the setting's next row, with the newest version."""
    return SettingRow(
        SETTING, {"value": int(NEWEST)}, 1 if setting is None else setting.version + 1
    )
