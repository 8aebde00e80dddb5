"""Rows that go with a table's: the jobs that a change of it needs, and its streams.

A router writes them in one write with the table; an admin process does the jobs. Pure: whoever changes a table
gives it as it was and as it shall be.

    create_index    create-index-<table id>-<number>      an index was added: make its partitions, fill it
    delete_index    delete-index-<table id>-<number>      an index is DELETING: take it apart
    apply_rules     apply-rules-<table id>-<rules version>   stream, time to live: update the partitions
    replicate       replicate-<table id>-<rules version>     members, epoch or horizon of a global table: update
                                                             the partitions, and advance this region's replica
    share_settings  share-settings-<table id>-<version>      a setting that all regions have: send it to them
"""

from collections.abc import Iterator
from dataclasses import replace

from catalog.global_tables.membership import replication_rules
from catalog.job_kinds import (
    APPLY_RULES,
    CREATE_INDEX,
    DELETE_INDEX,
    REPLICATE,
    SHARE_SETTINGS,
    JobKind,
)
from catalog.rows import JobRow, StreamRow
from catalog.strong_tables.recordings import stretch_label
from catalog.tables.table_descriptions import TableDescription


def change_jobs(before: TableDescription, after: TableDescription, now_ms: int) -> Iterator[JobRow]:
    """The jobs that carry out what an update changed."""

    def job(kind: JobKind, mark: int, args: dict[str, str | int]) -> JobRow:
        return kind.new((after.table_id, mark), after.name, after.table_id, now_ms, args)

    known = {index.number: index for index in before.global_indexes}
    for index in after.global_indexes:
        old = known.get(index.number)
        if old is None:
            yield job(CREATE_INDEX, index.number, {"number": index.number})
        elif index.status == "DELETING" != old.status:
            yield job(DELETE_INDEX, index.number, {"number": index.number})
    is_replicated = replication_rules(before.replication) != replication_rules(after.replication)
    if is_replicated:
        yield replication_job(after, now_ms)
    # A `replicate` job may wait for a long time, so it settles only the stream that comes with a first replica.
    is_stream_new = before.stream != after.stream and not is_replicated
    if is_stream_new or before.time_to_live != after.time_to_live:
        yield rules_job(after, now_ms)
    if after.replication is not None and after.replication.settings != (
        () if before.replication is None else before.replication.settings
    ):
        yield sharing_job(after, now_ms)


def replication_job(table: TableDescription, now_ms: int) -> JobRow:
    """Return the job that acts on this version of a global table's members and rules."""
    return REPLICATE.new((table.table_id, table.rules_version), table.name, table.table_id, now_ms)


def rules_job(after: TableDescription, now_ms: int) -> JobRow:
    """Return the job that sends this version of the table's rules to its partitions."""
    return APPLY_RULES.new(
        (after.table_id, after.rules_version), after.name, after.table_id, now_ms
    )


def sharing_job(table: TableDescription, now_ms: int) -> JobRow:
    """Return the job that sends this version of a table's settings and list of regions to the other regions."""
    return SHARE_SETTINGS.new((table.table_id, table.version), table.name, table.table_id, now_ms)


def sharing_prefix(table_id: int) -> str:
    """Return the id prefix of the jobs that send a table's settings to other regions."""
    return SHARE_SETTINGS.job_id(table_id, "")


def new_stream(table: TableDescription, now_ms: int) -> StreamRow | None:
    """The row of the stream that the table begins with, or gets."""
    stream = table.stream
    if stream is None:
        return None
    return StreamRow(
        table.table_id,
        stream.label,
        table.name,
        stream.view,
        table.key_schema,
        "ENABLING",
        now_ms,
        stretch_label=stretch_label(table, stream.label) if table.is_remote else "",
    )


def ending_stream(row: StreamRow) -> StreamRow:
    """The row of a stream that is being disabled."""
    return replace(row, status="DISABLING", version=row.version + 1)
