"""What needs an operator's attention now, and what to do about it. Pure."""

import shlex
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, Literal

from msgspec import Struct

from admin.control.cluster_backups.listings import troubled_archives
from admin.control.cluster_backups.subjects import failed_verifications
from admin.control.console.survey import Figures, Survey
from admin.control.node_reports import RATE_MIN
from admin.control.placing.split_state import refusals
from admin.control.regions.restores import restore_notes
from admin.control.regions.verdicts import FILLING, LEAVING, OUT_OF_SERVICE, REPAIRING, UP_TO_DATE
from admin.control.regions.wording import show_proof, show_state, worst_first
from admin.control.status.problem_wording import explanation, headline
from proto import admin_pb2
from runtime.archive.identity import noted_store
from runtime.cluster.catalog_view import CatalogView

BUSY_SHARE: Final = 0.85
FREE_SHARE_MIN: Final = 0.1
"""Minimum free share of a node's space (stored plus free). Less is a finding."""
FREE_BYTES_MIN: Final = 1 << 30
OF_A_KIND_MAX: Final = 5
"""Maximum findings of one kind about single tables. The worst are shown."""
_LEVELS: Final = ("bad", "warn", "info")


class Finding(Struct):
    """One problem that needs attention. `command` is for a POSIX shell; `table` names the table with details."""

    level: Literal["bad", "warn", "info"]
    title: str
    remedy: str
    command: str = ""
    table: str = ""
    is_about_backups: bool = False


def findings_of(
    view: CatalogView,
    survey: Survey,
    nodes: Sequence[admin_pb2.Node],
    problems: Iterable[admin_pb2.Problem],
    *,
    cluster_id: str,
    now_ms: int,
    region: str = "",
    verdicts: Sequence[admin_pb2.ReplicaVerdict] = (),
) -> list[Finding]:
    """All findings, the worst first. `nodes` are the current ones, and `problems` those of the verdict."""
    found = [_of_problem(view, each) for each in problems]
    found += _of_nodes(survey, nodes)
    found += _of_hot_partitions(view, survey.partitions, now_ms)
    found += _of_backups(view, now_ms)
    found += _of_global_tables(verdicts)
    found += (
        Finding("info", "Other regions", note, "quorate regions")
        for note in restore_notes(view.settings, cluster_id, region, verdicts)
    )
    return sorted(found, key=lambda finding: _LEVELS.index(finding.level))


def _of_global_tables(verdicts: Iterable[admin_pb2.ReplicaVerdict]) -> Iterator[Finding]:
    for each in worst_first(each for each in verdicts if each.state != UP_TO_DATE)[:OF_A_KIND_MAX]:
        is_closed = each.state in OUT_OF_SERVICE
        yield Finding(
            "info" if each.state in (FILLING, LEAVING, REPAIRING) else "warn",
            f"The replica of {each.table_name} in {each.region} is "
            + ("out of service" if is_closed else "not known to be current"),
            f"State: {show_state(each)}. Last proof: {show_proof(each)}.",
            "quorate regions",
            each.table_name,
        )


def _of_problem(view: CatalogView, problem: admin_pb2.Problem) -> Finding:
    is_one_table = problem.table_count == 1 and problem.tables[0] in view.tables
    return Finding(
        "bad" if problem.stops else "warn" if problem.is_fault else "info",
        headline(problem),
        " ".join((*explanation(problem), problem.next_step)),
        problem.command,
        problem.tables[0] if is_one_table else "",
    )


def _of_backups(view: CatalogView, now_ms: int) -> Iterator[Finding]:
    if trouble := noted_store(view).trouble:
        yield Finding("bad", "The backup store is away", trouble, is_about_backups=True)
    for failed in failed_verifications(view)[:OF_A_KIND_MAX]:
        yield Finding(
            "bad",
            f"A restore of {failed.subject} would fail",
            f"Repair the backup store and verify again, or make a new backup: {failed.problems[0]}",
            shlex.join(("quorate", "backups", f"--verify={failed.target}")),
            failed.table_name if failed.table_name in view.tables else "",
            is_about_backups=True,
        )
    for archive in troubled_archives(view, now_ms)[:OF_A_KIND_MAX]:
        yield Finding(
            "warn",
            f"The continuous backup of {archive.table_name} stands still",
            f"Check the backup store: {archive.trouble}",
            table=archive.table_name,
            is_about_backups=True,
        )


def _of_nodes(survey: Survey, nodes: Iterable[admin_pb2.Node]) -> Iterator[Finding]:
    for node in nodes:
        report = survey.reports.get(node.node_id, "")
        if isinstance(report, str) or (node.order and not node.assigned_replicas):
            continue
        if node.order:
            remedy = f"{node.assigned_replicas:,} replicas have yet to move. Keep it running."
            yield Finding("info", f"{node.name} is being emptied", remedy, "quorate jobs")
        head = report.head
        if head.HasField("free_bytes"):
            capacity = head.free_bytes + report.stored_bytes
            if head.free_bytes < max(FREE_BYTES_MIN, FREE_SHARE_MIN * capacity):
                yield Finding(
                    "warn",
                    f"The disk of {node.name} is nearly full",
                    f"{head.free_bytes >> 20:,} MB are free. Enlarge it, or add a node in {node.az}.",
                )
        if head.refuses_searches:
            yield Finding(
                "bad",
                f"{node.name} refuses vector searches for lack of memory",
                f"Raise --vector-memory-mb ({head.vector_bytes_max >> 20:,}) on all storage nodes, or add a node "
                "in each zone.",
            )
        if head.busy >= BUSY_SHARE:
            yield Finding(
                "warn",
                f"{node.name} is {head.busy:.0%} busy",
                f"Its requests wait for one another. Look for a hot key, or add a node in {node.az}.",
                "quorate top",
            )


def _of_hot_partitions(
    view: CatalogView, partitions: Iterable[Figures], now_ms: int
) -> Iterator[Finding]:
    refusing = [each for each in partitions if each.refused >= RATE_MIN]
    worst: dict[int, Figures] = {}
    for each in sorted(refusing, key=lambda each: -each.refused):
        if each.table_id in view.tables_by_id:
            worst.setdefault(each.table_id, each)
    not_split = refusals(view.settings, now_ms)
    for each in list(worst.values())[:OF_A_KIND_MAX]:
        name = view.tables_by_id[each.table_id].name
        remedy = "The cluster splits it if the load has several keys. The heat map shows them."
        if each.group in not_split:
            remedy = f"It cannot be split: {not_split[each.group].reason}. Spread the load over more keys."
        yield Finding(
            "warn",
            f"A partition of {name} refuses {each.refused:,.1f} requests a second",
            remedy,
            shlex.join(("quorate", "top", "--", name)),
            name,
        )
