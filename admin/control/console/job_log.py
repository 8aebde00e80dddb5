"""Jobs as the console shows them: those that run, from the catalog, and those that have ended, from the history.

The acting admin notes each job whose row goes away. A row does not say whether its job succeeded. An admin that is
killed loses the notes of its last `JobLog.interval_s`.
"""

from collections import deque
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Final

from msgspec import Struct, msgpack

from admin.control.reconcilers import Reconciler
from admin.control.schedule import Schedule
from admin.control.status.cluster_status import job_progress
from catalog.job_kinds import JOB_KINDS, REPLACE_REPLICA, SPLIT
from catalog.rows import JobRow
from catalog.tables.system_tables import SUBJECTS
from datamodel.items.shown_keys import position_of
from runtime.cluster.catalog import CatalogClient
from runtime.cluster.catalog_view import CatalogView
from runtime.cluster.key_gate import job_blocker
from runtime.history.history import History
from runtime.history.table import HistoryUnavailable, Record, time_key

INTERVAL_S: Final = 30.0
"""Seconds between writes. The console also shows the jobs that wait to be written, so there is no hurry."""
TOPIC: Final = "jobs"
UNWRITTEN_MAX: Final = 1000
"""Maximum number of ended jobs that wait to be written. The oldest are dropped."""
SHOWN_MAX: Final = 200


class Job(Struct, kw_only=True):
    """A job. Stored as a MessagePack map.

    Attributes:
        steps: How many its kind has; `step_number` counts from 1, and is 0 for an unknown step.
        share: How much of the step is done, where that is known.
        ended_s: 0 while it runs.
        index: For a split or a move: the number of the partition's global index, or 0.
        position: For a split or a move: where among the hashes the new or moved partition begins, if that is known.
    """

    job_id: str
    kind: str
    table: str
    table_id: int
    step: str
    step_number: int
    steps: int
    progress: str
    share: float | None = None
    created_s: float
    ended_s: float = 0.0
    index: int = 0
    position: float | None = None

    @property
    def changes_partitions(self) -> bool:
        """Whether the job is a split or a move."""
        return self.kind in (SPLIT.name, REPLACE_REPLICA.name)

    @property
    def key(self) -> str:
        """A key that orders ended jobs by their end."""
        return f"{time_key(self.ended_s)} {self.job_id}"


def job_of(view: CatalogView, row: JobRow, backfills: Mapping[tuple[int, int], float]) -> Job:
    """Describe a job. `backfills` has the shares that are done, by table id and number of the index."""
    steps: tuple[str, ...] = JOB_KINDS[row.kind].steps if row.kind in JOB_KINDS else ()
    job = Job(
        job_id=row.job_id,
        kind=row.kind,
        table=row.table_name,
        table_id=row.table_id,
        step=row.step,
        step_number=steps.index(row.step) + 1 if row.step in steps else 0,
        steps=len(steps),
        progress=job_blocker(view, row) or job_progress(row, {}, {}),
        created_s=row.created_ms / 1000,
    )
    if SPLIT.matches(row):
        job.progress = "Group {group} into {group} and {child} ({reason})".format_map(row.args)
    if job.changes_partitions:
        groups = (row.args[name] for name in ("child", "group") if name in row.args)
        partition = next(filter(None, (view.group(int(group)) for group in groups)), None)
        if partition is not None:
            job.index, job.position = partition.index, position_of(partition.start)
    elif isinstance(number := row.args.get("number"), int):
        job.share = backfills.get((row.table_id, number))
    return job


class JobLog(Reconciler):
    """Notes the jobs that end, and writes them to the history."""

    name = "job_log"

    def __init__(
        self,
        catalog: CatalogClient,
        history: History,
        acts: Callable[[], bool],
        wall_clock: Callable[[], float],
    ) -> None:
        self.schedule = Schedule(INTERVAL_S)
        self._catalog = catalog
        self._history = history
        self._acts = acts
        self._wall_clock = wall_clock
        self._unwritten: deque[Job] = deque(maxlen=UNWRITTEN_MAX)
        catalog.watch(JobRow, self._handle_change)

    def _handle_change(self, old: JobRow | None, new: JobRow | None) -> None:
        if old is not None and new is None and old.table_name not in SUBJECTS and self._acts():
            job = job_of(self._catalog.view, old, {})
            job.ended_s = self._wall_clock()
            self._unwritten.append(job)

    async def reconcile(self) -> None:
        """Write what has ended. Splits and moves are written a second time, for their table's heat map."""
        jobs, retention_s = list(self._unwritten), self._history.retention_s
        if not (jobs and retention_s):
            return
        records = [
            Record(topic, job.key, msgpack.encode(job), job.ended_s + retention_s)
            for job in jobs
            for topic in (TOPIC, *([_topic_of(job.table_id)] if job.changes_partitions else ()))
        ]
        with suppress(HistoryUnavailable):
            await self._history.table.write(records)
            written = {job.key for job in jobs}
            left = (job for job in self._unwritten if job.key not in written)
            self._unwritten = deque(left, UNWRITTEN_MAX)

    async def ended(self, table_id: int | None = None, since_s: float = 0.0) -> list[Job]:
        """The newest ended jobs, or a table's splits and moves, the newest first. Raises `HistoryUnavailable`."""
        jobs = {job.key: job for job in self.unwritten(table_id)}
        topic = TOPIC if table_id is None else _topic_of(table_id)
        for record in await self._history.table.read(topic, time_key(since_s), "", True, SHOWN_MAX):
            jobs[record.key] = msgpack.decode(record.data, type=Job)
        newest = [jobs[key] for key in sorted(jobs, reverse=True)[:SHOWN_MAX]]
        return [job for job in newest if job.ended_s >= since_s]

    def unwritten(self, table_id: int | None = None) -> list[Job]:
        """Return the ended jobs that are only in memory, filtered as in `ended` and in no order."""
        return [
            job
            for job in self._unwritten
            if table_id is None or (job.table_id == table_id and job.changes_partitions)
        ]


def _topic_of(table_id: int) -> str:
    return f"{TOPIC}/{table_id}"
