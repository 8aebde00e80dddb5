"""The ledger of tables' throughput, kept in memory by the leader of the catalog."""

from collections.abc import Callable

from catalog.throughput.ledger import Ledger
from proto.wire.link import Link
from proto.wire.throughput_messages import AskUse, Portions, TellUse, UseReply
from storagenode.replicas.replica import Replica


class TableShares:
    """Answers routers' requests for shares, and queries about usage. Each leadership starts an empty ledger."""

    def __init__(self, now: Callable[[], float]) -> None:
        """Create; `now` returns monotonic seconds."""
        self._now = now
        self._term = -1
        self._ledger = Ledger(0.0)

    def answer(self, link: Link, catalog: Replica, request: TellUse | AskUse) -> None:
        """Answer as the leader of the catalog, or say who that is."""
        status = catalog.status
        if not status.is_leading:
            link.send(status.refusal(request.id))
            return
        now = self._now()
        if self._term != status.group.term:
            self._term = status.group.term
            self._ledger = Ledger(now)
        if isinstance(request, AskUse):
            link.send(UseReply(request.id, list(self._ledger.usage(now))))
            return
        portions = self._ledger.take(
            request.router, request.number, request.last_answered, request.uses, now
        )
        link.send(Portions(request.id, portions))
