"""EnableKinesisStreamingDestination: note a Kinesis stream or a Kafka topic; an admin tries it, and feeds it."""

from uuid import UUID

from catalog.strong_tables.streams import CONVERTING, is_converting
from catalog.tables.encryption import check_is_accessible
from catalog.triggers.rows import DestinationRow, Members
from datamodel.api.requests.streams import KinesisStreamingDestinationInput
from datamodel.errors import ResourceInUseError, ValidationError
from router.access.authorisation import authorise
from router.access.permissions.streams import check_destination
from router.call import Call
from router.operations.streams.destinations import answer, fetch_destinations, status_of
from router.services.functions.admin_calls import ask_admin
from router.tables.management import change_catalog, now_ms
from runtime.cluster.catalog import WritePlan, insert, remove, update
from runtime.triggers.calls import CheckDestination
from services.triggers.destinations import ALIVE_MAX, ENDED, LISTED_MAX, parse_address, wrong_state
from services.triggers.errors import InvalidValue


async def handle(request: KinesisStreamingDestinationInput, call: Call) -> Members:
    """Add the destination. One that had ended begins anew, with the changes from now on."""
    configuration = request.EnableKinesisStreamingConfiguration
    precision = (
        None if configuration is None else configuration.ApproximateCreationDateTimePrecision
    )

    async def plan() -> WritePlan[DestinationRow]:
        table, rows = await fetch_destinations(call)
        check_is_accessible(table.encryption)
        address = parse_address(request.StreamArn)
        authorise(check_destination, call, table, address)
        if is_converting(table):
            raise ResourceInUseError(CONVERTING)
        ended = [row for row in rows.values() if status_of(row, call) in ENDED]
        alive = [parse_address(row.arn) for row in rows.values() if row not in ended]
        alike = [each.name for each in alive if each.service == address.service]
        if address.name in alike or len(alike) >= ALIVE_MAX[address.service]:
            raise wrong_state(
                "EnableKinesisStreamingDestination must be DISABLED or ENABLE_FAILED to perform ENABLE operation."
            )
        try:
            await ask_admin(call.services, CheckDestination(address.service))
        except InvalidValue as error:
            raise ValidationError(error.message) from None
        row = DestinationRow(
            id=str(UUID(bytes=call.services.random_bytes(16), version=4)),
            table_id=table.table_id,
            table_name=table.name,
            arn=request.StreamArn,
            precision=precision or "",
            transition="ENABLING",
            modified_ms=now_ms(call),
        )
        replaced = [rows[row.arn]] if row.arn in rows else ended[: len(rows) // LISTED_MAX]
        # The table's row orders this among other calls, and against the admin that ends the recording of changes.
        return [update(table.with_status(table.status)), insert(row), *map(remove, replaced)], row

    members = await answer(await change_catalog(call, plan), call)
    return members | {"EnableKinesisStreamingConfiguration": configuration or {}}
