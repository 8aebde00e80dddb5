"""How far each piece of long work is, and how long it will take, for the status and the console. Pure.

Storage nodes measure the recent speed of what they do. Backfills, restores, imports and key conversions have the
mean speed since their job began. So the answer needs no earlier one, and every admin gives the same.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping
from functools import partial
from typing import Final

from admin.control.placing.drains import node_name
from admin.control.placing.lost_disks import is_gone
from admin.control.tables.backfills import Backfill
from admin.control.tables.partition_owners import PartitionOwners
from catalog.job_kinds import (
    CONVERT_KEYS,
    CREATE_INDEX,
    IMPORT_TABLE,
    REPLACE_REPLICA,
    RESTORE_TABLE,
    Step,
)
from catalog.rows import JobRow
from catalog.tables.key_conversions import COPY_ID
from proto.admin_pb2 import Work
from proto.control_pb2 import NodeStatusResponse, Progress
from runtime.cluster.catalog_view import CatalogView

LEARNER_LAG_MIN: Final = 500
"""A learner that lacks no more entries than this only follows the writes, which is no long work."""
_LOADS: Final = {RESTORE_TABLE.name: "restore", IMPORT_TABLE.name: "import"}


def long_work(
    view: CatalogView,
    reports: Mapping[str, NodeStatusResponse | str],
    contents: Mapping[int, tuple[int, int]],
    backfills: Mapping[tuple[int, int], Backfill],
    now_ms: int,
) -> list[Work]:
    """Return all long work, beginning with what restores missing copies.

    Args:
        view: The catalog.
        reports: By node id: what the node says, or why it says nothing.
        contents: The items and bytes of each partition, by group.
        backfills: By table id and number of the index.
        now_ms: Unix milliseconds.
    """
    cluster = _Cluster(view, reports, contents)
    return [
        *cluster.rebuilds(),
        *cluster.catch_ups(),
        *cluster.moves(),
        *cluster.fills(backfills, now_ms),
        *cluster.key_conversions(now_ms),
        *cluster.backups(),
        *cluster.scrubs(),
    ]


def _work(kind: str, parts: Iterable[Progress], unit: str = "bytes") -> Work:
    """Add up the parts of one piece of work. Totals are estimates, so each is raised to what is done."""
    work, per_second = Work(kind=kind, unit=unit), 0.0
    for part in parts:
        work.done += part.done
        work.total += max(part.total, part.done)
        per_second += part.per_second
    if per_second:
        work.seconds_left = (work.total - work.done) / per_second
    return work


class _Cluster:
    """The nodes' progress beside the catalog. Each public method yields one kind of work."""

    def __init__(
        self,
        view: CatalogView,
        reports: Mapping[str, NodeStatusResponse | str],
        contents: Mapping[int, tuple[int, int]],
    ) -> None:
        self._view = view
        self._owners = PartitionOwners(view)
        self._items = Counter({group: max(items, 0) for group, (items, _) in contents.items()})
        self._bytes = Counter({group: max(size, 0) for group, (_, size) in contents.items()})
        self._replacements = {
            int(job.args["group"]): job
            for job in view.jobs.values()
            if REPLACE_REPLICA.matches(job)
        }
        self._progress: defaultdict[str, dict[tuple[str, int], Progress]] = defaultdict(dict)
        for node_id, report in reports.items():
            for each in () if isinstance(report, str) else report.progress:
                self._progress[each.kind][node_id, each.group] = each

    def rebuilds(self) -> Iterator[Work]:
        """Yield one rebuild for each node that has lost a disk, with the partitions that still wait their turn."""
        view = self._view
        name_of = partial(node_name, view)
        lost = {node_id for node_id in view.nodes if is_gone(view, node_id)}
        groups: defaultdict[str, set[int]] = defaultdict(set)
        for group, job in self._replacements.items():
            if "reason" not in job.args:
                lost.add(old := str(job.args["old_node"]))
                groups[name_of(old)].add(group)
        rebuilt: Counter[str] = Counter()
        for row in filter(self._owners.is_in_service, view.groups()) if lost else ():
            homes = {replica.node_id for replica in row.replicas}
            for node_id in homes & lost:
                groups[name_of(node_id)].add(row.group)
            for node_id in () if homes & lost else homes:
                rebuilt[node_id] += self._bytes[row.group]
        for name, waiting in sorted(groups.items()):
            done = sum(size for node_id, size in rebuilt.items() if name_of(node_id) == name)
            work = _work("rebuild", [Progress(done=done), *map(self._replacement, waiting)])
            work.node_name = name
            yield work

    def catch_ups(self) -> Iterator[Work]:
        """Yield what nodes fetch for replicas that they have already: copies, and log entries."""
        copies: defaultdict[str, list[Progress]] = defaultdict(list)
        for node_id, group in self._progress["copy"]:
            job = self._replacements.get(group)
            if job is None or job.args["target"] != node_id:
                copies[node_id].append(self._copy(node_id, group))
        for node_id, parts in copies.items():
            yield self._placed(_work("catch_up", parts), node_id)
        for (node_id, _), each in self._progress["log"].items():
            yield self._placed(_work("catch_up", [each], "entries"), node_id)
        for (node_id, group), each in self._progress["learner"].items():
            if each.total - each.done > LEARNER_LAG_MIN:
                yield self._placed(_work("catch_up", [each], "entries"), node_id, group)

    def moves(self) -> Iterator[Work]:
        """Yield each move of a healthy replica."""
        for group, job in sorted(self._replacements.items()):
            if "reason" in job.args:
                work = _work("move", [self._replacement(group)])
                yield self._placed(work, str(job.args["target"]), group)

    def fills(self, backfills: Mapping[tuple[int, int], Backfill], now_ms: int) -> Iterator[Work]:
        """Yield each job that is filling an index or a new table."""
        for job in self._view.jobs.values():
            table = self._view.tables_by_id.get(job.table_id)
            if job.step != Step.FILL or table is None:
                continue
            if CREATE_INDEX.matches(job):
                number = int(job.args["number"])
                done = backfills.get((job.table_id, number), Backfill(0, 0)).scanned
                total = self._of_table(self._items, job.table_id)
                work = _work("backfill", [_since_start(job, done, total, now_ms)], "items")
                names = (each.name for each in table.global_indexes if each.number == number)
                work.index_name = next(names, "")
            elif job.kind in _LOADS:
                done = self._of_table(self._bytes, job.table_id)
                total = int(job.args.get("size_bytes", 0))
                work = _work(_LOADS[job.kind], [_since_start(job, done, total, now_ms)])
            else:
                continue
            work.table_name = table.name
            yield work

    def key_conversions(self, now_ms: int) -> Iterator[Work]:
        """Yield each key conversion. While the old keys are being erased it has all, and no time left is known."""
        for job in filter(CONVERT_KEYS.matches, self._view.jobs.values()):
            done = self._of_table(self._bytes, int(job.args[COPY_ID]))
            part = _since_start(job, done, self._of_table(self._bytes, job.table_id), now_ms)
            work = _work("convert_keys", [Progress(done=done) if job.step == Step.CLOSE else part])
            work.table_name = job.table_name
            yield work

    def backups(self) -> Iterator[Work]:
        """Yield the base copies of each table. A partition that needs none counts as done."""
        tables: defaultdict[int, dict[int, Progress]] = defaultdict(dict)
        for (_, group), each in self._progress["base_copy"].items():
            if (row := self._view.group(group)) is not None:
                tables[row.table_id][group] = each
        for table_id, copies in sorted(tables.items()):
            parts = (
                copies.get(row.group, Progress(done=self._bytes[row.group]))
                for row in self._view.partitions(table_id)
            )
            work = _work("backup", parts)
            work.table_name = self._owners.table_name(table_id)
            yield work

    def scrubs(self) -> Iterator[Work]:
        """Yield each replica that is being read for a scrub."""
        for (node_id, group), each in self._progress["scrub"].items():
            yield self._placed(_work("scrub", [each]), node_id, group)

    def _replacement(self, group: int) -> Progress:
        job = self._replacements.get(group)
        if job is None:
            return Progress(total=self._bytes[group])
        place = str(job.args["target"]), group
        if job.step in (Step.JOIN, Step.CATCH_UP) and place not in self._progress["learner"]:
            return self._copy(*place)
        return Progress(done=self._bytes[group])

    def _copy(self, node_id: str, group: int) -> Progress:
        copy = self._progress["copy"].get((node_id, group), Progress())
        total = copy.total or self._bytes[group]
        return Progress(done=copy.done, total=total, per_second=copy.per_second)

    def _of_table(self, by_group: Mapping[int, int], table_id: int) -> int:
        return sum(by_group[row.group] for row in self._view.partitions(table_id))

    def _placed(self, work: Work, node_id: str, group: int | None = None) -> Work:
        """Name the node of a piece of work, and its partition if it has only one."""
        work.node_name = node_name(self._view, node_id)
        if group is not None:
            work.group = group
            if (row := self._view.group(group)) is not None:
                work.table_name = self._owners.table_name(row.table_id)
                work.index_name = self._owners.index_name(row)
        return work


def _since_start(job: JobRow, done: int, total: int, now_ms: int) -> Progress:
    elapsed_s = max((now_ms - job.created_ms) / 1000, 1.0)
    return Progress(done=done, total=total, per_second=done / elapsed_s)
