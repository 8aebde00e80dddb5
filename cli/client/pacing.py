"""How fast a command reads and writes a table, so that the application keeps most of the table's capacity."""

import math
import threading
from typing import Final, Literal

from cli.base.failures import Stopped
from cli.client.definitions import Members
from cli.client.endpoints import Endpoint
from cli.client.flags import ON_DEMAND_WRITE_UNITS
from datamodel.limits import ITEM_SIZE_BYTES_MAX

SHARE_OF_CAPACITY: Final = 0.25
"""The part of a table's capacity that a command takes by default. Auto scaling aims at 70 % and leaves 30."""
ON_DEMAND_READ_UNITS: Final = 1500
"""The default for a table without a limit: half of what one partition serves, as all segments may meet in one."""
WRITE_UNIT_BYTES: Final = 1024
READ_UNIT_BYTES: Final = 4096
PAGES_PER_S: Final = 4
"""A paced scan asks for about this many pages a second, so that it takes the table's capacity evenly."""
PAGE_ITEMS_MAX: Final = 1000
"""The most items in a page. Each thread holds one, and a megabyte of small items takes several in memory."""
FIRST_PAGE_ITEMS: Final = 10
"""The size of a page while the size of the items is not known, unless the pace has room for more of any size."""
ITEM_UNITS_MAX: Final = ITEM_SIZE_BYTES_MAX // READ_UNIT_BYTES
SAVED_UNITS: Final = 300
"""Read units that the default pace lets pass at once. DynamoDB saves that many for even the smallest table."""
PAGE_UNITS_MIN: Final = 4
"""The least size of a page. Its units are rounded up, so a smaller one would waste much of the pace."""

Kind = Literal["Read", "Write"]


def provisioned_units(table: Members, kind: Kind) -> int:
    """Return the capacity of a described table or index; 0 on demand."""
    if (table.get("BillingModeSummary") or {}).get("BillingMode") == "PAY_PER_REQUEST":
        return 0
    return int((table.get("ProvisionedThroughput") or {}).get(f"{kind}CapacityUnits") or 0)


def capacity_of(table: Members, kind: Kind) -> float:
    """Return the most units a second that a described table or index serves; infinite if it sets no limit."""
    limit = (table.get("OnDemandThroughput") or {}).get(f"Max{kind}RequestUnits", 0)
    return provisioned_units(table, kind) or (limit if limit > 0 else math.inf)


def default_units(table: Members, kind: Kind, on_demand_units: int = 0) -> int:
    """Return the units a second that a command takes of a described table, unless it is told otherwise."""
    if units := provisioned_units(table, kind):
        return max(int(units * SHARE_OF_CAPACITY), 1)
    most = on_demand_units or (ON_DEMAND_READ_UNITS if kind == "Read" else ON_DEMAND_WRITE_UNITS)
    return max(int(min(capacity_of(table, kind) * SHARE_OF_CAPACITY, most)), 1)


def units_of(item_bytes: int) -> int:
    """Return the units of a write outside a transaction, without those of indexes."""
    return max(math.ceil(item_bytes / WRITE_UNIT_BYTES), 1)


def read_units_of(json_bytes: int) -> int:
    """Estimate the units of a strong read. JSON is longer than the size that counts, so this errs upwards."""
    return max(math.ceil(json_bytes / READ_UNIT_BYTES), 1)


class Pace:
    """Keeps threads together below a number of items and of capacity units a second.

    Work whose cost is known calls `take` beforehand, and other work calls `pay` afterwards. Both raise `Stopped`.

    Attributes:
        rate: The limit of items; infinite if there is none.
        units: The limit of units, likewise.
    """

    def __init__(
        self,
        endpoint: Endpoint,
        rate: int | None = None,
        units: int | None = None,
        saved_units: int = 0,
    ) -> None:
        """Create it. The first `saved_units` that are paid do not count."""
        self.rate, self.units = rate or math.inf, units or math.inf
        self._endpoint = endpoint
        self._now = endpoint.timing.monotonic_s
        self._saved_units: float = saved_units
        self._item_units = 0.0
        self._lock = threading.Lock()
        # The times at which all work so far is paid for, by each of the two limits.
        self._items_free_at = self._units_free_at = self._now()

    def take(self, items: int, units: float = 0) -> None:
        """Wait until all earlier work is paid for, and count this."""
        with self._lock:
            turn = max(self._items_free_at, self._units_free_at, self._now())
            self._items_free_at = turn + items / self.rate
            self._units_free_at = turn + units / self.units
        self._wait_until(turn)

    def correct(self, units: float) -> None:
        """Count the units that work took beyond what `take` was told. They may be negative."""
        with self._lock:
            self._units_free_at = max(self._units_free_at, self._now()) + units / self.units

    def pay(self, items: int, units: float) -> None:
        """Wait for as long as a request may take that has read or written so much."""
        with self._lock:
            if items and units:
                # Up to one unit of the charge comes from rounding.
                self._item_units = max(units - 1, units / 2) / items
            saved = min(units, self._saved_units)
            self._saved_units -= saved
            seconds = max(items / self.rate, (units - saved) / self.units)
            # The time that the request itself took counts as waiting.
            until = max(max(self._items_free_at, self._units_free_at) + seconds, self._now())
            self._items_free_at = self._units_free_at = until
        self._wait_until(until)

    def page_items(self, threads: int) -> int:
        """Return how many items one of so many threads should ask for at a time."""
        items = self.rate / PAGES_PER_S / threads
        if self.units < math.inf:
            page_units = max(self.units / PAGES_PER_S / threads, PAGE_UNITS_MIN)
            if not self._item_units:
                safe = min(items, page_units // ITEM_UNITS_MAX, PAGE_ITEMS_MAX)
                return max(int(safe), FIRST_PAGE_ITEMS)
            items = min(items, page_units / self._item_units)
        return math.ceil(min(items, PAGE_ITEMS_MAX))

    def _wait_until(self, moment: float) -> None:
        wait_s = moment - self._now()
        if wait_s > 0 and self._endpoint.timing.wait(self._endpoint.stop, wait_s):
            raise Stopped


def read_pace(endpoint: Endpoint, table: Members, rate: int | None, units: int | None) -> Pace:
    """Return the pace for reading a described table, from `--rate` and `--read-units`."""
    return Pace(endpoint, rate, units or default_units(table, "Read"), 0 if units else SAVED_UNITS)


def write_pace(
    endpoint: Endpoint,
    table: Members,
    rate: int | None,
    units: int | None,
    on_demand_units: int = 0,
) -> Pace:
    """Return the pace for writing to a described table, from `--rate` and `--write-units`."""
    return Pace(endpoint, rate, units or default_units(table, "Write", on_demand_units))
