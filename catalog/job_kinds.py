"""Kinds of jobs and their steps. The process that creates a job and the admin that runs it both use these.

Names of kinds, names of steps and ids are stored, so they never change. A `JobRow` holds them as plain strings,
because a newer release may have written it. The module of each kind's handler explains the steps.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum, unique
from typing import Final

from catalog.rows import JobRow


@unique
class Step(StrEnum):
    """A step of a job. Several kinds may use the same one."""

    BEGIN = "begin"
    CATCH_UP = "catch_up"
    CLOSE = "close"
    COMMIT = "commit"
    CONFIGURE = "configure"
    COPY = "copy"
    DIVIDE = "divide"
    FENCE = "fence"
    FILL = "fill"
    JOIN = "join"
    LINK = "link"
    OPEN = "open"
    PLACE = "place"
    PROMOTE = "promote"
    REMOVE = "remove"
    SETTLE = "settle"
    SHARE = "share"
    UNLINK = "unlink"


@dataclass(frozen=True, slots=True)
class JobKind:
    """One kind of job.

    Attributes:
        name: The kind as rows, metrics and `quorate status` show it.
        id_prefix: The first part of its jobs' ids.
        steps: Its steps in their usual order. A new job starts at the first.
    """

    name: str
    id_prefix: str
    steps: tuple[Step, ...]

    def job_id(self, *parts: int | str) -> str:
        """Return the id of the job that `parts` tell apart from the others of this kind."""
        return "-".join((self.id_prefix, *map(str, parts)))

    def matches(self, job: JobRow) -> bool:
        """Return whether a job is of this kind."""
        return job.kind == self.name

    def new(
        self,
        id_parts: tuple[int | str, ...],
        table_name: str,
        table_id: int,
        now_ms: int,
        args: Mapping[str, str | int] | None = None,
        *,
        version: int = 1,
    ) -> JobRow:
        """Return the row of a new job, at its first step."""
        job_id, step = self.job_id(*id_parts), self.steps[0]
        return JobRow(job_id, self.name, step, table_name, table_id, now_ms, args or {}, version)


def _job_kind(name: str, *steps: Step, id_prefix: str = "") -> JobKind:
    """Declare a kind of job. Its ids begin with `id_prefix`, by default the name with hyphens."""
    return JobKind(name, id_prefix or name.replace("_", "-"), steps)


CREATE_TABLE: Final = _job_kind("create_table", Step.PLACE, Step.OPEN)
DELETE_TABLE: Final = _job_kind("delete_table", Step.CLOSE)
APPLY_RULES: Final = _job_kind("apply_rules", Step.CONFIGURE)
CREATE_INDEX: Final = _job_kind(
    "create_index", Step.PLACE, Step.OPEN, Step.LINK, Step.FILL, Step.SETTLE
)
DELETE_INDEX: Final = _job_kind("delete_index", Step.UNLINK, Step.CLOSE)
REPLICATE: Final = _job_kind("replicate", Step.SHARE, Step.CONFIGURE, Step.COPY)
DISASSOCIATE: Final = _job_kind("disassociate", Step.COPY, Step.CONFIGURE, Step.SHARE)
SHARE_SETTINGS: Final = _job_kind("share_settings", Step.SHARE)
CLUSTER_BACKUP: Final = _job_kind("cluster_backup", Step.COPY)
RESTORE_ORDER: Final = _job_kind("restore_order", Step.BEGIN, Step.FILL, Step.CLOSE)
EXPORT: Final = _job_kind("export", Step.BEGIN, Step.OPEN, Step.COPY, Step.CLOSE)
IMPORT_TABLE: Final = _job_kind(
    "import_table", Step.BEGIN, Step.PLACE, Step.OPEN, Step.FILL, Step.SETTLE, Step.CLOSE
)
BULK_PUT: Final = _job_kind("bulk_put", Step.BEGIN, Step.FILL, Step.CLOSE)
SPLIT: Final = _job_kind("split", Step.BEGIN, Step.DIVIDE)
REPLACE_REPLICA: Final = _job_kind(
    "replace_replica",
    Step.JOIN,
    Step.CATCH_UP,
    Step.PROMOTE,
    Step.REMOVE,
    Step.CLOSE,
    id_prefix="replace_replica",
)
CREATE_BACKUP: Final = _job_kind("create_backup", Step.COPY)
RESTORE_TABLE: Final = _job_kind(
    "restore_table", Step.BEGIN, Step.PLACE, Step.OPEN, Step.FILL, Step.SETTLE
)
RECOVER_TABLE: Final = _job_kind(
    "recover_table", Step.BEGIN, Step.CONFIGURE, Step.SHARE, Step.LINK, Step.SETTLE
)
RELEASE_TABLE: Final = _job_kind("release_table", Step.SETTLE)
MAKE_STRONG: Final = _job_kind("make_strong", Step.BEGIN, Step.COPY, Step.FENCE, Step.COMMIT)
MAKE_REGIONAL: Final = _job_kind(
    "make_regional", Step.BEGIN, Step.PLACE, Step.OPEN, Step.COPY, Step.FENCE, Step.CLOSE
)
RETIRE_PARTITIONS: Final = _job_kind("retire_partitions", Step.CLOSE)
CONVERT_KEYS: Final = _job_kind(
    "convert_keys", Step.BEGIN, Step.COPY, Step.FENCE, Step.SETTLE, Step.CLOSE
)

JOB_KINDS: Final = {
    kind.name: kind
    for kind in (
        CREATE_TABLE,
        DELETE_TABLE,
        APPLY_RULES,
        CREATE_INDEX,
        DELETE_INDEX,
        REPLICATE,
        DISASSOCIATE,
        SHARE_SETTINGS,
        CLUSTER_BACKUP,
        RESTORE_ORDER,
        EXPORT,
        IMPORT_TABLE,
        BULK_PUT,
        SPLIT,
        REPLACE_REPLICA,
        CREATE_BACKUP,
        RESTORE_TABLE,
        RECOVER_TABLE,
        RELEASE_TABLE,
        MAKE_STRONG,
        MAKE_REGIONAL,
        RETIRE_PARTITIONS,
        CONVERT_KEYS,
    )
}
"""Every kind that this release knows, by name."""
