"""The catalog writes that store a change of a global table's members, for routers and admins alike."""

from dataclasses import replace

from datamodel.catalog.global_tables.ended_replicas import ended_record, surplus_records
from datamodel.catalog.global_tables.members import Event, members_of
from datamodel.catalog.global_tables.membership import own_member, replication_of, with_event
from datamodel.catalog.global_tables.next_steps import is_alone
from datamodel.catalog.jobs import change_jobs
from datamodel.catalog.migrations.adoption import adopted
from datamodel.catalog.rows import SettingRow
from datamodel.catalog.tables.table_descriptions import TableDescription
from runtime.cluster.catalog import RowWrite, insert, remove, update
from runtime.cluster.catalog_view import CatalogView


def member_writes(
    view: CatalogView, before: TableDescription, after: TableDescription, now_ms: int
) -> list[RowWrite]:
    """Return the writes of a replica's next version and its jobs; none if `after` is `before`.

    A replica that has ended, or has lost its last peer, leaves a record and becomes a regional table. One that is
    not whole keeps its replication, without replicas, so that it goes on refusing clients.
    """
    if after is before:
        return []
    if is_alone(after):
        after = with_event(after, replication_of(after).region, Event.DETACHED)
    known, writes = replication_of(after), []
    if own_member(known).has_ended:
        if (earlier := adopted(before).replication) is None or not own_member(earlier).has_ended:
            asked_ms = (after.deleted_ms or 0) if after.status == "DELETING" else now_ms
            members = members_of(known)
            record = ended_record(known.global_id, known.region, members, now_ms, asked_ms)
            writes = record_writes(view, record)
        if not known.awaits_copy or after.status == "DELETING":
            after = replace(after, replication=None, rules_version=after.rules_version + 1)
    after = replace(after, version=before.version + 1)
    return [update(after), *map(insert, change_jobs(before, after, now_ms)), *writes]


def record_writes(view: CatalogView, record: SettingRow) -> list[RowWrite]:
    """Return the writes that store the record of an ended replica, in place of an earlier or the oldest one."""
    earlier = view.settings.get(record.name)
    if earlier is not None:
        return [update(replace(record, version=earlier.version + 1))]
    return [insert(record), *map(remove, surplus_records(view.settings))]
