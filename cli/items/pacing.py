"""How fast a command writes to a table, so that the application keeps most of the table's capacity."""

import math

from cli.copying.definitions import Members
from cli.copying.endpoints import Endpoint
from cli.copying.following.plans import SHARE_OF_CAPACITY, WRITE_UNIT_BYTES
from cli.copying.writing import Pace
from cli.items.flags import ON_DEMAND_WRITE_UNITS


def default_write_units(table: Members, on_demand_units: int = ON_DEMAND_WRITE_UNITS) -> int:
    """Return the write units a second that a command takes of a described table, unless it is told otherwise."""
    is_on_demand = (table.get("BillingModeSummary") or {}).get("BillingMode") == "PAY_PER_REQUEST"
    provisioned = (table.get("ProvisionedThroughput") or {}).get("WriteCapacityUnits")
    if provisioned and not is_on_demand:
        return max(int(provisioned * SHARE_OF_CAPACITY), 1)
    limit = (table.get("OnDemandThroughput") or {}).get("MaxWriteRequestUnits", 0)
    if limit > 0:
        return max(min(int(limit * SHARE_OF_CAPACITY), on_demand_units), 1)
    return on_demand_units


def units_of(item_bytes: int) -> int:
    """Return the units of a write outside a transaction, without those of indexes."""
    return max(math.ceil(item_bytes / WRITE_UNIT_BYTES), 1)


class WritePace:
    """Keeps threads together below a number of items and of write units a second.

    Attributes:
        rate: The limit of items; None if there is none.
        write_units: The limit of units.
    """

    def __init__(
        self,
        endpoint: Endpoint,
        table: Members,
        rate: int | None,
        write_units: int | None,
        on_demand_units: int = ON_DEMAND_WRITE_UNITS,
    ) -> None:
        """Create it for a described table, from `--rate` and `--write-units`."""
        self.rate = rate
        self.write_units = write_units or default_write_units(table, on_demand_units)
        self._items = Pace(rate, endpoint.timing.monotonic_s, endpoint)
        self._units = Pace(self.write_units, endpoint.timing.monotonic_s, endpoint)

    def take(self, items: int, units: float) -> None:
        """Wait until a write may be sent. Raises `Stopped`."""
        self._items.take(items)
        self._units.take(units)

    def correct(self, units: float) -> None:
        """Count the units that a write took beyond what `take` was told. They may be negative."""
        self._units.charge(units)
