"""Decides which tables `quorate recover` puts into quarantine. Pure.

`catalog.strong_tables.quarantine` says what that is.
"""

from collections.abc import Collection, Iterator
from dataclasses import dataclass, replace
from typing import Final

from admin.control.placing.failure_domains import voting_regions
from catalog.stretch import MEMBERS, Quarantine
from catalog.strong_tables.quarantine import awaited, confirmers
from catalog.strong_tables.regions import HAS_STRETCH, STRETCH, stretch_regions
from catalog.tables.system_tables import TOKENS_TABLE, users_tables
from catalog.tables.table_descriptions import TableDescription
from cli.recovery.plan import Plan
from cli.recovery.survey import CannotRecover, Survey
from datamodel.items.key_encoding import index_of_key
from proto.wire.features import USES_STRETCH
from runtime.cluster.catalog_view import CatalogView


@dataclass(frozen=True, slots=True)
class OtherClusters:
    """What is known of other clusters.

    Attributes:
        has_stretch: Whether this is a region with a stretch cluster. A catalog that has gone back may not know.
        waived: The regions that tables shall not wait for; in a region, `STRETCH`.
    """

    has_stretch: bool = False
    waived: Collection[str] = ()


NO_OTHERS: Final = OtherClusters()


def check_waived(view: CatalogView, others: OtherClusters) -> None:
    """Raise `CannotRecover` if the operator has named a region for which no table here can wait."""
    known = stretch_regions(view.settings) or (STRETCH,)
    if unknown := sorted(set(others.waived) - set(known)):
        raise CannotRecover(
            f"--without-region takes {' or '.join(known)} in this cluster, not {', '.join(unknown)}"
        )


def with_evidence(survey: Survey, others: OtherClusters) -> OtherClusters:
    """Add to the command line what running routers and admins say: a catalog may be older than their flags."""
    clients = (client for disk in survey.disks.values() for client in disk.clients)
    is_used = any(client.features & USES_STRETCH for client in clients)
    return replace(others, has_stretch=others.has_stretch or is_used)


def has_stretch(view: CatalogView, others: OtherClusters) -> bool:
    """Return whether anything says that a region has a stretch cluster."""
    has_strong = any(each.strong is not None for each in view.tables.values())
    return others.has_stretch or HAS_STRETCH in view.settings or has_strong


def quarantines(
    view: CatalogView, plan: Plan, others: OtherClusters
) -> Iterator[tuple[TableDescription, Quarantine]]:
    """Yield each table whose quarantine begins, begins again, or is shortened by the operator."""
    tables = [each for each in users_tables(view.tables.values()) if each.status != "DELETING"]
    is_stretch = bool(stretch_regions(view.settings))
    if is_stretch and TOKENS_TABLE in view.tables:
        tables.append(view.tables[TOKENS_TABLE])
    may_have_converted = plan.has_lost_catalog and has_stretch(view, others)
    needs_copy = bool(voting_regions(view)) and len(set(others.waived)) < MEMBERS - 1
    restarted = _restarted_tables(plan)
    for table in tables:
        if is_stretch:
            # A table that is being restored gets `strong` later, and must not acknowledge alone then.
            is_hit = plan.has_lost_catalog or table.table_id in restarted
            is_suspect = plan.has_lost_catalog and table.strong is not None
        else:
            is_hit = is_suspect = may_have_converted and not table.is_remote
        names = confirmers(table) if is_suspect else awaited(table)
        unconfirmed = tuple(each for each in names if each not in others.waived)
        if is_hit:
            yield table, Quarantine(unconfirmed, needs_copy)
        elif table.quarantine is not None and others.waived:
            yield table, Quarantine(unconfirmed, needs_copy and table.quarantine.needs_copy)


def _restarted_tables(plan: Plan) -> set[int]:
    """Return the ids of the tables of which a partition with items goes on with one replica."""
    kept = [each.copy.held.partition for each in plan.survivors.values()]
    with_survivor = {each.table_id for each in kept if not index_of_key(each.start)}
    return with_survivor | {hole.row.table_id for hole in plan.holes if not hole.row.index}
