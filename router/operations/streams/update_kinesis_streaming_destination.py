"""UpdateKinesisStreamingDestination: whether records have their time in milliseconds or microseconds."""

from dataclasses import replace

from catalog.triggers.rows import DestinationRow, Members
from datamodel.api.requests.streams import UpdateKinesisStreamingDestinationInput
from datamodel.errors import ValidationError
from router.call import Call
from router.operations.streams.destinations import (
    answer,
    fetch_destinations,
    next_generation,
    status_of,
)
from router.tables.management import change_catalog
from runtime.cluster.catalog import WritePlan, update
from services.triggers.destinations import wrong_state


async def handle(request: UpdateKinesisStreamingDestinationInput, call: Call) -> Members:
    """Change the precision."""
    arn, configuration = request.StreamArn, request.UpdateKinesisStreamingConfiguration
    if configuration is None or configuration.ApproximateCreationDateTimePrecision is None:
        raise ValidationError(
            "Streaming destination cannot be updated with given parameters: "
            "UpdateKinesisStreamingConfiguration cannot be null or contain only null values"
        )
    precision = configuration.ApproximateCreationDateTimePrecision

    async def plan() -> WritePlan[DestinationRow]:
        table, rows = await fetch_destinations(call)
        if (row := rows.get(arn)) is None:
            raise wrong_state(
                f"No streaming destination with streamArn: {arn} found for table with tableName: {table.name}"
            )
        if status_of(row, call) != "ACTIVE":
            raise wrong_state(
                "Kinesis streaming is not in ACTIVE state. Updates are only allowed in ACTIVE state. "
                f"TableName: {table.name}, kdsArn: {arn}"
            )
        if precision == (row.precision or "MILLISECOND"):
            raise ValidationError(
                f"Invalid Request: Precision is already set to the desired value of {precision} "
                f"for tableId: {table.shown_uuid}, kdsArn: {arn}"
            )
        row = next_generation(replace(row, precision=precision), "UPDATING", call)
        return [update(row)], row

    members = await answer(await change_catalog(call, plan), call)
    return members | {"UpdateKinesisStreamingConfiguration": configuration}
