"""What tables use of their quotas, and the refusals of requests for more.

Only growth is refused, so whatever is above a lowered quota can stay and shrink. Pure: the other tables are given.

Source: developer guide, "Quotas"; texts as recorded on the service by the authors of an AWS controller (2026).
Where they refer to AWS's guide, these name the quota and the command. What a table may ask of warm throughput is
worded as recorded for an index. Units of indexes count for the account, and have a maximum of their own: a table's
maximum is the table's alone (DDB-TABLE-170).
"""

from collections.abc import Collection, Iterator
from typing import Final

from catalog.quotas.rows import BYTES, CLUSTER, TABLE_UNITS, TABLES, UNITS, Quotas
from catalog.tables.state_tables import ITEMS_STATE_TABLE
from catalog.tables.system_tables import users_tables
from catalog.tables.table_descriptions import Provisioned, TableDescription, default_warm_units
from datamodel.errors import LimitExceededError
from datamodel.limits import TABLES_CHANGING_MAX

_EXCEEDED: Final = "Subscriber limit exceeded: "


def subject(prefix: str) -> str:
    """Return what messages call the tables of a prefix."""
    return f"the tables that begin with {prefix}" if prefix else "the cluster"


def _named(quotas: Quotas, prefix: str, name: str) -> str:
    """Return the sentences that name a quota, and the command that raises it."""
    flag = "--" + name.replace("_", "-")
    command = " ".join(filter(None, ("quorate quota set", prefix, flag)))
    return (
        f"The quota {name} of {subject(prefix)} is {quotas.of(prefix)[name]}. "
        f"An operator can raise it with `{command}`."
    )


# --- use ---


def tables_of(prefix: str, tables: Collection[TableDescription]) -> list[TableDescription]:
    """Return the tables that the quotas of a prefix count."""
    return users_tables(table for table in tables if table.name.startswith(prefix))


def _parts(table: TableDescription) -> list[Provisioned]:
    return [table, *table.global_secondary_indexes]


def units_of(table: TableDescription, side: str, prefix: str, quotas: Quotas) -> int:
    """Return what a table with its indexes counts in the read or write units of a prefix.

    A prefix counts the most that each can use, so on demand its maximum, or else the ceiling that throttles it.
    The cluster counts only provisioned units, as AWS does.
    """
    if table.billing_mode == "PROVISIONED":
        return sum(getattr(part, f"{side}_units") for part in _parts(table))
    if prefix == CLUSTER:
        return 0
    ceiling = quotas.lowest_for(table.name, side)[0]
    return sum(getattr(part, f"max_{side}_units") or ceiling for part in _parts(table))


def use_of(prefix: str, tables: Collection[TableDescription], quotas: Quotas) -> dict[str, int]:
    """Return how many tables and units a prefix has, by the names of their quotas."""
    own = tables_of(prefix, tables)
    return {TABLES: len(own)} | {
        name: sum(units_of(table, side, prefix, quotas) for table in own)
        for side, name in UNITS.items()
    }


def spare_units(
    table: TableDescription, side: str, tables: Collection[TableDescription], quotas: Quotas
) -> int:
    """Return the units that all quotas leave for a table with its indexes."""
    return min(
        limit - _units_of_others(table, side, prefix, tables, quotas)
        for prefix, limit in quotas.over(table.name, UNITS[side])
    )


def _units_of_others(
    table: TableDescription,
    side: str,
    prefix: str,
    tables: Collection[TableDescription],
    quotas: Quotas,
) -> int:
    others = (each for each in tables_of(prefix, tables) if each.name != table.name)
    return sum(units_of(each, side, prefix, quotas) for each in others)


def why_full(table_name: str, quotas: Quotas) -> str:
    """Return why a table may not get more bytes; empty if it may."""
    for prefix in quotas.full:
        # The state of `quorate items` takes writes in a full cluster, so that deletions run.
        if table_name.startswith(prefix) and table_name != ITEMS_STATE_TABLE:
            return (
                f"Storage quota exceeded for table {table_name}: only reads and deletions are served. "
                + _named(quotas, prefix, BYTES)
            )
    return ""


# --- refusals ---


def check_can_begin(tables: Collection[TableDescription]) -> None:
    """Refuse to create or delete a table while too many others are being created or deleted.

    Raises:
        LimitExceededError: Too many are.
    """
    changing = [table for table in tables if table.status != "ACTIVE"]
    if len(users_tables(changing)) >= TABLES_CHANGING_MAX:
        raise LimitExceededError(
            f"{_EXCEEDED}Only {TABLES_CHANGING_MAX} tables can be created, updated, or deleted simultaneously"
        )


def may_grow(before: TableDescription | None, after: TableDescription) -> bool:
    """Return whether a change could need more of any quota. If not, `check_growth` passes whatever they are."""
    if before is None or before.billing_mode != after.billing_mode or _adds_index(before, after):
        return True
    return any(
        getattr(new, name) > getattr(old, name)
        for old, new in _pairs(before, after)
        for side in UNITS
        for name in (f"{side}_units", f"warm_{side}_units")
    ) or any(
        getattr(new, name) != getattr(old, name)
        for old, new in _pairs(before, after)
        for name in ("max_read_units", "max_write_units")
    )


def check_growth(
    before: TableDescription | None,
    after: TableDescription,
    tables: Collection[TableDescription],
    quotas: Quotas,
    region: str,
) -> None:
    """Refuse a new or changed table that takes more of a quota than is left.

    Args:
        before: The table as it is; None for a new one.
        after: The table as it is asked for.
        tables: All tables. One of the same name is left out.
        quotas: The cluster's.
        region: Named in the text.

    Raises:
        LimitExceededError: It takes too much.
    """
    if before is None:
        _check_count(after.name, tables, quotas)
    for side in UNITS:
        _check_provisioned(before, after, side, quotas, region)
    for old, new in _pairs(before, after):
        _check_on_demand(old, new, after, quotas, region)
    for side in UNITS:
        _check_sums(before, after, side, tables, quotas, region)
    if (before is None or _adds_index(before, after)) and (reason := why_full(after.name, quotas)):
        raise LimitExceededError(_EXCEEDED + reason)


def _adds_index(before: TableDescription, after: TableDescription) -> bool:
    return any(before.global_index(index.name) is None for index in after.global_indexes)


def _pairs(
    before: TableDescription | None, after: TableDescription
) -> Iterator[tuple[Provisioned | None, Provisioned]]:
    """Yield the table and each of its indexes, as it was and as it is asked for."""
    yield before, after
    for index in after.global_secondary_indexes:
        yield None if before is None else before.global_index(index.name), index


def _exceeds(old: Provisioned | None, new: Provisioned, field: str, limit: int) -> bool:
    """Whether a field grows to above a limit."""
    had = 0 if old is None else getattr(old, field) or 0
    return bool((getattr(new, field) or 0) > max(limit, had))


def _check_count(name: str, tables: Collection[TableDescription], quotas: Quotas) -> None:
    for prefix, limit in quotas.over(name, TABLES):
        if len(tables) >= limit and len(tables_of(prefix, tables)) >= limit:
            raise LimitExceededError(
                f"{_EXCEEDED}There is a limit of {limit} tables per subscriber. "
                + _named(quotas, prefix, TABLES)
            )


def _check_provisioned(
    before: TableDescription | None, after: TableDescription, side: str, quotas: Quotas, region: str
) -> None:
    prefix, limit = min(quotas.over(after.name, TABLE_UNITS[side]), key=lambda each: each[1])
    for old, new in _pairs(before, after):
        if _exceeds(old, new, field := f"{side}_units", limit):
            whose, per = ("", "table") if new is after else (f" for index {new.name}", "index")
            raise LimitExceededError(
                f"The requested {side.title()}CapacityUnits{whose}, {getattr(new, field)}, is above the per {per} "
                f"maximum for the account in {region}. Per table maximum: {limit}. "
                + _named(quotas, prefix, TABLE_UNITS[side])
            )


def _check_on_demand(
    old: Provisioned | None, new: Provisioned, table: TableDescription, quotas: Quotas, region: str
) -> None:
    """Refuse a maximum or warm throughput above the ceiling. Warm throughput that is not asked for passes."""
    whose = ("table", "table") if new is table else (f"index : {new.name}", f"index {new.name}")
    for side, unasked in zip(UNITS, default_warm_units(new, table.billing_mode), strict=True):
        limit, prefix, name = quotas.lowest_for(table.name, side)
        kind = side.title()
        if _exceeds(old, new, f"max_{side}_units", limit):
            asked = f"Max{kind}RequestUnits for OnDemandThroughput for {whose[0]}"
        elif _exceeds(old, new, f"warm_{side}_units", max(limit, unasked)):
            asked = f"{kind}UnitsPerSecond for WarmThroughput for {whose[1]}"
        else:
            continue
        raise LimitExceededError(
            f"{_EXCEEDED}Requested {asked} exceeds TableMax{kind}CapacityUnits of the account in region {region}. "
            + _named(quotas, prefix, name)
        )


def _check_sums(
    before: TableDescription | None,
    after: TableDescription,
    side: str,
    tables: Collection[TableDescription],
    quotas: Quotas,
    region: str,
) -> None:
    member = f"{side.title()}CapacityUnits"
    for prefix, limit in quotas.over(after.name, UNITS[side]):
        had = 0 if before is None else units_of(before, side, prefix, quotas)
        requested = units_of(after, side, prefix, quotas)
        if requested <= had:
            continue
        others = _units_of_others(after, side, prefix, tables, quotas)
        if requested + others > limit:
            hint = ""
            if after.billing_mode != "PROVISIONED":
                ceiling = quotas.lowest_for(after.name, side)[0]
                hint = f"An on-demand table or index counts its OnDemandThroughput, or else {ceiling}. "
            raise LimitExceededError(
                f"This request would have caused the {member} limit to be exceeded for the account in {region}. "
                f"Current {member} reserved by the account: {others + had}. Limit: {limit}. "
                f"Requested: {requested}. {hint}{_named(quotas, prefix, UNITS[side])}"
            )
