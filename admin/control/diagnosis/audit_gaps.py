"""Says what a search of the audit trail could not see, with the step that helps. Pure."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from math import ceil

from catalog.tables.system_tables import users_tables
from catalog.tables.table_descriptions import TableDescription
from datamodel.formatting import iso_time
from datamodel.wording import some
from proto import admin_pb2
from runtime.audit.items import Selection
from runtime.audit.source import Description
from runtime.settings.audit import AUTO, OFF, STDOUT

_UNSEARCHABLE = {
    OFF: "nothing is recorded. Set --audit file:PATH there",
    STDOUT: "the trail goes to standard output. Pipe the logs into `quorate audit -`, "
    "or set --audit file:PATH there",
}


def by_reason(what: str, reasons: Iterable[tuple[str, str]]) -> list[str]:
    """Return a sentence for each reason, from pairs of a process's name and a reason."""
    names = defaultdict(list)
    for name, reason in reasons:
        names[reason].append(name)
    return [f"{what} through {some(each)} may be missing: {why}" for why, each in names.items()]


def unsearchable(found: Description) -> str:
    """Return why a process's destination cannot be searched; empty if it can."""
    return _UNSEARCHABLE.get(STDOUT if found.destination == AUTO else found.destination, "")


def trail_gaps(found: Description, since_s: int) -> Iterator[str]:
    """Yield why events that a process should have recorded may not be found."""
    if reason := unsearchable(found):
        yield reason
    if found.problem:
        yield f"the trail's file cannot be read: {found.problem}"
    if found.unwritten:
        yield "events are not written yet, or were just dropped. The log there says why"
    if since_s and since_s < found.kept_since_s:
        yield _removed(found)


def item_gaps(
    routers: Iterable[tuple[str, Description]],
    request: admin_pb2.ReadAuditTableRequest,
    tables: Mapping[str, TableDescription],
    region: str,
) -> list[str]:
    """Say why the item calls that a request asks for may have left no events."""
    named = request.table_name
    if not (request.with_item_reads or request.with_item_writes):
        return []
    gaps = []
    created = {each.name: each.created_ms / 1000 for each in users_tables(tables.values())}
    if named:
        created = {named: created.get(named, 0.0)}
        if (table := tables.get(named)) is None:
            gaps.append(f"there is no table {named} now. Check its name")
        elif others := _other_regions(table, region):
            gaps.append(f"{named} also serves calls in {others}. Search the trail there too")
    reasons = (
        (name, reason) for name, found in routers for reason in _unrecorded(found, request, created)
    )
    return gaps + by_reason("item calls", reasons)


def _other_regions(table: TableDescription, region: str) -> str:
    if table.is_remote:
        return "the other regions of the stretch cluster"
    replicas = () if table.replication is None else table.replication.replicas
    return some(each.region for each in replicas if each.region != region)


def _unrecorded(
    found: Description, request: admin_pb2.ReadAuditTableRequest, created: Mapping[str, float]
) -> Iterator[str]:
    selection = Selection(found.items)
    asked = {"reads": request.with_item_reads, "writes": request.with_item_writes}
    lacking = [
        (kind, name)
        for kind in filter(asked.get, asked)
        for name in created
        if not selection.has(name, is_write=kind == "writes")
    ]
    if lacking:
        kinds = " and ".join(sorted({kind for kind, _ in lacking}))
        names = some(name for _, name in lacking)
        yield f"{kinds} of {names} are not recorded. Set --audit-items there"
    elif created:
        from_s = max(request.since_s, min(created.values()))
        # An earlier process may have had other settings, another disk, or events in its queue when it was killed.
        if from_s < found.started_s:
            yield f"the trail is known to have them only since the start at {iso_time(ceil(found.started_s))}"
        elif from_s < found.kept_since_s and not request.since_s:
            yield _removed(found)


def _removed(found: Description) -> str:
    return f"events before {iso_time(found.kept_since_s)} have been rotated away, or have expired"
