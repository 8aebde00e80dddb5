"""When a table begins and ends its quarantine, which follows a recovery, a restore or a start from copies. Pure.

A catalog that has gone back in time cannot know what it has forgotten: a table's items may have moved to another
cluster, and a region may have enabled a stream. So the table serves nothing until the other clusters have compared
their rows with it. A recovered strong table also takes no writes until two regions vote on them.

docs/decisions/0014 has the reasons.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from catalog.job_kinds import RELEASE_TABLE
from catalog.rows import JobRow, SettingRow
from catalog.stretch import Quarantine
from catalog.strong_tables.regions import STRETCH
from catalog.tables.table_descriptions import TableDescription
from datamodel.errors import ServiceUnavailableError

IDENTITY: Final = "stretch_identity"
"""The name of a stretch cluster's setting. Its `cluster_id` is the one under which it has last served."""


def identity_setting(cluster_id: str, version: int) -> SettingRow:
    """Return the row that says under which id a stretch cluster serves."""
    return SettingRow(IDENTITY, {"cluster_id": cluster_id}, version)


def is_new_copy(cluster_id: str, settings: Mapping[str, SettingRow]) -> bool:
    """Return whether a stretch cluster has got a new identity, and its tables are not in quarantine yet."""
    row = settings.get(IDENTITY)
    return row is not None and cluster_id not in ("", row.values["cluster_id"])


def confirmers(table: TableDescription) -> tuple[str, ...]:
    """Return who can know better than a row that has gone back: its replicas' regions, or the stretch cluster."""
    strong = table.strong
    if strong is None or strong.region:
        return () if table.is_remote else (STRETCH,)
    if strong.phase == "ENDED":
        return ()
    return tuple(each.region for each in strong.replicas if each.status != "DELETING")


def awaited(table: TableDescription) -> tuple[str, ...]:
    """Return whose confirmation a table lacks. A region that has left or was replaced meanwhile owes none."""
    if table.quarantine is None or table.status == "DELETING":
        return ()
    return tuple(each for each in confirmers(table) if each in table.quarantine.unconfirmed)


def why_unconfirmed(table: TableDescription) -> str:
    """Return why a table's items may be old ones; empty if they are known not to be."""
    names = awaited(table)
    if names == (STRETCH,):
        return "the stretch cluster must confirm that it has not become strong"
    return f"an admin of {' and of '.join(names)} must confirm it" if names else ""


def check_is_confirmed(table: TableDescription) -> None:
    """Raise `ServiceUnavailableError` while a table's items may be old ones."""
    if reason := why_unconfirmed(table):
        raise ServiceUnavailableError(
            f"The table {table.name} is not available after a recovery or a restore: {reason}"
        )


def check_has_copy(table: TableDescription) -> None:
    """Raise `ServiceUnavailableError` while one region alone may be committing the changes of a stretch row."""
    if table.quarantine is not None and table.quarantine.needs_copy:
        raise ServiceUnavailableError(
            f"The table {table.name} cannot be changed after a recovery until a second region has a copy"
        )


def release_blocker(job: JobRow, table: TableDescription | None) -> str:
    """Return, for people, what a job waits for that ends its table's quarantine; empty for any other job."""
    if not RELEASE_TABLE.matches(job) or table is None or table.quarantine is None:
        return ""
    copy = "a second region must have a copy" if table.quarantine.needs_copy else ""
    reason = why_unconfirmed(table) or copy
    return reason and f"waits: {reason}"


def confirmed(table: TableDescription, region: str) -> TableDescription:
    """Return the next version of a stretch row in quarantine, which a region has confirmed."""
    assert table.quarantine is not None, "the region was awaited"
    others = tuple(each for each in table.quarantine.unconfirmed if each != region)
    quarantine = replace(table.quarantine, unconfirmed=others)
    return replace(table, quarantine=quarantine, version=table.version + 1)


def with_quarantine(table: TableDescription, quarantine: Quarantine | None) -> TableDescription:
    """Return a row, still with its version, whose new rules put up the fence of a quarantine or lift it."""
    return replace(table, quarantine=quarantine, rules_version=table.rules_version + 1)


def release_job(table: TableDescription, now_ms: int) -> JobRow:
    """Return the job that ends a table's quarantine."""
    return RELEASE_TABLE.new((table.table_id,), table.name, table.table_id, now_ms)
