"""A transaction needs all its tables in one cluster: the region's own, or the stretch cluster.

Tables that are converted together pass their commit points one by one, and a router hears of each by itself. So
they seem to be apart for a moment, and a transaction waits that out as it waits out their fence.
"""

from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Final

from catalog.strong_tables.refusals import not_supported
from datamodel.errors import DynamoDBError, ServiceUnavailableError, ValidationError
from router.call import Call
from router.context import Services
from router.routing.clusters import Cluster
from router.routing.partition_map import TableEntry
from router.tables.lookup import Refuse, open_tables
from runtime.cluster.timeline import Cause

LOOK_UPS_TO_REFUSE: Final = 2
"""Look-ups that must find no conversion before a mix is called invalid. The first may be older than the request."""


class TablesApartError(ServiceUnavailableError):
    """A transaction's tables are in two clusters, as far as this router knows. Nothing was done."""

    default_message = "The tables of this transaction may be changing their MultiRegionConsistency"


def cluster_of(services: Services, entries: Iterable[TableEntry]) -> Cluster:
    """Return the one cluster that has all tables of a transaction.

    Raises:
        TablesApartError: There is none. `open_together` finds out whether that will pass.
        ValidationError: A table is strong, and strong tables have the limits of AWS.
    """
    if services.stretch is None:
        return services.regional
    clusters = {entry.cluster for entry in entries}
    if services.stretch in clusters and services.has_aws_strong_limits:
        raise not_supported("Transactions are")
    if len(clusters) > 1:
        raise TablesApartError
    return clusters.pop()


def open_together(
    call: Call,
    references: Sequence[str],
    run: Callable[[list[TableEntry]], None],
    refuse: Refuse | None = None,
    confirmations: int = 0,
) -> None:
    """Go on as `open_tables` does, once the tables are in one cluster.

    No SDK repeats a `ValidationError`, so a mix gets one only when the catalogs have confirmed that none of its
    tables is being converted. `confirmations` counts the consecutive look-ups that have. `refuse` also gets the
    error for tables that no transaction may have.
    """

    def opened(entries: list[TableEntry]) -> None:
        try:
            cluster_of(call.services, entries)
        except TablesApartError:
            if confirmations >= LOOK_UPS_TO_REFUSE:
                (refuse or call.fail)(_invalid_mix(call.services, entries))
                return
            if call.services.now() >= call.deadline:
                raise
            # Probe: a transaction waits for its tables to be in one cluster.
            _look_up(call, entries, call.timed(Cause.CATALOG, call.guard(looked_up)))
        except ValidationError as error:
            (refuse or call.fail)(error)
        else:
            run(entries)

    def looked_up(is_confirmed: bool) -> None:
        open_together(call, references, run, refuse, confirmations + 1 if is_confirmed else 0)

    open_tables(call, references, opened, refuse)


def _look_up(
    call: Call, entries: Sequence[TableEntry], then: Callable[[bool | DynamoDBError], None]
) -> None:
    """Fetch tables anew, and tell whether the catalogs have confirmed that all of them stay where they are.

    A look-up that fails gives an error instead. It may fail at once, and repeating it would then be a busy loop.
    """
    tables, now = call.services.tables, call.services.now()
    known = {entry.name: entry for entry in entries}
    stays: list[bool | None] = []  # None: unknown

    def found(before: TableEntry, entry: TableEntry | DynamoDBError) -> None:
        if tables.get(before.name) is before and (
            entry is not before or not tables.was_looked_up(before.name, now)
        ):
            stays.append(None)
        else:
            stays.append(entry is before and not before.is_converting)
        if len(stays) == len(known):
            then(TablesApartError() if None in stays else all(stays))

    for entry in known.values():
        tables.refresh(entry, partial(found, entry))


def _invalid_mix(services: Services, entries: Sequence[TableEntry]) -> ValidationError:
    names = {entry.cluster is services.stretch: entry.name for entry in entries}
    return ValidationError(
        "A transaction cannot mix global tables with MultiRegionConsistency STRONG and other tables: "
        f"{names[True]} is one, and {names[False]} is not"
    )
