"""CreateTable: the table's row, those of its stream and its policy, and the job that builds it, in one write."""

from collections.abc import Mapping
from typing import Any

import msgspec

from catalog.quotas.checks import check_can_begin
from catalog.resource_policies.requests import with_document
from catalog.resource_policies.rows import ResourcePolicyRow
from catalog.tables.table_descriptions import TableDescription
from datamodel.api.requests.tables import CreateTableInput, WarmThroughput
from datamodel.errors import (
    ResourceInUseError,
)
from router.call import Call
from router.operations.kms_keys import with_key
from router.operations.tables.policy_attachments import check_and_bind
from router.tables.lookup import fetch_table
from router.tables.management import (
    change_catalog,
    draft_table,
    hold,
    left_s,
    named_table,
    now_ms,
    show,
    with_billing_mode,
)
from runtime.cluster.catalog import WritePlan, insert
from runtime.cluster.new_tables import creation
from runtime.cluster.quotas import admit_table


async def handle(request: CreateTableInput, call: Call) -> Mapping[str, Any]:
    """Create the table, and answer when it is ACTIVE or the wait times out. The answer always says CREATING."""
    request = with_billing_mode(request)
    name = named_table(request.TableName, call)
    draft = draft_table(request, name, call, now_ms(call))
    table = await _store(request, draft, call)
    tables = call.services.catalog.view.tables

    def is_done() -> bool:
        known = tables.get(name)
        return known is not None and known.uuid == table.uuid and known.status != "CREATING"

    await hold(call, is_done)
    answer = show(table, call)
    _tell_warm_as_asked(answer, request.WarmThroughput)
    asked = {
        index.IndexName: index.WarmThroughput for index in request.GlobalSecondaryIndexes or ()
    }
    for index in answer.get("GlobalSecondaryIndexes", ()):
        _tell_warm_as_asked(index, asked[index["IndexName"]])
    return {"TableDescription": answer}


def _tell_warm_as_asked(answer: dict[str, Any], warm: WarmThroughput | None) -> None:
    """Make the answer repeat the requested warm throughput. DescribeTable shows the real one.

    Measured on the service by the authors of ExtendDB, 2026-10-23.
    """
    answer.pop("WarmThroughput", None)
    units = {} if warm is None else msgspec.structs.asdict(warm)
    asked = {member: value for member, value in units.items() if value is not None}
    if asked:
        answer["WarmThroughput"] = {**asked, "Status": "UPDATING"}


async def _store(
    request: CreateTableInput, draft: TableDescription, call: Call
) -> TableDescription:
    """Write the table under the next free number."""
    region = call.services.region
    catalog = call.services.catalog

    async def plan() -> WritePlan[TableDescription]:
        existing = await fetch_table(draft.name, call, left_s(call))
        if existing is not None:
            raise _exists(existing)
        counter = await admit_table(catalog, draft, region, left_s(call))
        check_can_begin(catalog.view.tables.values())
        keyed = await with_key(draft, request.SSESpecification, call)
        table, rows = creation(keyed, counter)
        if request.ResourcePolicy is not None:
            bindings = await check_and_bind(request.ResourcePolicy, call, for_stream=False)
            empty = ResourcePolicyRow(table.table_id, table.name)
            policy = with_document(empty, request.ResourcePolicy, bindings, table.created_ms)
            # It comes first, so that no page of the catalog's feed has the table without it.
            rows.insert(0, insert(policy))
        return rows, table

    return await change_catalog(call, plan)


def _exists(table: TableDescription) -> ResourceInUseError:
    if table.status == "CREATING":
        return ResourceInUseError(
            "Attempt to change a resource which is still in use: Table is being created: "
            f"{table.name}"
        )
    return ResourceInUseError(f"Table already exists: {table.name}")
