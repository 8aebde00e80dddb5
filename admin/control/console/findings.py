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
from admin.control.tables.partition_owners import PartitionOwners
from catalog.tables.system_tables import is_system, subject_of
from proto import admin_pb2
from runtime.archive.identity import noted_store
from runtime.cluster.catalog_view import CatalogView

BUSY_SHARE: Final = 0.85
FREE_SHARE_MIN: Final = 0.1
"""Minimum free share of a node's space (stored plus free). Less is a finding."""
FREE_BYTES_MIN: Final = 1 << 30
OF_A_KIND_MAX: Final = 5
"""Maximum findings of one kind about single tables. The worst are shown."""
NAMES_MAX: Final = 5

_RECOVER: Final = "If their disks are lost for good, `quorate recover` shows what can be saved."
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
    *,
    is_catalog_current: bool,
    cluster_id: str,
    now_ms: int,
    stretch: admin_pb2.StretchState | None = None,
    region: str = "",
    verdicts: Sequence[admin_pb2.ReplicaVerdict] = (),
) -> list[Finding]:
    """All findings, the worst first. `nodes` are the current ones."""
    found = []
    if not is_catalog_current:
        remedy = f"Tables cannot be created or changed. Start the storage nodes that are down. {_RECOVER}"
        found.append(Finding("bad", "The catalog does not answer", remedy, "quorate status"))
    found += _of_replicas(view, [each for each in survey.partitions if each.is_in_service])
    found += _of_nodes(survey, nodes)
    found += _of_hot_partitions(view, survey.partitions, now_ms)
    found += _of_backups(view, now_ms)
    found += _of_strong_tables(view, () if stretch is None else stretch.troubles)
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


def _of_strong_tables(
    view: CatalogView, troubles: Sequence[admin_pb2.StretchState.Trouble]
) -> Iterator[Finding]:
    for each in troubles[:OF_A_KIND_MAX]:
        title = f"Strong tables: {each.text}"
        table = each.table_name if each.table_name in view.tables else ""
        yield Finding("bad", title, each.remedy, "quorate status", table)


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


def _of_replicas(view: CatalogView, partitions: Sequence[Figures]) -> Iterator[Finding]:
    if leaderless := [each for each in partitions if not each.leader]:
        yield Finding(
            "bad",
            f"{_have(leaderless)} no leader",
            f"Writes and consistent reads fail in {_owners(view, leaderless)}. An election takes seconds. "
            f"If this lasts, start the nodes that hold a majority of the replicas. {_RECOVER}",
            "quorate status",
        )
    if broken := [each for each in partitions if each.broken]:
        yield Finding(
            "warn",
            f"{_have(broken)} a missing or failed replica",
            f"This concerns {_owners(view, broken)}. The cluster rebuilds such replicas by itself. "
            "Stop no node until this command returns.",
            "quorate wait",
        )


def _of_nodes(survey: Survey, nodes: Iterable[admin_pb2.Node]) -> Iterator[Finding]:
    for node in nodes:
        report = survey.reports.get(node.node_id, "")
        if node.order and not node.assigned_replicas:
            continue
        if isinstance(report, str):
            yield Finding(
                "warn",
                f"{node.name} in {node.az} does not answer",
                f"It holds {node.assigned_replicas:,} replicas. Start it again, and stop no other node "
                "meanwhile. If it is gone for good, let it go.",
                shlex.join(("quorate", "decommission", node.name)),
            )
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


def _have(partitions: Sequence[Figures]) -> str:
    return "1 partition has" if len(partitions) == 1 else f"{len(partitions):,} partitions have"


def _owners(view: CatalogView, partitions: Iterable[Figures]) -> str:
    owners = PartitionOwners(view)

    def name(table_id: int) -> str:
        table = view.tables_by_id.get(table_id)
        if table is not None and is_system(table):
            return subject_of(table)
        return owners.table_name(table_id) or "the catalog"

    names = sorted({name(table_id) for table_id in {each.table_id for each in partitions}})
    rest = len(names) - NAMES_MAX
    return ", ".join(names[:NAMES_MAX]) + (f" and {rest:,} more" if rest > 0 else "")
