"""The raw measurements that requests record for a table or an index, until the router collects them.

A request only appends to a list. Sorting, adding and naming are done later for many at a time, mostly in C.
"""

from collections import defaultdict
from collections.abc import Callable, Sequence
from typing import NamedTuple, TypeAlias

from catalog.throughput.meters import Meter
from services.metrics.series import COUNT, DYNAMODB, MILLISECONDS, Dimensions
from services.usage.holdings import Life, Tags

Keys: TypeAlias = tuple[str, ...]
"""The values of a contributor's key attributes, as text; binary ones in Base64."""
KeysByUnits: TypeAlias = defaultdict[float, list[Keys]]
"""Keys, once for each request, by what the request counts for."""


class Figure(NamedTuple):
    """A metric of a table or an index, without the dimensions that name these."""

    name: str
    dimensions: Dimensions = ()
    unit: str = COUNT
    namespace: str = DYNAMODB
    has_percentiles: bool = False


def latency_of(operation: str, dimensions: Dimensions = ()) -> Figure:
    """The figure of an operation's successful requests."""
    named = (("Operation", operation), *dimensions)
    return Figure("SuccessfulRequestLatency", named, MILLISECONDS, has_percentiles=True)


class Tally:
    """The measurements of a table or a global index. It also serves as the `Involved` of a single-table call.

    Attributes:
        table: The table's name.
        index: The index's name; empty for the table itself.
        meters: The meters of its reads and of its writes.
        counted: The meters' units that were collected already.
        owner: For a table, whose usage its units are: the table's life, and its present tags.
        indexes: For a table, the tallies of its global indexes.
        latencies: Milliseconds of successful requests, by operation. No list is empty.
        values: The values of all other metrics.
        accessed: The keys of items that were read or written, and the partition keys of queries; None unless
            Contributor Insights want them.
        throttled: Those of refused requests; None as for `accessed`.
    """

    __slots__ = (
        "_wake",
        "accessed",
        "counted",
        "index",
        "indexes",
        "latencies",
        "meters",
        "owner",
        "table",
        "throttled",
        "values",
    )

    def __init__(
        self, table: str, index: str, meters: tuple[Meter, Meter], wake: Callable[["Tally"], None]
    ) -> None:
        """Create a tally. `wake` is called when there is something to collect."""
        self.table = table
        self.index = index
        self.meters = meters
        self.counted = (meters[0].used, meters[1].used)
        self.owner: tuple[Life, Tags] = (Life(table, 0), ())
        self.indexes: Sequence[Tally] = ()
        self.latencies: dict[str, list[float]] = {}
        self.values: dict[Figure, list[float]] = {}
        self.accessed: KeysByUnits | None = None
        self.throttled: list[Keys] | None = None
        self._wake = wake

    @property
    def tallies(self) -> Sequence["Tally"]:
        """This tally alone, in the form of `Involved.tallies`."""
        return (self,)

    def succeeded(self, operation: str, milliseconds: float) -> None:
        """Count a successful request. A caller that finds the operation in `latencies` may append there instead."""
        self.latencies.setdefault(operation, []).append(milliseconds)
        self._wake(self)

    def add(self, figure: Figure, value: float) -> None:
        """Add a value to a metric."""
        values = self.values.get(figure)
        if values is None:
            self.values[figure] = [value]
            self._wake(self)
        else:
            values.append(value)

    def wake(self) -> None:
        """Schedule the collection of this tally's meters and keys."""
        self._wake(self)


class Involved:
    """Stands for the tables of a batch, a transaction or a statement.

    Attributes:
        tallies: The tally of each table that the request names, as often as it does.
        dimensions: Under these the request counts a second time.
        latencies: Always empty.
    """

    __slots__ = ("dimensions", "latencies", "tallies")

    def __init__(self, tallies: Sequence[Tally], dimensions: Dimensions = ()) -> None:
        self.tallies = tallies
        self.dimensions = dimensions
        self.latencies: dict[str, list[float]] = {}

    def succeeded(self, operation: str, milliseconds: float) -> None:
        """Count a successful request once for each table, and once for the cluster."""
        for place, tally in enumerate(dict.fromkeys(self.tallies)):
            if place:
                tally.add(latency_of(operation), milliseconds)
            else:
                tally.succeeded(operation, milliseconds)
            if self.dimensions:
                tally.add(latency_of(operation, self.dimensions), milliseconds)
