"""DisableKinesisStreamingDestination: a destination gets no further changes."""

from dataclasses import replace

from catalog.triggers.rows import DestinationRow, Members
from datamodel.api.requests.streams import KinesisStreamingDestinationInput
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


async def handle(request: KinesisStreamingDestinationInput, call: Call) -> Members:
    """End it. It stays listed."""

    async def plan() -> WritePlan[DestinationRow]:
        row = (await fetch_destinations(call, may_be_deleting=True))[1].get(request.StreamArn)
        if row is None or status_of(row, call) != "ACTIVE":
            raise wrong_state(
                "KinesisStreamingDestination must be ACTIVE to perform DISABLE operation."
            )
        row = next_generation(replace(row, is_enabled=False), "DISABLING", call)
        return [update(row)], row

    return await answer(await change_catalog(call, plan), call)
