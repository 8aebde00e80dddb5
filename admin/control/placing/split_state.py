"""Which partitions are being split, and which could not be, by the catalog's rows. Pure.

A partition that is being split has a job (`splits.split_jobs`), whose id names its table, so that one read
finds all splits of a table. Of those that a storage node refused to split, a row of settings says for a while when
and why:

    <group>    <unix milliseconds> <load or size> <why>
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Final

from catalog.job_kinds import SPLIT
from catalog.rows import (
    REFUSED_SPLITS,
    VERSIONS_PER_JOB,
    JobRow,
    PartitionRow,
    SettingRow,
    jobs_range,
)
from datamodel.stored_times import is_recent
from runtime.cluster.catalog_view import CatalogView

REFUSED_FOR_S: Final = 600.0
"""How long a partition that could not be split is left alone."""
REFUSALS_MAX: Final = 200
"""Maximum number of refusals remembered, the newest. Each only postpones a partition's split."""
REASON_LENGTH_MAX: Final = 300


def new_job(
    partition: PartitionRow,
    table_name: str,
    child: int,
    now_ms: int,
    *,
    reason: str,
    at: bytes = b"",
    by_load: bool = False,
) -> JobRow:
    """A job that splits a partition.

    Args:
        partition: The partition's present row.
        table_name: The name of its table.
        child: Number of the group that gets the upper part; never used before.
        now_ms: Unix milliseconds.
        reason: Why, in a word for people.
        at: First key of the upper part; empty: the partition's leader chooses.
        by_load: Whether the leader halves the load seen lately, not the bytes.
    """
    args: dict[str, str | int] = {
        "group": partition.group,
        "child": child,
        "epoch": partition.epoch + 1,
        "reason": reason,
    }
    if at:
        args["at"] = at.hex()
    if by_load:
        args["by_load"] = 1
    table_id = partition.table_id
    version = child * VERSIONS_PER_JOB
    return SPLIT.new(
        (table_id, partition.group), table_name, table_id, now_ms, args, version=version
    )


def job_id(table_id: int, group: int) -> str:
    """Return the id of a partition's split job. A partition has one at a time."""
    return SPLIT.job_id(table_id, group)


def splits_range(table_id: int) -> tuple[bytes, bytes]:
    """The rows of all jobs that split partitions of a table or of its indexes: [start, end)."""
    return jobs_range(SPLIT.job_id(table_id, ""))


def splits(view: CatalogView) -> Iterator[JobRow]:
    """All jobs that split partitions."""
    return (job for job in view.jobs.values() if SPLIT.matches(job))


def splitting_groups(view: CatalogView) -> set[int]:
    """The partitions that are being split, and what they are being split into."""
    return {int(job.args[each]) for job in splits(view) for each in ("group", "child")}


@dataclass(frozen=True, slots=True)
class SplitRefusal:
    """A partition could not be split.

    Attributes:
        at_ms: When that was, in unix milliseconds.
        reason: Why, in the storage node's words.
        by_load: Whether its load was to be halved, not its bytes.
    """

    at_ms: int
    reason: str
    by_load: bool = False


def refusals(settings: Mapping[str, SettingRow], now_ms: int) -> dict[int, SplitRefusal]:
    """Why partitions could not be split lately, by group."""
    row = settings.get(REFUSED_SPLITS)
    return {} if row is None else _fresh(row, now_ms)


def _fresh(row: SettingRow, now_ms: int) -> dict[int, SplitRefusal]:
    found = {}
    for group, value in row.values.items():
        at_ms, what, reason = str(value).split(" ", 2)
        if is_recent(int(at_ms), now_ms, REFUSED_FOR_S * 1000):
            found[int(group)] = SplitRefusal(int(at_ms), reason, what == "load")
    return found


def with_refusal(row: SettingRow | None, group: int, refusal: SplitRefusal) -> SettingRow:
    """Return the next version of the setting, with this refusal added and the expired ones removed."""
    known = SettingRow(REFUSED_SPLITS, {}, 0) if row is None else row
    kept = _fresh(known, refusal.at_ms) | {group: refusal}
    newest = sorted(kept.items(), key=lambda each: each[1].at_ms)[-REFUSALS_MAX:]
    values: dict[str, str | int] = {
        str(each): f"{of.at_ms} {'load' if of.by_load else 'size'} {of.reason[:REASON_LENGTH_MAX]}"
        for each, of in newest
    }
    return replace(known, values=values, version=known.version + 1)
