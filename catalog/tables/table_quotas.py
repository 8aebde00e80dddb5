"""The quotas of each table and of all tables together, which DescribeLimits reports.

They are the service's published defaults. Pure: the other tables are given.

Source: developer guide, "Quotas"; texts as recorded on the service by the authors of an AWS controller (2026).
What a table may ask of warm throughput is worded as recorded for an index. Units of indexes count for the account,
and have a maximum of their own: a table's maximum is the table's alone (DDB-TABLE-170).
"""

from collections.abc import Collection
from typing import Final

from catalog.tables.global_index_updates import actions
from catalog.tables.system_tables import users_tables
from catalog.tables.table_descriptions import TableDescription
from datamodel.api.requests.tables import (
    CreateGlobalSecondaryIndexAction,
    CreateTableInput,
    GlobalSecondaryIndex,
    OnDemandThroughput,
    UpdateGlobalSecondaryIndexAction,
    UpdateTableInput,
    WarmThroughput,
)
from datamodel.errors import LimitExceededError
from datamodel.limits import (
    ACCOUNT_CAPACITY_UNITS_MAX,
    TABLE_CAPACITY_UNITS_MAX,
    TABLES_CHANGING_MAX,
    TABLES_MAX,
)

_EXCEEDED: Final = "Subscriber limit exceeded: "
_SEE: Final = "Refer to the Amazon DynamoDB Developer Guide for current limits and how to request higher limits."


def check_can_add(tables: Collection[TableDescription]) -> None:
    """Refuse one more table when there are as many as there may be.

    Raises:
        LimitExceededError: The quota is reached.
    """
    if len(tables) >= TABLES_MAX and len(users_tables(tables)) >= TABLES_MAX:
        raise LimitExceededError(
            f"{_EXCEEDED}There is a limit of {TABLES_MAX} tables per subscriber"
        )
    check_can_begin(tables)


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


def check_provisioned(
    table: TableDescription, tables: Collection[TableDescription], region: str
) -> None:
    """Refuse provisioned throughput that is too much for one table, or for all together.

    Args:
        table: The table with the requested throughput.
        tables: All tables, this one as it is among them if it exists.
        region: Named in the text.

    Raises:
        LimitExceededError: It is too much.
    """
    tables = users_tables(tables)
    for member, name in (
        ("ReadCapacityUnits", "read_units"),
        ("WriteCapacityUnits", "write_units"),
    ):
        units: int = getattr(table, name)
        if units > TABLE_CAPACITY_UNITS_MAX:
            raise LimitExceededError(
                f"The requested {member}, {units}, is above the per table maximum for the account in {region}. "
                f"Per table maximum: {TABLE_CAPACITY_UNITS_MAX}. {_SEE}"
            )
        for index in table.global_indexes:
            index_units: int = getattr(index, name)
            if index_units > TABLE_CAPACITY_UNITS_MAX:
                raise LimitExceededError(
                    f"The requested {member} for index {index.name}, {index_units}, is above the per index "
                    f"maximum for the account in {region}. "
                    f"Per table maximum: {TABLE_CAPACITY_UNITS_MAX}. {_SEE}"
                )
        requested = _reserved(table, name)
        reserved = sum(_reserved(other, name) for other in tables)
        others = sum(_reserved(other, name) for other in tables if other.name != table.name)
        if requested + others > max(ACCOUNT_CAPACITY_UNITS_MAX, reserved):
            raise LimitExceededError(
                f"This request would have caused the {member} limit to be exceeded for the account in "
                f"{region}. Current {member} reserved by the account: {reserved}. "
                f"Limit: {ACCOUNT_CAPACITY_UNITS_MAX}. Requested: {requested}. {_SEE}"
            )


def _reserved(table: TableDescription, name: str) -> int:
    """Units of a table and of its indexes."""
    units: int = getattr(table, name)
    for index in table.global_indexes:
        units += getattr(index, name)
    return units


def check_on_demand(
    limits: OnDemandThroughput | None,
    warm: WarmThroughput | None,
    region: str,
    index: str | None = None,
) -> None:
    """Refuse on-demand limits and warm throughput above what a table, or an index, may have.

    Args:
        limits: Asked for.
        warm: Asked for.
        region: Named in the text.
        index: Name of the index that they are for; None for the table.

    Raises:
        LimitExceededError: A limit is too high.
    """
    whose = ("table", "table") if index is None else (f"index : {index}", f"index {index}")
    for asked, what, of in (
        (limits, "OnDemandThroughput", whose[0]),
        (warm, "WarmThroughput", whose[1]),
    ):
        if asked is None:
            continue
        for member in asked.__struct_fields__:
            units = getattr(asked, member)
            if units is not None and units > TABLE_CAPACITY_UNITS_MAX:
                kind = "Read" if "Read" in member else "Write"
                raise LimitExceededError(
                    f"{_EXCEEDED}Requested {member} for {what} for {of} exceeds "
                    f"TableMax{kind}CapacityUnits of the account in region {region}"
                )


def check_requested_on_demand(request: CreateTableInput | UpdateTableInput, region: str) -> None:
    """Apply `check_on_demand` to all that a request asks for its table and its indexes.

    Raises:
        LimitExceededError: Something is too much.
    """
    check_on_demand(request.OnDemandThroughput, request.WarmThroughput, region)
    indexes: list[
        GlobalSecondaryIndex | CreateGlobalSecondaryIndexAction | UpdateGlobalSecondaryIndexAction
    ] = []
    if isinstance(request, CreateTableInput):
        indexes += request.GlobalSecondaryIndexes or ()
    else:
        indexes += [
            action
            for action in actions(request)
            if isinstance(
                action, CreateGlobalSecondaryIndexAction | UpdateGlobalSecondaryIndexAction
            )
        ]
    for index in indexes:
        check_on_demand(index.OnDemandThroughput, index.WarmThroughput, region, index.IndexName)
