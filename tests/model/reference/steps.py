"""What a scenario consists of. A step says what is asked, and never what the answer is.

So any step can be left out or made simpler, and the rest is still a scenario.
"""

from dataclasses import dataclass
from typing import Any

from tests.model.reference.expressions import Node
from tests.model.reference.tables import Index, Table
from tests.model.reference.values import Item, Path

HTTP, GRPC, DAX = "HTTP", "gRPC", "DAX"
EXPRESSIONS, LEGACY, PARTIQL = NOTATIONS = "expressions", "legacy parameters", "PartiQL"
SINGLE, BATCH, TRANSACTION = "single", "batch", "transaction"
SPLIT, MOVE_LEADERS = "split", "move of leaders"


@dataclass(frozen=True)
class Route:
    """How a step is sent. `style` seeds the choices that change no meaning, such as parentheses."""

    transport: str = HTTP
    notation: str = EXPRESSIONS
    style: int = 0


@dataclass(frozen=True)
class Write:
    """A write of one item.

    Attributes:
        kind: Put, Update, Delete or ConditionCheck.
        item: The item of a Put, else the key.
        actions: Those of an Update.
    """

    kind: str
    table: Table
    item: Item
    actions: tuple[Node, ...] = ()
    condition: Node | None = None
    returns: str = "NONE"
    returns_old_on_failure: bool = False

    @property
    def identity(self) -> tuple[Any, ...]:
        return self.table.identity(self.item)


@dataclass(frozen=True)
class Get:
    """A read of one item. In a batch, all of one table have the same projection."""

    table: Table
    key: Item
    projection: tuple[Path, ...] = ()

    @property
    def identity(self) -> tuple[Any, ...]:
        return self.table.identity(self.key)


@dataclass(frozen=True)
class Writes:
    """A request that writes items by their keys. `grouping` is `SINGLE`, `BATCH` or `TRANSACTION`."""

    route: Route
    grouping: str
    parts: tuple[Write, ...]
    token: str = ""


@dataclass(frozen=True)
class Gets:
    """A request that reads items by their keys, grouped as `Writes` are."""

    route: Route
    grouping: str
    parts: tuple[Get, ...]
    is_strong: bool = False


@dataclass(frozen=True)
class Disturbance:
    """A `SPLIT` of an index's fullest partition, or `MOVE_LEADERS` of all its partitions. It changes no answer."""

    kind: str
    table: Table
    index: Index
    is_concurrent: bool = False


@dataclass(frozen=True)
class Read:
    """All pages of a Query, a Scan or a SELECT.

    Attributes:
        keys: The condition on the index's keys; None for a scan.
        partition_order: ASC or DESC, for a SELECT that orders by the partition key.
        limits: The `Limit` of each page, repeated as needed; 0 for none.
        segments: Those of a parallel scan; 0 for a plain one.
        disturbance: What happens after the first page.
        deletes_last_key: Whether the item at which the first page ended is deleted before the second.
    """

    route: Route
    table: Table
    index: Index
    keys: Node | None = None
    filter: Node | None = None
    projection: tuple[Path, ...] = ()
    select: str = ""
    is_descending: bool = False
    partition_order: str = ""
    is_strong: bool = False
    limits: tuple[int, ...] = (0,)
    segments: int = 0
    disturbance: Disturbance | None = None
    deletes_last_key: bool = False


Step = Writes | Gets | Read | Disturbance


@dataclass(frozen=True)
class Scenario:
    """Tables that begin empty, and the steps on them."""

    tables: tuple[Table, ...]
    steps: tuple[Step, ...]
