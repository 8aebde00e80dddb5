"""How routers and the leader of the catalog share tables' throughput: what they say over a framed link.

Parts of `proto.wire.messages`, whose rules hold here. What it means is in `catalog.throughput`.
"""

import msgspec

from catalog.throughput.ledger import Usage
from catalog.throughput.meters import Portion, Use


class TellUse(msgspec.Struct, array_like=True, tag=20, gc=False, frozen=True):
    """A router's report of its use of tables and indexes. Only the catalog's leader answers.

    Attributes:
        group: The catalog's group.
        router: The reporting router's id, which is new after each start.
        number: The report's number, counting up.
        last_answered: The number of the last report that was answered.
        uses: What the router uses.
    """

    id: int
    group: int
    router: str
    number: int
    last_answered: int
    uses: list[Use]
    timeout_ms: int = 0


class AskUse(msgspec.Struct, array_like=True, tag=21, gc=False, frozen=True):
    """Ask the catalog's leader what all routers use."""

    id: int
    group: int
    timeout_ms: int = 0


class Portions(msgspec.Struct, array_like=True, tag=50, gc=False, frozen=True):
    """Answer to `TellUse`: for each use in turn what the router may have of it."""

    id: int
    portions: list[Portion]


class UseReply(msgspec.Struct, array_like=True, tag=51, gc=False, frozen=True):
    """Answer to `AskUse`: everything that was used lately."""

    id: int
    usage: list[Usage]
