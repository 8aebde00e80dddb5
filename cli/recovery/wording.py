"""A recovery's plan in words: what is given up, what goes on, and which acknowledged writes may be lost. Pure."""

from collections.abc import Iterator
from typing import Final

from admin.control.tables.partition_owners import PartitionOwners
from catalog.access_rows import CLUSTER, KeyringRow
from catalog.rows import CATALOG_GROUP, PartitionRow
from catalog.strong_tables.regions import stretch_regions
from catalog.tables.system_tables import TRIGGERS_TABLE, is_system, subject_of
from catalog.triggers.rows import DestinationRow, MappingRow
from cli.recovery.key_conversions import finished_conversions, maybe_converted
from cli.recovery.plan import Plan
from cli.recovery.quarantine import OtherClusters, has_stretch, quarantines
from cli.recovery.survey import Copy, Survey
from datamodel.formatting import iso_time_ms
from datamodel.items.items import decode_item
from datamodel.items.key_encoding import index_of_key, table_id_of, table_range
from datamodel.items.shown_keys import position_of, shown_key
from datamodel.plurals import counted
from proto import control_pb2
from runtime.cluster.catalog_view import CatalogView

_TRANSACTIONS: Final = (
    "A transaction that touched these partitions after that time may be left done in part."
)
_DAMAGED: Final = (
    "After the recovery, restore each of their tables under another name: from a backup, or to the latest time that"
    " `quorate backups` shows, with `quorate restore --table NAME --to NEW --time TIME`.",
    "Then run this command with --discard-damaged. Until then, changes and deletions of these tables may wait.",
)
_UNKNOWN: Final = (
    "They cannot serve without their tables' definitions and keys, which only a newer catalog has. Start a node"
    " that has one, if you can.",
    "Otherwise --discard-unknown DELETES them. Their backups and recovery windows stay in the store, where another"
    " cluster finds them with `quorate restore --from`. Without those, first take a snapshot of the disks"
    " that answer.",
)
_BACKUPS: Final = (
    "  backups: newer ones stay in the store, but are not listed, and deleted ones may be. Newer recovery windows"
    " stay too: a regional table gets them back, with recovery on, and another cluster finds the rest with"
    " `quorate restore --from`. A deleted one may be listed. Run `quorate backups verify`"
)
_CATALOG: Final = (
    "Changes of the catalog after its time may be undone:",
    "  tables: new and deleted tables and indexes, and their settings",
    "  access: revoked access keys and policies may work again. Revoke them again",
    "  KMS keys: a key that was disabled or deleted may work again. What a newer key or key material has encrypted"
    " stays unreadable",
    _BACKUPS,
    "  strong tables: their tags and policies. One that has become strong since is found again in the stretch"
    " cluster. One that has become regional since is unavailable: restore it first, under another name, and"
    " delete it afterwards. With recovery on, its last backup then has the newest state in this region's store",
    "  triggers: new and deleted functions, mappings and destinations. One that was disabled may send again",
)
_SECRET_LOST: Final = (
    "If so, the secret of their new partitions is LOST with the catalog, and they come back empty or as they were"
    " before. Start a node with a newer catalog if there is one. Else restore them from a backup."
)
_STRETCH_CATALOG: Final = (
    "Changes of the stretch cluster's catalog after its time may be undone:",
    "  strong tables: their indexes, settings and members. One that has become strong since is LOST. Restore it"
    " first, and delete it in its regions afterwards. With recovery on, its newest state stays in this cluster's"
    " store, where another cluster finds it with `quorate restore --from`",
    "  one that has become regional since is deleted here again by an admin of its region",
    _BACKUPS,
)
_ROTATION: Final = (
    "  master keys: the catalog that is left is under {key_id}. A later rotation or `quorate encryption on` is"
    " undone; run it again. Keep every master key until `quorate encryption` says that it can be removed"
)


def describe(survey: Survey, plan: Plan) -> Iterator[str]:
    """Yield the lines that show a plan."""
    yield f"Disks that answer: {', '.join(survey.disks)}"
    if not plan.has_work and not plan.damaged:
        yield "Every partition has a majority of its disks: there is nothing to recover."
        return
    yield f"Disks that are given up for good: {', '.join(sorted(plan.given_up))}"
    names = _Names(survey)
    if plan.survivors:
        yield ""
        yield "These partitions go on from the copy that is left:"
    for _, kept in sorted(plan.survivors.items()):
        held = kept.copy.held
        loss = f"writes acknowledged after {iso_time_ms(held.complete_us // 1000)} may be lost"
        if not held.complete_us:
            loss = "all acknowledged writes may be lost"
        if held.partition.group != CATALOG_GROUP and index_of_key(held.partition.start):
            loss = "repaired from its table"
        yield f"  {names.of(held.partition)}: {counted(held.item_count, 'item')} on {kept.copy.node_id}; {loss}"
    is_stretch = bool(stretch_regions(survey.catalog.settings))
    if plan.survivors:
        yield _TRANSACTIONS
    if plan.has_lost_catalog:
        yield from _STRETCH_CATALOG if is_stretch else _CATALOG
        if (keyring := survey.catalog.rows(KeyringRow).get(CLUSTER)) is not None:
            yield _ROTATION.format(key_id=keyring.master_key_id)
    if plan.holes:
        yield ""
        yield "NO COPY is left of these partitions. They begin again empty:"
    for hole in plan.holes:
        loss = "filled again from its table" if hole.row.index else "ALL its items are lost"
        yield f"  {names.of(hole.row)}, {_share(hole.row, hole.start, hole.end)}: {loss}"
        for copy in plan.closed:
            if copy.held.partition.group == hole.row.group and copy.held.fault:
                yield f"    what {copy.node_id} has of it is DELETED: {copy.held.fault}"
    if any(not hole.row.index for hole in plan.holes):
        yield "A transaction that touched these keys keeps its other parts, or loses them if it was under way."
    if plan.holes and any(copy.held.fault for copy in plan.closed):
        yield "What is DELETED may be the last copy. Take a snapshot of the disks that answer before you go on."
    if unneeded := [copy for copy in plan.forgotten if copy not in plan.last_copies]:
        yield ""
        yield "These partitions of unknown indexes, and of deleted or moved tables, are deleted:"
        yield from map(names.with_count, unneeded)
    if plan.last_copies:
        yield ""
        yield "The catalog that is left does not know these partitions, which may be the LAST COPY of their items:"
        yield from map(names.with_count, plan.last_copies)
        yield from _UNKNOWN
    yield from _key_conversions(survey, plan)
    if plan.damaged:
        yield ""
        yield "These partitions stay unavailable, because the only copy is damaged:"
    for copy in plan.damaged:
        yield f"  {names.of(copy.held.partition)} on {copy.node_id}: {copy.held.fault}"
    if plan.damaged:
        yield from _DAMAGED
    if plan.partial:
        yield from ("", "These open transactions may be left done IN PART. Check their items:")
    for transaction, keys in plan.partial.items():
        yield f"  {transaction.hex()}: {'; '.join(filter(None, map(names.of_item, sorted(keys))))}"
    if lines := list(_triggers(survey.catalog, plan)):
        yield from ("", "Triggers go on by themselves:", *lines)


def why_refused(survey: Survey, plan: Plan) -> str:
    """Say why a plan needs `--discard-unknown`; empty if it does not."""
    names = _Names(survey)
    listed = ", ".join(names.of(copy.held.partition) for copy in plan.last_copies)
    return listed and (
        f"{listed} would be deleted, and may be the last copy; nothing was changed. Start a node with a newer"
        " catalog, or give --discard-unknown"
    )


def describe_quarantines(view: CatalogView, plan: Plan, others: OtherClusters) -> Iterator[str]:
    """Yield the lines that say what tables will wait for, and what the operator risks by waiving that."""
    found = {table.name: quarantine for table, quarantine in quarantines(view, plan, others)}
    is_stretch = bool(stretch_regions(view.settings))
    if plan.has_lost_catalog and not is_stretch and not has_stretch(view, others):
        yield ""
        yield "No stretch cluster is known here. If this region has one, give the command --stretch-catalog."
    if not found:
        return
    yield from ("", f"Tables in quarantine: {', '.join(sorted(found))}")
    if names := sorted({name for each in found.values() for name in each.unconfirmed}):
        who = f"admins of {', '.join(names)} have" if is_stretch else "the stretch cluster has"
        yield f"  They serve nothing until {who} confirmed them. --without-region waives that."
    if any(each.needs_copy for each in found.values()):
        yield "  They refuse writes and strong reads until a second region has a copy."
    elif len(set(others.waived)) > 1:
        yield "  ONE REGION ALONE acknowledges writes to a partition with one copy, and its loss would lose them."
    for name in sorted(set(others.waived)):
        yield f"  One whose items have moved to {name} meanwhile serves OLD ITEMS, and LOSES new writes."
        if is_stretch:
            yield f"  Streams in {name} may miss writes until its admin is back."


def _key_conversions(survey: Survey, plan: Plan) -> Iterator[str]:
    if names := ", ".join(table.name for table, _ in finished_conversions(survey, plan)):
        yield ""
        yield f"The keys of these tables were converted after the catalog's time: {names}"
        yield "They go on with their new partitions, and lose nothing that is shown for the old ones."
    if names := ", ".join(table.name for table in maybe_converted(survey, plan)):
        yield ""
        yield f"These tables may have had their keys converted after the catalog's time: {names}"
        yield _SECRET_LOST


def _triggers(view: CatalogView, plan: Plan) -> Iterator[str]:
    """Yield what the targets of triggers may notice."""
    kept = (
        each.copy.held.partition for group, each in plan.survivors.items() if group != CATALOG_GROUP
    )
    set_back = {each.table_id for each in kept if not index_of_key(each.start)}
    lost = {
        row.table_id
        for row in (*plan.vanished, *(hole.row for hole in plan.holes))
        if not row.index
    }
    triggers = [*view.rows(MappingRow).values(), *view.rows(DestinationRow).values()]
    for table_id, name in sorted({(row.table_id, row.table_name) for row in triggers}):
        if table_id in lost:
            yield f"  of {name}: what a partition without a copy had not sent NEVER arrives"
        if table_id in set_back | lost:
            yield f"  of {name}: their targets may have writes that the table has lost"
    if (positions := view.tables.get(TRIGGERS_TABLE)) is None:
        return
    if positions.table_id in lost:
        yield "  positions are lost: a trigger may send all changes again that are kept. Upload zip files again"
    elif positions.table_id in set_back:
        yield "  positions are set back: the last changes may be sent again, and the last zip files may be lost"


class _Names:
    """Names partitions as `quorate status` does."""

    def __init__(self, survey: Survey) -> None:
        self._view = survey.catalog
        self._owners = PartitionOwners(survey.catalog)
        self._attributes = {
            named.key: decode_item(named.attributes)
            for report in survey.disks.values()
            for transaction in report.transactions
            for named in transaction.named
        }

    def of(self, partition: PartitionRow | control_pb2.Partition) -> str:
        group, table_id = partition.group, partition.table_id
        if group == CATALOG_GROUP:
            return f"group {group} (catalog)"
        table = self._view.tables_by_id.get(table_id)
        name = self._owners.table_name(table_id) or f"table {table_id}"
        if table is not None and is_system(table):
            name = subject_of(table)
        if number := index_of_key(partition.start):
            indexes = () if table is None else table.global_indexes
            name += f"/{next((each.name for each in indexes if each.number == number), number)}"
        return f"group {group} of {name}"

    def with_count(self, copy: Copy) -> str:
        return f"  {self.of(copy.held.partition)}: {counted(copy.held.item_count, 'item')}"

    def of_item(self, key: bytes) -> str:
        """Name an item by its table and key; empty for one of a hidden table."""
        table_id = table_id_of(key)
        table = self._view.tables_by_id.get(table_id)
        if table is None:
            return f"an item of the deleted table {self._owners.table_name(table_id) or table_id}"
        return (
            "" if is_system(table) else f"{table.name} {shown_key(key, self._attributes.get(key))}"
        )


def _share(row: PartitionRow, start: bytes, end: bytes) -> str:
    """Say which part of the hashes of partition keys a range covers."""
    prefix = table_range(row.table_id, row.index)[0]

    def percent(key: bytes) -> float:
        return 100 * position_of(key) if key.startswith(prefix) else 100.0

    return f"keys from {percent(start):.4g} % to {percent(end):.4g} %"
