"""Table lookup: the only way from a name or an ARN to a table, for every request to a router.

Requests on items open tables with `open_table`, those on tables with `fetch_table` or `recall_table`. These pass
`Services.authorise` the very table that they return, before anything about it is revealed, even whether it exists.
`known_table` and `find_table` do not authorise: a call that uses them to prepare still opens the table afterwards.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, TypeAlias

from catalog.tables.encryption import check_is_accessible
from catalog.tables.system_tables import check_is_users
from catalog.tables.table_descriptions import TableDescription, table_name_of
from datamodel.api.shape_rules import TABLE_NAME_LENGTH_MIN
from datamodel.errors import DynamoDBError, ResourceNotFoundError, ServiceUnavailableError
from router.call import Call
from router.context import Caller, RequestContext, Services
from router.measuring.events import involve
from router.routing.clusters import Cluster
from router.routing.partition_map import OnTable, TableEntry
from runtime.cluster.catalog import CatalogUnavailable
from runtime.cluster.timeline import Cause, timed

Refuse: TypeAlias = Callable[[DynamoDBError], None]


@dataclass(frozen=True, slots=True)
class Visit:
    """A caller whose answer is no `Call`'s, such as another region.

    Attributes: as `Caller` has them.
    """

    services: Services
    operation: str
    request: Any
    context: RequestContext


def authorise_table(call: Call, name: str, table: TableDescription | None) -> None:
    """Ask whether the caller may do what its request says to a table, which is None if it does not exist.

    Raises:
        DynamoDBError: It may not.
    """
    ask = call.services.authorise
    if ask is not None:
        ask(call, name, table)


# --- for its items ---


def open_table(call: Call, name: str, run: Callable[[TableEntry], None]) -> None:
    """Go on with the table that serves items under this name or ARN; else fail as the service does.

    A table that this router does not know is looked up in the catalog before that.
    """
    call.has_begun = True
    services = call.services
    entry = services.tables.get(name)
    if entry is not None:
        if services.authorise is not None:
            services.authorise(call, name, entry.description)
        call.tally = entry.usage.tally
        if entry.description.encryption is not None:
            check_is_accessible(entry.description.encryption)
        run(entry)
    elif len(name) < TABLE_NAME_LENGTH_MIN:
        # No table can have it; here that is no fault of the name (wrong requests are found before).
        call.fail(ResourceNotFoundError())
    else:
        _look_up(
            call, table_name_of(name, services.region, services.account_id, for_items=True), run
        )


def open_tables(
    call: Call,
    references: Sequence[str],
    run: Callable[[list[TableEntry]], None],
    refuse: Refuse | None = None,
) -> None:
    """Go on with the tables behind names or ARNs, in their order; fail if one of them does not serve items.

    If there is a `refuse`, it gets the error for such a table, and ends the call.
    """
    services = call.services
    names = [table_name_of(text, services.region, services.account_id) for text in references]
    _gather(call, names, [], run, refuse)


def _gather(
    call: Call,
    names: Sequence[str],
    entries: list[TableEntry],
    run: Callable[[list[TableEntry]], None],
    refuse: Refuse | None,
) -> None:
    tables, authorise = call.services.tables, call.services.authorise
    for name in names[len(entries) :]:
        entry = tables.get(name)
        if entry is None:

            def go_on(found: TableEntry) -> None:
                _gather(call, names, [*entries, found], run, refuse)

            _look_up(call, name, go_on, refuse)
            return
        if authorise is not None:
            authorise(call, name, entry.description)
        check_is_accessible(entry.description.encryption)
        entries.append(entry)
    call.tally = involve(entries)
    run(entries)


def _look_up(
    call: Call, name: str, run: Callable[[TableEntry], None], refuse: Refuse | None = None
) -> None:
    def go_on(entry: TableEntry | None) -> None:
        if entry is None:
            # A table that is being created serves no items, but has its tags and its policy.
            authorise_table(call, name, call.services.catalog.view.tables.get(name))
            (refuse or call.fail)(ResourceNotFoundError())
            return
        authorise_table(call, name, entry.description)
        call.tally = entry.usage.tally
        check_is_accessible(entry.description.encryption)
        run(entry)

    def found(outcome: TableEntry | DynamoDBError) -> None:
        outcome = unless_denied(call, name, outcome)
        is_missing = isinstance(outcome, ResourceNotFoundError)
        call.guard(go_on)(None if is_missing else outcome)

    call.services.tables.look_up(name, call.timed(Cause.CATALOG, found))


def unless_denied(
    call: Call, name: str, outcome: TableEntry | DynamoDBError
) -> TableEntry | DynamoDBError:
    """Return the outcome of a look-up, but why a strong table is unavailable only to those who may use it."""
    if isinstance(outcome, ServiceUnavailableError):
        table = call.services.catalog.view.tables.get(name)
        if table is not None and (
            table.strong or table.former_global_ids or table.quarantine or table.converted_from
        ):
            try:
                authorise_table(call, name, table)
            except DynamoDBError as denial:
                return denial
    return outcome


def find_table(call: Caller, reference: str, then: OnTable) -> None:
    """Find the table behind a name or ARN; `then` takes it, or why there is none (`PartitionMap.look_up`).

    Raises:
        DynamoDBError: It is neither name nor ARN of a table of ours.
    """
    services = call.services
    name = table_name_of(reference, services.region, services.account_id)
    services.tables.look_up(name, timed(call.context.timeline, Cause.CATALOG, services.now, then))


def known_table(caller: Caller, reference: str) -> TableEntry | None:
    """The table that serves items under a name or ARN, as far as this router knows.

    Raises:
        DynamoDBError: As `find_table`.
    """
    services = caller.services
    entry = services.tables.get(reference)
    return entry or services.tables.get(
        table_name_of(reference, services.region, services.account_id)
    )


# --- for itself ---


async def fetch_table(name: str, call: Call, timeout_s: float) -> TableDescription | None:
    """A table as it is now, by its name; None if there is none.

    Raises:
        DynamoDBError: The caller may not do this to it.
        CatalogUnavailable: The catalog does not answer.
    """
    table = await call.services.catalog.fetch_table(name, timeout_s)
    authorise_table(call, name, table)
    check_is_users(table)
    return table


async def recall_table(name: str, call: Call, timeout_s: float) -> TableDescription | None:
    """Return a table as it is now, or as last known while the catalog does not answer.

    Raises:
        DynamoDBError: The caller may not do this to it.
        CatalogUnavailable: The catalog does not answer and was never loaded.
    """
    catalog = call.services.catalog
    try:
        return await fetch_table(name, call, timeout_s)
    except CatalogUnavailable:
        if not catalog.is_ready:
            raise
    table = catalog.view.tables.get(name)
    authorise_table(call, name, table)
    check_is_users(table)
    return table


async def fetch_namesake(
    table: TableDescription, stretch: Cluster, timeout_s: float
) -> TableDescription | None:
    """Return the stretch cluster's table that has the name of a table for which the caller was authorised.

    Raises:
        CatalogUnavailable: The stretch catalog does not answer.
    """
    return await stretch.catalog.fetch_table(table.name, timeout_s)
