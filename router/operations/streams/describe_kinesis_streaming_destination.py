"""DescribeKinesisStreamingDestination: a table's destinations, including those that have ended."""

from catalog.triggers.rows import Members, WorkerRow
from datamodel.api.requests.streams import DescribeKinesisStreamingDestinationInput
from router.call import Call
from router.operations.streams.destinations import fetch_destinations, state_of
from services.triggers.destinations import describe_destination


async def handle(request: DescribeKinesisStreamingDestinationInput, call: Call) -> Members:
    """List them."""
    del request
    table, rows = await fetch_destinations(call, may_be_deleting=True)
    workers = call.services.catalog.view.rows(WorkerRow)
    described = [describe_destination(row, state_of(row, call), workers) for row in rows.values()]
    return {"TableName": table.name, "KinesisDataStreamDestinations": described}
